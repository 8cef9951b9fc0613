import Base
import Testing

@testable import Consensus
@testable import TestSupport

/// When each timer fires, to the nanosecond.
@Suite struct TimerTests {
    @Test func optionsHaveTheirDocumentedDefaults() {
        let options: RaftOptions = RaftOptions(id: NodeID(1))
        expectEqual([options.appendBytesMax, options.probeBytesMax, options.readsMax], [1_048_576, 65_536, 65_536])
        expectEqual(
            [options.cacheBytesMax, options.spareCacheBytesMax, options.uncommittedBytesMax], [64 << 20, 2 << 20, 64 << 20])
        expectEqual([options.thriftyDelay, options.readRoundTimeout], [.microseconds(1500), .milliseconds(4)])
    }

    @Test func theElectionTimeoutCoversItsRange() {
        for (random, delay) in [(UInt64(0), Nanoseconds.milliseconds(250)), (.max, Nanoseconds.milliseconds(500).justBefore)] {
            var member: Solo = Solo()
            let heartbeat: Message.Body = .heartbeat(.init(commitIndex: .zero, readRound: 0))
            member.raft.receive(
                Message(from: NodeID(2), to: NodeID(1), term: Term(1), body: heartbeat), now: member.now, random: random)
            expectEqual(member.wait, delay)
            member.pass(delay.justBefore)
            member.sync()
            expectEqual(member.raft.role, .follower)
            member.pass(Nanoseconds(1))
            #expect(member.raft.role == .preCandidate && member.effects.statusChanged)
        }
    }

    @Test func aLostLeaderShortensTwoDelays() {
        var member: Solo = Solo(term: 1)
        member.receiveHeartbeat(from: 2, term: 1)
        member.setLink(to: 2, isConnected: false)
        for microseconds in [UInt64(17_500), 87_500, 375_000, 375_000] {
            expectEqual(member.wait, .microseconds(microseconds))
            member.pass(member.wait)
            expectEqual(member.words(to: 3), ["pre-vote? last 0/0"])
        }
    }

    @Test func aFlappingLinkNeverPostponesTheElection() {
        var member: Solo = Solo(term: 1)
        member.skip(.milliseconds(100))
        member.receiveHeartbeat(from: 2, term: 1)
        for (elapsed, lost, restored) in [(UInt64(100), UInt64(17_500), UInt64(275)), (265, 10_000, 10)] {
            member.skip(.milliseconds(elapsed))
            member.setLink(to: 2, isConnected: false)
            expectEqual(member.wait, .microseconds(lost))
            member.setLink(to: 2, isConnected: true)
            expectEqual(member.wait, .milliseconds(restored))
        }
        member.pass(member.wait)
        expectEqual(member.wait, .milliseconds(375))
    }

    @Test func aVoteOrANewLeaderEndsTheShortDelays() {
        for body in [
            Message.Body.voteRequest(voteRequest(last: 0, term: 0)), .heartbeat(.init(commitIndex: .zero, readRound: 0)),
        ] {
            var member: Solo = Solo(term: 1)
            member.receiveHeartbeat(from: 2, term: 1)
            member.setLink(to: 2, isConnected: false)
            member.receive(body, from: 3, term: 2)
            expectEqual(member.wait, .milliseconds(375))
        }
    }

    /// Other voters may need twice as long as this member's disk, but the extension is at most two election timeouts.
    @Test(
        arguments: [(100, false, 275 + 200), (400, false, 800), (2000, false, 1000), (100, true, 275)] as [(UInt64, Bool, UInt64)]
    )
    func aSlowVoteExtendsTheTimeout(writeTime: UInt64, hasLeader: Bool, wait: UInt64) {
        var member: Solo = Solo()
        member.skip(.milliseconds(50))
        member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 1)
        if hasLeader { member.receiveHeartbeat(from: 2, term: 1) }
        member.skip(.milliseconds(writeTime))
        member.sync()
        expectEqual(member.wait, .milliseconds(wait))
    }

    @Test func aLeaderIsTrustedForTheMinimumTimeout() {
        let rows: [(Nanoseconds, Bool, Nanoseconds)] = [
            (Nanoseconds.milliseconds(250).justBefore, false, Nanoseconds.milliseconds(125).justAfter),
            (.milliseconds(250), true, .milliseconds(125)), (.milliseconds(370), true, .milliseconds(30)),
        ]
        for (silence, isGranted, wait) in rows {
            var member: Solo = Solo(term: 1)
            member.skip(.milliseconds(10))
            member.receiveHeartbeat(from: 2, term: 1)
            member.skip(silence)
            member.receive(.preVoteRequest(voteRequest(last: 0, term: 0)), from: 3, term: 2)
            expectEqual(member.bodies(to: 3), [.preVoteResponse(granted: isGranted)])
            expectEqual(member.wait, wait, "the requester gets a head start")
        }
    }

    @Test(arguments: [false, true]) func aLeaderStepsDownAfterTheMaximumTimeout(isPeerBusy: Bool) {
        for (silence, role) in [(Nanoseconds.milliseconds(500).justBefore, Role.leader), (.milliseconds(500), .follower)] {
            var member: Solo = Solo.eagerLeader()
            member.skip(.milliseconds(100))
            if isPeerBusy { member.raft.noteBusy(NodeID(2), now: member.now) } else { member.accept(1, from: 2) }
            member.pass(silence)
            #expect(member.raft.role == role && member.wait == .milliseconds(role == .leader ? 50 : 375))
            expectEqual(member.raft.peers.map(\.recentActive), role == .leader ? [!isPeerBusy, false] : [])
            #expect(member.effects.messages.isEmpty == (role == .follower) && member.raft.canServe == (role == .leader))
        }
    }

    @Test func aPeerThatWasSentSomethingRecentlyGetsNoHeartbeat() {
        for (elapsed, count) in [(Nanoseconds.milliseconds(25), 1), (Nanoseconds.milliseconds(25).justAfter, 0)] {
            var member: Solo = Solo.eagerLeader()
            expectEqual(member.wait, .milliseconds(50))
            member.pass(elapsed)
            member.replicate()
            member.pass(member.wait)
            expectEqual(member.heartbeats(to: 2).count, count)
        }
    }

    @Test(arguments: [Progress.State.probe, .replicate, .stateFile]) func anUnansweredMessageIsRepeated(state: Progress.State) {
        let repeated: String = state == .stateFile ? "state file 2/1" : "append after 1/1 nothing commit 2"
        for isDue in [false, true] {
            var member: Solo = Solo.eagerLeader()
            member.pass(.milliseconds(7))
            member.replicate()
            member.accept(2, from: 2)
            if state == .stateFile { member.raft.compact(through: LogIndex(2)) }
            if state != .replicate { member.setLink(to: 3, isConnected: true) }
            expectEqual(member.raft.peers[1].state, state)
            member.pass(isDue ? .milliseconds(250) : Nanoseconds.milliseconds(250).justBefore)
            expectEqual(member.words(to: 3), [isDue ? repeated : "heartbeat commit \(state == .replicate ? 1 : 0)"])
        }
    }

    /// An append is overdue after four times the smoothed latency, but after 4 to 20 ms. Each sample has a weight of an eighth.
    @Test func theLeaderWakesUpWhenANeededPeerIsOverdue() {
        var member: Solo = Solo(voters: 2)
        member.becomeServingLeader()
        func overdue(after latencies: [UInt64]) -> Nanoseconds {
            for latency in latencies {
                member.replicate()
                member.skip(.milliseconds(latency))
                member.accept(member.raft.lastIndex.rawValue, from: 2)
            }
            var trial: Solo = member
            trial.pass(.milliseconds(50))
            trial.replicate()
            return trial.wait.justBefore
        }
        #expect(overdue(after: []) == .milliseconds(20) && overdue(after: [1]) == .milliseconds(18))
        #expect(
            overdue(after: [UInt64](repeating: 0, count: 20)) == .milliseconds(4) && overdue(after: [100]) == .milliseconds(20))
        member.pass(.milliseconds(50))
        member.replicate()
        member.pass(member.wait)
        expectEqual(member.wait, Nanoseconds.milliseconds(30).justBefore, "an overdue peer causes no further wake-up")
    }

    @Test func aPreferredVoterIsReplacedAfterThreeSilentHeartbeats() {
        for (silence, receiver) in [(Nanoseconds.milliseconds(150).justBefore, UInt32(2)), (.milliseconds(150), 3)] {
            var member: Solo = Solo()
            member.becomeServingLeader()
            member.skip(silence)
            member.receive(.heartbeatResponse(readRound: 0), from: 3)
            _ = member.propose("a")
            member.drain()
            #expect(member.effects.messages.map(\.to) == [NodeID(receiver)] && member.raft.isWindowFull == true)
            member.accept(2, from: receiver)
            expectEqual(member.raft.isWindowFull, false)
        }
        var alone: Solo = Solo(voters: 1)
        alone.pass(alone.wait)
        alone.sync()
        #expect(alone.raft.role == .leader && alone.raft.isWindowFull == nil)
    }

    @Test func aTransferEndsAtItsDeadline() {
        var member: Solo = Solo.eagerLeader()
        member.skip(.milliseconds(10))
        expectEqual(member.raft.transferLeadership(to: nil, now: member.now), .started(NodeID(2)))
        member.skip(Nanoseconds.milliseconds(500).justBefore)
        member.accept(1, from: 2)
        expectEqual(member.words(to: 2), ["campaign now"])
        member.pass(Nanoseconds(0))
        #expect(member.propose("a") == .transferring && member.wait == Nanoseconds(1))
        member.pass(member.wait)
        expectEqual(member.propose("a"), .appended(index: LogIndex(2), term: Term(1)))
    }

    /// A round that took longer than an election timeout does not count (thesis, section 4.2.1).
    @Test func aLearnerIsPromotedOnlyAfterAFastRound() {
        for (round, voters) in [(Nanoseconds.milliseconds(500), 3), (Nanoseconds.milliseconds(500).justAfter, 2)] {
            var member: Solo = Solo(configuration: Configuration(voters: [NodeID(1), NodeID(2)], learners: [NodeID(3)]))
            member.becomeServingLeader()
            member.replicate()
            member.pass(.milliseconds(50))
            member.skip(round)
            for peer in [UInt32(2), 3] { member.accept(2, from: peer) }
            member.pass(Nanoseconds(0))
            #expect(member.raft.configuration.voters.count == voters && member.raft.isChanging == (voters == 3))
            member.pass(.milliseconds(50))
            expectEqual(member.raft.configuration.voters.count, 3)
        }
    }
}
