import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// The payload of a membership entry, and the checks on a change before it becomes one.
@Suite struct ConfigurationFormatTests {
    private func payload(_ sets: [[UInt8]], address: [UInt8] = []) -> [UInt8] {
        let members: Int = Set(sets.joined()).count
        let encoded: [UInt8] = sets.flatMap { [UInt8($0.count)] + $0.flatMap { [$0, 0, 0, 0] } }
        return encoded + [20, 0, 0, 0, UInt8(address.count)] + address + [UInt8](repeating: 0, count: max(0, members - 1))
    }

    @Test func onlyCanonicalPayloadsAreDecoded() {
        let full: [UInt8] = payload([[1, 2], [2, 3], [4]], address: [0x21, 0x7E])
        let valid: [[UInt8]] = [
            full, payload([Array(1...15), [], []]), payload([[1], [], Array(2...15)]),
            payload([[1], [], []], address: [UInt8](repeating: 0x61, count: 255)),
        ]
        for bytes in valid { expectEqual(Configuration(payload: bytes)?.payload, bytes) }
        let sets: [[[UInt8]]] = [
            [[], [1], []], [[0], [], []], [[2, 1], [], []], [[1, 1], [], []], [[1], [], [1]], [[1], [2], [2]],
            [Array(1...16), [], []],
            [[1], [], Array(2...16)],
        ]
        var invalid: [[UInt8]] = sets.map { payload($0) } + [0x20, 0x7F].map { payload([[1], [], []], address: [$0, 0x61]) }
        invalid += full.indices.map { Array(full[..<$0]) } + [full + [0]]
        for bytes in invalid { #expect(Configuration(payload: bytes) == nil, "\(bytes)") }
        let decoded: Configuration? = Configuration(payload: full)
        #expect([1, 2, 9].map { decoded?.address(of: NodeID($0)) } == ["!~", "", ""] && decoded?.newestID == NodeID(20))
        expectEqual((1...5).map { count in Configuration(voters: (1...count).map { NodeID($0) }).majority }, [1, 2, 2, 3, 3])
    }

    @Test func aChangeIsRefusedWithItsReason() {
        func leader(learners: Int) -> Solo {
            let ids: [NodeID] = (0..<learners).map { NodeID(UInt32($0 + 3)) }
            var member: Solo = Solo(
                configuration: Configuration(voters: [NodeID(1), NodeID(2)], learners: ids, addresses: [NodeID(1): "one"]))
            member.becomeServingLeader()
            return member
        }
        let (known, appended): ([NodeID: String], Raft.ChangeOutcome) = (
            [NodeID(1): "old", NodeID(2): "two"], .appended(index: LogIndex(2), term: Term(1))
        )
        let rows: [(Int, MembershipChange, Raft.ChangeOutcome)] = [
            (1, .add(address: "one"), .addressInUse(NodeID(1))), (1, .add(address: "two"), .addressInUse(NodeID(2))),
            (1, .add(address: "old"), appended),
            (1, .add(address: ""), appended), (12, .add(address: "new"), appended), (13, .add(address: "new"), .full),
            (1, .promote(NodeID(2)), .unknown),
            (1, .promote(NodeID(3)), appended), (1, .remove(NodeID(4)), .unknown), (1, .remove(NodeID(3)), appended),
        ]
        for (learners, change, outcome) in rows {
            var member: Solo = leader(learners: learners)
            expectEqual(member.raft.changeMembers(change, known: known, now: member.now), outcome, "\(change)")
            expectEqual(member.raft.configuration.addresses.prefix(2), ["one", outcome == appended ? "two" : ""])
        }
        var member: Solo = leader(learners: 0)
        _ = member.raft.transferLeadership(to: nil, now: member.now)
        expectEqual(member.raft.changeMembers(.add(address: "new"), now: member.now), .busy)
        member.receiveHeartbeat(from: 2, term: 2)
        expectEqual(member.raft.changeMembers(.add(address: "new"), now: member.now), .notLeader(hint: NodeID(2)))
    }

    @Test func theCallerIsToldOfEachChangeOfItsPeersOnce() {
        var leader: Solo = Solo.eagerLeader()
        leader.replicate()
        leader.accept(2, from: 2)
        _ = leader.raft.changeMembers(.remove(NodeID(3)), now: leader.now)
        var steps: [String] = []
        func note() { steps.append("\(leader.effects.membersChanged) \(leader.raft.isChanging) \(leader.raft.peerIDs.count)") }
        leader.drain()
        note()
        expectEqual([2, 3].map { leader.raft.configuration(at: LogIndex($0)).voters.count }, [3, 2])
        leader.sync()
        note()
        leader.accept(3, from: 2)
        note()
        for _ in 0..<2 {
            leader.drain()
            note()
        }
        expectEqual(steps, ["true true 2", "false true 2", "false false 1", "true false 1", "false false 1"])
        leader.replicate()
        leader.accept(4, from: 2)
        leader.drain()
        #expect(!leader.effects.membersChanged, "applying a command changes no member")
    }
}
