import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Commands whose answer in Redis comes from one process, and here involves other nodes or connections.
@Suite struct CrossNodeClientTests {
    private let cluster: MiniCluster
    private let leader: Int
    private var follower: MiniCluster.Machine { cluster.machines[(leader + 1) % 3] }

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        cluster.run(milliseconds: 1000)
    }

    @Test(arguments: [0, 1]) func waitCountsAllReplicasOnAnyNode(offset: Int) {
        let machine = cluster.machines[(leader + offset) % 3]
        expectEqual(cluster.ask("SET a 1\r\nWAIT 2 0\r\nWAITAOF 1 2 0", machine), "+OK\r\n:2\r\n*2\r\n:1\r\n:2\r\n")
    }

    @Test(arguments: [0, 1, 2]) func waitMakesTheLeaderSendItsDelayedBatch(offset: Int) throws {
        let cluster = try MiniCluster(3) { $0.raft.thriftyDelay = .milliseconds(1000) }
        let machine = cluster.machines[(cluster.elect() + offset) % 3]
        cluster.run(milliseconds: 2000)
        expectEqual(cluster.ask("SET a 1\r\nWAIT 2 0", machine, milliseconds: 2), "+OK\r\n:2\r\n")
    }

    @Test(arguments: [0, 1]) func waitBlocksUntilALaggingNodeHasTheWrite(offset: Int) {
        let machine = cluster.machines[(leader + offset) % 3]
        let lagging = cluster.machines[(leader + 2) % 3]
        cluster.holds = { machine, _ in machine === lagging }
        let (patient, hurried) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("SET a 1\r\nWAIT 2 0\r\nPING\r\n", patient, machine)
        cluster.send("SET b 1\r\nWAIT 2 100\r\n", hurried, machine)
        cluster.run(milliseconds: 90)
        #expect(cluster.take(patient, machine) == "+OK\r\n" && cluster.take(hurried, machine) == "+OK\r\n")
        cluster.run(milliseconds: 200)
        #expect(cluster.take(patient, machine) == "" && cluster.take(hurried, machine) == ":1\r\n")
        #expect(cluster.ask("INFO clients", machine).contains("blocked_clients:1\r\n"))
        #expect(cluster.ask("CLIENT LIST ID \(patient.rawValue)", machine).contains(" flags=b "))
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(patient, machine), ":2\r\n+PONG\r\n")
    }

    @Test func aClientThatClosesDuringWaitFreesItsConnection() {
        let client = cluster.connect(follower)
        cluster.send("WAIT 9 86400000\r\n", client, follower)
        cluster.run(milliseconds: 20)
        cluster.send(String(repeating: "PING\r\n", count: 200_000), client, follower)
        cluster.run(milliseconds: 1)
        #expect(!cluster.unread.contains(client.rawValue), "a close would go unnoticed")
        let other = cluster.connect(follower)
        cluster.send("WAIT 9 86400000\r\n", other, follower)
        follower.node?.handle(.clientInputEnded(other), now: cluster.now, into: &follower.effects)
        cluster.run(milliseconds: 20)
        #expect(follower.closed.contains(other.rawValue))
    }

    @Test func infoCountsSubscribersWatchersAndExpiringHashes() {
        let machine = cluster.machines[(leader + 1) % 3]
        cluster.send("SUBSCRIBE a b\r\n", cluster.connect(machine), machine)
        cluster.send("HSET h f 1 g 1\r\nHEXPIRE h 100 FIELDS 2 f g\r\nWATCH h i\r\n", cluster.connect(machine), machine)
        cluster.run(milliseconds: 20)
        let info = cluster.ask("INFO", machine)
        for field in ["pubsub_clients:1", "watching_clients:1", "total_watched_keys:2", ",subexpiry=1"] {
            #expect(info.contains(field + "\r\n"))
        }
    }

    @Test func everyNodeReportsALiveImport() {
        for (command, value) in [("KV.IMPORT BEGIN 7 0", 1), ("KV.IMPORT END", 0)] {
            _ = cluster.ask(command, cluster.machines[leader], milliseconds: 200)
            for machine in cluster.machines {
                #expect(cluster.ask("INFO coracle", machine).contains("import_active:\(value)\r\n"))
            }
        }
    }

    @Test func waitDoesNotBlockInATransaction() {
        expectEqual(cluster.ask("MULTI\r\nWAIT 9 0\r\nEXEC", follower), "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n")
    }

    @Test func pubsubCountsASubscriptionThatIsStillInFlight() {
        let (subscriber, asker) = (cluster.connect(follower), cluster.connect(follower))
        cluster.send("SUBSCRIBE news\r\n", subscriber, follower)
        cluster.send("PUBSUB NUMSUB news\r\n", asker, follower)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(asker, follower), "*2\r\n$4\r\nnews\r\n:1\r\n")
    }

    @Test func anIsolatedNodeRefusesClusterParametersAndReportsItsOwn() {
        cluster.confirmsLogins = true
        let client = cluster.connect(follower)
        cluster.send("PING\r\n", client, follower)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, follower), "+PONG\r\n")
        cluster.severed = [(0, 1), (0, 2), (1, 2)].filter { [$0.0, $0.1].contains((leader + 1) % 3) }
        for (one, other) in cluster.severed { cluster.disconnect(one, other) }
        expectEqual(cluster.ask("CONFIG SET hash-max-listpack-entries 7", cluster.machines[leader]), "+OK\r\n")
        cluster.send("CONFIG GET timeout\r\nCONFIG GET hash-max-listpack-entries\r\n", client, follower)
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, follower), "*2\r\n$7\r\ntimeout\r\n$1\r\n0\r\n")
        cluster.run(milliseconds: 10_000)
        #expect(cluster.take(client, follower).hasPrefix("-CLUSTERDOWN"))
        cluster.severed = []
        cluster.run(milliseconds: 5000)
        #expect(cluster.ask("CONFIG GET hash-max-listpack-entries", follower).hasSuffix("$1\r\n7\r\n"))
    }

    @Test(arguments: ["CLIENT KILL ID", "CLIENT UNBLOCK", "CLIENT TRACKING ON REDIRECT"])
    func anotherNodesClientIsRefusedWithThatNodesID(command: String) {
        let id = ConnectionID(number: 7, on: NodeID(2)).rawValue
        #expect(cluster.ask("\(command) \(id)", cluster.machines[0]).hasPrefix("-ERR client 200007 is a connection of node 2,"))
        #expect(!cluster.ask("\(command) \(id)", cluster.machines[1]).contains("node 2"))
    }

    @Test func clientIDsIncreaseAndNameTheirNode() {
        let ids = [1, 99_999, 100_000, 5_000_000_000].map { ConnectionID(number: $0, on: NodeID(2)) }
        #expect(ids == ids.sorted() && ids.allSatisfy { $0.wasAssigned(by: NodeID(2)) && !$0.wasAssigned(by: NodeID(3)) })
    }

    @Test func killByAgeSparesYoungerConnections() {
        let old = cluster.connect(follower)
        cluster.run(milliseconds: 2000)
        let young = cluster.connect(follower)
        expectEqual(cluster.ask("CLIENT KILL MAXAGE 2", follower), ":1\r\n")
        #expect(follower.closed.contains(old.rawValue) && !follower.closed.contains(young.rawValue))
    }
}
