import Base
import Commands
import Database
import LongTests
import Testing

@testable import Node

/// What a node reads from its clients and works ahead of them, and that nothing of it is lost.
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

    // MARK: reading

    @Test(arguments: ["GET a", "PING"]) func clientsCanWaitOnlyWhileWritesGatherAndNobodyAsksForMore(_ other: String) throws {
        let (cluster, machine) = try start(3)
        cluster.run(milliseconds: 600)
        cluster.isDiskRunning = false
        func canWait(after command: String) -> Bool? {
            cluster.send(command + "\r\n", cluster.connect(machine), machine)
            cluster.settle()
            return machine.node?.clientsCanWait
        }
        #expect(canWait(after: "INCR a") == false)
        #expect(canWait(after: "INCR a") == true)
        #expect(canWait(after: other) == false)
    }

    /// Else its close goes unseen: it keeps its place in the line, and what it sent is carried out at the next push.
    @Test func aClientThatWaitsForDataIsReadHoweverMuchItSends() throws {
        let (cluster, machine) = try start { $0.limits.clientWaitingBytesMax = 10 }
        let client = cluster.connect(machine)
        cluster.send("BLPOP queue 0\r\nSET key \(String(repeating: "v", count: 100))\r\n", client, machine)
        cluster.run(milliseconds: 5)
        #expect(machine.node?.components.blocked.count == 1 && cluster.unread.isEmpty)
    }

    /// What the command in front waits for, and how that ends.
    enum Wait: CaseIterable { case reply, selection, unknownCommand, pause, room }

    /// Whatever a connection had to wait for: when more of its input is needed, it is read again.
    @Test(arguments: Wait.allCases) func aCommandThatIsCutIsReadToItsEndAfterAWait(_ wait: Wait) throws {
        let (cluster, machine) = try start { if wait == .room { $0.limits.proposalBytesMax = 1000 } }
        let (client, other) = (cluster.connect(machine), cluster.connect(machine))
        cluster.isDiskRunning = false
        var begin = "INCR visits\r\n"
        var expected = ":1\r\n"
        switch wait {
        case .reply:
            begin += "PING\r\n"
            expected += "+PONG\r\n"
        case .selection:
            begin += "SELECT 1\r\n"
            expected += "+OK\r\n"
        case .unknownCommand:
            begin += "NOSUCH\r\n"
            expected += "-ERR unknown command 'NOSUCH', with args beginning with: \r\n"
        case .pause:
            cluster.isDiskRunning = true
            cluster.send("CLIENT PAUSE 50\r\n", other, machine)
        case .room:
            cluster.send(ClientFlowTests.command("SET", "filler", String(repeating: "f", count: 2000)), other, machine)
        }
        let large = ClientFlowTests.command("SET", "page", String(repeating: "p", count: 1_500_000))
        let cut = large.utf8.index(large.utf8.startIndex, offsetBy: 1_200_000)
        cluster.send(begin + String(large[..<cut]), client, machine)
        cluster.settle()
        #expect(cluster.unread.contains(client.rawValue), "more than 1 MiB waits behind a command that waits")
        cluster.isDiskRunning = true
        cluster.run(milliseconds: 60)
        #expect(!cluster.unread.contains(client.rawValue), "only more input can complete the command")
        cluster.send(String(large[cut...]), client, machine)
        cluster.run(milliseconds: 20)
        #expect(cluster.take(client, machine) == expected + "+OK\r\n")
        #expect(cluster.unread.isEmpty)
    }

    /// Most libraries read no reply before they have sent a whole pipeline.
    @Test func aClientThatDoesNotReadYetIsReadToTheEndOfItsPipeline() throws {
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
        // Ahead by a little, not by 6 GB.
        #expect(try #require(machine.node?.output(of: client)).count < 2 << 20)
        #expect(!machine.closed.contains(client.rawValue))
    }

    @Test func inputThatOnlyTheClientCanShortenHasALimit() throws {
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
            #expect(cluster.unread.isEmpty, "what only the client can end does not pause reading")
        }
        #expect(machine.closed == [cut.rawValue, deaf.rawValue])
        #expect(machine.lines.contains { $0.contains("over the limit of 3145728, and contain no complete command") })
        #expect(machine.lines.contains { $0.contains("over the limit of 3145728, and it does not read its replies") })
    }

    // MARK: working ahead

    @Test func readsGoNoFurtherThanTheirClientReads() throws {
        let (cluster, machine) = try start(3)
        let client = cluster.connect(machine)
        let other = cluster.connect(machine)
        let value = String(repeating: "v", count: 400_000)
        cluster.send(ClientFlowTests.command("SET", "value", value), client, machine)
        cluster.run(milliseconds: 20)
        _ = cluster.take(client, machine)
        cluster.deaf = [client.rawValue]
        // Some wait in the input, others were confirmed already.
        cluster.send(String(repeating: "GET value\r\n", count: 50) + "INCR last\r\nPING\r\n", client, machine)
        cluster.run(milliseconds: 20)
        let output = try #require(machine.node?.output(of: client))
        #expect(output.count > 400_000 && output.count < 1 << 21)
        cluster.send("GET last\r\n", other, machine)
        cluster.run(milliseconds: 5)
        #expect(cluster.take(other, machine) == "$-1\r\n", "a write waits for the reads before it")
        cluster.hear(client, machine)
        cluster.run(milliseconds: 50)
        #expect(cluster.take(client, machine) == String(repeating: "$400000\r\n\(value)\r\n", count: 50) + ":1\r\n+PONG\r\n")
    }

    /// Through the log a command can't be taken back: only as many go ahead as their replies allow, and all of those are delivered.
    @Test(arguments: ["LPOP", "GETDEL", "GET"]) func nothingThatWasExecutedIsThrownAway(_ name: String) throws {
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
        // 16 go without a look, as nothing is known of this connection's replies, and three more fit; then it has to read.
        let output = try #require(machine.node?.output(of: client))
        #expect(output.count < 20 * 300_100 && output.count > 4 << 20)
        cluster.run(milliseconds: 1000)
        #expect(!machine.closed.contains(client.rawValue))
        cluster.hear(client, machine)
        cluster.run(milliseconds: 200)
        let expected = (0..<80).map { "$\(300_000 + "\($0)".utf8.count)\r\n\($0)\(job)\r\n" }.joined()
        #expect(cluster.take(client, machine) == ":1\r\n" + expected)
    }

    /// Programs that load data often read nothing at all.
    @Test(.long) func writesWithShortRepliesGoOnWithoutAReader() throws {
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
        #expect(cluster.take(other, machine) == "$6\r\n150000\r\n")
        #expect(try #require(machine.node?.output(of: client)).count > 1 << 20)
    }

    @Test func whoWatchesAndDoesNotReadIsClosed() throws {
        let (cluster, machine) = try start { $0.limits.clientOutputBytesMax = 100_000 }
        let (monitor, client) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("MONITOR\r\n", monitor, machine)
        cluster.settle()
        cluster.deaf = [monitor.rawValue]
        for _ in 0..<20 {
            cluster.send(String(repeating: "SET a b\r\n", count: 500), client, machine)
            cluster.settle()
        }
        #expect(machine.closed == [monitor.rawValue])
        #expect(machine.lines.contains { $0.contains("slow MONITOR reader") })
    }

    // MARK: large commands

    @Test func othersAreServedBetweenThePiecesOfALargeCommand() throws {
        let (cluster, machine) = try start(3) {
            $0.limits.unfragmentedBytesMax = 1000
            $0.limits.pieceBytesMax = 1000
            $0.limits.pieceWindowBytes = 2000
        }
        let (large, other) = (cluster.connect(machine), cluster.connect(machine))
        let value = String(repeating: "v", count: 100_000)
        cluster.send(ClientFlowTests.command("SET", "large", value) + "INCR behind\r\n", large, machine)
        // The next large one waits for the first; what is small does not.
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
        #expect(answer == ":1\r\n")
        #expect(cluster.take(large, machine) == "", "it is still on its way")
        cluster.run(milliseconds: 50)
        #expect(cluster.take(large, machine) == "+OK\r\n:1\r\n")
        #expect(cluster.take(next, machine) == "+OK\r\n")
        // What has begun is carried out though its client leaves.
        cluster.send(ClientFlowTests.command("SET", "last", value), large, machine)
        cluster.settle(rounds: 6)
        cluster.disconnect(large, machine)
        cluster.run(milliseconds: 50)
        cluster.send("STRLEN large\r\nSTRLEN next\r\nSTRLEN last\r\n", other, machine)
        cluster.run(milliseconds: 5)
        #expect(cluster.take(other, machine) == String(repeating: ":100000\r\n", count: 3))
    }
}
