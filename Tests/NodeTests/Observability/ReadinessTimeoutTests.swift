import Base
import HTTP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ReadinessTimeoutTests {
    /// A deadline that no turn clears would keep the event loop spinning until the disk answers.
    @Test func aProbeTimesOutWhileTheNodeWaitsForItsDisk() throws {
        let console = try Console(nodes: 3)
        console.cluster.silent = [0, 1, 2]
        expectEqual(console.get("/ready"), "")
        console.node.context.lifecycle.awaitedRecords = 1
        console.wait(1000)
        expectEqual(console.machine.answers.values.map(\.status), [.unavailable])
        expectEqual(console.node.components.http.deadline, .never)
    }
}
