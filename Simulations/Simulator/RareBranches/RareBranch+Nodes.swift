extension RareBranch {
    /// The branches of `Node`, `Consensus` and `Storage`.
    static let ofNodes: [RareBranch] =
        ofPolls + ofConnections + ofMemory + ofStateFiles + ofRouting + ofReadsAcrossShards + ofMovePacing

    private static let ofPolls: [RareBranch] = [
        .init("pollTriedAtOnce", "a write that would change nothing is tried as a poll the first time", oneIn: [1, 1, 2]),
        .init("pollTriedBlindly", "a script or a forwarded write is tried as a poll without a prediction", oneIn: [1, 2, 4]),
        .init("pollMisses", "a poll that changes nothing goes through the log", oneIn: [2, 8]),
        .init("pollsContinueAfterWait", "a connection keeps polling after a write has waited for one of its polls", oneIn: [1]),
    ]

    private static let ofConnections: [RareBranch] = [
        .init("deliveryLeaseLapses", "a popped element is claimed through the log before its reply is sent", oneIn: [2, 4]),
        .init("watchExceedsLocalLimit", "a WATCH goes into the log, and takes the earlier watches along", oneIn: [2, 4]),
        .init("localReadTurnsStale", "a local read becomes stale within its turn, and waits for a read index", oneIn: [4, 16]),
    ]

    private static let ofMemory: [RareBranch] = [
        .init("evictionRoundTakesOneKey", "a round of eviction names only one key", oneIn: [2, 4]),
        .init("spareCapacityReleased", "a node shrinks the buffers of its clients and links", oneIn: [1, 4]),
        .init("viewsAbandoned", "a node gives up its point-in-time views, as if it were out of memory", oneIn: [2, 4]),
    ]

    private static let ofStateFiles: [RareBranch] = [
        .init("followerInstallsStateFile", "a follower drops its state, and installs the leader's state file", oneIn: [2, 6]),
        .init("senderLosesStateFile", "a node no longer has the state file that a peer has begun to fetch", oneIn: [3, 8]),
    ]

    private static let ofRouting: [RareBranch] = [
        .init(
            "routedToWrongShard", "a command or a MULTI block goes to a shard that doesn't have its keys", oneIn: [3, 10],
            needsShards: true),
        .init(
            "transactionRoutedAgain", "a command across shards comes back before it is sent, as if a slot had moved",
            oneIn: [2, 8], needsShards: true),
        .init(
            "homeSizeIsWrong", "a shard seems to have most bytes of a transaction, and may become its home", oneIn: [2, 4],
            needsShards: true),
        .init(
            "writeGroupDissolved", "the writes that were held for a group are sent one by one", oneIn: [2, 8], needsShards: true),
        .init(
            "writeRunHeldBack", "pipelined writes are sent one by one, as after refused runs", oneIn: [2, 8], needsShards: true),
        .init(
            "feedConfirmedAsBacklogged", "a guest confirms its feed, but has its replies still counted", oneIn: [2],
            needsShards: true),
        .init("messagesResent", "a leader sends the unanswered messages of an outbox again", oneIn: [8, 32], needsShards: true),
        .init(
            "messagesOverlap", "a leader sends a batch of messages before the last one is answered", oneIn: [1, 2],
            needsShards: true),
        .init(
            "messagesAcknowledgedAtOnce", "a leader removes delivered messages from an outbox without the usual delay",
            oneIn: [4, 16], needsShards: true),
        .init(
            "channelSentAlone", "a request to subscribe, unsubscribe or resume names one shard channel", oneIn: [1, 2],
            needsShards: true),
        .init(
            "subscriberCountSentAlone", "a shard is sent one changed count of subscribers at a time", oneIn: [1, 2],
            needsShards: true),
    ]

    private static let ofReadsAcrossShards: [RareBranch] = [
        .init(
            "readRoundReportsChange", "a shard reports that all keys of a read round have changed", oneIn: [2, 4, 8],
            needsShards: true),
        .init(
            "readRoundMeetsLock", "a shard serves none of its reads in a round, as if a key were locked", oneIn: [4, 16],
            needsShards: true),
        .init(
            "readBlockMeetsLock", "a forwarded MULTI block of reads goes through the shard's log", oneIn: [2, 8],
            needsShards: true),
        .init("readRunAsksForOne", "after a conflict, the next round of a read run has one read", oneIn: [2], needsShards: true),
        .init(
            "clusterReadRepeated", "a read of all shards is sent again, as if a slot had moved", oneIn: [2, 8], needsShards: true),
        .init(
            "probeMeetsLock", "a blocking command can't probe one of its keys, and makes an attempt", oneIn: [4, 16],
            needsShards: true),
        .init(
            "waitPausesAfterMiss", "a blocking command pauses after its first empty attempt", oneIn: [1, 2], needsShards: true),
        .init(
            "guestToldAllKeysChanged", "a leader tells a guest that all keys have changed instead of naming one", oneIn: [8, 32],
            needsShards: true),
        .init(
            "remoteKeyNotFollowed", "another shard's key is invalidated directly after the reply, as if it were too long",
            oneIn: [4, 16], needsShards: true),
    ]

    private static let ofMovePacing: [RareBranch] = [
        .init("moveWaitsInKey", "a leader pauses between two fragments of a large key", oneIn: [3, 10], needsShards: true),
        .init("moveDelaysSeal", "a leader pauses while the slots of its move are frozen", oneIn: [2, 3], needsShards: true),
        .init("moveStepIsTiny", "a step of a move has the smallest budget", oneIn: [2, 4], needsShards: true),
    ]
}
