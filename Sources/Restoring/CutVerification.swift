import Base
import Consensus
import Database
import DistributedSnapshot
import Node

/// Checks the invariants that every consistent cut of a cluster satisfies (docs/design.md, 7.9), using only the manifest and the
/// parts.
package struct CutVerification {
    /// The result of checking one invariant.
    package struct Check: Equatable, Sendable {
        /// Identifies the check in JSON output, so it must not change.
        package let name: String
        /// Describes the check in text output.
        package let label: String
        /// The unit of `count`, such as "frames" or "entries".
        package let items: String
        package internal(set) var count = 0
        /// Empty if the invariant holds.
        package internal(set) var problems: [String] = []

        /// Adds the result of the same check on another shard.
        package func merged(with other: Check) -> Check {
            Check(name: name, label: label, items: items, count: count + other.count, problems: problems + other.problems)
        }
    }

    package private(set) var checks: [Check] = []
    package var holds: Bool { checks.allSatisfy(\.problems.isEmpty) }

    private let manifest: SnapshotManifest
    private let parts: [any RecordedPart]
    private let shard: ShardID
    private let damaged: [String]

    /// - Parameters:
    ///   - parts: the readable parts of `shard`, ordered by node.
    ///   - damaged: the errors of the parts that can't be read.
    package init(_ manifest: SnapshotManifest, _ parts: [any RecordedPart], shard: ShardID = .first, damaged: [String] = []) {
        self.manifest = manifest
        self.parts = parts
        self.shard = shard
        self.damaged = damaged
        check("the parts are the ones that the manifest names", label: "the parts match the manifest", "parts", checkParts)
        check(
            "no frame is received that was not sent; what is in flight is there",
            label: "every received frame was sent, and in-flight frames are recorded", "frames", checkChannels)
        check("a term has one leader", label: "each term has at most one leader", "leaders and messages", checkLeaders)
        check(
            "logs that share an entry are equal before it", label: "logs that share an entry are identical up to it", "entries",
            checkLogs)
        check(
            "equal applied indexes have equal databases", label: "nodes at the same applied index have the same data", "pairs",
            checkDigests)
        check(
            "what is committed is in the logs of a majority", label: "committed entries are in the logs of a quorum",
            "commit indexes", checkCommits)
    }

    private mutating func check(_ name: String, label: String, _ items: String, _ body: (inout Check) -> Void) {
        var check = Check(name: name, label: label, items: items)
        body(&check)
        checks.append(check)
    }

    private func checkParts(_ check: inout Check) {
        check.problems += damaged
        if shard == .first { check.problems += manifest.contradictions }
        for listed in manifest.parts where manifest.shard(of: listed.nodeIncarnation.node) == shard {
            guard let found = parts.first(where: { $0.part.nodeIncarnation.node == listed.nodeIncarnation.node }) else {
                check.problems.append(
                    "the part of node \(listed.nodeIncarnation.node) is missing\(damaged.isEmpty ? "" : ", or can't be read")")
                continue
            }
            check.count += 1
            if found.part.id != manifest.id {
                check.problems.append("node \(listed.nodeIncarnation.node): its part belongs to snapshot \(found.part.id)")
            } else if found.part.nodeIncarnation != listed.nodeIncarnation
                || manifest.expectedSummary(of: found.part) != listed.summary
            {
                check.problems.append("node \(listed.nodeIncarnation.node): its part does not match the manifest")
            }
        }
        for part in parts where !manifest.parts.contains(where: { $0.nodeIncarnation.node == part.part.nodeIncarnation.node }) {
            check.problems.append("node \(part.part.nodeIncarnation.node) has a part that is not in the manifest")
        }
    }

    private func checkChannels(_ check: inout Check) {
        for receiver in parts {
            for (channel, content) in zip(receiver.part.summary.incoming, receiver.part.contents) {
                let name = "channel \(channel.from.node) -> \(receiver.part.nodeIncarnation.node), number \(channel.number)"
                let sent = summary(of: channel.from)?.outgoing.first {
                    $0.to == receiver.part.nodeIncarnation.node && $0.number == channel.number
                }?.sent
                check.count += Int(clamping: channel.delivered) + Int(clamping: channel.inFlight)
                if let sent, channel.delivered + channel.inFlight > sent {
                    check.problems.append(
                        "\(name): \(sent) sent, \(channel.delivered) delivered, \(channel.inFlight) in flight")
                }
                if channel.isTruncated { continue }
                let frames = SnapshotPart.frames(of: content)
                if UInt64(frames.count) != channel.inFlight {
                    check.problems.append("\(name): \(frames.count) of \(channel.inFlight) in-flight frames were recorded")
                }
                for frame in frames where !CutVerification.isFrame(frame) {
                    check.problems.append("\(name): a frame in flight can't be read")
                }
            }
        }
    }

    /// The parts of other shards are not loaded. Their own verification compares them with the manifest. If that is
    /// abridged, `ChannelAudit` compares the counts between shards.
    private func summary(of sender: NodeIncarnation) -> PartSummary? {
        if manifest.shard(of: sender.node) == shard { return parts.first { $0.part.nodeIncarnation == sender }?.part.summary }
        return manifest.parts.first { $0.nodeIncarnation == sender }?.summary
    }

    private static func isFrame(_ bytes: [UInt8]) -> Bool {
        bytes.withView { view in
            var consumed = 0
            guard let frame = try? PeerFrame.decode(view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &consumed) else {
                return false
            }
            return consumed == view.count && frame.type.isCounted
        }
    }

    /// A node counts as a leader if it leads, if another node follows it, or if an append or heartbeat from it is in flight.
    private func checkLeaders(_ check: inout Check) {
        var leaders: [(term: Term, node: NodeID, how: String)] = []
        func note(_ term: Term, _ node: NodeID, _ how: String) {
            check.count += 1
            if let other = leaders.first(where: { $0.term == term && $0.node != node }) {
                check.problems.append("term \(term): node \(node) \(how), node \(other.node) \(other.how)")
            }
            leaders.append((term, node, how))
        }
        for part in parts where part.state.role == .leader { note(part.state.term, part.state.nodeIncarnation.node, "leads") }
        for part in parts { if let leader = part.state.leader { note(part.state.term, leader, "is followed") } }
        for receiver in parts {
            for (channel, content) in zip(receiver.part.summary.incoming, receiver.part.contents) {
                for frame in SnapshotPart.frames(of: content) {
                    guard
                        let message = CutVerification.message(
                            frame, from: channel.from.node, to: receiver.part.nodeIncarnation.node)
                    else { continue }
                    switch message.body {
                    case .append, .heartbeat: note(message.term, message.from, "sent a message as leader")
                    default: break
                    }
                }
            }
        }
    }

    /// Decodes the Raft message in a frame; nil if the frame holds something else.
    package static func message(_ bytes: [UInt8], from: NodeID, to: NodeID) -> Message? {
        bytes.withView { view in
            var consumed = 0
            guard let frame = try? PeerFrame.decode(view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &consumed),
                frame.type == .raft
            else { return nil }
            return MessageCodec.decode(frame.payload, from: from, to: to)
        }
    }

    // MARK: logs

    private func checkLogs(_ check: inout Check) {
        for (position, one) in parts.enumerated() {
            for other in parts[(position + 1)...] { compare(one.state, other.state, &check) }
        }
    }

    /// Log Matching (paper, Figure 3): two logs have the same terms and entries up to the last entry that they share.
    private func compare(_ one: LocalState, _ other: LocalState, _ check: inout Check) {
        let first = max(one.baseIndex, other.baseIndex).next
        var shared = min(one.lastIndex, other.lastIndex)
        while shared >= first, one.logTerm(at: shared) != other.logTerm(at: shared) { shared = shared.previous }
        if shared < first { return }
        let names = "nodes \(one.nodeIncarnation.node) and \(other.nodeIncarnation.node)"
        check.count += Int(shared.rawValue - first.rawValue) + 1
        // Terms change only at the start of a `TermRun`, so it is enough to compare those indexes.
        for run in one.termRuns + other.termRuns where run.first >= first && run.first <= shared {
            if one.logTerm(at: run.first) != other.logTerm(at: run.first) {
                check.problems.append("\(names) share entry \(shared) and differ at entry \(run.first)")
            }
        }
        for entry in one.tail where entry.index <= shared {
            guard let same = other.tail.first(where: { $0.index == entry.index }) else { continue }
            if same != entry { check.problems.append("\(names) have different entries at index \(entry.index) in the same term") }
        }
    }

    private func checkDigests(_ check: inout Check) {
        for (position, one) in parts.enumerated() {
            for other in parts[(position + 1)...] where one.state.appliedIndex == other.state.appliedIndex {
                check.count += 1
                if one.part.summary.stateDigest != other.part.summary.stateDigest {
                    check.problems.append(
                        "nodes \(one.state.nodeIncarnation.node) and \(other.state.nodeIncarnation.node) have applied \(one.state.appliedIndex) and hold different databases"
                    )
                }
            }
        }
    }

    /// Checks that each committed entry is in the logs of a quorum. A voter whose part is missing is assumed to hold the entry.
    private func checkCommits(_ check: inout Check) {
        for part in parts {
            let state = part.state
            let voters = part.header.configuration.voters
            guard state.commitIndex > state.baseIndex, let term = state.logTerm(at: state.commitIndex) else { continue }
            check.count += 1
            let present = parts.filter { voters.contains($0.state.nodeIncarnation.node) }
            let holders = present.count {
                $0.state.baseIndex >= state.commitIndex || $0.state.logTerm(at: state.commitIndex) == term
            }
            // The entry may have been committed under the previous configuration, which differs by one voter.
            let isChanging = state.tail.contains { $0.kind == .configuration && $0.index > state.commitIndex }
            if holders + voters.count - present.count + (isChanging ? 1 : 0) <= voters.count / 2 {
                check.problems.append(
                    "node \(state.nodeIncarnation.node) has committed entry \(state.commitIndex), which \(holders) of \(voters.count) nodes hold"
                )
            }
        }
    }
}

extension CutVerification.Check {
    package init(_ name: String, items: String, count: Int, problems: [String]) {
        self.init(name: name, label: name, items: items, count: count, problems: problems)
    }
}

extension LocalState {
    /// The term of the entry at `index`; nil outside the log.
    package func logTerm(at index: LogIndex) -> Term? {
        if index == baseIndex { return baseTerm }
        guard index > baseIndex, index <= lastIndex else { return nil }
        return termRuns.last { $0.first <= index }?.term
    }
}
