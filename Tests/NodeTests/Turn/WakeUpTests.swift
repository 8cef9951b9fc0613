import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A node asks for a turn whenever it has work. Otherwise the work would wait for the next heartbeat.
@Suite struct WakeUpTests {
    private let cluster: MiniCluster
    private let follower: MiniCluster.Machine

    init() throws {
        cluster = try MiniCluster(3)
        follower = cluster.machines[(cluster.elect() + 1) % 3]
        cluster.run(milliseconds: 1000) { follower.node?.machine.clusterVersion == .newest }
    }

    @Test(arguments: ["SAVE", "DEBUG RELOAD"], [("PING", "+PONG\r\n"), ("WAIT 2 0", ":2\r\n")])
    func aPipelineContinuesAfterADeferredReply(first: String, next: (command: String, reply: String)) {
        expectEqual(cluster.ask("SET a \(String(repeating: "v", count: 30_000))", follower), "+OK\r\n")
        let client = cluster.connect(follower)
        cluster.send("\(first)\r\n\(next.command)\r\n", client, follower)
        cluster.run(milliseconds: 1000) { follower.received[client.rawValue] != nil }
        expectEqual(cluster.take(client, follower), "+OK\r\n" + next.reply)
    }

    @Test func aResumedWaitAsksThePeersAtOnce() {
        let client = cluster.connect(follower)
        cluster.send("WAIT 3 10\r\nWAIT 2 0\r\n", client, follower)
        cluster.run(milliseconds: 1000) { follower.received[client.rawValue] != nil }
        expectEqual(cluster.take(client, follower), ":2\r\n:2\r\n")
    }
}
