import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The positions of named subscribers, and the limits of subscriptions and the history.
@Suite struct SubscriberPositionTests: ComponentSuite {
    private let driver: LogDriver = LogDriver()
    private var execution: Execution { driver.execution }
    private var named: NamedSubscribers { execution.indexes.namedSubscribers }

    private func name(_ client: UInt64, _ name: String, then command: String? = nil) {
        driver.tell(.subscriberNamed, node: client / 100 + 1, words: [Wire().u64(client).bytes, Array(name.utf8)])
        if let command { driver.run(command, client: client) }
    }
    private var departure: StoredKey? {
        execution.systemEntry(.departure, execution.systemKeys.departure(.channel, ByteView("c"), [0x6E]))
    }
    private var position: UInt64? { departure?.bytes.integer(at: 0, as: UInt64.self) }

    @Test(arguments: [UInt64(0), 1, 2]) func aClientNamedAfterSubscribingLeavesAtWhatItReceived(seen: UInt64) {
        driver.run("subscribe c", client: 2)
        for text in ["other", "n"] { name(2, text) }
        driver.tell(.clientDisconnected, 2, seen)
        expectEqual(position, seen)
        expectEqual(named.name(of: LogDriver.client(2)), nil)
    }

    @Test func aClientWhoseNameWasClearedLeavesNoPosition() {
        name(2, "n", then: "subscribe c")
        name(2, "")
        expectEqual(execution.system.count, 2, "the subscription and the node's progress")
        driver.tell(.clientDisconnected, 2, .max)
        expectEqual(position, nil)
    }

    @Test func aDepartureNeverMovesBackAndLastsAsLongAsTheHistory() {
        driver.run("kv.set-parameter pubsub-history-seconds 3601")
        for (given, stored) in [(UInt64(5), UInt64(5)), (4, 5), (6, 6)] {
            named.setDeparture(.channel, ByteView("c"), [0x6E], after: given, execution)
            expectEqual([position, UInt64(named.departureCount)], [stored, 1])
        }
        expectEqual(departure?.expiryTime, execution.nowMilliseconds + 3_601_000)
        driver.machine.indexSystemKeys()
        expectEqual(named.departureCount, 1)
    }

    @Test func progressIsStoredOnlyWhenItChanges() throws {
        name(101, "n")
        driver.run("mset a 1 b 1 c 1")
        // The node's position, the state's change count, and the milliseconds for which contact has been lost.
        func expect(_ expected: [Int], at: SourceLocation = #_sourceLocation, after step: () -> Void) throws {
            step()
            try driver.reload()
            let progress: DeliveryProgress = try #require(named.progress[NodeID(2)])
            let lost: Int64 = progress.unreachableSince == 0 ? -1 : driver.machine.time.milliseconds - progress.unreachableSince
            expectEqual([Int(progress.sequence), Int(execution.changes), Int(lost)], expected, sourceLocation: at)
        }
        try expect([1, 5, -1]) { driver.tell(.subscribersCaughtUp, node: 2, 1) }
        try expect([1, 5, -1]) { named.nodeDelivered(NodeID(2), Incarnation(2), 3, execution) }
        try expect([1, 5, -1]) { driver.tell(.nodeReturned, node: 2) }
        try expect([5, 6, -1]) { driver.tell(.subscribersCaughtUp, node: 2, 99) }
        try expect([5, 7, -1]) { name(102, "n") }
        try expect([5, 8, 0]) { driver.tell(.contactLost, 2, 1, 7) }
        driver.advance(milliseconds: 9999)
        try expect([5, 8, 9999]) { driver.tell(.contactLost, 2, 1, 7) }
        driver.advance(milliseconds: 1)
        try expect([5, 9, 0]) { driver.tell(.contactLost, 2, 1, 7) }
        try expect([5, 10, -1]) { driver.tell(.nodeReturned, node: 2) }
        driver.advance(milliseconds: 1)
        try expect([10, 11, 0]) { named.nodeUnreachable(NodeID(2), Incarnation(2), after: 99, execution) }
    }

    @Test func withoutAProgressReportTheLastSecondIsReplayed() throws {
        name(101, "n", then: "subscribe c")
        execution.removeSystemKey(.deliveryProgress, execution.sequenceKey(2))
        named.loadProgress(execution)
        let first: UInt64 = execution.changes + 1
        for milliseconds in [Int64(0), 1, 1000] {
            driver.advance(milliseconds: milliseconds)
            driver.run("publish c m")
        }
        driver.tell(.nodeRemoved, 2)
        expectEqual(position, first)
    }

    @Test func aMoveTakesTheWorstPositionOfEachChannelAndName() {
        name(2, "x", then: "ssubscribe b a stays")
        name(3, "w", then: "ssubscribe a")
        name(101, "x", then: "ssubscribe a")
        driver.run("ssubscribe a", client: 4)
        driver.run("spublish a m")
        let last: UInt64 = execution.changes
        driver.tell(.subscribersCaughtUp, last)
        func take() -> [String] {
            named.takePositions(execution) { $0.count == 1 }.map { "\($0.channel.text) \($0.name.text) \($0.hasGap)" }
        }
        named.setDeparture(.shard, ByteView("a"), [0x79], after: last - 1, execution)
        expectEqual(take(), ["a w false", "a x true", "a y true", "b x false"])
        named.setDeparture(.shard, ByteView("a"), [0x76], after: last, execution)
        named.setDeparture(.shard, ByteView("stays"), [0x7A], after: 0, execution)
        named.setDeparture(.channel, ByteView("a"), [0x7A], after: 0, execution)
        execution.pubSub.history.evictedThrough = last + 1
        expectEqual(take(), ["a v false", "a w false", "a x true", "b x true"])
        expectEqual(named.departureCount, 2)
    }

    @Test func aNameKeepsItsNumberUntilItsLastClientLeaves() {
        var names: SubscriberNames = SubscriberNames()
        let (a, b) = (LogDriver.client(1), LogDriver.client(2))
        for client in [a, b, a] { names.set([1], of: client) }
        let number: UInt64? = names.number(of: a)
        expectEqual([1, 2].map { names.clients(of: NodeID(1), before: Incarnation($0)) }, [[], [a, b]])
        names.remove(a)
        expectEqual([names.number(of: a), names.number(of: b)], [nil, number])
        names.remove(b)
        names.set([1], of: a)
        expectEqual(names.number(of: a) == number, false)
    }

    @Test func aTopicKnowsTheSubscribersOfEachNode() {
        let topic: Topic = Topic(.channel, [], hash: 0, number: 1, first: LogDriver.client(201))
        expectEqual([0, 301, 2, 2, 101].map { topic.add(LogDriver.client($0)) }, [true, true, true, false, true])
        expectEqual([101, 3].map { topic.remove(LogDriver.client($0)) }, [true, false])
        _ = topic.add(ClientReference(owner: NodeID(1), incarnation: Incarnation(2), connection: 9))
        var (nodes, connections): ([UInt32], [UInt64]) = ([], [])
        topic.forEachNode { nodes.append($0.rawValue) }
        for node in nodes { topic.forEachConnection(of: NodeID(node), Incarnation(1)) { connections.append($0) } }
        expectEqual(nodes, [1, 3, 4])
        expectEqual(connections, [0, 2, 201, 301])
        expectEqual([1, 2, 3].map { topic.count(of: NodeID($0)) }, [3, 0, 1])
        expectEqual([1, 2, 3].map { topic.firstSubscriber(of: NodeID($0))?.connection }, [0, nil, 201])
    }

    @Test func subscriptionsOfAllKindsCountTowardsAClientsLimit() {
        let pairs: [(Int, Int)] = [(0, 100_001), (1, 99_999), (1, 100_000), (2, 99_999)]
        expectEqual(pairs.map { Execution.refusal(ofSubscriptions: $0, beside: $1) == nil }, [true, true, false, false])
        for command in ["subscribe a", "psubscribe a", "ssubscribe a"] { driver.run(command) }
        withArguments([[0x61]] + [[UInt8]](repeating: [], count: 99_998)) { arguments in
            let errors: [String?] = [0..<99_998, 1..<99_999].map {
                execution.refusal(ofSubscribing: .channel, arguments.views, $0, by: LogDriver.client(1))
            }
            expectEqual(errors, [nil, "ERR a client may have 100000 subscriptions, and this one has 3"])
        }
    }

    @Test(arguments: [ClusterVersion.first, .second]) func subscribedNamesMayTake256Mebibytes(version: ClusterVersion) {
        let (execution, arguments) = (LogDriver(version: version, "subscribe a").execution, Arguments())
        viewing(filler(4096)) { bytes in
            arguments.removeAll(over: bytes)
            for index in 0...65_536 { arguments.append(offset: 0, count: index == 0 ? 4095 : 4096) }
            let refused: [Bool] = [0..<65_536, 1..<65_537].map {
                execution.refusal(ofSubscribing: .channel, arguments.views, $0, by: LogDriver.client(1)) != nil
            }
            expectEqual(refused, [false, version == .second])
        }
    }

    @Test(arguments: ["messages", "seconds"]) func aPublishTrimsAtMost32Messages(limit: String) {
        // From version 6, the end of the entry trims more.
        let driver: LogDriver = LogDriver(version: limit == "seconds" ? .fifth : .newest)
        let execution: Execution = driver.execution
        for _ in 0..<40 { driver.run("publish c m") }
        driver.run("kv.set-parameter pubsub-history-\(limit) 1")
        driver.advance(milliseconds: 1001)
        for count in [9, limit == "messages" ? 1 : 2] {
            driver.run("publish c m")
            expectEqual([execution.pubSub.history.messageCount, execution.pubSub.history.byteCount], [count, count * 128])
        }
    }

    @Test(arguments: [0, 1]) func theWholeHistoryMayTake64Mebibytes(excess: Int) {
        driver.run("publish a m")
        let large: ChannelHistory = execution.pubSub.history.channel(.channel, ByteView("large"))
        let bytes: Int = 67_108_864 - 352 + excess  // Less two messages of 128 bytes, and this one's overhead of 96.
        execution.pubSub.history.append(.init(sequence: 1, time: .max, channel: large), offset: 1, bytes: bytes)
        driver.run("publish b m")
        expectEqual(execution.pubSub.history.emptyChannelCount, excess)
    }

    @Test func anEventEntersTheHistoryForASubscriberOnAnAbsentNode() {
        for version in [ClusterVersion.first, .second] {
            for command in ["subscribe e", "psubscribe e*", "subscribe x", "psubscribe x*"] {
                let driver: LogDriver = LogDriver(version: version)
                driver.run(command, client: 101)
                driver.tell(.nodeAbsent, 2, 1, 1, 0)
                expectEqual(driver.execution.publish(ByteView("e"), .empty, isEvent: true), 0)
                expectEqual(
                    driver.execution.pubSub.history.isEmpty, version == .first || command.contains("x" as Character), "\(command)"
                )
            }
        }
    }

    @Test func theDrainedPositionStaysBeforeUndeliveredMessages() {
        for command in ["subscribe c", "publish other m"] { driver.run(command) }
        expectEqual(driver.machine.drainedSequence, 2)
        for message in 1...3 { driver.run("publish c \(message)") }
        expectEqual(driver.machine.drainedSequence, 2)
        driver.takeDeliveries()
        expectEqual(driver.machine.drainedSequence, 5)
        execution.send([MissedMessages(kind: .channel, topic: [0x63], after: 3, through: 4)], to: LogDriver.client(1))
        driver.machine.sendMissed(to: LogDriver.client(1), after: 4)
        expectEqual(driver.takeDeliveries(), ["to [1]: message c 2", "to [1]: message c 3"])
        execution.pubSub.history.evictedThrough = 2
        for (kind, name, after, gaps) in [
            (TopicKind.pattern, "o*", 1, 1), (.channel, "other", 1, 0), (.shard, "x", 1, 1), (.shard, "x", 2, 0),
        ] {
            let missed: MissedMessages = MissedMessages(kind: kind, topic: Array(name.utf8), after: UInt64(after), through: 0)
            for client in [UInt64(1), 101] { execution.send([missed], to: LogDriver.client(client)) }
            expectEqual(driver.takeDeliveries().count, gaps, "\(name)")
        }
        execution.send([], to: LogDriver.client(201))
        expectEqual(execution.deliveries.nodesToNotify, [NodeID(2)])
    }
}
