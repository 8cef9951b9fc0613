import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What ACL LOAD means for connected clients. As in Redis 7.4, only deleted users and subscribers that lose a channel are closed.
@Suite struct LoadedUsersTests {
    private static let names: [String] = ["same", "changed", "off", "deleted"]
    private static let file: String = """
        user default on nopass ~* &* +@all
        user same on >x ~* &* +@all
        user changed on >other ~b* &b +@all -incr
        user off off ~* &* +@all
        user new on >x ~b* +get
        """

    private func start(shards: Int) throws -> MiniCluster {
        func configure(_ options: inout NodeOptions) {
            try? options.access.begin(withUsers: [], path: "users.acl", commands: .standard)
        }
        let cluster: MiniCluster =
            try shards == 1 ? MiniCluster(3, configure: configure) : .serving(shards: shards, configure: configure)
        _ = cluster.elect()
        cluster.skip(milliseconds: 600)
        for name in Self.names { expectEqual(ShardedClient(cluster)("ACL SETUSER \(name) on >x ~* &* +@all"), "+OK") }
        return cluster
    }

    private func load(by admin: ShardedClient) -> String {
        admin("ACL LOAD")
        let outcome: UsersFileJob.Outcome = .read(Array(Self.file.utf8))
        admin.machine.node?.handle(.usersFile(admin.id, outcome), now: admin.cluster.now, into: &admin.machine.effects)
        return admin()
    }

    @Test(arguments: [1, 2], [0, 1]) func onlyAffectedClientsAreClosed(shards: Int, node: Int) throws {
        let cluster: MiniCluster = try start(shards: shards)
        func client(_ user: String, _ commands: String...) -> (String...) -> String {
            let client: (String...) -> String = cluster.client(on: node)
            expectEqual(client("AUTH \(user) x"), "+OK")
            for command in commands { _ = client(command) }
            return client
        }
        let idle: [(String...) -> String] = Self.names.map { client($0) }
        let subscribers: [(String...) -> String] = [
            "SUBSCRIBE b", "SSUBSCRIBE b", "SUBSCRIBE c", "SSUBSCRIBE a", "PSUBSCRIBE b*",
        ]
        .map { client("changed", $0) }
        let blocked: [(String...) -> String] = [client("same", "BLPOP a 0"), client("changed", "BLPOP {a}2 0")]
        let open: [(String...) -> String] = ["same", "changed"].map { client($0, "MULTI", "INCR b") }
        expectEqual(load(by: ShardedClient(cluster)), "+OK")
        expectLines(idle.map { $0("GET a") }, "$-1", "-NOPERM …", "$-1", "closed")
        expectEqual(subscribers.map { $0() }, ["", "", "closed", "closed", "closed"])
        expectEqual(ShardedClient(cluster)("RPUSH a job", "RPUSH {a}2 job"), ":1 :1")
        expectLines(blocked.map { $0() }, "*2 a job", "-NOPERM …")
        expectLines(open.map { $0("EXEC") }, "*1 :1", "…NOPERM …")
    }

    @Test(arguments: [1, 2], ["same", "deleted"]) func theCallerGetsItsReply(shards: Int, user: String) throws {
        let admin: ShardedClient = ShardedClient(try start(shards: shards), on: 1)
        admin("AUTH \(user) x")
        expectEqual(load(by: admin), "+OK")
        expectEqual(admin.machine.closed.contains(admin.id.rawValue), user == "deleted")
    }

    @Test(arguments: ["2", "1"]) func aShardThatTheNodeHasNotCheckedRenewsTheIDs(checked: String) throws {
        let cluster: MiniCluster = try start(shards: 2)
        let before: UInt64? = cluster.machines[0].node?.machine.users[name: Array("same".utf8)]?.id
        let codes: [[UInt8]] = [[InternalCommand.changeSetting.rawValue], [InternalCommand.usersLoaded.rawValue]]
        cluster.machines[0].sharding.endpoints.own.propose(words: codes + [Array(Self.file.utf8), Array(checked.utf8)])
        cluster.run(milliseconds: 20)
        let ids: [UInt64?] = cluster.machines.map { $0.node?.machine.users[name: Array("same".utf8)]?.id }
        expectEqual(ids[0], ids[1])
        expectEqual(ids[0] == before, checked == "2")
        expectEqual(cluster.call("ACL USERS", on: 1), "*5 changed default new off same")
    }
}
