// Commands: the definition and the implementation of every command.
//
// Each family has a folder. A file lists the `CommandDefinition`s of its commands (syntax, arity, flags, keys) above their
// bodies: LPOS is declared and implemented in `ListCommands+Search`. The script and function commands are in `Scripting`.
//
// The module has no state: a body is a function of an `Execution` (module `Database`). `Database` and `Node` don't import it.
// Each binary passes them `CommandTable.standard`, so changing a body recompiles only this module
// (docs/decisions/0058-modules-side-by-side.md).
//
// Start with `CommandTable+Families`, then `StringCommands`.
