import Base
import Consensus
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Each test begins in the pause after a message to four subscribers, while the log has an entry that is not applied.
@Suite struct MessageBatchTests {
    private static let message: String = "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n"

    private let bench: Bench
    private let all: [ClientConnection]
    private var clients: ClientComponents { bench.components.clients }

    init() throws {
        bench = try Bench { options in
            options.limits.batchedSubscribersMin = 3
            options.limits.pausePerSubscriber = .microseconds(500)
        }
        all = (1...4).map(bench.connect)
        bench.joinCluster()
        bench.commit()
        expectEqual(publish(), [1, 2, 3, 4])
    }

    private func push(to connection: ClientConnection) {
        Array(Self.message.utf8).withView { clients.subscribers.push($0, to: connection.id.rawValue) }
    }

    private func publish(to count: Int = 4) -> [UInt64] {
        for connection in all.prefix(count) { push(to: connection) }
        return endTurn()
    }

    /// Returns the connections whose output the driver has sent.
    private func endTurn() -> [UInt64] {
        clients.messageBatches.finishTurn()
        clients.gate.finishTurn()
        clients.table.finishTurn()
        let sent: [UInt64] = bench.context.effects.clientOutput.map(\.rawValue)
        for connection in all where sent.contains(connection.id.rawValue) { connection.output.consume(connection.output.count) }
        bench.context.effects.removeAll()
        return sent
    }

    @Test func messagesWaitUntilThePauseEnds() {
        expectEqual(clients.messageBatches.deadline, bench.context.now.instant)
        expectEqual(publish(), [])
        expectEqual(clients.messageBatches.deadline, bench.context.now.instant + .milliseconds(2))
        bench.pass(milliseconds: 1)
        expectEqual(publish(), [])
        expectEqual(all[0].output.view.text, Self.message + Self.message)
        bench.pass(milliseconds: 1)
        expectEqual(endTurn(), [1, 2, 3, 4])
        expectEqual(endTurn(), [])
        expectEqual(clients.messageBatches.deadline, .never)
        expectEqual(clients.messageBatches.leak, nil)
    }

    @Test func messageAfterThePauseDoesNotWait() {
        expectEqual(endTurn(), [])
        bench.pass(milliseconds: 2)
        expectEqual(publish(), [1, 2, 3, 4])
    }

    @Test func messagesWaitOnlyWhileTheLogMayBringMore() {
        expectEqual(publish(), [])
        bench.components.applier.applyCommitted()
        expectEqual(endTurn(), [1, 2, 3, 4])
    }

    @Test func fewSubscribersDoNotWait() { expectEqual(publish(to: 2), [1, 2]) }

    @Test func repliesAndInvalidationsDoNotWait() {
        expectEqual(publish(), [])
        all[0].writer.ok()
        clients.table.didReply(all[0])
        Array(Self.message.utf8).withView { clients.subscribers.pushInvalidation($0, to: all[2]) }
        expectEqual(endTurn(), [1, 3])
    }

    @Test func closingSubscriberGetsItsMessages() {
        expectEqual(publish(), [])
        clients.table.close(all[0], .afterOutput)
        expectEqual(endTurn(), [1, 2, 3, 4])
    }

    @Test func messagesDoNotWaitIfMemoryIsShort() {
        expectEqual(publish(), [])
        let charge: MemoryCharge = MemoryCharge(to: bench.context.account, bytes: 1 << 20)
        bench.context.account.limitBytes = 1 << 20
        withExtendedLifetime(charge) { expectEqual(endTurn(), [1, 2, 3, 4]) }
    }

    @Test func waitingMessagesDoNotReachTheOutputLimit() throws {
        let position: Int = try #require(bench.context.configuration.position("client-output-buffer-limit"))
        bench.context.configuration.set("normal 0 0 0 slave 0 0 0 pubsub 400 0 0", at: position)
        expectEqual(endTurn(), [])
        bench.pass(milliseconds: 2)
        expectEqual((0..<20).map { _ in publish().count }, (0..<20).map { $0 % 2 == 0 ? 4 : 0 })
        expectEqual(bench.context.statistics.clientsClosedForOutputLimit, 0)
    }

    @Test func strictSnapshotHoldsWaitingMessages() {
        expectEqual(publish(), [])
        clients.gate.hold()
        bench.pass(milliseconds: 2)
        expectEqual(endTurn(), [])
        clients.gate.release()
        expectEqual(endTurn(), [1, 2, 3, 4])
    }
}

@Suite struct MessageBatchFailoverTests {
    @Test func namedSubscriberGetsTheMessagesThatWaitedOnAFailedNode() throws {
        let cluster: MiniCluster = try MiniCluster(3) { options in
            options.limits.batchedSubscribersMin = 1
            options.limits.pausePerSubscriber = .milliseconds(5)
        }
        let leader: Int = cluster.elect()
        cluster.skip(milliseconds: 1_000)
        let (subscriber, publisher) = (ShardedClient(cluster, on: leader), ShardedClient(cluster, on: leader))
        expectEqual(subscriber("CLIENT SETNAME n", "SUBSCRIBE c"), "+OK *3 subscribe c :1")
        func publish(_ text: String) {
            cluster.send("PUBLISH c \(text)\r\n", publisher.id, publisher.machine)
            cluster.settle()
        }
        publish("1")
        // The second message is applied while the third is being written.
        cluster.holds = { _, _ in true }
        publish("2")
        publish("3")
        let second: LogIndex = try #require(publisher.machine.node?.raft.commitIndex.next)
        cluster.holds = { machine, _ in machine.node?.raft.lastIndex ?? .zero > second }
        cluster.settle()
        expectEqual(cluster.takeLines(publisher.id, publisher.machine), [":1", ":1"])
        expectEqual(cluster.takeLines(subscriber.id, subscriber.machine), ["*3", "message", "c", "1"])
        cluster.crash(leader)
        cluster.holds = { _, _ in false }
        let next: ShardedClient = ShardedClient(cluster, on: cluster.elect())
        cluster.skip(milliseconds: 500)
        #expect(next("CLIENT SETNAME n", "SUBSCRIBE c").contains("*3 message c 2 *3 message c 3"))
    }
}
