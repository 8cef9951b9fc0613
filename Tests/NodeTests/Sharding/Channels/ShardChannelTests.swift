import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Shard channels on the ordinary port. Of three shards, shard 0 has `b`, shard 1 has `c`, and shard 2 has `a` and `d`.
@Suite struct ShardChannelTests {
    let cluster: MiniCluster

    init() throws { cluster = try MiniCluster.serving(shards: 3) }

    /// Moves the slot of `a`.
    private func move(from source: Int, to target: Int) {
        #expect(cluster.call("KV.SHARD MOVE 15495 \(target)", on: source).hasPrefix(":"))
        cluster.run(milliseconds: 100)
    }

    /// Shard 0 must acknowledge relayed messages, so the node that lags is that of shard 1.
    private func whileNodeLags(_ body: () -> Void) {
        cluster.paused = [1]
        body()
        cluster.paused = []
    }

    /// Leaves a subscriber on the node of shard 1 waiting for the new owner of `a`, which is paused.
    private func interruptHandover() {
        whileNodeLags { move(from: 2, to: 0) }
        cluster.paused = [0]
        cluster.run(milliseconds: 10)
    }

    private var subscriptionCount: Int { cluster.machines.reduce(0) { $0 + ($1.node?.machine.topicCounts.shards ?? 0) } }

    @Test(arguments: [0, 1, 2]) func oneConnectionHasChannelsOfAllShards(origin: Int) {
        let client = cluster.client(on: origin)
        expectEqual(client("SUNSUBSCRIBE"), "*3 sunsubscribe $-1 :0")
        expectEqual(
            client("SSUBSCRIBE a a b d", "SSUBSCRIBE b c", "PING"),
            "*3 ssubscribe a :1 *3 ssubscribe a :1 *3 ssubscribe b :2 *3 ssubscribe d :3 *3 ssubscribe b :3 "
                + "*3 ssubscribe c :4 *2 pong")
        for channel in ["a", "b", "c"] {
            #expect(cluster.call("SPUBLISH \(channel) x") == ":1" && client() == "*3 smessage \(channel) x")
        }
        #expect(cluster.call("CLIENT LIST TYPE pubsub", on: origin).contains("ssub=4"))
        expectEqual(client("SUNSUBSCRIBE other d"), "*3 sunsubscribe other :4 *3 sunsubscribe d :3")
        expectEqual(client("SUNSUBSCRIBE", "GET a"), "*3 sunsubscribe b :2 *3 sunsubscribe c :1 *3 sunsubscribe a :0 $-1")
        expectEqual(subscriptionCount, 0)
    }

    @Test func aLongCommandIsConfirmedInOrder() {
        let (client, names) = (cluster.client(on: 0), (1...300).map { "{a}\($0)" })
        let expected = zip(names, 1...).map { "*3 ssubscribe \($0) :\($1)" }.joined(separator: " ")
        expectEqual(client("SSUBSCRIBE " + names.joined(separator: " ")), expected)
        move(from: 2, to: 1)
        #expect(client() == "" && cluster.machines[1].node?.machine.topicCounts.shards == 300)
    }

    @Test func aNameThatIsTooLongRefusesTheWholeCommand() {
        let reply = cluster.client(on: 0)("SSUBSCRIBE a " + String(repeating: "x", count: 4097))
        #expect(reply.hasPrefix("-ERR a channel or pattern to listen to has 4097 bytes") && subscriptionCount == 0)
    }

    @Test(arguments: [0, 1, 2], ["PING", "CLIENT SETNAME app"]) func subscriberFollowsItsChannel(origin: Int, first: String) {
        let client = cluster.client(on: origin)
        #expect(client(first, "SSUBSCRIBE a d").hasSuffix("*3 ssubscribe a :1 *3 ssubscribe d :2"))
        for (source, target) in [(2, 1), (1, 0), (0, 2), (2, 1)] {
            move(from: source, to: target)
            expectEqual(cluster.call("SPUBLISH a \(target)", "SPUBLISH d x"), ":1 :1")
            expectEqual(client(), "*3 smessage a \(target) *3 smessage d x")
        }
        #expect(client("QUIT") == "+OK closed" && subscriptionCount == 0)
    }

    @Test func messagesAroundTheSwitchArriveOnceAndInOrder() {
        let client = cluster.client(on: 1)
        #expect(client("HELLO 3", "SSUBSCRIBE a", "BLPOP b 0").hasSuffix(">3 ssubscribe a :1"))
        whileNodeLags {
            expectEqual(cluster.call("SPUBLISH a one"), ":1")
            move(from: 2, to: 0)
            expectEqual(cluster.call("SPUBLISH a two"), ":0")
        }
        expectEqual(client(), ">3 smessage a one >3 smessage a two")
        #expect(cluster.call("SPUBLISH a three", "RPUSH b job") == ":1 :1" && client() == ">3 smessage a three *2 b job")
    }

    @Test(arguments: [("SUNSUBSCRIBE", "*3 sunsubscribe a :0"), ("RESET", "+RESET"), ("QUIT", "+OK closed")])
    func subscriptionEndsDuringTheHandover(command: String, reply: String) {
        let client = cluster.client(on: 1)
        expectEqual(client("SSUBSCRIBE a"), "*3 ssubscribe a :1")
        interruptHandover()
        #expect(client("GET c").hasPrefix("-ERR Can't execute 'get'"))
        let early = client(command)
        cluster.paused = []
        #expect(early == reply || client() == reply)
        cluster.run(milliseconds: 20)
        #expect(cluster.call("SPUBLISH a x") == ":0" && !client().contains("smessage") && subscriptionCount == 0)
    }

    @Test func messagesOfTheNewOwnerPrecedeTheUnsubscription() {
        let client = cluster.client(on: 1)
        expectEqual(client("SSUBSCRIBE a"), "*3 ssubscribe a :1")
        whileNodeLags {
            move(from: 2, to: 0)
            expectEqual(cluster.call("SPUBLISH a x"), ":0")
        }
        expectEqual(client("SUNSUBSCRIBE a"), "*3 smessage a x *3 sunsubscribe a :0")
    }

    @Test func subscriberIsClosedIfTheNewOwnerStaysAway() {
        let client = cluster.client(on: 1)
        expectEqual(client("SSUBSCRIBE a"), "*3 ssubscribe a :1")
        interruptHandover()
        cluster.skip(milliseconds: 10_000)
        expectEqual(client(), "closed")
    }

    @Test func subscriberIsClosedIfItHasMissedAnOwner() {
        let client = cluster.client(on: 1)
        expectEqual(client("SSUBSCRIBE a"), "*3 ssubscribe a :1")
        whileNodeLags {
            move(from: 2, to: 0)
            expectEqual(cluster.call("SPUBLISH a missed"), ":0")
            move(from: 0, to: 2)
        }
        expectEqual(client(), "closed")
    }

    @Test func subscriberIsClosedWithoutAHistory() {
        let client = cluster.client(on: 1)
        #expect(cluster.call("CONFIG SET pubsub-history-messages 0") == "+OK" && client("SSUBSCRIBE a") == "*3 ssubscribe a :1")
        move(from: 2, to: 0)
        expectEqual(client(), "closed")
    }

    @Test func subscriberIsToldOfMessagesBeyondTheHistory() {
        let client = cluster.client(on: 1)
        #expect(cluster.call("CONFIG SET pubsub-history-messages 1") == "+OK" && client("SSUBSCRIBE a") == "*3 ssubscribe a :1")
        whileNodeLags {
            move(from: 2, to: 0)
            expectEqual(cluster.call("SPUBLISH a one", "SPUBLISH a two"), ":0 :0")
        }
        expectEqual(client(), "*3 message __kv__:gap 2 a *3 smessage a two")
    }

    @Test func randomRequestsAndEventsDoNotDisturbOtherClients() throws {
        let (client, machine) = (cluster.client(on: 2), cluster.machines[2])
        expectEqual(client("SSUBSCRIBE a"), "*3 ssubscribe a :1")
        let victim = cluster.connect(machine).rawValue
        var random = RandomGenerator(seed: 1)
        func pick<Value>(_ values: [Value]) -> Value { values[random.index(below: values.count)] }
        func bytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in pick([0, 0, 1, 2, 3, 4, 255]) } }
        for _ in 0..<300 {
            let kind: SubscriptionRequest.Kind = pick([.subscribe, .unsubscribe, .resume])
            let names = (0..<random.index(below: 3)).map { _ in bytes(pick([0, 1, 2, 4097])) }
            var words = SubscriptionRequest(kind, names, connection: victim, user: 0, epoch: random.next()).words
            if random.chance(1, in: 3) { words[1] = bytes(pick([0, 24, 25, 26])) }
            machine.node?.components.replication.proposer.propose(words: words)
            let encoded = bytes(random.index(below: 40))
            if let event = encoded.withView({ SubscriptionEvent($0) }) { expectEqual(ByteBuffer.bytes(event.append), encoded) }
            if (1...16).contains(encoded.count) { #expect(encoded.withView { SlotArrivals($0) == nil }) }
        }
        #expect(cluster.call("SPUBLISH a x", on: 2) == ":1" && client() == "*3 smessage a x")
    }

    @Test func onlyALostPermissionEndsTheSubscription() {
        expectEqual(cluster.call("ACL SETUSER app on nopass +@all &a"), "+OK")
        let client = cluster.client(on: 1)
        #expect(client("AUTH app x", "SSUBSCRIBE a c").hasPrefix("+OK -NOPERM") && subscriptionCount == 0)
        expectEqual(client("SSUBSCRIBE a"), "*3 ssubscribe a :1")
        #expect(cluster.call("ACL SETUSER app &b") == "+OK" && client() == "")
        #expect(cluster.call("ACL SETUSER app resetchannels &b") == "+OK" && client() == "closed")
    }
}
