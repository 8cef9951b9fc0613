import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// ROLE and INFO replication. Client libraries use them to choose a node for writes, and connect to the listed addresses.
@Suite struct ReplicationInfoTests {
    private func start(listen: @escaping (NodeID) -> String = { _ in "127.0.0.1" }) throws -> MiniCluster {
        let cluster = try MiniCluster(3) { options in
            options.server.clientAddress = listen(options.id)
            options.server.clientPort = UInt16(7000 + options.id.rawValue)
            for index in options.members.indices { options.members[index].address = "127.0.0.1:\(7100 + index + 1)" }
        }
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 100)
        return cluster
    }

    private func call(_ text: String, _ machine: MiniCluster.Machine, _ cluster: MiniCluster) -> String {
        let client = cluster.connect(machine)
        cluster.send(text + "\r\n", client, machine)
        cluster.run(milliseconds: 5)
        return cluster.take(client, machine)
    }

    @Test func everyNodeAcceptsWritesAndReportsRoleMaster() throws {
        let cluster = try start()
        for machine in cluster.machines {
            expectEqual(call("SET a 1", machine, cluster), "+OK\r\n")
            #expect(call("ROLE", machine, cluster).hasPrefix("*3\r\n$6\r\nmaster\r\n:"))
            #expect(call("INFO replication", machine, cluster).contains("\r\nrole:master\r\nconnected_slaves:2\r\n"))
            #expect(call("HELLO", machine, cluster).contains("$4\r\nrole\r\n$6\r\nmaster\r\n"))
            #expect(call("CONFIG GET slave-read-only", machine, cluster).hasSuffix("$2\r\nno\r\n"))
            #expect(call("CLIENT INFO", machine, cluster).contains(" flags=N "))
        }
        let leads = cluster.machines.map { call("INFO coracle", $0, cluster).contains("\r\nraft_role:leader\r\n") }
        expectEqual(leads.filter { $0 }.count, 1, "raft_role identifies the leader")
    }

    @Test func peersAreListedWithTheirClientAddresses() throws {
        let cluster = try start()
        for machine in cluster.machines {
            let others = [1, 2, 3].filter { $0 != Int(machine.id.rawValue) }
            let role = call("ROLE", machine, cluster)
            let info = call("INFO replication", machine, cluster)
            for (index, other) in others.enumerated() {
                #expect(role.contains("*3\r\n$9\r\n127.0.0.1\r\n$4\r\n700\(other)\r\n$"))
                #expect(info.contains("\r\nslave\(index):ip=127.0.0.1,port=700\(other),state=online"))
            }
        }
        // The leader knows the offsets of its followers.
        let leader = cluster.machines[try #require(cluster.leader)]
        expectEqual(call("INFO replication", leader, cluster).components(separatedBy: ",offset=").count, 3)
        // A crashed node is not listed.
        let gone = try #require(cluster.machines.firstIndex { $0 !== leader })
        cluster.crash(gone)
        cluster.run(milliseconds: 10)
        #expect(call("INFO replication", leader, cluster).contains("connected_slaves:1\r\n"))
        #expect(!call("ROLE", leader, cluster).contains("700\(gone + 1)"))
    }

    @Test func aPeerWithAnUnknownAddressIsNotListed() throws {
        let cluster = try start { $0 == NodeID(3) ? "" : "127.0.0.1" }
        let info = call("INFO replication", cluster.machines[0], cluster)
        #expect(info.contains("connected_slaves:1\r\nslave0:ip=127.0.0.1,port=7002,"))
    }

    /// Each case: the listen host, the peer host, the host that the client connected to, and the expected advertised host.
    @Test(
        arguments: [
            ("10.0.0.2", "10.0.0.2", "10.0.0.1", "10.0.0.2"), ("node-2", "10.0.0.2", "10.0.0.1", "node-2"),
            ("0.0.0.0", "10.0.0.2", "10.0.0.1", "10.0.0.2"), ("::", "node-2", "10.0.0.1", "node-2"),
            ("0.0.0.0", "127.0.0.1", "192.168.0.7", "192.168.0.7"), ("0.0.0.0", "127.0.0.1", "127.0.0.1", "127.0.0.1"),
            ("127.0.0.1", "127.0.0.1", "127.0.0.1", "127.0.0.1"), ("127.0.0.1", "127.0.0.1", "192.168.0.7", nil),
            ("localhost", "10.0.0.2", "10.0.0.1", nil), ("127.0.0.1", "10.0.0.2", "127.0.0.1", nil),
            ("0.0.0.0", "", "10.0.0.1", nil),
        ] as [(String, String, String, String?)])
    func onlyAnAddressReachableByTheClientIsAdvertised(_ listen: String, _ peer: String, _ own: String, _ expected: String?) {
        let address = ClientAddress(host: listen, port: 7001)
        expectEqual(address.reachable(peerHost: peer, ownHost: own), expected.map { ClientAddress(host: $0, port: 7001) })
    }

    @Test func addressesRoundTripAndInvalidOnesAreRejected() {
        for text in ["127.0.0.1:7001", "[::1]:7001", "node-2.internal:1"] { expectEqual(ClientAddress(text: text)?.text, text) }
        for text in ["", "a", ":1", "a:0", "a:70000", "a b:1", "a,port=1:1", String(repeating: "a", count: 300) + ":1"] {
            #expect(ClientAddress(text: text) == nil, "\(text)")
        }
    }
}
