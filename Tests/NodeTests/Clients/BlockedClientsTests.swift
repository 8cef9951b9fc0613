import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct BlockedClientsTests {
    @Test func aClientWhoseElementWasRequeuedIsClosedWithoutIt() throws {
        let bench = try Bench()
        let connection = bench.connect()
        connection.addBlockedRequest()
        // A node without a delivery lease claims the element first.
        bench.components.clients.blocked.answer(1, ByteView("$3\r\njob\r\n"), delivery: 5)
        #expect(connection.deliveries.claimed != nil && connection.output.isEmpty && !connection.isClosing)
        bench.components.clients.blocked.claimAnswered(1, isGranted: false)
        #expect(connection.deliveries.claimed == nil && connection.output.isEmpty && connection.isClosing)
    }
}
