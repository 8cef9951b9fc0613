import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Blocking commands under node and link failures: every element is promptly delivered to one client.
@Suite struct BlockingTests {
    private let cluster: MiniCluster
    /// The indexes of the leader and the followers.
    private let leader: Int
    private let (one, other): (Int, Int)

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        (one, other) = ((leader + 1) % 3, (leader + 2) % 3)
        cluster.run(milliseconds: 50)
    }

    private func connect(_ machine: Int) -> ConnectionID { cluster.connect(cluster.machines[machine]) }

    private func send(_ line: String, _ client: ConnectionID, _ machine: Int) {
        cluster.send(line + "\r\n", client, cluster.machines[machine])
        cluster.run(milliseconds: 5)
    }

    private func take(_ client: ConnectionID, _ machine: Int) -> String { cluster.take(client, cluster.machines[machine]) }

    private static let x = "*2\r\n$1\r\nl\r\n$1\r\nx\r\n"
    private static let y = "*2\r\n$1\r\nl\r\n$1\r\ny\r\n"

    @Test func aKeyBlockedOnForTwoTypesCountsOnce() {
        for command in ["BLPOP l 0", "BZPOPMIN l 0"] { send(command, connect(leader), leader) }
        #expect(cluster.ask("INFO clients", cluster.machines[leader]).contains("total_blocking_keys:1\r\n"))
    }

    /// Elements popped for clients of a crashed node are promptly delivered to other clients.
    @Test func clientsOfACrashedNodeAreSkipped() {
        let (lost, next, pusher) = (connect(one), connect(other), connect(leader))
        send("BLPOP l 0", lost, one)
        send("BLPOP l 0", next, other)
        cluster.crash(one)
        send("RPUSH l x", pusher, leader)
        expectEqual(take(next, other), "", "the dead node's client was first")
        cluster.run(milliseconds: 250)
        expectEqual(take(next, other), BlockingTests.x)
        send("BLPOP l 0", next, other)
        send("RPUSH l y", pusher, leader)
        expectEqual(take(next, other), BlockingTests.y)
    }

    @Test func clientsOfACrashedLeaderAreSkipped() {
        let (lost, next, pusher) = (connect(leader), connect(one), connect(other))
        send("BLPOP l 0", lost, leader)
        send("BLPOP l 0", next, one)
        cluster.crash(leader)
        send("RPUSH l x", pusher, other)
        _ = cluster.elect()
        cluster.run(milliseconds: 250)
        expectEqual(take(next, one), BlockingTests.x)
    }

    /// The leader is partitioned. Elements pushed before the next election are first popped for its clients, which can't receive
    /// them. They must soon reach other clients, regardless of which node is elected and which node received the push.
    @Test func clientsOfAPartitionedLeaderAreSkipped() {
        let places = [("l", one), ("m", other)]
        let lost = places.map { _ in connect(leader) }
        let next = places.map { connect($0.1) }
        for (client, place) in zip(lost, places) { send("BLPOP \(place.0) 0", client, leader) }
        for (client, place) in zip(next, places) { send("BLPOP \(place.0) 0", client, place.1) }
        cluster.silent = [leader]
        for place in places { send("RPUSH \(place.0) x", connect(place.1), place.1) }
        cluster.run(milliseconds: 1000)
        for (client, place) in zip(next, places) { expectEqual(take(client, place.1), "*2\r\n$1\r\n\(place.0)\r\n$1\r\nx\r\n") }
        cluster.silent = []
        cluster.run(milliseconds: 2000)
        for client in lost {
            #expect(
                take(client, leader) == "" && cluster.machines[leader].closed.contains(client.rawValue),
                "the clients must reconnect and retry")
        }
    }

    /// The client that has been blocked longest is served first, even by a new leader.
    @Test func blockingOrderSurvivesAFailover() {
        let waiting = [one, other, one].map { (client: connect($0), machine: $0) }
        for (client, machine) in waiting { send("BLPOP l 0", client, machine) }
        cluster.crash(leader)
        _ = cluster.elect()
        let pusher = connect(other)
        for next in waiting {
            send("RPUSH l x", pusher, other)
            cluster.run(milliseconds: 50)
            for (client, machine) in waiting { expectEqual(take(client, machine), client == next.client ? BlockingTests.x : "") }
        }
    }

    /// During a partition, the element that the node may have delivered stays reserved for it. Other clients get later elements.
    @Test func aTemporaryPartitionLosesNoElement() {
        let (far, next, pusher) = (connect(one), connect(other), connect(leader))
        send("BLPOP l 0", far, one)
        send("BLPOP l 0", next, other)
        cluster.silent = [one]
        send("RPUSH l x", pusher, leader)
        cluster.run(milliseconds: 3000)
        send("BLPOP l 0", connect(one), one)
        send("RPUSH l y", pusher, leader)
        expectEqual(take(next, other), BlockingTests.y)
        cluster.silent = []
        cluster.run(milliseconds: 2000)
        expectEqual(take(far, one), BlockingTests.x)
    }

    /// The node sends the reply and is partitioned before it can confirm the delivery. The element is redelivered only if the
    /// node stays unreachable for 30 seconds.
    @Test(.long, arguments: [false, true]) func anUnconfirmedDeliveryIsRequeuedOnlyAfterALongPartition(_ isForEver: Bool) {
        let (far, next, pusher) = (connect(one), connect(other), connect(leader))
        send("BLPOP l 0", far, one)
        send("BLPOP l 0", next, other)
        cluster.send("RPUSH l x\r\n", pusher, cluster.machines[leader])
        var reply = ""
        for _ in 0..<100 where reply.isEmpty {
            cluster.settle(rounds: 1)
            reply = take(far, one)
        }
        expectEqual(reply, BlockingTests.x)
        cluster.silent = [one]
        cluster.run(milliseconds: 5000)
        expectEqual(take(next, other), "")
        if isForEver {
            cluster.run(milliseconds: 30_000)
            expectEqual(take(next, other), BlockingTests.x)
        } else {
            cluster.silent = []
            cluster.run(milliseconds: 2000)
            expectEqual(take(next, other), "")
            send("LLEN l", pusher, leader)
            expectEqual(take(pusher, leader), ":1\r\n:0\r\n")
        }
    }

    /// A client that has half-closed its connection may have disconnected. Its element is then requeued, unless BLMOVE has put it
    /// in the worker's own list.
    @Test(arguments: [("BLPOP l 0", false, 0), ("BLPOP l 0", true, 1), ("BLMOVE l own LEFT LEFT 0", true, 0)])
    func anUndeliveredElementIsRequeued(_ command: String, _ isGone: Bool, _ left: Int) {
        let (client, pusher) = (connect(one), connect(leader))
        send("RPUSH l x", pusher, leader)
        let machine = cluster.machines[one]
        cluster.send(command + "\r\n", client, machine)
        if isGone { cluster.gone.insert(client.rawValue) }
        machine.node?.handle(.clientInputEnded(client), now: cluster.now, into: &machine.effects)
        cluster.run(milliseconds: 10)
        #expect(machine.closed.contains(client.rawValue))
        send("LLEN l", pusher, leader)
        expectEqual(take(pusher, leader), ":1\r\n:\(left)\r\n")
    }

    /// An element counts as delivered once its own reply is sent, even if later replies are still buffered.
    @Test func unsentLaterRepliesDoNotRequeueADeliveredElement() throws {
        let (client, pusher) = (connect(one), connect(leader))
        let machine = cluster.machines[one]
        send("RPUSH l x", pusher, leader)
        send("SETRANGE page 3000000 x", pusher, leader)
        cluster.deaf = [client.rawValue]
        send("BLPOP l 0\r\nGET page", client, one)
        let output = try #require(machine.node?.output(of: client))
        #expect(output.count > 3_000_000)
        output.consume(BlockingTests.x.utf8.count)
        cluster.run(milliseconds: 10)
        cluster.disconnect(client, machine)
        cluster.run(milliseconds: 10)
        _ = take(pusher, leader)
        send("LLEN l", pusher, leader)
        expectEqual(take(pusher, leader), ":0\r\n")
    }

    /// RESET clears the client's replicated state, but doesn't undo earlier deliveries.
    @Test func resetDoesNotRequeueDeliveredElements() {
        let (client, pusher) = (connect(one), connect(leader))
        send("RPUSH l x y z", pusher, leader)
        cluster.send("BLPOP l 0\r\nRESET\r\nBLPOP l 0\r\nRESET\r\n", client, cluster.machines[one])
        cluster.run(milliseconds: 50)
        expectEqual(take(client, one), BlockingTests.x + "+RESET\r\n" + BlockingTests.y + "+RESET\r\n")
        send("LLEN l", pusher, leader)
        expectEqual(take(pusher, leader), ":3\r\n:1\r\n")
    }

    /// A link that breaks and reconnects at once has no effect on blocked clients.
    @Test func aBriefDisconnectDoesNotMarkANodeAbsent() {
        let (first, second, pusher) = (connect(one), connect(other), connect(leader))
        send("BLPOP l 0", first, one)
        send("BLPOP l 0", second, other)
        cluster.disconnect(one, leader)
        send("RPUSH l x", pusher, leader)
        expectEqual(take(first, one), BlockingTests.x)
        cluster.run(milliseconds: 1000)
        expectEqual(take(second, other), "")
    }

    /// The node of a blocked client crashes, and the client retries its KV.ONCE on another node.
    @Test func onceBlockingPopExecutesOnceAcrossANodeCrash() {
        let (first, second, pusher) = (connect(one), connect(other), connect(leader))
        send("KV.ONCE a BLPOP l 0", first, one)
        cluster.crash(one)
        send("RPUSH l x y", pusher, leader)
        send("KV.ONCE a BLPOP l 0", second, other)
        expectEqual(take(second, other), BlockingTests.x)
        cluster.run(milliseconds: 1000)
        send("LLEN l", pusher, leader)
        expectEqual(take(pusher, leader), ":2\r\n:1\r\n")
    }

    /// Commands pipelined after a blocked command execute after it. KV.ONCE of a non-blocking command doesn't stall the pipeline.
    @Test func pipelinesKeepTheirOrder() {
        let (client, pusher) = (connect(one), connect(leader))
        send("KV.ONCE a BLPOP l 0\r\nKV.ONCE b INCR n\r\nGET n\r\nLLEN l", client, one)
        expectEqual(take(client, one), "")
        send("RPUSH l x y", pusher, leader)
        expectEqual(take(client, one), BlockingTests.x + ":1\r\n$1\r\n1\r\n:1\r\n")
    }
}
