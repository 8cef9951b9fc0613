import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The reply to CLIENT PAUSE follows the writes that were in flight. At cluster version 8 the pause needs no log entry.
@Suite struct PauseBarrierTests {
    private let cluster: MiniCluster
    private let machine: MiniCluster.Machine
    private let writer: ConnectionID
    private let pauser: ConnectionID

    init() throws {
        cluster = try MiniCluster(3) { $0.release.heldVersion = .eighth }
        machine = cluster.machines[cluster.elect()]
        (writer, pauser) = (cluster.connect(machine), cluster.connect(machine))
        cluster.run(milliseconds: 10)
    }

    private func send(_ text: String, _ client: ConnectionID, milliseconds: Int = 5) -> String {
        if !text.isEmpty { cluster.send(text + "\r\n", client, machine) }
        cluster.run(milliseconds: milliseconds)
        return cluster.take(client, machine)
    }

    @Test(arguments: [false, true]) func aReadAfterTheReplySeesTheWritesInFlight(writerLeaves: Bool) {
        cluster.isDiskRunning = false
        expectEqual(send("INCR n\r\nINCR n", writer), "")
        if writerLeaves { cluster.disconnect(writer, machine) }
        expectEqual(send("CLIENT PAUSE 1000 WRITE\r\nGET n", pauser), "")
        cluster.isDiskRunning = true
        expectEqual(send("", pauser), "+OK\r\n$1\r\n2\r\n")
    }

    @Test func aBlockedClientDoesNotDelayTheReply() {
        cluster.isDiskRunning = false
        expectEqual(send("BLPOP list 0", writer), "")
        expectEqual(send("CLIENT PAUSE 1000 WRITE", pauser), "")
        cluster.isDiskRunning = true
        expectEqual(send("", pauser), "+OK\r\n")
        expectEqual(send("CLIENT PAUSE 1000 WRITE", pauser, milliseconds: 1), "+OK\r\n")
    }

    @Test func theReplyComesWhenThePauseEnds() {
        cluster.isDiskRunning = false
        expectEqual(send("INCR n", writer), "")
        expectEqual(send("CLIENT PAUSE 20 WRITE", pauser, milliseconds: 19), "")
        expectEqual(send("", pauser, milliseconds: 2), "+OK\r\n")
        expectEqual(send("CLIENT PAUSE 1000 WRITE", pauser), "")
        expectEqual(send("CLIENT UNPAUSE", cluster.connect(machine)), "+OK\r\n")
        expectEqual(send("", pauser), "+OK\r\n")
    }

    @Test func aNodeWithoutALeaderRepliesOnceItRefusesCommands() {
        cluster.paused = Set(cluster.machines.indices.filter { cluster.machines[$0] !== machine })
        expectEqual(send("INCR n", writer), "")
        expectEqual(send("CLIENT PAUSE 100000 WRITE", pauser, milliseconds: 100), "")
        cluster.skip(milliseconds: 7000)
        expectEqual(send("", pauser), "+OK\r\n")
    }

    @Test func aTransactionGetsItsReplyAtOnce() {
        expectEqual(send("MULTI\r\nCLIENT PAUSE 1000 WRITE\r\nEXEC", pauser), "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n")
    }

    /// The key `a` belongs to the other shard.
    @Test(arguments: ["SET a 1", "MSET a 1 b 1"]) func theReplyWaitsForOtherShards(write: String) throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let machine = cluster.machines[0]
        let (writer, pauser) = (cluster.connect(machine), cluster.connect(machine))
        cluster.paused = [1]
        cluster.send(write + "\r\n", writer, machine)
        cluster.run(milliseconds: 5)
        cluster.send("CLIENT PAUSE 1000 WRITE\r\n", pauser, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(pauser, machine), "")
        cluster.paused = []
        cluster.run(milliseconds: 20)
        expectEqual([cluster.take(writer, machine), cluster.take(pauser, machine)], ["+OK\r\n", "+OK\r\n"])
    }
}
