import Base
import Commands
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Client flow control: backpressure on input and replies, without losing either.
@Suite struct ClientFlowTests {
    private static func command(_ words: [String]) -> String {
        "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    }

    private static func command(_ words: String...) -> String { command(words) }

    private func start(
        _ count: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }
    ) throws -> (MiniCluster, MiniCluster.Machine) {
        let cluster = try MiniCluster(count, configure: configure)
        let leader = cluster.elect()
        try #require(leader >= 0)
        return (cluster, cluster.machines[leader])
    }

    /// The first client's write fills the proposal queue, or is the one large command that a node sends at a time.
    @Test(arguments: [false, true]) func aWriteThatWaitsForCapacityIsRefusedWithoutALeader(isLarge: Bool) throws {
        let (cluster, machine) = try start(3) {
            if !isLarge { $0.limits.proposalBytesMax = 1000 }
            if isLarge { ($0.limits.unfragmentedBytesMax, $0.limits.fragmentWindowBytes) = (100, 200) }
        }
        let clients = [cluster.connect(machine), cluster.connect(machine)]
        for client in clients { cluster.send("GET a\r\n", client, machine) }
        cluster.run(milliseconds: 100)
        for client in clients { expectEqual(cluster.take(client, machine), "$-1\r\n") }
        for index in 0..<3 where cluster.machines[index] !== machine { cluster.crash(index) }
        for client in clients {
            cluster.send(Self.command("SET", "a", String(repeating: "v", count: 2000)), client, machine)
            cluster.run(milliseconds: 1)
        }
        cluster.run(milliseconds: 10_000)
        #expect(machine.closed.contains(clients[0].rawValue))
        #expect(cluster.take(clients[1], machine).hasPrefix("-CLUSTERDOWN "))
    }

    // MARK: reading

    @Test(arguments: ["GET a", "PING"]) func clientPollingIsDeferredOnlyWhileWritesAloneAreBatched(_ other: String) throws {
        let (cluster, machine) = try start(3)
        cluster.run(milliseconds: 600)
        cluster.isDiskRunning = false
        func canWait(after command: String) -> Bool? {
            cluster.send(command + "\r\n", cluster.connect(machine), machine)
            cluster.settle()
            return machine.node?.canDeferClientPolling
        }
        expectEqual(canWait(after: "INCR a"), false)
        expectEqual(canWait(after: "INCR a"), true)
        expectEqual(canWait(after: other), false)
    }

    /// Otherwise the node would miss a disconnect: the client would stay queued, and the next push would execute its commands.
    @Test func readingNeverPausesForABlockedClient() throws {
        let (cluster, machine) = try start { $0.limits.clientWaitingBytesMax = 10 }
        let client = cluster.connect(machine)
        cluster.send("BLPOP queue 0\r\nSET key \(String(repeating: "v", count: 100))\r\n", client, machine)
        cluster.run(milliseconds: 5)
        #expect(machine.node?.components.clients.table[client]?.isBlocked == true && cluster.unread.isEmpty)
    }

    /// The reason why the connection's first command waits.
    enum Wait: CaseIterable { case reply, selection, report, pause, room }

    /// After any kind of wait, reading resumes when the node needs more input.
    @Test(arguments: Wait.allCases) func readingResumesForAnIncompleteCommandAfterAWait(_ wait: Wait) throws {
        let (cluster, machine) = try start { if wait == .room { $0.limits.proposalBytesMax = 1000 } }
        let (client, other) = (cluster.connect(machine), cluster.connect(machine))
        cluster.isDiskRunning = false
        var begin = "INCR visits\r\n"
        var expected = ":1\r\n"
        switch wait {
        case .reply:
            begin += "CLIENT REPLY ON\r\n"
            expected += "+OK\r\n"
        case .selection:
            begin += "MULTI\r\nSELECT 1\r\nEXEC\r\nPING\r\n"
            expected += "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n+PONG\r\n"
        case .report:
            begin += "LATENCY LATEST\r\n"
            expected += "*0\r\n"
        case .pause:
            cluster.isDiskRunning = true
            cluster.send("CLIENT PAUSE 50\r\n", other, machine)
            cluster.settle()
        case .room:
            cluster.send(ClientFlowTests.command("SET", "filler", String(repeating: "f", count: 2000)), other, machine)
        }
        let large = ClientFlowTests.command("SET", "page", String(repeating: "p", count: 1_500_000))
        let cut = large.utf8.index(large.utf8.startIndex, offsetBy: 1_200_000)
        cluster.send(begin + String(large[..<cut]), client, machine)
        cluster.settle()
        #expect(cluster.unread.contains(client.rawValue), "more than 1 MiB is buffered after a waiting command")
        cluster.isDiskRunning = true
        cluster.run(milliseconds: 60)
        #expect(!cluster.unread.contains(client.rawValue), "only more input can complete the command")
        cluster.send(String(large[cut...]), client, machine)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, machine), expected + "+OK\r\n")
        #expect(cluster.unread.isEmpty)
    }

    /// Most client libraries send the whole pipeline before they read a reply.
    @Test func theWholePipelineOfASlowReaderIsRead() throws {
        let (cluster, machine) = try start()
        let client = cluster.connect(machine)
        cluster.send(ClientFlowTests.command("SET", "page", String(repeating: "p", count: 100_000)), client, machine)
        cluster.settle()
        _ = cluster.take(client, machine)
        cluster.deaf = [client.rawValue]
        let get = ClientFlowTests.command("GET", "page")
        for _ in 0..<60 {
            cluster.send(String(repeating: get, count: 1000), client, machine)
            cluster.settle()
            #expect(!cluster.unread.contains(client.rawValue))
        }
        // The node buffers a few replies, not all 6 GB.
        #expect(try #require(machine.node?.output(of: client)).count < 2 << 20)
        #expect(!machine.closed.contains(client.rawValue))
    }

    @Test func incompleteCommandsAndSlowReadersHitTheInputLimit() throws {
        let (cluster, machine) = try start { $0.limits.clientInputBytesMax = 3 << 20 }
        let (cut, deaf) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("*2\r\n$3\r\nGET\r\n$500000000\r\n", cut, machine)
        cluster.send(ClientFlowTests.command("SET", "page", String(repeating: "p", count: 2 << 20)), deaf, machine)
        cluster.settle()
        cluster.deaf = [deaf.rawValue]
        let part = String(repeating: ClientFlowTests.command("GET", "page"), count: 20_000)
        for _ in 0..<8 {
            cluster.send(part, cut, machine)
            cluster.send(part, deaf, machine)
            cluster.settle()
            #expect(cluster.unread.isEmpty, "reading doesn't pause when only the client can end the wait")
        }
        expectEqual(machine.closed, [cut.rawValue, deaf.rawValue])
        #expect(machine.lines.contains { $0.contains("over the limit of 3145728, and contain no complete command") })
        #expect(machine.lines.contains { $0.contains("over the limit of 3145728, and it does not read its replies") })
    }

    // MARK: reply backpressure

    @Test func readsPauseUntilTheClientConsumesItsReplies() throws {
        let (cluster, machine) = try start(3)
        let client = cluster.connect(machine)
        let other = cluster.connect(machine)
        let value = String(repeating: "v", count: 400_000)
        cluster.send(ClientFlowTests.command("SET", "value", value), client, machine)
        cluster.run(milliseconds: 20)
        _ = cluster.take(client, machine)
        cluster.deaf = [client.rawValue]
        // Some reads are still in the input buffer; others already have their read index.
        cluster.send(String(repeating: "GET value\r\n", count: 50) + "INCR last\r\nPING\r\n", client, machine)
        cluster.run(milliseconds: 20)
        let output = try #require(machine.node?.output(of: client))
        #expect(output.count > 400_000 && output.count < 1 << 21)
        cluster.send("GET last\r\n", other, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(other, machine), "$-1\r\n", "a write waits for the reads before it")
        cluster.hear(client, machine)
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(client, machine), String(repeating: "$400000\r\n\(value)\r\n", count: 50) + ":1\r\n+PONG\r\n")
    }

    /// A proposed command can't be withdrawn. The node limits proposals by their reply sizes and delivers every reply.
    @Test(arguments: ["LPOP", "GETDEL", "GET"]) func repliesOfExecutedCommandsAreNeverDropped(_ name: String) throws {
        let (cluster, machine) = try start { $0.limits.clientOutputBytesMax = 4 << 20 }
        let client = cluster.connect(machine)
        let job = String(repeating: "j", count: 300_000)
        for number in 0..<80 {
            let words = name == "LPOP" ? ["RPUSH", "jobs", "\(number)\(job)"] : ["SET", "job\(number)", "\(number)\(job)"]
            cluster.send(ClientFlowTests.command(words), client, machine)
            cluster.settle()
        }
        _ = cluster.take(client, machine)
        cluster.deaf = [client.rawValue]
        cluster.send(
            "INCR n\r\n" + (0..<80).map { name == "LPOP" ? "LPOP jobs\r\n" : "\(name) job\($0)\r\n" }.joined(), client, machine)
        cluster.run(milliseconds: 50)
        // The first 16 are proposed while the reply size is still unknown, and three more fit. Then the client must read.
        let output = try #require(machine.node?.output(of: client))
        #expect(output.count < 20 * 300_100 && output.count > 4 << 20)
        cluster.run(milliseconds: 1000)
        #expect(!machine.closed.contains(client.rawValue))
        cluster.hear(client, machine)
        cluster.run(milliseconds: 200)
        let expected = (0..<80).map { "$\(300_000 + "\($0)".utf8.count)\r\n\($0)\(job)\r\n" }.joined()
        expectEqual(cluster.take(client, machine), ":1\r\n" + expected)
    }

    /// Bulk loaders often never read their replies.
    @Test(.long) func writesWithShortRepliesContinueForASlowReader() throws {
        let (cluster, machine) = try start()
        let client = cluster.connect(machine)
        cluster.deaf = [client.rawValue]
        for _ in 0..<30 {
            cluster.send(String(repeating: "SET a b\r\nINCR n\r\n", count: 5000), client, machine)
            cluster.settle()
        }
        let other = cluster.connect(machine)
        cluster.send("GET n\r\n", other, machine)
        cluster.settle()
        expectEqual(cluster.take(other, machine), "$6\r\n150000\r\n")
        #expect(try #require(machine.node?.output(of: client)).count > 1 << 20)
    }

    @Test func aMonitorThatDoesNotReadIsClosed() throws {
        let (cluster, machine) = try start { $0.limits.clientOutputBytesMax = 100_000 }
        let (monitor, client) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("MONITOR\r\n", monitor, machine)
        cluster.settle()
        cluster.deaf = [monitor.rawValue]
        for _ in 0..<20 {
            cluster.send(String(repeating: "SET a b\r\n", count: 500), client, machine)
            cluster.settle()
        }
        expectEqual(machine.closed, [monitor.rawValue])
        #expect(machine.lines.contains { $0.contains("slow MONITOR reader") })
    }

    // MARK: large commands

    @Test func otherClientsAreServedBetweenFragmentsOfALargeCommand() throws {
        let (cluster, machine) = try start(3) {
            $0.limits.unfragmentedBytesMax = 1000
            $0.limits.fragmentBytesMax = 1000
            $0.limits.fragmentWindowBytes = 2000
        }
        let (large, other) = (cluster.connect(machine), cluster.connect(machine))
        let value = String(repeating: "v", count: 100_000)
        cluster.send(ClientFlowTests.command("SET", "large", value) + "INCR behind\r\n", large, machine)
        // A second large command waits for the first; a small one doesn't.
        let next = cluster.connect(machine)
        cluster.send(ClientFlowTests.command("SET", "next", value), next, machine)
        cluster.settle(rounds: 6)
        cluster.send("INCR n\r\n", other, machine)
        var rounds = 0
        var answer = ""
        while answer.isEmpty && rounds < 100 {
            cluster.settle(rounds: 1)
            answer = cluster.take(other, machine)
            rounds += 1
        }
        expectEqual(answer, ":1\r\n")
        expectEqual(cluster.take(large, machine), "", "the large command is still being replicated")
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(large, machine), "+OK\r\n:1\r\n")
        expectEqual(cluster.take(next, machine), "+OK\r\n")
        // A partly proposed command is executed even if its client disconnects.
        cluster.send(ClientFlowTests.command("SET", "last", value), large, machine)
        cluster.settle(rounds: 6)
        cluster.disconnect(large, machine)
        cluster.run(milliseconds: 50)
        cluster.send("STRLEN large\r\nSTRLEN next\r\nSTRLEN last\r\n", other, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(other, machine), String(repeating: ":100000\r\n", count: 3))
    }
}
