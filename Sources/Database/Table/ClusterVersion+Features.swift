/// The first cluster version of each feature. Code compares with these names, so a reader sees what a gate is for.
/// docs/internals/stored-formats.md describes the features.
extension ClusterVersion {
    // MARK: Version 2

    /// WATCH and `keymiss` behave as in Redis.
    @inlinable package static var exactKeyEvents: Self { second }
    /// Subscribers on unreachable nodes miss no messages.
    @inlinable package static var messagesForAbsentNodes: Self { second }
    @inlinable package static var subscriptionNameLimit: Self { second }
    @inlinable package static var removedNodeCleanup: Self { second }
    /// A KV.ONCE reply can be replayed in RESP2 and RESP3.
    @inlinable package static var onceAcrossProtocols: Self { second }
    @inlinable package static var exactTimeouts: Self { second }
    @inlinable package static var idleConsumerSkipping: Self { second }
    /// A pending delivery follows SWAPDB and survives FLUSHDB.
    @inlinable package static var deliveriesFollowDatabases: Self { second }
    @inlinable package static var blockingCommandsInScripts: Self { second }

    // MARK: Version 3

    @inlinable package static var accessControl: Self { third }
    /// Scripts run in instruction quotas, which count the work inside commands.
    @inlinable package static var scriptQuotas: Self { third }
    @inlinable package static var onceRetriesMissingScripts: Self { third }
    /// CLUSTER and SENTINEL.
    @inlinable package static var topologyCommands: Self { third }
    @inlinable package static var readOnlyScriptCaching: Self { third }
    @inlinable package static var scriptSourceLimits: Self { third }
    @inlinable package static var scriptCallsOfRedis72: Self { third }

    // MARK: Version 4

    @inlinable package static var distinctCommandTimes: Self { fourth }
    @inlinable package static var memoryBudget: Self { fourth }
    @inlinable package static var oncePerUser: Self { fourth }
    @inlinable package static var emptyScriptFlags: Self { fourth }
    @inlinable package static var boundedTableFunctions: Self { fourth }

    // MARK: Version 5

    @inlinable package static var shortScanCursors: Self { fifth }
    /// ACL rules may name commands that Coracle lacks.
    @inlinable package static var unsupportedNamesInRules: Self { fifth }
    /// A plain script that only reads may call node-specific commands.
    @inlinable package static var nodeCommandsInScripts: Self { fifth }
    @inlinable package static var scriptEvictionByUse: Self { fifth }
    @inlinable package static var shards: Self { fifth }
    /// The options that Redis 7.4 to 8.4 added to older commands.
    @inlinable package static var optionsOfRedis8: Self { fifth }
    /// KV.SUBSCRIBE excludes a named client from late replays.
    @inlinable package static var lateReplayExclusion: Self { fifth }
    /// Scripts may use XREAD BLOCK, `redis.set_repl`, deep replies and long pattern matches.
    @inlinable package static var lenientScripts: Self { fifth }
    @inlinable package static var renameExpiresDestination: Self { fifth }
    @inlinable package static var slotListingPermissions: Self { fifth }

    // MARK: Version 6

    /// The end of each entry trims the message history.
    @inlinable package static var historyTrimming: Self { sixth }
    @inlinable package static var userReset: Self { sixth }
    @inlinable package static var replyAllowances: Self { sixth }
    @inlinable package static var systemMemoryShares: Self { sixth }
    /// Commands that only move or expire data pass a memory limit.
    @inlinable package static var drainingAtMemoryLimit: Self { sixth }
    /// Large keys move in fragments.
    @inlinable package static var largeKeyMoves: Self { sixth }
    @inlinable package static var largeCommandLimits: Self { sixth }
    @inlinable package static var shardReplacement: Self { sixth }
    @inlinable package static var importTimes: Self { sixth }
    @inlinable package static var shardedImport: Self { sixth }
    @inlinable package static var backupReports: Self { sixth }
    @inlinable package static var causalTime: Self { sixth }
    /// The working memory limits transactions across shards.
    @inlinable package static var transactionMemoryLimits: Self { sixth }
    /// Transactions across shards have `TransactionOptions`, and leave large values in place.
    @inlinable package static var transactionOptions: Self { sixth }
    /// A key that a script across shards creates and empties counts as changed.
    @inlinable package static var gatheredKeyChanges: Self { sixth }
    /// A frozen move waits only for the transactions and events of its slots.
    @inlinable package static var narrowMoveWaits: Self { sixth }
    @inlinable package static var expiriesAtMoveSwitch: Self { sixth }
    /// A new shard gets parameters of this version or later only if they are not the default.
    @inlinable package static var sparseSettingsCopy: Self { sixth }
    /// A shard refuses DEBUG POPULATE and DEBUG DIGEST unless it has all keys.
    @inlinable package static var wholeKeyspaceCheck: Self { sixth }
    @inlinable package static var settingsInTransactions: Self { sixth }
    @inlinable package static var placementRules: Self { sixth }
    /// Scripts in a shard may use more keys and commands.
    @inlinable package static var wideScriptScope: Self { sixth }
    @inlinable package static var restoredShareWakeUp: Self { sixth }
    /// XSETID refuses an ID before a deleted entry that is still stored.
    @inlinable package static var deletedStreamIDCheck: Self { sixth }

    // MARK: Version 7

    @inlinable package static var logPositionTransactionIDs: Self { seventh }
    /// A node keeps its clients' watches itself, and hands them over with EXEC.
    @inlinable package static var localWatches: Self { seventh }
    /// JSON documents and their commands.
    @inlinable package static var json: Self { seventh }
    /// A connection's blocking commands may follow each other in one entry.
    @inlinable package static var pipelinedPops: Self { seventh }
    /// Reads share their locks.
    @inlinable package static var sharedLocks: Self { seventh }
    /// The edits of a moving string count the same changes whether or not a replica has to reallocate it.
    @inlinable package static var stableKeyVersions: Self { seventh }
    /// XINFO STREAM, DUMP, SCAN, the charges of scripts and the order of blocked clients don't depend on a replica's history.
    @inlinable package static var historyIndependence: Self { seventh }
    /// Expiry follows the write rate, precedes eviction and `OOM`, and is batched while no read sees it.
    @inlinable package static var pacedExpiry: Self { seventh }
    /// A move sends changed keys again during its first walk, if their names take much memory.
    @inlinable package static var earlyCatchUp: Self { seventh }
    /// A new placement rule applies to a key's hash tag, and a change of the rules moves keys.
    @inlinable package static var movingRuleChanges: Self { seventh }
    /// In a transaction across shards, TIME is the time of the execution and not of the lock.
    @inlinable package static var currentTimeInShares: Self { seventh }
    /// `struct.pack` stores the same NaN on every processor.
    @inlinable package static var portableNaN: Self { seventh }
    /// XREADGROUP CLAIM, XNACK and idempotent XADD, with their state. Delivery counts stop at the largest integer.
    @inlinable package static var streamsOfRedis88: Self { seventh }
    /// HEXPIRE and its siblings take their arguments in any order, and have the errors of Redis 8.8.
    @inlinable package static var freeFieldExpiryOrder: Self { seventh }
    /// AGGREGATE COUNT in ZUNION and ZINTER.
    @inlinable package static var countAggregate: Self { seventh }
    /// NX and XX in HSETEX, NOSCORES, BYPOLYGON and SCRIPT SHOW.
    @inlinable package static var optionsOfValkey9: Self { seventh }
    @inlinable package static var counterChecksums: Self { seventh }
    @inlinable package static var singleUserReset: Self { seventh }
    @inlinable package static var remoteCopyReports: Self { seventh }
    /// COMMANDLOG, HOTKEYS, CLUSTER SLOT-STATS and KV.TOP, and the frames `slowCommand` and `linkProbe`.
    @inlinable package static var profiling: Self { seventh }
    @inlinable package static var verifiedLargeKeyMoves: Self { seventh }
    /// A transaction across shards sends large values in fragments.
    @inlinable package static var fragmentedValues: Self { seventh }
    /// A transaction or script waits or is refused before its first write, or its client gets the whole reply.
    @inlinable package static var wholeReplies: Self { seventh }
    /// A shard sends and takes only the parameters of its version, and the request to add a shard names that shard's version.
    @inlinable package static var versionedSettingsCopy: Self { seventh }
    /// KV.ONCE keeps its ids for a time, if need be without their replies, and refuses no new id.
    @inlinable package static var onceWindow: Self { seventh }
    /// The seal of a move says which KV.ONCE ids may name a slot from earlier placement rules.
    @inlinable package static var staleRepliesInSeal: Self { seventh }
    /// A script may use any key with the hash tag of any declared key, also across shards.
    @inlinable package static var severalScriptTags: Self { seventh }
    /// A script in one shard may also use other tags in the slots of its keys.
    @inlinable package static var sameSlotKeys: Self { seventh }
    /// A script's KEYS or SCAN on a pinned prefix fails if another shard has keys with that prefix.
    @inlinable package static var strayKeyReports: Self { seventh }
    /// Every shard counts the subscribers of channels and patterns, and a guest's subscribers resume by name.
    @inlinable package static var pubSubInAllShards: Self { seventh }

    // MARK: Version 8

    /// A script without declared keys draws the same random numbers in each shard (`InternalCommand.scriptSeed`).
    @inlinable package static var scriptSeeds: Self { eighth }
    /// KV.CHANGES, its system keys and its messages between shards (`ChangeCapture`).
    @inlinable package static var changeStreams: Self { eighth }
    /// The flags S, T, I and V of `notify-keyspace-events` (`SubkeyEvent`).
    @inlinable package static var subkeyEvents: Self { eighth }
    /// A script or transaction that a limit stops is rolled back (`Savepoint`).
    @inlinable package static var savepoints: Self { eighth }
    /// A moving JSON document is not sent again when members change their position, or an array changes its length in several places.
    @inlinable package static var realignedSplices: Self { eighth }
    /// The JSON commands have the option FORMAT, more of Redis's error texts, and short numbers with FPHA.
    @inlinable package static var redisJSONReplies: Self { eighth }
    /// ACL LOAD keeps the ids, and so the connections, of the users that remain.
    @inlinable package static var stableUserIDs: Self { eighth }
    /// KV.ONCE ids from other shards displace no id or reply that is inside the window (`OnceLoan`).
    @inlinable package static var onceLoans: Self { eighth }
    /// A change of the rules copies only the KV.ONCE ids of the slots that keys can leave.
    @inlinable package static var narrowOnceCopies: Self { eighth }
    /// Bloom filters and their commands, and the escaped type in stored formats.
    @inlinable package static var filters: Self { eighth }
    /// The FT commands, and the definitions of their indexes (`SearchCatalog`).
    @inlinable package static var search: Self { eighth }

    // MARK: Version 9

    /// `TransactionOptions` have tagged fields, and a transaction's votes and refusals have codes.
    @inlinable package static var typedOutcomes: Self { ninth }
    /// A script or transaction that is refused for any reason that Redis lacks has no effect, also across shards (`Rehearsal`).
    @inlinable package static var wholeRollbacks: Self { ninth }
    /// A function that would depend on its library's earlier calls gets an error (`CarriedState`).
    @inlinable package static var statelessLibraries: Self { ninth }
    /// A write reports the expired fields of its hash before it changes the key.
    @inlinable package static var reportedFieldExpiry: Self { ninth }
    /// Change streams wait for locks and disks, outlast a removal, and refuse a write whose entries don't fit. Rules need permissions.
    @inlinable package static var completeChanges: Self { ninth }
    /// In a change of the placement rules, a key's expiry depends only on the clocks of its own two shards.
    @inlinable package static var pairedReadyTimes: Self { ninth }
    /// `pubsub-resume-names`.
    @inlinable package static var resumeNames: Self { ninth }
    /// State files have the feeds of guests.
    @inlinable package static var storedFeeds: Self { ninth }
    /// The held messages of a run count at once, and a Bloom filter command may test fewer bits.
    @inlinable package static var boundedOutputs: Self { ninth }
    /// During a live import, clients can't write and don't see overdue keys, and no key is evicted.
    @inlinable package static var readOnlyImport: Self { ninth }
    /// CLIENT KILL, PAUSE and UNPAUSE apply to all nodes, and a pause stops expiry and eviction (`ClientOrder`).
    @inlinable package static var clientOrders: Self { ninth }
    /// A node applies the changes in its ACL or password file when it starts (`UserChange`).
    @inlinable package static var changedUserFiles: Self { ninth }
    /// Each shard has a `HistoryID`, and the backup schedule reports a replaced history.
    @inlinable package static var historyIDs: Self { ninth }
}
