import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// Thrifty replication: only the voters needed for a quorum get each append at once. The others get delayed batches.
@Suite struct ThriftyReplicationTests {
    private func serving(voters: UInt32 = 3, _ edit: (inout RaftOptions) -> Void = { _ in }) -> Solo {
        var member = Solo(voters: voters, options: edit)
        member.becomeServingLeader()
        member.pass(.milliseconds(50))
        for peer in 2...voters { member.receive(.heartbeatResponse(readRound: 0), from: peer, term: 1) }
        return member
    }

    /// Proposes one entry in one turn, and commits it with acknowledgements from `needed`.
    private func commitOne(_ member: inout Solo, needed: [UInt32] = [2]) -> [Message] {
        _ = member.propose("x")
        member.drain()
        var messages = member.effects.messages
        member.sync()
        messages += member.effects.messages
        let last = member.raft.lastIndex.rawValue
        for peer in needed {
            member.accept(last, from: peer)
            messages += member.effects.messages
        }
        return messages
    }

    @Test func aQuorumGetsEntriesAtOnceAndTheOtherVoterLater() {
        var member = serving()
        let messages = commitOne(&member)
        expectEqual(messages.map(\.to), [NodeID(2)])
        expectEqual(member.raft.commitIndex, LogIndex(2))
        expectEqual(member.raft.nextDeadline, member.now.instant + .microseconds(1500))
        member.pass(.microseconds(1499))
        #expect(member.effects.messages.isEmpty)
        member.pass(.microseconds(1))
        expectEqual(member.appends(to: 3).map(\.entries.count), [1])
        expectEqual(member.appends(to: 3).map(\.commitIndex), [LogIndex(2)])
        #expect(member.raft.nextDeadline > member.now.instant + .milliseconds(10))
    }

    @Test func theDelayedBatchIsSentWithTheSixtyFourthAppend() {
        var member = serving()
        for _ in 0..<63 { #expect(!commitOne(&member).contains { $0.to == NodeID(3) }) }
        _ = member.propose("x")
        member.drain()
        expectEqual(member.appends(to: 2).map(\.entries.count), [1])
        expectEqual(member.appends(to: 3).map(\.entries.count), [64])
    }

    @Test(arguments: [(2, 2500), (23, 23_500), (24, 24_000)] as [(Int, UInt64)])
    func theDelayedBatchWaitsOnlyWhileEntriesCommit(appends: Int, microseconds: UInt64) {
        var member = serving()
        let due = member.now.instant + .microseconds(microseconds)
        for number in 0..<appends {
            if number > 0 { member.pass(.milliseconds(1)) }
            #expect(member.appends(to: 3).isEmpty)
            #expect(!commitOne(&member).contains { $0.to == NodeID(3) })
        }
        expectEqual(member.raft.nextDeadline, due)
        member.pass(due - member.now.instant)
        expectEqual(member.appends(to: 3).map(\.entries.count), [appends])
    }

    /// The leader's disk is stuck, so a commit needs both followers.
    @Test(arguments: [false, true]) func theDelayedBatchIsSentWhenCommitsStall(whileAppendsFlow: Bool) {
        var member = serving()
        let due = member.now.instant + .microseconds(whileAppendsFlow ? 3000 : 1500)
        _ = member.propose("x")
        member.drain()
        for index in UInt64(2)...(whileAppendsFlow ? 3 : 2) {
            member.pass(.milliseconds(1))
            if whileAppendsFlow { _ = member.propose("x") }
            member.accept(index, from: 2)
            #expect(member.appends(to: 3).isEmpty)
        }
        #expect(member.raft.commitIndex == LogIndex(1) && member.raft.nextDeadline == due)
        member.pass(due - member.now.instant)
        expectEqual(member.appends(to: 3).map(\.entries.count), [whileAppendsFlow ? 3 : 1])
    }

    @Test func nonThriftyReplicationSendsEachAppendToEveryVoter() {
        var member = serving { $0.thrifty = false }
        _ = member.propose("x")
        member.drain()
        expectEqual(member.effects.messages.map(\.to), [NodeID(2), NodeID(3)])
    }

    @Test func withFiveVotersTwoFollowersGetEntriesAtOnce() {
        var member = serving(voters: 5)
        let messages = commitOne(&member, needed: [2, 3])
        expectEqual(messages.map(\.to), [NodeID(2), NodeID(3)])
        expectEqual(member.raft.commitIndex, LogIndex(2))
        member.pass(.microseconds(1500))
        expectEqual(member.effects.messages.map(\.to), [NodeID(4), NodeID(5)])
    }

    @Test func aSlowVoterIsReplacedByTheNext() {
        var member = serving()
        _ = member.propose("x")
        member.drain()
        member.sync()
        #expect(member.effects.messages.isEmpty)
        // Member 2 doesn't respond. Later proposals go to member 3 at once, together with its delayed batch.
        member.now.instant = member.now.instant + .milliseconds(21)
        _ = member.propose("y")
        member.drain()
        expectEqual(member.appends(to: 3).map(\.entries.count), [2])
        member.sync()
        member.accept(3, from: 3)
        expectEqual(member.raft.commitIndex, LogIndex(3))
        // When member 2 responds again, it has the lowest priority.
        member.accept(2, from: 2)
        _ = member.propose("z")
        member.drain()
        expectEqual(member.appends(to: 3).count, 1)
        #expect(member.appends(to: 2).isEmpty)
    }

    @Test func aDisconnectedVoterIsReplacedInTheSameTurn() {
        var member = serving()
        _ = member.propose("x")
        member.drain()
        member.raft.peerReset(NodeID(2), isConnected: false, now: member.now, random: 0)
        member.drain()
        expectEqual(member.appends(to: 3).map(\.entries.count), [1])
    }

    @Test func anUnresponsiveVoterIsReplaced() {
        var member = serving()
        for _ in 0..<4 {
            member.pass(.milliseconds(50))
            member.receive(.heartbeatResponse(readRound: 0), from: 3, term: 1)
        }
        _ = member.propose("x")
        member.drain()
        expectEqual(member.appends(to: 3).map(\.entries.count), [1])
        #expect(member.appends(to: 2).isEmpty)
    }

    @Test func theLastHealthyVoterGetsEntriesAtOnce() {
        var member = serving(voters: 5)
        for peer in [2, 3, 4] as [UInt32] {
            member.raft.peerReset(NodeID(peer), isConnected: false, now: member.now, random: 0)
            member.raft.peerReset(NodeID(peer), isConnected: true, now: member.now, random: 0)
        }
        member.drain()
        _ = member.propose("x")
        member.drain()
        expectEqual(member.appends(to: 5).count, 1)
    }

    @Test func jointConsensusSendsToEveryVoter() {
        let configuration = Configuration(
            voters: [1, 2, 3].map { NodeID($0) }, outgoing: [1, 2, 4].map { NodeID($0) })
        var member = Solo(configuration: configuration)
        member.becomeServingLeader()
        _ = member.propose("x")
        member.drain()
        expectEqual(member.effects.messages.map(\.to), [NodeID(2), NodeID(3), NodeID(4)])
    }

    @Test func announcingACommitFlushesTheDelayedBatch() {
        var member = serving()
        _ = commitOne(&member)
        member.raft.announceCommit(to: NodeID(3))
        member.drain()
        expectEqual(member.appends(to: 3).map(\.entries.count), [1])
        expectEqual(member.appends(to: 3).map(\.commitIndex), [LogIndex(2)])
    }

    @Test func anIdleGroupSendsHeartbeatsOnly() {
        let cluster = TestCluster(3)
        cluster.elect(1)
        cluster.run(.milliseconds(200))
        var heartbeats = 0
        var others = 0
        cluster.onEffects = { _, effects in
            for message in effects.messages {
                switch message.body {
                case .heartbeat: heartbeats += 1
                case .heartbeatResponse: break
                default: others += 1
                }
            }
        }
        cluster.run(.milliseconds(1000))
        expectEqual(heartbeats, 40)
        expectEqual(others, 0)
    }
}
