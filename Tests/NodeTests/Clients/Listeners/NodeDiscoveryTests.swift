import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Node discovery by Sentinel and Redis Cluster clients.
@Suite struct NodeDiscoveryTests {
    private func start() throws -> MiniCluster {
        let cluster = try MiniCluster(3) { options in
            options.server.clientAddress = "127.0.0.1"
            options.server.clientPort = UInt16(7000 + options.id.rawValue)
            for index in options.members.indices { options.members[index].address = "127.0.0.1:\(7100 + index + 1)" }
        }
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 1000)
        return cluster
    }

    /// The port that `asked` advertises for `machine`. All clients in these tests connect to their own node on port 7000.
    private func port(_ machine: MiniCluster.Machine, from asked: MiniCluster.Machine) -> String {
        machine === asked ? "7000" : "700\(machine.id)"
    }

    private let question = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"
    private func address(_ port: String) -> String { "*2\r\n$9\r\n127.0.0.1\r\n$4\r\n\(port)\r\n" }

    @Test func allNodesReportTheLeaderAsMaster() throws {
        let cluster = try start()
        let leader = cluster.machines[try #require(cluster.leader)]
        for machine in cluster.machines {
            let port = port(leader, from: machine)
            expectEqual(cluster.ask(question, machine), address(port))
            let masters = cluster.ask("SENTINEL MASTERS", machine)
            #expect(masters.contains("$4\r\nname\r\n$8\r\nmymaster\r\n") && masters.contains("$4\r\nport\r\n$4\r\n\(port)\r\n"))
            #expect(masters.contains("$5\r\nflags\r\n$6\r\nmaster\r\n"))
            let replicas = cluster.ask("SENTINEL REPLICAS mymaster", machine)
            for other in cluster.machines where other !== leader {
                #expect(replicas.contains("$4\r\nport\r\n$4\r\n\(self.port(other, from: machine))\r\n"))
            }
            #expect(cluster.ask("SENTINEL SENTINELS mymaster", machine).hasPrefix("*2\r\n"))
            #expect(cluster.ask("SENTINEL CKQUORUM mymaster", machine).hasPrefix("+OK 3 usable Sentinels"))
            let slots = cluster.ask("CLUSTER SLOTS", machine)
            #expect(slots.hasPrefix("*1\r\n*5\r\n:0\r\n:16383\r\n*4\r\n$9\r\n127.0.0.1\r\n:\(port)\r\n$40\r\n"))
            let nodes = cluster.ask("CLUSTER NODES", machine).split(separator: "\n")
            expectEqual(nodes.filter { $0.contains("master - ") && $0.hasSuffix("connected 0-16383") }.count, 1)
            expectEqual(nodes.filter { $0.contains("slave ") }.count, 2)
            #expect(cluster.ask("CLUSTER INFO", machine).contains("cluster_state:ok\r\n"))
            #expect(cluster.ask("CLUSTER LINKS", machine).hasPrefix("*2\r\n"))
            expectEqual(cluster.ask("CLUSTER COUNTKEYSINSLOT 0", machine), ":0\r\n")
        }
    }

    /// Until a new leader is elected, each node reports itself, because it is known to be alive.
    @Test func aCrashedNodeIsNeverReportedAsMaster() throws {
        let cluster = try start()
        let dead = try #require(cluster.leader)
        let machines = cluster.machines.filter { $0 !== cluster.machines[dead] }
        let listener = cluster.connect(machines[0])
        cluster.send("SUBSCRIBE +switch-master\r\nPSUBSCRIBE +*\r\n", listener, machines[0])
        cluster.run(milliseconds: 50)
        _ = cluster.take(listener, machines[0])
        cluster.crash(dead)
        cluster.run(milliseconds: 5)
        for machine in machines {
            expectEqual(cluster.ask(question, machine, milliseconds: 2), address("7000"))
            #expect(cluster.ask("CLUSTER SLOTS", machine, milliseconds: 2).contains("*4\r\n$9\r\n127.0.0.1\r\n:7000\r\n"))
        }
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 100)
        let leader = cluster.machines[try #require(cluster.leader)]
        for machine in machines { expectEqual(cluster.ask(question, machine), address(port(leader, from: machine))) }
        let text =
            "mymaster 127.0.0.1 \(port(cluster.machines[dead], from: machines[0])) 127.0.0.1 \(port(leader, from: machines[0]))"
        let heard = cluster.take(listener, machines[0])
        #expect(heard.hasPrefix("*3\r\n$7\r\nmessage\r\n$14\r\n+switch-master\r\n"))
        expectEqual(heard.components(separatedBy: text).count, 3, "once for the channel, once for the pattern")
    }

    @Test func aNodeWithoutAQuorumReportsNoMaster() throws {
        let cluster = try start()
        let alone = cluster.machines[0]
        cluster.silent = [0]
        cluster.run(milliseconds: 8000)
        expectEqual(cluster.ask(question, alone), "*-1\r\n")
        #expect(cluster.ask("SENTINEL MASTERS", alone).contains("master,s_down,o_down"))
        #expect(cluster.ask("SENTINEL CKQUORUM mymaster", alone).hasPrefix("-NOQUORUM 1 usable"))
        #expect(cluster.ask("CLUSTER SLOTS", alone).hasPrefix("-CLUSTERDOWN"))
        #expect(cluster.ask("CLUSTER INFO", alone).contains("cluster_state:fail\r\n"))
    }

    @Test func sentinelMasterNamesAreConfigurable() throws {
        let cluster = try start()
        let machine = cluster.machines[1]
        #expect(
            cluster.ask("SENTINEL MASTER orders", machine).hasPrefix(
                "-ERR No such master with that name: this cluster is known as mymaster"))
        expectEqual(cluster.ask("CONFIG SET sentinel-master-names \"orders stock\"", machine), "+OK\r\n")
        #expect(cluster.ask("CONFIG GET sentinel-master-names", cluster.machines[0]).hasSuffix("$12\r\norders stock\r\n"))
        #expect(cluster.ask("SENTINEL MASTERS", cluster.machines[2]).hasPrefix("*2\r\n"))
        #expect(cluster.ask("SENTINEL MASTER orders", machine).hasPrefix("*"))
        #expect(cluster.ask(question, machine).hasPrefix("-ERR No such master"))
        #expect(cluster.ask("CONFIG SET sentinel-master-names \"\"", machine).hasPrefix("-ERR sentinel-master-names has 1 to 16"))
    }

    /// StackExchange.Redis and Redis Insight send all these probes on one connection. If a probe succeeded, they would treat the
    /// node only as a Sentinel or only as a Cluster node.
    @Test func theReportedServerModeIsConsistentPerConnection() throws {
        let cluster = try start()
        let machine = cluster.machines[0]
        let client = cluster.connect(machine)
        func call(_ text: String, _ client: ConnectionID) -> String {
            cluster.send(text + "\r\n", client, machine)
            cluster.run(milliseconds: 10)
            return cluster.take(client, machine)
        }
        #expect(call("INFO server", client).contains("redis_mode:standalone\r\n"))
        #expect(call("SENTINEL MASTERS", client).hasPrefix("-ERR unknown command 'SENTINEL'"))
        for command in ["CLUSTER NODES", "CLUSTER INFO"] {
            #expect(call(command, client).hasPrefix("-ERR This instance has cluster support disabled"))
        }
        #expect(call("CLUSTER SLOTS", client).hasPrefix("*1\r\n"), "Cluster clients send CLUSTER SLOTS on any connection")
        expectEqual(call("SELECT 1", client), "+OK\r\n")
        #expect(call("CLUSTER SLOTS", client).hasPrefix("-ERR This instance has cluster support disabled"))
        #expect(!call("INFO everything", client).contains("# Sentinel"))
        let other = cluster.connect(machine)
        #expect(call("SENTINEL MYID", other).hasPrefix("$40\r\n"))
        #expect(call("INFO server", other).contains("redis_mode:sentinel\r\n"))
        #expect(call("INFO sentinel", other).contains("master0:name=mymaster,status=ok,address=127.0.0.1:700"))
        #expect(call("SENTINEL MASTERS", other).hasPrefix("*1\r\n"))
    }
}
