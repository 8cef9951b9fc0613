extension RareBranch {
    /// The branches of values, scripts and the memory budget.
    static let ofData: [RareBranch] =
        refusals + [
            .init("replyWaits", "a write goes back to its node to wait for other replies", oneIn: [3, 8], isReplicated: true),
            .init("inexactForecast", "a transaction's replies are checked one by one", oneIn: [1, 2], isReplicated: true),
            .init("expiryBehind", "an entry leaves its expired keys to a later one", oneIn: [2, 4], isReplicated: true),
            .init("slowFreeing", "removed values wait longer in the lazy-free queue", oneIn: [2]),
            .init("smallLeaves", "a leaf of a hash, set, sorted set or consumer group splits at four entries", oneIn: [1, 1, 2]),
            .init("narrowTrees", "an inner node of such a tree, or of a stream, splits at five children", oneIn: [1]),
            .init("smallJSONPages", "the pages of a document get a few entries or children each", oneIn: [1, 1, 4]),
        ]

    /// The branches of limits. They give `OOM` or stop a script, but only in `Execution.rareRefusalDatabase`.
    static let refusals: [RareBranch] = [
        .init(
            "savepointFull", "a script or transaction has too much to undo at its next write", oneIn: [4, 12], isReplicated: true),
        .init("heapFull", "a script that has written exceeds its heap", oneIn: [4, 12], isReplicated: true),
        .init("instructionsUsed", "a script that has written exceeds its instructions", oneIn: [4, 12], isReplicated: true),
        .init("growthRefused", "a command can't reserve memory for its result", oneIn: [2, 4], isReplicated: true),
        .init("workRefused", "a command gets no temporary memory", oneIn: [2, 4], isReplicated: true),
        .init("replyRefused", "the reply of a write or a script is too large", oneIn: [2, 4], isReplicated: true),
    ]
}
