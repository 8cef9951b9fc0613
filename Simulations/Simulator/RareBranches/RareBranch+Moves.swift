extension RareBranch {
    /// The branches of moves, changes of the placement rules and KV.ONCE. Those named `move…` also apply to a change of the rules,
    /// except at the seal and the switch.
    static let ofMoves: [RareBranch] = [
        .init(
            "moveWaitsInLargeKey", "A step does nothing while a large key is half sent or half verified.", oneIn: [2, 3],
            needsShards: true, isReplicated: true),
        .init(
            "moveStepIsTiny", "A step looks at two keys or elements, and sends about 100 bytes.", oneIn: [2, 2, 4],
            needsShards: true, isReplicated: true),
        .init(
            "moveCatchesUpEarly", "A step of the first walk also sends changed keys.", oneIn: [1, 2, 8], needsShards: true,
            isReplicated: true),
        .init(
            "moveDelaysFreeze", "The source takes another round although no changed key is left.", oneIn: [2], needsShards: true,
            isReplicated: true),
        .init(
            "moveFreezesEarly", "The source freezes although changed keys are left.", oneIn: [1, 2], needsShards: true,
            isReplicated: true),
        .init(
            "moveDelaysSeal", "A frozen source waits for another entry.", oneIn: [2, 4], needsShards: true, isReplicated: true),
        .init(
            "moveSealVerifiesPart", "The last check of the large keys runs out of its budget.", oneIn: [2], needsShards: true,
            isReplicated: true),
        .init(
            "moveJournalOverflows", "A large key starts again in the middle of a command.", oneIn: [4, 16, 64], needsShards: true,
            isReplicated: true),
        .init(
            "moveEditsAreBacklogged", "The outbox has no room for an entry's edits.", oneIn: [3, 12], needsShards: true,
            isReplicated: true),
        .init(
            "moveSourceAborts", "The source aborts in the middle of a step.", oneIn: [250, 1_500], needsShards: true,
            isReplicated: true),
        .init(
            "moveTargetIsFull", "The target has no memory for a message of copies.", oneIn: [250, 1_500], needsShards: true,
            isReplicated: true),
        .init(
            "moveTargetWaitsForClock", "The target takes its slots 20 ms of log time later.", oneIn: [1, 3], needsShards: true,
            isReplicated: true),
        .init(
            "ruleChangeIsRefused", "A shard refuses a change of the rules before its last vote.", oneIn: [250, 1_500],
            needsShards: true, isReplicated: true),
        .init(
            "ruleChangeDelaysSeal", "A shard that has sent its keys waits for another entry.", oneIn: [2, 4], needsShards: true,
            isReplicated: true),
        .init(
            "ruleChangeWaitsForClock", "A shard gives its last vote 20 ms of log time later.", oneIn: [1, 3], needsShards: true,
            isReplicated: true),
        .init(
            "strayWalkIsShort", "An entry counts only four more keys after a change of the rules.", oneIn: [1, 2],
            needsShards: true, isReplicated: true),
        .init(
            "onceShareIsSmall", "Each shard has 32 KiB for KV.ONCE, so it drops replies and lends memory to arriving ids.",
            oneIn: [1], needsShards: true, isReplicated: true),
        .init("oncePageSplitsEarly", "A small page of compact KV.ONCE ids is split.", oneIn: [3, 8], isReplicated: true),
    ]
}

extension RunOptions {
    /// Whether the shards drop KV.ONCE replies because their share is full.
    var hasSmallOnceShare: Bool { enables(rareBranch: "onceShareIsSmall") }

    /// A full share forgets the ids that are older than the window, but the applications retry ids of any age below a day.
    mutating func constrainMoveBranches() {
        guard faultWeights.contains(where: { FaultKind.timeJumps.contains($0.kind) }) else { return }
        rareBranches.removeAll { $0.branch.name == "onceShareIsSmall" }
    }
}
