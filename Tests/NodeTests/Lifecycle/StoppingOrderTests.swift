import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct StoppingOrderTests: ClientSuite {
    let bench: Bench

    /// A subscription that began after the end would outlive it, and would skip the messages in between.
    @Test func theIncarnationEndsAfterTheLastFragmentOfACommand() throws {
        let node = try Self { $0.limits.unfragmentedBytesMax = 100 }
        let connection = node.client()
        node.send("*2;$9;SUBSCRIBE;$200;\(filler(200))", connection)
        node.parts.shutdown.begin()
        node.parts.shutdown.afterProposing()
        node.parts.clients.large.proposeFragments()
        node.parts.shutdown.afterProposing()
        node.applyProposals()
        expectEqual(node.bench.takeOutput(of: connection), "[subscribe \(filler(200)) :1]")
        expectEqual(node.parts.clients.subscribers.isSubscribed(connection), false)
    }
}
