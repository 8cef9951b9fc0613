// Database: the deterministic state machine of a group.
//
// Owns the structure of the command table, the batch format that log entries carry, the sixteen keyspaces with their values and
// expiry times, and one session per node that deduplicates its proposals.
//
// It never does I/O, never reads a clock, takes randomness only from a log entry's seed, and writes output only to the reply
// buffer it is given. Two nodes that apply the same entries have the same digest, whatever their platform, their history of
// restarts or the layout of their memory.
//
// Where to start reading:
// - `StateMachine`: begin an entry, step through its items, execute, end. Sessions and expiry are decided there.
// - `CommandTable` and `Command`: what commands exist, their arity, flags and keys, and the function that runs them.
//   Definitions and bodies are in the module `Commands`; scripts are run by a `ScriptRunner`.
// - `Execution`: what a command's body sees: arguments, reply, keys, time, random numbers. Its state is grouped by job
//   (`CommandOrigin`, `DatabaseSet`, `ReplicatedConfiguration`, `SystemIndexes`, `ScriptingState` and others). Only `UnreplicatedState`
//   differs between replicas. A node has the views in `StateMachine+Access` instead.
// - `Keyspace`, `Subtable`, `StoredKey`: the table in memory, from the outside in. `KeySlabs` allocates the keys.
//   Collections are in the module `Structures`, and `Values/` has the stored forms of each (`ValueCoding`).
// - `CommandBatch`: the format of a log entry. An entry holds *items*: commands, transactions, internal commands
//   (`InternalCommand`) and fragments of large commands.
// - `StateView` and `StateLoader` (`State/`): serialize a point-in-time view of the state incrementally while commands
//   continue, and load it again. A *state file* (a Raft snapshot) holds these bytes.
// - `SystemKeyKind` and `Deliveries` (`System/`): *system keys*, which hold replicated state other than user data, and
//   messages that a command sends to other clients.
// - `DeclaredError` and `ErrorText` (`Errors/`): the errors that clients tell apart, in every module, and their texts.
// - `Once/`: KV.ONCE. `OldRules/`: what only old log entries and files need.
// - `ShardState` (`Sharding/`): a shard's slots and outboxes, its transactions across shards, and its moves of slots.
//
// Sources: docs/design.md, sections 4, 5 and 9, and the behaviour of Redis 7.2.
