import Base
import Testing

@testable import Node
@testable import TestSupport

@Suite struct BlockedClientsTests {
    @Test func aClientWhoseElementWasRequeuedIsClosedWithoutIt() throws {
        let bench = try Bench()
        let connection = bench.connect()
        connection.proposalsInFlight = 1
        // A node without a delivery lease claims the element first.
        bench.components.blocked.answer(1, ByteView("$3\r\njob\r\n"), delivery: 5)
        #expect(connection.claimed != nil && connection.output.isEmpty && !connection.isClosing)
        bench.components.blocked.claimAnswered(1, isGranted: false)
        #expect(connection.claimed == nil && connection.output.isEmpty && connection.isClosing)
    }
}
