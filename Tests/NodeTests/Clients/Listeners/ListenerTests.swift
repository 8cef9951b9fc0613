import Base
import Database
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The cluster port, the Sentinel port and the Unix socket, and the modes of the ordinary port.
@Suite struct ListenerTests {
    private struct Session {
        let cluster: MiniCluster
        let machine: MiniCluster.Machine
        let id: ConnectionID

        init(_ cluster: MiniCluster, _ machine: MiniCluster.Machine, _ listener: ClientListener, from host: String = "10.9.9.9") {
            (self.cluster, self.machine) = (cluster, machine)
            id = cluster.connect(machine, from: host, to: listener)
        }

        /// Sends commands and returns their replies.
        @discardableResult func callAsFunction(_ commands: String...) -> String {
            cluster.send(commands.map { $0 + "\r\n" }.joined(), id, machine)
            cluster.run(milliseconds: 20)
            return received
        }

        /// The output since the last call, without bulk lengths and with spaces for line ends.
        var received: String {
            cluster.take(id, machine).replacing("\r\n", with: " ").replacing(#/\$[0-9]+ /#, with: "")
        }
    }

    /// Node N has the ordinary port 700N, the cluster port 720N and the Sentinel port 730N.
    private func start(_ configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> (
        cluster: MiniCluster, leader: MiniCluster.Machine, follower: MiniCluster.Machine
    ) {
        let cluster = try MiniCluster(3) { options in
            options.server.clientAddress = "127.0.0.1"
            options.server.clientPort = UInt16(7000 + options.id.rawValue)
            options.server.listeners = ListenerAddresses(
                cluster: ClientAddress(text: "0.0.0.0:720\(options.id)"),
                sentinel: ClientAddress(text: "127.0.0.1:730\(options.id)"))
            for index in options.members.indices { options.members[index].address = "127.0.0.1:\(7100 + index + 1)" }
            configure(&options)
        }
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 1000)
        let leader = try #require(cluster.leader)
        return (cluster, cluster.machines[leader], cluster.machines[(leader + 1) % 3])
    }

    private let disabled = "-ERR This instance has cluster support disabled"

    // MARK: the cluster port

    @Test func theClusterPortIsAlwaysAClusterNode() throws {
        let (cluster, leader, follower) = try start()
        let client = Session(cluster, follower, .cluster)
        expectEqual(client("CONFIG GET cluster-enabled"), "*2 cluster-enabled yes ")
        #expect(client("SENTINEL MASTERS").hasPrefix("-ERR unknown command 'SENTINEL'"))
        let info = client("INFO server cluster sentinel")
        #expect(info.contains("redis_mode:cluster ") && info.contains("cluster_enabled:1 ") && !info.contains("# Sentinel"))
        #expect(info.contains("tcp_port:720\(follower.id) "))
        let nodes = client("CLUSTER NODES")
        for id in 1...3 { #expect(nodes.contains(" 127.0.0.1:720\(id)@710\(id) ")) }
        #expect(client("CLUSTER SLOTS").hasPrefix("*1 *5 :0 :16383 *4 127.0.0.1 :720\(leader.id) "))
        expectEqual(client("SET a 1", "MGET a b"), "+OK *2 1 $-1 ")
        #expect(client("EVAL_RO \"return redis.call('info', 'cluster')\" 0").contains("cluster_enabled:1"))
        #expect(client("RESET", "INFO cluster").contains("cluster_enabled:1"))
        #expect(!Session(cluster, follower, .ordinary)("CLUSTER NODES").contains(":720"), "the ordinary port announces itself")
    }

    @Test func theClusterPortHasOneDatabase() throws {
        let (cluster, _, follower) = try start()
        let client = Session(cluster, follower, .cluster)
        let refusal = "-ERR SELECT is not allowed in cluster mode "
        expectEqual(client("SELECT 0", "SET a 1", "SELECT 1", "GET a"), "+OK +OK " + refusal + "1 ")
        #expect(client("MULTI", "SELECT 1", "EXEC").hasPrefix("+OK " + refusal + "-EXECABORT"))
        expectEqual(client("MOVE a 1"), "-ERR MOVE is not allowed in cluster mode ")
        expectEqual(client("SWAPDB 0 1"), "-ERR SWAPDB is not allowed in cluster mode ")
        expectEqual(client("COPY a a REPLACE db 1"), "-ERR Copying to another database is not allowed in cluster mode ")
        expectEqual(client("COPY a b DB 0", "COPY db 1"), ":1 :0 ")
        expectEqual(Session(cluster, follower, .ordinary)("SELECT 1", "GET a"), "+OK $-1 ")
    }

    @Test func followersAreReplicasOnlyOnTheClusterPort() throws {
        let (cluster, leader, follower) = try start()
        let replica = Session(cluster, follower, .cluster)
        #expect(replica("ROLE").hasPrefix("*5 slave 127.0.0.1 :720\(leader.id) connected :"))
        #expect(replica("HELLO 2").contains(" mode cluster role replica "))
        let info = replica("INFO replication")
        for field in ["role:slave", "connected_slaves:0", "master_port:720\(leader.id)", "master_link_status:up"] {
            #expect(info.contains(" \(field) "))
        }
        let master = Session(cluster, leader, .cluster)
        #expect(master("HELLO 2").contains(" mode cluster role master "))
        #expect(master("ROLE").contains("*3 127.0.0.1 720\(follower.id) "))
        #expect(!master("INFO replication").contains("master_host"))
        #expect(Session(cluster, follower, .ordinary)("ROLE").hasPrefix("*3 master "))
    }

    @Test func theClusterPortCountsOnlyItsOwnNodesSubscribers() throws {
        let (cluster, leader, follower) = try start()
        Session(cluster, leader, .cluster)("SUBSCRIBE both there", "PSUBSCRIBE t*", "SSUBSCRIBE shard")
        Session(cluster, follower, .ordinary)("SUBSCRIBE both")
        let (here, there) = (Session(cluster, follower, .cluster), Session(cluster, leader, .cluster))
        expectEqual(here("SET a 1", "PUBSUB NUMSUB both there", "PUBSUB NUMSUB"), "+OK *4 both :1 there :0 *0 ")
        let queries = "PUBSUB CHANNELS\r\nPUBSUB NUMPAT\r\nPUBSUB SHARDCHANNELS\r\nPUBSUB SHARDNUMSUB shard\r\nPUBSUB CHANNELS t*"
        expectEqual(here(queries), "*1 both :0 *0 *2 shard :0 *0 ")
        expectEqual(there(queries), "*2 both there :1 *1 shard *2 shard :1 *1 there ")
        #expect(here("PUBSUB CHANNELS a b").hasPrefix("-ERR "))
        expectEqual(Session(cluster, follower, .ordinary)("PUBSUB NUMSUB both"), "*2 both :2 ")
        cluster.send("SUBSCRIBE late\r\n", cluster.connect(follower), follower)
        expectEqual(here("PUBSUB NUMSUB late"), "*2 late :1 ", "a SUBSCRIBE that is not applied yet counts")
        #expect(here("SUBSCRIBE a", "PUBSUB NUMPAT").contains("-ERR Can't execute 'pubsub|numpat'"))
    }

    @Test func aNodeWithoutAClusterPortIsNotAnnouncedOnIt() throws {
        let (cluster, _, _) = try start()
        let client = Session(cluster, cluster.machines[0], .cluster)
        #expect(client("CLUSTER NODES").contains(":7203@"))
        let configure = cluster.configure
        cluster.configure = {
            configure(&$0)
            $0.server.listeners = ListenerAddresses()
        }
        cluster.crash(2)
        try cluster.start(cluster.machines[2])
        cluster.run(milliseconds: 2000)
        #expect(Session(cluster, cluster.machines[0], .ordinary)("CLUSTER NODES").contains(":7003@"))
        let nodes = client("CLUSTER NODES")
        #expect(nodes.contains(":7202@") && !nodes.contains("@7103"))
    }

    @Test func listenerAddressesSkipUnknownAndInvalidFields() {
        let text = "later=a:1,cluster=[::1]:7201,sentinel=a b:1,,="
        let listeners = Array(text.utf8).withView { ListenerAddresses($0) }
        expectEqual(listeners.text, "cluster=[::1]:7201")
    }

    // MARK: the Sentinel port

    @Test func theSentinelPortIsOnlyASentinel() throws {
        let (cluster, leader, follower) = try start()
        let client = Session(cluster, follower, .sentinel)
        let info = client("INFO")
        #expect(info.contains("redis_mode:sentinel ") && !info.contains("# Keyspace") && !info.contains("role:"))
        #expect(info.contains("master0:name=mymaster,status=ok,address=127.0.0.1:700\(leader.id),slaves=2,sentinels=3"))
        expectEqual(client("ROLE"), "*2 sentinel *1 mymaster ")
        #expect(client("HELLO 2").hasSuffix(" mode sentinel modules *0 "))
        for machine in cluster.machines {
            let address = Session(cluster, machine, .sentinel)("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")
            expectEqual(address, "*2 127.0.0.1 700\(leader.id) ")
        }
        #expect(client("SENTINEL REPLICAS mymaster").contains(" port 700\(follower.id) "))
        let sentinels = client("SENTINEL SENTINELS mymaster")
        #expect(sentinels.hasPrefix("*2 ") && sentinels.contains(" port 730\(leader.id) ") && !sentinels.contains(" port 700"))
        for command in [
            "GET a", "SET a 1", "PUBLISH +switch-master x", "MULTI", "EVAL return 0", "CLUSTER SLOTS", "CONFIG GET port",
            "MONITOR",
            "SSUBSCRIBE a", "KV.SUBSCRIBE a", "CLIENT UNBLOCK 1", "SELECT 0",
        ] {
            #expect(client(command).contains("on the Sentinel port"), "\(command)")
        }
        #expect(client("RESET", "PING", "SET a 1").hasPrefix("+RESET +PONG -ERR unknown command 'set'"))
        Session(cluster, leader, .ordinary)("ACL SETUSER other on")
        #expect(client("SET a 1").hasPrefix("-ERR unknown command 'set'"), "also after the users have changed")
    }

    @Test func theSentinelPortAcceptsALibrarysUsualHandshake() throws {
        let (cluster, _, follower) = try start()
        let client = Session(cluster, follower, .sentinel)
        client("HELLO 3")
        expectEqual(client("CLIENT TRACKING ON OPTIN", "CLIENT NO-TOUCH ON", "CLIENT REPLY ON"), "+OK +OK +OK ")
        #expect(client("COMMAND LIST FILTERBY PATTERN ping").hasSuffix("1 ping "))
    }

    @Test func sentinelSubscribersGetOnlySentinelEvents() throws {
        let (cluster, old, follower) = try start()
        let (two, three) = (Session(cluster, follower, .sentinel), Session(cluster, follower, .sentinel))
        expectEqual(
            two("SUBSCRIBE +switch-master other", "PING"), "*3 subscribe +switch-master :1 *3 subscribe other :2 *2 pong  ")
        #expect(two("ROLE").hasPrefix("-ERR Can't execute 'role'"))
        #expect(three("HELLO 3 SETNAME named", "PSUBSCRIBE *").hasSuffix(">3 psubscribe * :1 "))
        let data = Session(cluster, follower, .cluster)
        data("SUBSCRIBE +switch-master")
        expectEqual(Session(cluster, old, .ordinary)("PUBLISH other text", "PUBSUB NUMPAT"), ":0 :0 ")
        #expect(two.received == "" && three.received == "")

        cluster.crash(Int(old.id.rawValue) - 1)
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 100)
        let new = try #require(cluster.leader) + 1
        let event = "+switch-master mymaster 127.0.0.1 700\(old.id) 127.0.0.1 700\(new) "
        expectEqual(two.received, "*3 message " + event)
        expectEqual(three.received, ">4 pmessage * " + event)
        expectEqual(data.received, "")
        expectEqual(two("UNSUBSCRIBE", "PING"), "*3 unsubscribe +switch-master :1 *3 unsubscribe other :0 +PONG ")
        expectEqual(three("RESET", "PUNSUBSCRIBE"), "+RESET *3 punsubscribe $-1 :0 ")
    }

    @Test func sentinelSubscriptionsAreBounded() throws {
        let (cluster, _, follower) = try start()
        let client = Session(cluster, follower, .sentinel)
        let refusal = "-ERR a client of the Sentinel port may have 128 subscriptions"
        #expect(client("SUBSCRIBE " + String(repeating: "x", count: 257)).hasPrefix(refusal))
        #expect(client("SUBSCRIBE " + (1...128).map { "c\($0)" }.joined(separator: " ")).hasSuffix("c128 :128 "))
        expectEqual(client("SUBSCRIBE c1"), "*3 subscribe c1 :128 ")
        #expect(client("PSUBSCRIBE c1").hasPrefix(refusal))
    }

    // MARK: access

    @Test func usersApplyOnEveryListener() throws {
        let (cluster, leader, follower) = try start()
        let admin = Session(cluster, leader, .ordinary)
        expectEqual(admin("ACL SETUSER app on >pw +subscribe &+*", "CONFIG SET requirepass secret"), "+OK +OK ")
        for listener in [ClientListener.cluster, .sentinel, .unix] {
            let client = Session(cluster, follower, listener)
            #expect(client("SUBSCRIBE +switch-master").hasPrefix("-NOAUTH"))
            expectEqual(client("AUTH app pw"), "+OK ")
            for command in ["SENTINEL MASTERS", "PUBSUB NUMPAT", "SUBSCRIBE other"] {
                #expect(client(command).hasPrefix("-NOPERM"))
            }
            expectEqual(client("SUBSCRIBE +switch-master"), "*3 subscribe +switch-master :1 ")
            admin("ACL SETUSER app &more")
            #expect(!follower.closed.contains(client.id.rawValue))
            admin("ACL SETUSER app resetchannels")
            #expect(follower.closed.contains(client.id.rawValue))
            admin("ACL SETUSER app &+*")
        }
    }

    @Test func protectedModeAdmitsOnlyLocalClientsOnEveryListener() throws {
        let (cluster, _, follower) = try start { $0.access.protectedMode = true }
        for listener in [ClientListener.cluster, .sentinel] {
            #expect(Session(cluster, follower, listener)("PING").hasPrefix("-DENIED"))
            expectEqual(Session(cluster, follower, listener, from: "127.0.0.1")("PING"), "+PONG ")
        }
        #expect(Session(cluster, follower, .unix, from: "/run/kvd.sock")("CLIENT INFO").contains(" flags=U "))
    }

    // MARK: plain servers

    @Test(arguments: [ClientListener.ordinary, .unix]) func aStandaloneListenerRefusesDiscovery(listener: ClientListener) throws {
        let (cluster, leader, follower) = try start { $0.server.isStandaloneOnly = listener == .ordinary }
        let client = Session(cluster, follower, listener)
        #expect(client("SENTINEL MASTERS").hasPrefix("-ERR unknown command 'SENTINEL'"))
        for command in ["SLOTS", "SHARDS", "NODES", "INFO"] { expectEqual(client("CLUSTER \(command)"), disabled + " ") }
        #expect(!client("INFO sentinel").contains("master0"))
        #expect(client("INFO replication").contains("ip=127.0.0.1,port=700\(leader.id),"))
        #expect(Session(cluster, follower, .cluster)("CLUSTER INFO").contains("cluster_state:ok"))
        #expect(Session(cluster, follower, .sentinel)("SENTINEL MASTERS").hasPrefix("*1 "))
    }

    /// ioredis checks each connection with INFO, and then the cluster with CLUSTER INFO.
    @Test func theOrdinaryPortAnswersClusterQueriesAfterAReadinessCheck() throws {
        let (cluster, _, follower) = try start()
        let client = Session(cluster, follower, .ordinary)
        #expect(client("INFO", "CLUSTER INFO").contains("cluster_state:ok"))
        #expect(client("CLUSTER NODES").contains("myself"))
        // Redis Insight uses ioredis, and probes after that check.
        #expect(client("SENTINEL MASTERS").hasPrefix("-ERR unknown command"))
        #expect(client("CLUSTER INFO").hasPrefix(disabled))
    }

    /// StackExchange.Redis and Redis Insight send these probes, and go by whichever is answered.
    @Test(arguments: ["", "-@dangerous", "-@dangerous +sentinel", "-config", "-sentinel"])
    func theOrdinaryPortIsStandaloneForAProbingClientOfAnyUser(rules: String) throws {
        let (cluster, leader, follower) = try start()
        expectEqual(Session(cluster, leader, .ordinary)("ACL SETUSER probe on >pw ~* +@all \(rules)"), "+OK ")
        let client = Session(cluster, follower, .ordinary)
        client("AUTH probe pw", "CONFIG GET databases")
        #expect(client("SENTINEL MASTERS").hasPrefix("-"))
        client("INFO replication")
        #expect(client("CLUSTER NODES").hasPrefix(disabled))
        let insight = Session(cluster, follower, .ordinary)
        #expect(insight("AUTH probe pw", "INFO", "SENTINEL MASTERS", "CLUSTER INFO").contains(disabled))
        // StackExchange.Redis's command map can leave out CONFIG and SENTINEL.
        #expect(Session(cluster, follower, .ordinary)("AUTH probe pw", "INFO replication", "CLUSTER NODES").contains(disabled))
    }
}
