import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// HTTP requests on the client port are rejected, together with any commands that they contain.
@Suite struct HTTPRequestFilterTests {
    private func start() throws -> (MiniCluster, MiniCluster.Machine, ConnectionID) {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        return (cluster, cluster.machines[0], cluster.connect(cluster.machines[0]))
    }

    private func call(_ text: String, _ client: ConnectionID, _ cluster: MiniCluster) -> [String] {
        cluster.send(text, client, cluster.machines[0])
        cluster.run(milliseconds: 5)
        return cluster.take(client, cluster.machines[0]).components(separatedBy: "\r\n").dropLast()
    }

    // MARK: web pages

    /// A browser sends the whole request in one write. None of it is executed.
    @Test(
        .long,
        arguments: [
            "POST / HTTP/1.1\r\nHost: localhost:7001\r\nContent-Length: 12\r\n\r\nSET n 1\r\n",
            "GET /n HTTP/1.1\r\nHost: localhost:7001\r\n\r\nSET n 1\r\n", "SET n HTTP/1.1\r\nhost: localhost:7001\r\n\r\n",
            "*1\r\n$4\r\nPOST\r\n*3\r\n$3\r\nSET\r\n$1\r\nn\r\n$1\r\n1\r\n",
            "PUT /n HTTP/1.1\r\nAccept: */*\r\nHost: a\r\n\r\nSET n 1\r\n",
        ])
    func aWebPageCannotWrite(_ request: String) throws {
        let (cluster, machine, client) = try start()
        expectEqual(call(request, client, cluster), [])
        expectEqual(machine.closed, [client.rawValue])
        expectEqual(call("GET n\r\n", cluster.connect(machine), cluster), ["$-1"])
        expectEqual(machine.lines.filter { $0.contains("sends HTTP") }.count, 1)
        // Further requests are counted, and logged at most once a minute.
        for _ in 0..<3 { _ = call(request, cluster.connect(machine), cluster) }
        expectEqual(machine.lines.filter { $0.contains("sends HTTP") }.count, 1)
        cluster.run(milliseconds: 60_000)
        _ = call(request, cluster.connect(machine), cluster)
        expectEqual(machine.lines.filter { $0.contains("sends HTTP") }.last?.contains("(5 such connections"), true)
    }

    @Test func aFragmentedRequestIsClosedAtItsHostHeader() throws {
        let (cluster, machine, client) = try start()
        expectEqual(call("GET / HTTP/1.1\r\n", client, cluster), ["-ERR wrong number of arguments for 'get' command"])
        expectEqual(call("Host: localhost\r\nSET n 1\r\n", client, cluster), [])
        expectEqual(machine.closed, [client.rawValue])
        expectEqual(call("GET n\r\n", cluster.connect(machine), cluster), ["$-1"])
    }

    /// A value may contain any bytes, even after an inline command.
    @Test func anHTTPRequestCanBeStoredAsAValue() throws {
        let (cluster, machine, client) = try start()
        let value = "POST / HTTP/1.1\r\nHost: a\r\n"
        let set = "*3\r\n$3\r\nSET\r\n$1\r\nn\r\n$\(value.utf8.count)\r\n\(value)\r\n"
        expectEqual(call("PING\r\n" + set + "STRLEN n\r\n", client, cluster), ["+PONG", "+OK", ":\(value.utf8.count)"])
        #expect(machine.closed.isEmpty)
    }
}
