import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// MONITOR shows the commands of a connection in the order in which they execute.
@Suite struct MonitorOrderTests {
    private static let write = "EVAL \"redis.call('set', 'a', 1)\" 0"
    private static let read = "EVAL_RO \"redis.call('get', 'a')\" 0"

    @Test(arguments: [
        (["MULTI", "SET a 1", "EXEC", "DEL a"], "MULTI SET exec DEL"),
        (["MULTI", "GET a", "EXEC", "EXISTS a"], "MULTI GET exec EXISTS"),
        (["MULTI", "SET a 1", "EXEC", "MULTI", "DEL a", "EXEC", "PING"], "MULTI SET exec MULTI DEL exec PING"),
        ([write, "DEL a"], "EVAL set DEL"),
        (["KV.ONCE id " + write, "DEL a"], "KV.ONCE set DEL"),
        ([read, "EXISTS a"], "EVAL_RO get EXISTS"),
        (["MULTI", write, "DEL a", write, "EXEC"], "MULTI EVAL set DEL EVAL set exec"),
    ])
    func aPipelineIsShownInOrder(pipeline: [String], names: String) throws {
        let cluster = try MiniCluster(1)
        _ = cluster.elect()
        let machine = cluster.machines[0]
        let (monitor, client) = (cluster.connect(machine), cluster.connect(machine))
        for (text, connection) in [("MONITOR", monitor), (pipeline.joined(separator: "\r\n"), client)] {
            cluster.send(text + "\r\n", connection, machine)
            cluster.run(milliseconds: 10)
        }
        let lines = cluster.take(monitor, machine).components(separatedBy: "\r\n").dropFirst().dropLast()
        expectEqual(lines.map { $0.components(separatedBy: "\"")[1] }.joined(separator: " "), names)
    }
}
