import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Unknown nodes, lost promises, log recovery and shutdown, one condition at a time.
@Suite struct JoinAndStopTests {
    let bench: Bench

    init() throws { bench = try Bench() }

    private func hello(from node: UInt32 = 1, _ change: (inout PeerHello) -> Void = { _ in }) -> PeerHello {
        var hello = PeerHello(
            clusterID: bench.context.options.clusterID, sender: NodeID(node), receiver: NodeID(2), incarnation: Incarnation(1),
            release: .current, lastIndex: LogIndex(1))
        change(&hello)
        return hello
    }

    @Test func unknownNodesWithALongerLogAreAdmittedUntilTheConfigurationIsKnown() {
        let (membership, link) = (bench.components.replication.membership, bench.link(to: 1))
        _ = bench.components.peers.handshake.canReceive(hello(from: 4) { $0.version = 3 }, on: link)
        _ = membership.admitUnknownNode(hello(from: 4) { $0.lastIndex = .zero })
        expectEqual(bench.transport.peers.count, 2)
        for node: UInt32 in (4...20).reversed() { _ = membership.admitUnknownNode(hello(from: node)) }
        expectEqual(bench.transport.peers.map(\.id.rawValue), [1, 3] + Array(8...20))
        let unknown: PeerLink = bench.link(to: 8)
        membership.followConfiguration()
        expectEqual(bench.takeLog().first, "notice: node 8 is not a member according to this node's log")
        expectEqual([bench.hasClosed(unknown), unknown.output.isEmpty], [true, true])
        expectEqual(bench.endedLinks, [NodeID(8)])
        link.authenticatedPeer = (NodeID(3), .secret)
        expectEqual([bench.components.peers.handshake.canReceive(hello(), on: link), link.isClosing], [false, true])
    }

    @Test func onlyAChangedAnnouncedAddressReachesTheDriver() {
        var listeners = ListenerAddresses()
        listeners.announced.peer = ClientAddress(text: "outside:1")
        for next in [listeners, listeners, ListenerAddresses()] {
            bench.components.replication.membership.setListeners(next, of: bench.peer(1))
        }
        expectEqual(bench.context.effects.addresses.map(\.address), ["outside:1", "10.0.0.1:7000"])
    }

    @Test func nodesAheadOfTheLogAreDialledEveryFiveSecondsWithoutALeader() {
        var options: NodeOptions = bench.context.options
        options.members.append(.init(id: NodeID(4), address: "new:1"))
        let context = NodeContext(
            options: options, incarnation: Incarnation(10), now: bench.context.now, random: bench.context.random)
        let membership = Membership(context, bench.disk, bench.transport, bench.replica, bench.components.replication.absentNodes)
        func dials(after delay: UInt64) -> Int {
            context.now.instant = context.now.instant + .milliseconds(delay)
            membership.beforeProposing()
            return context.effects.dial.count
        }
        expectEqual([0, 4999, 1, 4999, 1].map(dials), [0, 0, 1, 1, 2])
        expectEqual(membership.activeDeadline, context.now.instant + .milliseconds(5000))
        context.lifecycle.isStopping = true
        expectEqual(dials(after: 5000), 2)
        expectEqual(membership.activeDeadline, .never)
        context.lifecycle.isStopping = false
        bench.follow()
        expectEqual(dials(after: 0), 2)
        expectEqual(membership.activeDeadline, .never)
    }

    @Test func aCommitInALaterTermSupersedesLostPromises() throws {
        for (term, vote, incarnation, passes): (UInt64, UInt64, UInt64, Bool) in [
            (1, 1, 9, true), (2, 1, 9, false), (1, 2, 9, false), (1, 1, 11, false), (3, 3, 10, true),
        ] {
            let bench = try Bench()
            bench.follow()
            bench.joinCluster()
            var hello: PeerHello = hello()
            (hello.knownState.term, hello.knownState.votedIn, hello.knownState.incarnation) = (
                Term(term), Term(vote), Incarnation(incarnation)
            )
            // The peer can know this incarnation only from an earlier link.
            if incarnation == 10 { bench.components.replication.rejoin.noteHello(from: hello.sender) }
            expectEqual([0, 1].map { _ in bench.components.replication.rejoin.checkForDataLoss(hello) }, [passes, true])
            expectEqual(bench.context.lifecycle.awaitedRecords, passes ? 0 : incarnation == 11 ? 2 : 1)
        }
    }

    @Test func anIdleLogIsSealedOnce() {
        bench.completeLogWrites()
        bench.disk.noteAppend()
        for (pause, awaitsSeal): (UInt64, Bool) in [(1000, true), (1, false)] {
            bench.pass(milliseconds: pause)
            bench.components.logWriter.finishTurn()
            expectEqual(bench.disk.appendedAt != nil, awaitsSeal)
        }
    }

    @Test func everyRecordAboutPeersIsSealedLaterAndAResyncStartsAfresh() {
        let rejoin: RejoinGuard = bench.components.replication.rejoin
        func appends(_ body: () -> Void) -> Bool {
            bench.pass(milliseconds: 1)
            body()
            return bench.disk.appendedAt == bench.context.now.instant
        }
        expectEqual(appends { _ = rejoin.recordsFirstContact(before: hello()) }, false)
        expectEqual(appends { _ = rejoin.checkForDataLoss(hello()) }, true)
        expectEqual(appends { _ = rejoin.recordsFirstContact(before: hello()) }, true)
        rejoin.start(after: Incarnation(1))
        expectEqual(rejoin.lossReason, "it lost data before the last restart")
        bench.peer(1).incarnation = Incarnation(4)
        expectEqual(appends { rejoin.noteHelloAccepted(by: NodeID(1)) }, true)
        expectEqual(appends { rejoin.persistKnownState(of: bench.peer(1)) }, false)
        bench.peer(1).knownState.votedIn = Term(1)
        for isMember in [false, true] {
            expectEqual(
                appends { bench.components.peers.router.linkEnded(bench.link(to: 1), to: bench.peer(1), isMember: isMember) },
                isMember)
        }
        for _ in 0..<2 { expectEqual(appends(rejoin.resyncCompleted), true) }
        rejoin.resyncEndIsDurable()
        expectEqual(rejoin.lossReason, "")
        expectEqual(bench.disk.log.knownState(of: NodeID(3)).knownIn, Incarnation(10))
    }

    @Test func onlyNumbersThatRecoveryAcceptsAreRemembered() {
        let most: UInt64 = Raft.numberMax
        for (term, index, expected): (UInt64, LogIndex, UInt64) in [
            (most, LogIndex(most), most), (most + 1, LogIndex(1), 0), (1, LogIndex(most + 1), 0),
        ] {
            for body: Message.Body in [
                .installStateFileResponse(index: index, succeeded: true),
                .appendResponse(.init(outcome: .accepted(matchIndex: index), readRound: 0)),
            ] {
                bench.peer(1).knownState = KnownPeerState(node: NodeID(1))
                bench.components.replication.rejoin.noteVoteOrAcknowledgement(
                    in: Message(from: NodeID(1), to: NodeID(2), term: Term(term), body: body))
                expectEqual(bench.peer(1).knownState.index.rawValue, expected)
            }
        }
    }

    @Test func droppedEntriesLeaveTheRecoveryCache() {
        for (limit, cached): (Int, Int) in [(30, 3), (29, 2), (0, 1)] {
            let machine = StateMachine(seed: 1, table: .standard, version: .first)
            for index: UInt64 in 1...3 { machine.applyEmpty(index: LogIndex(index), term: Term(1)) }
            var recovery = ReplicaRecovery(machine: machine, scriptQuota: 1, cacheBytesMax: limit) { _, _ in }
            for (index, term): (UInt64, UInt64) in [(1, 1), (3, 1), (4, 2), (5, 2), (5, 3), (6, 3)] {
                recovery.entry(
                    group: .first, index: LogIndex(index), term: Term(term), kind: .empty, payload: ByteView("ten bytes."))
                if index == 1 { recovery.restart(group: .first, index: LogIndex(2), term: Term(1)) }
            }
            recovery.base(group: .first, index: LogIndex(3), term: Term(1))
            recovery.commitHint(group: .first, index: LogIndex(6))
            let state: RecoveredState = recovery.recoveredState()
            expectEqual(state.tail.count, cached)
            expectEqual(state.termRuns.map(\.term.rawValue), [2, 3])
            expectEqual(state.hardState.term, Term(1))
        }
    }

    @Test func aShutdownWaitsOneSecondForDeliveriesAndThenForReads() {
        let (shutdown, reads) = (bench.components.shutdown, bench.components.replication.readIndex)
        func exit(after delay: UInt64) -> Int32? {
            bench.pass(milliseconds: delay)
            bench.takeTurnRequest()
            for _ in 0..<3 {
                shutdown.afterProposing()
                bench.completeLogWrites()
            }
            return bench.context.effects.exit
        }
        bench.disk.log.append(incarnation: bench.context.incarnation)
        let connection: ClientConnection = bench.connect()
        // An applied proposal gives the node its delivery lease.
        bench.joinCluster()
        bench.proposer.propose(words: [[InternalCommand.nodeReturned.rawValue]])
        bench.proposer.sendToLeader()
        bench.commit(bench.proposer.queue.batches[0].bytes)
        bench.components.applier.applyCommitted()
        bench.proposer.followStateMachine()
        expectEqual(bench.components.clients.blocked.mayDeliver(1, connection, from: 0), true)
        bench.loseLeader()
        shutdown.begin()
        expectEqual(exit(after: 999), nil)
        expectEqual(bench.context.lifecycle.hasEndedIncarnation, false)
        reads.open()
        expectEqual(exit(after: 1), nil)
        expectEqual([bench.context.lifecycle.hasEndedIncarnation, bench.takeTurnRequest()], [true, true])
        bench.clients.markSlow(connection)
        bench.clients.close(connection, .atOnce)
        reads.dropOpenBatch()
        expectEqual(exit(after: 0), 0)
    }
}
