// Storage: a node's write-ahead log (WAL) and the container format of its state files (Raft snapshots), as pure code.
//
// This module defines the formats of log segments, the identity file (docs/internals/log-format.md) and state files
// (docs/internals/state-files.md). It writes the log one frame at a time, each durable before the next. Recovery cuts off a torn
// tail and rejects corruption anywhere else. The module also reads entries back and implements `kvctl log inspect`.
//
// It does no I/O. `WriteAheadLog` emits numbered `DiskOperation`s and is told when each one is durable. At startup it reads files
// through a `RecoverySource`. So the same code runs on a real disk and on the simulated one, which loses and tears unsynced
// writes.
//
// It knows nothing about elections or commands, and payloads are opaque. A group's log is a sequence of entries in which a lower
// index replaces everything from there on, as in Raft. The hard state is in the same ordered stream.
//
// Start with `WriteAheadLog` (append, flush, completed), then `LogFormat` (segments, frames and records), then `LogRecovery`.
// `StateFileWriter` and `StateFileReader` handle state files. `DiskOperation` is the contract with the drivers.
