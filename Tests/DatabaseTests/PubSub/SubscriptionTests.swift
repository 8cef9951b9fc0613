import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Pub/sub in the state machine. Messages are delivered to the clients of node 1.
@Suite struct SubscriptionTests {
    private func listener(owner: UInt32 = 1, incarnation: UInt64 = 1, _ connection: UInt64) -> ClientReference {
        ClientReference(owner: NodeID(owner), incarnation: Incarnation(incarnation), connection: connection)
    }

    /// Returns the deliveries since the last call: the connections and the message, with `|` for CRLF.
    private func delivered(_ machine: LogDriver) -> [String] {
        let deliveries = machine.machine.execution.deliveries
        defer { deliveries.removeAll() }
        return deliveries.list.map { delivery in
            guard case .message(let range, let receivers) = delivery else { return "?" }
            let text = deliveries.bytes.view.slice(range.lowerBound, range.count).text
            return "\(Array(deliveries.connections[receivers])) "
                + text.split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(separator: "|")
        }
    }

    /// The number of subscriptions in the state.
    private func records(_ machine: LogDriver) -> Int {
        var count = 0
        machine.machine.execution.forEachSystemKey(.subscription) { _, _, _ in count += 1 }
        return count
    }

    @Test func repliesReportSubscriptionCounts() {
        let machine = LogDriver()
        machine.expect(
            """
            subscribe a b a => *3|$9|subscribe|$1|a|:1|*3|$9|subscribe|$1|b|:2|*3|$9|subscribe|$1|a|:2
            psubscribe a* => *3|$10|psubscribe|$2|a*|:3
            ssubscribe a => *3|$10|ssubscribe|$1|a|:1
            pubsub channels => *2|$1|a|$1|b
            pubsub channels b* => *1|$1|b
            pubsub shardchannels => *1|$1|a
            pubsub numpat => :1
            pubsub numsub a c => *4|$1|a|:1|$1|c|:0
            pubsub numsub => *0
            pubsub shardnumsub a b => *4|$1|a|:1|$1|b|:0
            publish a x => :2
            spublish a x => :1
            spublish b x => :0
            unsubscribe c => *3|$11|unsubscribe|$1|c|:3
            unsubscribe => *3|$11|unsubscribe|$1|a|:2|*3|$11|unsubscribe|$1|b|:1
            unsubscribe => *3|$11|unsubscribe|$-1|:1
            punsubscribe => *3|$12|punsubscribe|$2|a*|:0
            sunsubscribe => *3|$12|sunsubscribe|$1|a|:0
            sunsubscribe => *3|$12|sunsubscribe|$-1|:0
            publish a x => :0
            pubsub channels => *0
            pubsub channels a b => -ERR unknown subcommand or wrong number of arguments for 'channels'. Try PUBSUB HELP.
            """)
        expectEqual(records(machine), 0)
        machine.version = .three
        machine.expect("unsubscribe => >3|$11|unsubscribe|_|:0")
    }

    /// Subscribers of other nodes and incarnations are counted, but their own nodes deliver to them.
    @Test func messagesAreDeliveredOnlyToLocalSubscribers() {
        let machine = LogDriver()
        machine.call("subscribe a")
        let execution = machine.machine.execution
        for client in [listener(9), listener(8), listener(owner: 2, 7), listener(incarnation: 2, 7)] {
            Array("a".utf8).withView { #expect(execution.addSubscription(.channel, $0, client)) }
        }
        Array("?".utf8).withView { #expect(execution.addSubscription(.pattern, $0, listener(9))) }
        expectEqual(machine.call("publish a hello"), ":6\r\n")
        expectEqual(delivered(machine), ["[7, 8, 9] *3|$7|message|$1|a|$5|hello", "[9] *4|$8|pmessage|$1|?|$1|a|$5|hello"])
        machine.call("publish b bye")
        expectEqual(delivered(machine), ["[9] *4|$8|pmessage|$1|?|$1|b|$3|bye"])
        machine.call("publish bb bye")
        #expect(delivered(machine).isEmpty)
    }

    @Test func subscriptionsEndWithTheirConnectionOrIncarnation() {
        let machine = LogDriver()
        let execution = machine.machine.execution
        let clients = [listener(7), listener(8), listener(owner: 2, 7), listener(owner: 2, incarnation: 2, 7)]
        for client in clients {
            for (kind, name) in [(TopicKind.channel, "a"), (.pattern, "a"), (.shard, "a"), (.channel, "b")] {
                Array(name.utf8).withView { #expect(execution.addSubscription(kind, $0, client)) }
            }
        }
        expectEqual(records(machine), 16)
        machine.machine.clientDisconnected(clients[0])
        expectEqual(machine.call("pubsub numsub a b"), "*4\r\n$1\r\na\r\n:3\r\n$1\r\nb\r\n:3\r\n")
        machine.tick()
        machine.machine.incarnationsEnded(of: NodeID(2), before: Incarnation(2))
        expectEqual(machine.call("pubsub numsub a b"), "*4\r\n$1\r\na\r\n:2\r\n$1\r\nb\r\n:2\r\n")
        #expect(records(machine) == 8 && execution.subscriptions.count == 8)
        machine.checkInvariants()
    }

    /// The rebuilt index gives the same answers.
    @Test func indexIsRebuiltFromSystemKeys() {
        let machine = LogDriver()
        machine.call("subscribe a b \"\"")
        machine.call("psubscribe *")
        machine.call("ssubscribe c")
        machine.machine.indexSystemKeys()
        expectEqual(machine.call("pubsub channels"), "*3\r\n$0\r\n\r\n$1\r\na\r\n$1\r\nb\r\n")
        expectEqual(machine.machine.subscriptionCounts(of: listener(7)), machine.machine.topicCounts)
        #expect(machine.call("publish a x") == ":2\r\n" && machine.call("spublish c x") == ":1\r\n")
        machine.tick()
        machine.machine.clientDisconnected(listener(7))
        expectEqual(records(machine), 0)
    }

    @Test func errorsNameTheLimit() {
        let machine = LogDriver()
        let long = String(repeating: "x", count: Execution.topicBytesMax + 1)
        expectEqual(
            machine.call("subscribe a \(long)"),
            "-ERR a channel or pattern to listen to has 4097 bytes, over the limit of 4096\r\n")
        let many = (0..<Execution.subscriptionsOfClientMax).map { String($0) }
        machine.call(["subscribe"] + many)
        expectEqual(machine.call("subscribe 1"), "*3\r\n$9\r\nsubscribe\r\n$1\r\n1\r\n:100000\r\n")
        expectEqual(machine.call("subscribe 1 a"), "-ERR a client may have 100000 subscriptions, and this one has 100000\r\n")
        expectEqual(machine.call("publish a x"), ":0\r\n")
    }
}
