import Base
import Database
import Testing

@testable import Simulator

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
