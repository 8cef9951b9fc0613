import Base
import Database
import Structures

/// Compares the digests that replicas report for the same log index (docs/internals/divergence.md).
///
/// The tally is not replicated: a replica whose state is wrong can't rely on anything in that state.
package struct DigestTally {
    package enum Finding: Equatable {
        /// A majority of the voters has this node's digest.
        case confirmed(LogIndex)
        /// A majority of the voters agrees on a digest that differs from this node's.
        case diverged(LogIndex, own: Digest, majority: Digest)
        /// A majority of the voters agrees on a digest that differs from a peer's.
        case peerDiverged(NodeID, LogIndex)
        /// Voters disagree, and no digest has a majority so far.
        case conflict(String)
    }

    private struct Report {
        let node: NodeID
        let digest: Digest
        var isJudged = false
    }

    private struct Round {
        let index: LogIndex
        let voters: [NodeID]
        var reports: [Report] = []

        var votes: [Report] { reports.filter { voters.contains($0.node) } }
    }

    /// The number of rounds kept, because a slow replica may report after later rounds have begun.
    private static let roundsMax: Int = 8

    private let id: NodeID
    private var rounds: [Round] = []
    /// The latest round with a majority or a conflict. Older rounds don't change `conflict`.
    private var decidedIndex: LogIndex = .zero
    /// Describes a disagreement in which no digest has a majority, for the operator; nil if there is none.
    package private(set) var conflict: String?

    package init(id: NodeID) { self.id = id }

    /// Begins the round for the state after entry `index`.
    package mutating func begin(index: LogIndex, voters: [NodeID]) {
        if rounds.count == DigestTally.roundsMax { rounds.removeFirst() }
        rounds.append(Round(index: index, voters: voters))
    }

    /// Counts one digest for each node and round. Reports for unknown rounds are ignored.
    package mutating func report(_ digest: Digest, of node: NodeID, index: LogIndex) -> [Finding] {
        guard let place = rounds.firstIndex(where: { $0.index == index }),
            !rounds[place].reports.contains(where: { $0.node == node })
        else { return [] }
        rounds[place].reports.append(Report(node: node, digest: digest))
        let votes = rounds[place].votes
        let voterCount = rounds[place].voters.count
        if let winner = votes.first(where: { vote in votes.count { $0.digest == vote.digest } * 2 > voterCount }) {
            if index >= decidedIndex { (decidedIndex, conflict) = (index, nil) }
            return DigestTally.judge(&rounds[place], majority: winner.digest, id: id)
        }
        guard index >= decidedIndex, votes.contains(where: { $0.digest != votes[0].digest }) else { return [] }
        let listed = votes.ordered { $0.node < $1.node }.map { "node \($0.node) has \($0.digest.shortText)" }
        let text =
            "replicas disagree about the state at entry \(index), and no digest has a majority of the \(voterCount) voters: "
            + listed.joined(separator: ", ")
        (decidedIndex, conflict) = (index, text)
        return [.conflict(text)]
    }

    private static func judge(_ round: inout Round, majority: Digest, id: NodeID) -> [Finding] {
        var findings: [Finding] = []
        for place in round.reports.indices where !round.reports[place].isJudged {
            round.reports[place].isJudged = true
            let report = round.reports[place]
            if report.node == id {
                findings.append(
                    report.digest == majority
                        ? .confirmed(round.index) : .diverged(round.index, own: report.digest, majority: majority))
            } else if report.digest != majority {
                findings.append(.peerDiverged(report.node, round.index))
            }
        }
        return findings
    }
}

extension Digest {
    /// Enough of the digest for an operator to see which replicas agree.
    var shortText: String { String(high ^ low, radix: 16) }
}
