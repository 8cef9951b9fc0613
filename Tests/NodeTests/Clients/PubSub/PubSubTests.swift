import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Pub/sub on one and three nodes.
@Suite struct PubSubTests {
    private func lines(_ text: String) -> String {
        text.split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(separator: "|")
    }

    @Test func messagesReachSubscribersOnEveryNode() throws {
        let cluster = try MiniCluster(3)
        try #require(cluster.elect() >= 0)
        let listeners = cluster.machines.map { cluster.connect($0) }
        for (listener, machine) in zip(listeners, cluster.machines) { cluster.send("SUBSCRIBE a\r\n", listener, machine) }
        cluster.run(milliseconds: 20)
        for (listener, machine) in zip(listeners, cluster.machines) {
            expectEqual(lines(cluster.take(listener, machine)), "*3|$9|subscribe|$1|a|:1")
        }
        let publisher = cluster.connect(cluster.machines[1])
        cluster.send("PUBLISH a 1\r\nPUBLISH a 2\r\n", publisher, cluster.machines[1])
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(publisher, cluster.machines[1]), ":3\r\n:3\r\n")
        for (listener, machine) in zip(listeners, cluster.machines) {
            expectEqual(lines(cluster.take(listener, machine)), "*3|$7|message|$1|a|$1|1|*3|$7|message|$1|a|$1|2")
        }
        // All nodes learn that the connection closed.
        cluster.disconnect(listeners[0], cluster.machines[0])
        cluster.run(milliseconds: 20)
        cluster.send("PUBLISH a 3\r\n", publisher, cluster.machines[1])
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(publisher, cluster.machines[1]), ":2\r\n")
    }

    /// The commands that a RESP2 subscriber may send, including those pipelined with its SUBSCRIBE.
    @Test func subscribedModeRestrictsCommandsOnlyInRESP2() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        func ask(_ text: String) -> String {
            cluster.send(text, client, machine)
            cluster.run(milliseconds: 10)
            return lines(cluster.take(client, machine))
        }
        let refused =
            "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
        expectEqual(
            ask("SUBSCRIBE a\r\nGET x\r\nPING\r\nPING b\r\n"),
            "*3|$9|subscribe|$1|a|:1|" + refused
                + "|*2|$4|pong|$0||*2|$4|pong|$1|b")
        expectEqual(ask("UNSUBSCRIBE\r\nGET x\r\nPING\r\n"), "*3|$11|unsubscribe|$1|a|:0|$-1|+PONG")
        expectEqual(ask("SSUBSCRIBE a\r\nGET x\r\n"), "*3|$10|ssubscribe|$1|a|:1|" + refused)
        let aborted = ask("EXEC\r\n")
        expectEqual(
            aborted, "-EXECABORT Transaction discarded because of: " + refused.dropFirst(5).replacing("get", with: "exec"))
        expectEqual(ask("RESET\r\nGET x\r\nPUBLISH a b\r\nSPUBLISH a b\r\n"), "+RESET|$-1|:0|:0")
        // In RESP3 any command is allowed, and messages arrive as pushes between replies.
        _ = ask("HELLO 3\r\n")
        expectEqual(ask("SUBSCRIBE a\r\nPUBLISH a b\r\nGET x\r\n"), ">3|$9|subscribe|$1|a|:1|:1|>3|$7|message|$1|a|$1|b|_")
        expectEqual(
            ask("CLIENT REPLY OFF\r\nPSUBSCRIBE *\r\nPING\r\nPUBLISH a b\r\n"),
            ">3|$10|psubscribe|$1|*|:2|>3|$7|message|$1|a|$1|b|>4|$8|pmessage|$1|*|$1|a|$1|b")
    }

    @Test func subscriptionCountsAreReported() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let (client, other) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("SUBSCRIBE a b\r\nPSUBSCRIBE *\r\nSSUBSCRIBE a\r\n", client, machine)
        cluster.run(milliseconds: 10)
        cluster.send("CLIENT LIST TYPE pubsub\r\n", other, machine)
        cluster.settle()
        let list = cluster.take(other, machine)
        #expect(list.contains("flags=P db=0 sub=2 psub=1 ssub=1") && !list.contains("id=\(other.rawValue) "))
        cluster.send("INFO stats\r\n", other, machine)
        cluster.settle()
        #expect(cluster.take(other, machine).contains("pubsub_channels:2\r\npubsub_patterns:1\r\npubsubshard_channels:1\r\n"))
        cluster.send("CLIENT KILL TYPE pubsub\r\n", other, machine)
        cluster.settle()
        expectEqual(cluster.take(other, machine), ":1\r\n")
    }

    /// A subscriber that doesn't read is closed at the output limit, with a logged reason. Other subscribers are unaffected.
    @Test func slowSubscribersAreClosed() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        let (slow, quick, publisher) = (cluster.connect(machine), cluster.connect(machine), cluster.connect(machine))
        for client in [slow, quick] { cluster.send("SUBSCRIBE a\r\n", client, machine) }
        cluster.send("CONFIG SET client-output-buffer-limit \"pubsub 100kb 0 0\"\r\n", publisher, machine)
        cluster.run(milliseconds: 10)
        expectEqual(cluster.take(publisher, machine), "+OK\r\n")
        cluster.deaf.insert(slow.rawValue)
        let message = String(repeating: "x", count: 10_000)
        for _ in 0..<12 {
            cluster.send("PUBLISH a \(message)\r\n", publisher, machine)
            cluster.run(milliseconds: 5)
        }
        #expect(machine.lines.contains { $0.contains("over the hard limit of 102400 (client-output-buffer-limit pubsub)") })
        #expect(cluster.take(publisher, machine).hasSuffix(":1\r\n"))
        expectEqual(cluster.take(quick, machine).components(separatedBy: message).count, 13)
    }
}
