import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The reads that arrive with a login share its read index (docs/internals/access.md).
@Suite struct LoginReadTests {
    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster(3)
        cluster.confirmsLogins = true
        leader = cluster.elect()
        cluster.run(milliseconds: 60)
        _ = cluster.ask("ACL SETUSER app on >old ~a* +@all\r\nSET a 1", cluster.machines[leader])
    }

    private func requests(_ machine: MiniCluster.Machine) -> UInt64 { machine.node?.context.statistics.readRequests ?? 0 }

    private func replies(_ client: ConnectionID, _ machine: MiniCluster.Machine, milliseconds: Int = 20) -> String {
        cluster.run(milliseconds: milliseconds)
        return cluster.take(client, machine).split(separator: "\r\n").joined(separator: " ")
    }

    @Test(arguments: [0, 1]) func aNewConnectionNeedsOneReadIndex(offset: Int) {
        let machine: MiniCluster.Machine = cluster.machines[(leader + offset) % 3]
        let rows: KeyValuePairs<String, String> = [
            "GET a": "$1 1", "AUTH app old\r\nGET a\r\nPING\r\nMGET a ab": "+OK $1 1 +PONG *2 $1 1 $-1",
            "AUTH app old\r\nGET ab\r\nSET ab 2\r\nGET ab\r\nDEL ab": "+OK $-1 +OK $1 2 :1",
        ]
        for (input, expected) in rows {
            let (client, before): (ConnectionID, UInt64) = (cluster.connect(machine), requests(machine))
            cluster.send(input + "\r\n", client, machine)
            expectEqual(replies(client, machine), expected)
            expectEqual(requests(machine) - before, 1, "\(input)")
        }
    }

    @Test func readsOfOtherClientsInTheSameTurnGetTheirOwnIndex() {
        let machine: MiniCluster.Machine = cluster.machines[leader]
        let (old, new): (ConnectionID, ConnectionID) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("AUTH app old\r\n", old, machine)
        expectEqual(replies(old, machine), "+OK")
        // The first command of each connection waits for the first request, and only the new connection may use it again.
        let before: UInt64 = requests(machine)
        for client in [old, new] { cluster.send("AUTH app old\r\nGET a\r\n", client, machine) }
        expectEqual([replies(old, machine), replies(new, machine)], ["+OK $1 1", "+OK $1 1"])
        expectEqual(requests(machine) - before, 2)
    }

    @Test func aReadThatArrivesAfterTheRequestNeedsAnotherIndex() {
        let machine: MiniCluster.Machine = cluster.machines[leader]
        let (client, before): (ConnectionID, UInt64) = (cluster.connect(machine), requests(machine))
        cluster.send("AUTH app old\r\n", client, machine)
        cluster.runAlone(leader) { $0.context.statistics.readRequests > before }
        cluster.send("GET a\r\n", client, machine)
        expectEqual(replies(client, machine), "+OK $1 1")
        expectEqual(requests(machine) - before, 2)
    }

    @Test(arguments: [("resetpass >new", "-WRONGPASS"), ("resetkeys", "+OK -NOPERM"), ("on", "+OK $1 2")])
    func aLaggingNodeSeesWhatWasAcknowledged(rules: String, expected: String) {
        let lagging: Int = (leader + 1) % 3
        let machine: MiniCluster.Machine = cluster.machines[lagging]
        cluster.paused = [lagging]
        expectEqual(cluster.ask("SET a 2\r\nACL SETUSER app \(rules)", cluster.machines[leader]), "+OK\r\n+OK\r\n")
        let client: ConnectionID = cluster.connect(machine)
        cluster.send("AUTH app old\r\nGET a\r\n", client, machine)
        cluster.paused = []
        let found: String = replies(client, machine, milliseconds: 200)
        #expect(found.hasPrefix(expected), "\(found)")
    }
}
