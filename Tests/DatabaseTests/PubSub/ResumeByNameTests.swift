import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Which messages a named subscriber is sent when it takes over from a connection on another node.
@Suite struct ResumeByNameTests {
    private let driver: LogDriver = LogDriver()

    /// Subscribes a client named `n`, and returns the messages that it is sent if it is on node 1.
    @discardableResult private func subscribe(_ client: UInt64, _ command: String = "subscribe c") -> [String] {
        driver.takeDeliveries()
        driver.tell(.subscriberNamed, node: client / 100 + 1, words: [Wire().u64(client).bytes, [0x6E]])
        driver.run(command, client: client)
        return received()
    }

    private func received() -> [String] { driver.takeDeliveries().map { String($0.split(separator: " ").last ?? "") } }

    /// Returns the last message's sequence number.
    @discardableResult private func publish(_ messages: String...) -> UInt64 {
        for message in messages { driver.run("publish c \(message)") }
        driver.takeDeliveries()
        return driver.machine.changes
    }

    /// Contact counts as lost for ten seconds, or while the node is absent, and until the node returns.
    @Test(
        arguments: [(9999, "", true), (10_000, "", false), (10_000, "absent", true), (0, "returned", false)]
            as [(Int64, String, Bool)])
    func aSuccessorResumesFromTheLastReportOfAnUnreachableNode(elapsed: Int64, event: String, resumes: Bool) {
        subscribe(101)
        driver.tell(.subscribersCaughtUp, node: 2, publish("1"))
        driver.tell(.contactLost, 2, 1, publish("2", "3"))
        // A further report does not restart the ten seconds.
        driver.advance(milliseconds: elapsed / 2)
        driver.tell(.contactLost, 2, 1, .max)
        if event == "absent" { driver.tell(.nodeAbsent, 2, 1, 3, 0) }
        if event == "returned" { driver.tell(.nodeReturned, node: 2) }
        driver.advance(milliseconds: elapsed - elapsed / 2)
        expectEqual(subscribe(2), resumes ? ["2", "3"] : [])
        #expect(subscribe(3).isEmpty, "a client of this name is connected")
    }

    @Test(arguments: [InternalCommand.clientDisconnected, .contactLost, .nodeRemoved])
    func aSuccessorThatCameFirstGetsTheMessagesInBetweenOnce(news: InternalCommand) {
        subscribe(101)
        let seen: UInt64 = publish("1")
        driver.tell(.subscribersCaughtUp, node: 2, seen)
        publish("2", "3")
        #expect(subscribe(2).isEmpty)
        publish("4")
        let numbers: [UInt64] = news == .contactLost ? [2, 1, .max] : news == .nodeRemoved ? [2] : [101, seen]
        driver.tell(news, node: news == .clientDisconnected ? 2 : 1, words: numbers.map { Wire().u64($0).bytes })
        expectEqual(received(), ["2", "3"])
        driver.tell(.incarnationEnds, node: 2)
        #expect(received().isEmpty && driver.execution.indexes.namedSubscribers.departureCount == 0)
    }

    @Test(arguments: [false, true]) func aReplayThatWasNotReceivedIsRepeated(wasReceived: Bool) throws {
        subscribe(101)
        driver.tell(.clientDisconnected, node: 2, 101, publish("1"))
        let before: UInt64 = publish("2")
        subscribe(201)
        let after: UInt64 = publish("3")
        try driver.reload()
        driver.tell(.clientDisconnected, node: 3, 201, wasReceived ? after : before)
        publish("4")
        expectEqual(subscribe(2), wasReceived ? ["4"] : ["2", "3", "4"])
    }

    @Test func aPatternResumesAllItsChannelsInOrderAndReportsOneGap() {
        driver.run("kv.set-parameter pubsub-history-messages 2")
        subscribe(101, "psubscribe c*")
        driver.tell(.clientDisconnected, node: 2, 101, .max)
        for command in ["publish c2 1", "publish c1 2", "spublish c1 s", "publish d x", "publish c2 3", "publish c2 4"] {
            driver.run(command)
        }
        driver.tell(.subscriberNamed, words: [Wire().u64(2).bytes, [0x6E]])
        driver.run("psubscribe c*", client: 2)
        expectEqual(
            driver.takeDeliveries(),
            ["message __kv__:gap 0 c*", "pmessage c* c1 2", "pmessage c* c2 3", "pmessage c* c2 4"].map { "to [2]: \($0)" })
    }

    /// Without progress reports, as in the state of an older release, the last second of messages is uncertain.
    @Test func theHistoryFindsTheStartOfAnInterval() {
        func start(_ milliseconds: Int64) -> UInt64 { driver.execution.pubSub.history.sequence(before: milliseconds, or: 999) }
        expectEqual(start(0), 999)
        let sequences: [UInt64] = (0..<7).map { _ in
            driver.advance(milliseconds: 500)
            return publish("m")
        }
        expectEqual([0, 499, 500, 1000, 2999, 9000].map(start), [6, 6, 5, 4, 1, 0].map { sequences[$0] - 1 })
    }

    /// Trimmed messages and revived channels leave entries in the history's queues, which are compacted now and then.
    @Test func theOldestMessageIsFoundAfterMuchChurn() throws {
        driver.run("kv.set-parameter pubsub-history-messages 1 pubsub-history-seconds 1")
        driver.run("publish old m")
        driver.run(["eval", "for i = 1, 1100 do redis.call('publish', 'busy', i) end", "0"])
        for round in 0..<40 {
            driver.advance(milliseconds: 1001)
            driver.run(["eval", "for i = 1, 30 do redis.call('publish', i, 'm') end", "0"])
            #expect(
                driver.execution.pubSub.history.messageCount == 30 && driver.execution.pubSub.history.emptyChannelCount == 2,
                "\(round)")
        }
        var history: MessageHistory = driver.execution.pubSub.history
        expectEqual((0..<3).map { _ in history.evictOldestEmpty()?.name.text }, ["old", "busy", nil])
    }
}
