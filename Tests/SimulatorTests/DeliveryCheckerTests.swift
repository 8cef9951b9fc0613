import Base
import Database
import Testing

@testable import Simulator

@Suite struct DeliveryCheckerTests {
    private static let now = Instant(nanoseconds: 1_000)

    private func delivery(link: Int, generation: UInt64 = 1) -> DeliveryChecker.Delivery {
        DeliveryChecker.Delivery(link: link, machine: 0, generation: generation, at: DeliveryCheckerTests.now)
    }

    /// The violation after `body`, if these elements remain in the final state.
    private func verified(there: [Int] = [], _ body: (inout DeliveryChecker, [Int]) -> Void) -> Violation.Kind? {
        var record = DeliveryChecker(name: "work", places: 3)
        let numbers = record.beginPush(2, .list, at: DeliveryCheckerTests.now)
        record.put(numbers)
        body(&record, numbers)
        var remains = DeliveryChecker.Remains()
        remains.add(there)
        return violation { () throws(Violation) in try record.verify(remains) }
    }

    @Test func elementIsDeliveredOnceOrRemains() {
        #expect(verified(there: [1]) { $0.deliver($1[0], delivery(link: 1)) } == nil)
        #expect(verified(there: [0, 1]) { _, _ in } == nil)
        #expect(verified(there: [0]) { _, _ in } == .exactlyOnce)
        #expect(verified(there: [0, 0, 1]) { _, _ in } == .exactlyOnce)
        #expect(verified(there: [0, 1]) { $0.deliver($1[0], delivery(link: 1)) } == .exactlyOnce)
    }

    @Test func redeliveryIsAllowedOnlyAfterACrashWithAPendingDelivery() {
        func twice(_ isOpen: Bool, generation: UInt64 = 1) -> Violation.Kind? {
            verified(there: [1]) { record, numbers in
                record.deliver(numbers[0], delivery(link: 1))
                record.incarnationEnds(machine: 0, generation: generation) { _ in isOpen }
                record.deliver(numbers[0], delivery(link: 2, generation: 2))
            }
        }
        #expect(twice(true) == nil)
        #expect(twice(false) == .exactlyOnce)
        #expect(twice(true, generation: 7) == .exactlyOnce)
    }

    @Test func elementPoppedInItsOwnTransactionMustNotAppear() {
        #expect(verified(there: [1]) { record, numbers in record.without([numbers[0]]) } == nil)
        #expect(verified(there: [0, 1]) { record, numbers in record.without([numbers[0]]) } == .exactlyOnce)
        #expect(
            verified(there: [1]) { record, numbers in
                record.without([numbers[0]])
                record.deliver(numbers[0], delivery(link: 1))
            } == .exactlyOnce)
    }

    @Test func streamEntryIsDeliveredOrPending() {
        func verified(pending: [Reply], given: Bool) -> Violation.Kind? {
            var record = DeliveryChecker(name: "work", places: 4)
            let numbers = record.beginPush(2, .stream, at: DeliveryCheckerTests.now)
            record.put(numbers)
            if given { record.deliver(numbers[0], delivery(link: 1)) }
            let entries = (0...1).map { Reply.array([.text("5-\($0)"), .array([.text(record.word(numbers[$0])), .text("1")])]) }
            var remains = DeliveryChecker.Remains()
            remains.add(entries, pending: pending) { record.elements(in: $0) }
            return violation { () throws(Violation) in try record.verify(remains) }
        }
        let second = Reply.array([.text("5-1"), .text("c1")])
        #expect(verified(pending: [], given: false) == nil)
        #expect(verified(pending: [second], given: true) == nil)
        #expect(verified(pending: [second], given: false) == .exactlyOnce)
    }

    @Test func clientServedOutOfOrderIsDetected() {
        func client(_ connection: UInt64) -> ClientReference {
            ClientReference(owner: NodeID(1), incarnation: Incarnation(1), connection: connection)
        }
        var order = WaitingOrder(machines: 1)
        func overtakers(_ index: UInt64, _ line: [UInt64], away: [UInt64] = []) -> [ClientReference] {
            order.look(0, generation: 1, appliedIndex: LogIndex(index), [line.map(client)]) { away.map(client).contains($0) }.map(
                \.client)
        }
        #expect(overtakers(1, [1, 2, 3]) == [])
        #expect(overtakers(2, [2, 3]) == [])
        #expect(overtakers(3, [2, 4]) == [client(3)])
        // Across several entries, a node may have been absent in between.
        #expect(overtakers(5, [2, 5, 6]) == [])
        // A client whose node is absent is skipped and gets no element.
        #expect(overtakers(6, [2, 6], away: [5]) == [])
        #expect(overtakers(7, [2]) == [client(6)])
        // A client that also blocks on another key may have been served from that key.
        var lines = WaitingOrder(machines: 1)
        let before = [[client(1), client(2)], [client(2)]]
        #expect(lines.look(0, generation: 1, appliedIndex: LogIndex(1), before) { _ in false }.isEmpty)
        #expect(lines.look(0, generation: 1, appliedIndex: LogIndex(2), [[client(1)], []]) { _ in false }.isEmpty)
    }
}

@Suite struct SubscriptionCheckerTests {
    /// Five messages, sent at 10, 20, …, and answered 5 later.
    private func verify(
        _ got: [Int], since: UInt64, log: [Int] = [0, 1, 2, 3, 4], _ end: (inout SubscriptionChecker, Int) -> Void
    )
        throws -> Bool
    {
        var record = SubscriptionChecker(name: "n", channels: 1)
        for number in 1...5 as ClosedRange<UInt64> {
            record.published(record.publishing(at: Instant(nanoseconds: number * 10)), at: Instant(nanoseconds: number * 10 + 5))
        }
        let subscription = record.begin(0, connection: 1, at: Instant(nanoseconds: since))
        for number in got { try record.receive(subscription, bytes(record.word(number))) }
        end(&record, subscription)
        return try record.verify(0, log: bytes(log.map { record.word($0) + ";" }.joined())) == nil
    }

    @Test func subscriberGetsAllMessagesInOrder() throws {
        #expect(try verify([2, 3, 4], since: 25) { _, _ in })
        #expect(try verify([1, 2, 3, 4], since: 25) { _, _ in })
        #expect(try verify([2, 3, 4, 1], since: 25, log: [0, 2, 3, 4, 1]) { _, _ in })
        // The remaining messages are still in flight.
        #expect(try !verify([2, 3], since: 25) { _, _ in })
        #expect(try !verify([], since: 25) { _, _ in })
        #expect(try verify([2, 3], since: 25) { $0.lost($1) })
        #expect(try verify([2, 3], since: 25) { $0.left($1, askedAt: Instant(nanoseconds: 46)) })
    }

    @Test func missingOrReorderedMessagesAreDetected() {
        #expect(throws: Violation.self) { try verify([3, 4], since: 25) { _, _ in } }
        #expect(throws: Violation.self) { try verify([2, 4], since: 25) { $0.lost($1) } }
        #expect(throws: Violation.self) { try verify([2, 3, 3], since: 25) { $0.lost($1) } }
        #expect(throws: Violation.self) { try verify([3, 2], since: 25, log: [0, 1, 2, 3]) { $0.lost($1) } }
        #expect(throws: Violation.self) { try verify([2], since: 25) { $0.left($1, askedAt: Instant(nanoseconds: 46)) } }
    }
}
