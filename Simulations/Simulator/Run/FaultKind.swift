/// What may go wrong in the safety phase. A run draws which of these happen, and how often.
package enum FaultKind: String, CaseIterable, Sendable {
    /// A node's process or machine goes down and comes back after a while.
    case crashNode, crashLeader
    /// All machines lose power at once.
    case crashAll
    /// Machines lose power at the very moment at which a client gets its next reply.
    case crashAfterReply
    /// For a while every new leader goes down soon after its election (the way to the paper's Figure 8).
    case huntLeaders
    /// Plots (`Simulation+Plots`): the paper's Figure 8, and a voter that goes down with its vote.
    case figure8, doubleVote
    /// A node goes down again and again right after its start.
    case restartLoop
    /// A node is asked to stop in order, and started again.
    case orderlyRestart
    /// The nodes fall into groups that do not hear each other.
    case splitGroups
    case isolateNode, isolateLeader
    /// One node hears the others, or is heard by them, but not both.
    case oneWay
    /// Every node hears some of the others, no two the same ones.
    case bridge
    /// Connections break and lose what was on its way.
    case resetLink, resetNode, resetClients
    /// A node does not run for a while and then gets everything at once.
    case pauseNode, pauseLeader
    /// Somebody sets a machine's wall clock.
    case wallJump
    /// A machine's clocks run faster or slower than before.
    case drift
    case slowDisk, slowNetwork
    /// A disk has no room for another file, on a minority of the machines at most.
    case fullDisk
    /// A machine comes back with an empty disk.
    case emptyDisk
    /// Plots: a node comes back with an older copy of its disk, or without the last of what it had acknowledged.
    case olderDisk, lostTail
    /// Plot: of the two that have a committed entry, one comes back with an empty disk and the other stays away for a while.
    case forgottenCopy
    /// An operator hands leadership on.
    case transferLeadership
    /// An operator adds a node, or removes one.
    case changeMembers
    /// A client does not read its replies for a while.
    case slowReader
    /// Every operation of one disk, or of all, takes from 0.1 ms to seconds longer.
    case stallDisk, stallAllDisks
    /// What one node sends to one other is late, or does not arrive.
    case slowLink, cutLink
    /// A node goes down between two effects of a turn; or at its next disk operation of some kind, before it hears of the outcome.
    case crashBetweenEffects, crashAtDiskOperation
    /// The links of the next node that reads its disk break soon after: it may be helping another one to catch up.
    case resetAtRead
    /// An operator hands leadership on several times in a row; or away and back, while a third node lags.
    case relayLeadership
    /// The power goes in the middle of a long write, and only some of its sectors reach the disk.
    case tearWrite
    /// The leader is cut off with a burst of writes, or with the next change of the members: its log grows longer than the one that counts.
    case strandLeader
    /// The leader is stranded, goes down, and is needed again when the members have changed several times.
    case exileLeader
    /// The next candidate is cut off before anybody hears of its term.
    case strandCandidate
    /// A minority goes down and stays so, and all else heals: the others have to agree on a leader, and catch up with it (`Simulation+Calm`).
    case bareMajority
    /// A key appears in one replica's state (`Simulation+Divergence`).
    case corruptReplica

    /// What harsh runs add (`Simulation+Harshness`).
    static let harsh: [FaultKind] = [
        .stallDisk, .stallAllDisks, .slowLink, .cutLink, .crashBetweenEffects, .crashAtDiskOperation, .resetAtRead,
        .relayLeadership, .tearWrite, .strandLeader, .strandCandidate, .bareMajority,
    ]

    /// Machines that come back with less than they had (`Simulation+Losses`).
    static let losses: [FaultKind] = [.emptyDisk, .olderDisk, .lostTail, .forgottenCopy]
    /// What every run may have.
    static let usual = allCases.filter {
        !losses.contains($0) && !harsh.contains($0) && $0 != .changeMembers && $0 != .exileLeader && $0 != .corruptReplica
    }
}
