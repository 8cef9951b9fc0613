import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ShardDirectoryTests {
    private func newDirectory(_ bench: GuestBench) -> ShardDirectory {
        ShardDirectory(bench.context, bench.components.replication)
    }

    @Test func directoryIsComparedOnlyAfterAChange() throws {
        let bench: GuestBench = try GuestBench()
        bench.remote.peer.address = "old:1"
        for expected in ["old:1", "10.0.1.1:7000"] {
            bench.sharding.directory.beforeProposing()
            expectEqual(bench.remote.peer.address, expected)
            bench.links.noteChange()
        }
    }

    @Test func aChangeOfOneShardComparesOnlyThatShard() throws {
        let bench: GuestBench = try GuestBench(shards: 3)
        for node in bench.links.all { node.peer.address = "old:1" }
        bench.report { $0.role.isBusy = true }
        bench.sharding.directory.beforeProposing()
        expectEqual(bench.links.all.map(\.peer.address), ["old:1", "10.0.2.1:7000"])
    }

    @Test func onlyNewerDifferentMembersAreProposedOneReportAtATime() throws {
        let bench: GuestBench = try GuestBench()
        let stored: ShardMembers = try #require(bench.components.replication.replica.shardState?.members(of: ShardID(1)))
        let more: [ShardMembers.Member] = stored.members + [ShardMembers.Member(id: NodeID(10_002), address: "h:1")]
        let (same, newer, before): (UInt64, LogIndex, UInt64) = (
            stored.identity, stored.index.next, bench.components.replication.proposer.lastNumber
        )
        let cases: [(UInt64, LogIndex, [ShardMembers.Member], UInt64)] = [
            (same, newer, stored.members, 0), (same, stored.index, more, 0), (2, newer, more, 0), (same, newer, more, 1),
            (same, newer, more, 1),
        ]
        for (identity, index, members, total) in cases {
            bench.report { $0.members = ShardMembers(shard: stored.shard, identity: identity, index: index, members: members) }
            bench.links.noteChange()
            bench.sharding.directory.beforeProposing()
            expectEqual(bench.components.replication.proposer.lastNumber - before, total)
        }
    }

    /// The arguments are the keepalive's delay and the link's silence in milliseconds, and its unsent bytes.
    @Test(arguments: [
        ([0, 3_000, 1_000], true), ([0, 0, 1_001], false), ([1_500, 3_001, 0], false), ([1_501, 3_001, 0], true),
    ])
    func linkIsClosedOnlyBeyondItsLimits(numbers: [Int], staysOpen: Bool) throws {
        let bench: GuestBench = try GuestBench { $0.limits.peerOutputBytesMax = 1_000 }
        let directory: ShardDirectory = bench.sharding.directory
        let rounds: UInt64 = directory.keepalives + 1
        bench.advance(to: directory.activeDeadline + .milliseconds(UInt64(numbers[0])))
        bench.link.heardAt = Instant(nanoseconds: bench.now.nanoseconds - UInt64(numbers[1]) * 1_000_000)
        bench.link.output.buffer.append(GuestBench.filler(numbers[2]))
        directory.afterProposing()
        expectEqual(directory.keepalives, rounds)
        expectEqual(bench.remote.link != nil, staysOpen)
        if numbers[0] == 1_500 {
            expectEqual(bench.takeLog().first, "closed the link with node 10001: received nothing for 3001 ms")
        }
    }

    @Test func statusFollowsTheRoleAndAFormerLeaderDropsItsGuests() throws {
        let bench: GuestBench = try GuestBench()
        let directory: ShardDirectory = newDirectory(bench)
        func nextStatus() throws -> ShardStatus {
            bench.context.isTurnWanted = false
            directory.afterProposing()
            let status: ShardStatus? = bench.sent(.shardStatus).last?.withView { ShardStatus($0) }
            return try #require(status)
        }
        try expectEqual(nextStatus().diskError, "")
        #expect(bench.context.isTurnWanted)
        expectEqual(directory.keepalives, 1)
        bench.context.lifecycle.isStopping = true
        bench.components.replication.replica.machine.execution.budget.workBytes = 7
        try expectEqual(nextStatus().workBytes, 7)
        expectEqual([directory.role.serves, bench.context.isTurnWanted, bench.remote.attachment == nil], [false, false, false])
        bench.components.replication.replica.beginResync()
        #expect(try nextStatus().members == nil)
        #expect(bench.remote.attachment == nil)
        directory.linkOpened(to: bench.remote)
        #expect(bench.sent(.slotMap).isEmpty)
    }

    @Test func leaderAnnouncesOnlyChangesOfItsOwnSlotsAndAtOnce() throws {
        let bench: GuestBench = try GuestBench(shards: 3)
        for (slot, epoch, frames): (Int, UInt64, Int) in [(16_383, 1, 0), (0, 2, 1)] {
            bench.context.topology.learn(
                bench.links.slots.assigning(SlotSet([slot..<slot + 1]), to: ShardID(1), epoch: epoch), at: bench.now)
            bench.sharding.directory.afterProposing()
            expectEqual(bench.sent(.slotMap).count, frames)
            expectEqual(bench.context.isTurnWanted, frames > 0)
        }
    }

    @Test func topologyFollowsEachStateOnceAndCountsOnlyRealChanges() throws {
        let (bench, blank, plain): (GuestBench, Bench, MiniCluster) = (
            try GuestBench(), try Bench(isFounded: false), try MiniCluster(1)
        )
        expectEqual(plain.call("SET k v", on: plain.elect()), "+OK")
        let (sharded, unsharded): (StateMachine, StateMachine) = (
            bench.components.replication.replica.machine, plain.machines[0].node!.components.replication.replica.machine
        )
        let topology: Topology = Topology(blank.context.options)
        var calls: [Bool] = []
        topology.didChange = { calls.append($0) }
        let steps: [(StateMachine, generation: UInt64, changes: UInt64, shards: Int)] = [
            (unsharded, 0, 0, 1), (sharded, 0, 1, 2), (sharded, 0, 1, 2), (sharded, 1, 1, 2), (blank.replica.machine, 2, 1, 2),
            (unsharded, 3, 2, 1),
        ]
        for (machine, generation, changes, shards) in steps {
            topology.follow(machine, generation: generation)
            expectEqual(topology.changes, changes)
            expectEqual(topology.slots.shardCount, shards)
        }
        expectEqual(calls, [false, true, true])
        #expect(topology.hasLinks)
    }

    @Test func framesKeepTheirFlagsDefaultsAndBounds() {
        func decoded(_ status: ShardStatus) -> ShardStatus? { ByteBuffer.bytes(status.encode).withView { ShardStatus($0) } }
        let cases: [((inout ShardStatus.Role) -> Void, UInt8)] = [
            ({ _ in }, 0), ({ $0.leads = true }, 1), ({ $0.serves = true }, 2), ({ $0.isOutOfMemory = true }, 4),
            ({ $0.isBusy = true }, 8), ({ $0.quorumReplicas = 15 }, 0xF0),
        ]
        for (edit, flags) in cases {
            var status: ShardStatus = ShardStatus()
            edit(&status.role)
            let bytes: [UInt8] = ByteBuffer.bytes(status.encode)
            expectEqual(bytes[0], flags)
            for part in [bytes[1..<43], bytes[51..<67], bytes.dropLast(status.role.leads ? 2 : 0).suffix(17)] {
                expectEqual(part.max(), 0)
            }
            expectEqual(decoded(status), status)
        }
        var large: ShardStatus = ShardStatus()
        (large.role.quorumReplicas, large.diskError) = (16, String(repeating: "E", count: 5_000))
        expectEqual(decoded(large)?.role.quorumReplicas, 15)
        expectEqual(decoded(large)?.diskError.count, 4_096)
        expectEqual(ByteBuffer.bytes(KillOutcome.refused(large.diskError).encode).count, 4_096)
        expectEqual(
            ByteBuffer.bytes(FeedHeader(attachID: 0, through: .zero, appliedNumber: 0, appliedMessages: 0).encode).max(), 0)
        let options: [GuestReadOptions] = [.noTouch, .ownSubscribers, .unconfirmed, .covered, .probe]
        expectEqual(options.map(\.rawValue), [1, 2, 8, 16, 32])
    }
}
