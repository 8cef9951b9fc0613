// Database: the deterministic state machine of a group.
//
// Owns the shape of the command table, the batch format that log entries carry, the sixteen keyspaces with their values and
// deadlines, and the sessions of the nodes' runs.
//
// It never does I/O, never reads a clock, never draws a random number that an entry's seed did not give, and never
// writes to anything but the reply buffer that it was handed. Two nodes that apply the same entries have the same
// digest, whatever their platform, their history of restarts or the layout of their memory.
//
// Where to start reading:
// - `StateMachine`: begin an entry, step through its items, execute, end. Sessions and expiry are decided there.
// - `CommandTable` and `Command`: what commands exist, their arity, flags and keys, and the function that runs them.
//   Definitions and bodies are in the module `Commands`; scripts are run by a `ScriptRunner`.
// - `Execution`: what a command's body sees: arguments, reply, keys, time, random numbers.
// - `Keyspace`, `Subtable`, `StoredKey`: the table in memory, from the outside in.
// - `CommandBatch`: the bytes of a log entry.
// - `StateRecord` and `StateLoader` (`State/`): the whole state as bytes, recorded slice by slice while commands go on, and back.
// - `SystemRecordKind` and `Deliveries` (`System/`): what is kept besides the data of users; what a command tells other clients than
//   its own.
// - `FormBorders` and `StoredForm` (`Forms/`): where values change the form in which they are kept, for whoever generates commands.
//
// Sources: docs/design.md, sections 4, 5 and 9, and the behaviour of Redis 7.2.
