import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The addresses that nodes give out for themselves and for each other.
@Suite struct AddressTests {
    /// Node N listens for clients on port 7000 of `host`, and its peers know it as nodeN:7101.
    private func start(on host: String = "0.0.0.0", _ configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws
        -> MiniCluster
    {
        let cluster: MiniCluster = try MiniCluster(3) { options in
            options.server.clientAddress = host.replacing("N", with: "\(options.id)")
            options.server.clientPort = 7000
            for index in options.members.indices { options.members[index].address = "node\(index + 1):7101" }
            configure(&options)
        }
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 1000)
        return cluster
    }

    /// The addresses of nodes 1 to 3 for a client that reached node 1 at `local`.
    private func addresses(_ cluster: MiniCluster, local: String = "172.17.0.2:7000", on listener: ClientListener = .ordinary)
        throws -> [String?]
    {
        let node: Node = try #require(cluster.machines[0].node)
        let book: AddressBook = AddressBook(context: node.context, transport: ReadOnly(node.components.replication.transport))
        let connection: ClientConnection = ClientConnection(
            id: ConnectionID(1), address: "172.17.0.1:50000", localAddress: local, openedAt: cluster.now.instant, parser: .init())
        return cluster.machines.map { book.address(of: $0.id, on: listener, for: connection)?.text }
    }

    @Test func aNodeThatListensOnANameAnnouncesThatName() throws {
        try expectEqual(addresses(start(on: "dbN.test")), ["db1.test:7000", "db2.test:7000", "db3.test:7000"])
    }

    @Test(arguments: ["0.0.0.0", "::", "*"]) func aNodeOnAllAddressesAnnouncesTheNameThatItsPeersUse(host: String) throws {
        let cluster: MiniCluster = try start(on: host)
        try expectEqual(addresses(cluster), ["node1:7000", "node2:7000", "node3:7000"])
        try expectEqual(addresses(cluster, local: "127.0.0.1:7000")[0], "127.0.0.1:7000")
    }

    @Test func announcedAddressesArePassedOnUnchanged() throws {
        let cluster: MiniCluster = try start { options in
            options.server.listeners = ListenerAddresses(
                cluster: ClientAddress(text: "*:7401"), sentinel: ClientAddress(text: "*:7301"))
            options.server.listeners.announced.client = ClientAddress(text: "127.0.0.1:800\(options.id)")
            options.server.listeners.announced.cluster = ClientAddress(text: "edge.test:840\(options.id)")
        }
        try expectEqual(addresses(cluster), ["127.0.0.1:8001", "127.0.0.1:8002", "127.0.0.1:8003"])
        try expectEqual(addresses(cluster, on: .cluster), ["edge.test:8401", "edge.test:8402", "edge.test:8403"])
        try expectEqual(addresses(cluster, on: .sentinel), ["node1:7301", "node2:7301", "node3:7301"])
        let leader: Int = try #require(cluster.leader) + 1
        for machine in cluster.machines {
            #expect(cluster.ask("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", machine).hasSuffix("\r\n800\(leader)\r\n"))
        }
    }

    @Test(arguments: ["0.0.0.0:6379", "172.17.0.2:6379"]) func aClientOfThePlainPortStaysThere(plain: String) throws {
        let cluster: MiniCluster = try start(on: "dbN.test") { options in
            options.server.plainAddresses = [ClientAddress(text: plain)].compactMap { $0 }
            options.server.listeners.announced.client = ClientAddress(text: "edge.test:800\(options.id)")
        }
        try expectEqual(addresses(cluster, local: "172.17.0.2:6379")[0], "172.17.0.2:6379")
        try expectEqual(addresses(cluster)[0], "edge.test:8001")
    }

    @Test func anAnnouncedPeerAddressAppliesUntilTheNodeStopsAnnouncingIt() throws {
        var announced: ClientAddress? = ClientAddress(text: "moved.test:7109")
        let cluster: MiniCluster = try start { if $0.id == NodeID(3) { $0.server.listeners.announced.peer = announced } }
        for machine in cluster.machines { #expect(cluster.ask("KV.MEMBER LIST", machine).contains("moved.test:7109")) }
        try expectEqual(addresses(cluster)[2], "moved.test:7000")
        announced = nil
        cluster.crash(2)
        try cluster.start(cluster.machines[2])
        cluster.run(milliseconds: 1000)
        for machine in cluster.machines {
            let list: String = cluster.ask("KV.MEMBER LIST", machine)
            #expect(list.contains("node3:7101") && !list.contains("moved.test"))
        }
    }

    @Test func theStartOptionsOverrideTheLoggedAddressOfALaterMember() throws {
        let cluster: MiniCluster = try start { options in
            if options.id.rawValue < 4 { options.laterMembers = [NodeOptions.Member(id: NodeID(4), address: "new.test:7101")] }
        }
        expectEqual(cluster.ask("KV.MEMBER ADD old.test:7101", cluster.machines[try #require(cluster.leader)]), ":4\r\n")
        cluster.run(milliseconds: 200)
        for machine in cluster.machines {
            let list: String = cluster.ask("KV.MEMBER LIST", machine)
            #expect(list.contains("new.test:7101") && !list.contains("old.test"))
        }
    }

    @Test func listenerAddressesSurviveTheWireAndDamagedInput() {
        let text: String =
            "cluster=*:1,sentinel=[::]:2,http=a:3,announced-client=b:4,announced-cluster=c:5,announced-sentinel=d:6,"
            + "announced-http=e:7,announced-peer=[fd00::1]:8,machine=db-1,zone=a"
        expectEqual(Array(text.utf8).withView { ListenerAddresses($0).text }, text)
        for position in 0..<text.utf8.count {
            for byte in ",=:[] \n0".utf8 {
                var bytes: [UInt8] = Array(text.utf8)
                bytes[position] = byte
                let parsed: ListenerAddresses = bytes.withView { ListenerAddresses($0) }
                expectEqual(Array(parsed.text.utf8).withView { ListenerAddresses($0) }, parsed)
            }
        }
    }
}
