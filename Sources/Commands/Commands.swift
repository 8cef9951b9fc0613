// Commands: what each command is, and what it does to the data.
//
// Owns the definitions of all commands (`Table/`: syntax, arity, flags, keys) and the bodies of those that read or change data, a folder
// for each family. LPOS is defined in `ListCommands+Table`, and its body is in `ListCommands+Search`. Those of scripts are in `Scripting`.
//
// It never keeps anything: a body is a function of an `Execution` (module `Database`). `Database` and `Node` don't import it, programs give
// them `CommandTable.standard`; so a change of a body compiles this module alone (docs/decisions/0058-modules-side-by-side.md).
//
// Start with `CommandTable+Families`, then `StringCommands`.
