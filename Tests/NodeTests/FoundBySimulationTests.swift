import Base
import Consensus
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Regression tests for bugs that the simulator found, each reduced to a minimal cluster.
@Suite struct FoundBySimulationTests {
    @Test func aSlowDiskAtStartUpLeavesNoDeadlineInThePast() throws {
        // A deadline that stays in the past makes the driver busy-loop.
        for size in [1, 3] as [UInt32] {
            let cluster = try MiniCluster(size)
            cluster.isDiskRunning = false
            cluster.run(milliseconds: 3000)
            for machine in cluster.machines {
                let node = try #require(machine.node)
                #expect(node.nextDeadline > cluster.now.instant)
            }
        }
    }

    @Test func aStoppingNodeHasNoDeadlineInThePast() throws {
        let cluster = try MiniCluster(3)
        try #require(cluster.elect() >= 0)
        let last = cluster.machines[2]
        cluster.crash(0)
        last.node?.handle(.shutdownRequested, now: cluster.now, into: &last.effects)
        for _ in 0..<1000 where last.exit == nil {
            cluster.run(milliseconds: 1)
            let node = try #require(last.node)
            #expect(node.nextDeadline > cluster.now.instant || last.exit != nil)
        }
    }

    /// The second write was held back for the window of a slow voter, and only the next heartbeat checked the timeout.
    @Test(arguments: [1, 2])
    func aWriteDoesNotWaitForAHeartbeatWhenOneDiskStalls(distance: Int) throws {
        let cluster = try MiniCluster(3) {
            ($0.raft.electionTimeoutMin, $0.raft.electionTimeoutMax) = (.milliseconds(1_000), .milliseconds(1_500))
            $0.raft.heartbeatInterval = .milliseconds(400)
        }
        let leader = cluster.elect()
        try #require(leader >= 0)
        cluster.run(milliseconds: 20)
        cluster.holds = { machine, _ in machine === cluster.machines[(leader + distance) % 3] }
        expectEqual(cluster.ask("INCR n", cluster.machines[leader], milliseconds: 4), ":1\r\n")
        expectEqual(cluster.ask("INCR n", cluster.machines[leader], milliseconds: 25), ":2\r\n")
    }

    @Test func uncachedEntriesAreReadFromDiskToAnnounceACommit() throws {
        // With a tiny log cache, the leader must read the follower's entries from disk when it announces their commit.
        let cluster = try MiniCluster(3) {
            $0.raft.cacheBytesMax = 1
            $0.raft.thriftyBatchFrames = 10
        }
        let leader = cluster.elect()
        try #require(leader >= 0)
        let first = cluster.connect(cluster.machines[leader])
        for machine in cluster.machines where machine !== cluster.machines[leader] {
            let client = cluster.connect(machine)
            for _ in 1...30 {
                // One write is batched for the follower that the quorum doesn't need. Then that follower proposes its own.
                cluster.send("INCR a\r\n", first, cluster.machines[leader])
                cluster.settle()
                cluster.send("INCR n\(machine.id)\r\n", client, machine)
                cluster.settle()
                cluster.run(milliseconds: 3)
            }
            cluster.run(milliseconds: 500)
            let expected = (1...30).map { ":\($0)\r\n" }.joined()
            expectEqual(cluster.take(client, machine), expected)
        }
    }

    /// A node resends its commands to a new leader, and the link breaks partway. The node then sees all of them applied from the
    /// old leader's entries, and continues with later command numbers.
    @Test func theLeaderAcceptsAGapInForwardedCommandNumbers() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let node = try #require(cluster.machines[leader].node)
        let (follower, other) = (cluster.machines[(leader + 1) % 3], cluster.machines[(leader + 2) % 3])
        let client = cluster.connect(follower)
        cluster.send("INCR n\r\nINCR n\r\n", client, follower)
        cluster.run(milliseconds: 20)
        // Make the leader believe that the follower's first command is the only one that it has proposed.
        let buffer = BatchBuffer(pool: PayloadPool(sharedBytesMin: .max), limits: NodeLimits())
        var resent = ProposalQueue(owner: follower.id, incarnation: try #require(follower.node).incarnation, buffer: buffer)
        let ping = Arguments()
        ping.replace(with: [Array("PING".utf8)])
        CommandBatch.appendItem(.command, database: 0, connection: 0, arguments: ping, to: resent.openBuffer)
        _ = resent.noteAppended()
        resent.seal(now: cluster.now.instant)
        let frame = ByteBuffer()
        frame.append(integer: node.raft.term.rawValue)
        frame.append(resent.batches[0].bytes)
        let link = try #require(node.components.replication.transport.openLink(to: follower.id))
        node.components.replication.entries.leaderChanged()
        node.components.replication.entries.receiveForwarded(frame.view, from: follower.id, on: link)
        expectEqual(node.components.replication.entries.proposedThrough.map(\.number), [1])
        cluster.send("INCR n\r\n", client, follower)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, follower), ":1\r\n:2\r\n:3\r\n")
        #expect(other.exit == nil && cluster.machines[leader].exit == nil)
    }

    @Test func theMaximumExpiryTimeDoesNotOverflow() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() >= 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        cluster.send("SET a 1 PXAT 9223372036854775807\r\nSET b 1 PXAT 99999999999999999\r\nEXISTS a b\r\n", client, machine)
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(client, machine), "+OK\r\n+OK\r\n:2\r\n")
        let node = try #require(machine.node)
        #expect(node.nextDeadline < .never)
    }

    @Test func commandsAfterASlowLocalCommandAreAnsweredInOrder() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() >= 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        for slow in ["DEBUG RELOAD", "DEBUG SLEEP 0.02"] {
            cluster.send("SET a 1\r\n\(slow)\r\nGET a\r\nINCR a\r\nPING\r\n", client, machine)
            cluster.run(milliseconds: 200)
            expectEqual(cluster.take(client, machine), "+OK\r\n+OK\r\n$1\r\n1\r\n:2\r\n+PONG\r\n", "\(slow)")
        }
        // A protocol error is also reported in order.
        cluster.send("DEBUG SLEEP 0.02\r\n*x\r\n", client, machine)
        cluster.run(milliseconds: 200)
        #expect(cluster.take(client, machine).hasPrefix("+OK\r\n-ERR Protocol error"))
    }

    /// A client pipelines reads to a partitioned node. A read that arrives in the same turn in which the node gives up on its
    /// leader must be answered after the earlier reads.
    @Test func readsAreAnsweredInOrderWhenTheLeaderIsLost() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let place = (leader + 1) % 3
        let reader = cluster.machines[place]
        let client = cluster.connect(reader)
        cluster.send((0..<10).map { "SET k\($0) \($0)\r\n" }.joined(), client, reader)
        cluster.run(milliseconds: 50)
        _ = cluster.take(client, reader)
        cluster.silent = [place]
        let count = 1_000
        for number in 0..<count {
            cluster.send("GET k\(number % 10)\r\n", client, reader)
            cluster.run(milliseconds: 1)
        }
        cluster.silent = []
        cluster.run(milliseconds: 2_000)
        expectEqual(cluster.take(client, reader), (0..<count).map { "$1\r\n\($0 % 10)\r\n" }.joined())
    }

    /// The node measured its memory while it was empty, and let a digest's view keep more old values than the data left room for.
    @Test func aNodeThatCatchesUpInOneTurnStaysWithinItsMemory() throws {
        let cluster = try MiniCluster(3)
        let place = cluster.elect()
        try #require(place >= 0)
        let (leader, follower) = (cluster.machines[place], cluster.machines[(place + 1) % 3])
        cluster.run(milliseconds: 20)
        cluster.crash((place + 1) % 3)
        func write(keys count: Int) {
            let commands = (0..<count).map { "SETRANGE k\($0) 199999 x" }.joined(separator: "\r\n")
            expectEqual(cluster.ask(commands, leader), String(repeating: ":200000\r\n", count: count))
        }
        write(keys: 60)
        leader.node?.components.replication.proposer.propose(.digestRequested, 1, 2, 3)
        cluster.run(milliseconds: 5)
        write(keys: 30)
        let last = try #require(leader.node).machine.appliedIndex
        try cluster.start(follower)
        let node = try #require(follower.node)
        var sample = MemorySample()
        sample.privateFreeBytes = 16 << 20
        node.handle(.memory(sample), now: cluster.now, into: &follower.effects)
        var peak = 0
        for _ in 0..<5_000 where node.machine.appliedIndex < last {
            cluster.now.instant = cluster.now.instant + .milliseconds(1)
            cluster.settle(rounds: 1)
            peak = max(peak, node.machine.usedMemory)
        }
        #expect((12_000_000..<(16 << 20)).contains(peak))
    }

    /// A strict snapshot held back the close of an idle connection, whose client meanwhile sent a command that was dropped.
    @Test func noClientTimesOutWhileRepliesAreHeld() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machine = cluster.machines[leader]
        let client = cluster.connect(machine)
        expectEqual(cluster.ask("CONFIG SET timeout 1", machine, milliseconds: 900), "+OK\r\n")
        cluster.paused = [(leader + 1) % 3]
        cluster.send("KV.SNAPSHOT TAKE\r\n", cluster.connect(machine), machine)
        cluster.run(milliseconds: 150)
        let node = try #require(machine.node)
        #expect(node.components.clients.gate.isHolding && node.nextDeadline > cluster.now.instant)
        cluster.send("INCR n\r\n", client, machine)
        cluster.run(milliseconds: 100)
        expectEqual(cluster.take(client, machine), ":1\r\n")
        #expect(!machine.closed.contains(client.rawValue))
        cluster.run(milliseconds: 2_100)
        #expect(machine.closed.contains(client.rawValue))
    }

    @Test func theRareResendOfAnOutboxWaitsForASlowLink() throws {
        let bench = try GuestBench { $0.limits.batchBytesMax = 1 }
        bench.cluster.paused = [1]
        for _ in 0..<2 { bench.client("SCRIPT FLUSH") }
        bench.resume()
        bench.link.output.removeAll()
        OneBranch("outboxSentAgain").choose {
            for _ in 0..<3 { bench.sharding.outbox.afterProposing() }
        }
        expectEqual(bench.sent(.proposals).count, 1)
    }
}
