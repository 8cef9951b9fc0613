extension RareBranch {
    /// The branches of commands across shards.
    static let ofTransactions: [RareBranch] = [
        replicated(
            "transactionIDsUsedUp", "The home has no id left in this entry, and the origin sends the request again.", [4, 16]),
        replicated("shareBounced", "A shard votes that its slot is frozen, and the origin sends the request again.", [8, 32]),
        replicated("shareMeetsLock", "A share finds its keys busy, or waits for them until the end of its item.", [2, 4, 16]),
        replicated("readsLockExclusively", "A share locks the keys that it only reads exclusively.", [2, 8]),
        replicated("commandParked", "A command on several keys or none is parked, and resumes at once.", [1, 4]),
        replicated("runRefused", "A shard refuses a run or a group of writes, whose commands then go one by one.", [2, 8]),
        replicated("shareWaitsForReplies", "A shard has no memory for a share's replies, and the origin tries again.", [8, 32]),
        replicated(
            "homeWaitsForReplies", "The home aborts with all votes because of other replies, and the origin tries again.",
            [4, 16]),
        replicated("gatheredCommandsUndone", "The home undoes the gathered commands, and the origin sends them again.", [3, 8]),
        replicated("valuesInFragments", "A vote leaves out all values, and the home fetches them.", [1, 3]),
        replicated("resultsInFragments", "The home prepares its commit, and sends all changed values in fragments.", [1, 3]),
        replicated("tinyValueFragments", "A fragment of a transaction's value has a few bytes.", [2]),
        replicated("transferAborted", "A transaction is aborted with staged values, and the origin sends it again.", [3, 8]),
        .init("readMarkDiffers", "A read mark reports that all keys have changed.", oneIn: [2, 8], needsShards: true),
        .init("readMeetsLock", "A read of several keys finds them locked, and goes through the log.", needsShards: true),
        .init(
            "elementsCopied", "A move or pop across shards copies whole values, as after a large element.", oneIn: [2, 4],
            needsShards: true),
        .init("outboxSendsOne", "A batch for another shard has one message.", oneIn: [2], needsShards: true),
        .init("outboxSentAgain", "The unacknowledged messages of an outbox are sent again.", oneIn: [8, 32], needsShards: true),
        .init(
            "outboxTrimmedAtOnce", "Applied messages are removed from their outbox without a delay.", oneIn: [4, 32],
            needsShards: true),
    ]

    private static func replicated(_ name: String, _ meaning: String, _ rates: [UInt64]) -> RareBranch {
        RareBranch(name, meaning, oneIn: rates, needsShards: true, isReplicated: true)
    }
}
