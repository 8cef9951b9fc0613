// Restoring: builds the data directories of a new cluster from a snapshot or from a stopped node's files.
//
// Only kvctl and the simulator use it; kvd does not link it. It is pure code: it reads files through a `RecoverySource` and
// returns the disk operations that write the result. It applies log entries with Node's code, so a restored state is the state
// that a node would have reached.
//
// - `SnapshotFiles` reads a snapshot directory, whose parts `PartReducer` has written without their databases.
// - `CutVerification` checks that a snapshot's parts form one consistent cut.
// - `Restoration` chooses the state and the log entries of a snapshot that the new cluster starts with.
// - `StoppedNode` reads a stopped node's files, and `PointInTimeRecovery` replays its log up to a chosen entry.
// - `ShardedRecovery` does that for each shard, and `CrossShardVerification` checks that restored shards fit together.
// - `TransactionCompletion` finishes the committed transactions in a restored shard, for tools that read its keys.
// - `LogArchive` reads the log that `kvctl snapshot schedule` archived, and `ArchiveRecovery` replays it on top of a snapshot.
// - `RestoredDirectory` writes a node's files, with `StateFileStream` for the state file.
