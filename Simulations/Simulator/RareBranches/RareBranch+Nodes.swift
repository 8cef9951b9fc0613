extension RareBranch {
    /// The branches of `Node`, `Consensus` and `Storage`.
    static let ofNodes: [RareBranch] =
        ofPolls + ofConnections + ofMemory + ofStateFiles + ofRouting + ofReadsAcrossShards

    private static let ofPolls: [RareBranch] = [
        .init("pollTriedAtOnce", "A write that would change nothing is tried as a poll the first time.", oneIn: [1, 1, 2]),
        .init("pollTriedBlindly", "A script or a forwarded write is tried as a poll without a prediction.", oneIn: [1, 2, 4]),
        .init("pollMisses", "A poll that changes nothing goes through the log.", oneIn: [2, 8]),
        // Unsharded runs seldom send a write while a poll is in flight.
        .init(
            "pollsContinueAfterWait", "A connection keeps polling after a write has waited for one of its polls.", oneIn: [1],
            needsShards: true),
    ]

    private static let ofConnections: [RareBranch] = [
        .init("deliveryLeaseLapses", "A popped element is claimed through the log before its reply is sent.", oneIn: [2, 4]),
        .init("watchExceedsLocalLimit", "A WATCH goes into the log, and takes the earlier watches along.", oneIn: [2, 4]),
        .init("localReadTurnsStale", "A local read becomes stale within its turn, and waits for a read index.", oneIn: [4, 16]),
    ]

    private static let ofMemory: [RareBranch] = [
        .init("evictionRoundTakesOneKey", "A round of eviction names only one key.", oneIn: [2, 4]),
        .init("spareCapacityReleased", "A node shrinks the buffers of its clients and links.", oneIn: [1, 4]),
        .init("viewsAbandoned", "A node gives up its point-in-time views, as if it were out of memory.", oneIn: [2, 4]),
    ]

    private static let ofStateFiles: [RareBranch] = [
        .init("followerInstallsStateFile", "A follower drops its state, and installs the leader's state file.", oneIn: [2, 6]),
        .init("senderLosesStateFile", "A node no longer has the state file that a peer has begun to fetch.", oneIn: [3, 8]),
    ]

    private static let ofRouting: [RareBranch] = [
        .init(
            "routedToWrongShard", "A command or a MULTI block goes to a shard that doesn't have its keys.", oneIn: [3, 10],
            needsShards: true),
        .init(
            "transactionRoutedAgain", "A command across shards comes back before it is sent, as if a slot had moved.",
            oneIn: [2, 8], needsShards: true),
        .init(
            "homeSizeIsWrong", "A shard seems to have most bytes of a transaction, and may become its home.", oneIn: [2, 4],
            needsShards: true),
        .init(
            "writeGroupDissolved", "The writes that were held for a group are sent one by one.", oneIn: [2, 8], needsShards: true),
        .init(
            "writeRunHeldBack", "Pipelined writes are sent one by one, as after refused runs.", oneIn: [2, 8], needsShards: true),
        .init(
            "feedConfirmedAsBacklogged", "A guest confirms its feed, but has its replies still counted.", oneIn: [2],
            needsShards: true),
        .init(
            "messagesOverlap", "A leader sends a batch of messages before the last one is answered.", oneIn: [1, 2],
            needsShards: true),
        .init(
            "channelSentAlone", "A request to subscribe, unsubscribe or resume names one shard channel.", oneIn: [1, 2],
            needsShards: true),
        .init(
            "subscriberCountSentAlone", "A shard is sent one changed count of subscribers at a time.", oneIn: [1, 2],
            needsShards: true),
    ]

    private static let ofReadsAcrossShards: [RareBranch] = [
        .init(
            "readRoundMeetsLock", "A shard serves none of its reads in a round, as if a key were locked.", oneIn: [4, 16],
            needsShards: true),
        .init("readRunAsksForOne", "After a conflict, the next round of a read run has one read.", oneIn: [2], needsShards: true),
        .init(
            "clusterReadRepeated", "A read of all shards is sent again, as if a slot had moved.", oneIn: [2, 8], needsShards: true
        ),
        .init(
            "probeMeetsLock", "A blocking command can't probe one of its keys, and makes an attempt.", oneIn: [4, 16],
            needsShards: true),
        .init(
            "waitPausesAfterMiss", "A blocking command pauses after its first empty attempt.", oneIn: [1, 2], needsShards: true),
        .init(
            "guestToldAllKeysChanged", "A leader tells a guest that all keys have changed instead of naming one.",
            oneIn: [8, 32],
            needsShards: true),
        .init(
            "remoteKeyNotFollowed", "Another shard's key is invalidated directly after the reply, as if it were too long.",
            oneIn: [4, 16], needsShards: true),
    ]
}
