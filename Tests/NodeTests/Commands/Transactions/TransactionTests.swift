import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Transactions on a node: replies, their order, and the resulting state.
@Suite struct TransactionTests {
    private func start(_ count: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> Scene {
        let cluster = try MiniCluster(count, configure: configure)
        _ = cluster.elect()
        return Scene(cluster: cluster, machine: cluster.machines[0])
    }

    /// One node's clients.
    struct Scene {
        let cluster: MiniCluster
        let machine: MiniCluster.Machine

        /// Sends the lines as one pipeline, and returns the lines of all replies.
        func call(_ lines: [String], _ client: ConnectionID) -> [String] {
            cluster.send(lines.map { $0 + "\r\n" }.joined(), client, machine)
            cluster.run(milliseconds: 10)
            return cluster.take(client, machine).components(separatedBy: "\r\n").dropLast()
        }

        /// Sends the lines one at a time.
        func each(_ lines: [String], _ client: ConnectionID) -> [String] { lines.flatMap { call([$0], client) } }
    }

    @Test func anEmptyTransactionUsesItsIDLikeAnyOther() throws {
        let scene = try start()
        let client = scene.cluster.connect(scene.machine)
        expectEqual(scene.each(["KV.ONCE a INCR n", "MULTI", "KV.ONCE a EXEC"], client).last?.hasPrefix("-"), true)
        for _ in 0..<2 { expectEqual(scene.each(["MULTI", "KV.ONCE b EXEC"], client), ["+OK", "*0"]) }
        expectEqual(scene.each(["KV.ONCE b INCR n"], client).last?.hasPrefix("-"), true)
    }

    /// Replies are the same whether the commands are pipelined or sent one at a time.
    @Test(arguments: [
        (
            ["MULTI", "SET a 1", "INCR a", "GET a", "EXEC"],
            ["+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3", "+OK", ":2", "$1", "2"]
        ),
        (["MULTI", "EXEC"], ["+OK", "*0"]),
        (["MULTI", "SET a 1", "DISCARD", "GET a"], ["+OK", "+QUEUED", "+OK", "$-1"]),
        // A runtime error in one command neither aborts nor rolls back the transaction.
        (
            ["MULTI", "SET a x", "INCR a", "SET b 2", "EXEC", "GET b"],
            [
                "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3", "+OK", "-ERR value is not an integer or out of range", "+OK", "$1",
                "2",
            ]
        ),
        // An error while queueing aborts the whole transaction.
        (
            ["MULTI", "SET a 1", "GET", "SET b 1", "EXEC", "EXISTS a b"],
            [
                "+OK", "+QUEUED", "-ERR wrong number of arguments for 'get' command", "+QUEUED",
                "-EXECABORT Transaction discarded because of previous errors.", ":0",
            ]
        ),
        (
            ["MULTI", "SAVE", "EXEC", "PING"],
            [
                "+OK", "-ERR Command not allowed inside a transaction",
                "-EXECABORT Transaction discarded because of previous errors.", "+PONG",
            ]
        ),
        (["EXEC", "DISCARD", "PING"], ["-ERR EXEC without MULTI", "-ERR DISCARD without MULTI", "+PONG"]),
        (["MULTI", "MULTI", "INCR n", "EXEC"], ["+OK", "-ERR MULTI calls can not be nested", "+QUEUED", "*1", ":1"]),
        // Local commands work in a transaction, and a SELECT stays in effect after it.
        (
            [
                "MULTI", "PING", "SELECT 3", "ECHO x", "SET a 3", "CLIENT GETNAME", "SELECT 99", "EXEC", "GET a", "SELECT 0",
                "GET a",
            ],
            ["+OK"] + Array(repeating: "+QUEUED", count: 6) + [
                "*6", "+PONG", "+OK", "$1", "x", "+OK", "$-1", "-ERR DB index is out of range", "$1", "3", "+OK", "$-1",
            ]
        ),
        (
            ["MULTI", "CONFIG SET hash-max-listpack-entries 7", "EXEC", "CONFIG GET hash-max-listpack-entries"],
            ["+OK", "+QUEUED", "*1", "+OK", "*2", "$25", "hash-max-listpack-entries", "$1", "7"]
        ),
        (["MULTI", "INCR n", "RESET", "GET n"], ["+OK", "+QUEUED", "+RESET", "$-1"]),
        (
            ["SET a 1", "MULTI", "MONITOR", "EXEC"],
            ["+OK", "+OK", "+QUEUED", "*1", "-ERR MONITOR isn't allowed for DENY BLOCKING client"]
        ),
    ]) func repliesAreTheSameWithAndWithoutPipelining(_ lines: [String], _ replies: [String]) throws {
        let pipelined = try start()
        expectEqual(pipelined.call(lines, pipelined.cluster.connect(pipelined.machine)), replies)
        let single = try start()
        expectEqual(single.each(lines, single.cluster.connect(single.machine)), replies)
    }

    /// A rejected EXEC unwatches all keys, even outside a transaction.
    @Test func aRejectedExecUnwatchesAllKeys() throws {
        let scene = try start()
        let (client, other) = (scene.cluster.connect(scene.machine), scene.cluster.connect(scene.machine))
        for refused in [["EXEC more"], ["SUBSCRIBE news", "EXEC", "UNSUBSCRIBE"]] {
            #expect(scene.each(["WATCH a"] + refused, client).contains { $0.hasPrefix("-EXECABORT ") })
            _ = scene.call(["INCR a"], other)
            #expect(scene.each(["MULTI", "GET a", "EXEC"], client).contains("*1"))
        }
    }

    /// Pipelined transactions and the commands between them don't wait for replies, so they all go into one entry.
    @Test func aPipelineDoesNotStopAtMulti() throws {
        let scene = try start()
        let client = scene.cluster.connect(scene.machine)
        let before = try #require(scene.machine.node).machine.appliedIndex
        let lines = (0..<20).flatMap { ["INCR n", "MULTI", "SET k \($0)", "INCR n", "EXEC", "GET k"] }
        let replies = scene.call(lines, client)
        var expected: [String] = []
        for round in 0..<20 {
            expected += [":\(round * 2 + 1)", "+OK", "+QUEUED", "+QUEUED", "*2", "+OK", ":\(round * 2 + 2)"]
            expected += ["$\(String(round).utf8.count)", "\(round)"]
        }
        expectEqual(replies, expected)
        expectEqual(scene.machine.node?.machine.appliedIndex.rawValue, before.rawValue + 1)
    }

    /// No other client's command runs in the middle of a transaction, whichever node that client uses.
    @Test func transactionsAreIsolatedAcrossNodes() throws {
        let scene = try start(3)
        let clients = scene.cluster.machines.map { scene.cluster.connect($0) }
        for round in 1...30 {
            for (client, machine) in zip(clients, scene.cluster.machines) {
                scene.cluster.send("MULTI\r\nINCR a\r\nINCR b\r\nEXEC\r\nMGET a b\r\n", client, machine)
            }
            scene.cluster.run(milliseconds: 5)
            for (client, machine) in zip(clients, scene.cluster.machines) {
                let lines = scene.cluster.take(client, machine).components(separatedBy: "\r\n").dropLast()
                expectEqual(lines.count, 11)
                expectEqual(lines[4], lines[5])
                expectEqual(lines[8], lines[10])
            }
            expectEqual(scene.call(["GET a"], clients[0]).last, "\(round * 3)")
        }
    }

    /// A large transaction goes through the log in fragments, with other clients' commands between them.
    @Test func aFragmentedTransactionExecutesAsOne() throws {
        let scene = try start(3)
        let client = scene.cluster.connect(scene.machine)
        let other = scene.cluster.connect(scene.machine)
        let value = String(repeating: "v", count: 700_000)
        let lines = ["INCR n", "MULTI"] + (0..<5).map { "SET k\($0) \(value)" }
        let commands = lines.map { line in
            let words = line.split(separator: " ")
            return "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
        }
        scene.cluster.send(commands.joined() + "*1\r\n$4\r\nEXEC\r\nSTRLEN k4\r\n", client, scene.machine)
        expectEqual(scene.call(["INCR m"], other), [":1"])
        scene.cluster.run(milliseconds: 50)
        let expected = [":1", "+OK"] + Array(repeating: "+QUEUED", count: 5) + ["*5"] + Array(repeating: "+OK", count: 5)
        expectEqual(scene.cluster.take(client, scene.machine).components(separatedBy: "\r\n").dropLast(), expected + [":700000"])
        expectEqual(scene.machine.node?.components.commands.transactions.queuedBytes, 0)
    }

    @Test func queuedCommandsHaveANodeWideSizeLimit() throws {
        let scene = try start { $0.limits.queuedBytesMax = 100 }
        let first = scene.cluster.connect(scene.machine)
        let second = scene.cluster.connect(scene.machine)
        expectEqual(scene.call(["MULTI", "SET a " + String(repeating: "x", count: 60)], first), ["+OK", "+QUEUED"])
        let refused = scene.call(["MULTI", "SET b " + String(repeating: "x", count: 60), "EXEC"], second)
        #expect(refused[1].hasPrefix("-ERR the transactions queued on this node use 64 bytes"))
        #expect(refused[2].hasPrefix("-EXECABORT"))
        scene.cluster.disconnect(first, scene.machine)
        expectEqual(scene.machine.node?.components.commands.transactions.queuedBytes, 0)
        expectEqual(scene.call(["MULTI", "SET b " + String(repeating: "x", count: 60), "EXEC"], second).last, "+OK")
        expectEqual(scene.machine.node?.components.commands.transactions.queuedBytes, 0)
    }

    @Test func clientReplyOffAndSkipApplyToTransactions() throws {
        let scene = try start()
        let client = scene.cluster.connect(scene.machine)
        expectEqual(
            scene.call(["CLIENT REPLY OFF", "MULTI", "INCR n", "PING", "EXEC", "CLIENT REPLY ON", "GET n"], client),
            [
                "+OK", "$1", "1",
            ])
        expectEqual(
            scene.call(["INCR n", "CLIENT REPLY SKIP", "MULTI", "INCR n", "EXEC"], client), [":2", "+QUEUED", "*1", ":3"])
        expectEqual(scene.call(["MULTI", "INCR n", "PING"], client), ["+OK", "+QUEUED", "+QUEUED"])
        expectEqual(scene.call(["EXEC", "PING"], client), ["*2", ":4", "+PONG", "+PONG"])
    }

    @Test func monitorsSeeATransactionWhenItExecutes() throws {
        let scene = try start()
        let client = scene.cluster.connect(scene.machine)
        let monitor = scene.cluster.connect(scene.machine)
        _ = scene.call(["MONITOR"], monitor)
        _ = scene.call(["MULTI", "SET a 1", "PING", "EXEC"], client)
        let shown = scene.call([], monitor).map { $0.components(separatedBy: "] ").last ?? "" }
        expectEqual(shown, ["\"MULTI\"", "\"SET\" \"a\" \"1\"", "\"PING\"", "\"exec\""])
    }

    /// CLIENT LIST shows which clients are in a transaction.
    @Test func clientListShowsQueuedCommandCounts() throws {
        let scene = try start()
        let client = scene.cluster.connect(scene.machine)
        let other = scene.cluster.connect(scene.machine)
        _ = scene.call(["MULTI", "SET a 1", "PING"], client)
        let list = scene.call(["CLIENT LIST"], other).joined()
        #expect(list.contains(" multi=2 "))
        #expect(list.contains(" multi=-1 "))
    }
}
