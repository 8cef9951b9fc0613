import Base
import Commands
import Forms
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The message history that is retained for subscribers that reconnect.
@Suite struct HistoryTests {
    private func client(owner: UInt32 = 1, incarnation: UInt64 = 1, _ connection: UInt64) -> ClientReference {
        ClientReference(owner: NodeID(owner), incarnation: Incarnation(incarnation), connection: connection)
    }

    /// Returns a channel's retained messages, starting at an offset.
    private func kept(_ machine: LogDriver, _ channel: String, from offset: UInt64 = 0) -> [String] {
        let execution = machine.machine.execution
        machine.machine.configure(machine.settings)
        machine.takeDeliveries()
        return Array(channel.utf8).withView { name in
            guard let place = execution.missed(of: name, from: offset) else { return ["?"] }
            if let missed = place.missed { execution.send([missed], to: client(7)) }
            return execution.deliveries.list.map { delivery in
                guard case .message(let range, _) = delivery else { return "?" }
                let words = execution.deliveries.bytes.view.slice(range.lowerBound, range.count).text.split(separator: "\r\n")
                return String(words[words.count - 1])
            }
        }
    }

    private func copy(_ machine: LogDriver) throws -> LogDriver {
        LogDriver(try machine.machine.readBack().machine, like: machine)
    }

    @Test func historyIsLimitedPerChannel() {
        let machine = LogDriver()
        machine.call("kv.set-parameter pubsub-history-messages 3 pubsub-history-bytes 100")
        for number in 1...5 { machine.call("publish a \(number)") }
        expectEqual(kept(machine, "a"), ["3", "4", "5"])
        #expect(
            kept(machine, "a", from: 4) == ["4", "5"] && kept(machine, "a", from: 6).isEmpty
                && kept(machine, "a", from: 7) == ["?"])
        expectEqual(kept(machine, "a", from: 2), ["3 a", "3", "4", "5"])
        // This message is too long to retain, but it still takes an offset.
        machine.call("publish a \(String(repeating: "x", count: 100))")
        machine.call("publish a 7")
        expectEqual(kept(machine, "a", from: 5), ["5", "7 a", "7"])
        machine.call("publish a \(String(repeating: "y", count: 60))")
        expectEqual(kept(machine, "a").count, 1)
    }

    /// A publish removes expired messages. Offsets keep increasing.
    @Test func oldMessagesExpire() {
        let machine = LogDriver()
        machine.call("publish a 1")
        machine.call("publish a 2")
        machine.pass(milliseconds: 301_000)
        machine.call("publish b 1")
        #expect(kept(machine, "a", from: 3).isEmpty && kept(machine, "a", from: 2) == ["3 a"])
        expectEqual(machine.machine.execution.pubSub.history.emptyChannelCount, 1)
        machine.call("publish a 3")
        #expect(kept(machine, "a", from: 3) == ["3"] && kept(machine, "a", from: 1) == ["3 a", "3"])
        expectEqual(machine.machine.execution.pubSub.history.emptyChannelCount, 0)
    }

    /// An unreachable node may still be running. It later gets the events that its clients missed from a state file.
    @Test(arguments: [(TopicKind.channel, "__keyevent@0__:set"), (.pattern, "__key*t")])
    func eventsAreRetainedForUnreachableNodes(_ kind: TopicKind, _ topic: String) {
        let machine = LogDriver()
        let (execution, events) = (machine.machine.execution, "__keyevent@0__:set")
        machine.call("kv.set-parameter notify-keyspace-events KEA")
        execution.setAbsent(NodeID(2), true)
        machine.call("set a 1")
        #expect(kept(machine, events).isEmpty, "there are no subscribers")
        Array(topic.utf8).withView { #expect(execution.addSubscription(kind, $0, client(owner: 2, 8))) }
        machine.call("set b 1")
        machine.call("del b")
        #expect(kept(machine, events) == ["b"] && kept(machine, "__keyevent@0__:del").isEmpty)
    }

    @Test func historyCanBeDisabledAndEnabled() {
        let machine = LogDriver()
        machine.call("publish a 1")
        machine.call("kv.set-parameter pubsub-history-seconds 0")
        machine.call("publish a 2")
        #expect(kept(machine, "a").isEmpty)
        expectEqual(
            machine.call("kv.subscribe a"), "-ERR no messages are kept, so they have no offsets (pubsub-history-messages)\r\n")
        machine.call("kv.set-parameter pubsub-history-seconds 10")
        machine.call("publish a 3")
        #expect(kept(machine, "a", from: 1).count == 2 && kept(machine, "a") == ["3"])
    }

    /// Replicas stay equal, whether they applied every entry or loaded a state in between.
    @Test(arguments: [UInt64(1), 2, 3, 4]) func reloadedReplicasStayEqual(_ seed: UInt64) throws {
        var random = RandomGenerator(seed: seed)
        var machines = [LogDriver()]
        func run(_ command: String) { for machine in machines { machine.call(command) } }
        run("kv.set-parameter pubsub-history-messages 5 pubsub-history-bytes 400 pubsub-history-seconds 2")
        for step in 0..<1500 {
            let milliseconds = Int64(random.next() % 40)
            for machine in machines { machine.pass(milliseconds: milliseconds) }
            let channel = random.next() % 3 == 0 ? random.next() % 200 : random.next() % 4
            switch random.next() % 20 {
            case 0: run("subscribe c\(channel)")
            case 1: run("unsubscribe c\(channel)")
            case 2: run("spublish c\(channel) x")
            default: run("publish c\(channel) \(String(repeating: "m", count: Int(random.next() % 90)))")
            }
            if step % 300 == 299 {
                machines.append(try copy(machines[0]))
                if machines.count > 3 { machines.remove(at: 1) }
            }
            if step % 50 == 0 {
                let digests = machines.map { $0.machine.digest() }
                #expect(digests.allSatisfy { $0 == digests[0] }, "after \(step) steps")
            }
        }
        machines[0].checkInvariants()
    }

    /// A node's own report of its delivery progress overrides other nodes' estimates, and progress never decreases.
    @Test func deliveryProgressIsTrackedPerIncarnation() {
        let machine = LogDriver()
        machine.call("publish a 0")
        let execution = machine.machine.execution
        Array("reader".utf8).withView { execution.indexes.namedSubscribers.setName($0, of: client(7), execution) }
        let start = execution.indexes.namedSubscribers.progress[NodeID(1)]?.sequence ?? .max
        #expect(start <= execution.changes)
        for number in 1...5 { machine.call("publish a \(number)") }
        execution.indexes.namedSubscribers.nodeDelivered(NodeID(1), Incarnation(2), start + 4, execution)
        execution.indexes.namedSubscribers.nodeDelivered(NodeID(2), Incarnation(1), start + 4, execution)
        #expect(
            execution.indexes.namedSubscribers.progress[NodeID(1)]?.sequence == start
                && execution.indexes.namedSubscribers.progress.count == 1)
        execution.indexes.namedSubscribers.nodeDelivered(NodeID(1), Incarnation(1), start + 3, execution)
        execution.indexes.namedSubscribers.nodeDelivered(NodeID(1), Incarnation(1), start + 2, execution)
        execution.indexes.namedSubscribers.nodeUnreachable(NodeID(1), Incarnation(1), after: start + 5, execution)
        expectEqual(execution.indexes.namedSubscribers.progress[NodeID(1)]?.sequence, start + 3)
        execution.indexes.namedSubscribers.nodeReachable(NodeID(1), execution)
        expectEqual(execution.indexes.namedSubscribers.progress[NodeID(1)]?.sequence, start + 3)
        execution.indexes.namedSubscribers.clientsDisconnected(of: NodeID(1), before: Incarnation(2), execution)
        #expect(execution.indexes.namedSubscribers.progress.isEmpty)
    }

    /// An unreachable node may still be running. Its client is sent the messages that the previous connection missed, and so is
    /// the next connection.
    @Test func clientOfAnUnreachableNodeIsSentMissedMessages() {
        let machine = LogDriver()
        machine.call("publish a 0")
        let execution = machine.machine.execution
        func listen(_ client: ClientReference) {
            Array("reader".utf8).withView { execution.indexes.namedSubscribers.setName($0, of: client, execution) }
            Array("a".utf8).withView { #expect(execution.addSubscription(.channel, $0, client)) }
        }
        let (first, second) = (client(7), client(owner: 2, 8))
        listen(first)
        let last = execution.changes
        machine.call("publish a 1")
        listen(second)
        execution.indexes.namedSubscribers.nodeUnreachable(NodeID(2), Incarnation(1), after: last, execution)
        machine.takeDeliveries()
        machine.settings = LocalSettings(owner: NodeID(2), incarnation: Incarnation(1))
        execution.indexes.namedSubscribers.clientDisconnected(first, after: last, execution)
        let messages: Int = execution.deliveries.list.count { if case .message = $0 { true } else { false } }
        #expect(execution.indexes.namedSubscribers.departureCount == 1 && messages == 1)
    }

    /// A client reconnects before its old node notices, and disconnects again while that node is unreachable. The next connection
    /// resumes from the first connection's position, not from where the second one started.
    @Test func resumeUsesThePositionOfTheUnreachableConnection() {
        let machine = LogDriver()
        machine.call("publish a 0")
        let execution = machine.machine.execution
        func comeBack(_ client: ClientReference) -> UInt64? {
            Array("reader".utf8).withView { execution.indexes.namedSubscribers.setName($0, of: client, execution) }
            return Array("a".utf8).withView {
                #expect(execution.addSubscription(.channel, $0, client))
                return execution.resumeSubscription(.channel, $0, client)?.after
            }
        }
        #expect(comeBack(client(7)) == nil)
        let last = execution.changes
        machine.call("publish a 1")
        #expect(comeBack(client(owner: 2, 8)) == nil)
        execution.setAbsent(NodeID(1), true)
        execution.indexes.namedSubscribers.clientDisconnected(client(owner: 2, 8), after: execution.changes, execution)
        execution.indexes.namedSubscribers.clientDisconnected(client(7), after: last, execution)
        expectEqual(comeBack(client(owner: 3, 9)), last)
    }

    /// Subscriber names, disconnects and unreachable incarnations survive a reload, and expire in time.
    @Test func resumeStateSurvivesAReload() throws {
        let machine = LogDriver()
        let execution = machine.machine.execution
        machine.call("publish a 0")
        for connection in [UInt64(7), 8] {
            Array("reader\(connection)".utf8).withView {
                execution.indexes.namedSubscribers.setName($0, of: client(connection), execution)
            }
            Array("a".utf8).withView { #expect(execution.addSubscription(.channel, $0, client(connection))) }
        }
        machine.machine.clientDisconnected(client(7), after: execution.changes)
        execution.indexes.namedSubscribers.nodeUnreachable(NodeID(1), Incarnation(1), after: execution.changes, execution)
        machine.call("publish a 1")
        let copy = try copy(machine)
        let other = copy.machine.execution
        #expect(
            other.indexes.namedSubscribers.departureCount == 1
                && other.indexes.namedSubscribers.name(of: client(8)) == Array("reader8".utf8))
        expectEqual(
            other.indexes.namedSubscribers.progress[NodeID(1)]?.sequence,
            execution.indexes.namedSubscribers.progress[NodeID(1)]?.sequence)
        expectEqual(copy.machine.digest(), machine.machine.digest())
        for one in [machine, copy] {
            one.advance(milliseconds: 3_601_000)
            expectEqual(one.machine.execution.indexes.namedSubscribers.departureCount, 0)
        }
        expectEqual(copy.machine.digest(), machine.machine.digest())
    }
}
