import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// `kvd --reset-users` and `--reset-user`.
@Suite struct UserResetTests {
    /// The password in the ACL file of each node that starts with the option.
    private final class Flags {
        var passwords: [NodeID: String] = [:]
        /// The user for `--reset-user`; nil for `--reset-users`.
        var name: String?

        func configure(_ options: inout NodeOptions) {
            guard let password = passwords[options.id] else { return }
            let text: [UInt8] = Array("user \(name ?? "default") on >\(password) ~* &* +@all".utf8)
            try? options.access.begin(withUsers: text, path: "users", commands: .standard)
            if let name {
                _ = options.access.requestReset(of: name, commands: .standard)
            } else {
                _ = options.access.requestReset()
            }
        }
    }

    private let flags: Flags = Flags()

    private func lockedOut(shards: Int = 1) throws -> MiniCluster {
        let cluster: MiniCluster =
            shards == 1
            ? try MiniCluster(3, configure: flags.configure) : try .serving(shards: shards, nodes: 3, configure: flags.configure)
        cluster.skip(milliseconds: 3_000)
        expectEqual(ShardedClient(cluster)("SET b kept"), "+OK")
        expectEqual(ShardedClient(cluster)("CONFIG SET requirepass lost"), "+OK")
        cluster.confirmsLogins = true
        return cluster
    }

    private func restart(_ cluster: MiniCluster, _ indexes: Int..., with password: String?) throws {
        for index in indexes {
            flags.passwords[cluster.machines[index].id] = password
            cluster.crash(index)
            try cluster.start(cluster.machines[index])
        }
        cluster.skip(milliseconds: 5_000)
    }

    private func accepts(_ cluster: MiniCluster, _ password: String, on index: Int = 0) -> Bool {
        let client: ShardedClient = ShardedClient(cluster, on: index)
        let first: String = client("AUTH \(password)", "GET b")
        cluster.skip(milliseconds: 500)
        return (first + client()).hasSuffix("kept")
    }

    private func logs(_ cluster: MiniCluster, _ text: String) -> [Int] {
        cluster.machines.map { machine in machine.lines.count { $0.contains(text) } }
    }

    @Test func onlyAQuorumWithTheSameUsersResetsThem() throws {
        let cluster: MiniCluster = try lockedOut()
        try restart(cluster, 0, with: "new")
        try restart(cluster, 1, with: "other")
        expectEqual(["lost", "new", "other"].map { accepts(cluster, $0) }, [true, false, false])
        expectEqual(logs(cluster, "has had no effect yet"), [1, 1, 0])
        try restart(cluster, 2, with: "new")
        expectEqual(["lost", "new"].map { accepts(cluster, $0, on: 1) }, [false, true])
        expectEqual(logs(cluster, "audit: all users replaced by --reset-users of nodes 1, 3"), [1, 1, 1])
    }

    @Test(arguments: [(1, "default"), (2, "default"), (2, "rescue")])
    func resettingOneUserKeepsTheOthersAndTheirConnections(shards: Int, name: String) throws {
        let cluster = try lockedOut(shards: shards)
        let last = cluster.machines.count - 1
        expectEqual(ShardedClient(cluster)("AUTH lost", "ACL SETUSER app on >word ~* +get"), "+OK +OK")
        let app = ShardedClient(cluster, on: last)
        expectEqual(app("AUTH app word", "GET b"), "+OK kept")
        flags.name = name
        try restart(cluster, 0, with: "new")
        #expect(!accepts(cluster, "\(name) new"))
        try restart(cluster, 1, with: "new")
        expectEqual(app("GET b"), "kept")
        for index in [0, last] {
            let logins = ["\(name) new", "app word", "default lost"]
            expectEqual(logins.map { accepts(cluster, $0, on: index) }, [true, true, name != "default"])
        }
        let users = cluster.machines.map { $0.node?.machine.users.all.map { "\($0.id) \($0.line)" } }
        #expect(users.allSatisfy { $0 == users[0] })
        expectEqual(logs(cluster, "audit: user \"\(name)\" replaced by --reset-user of nodes 1, 2").prefix(3), [1, 1, 1])
    }

    @Test func requestsForOneUserAndForAllDoNotAddUp() throws {
        let cluster = try lockedOut()
        try restart(cluster, 0, with: "new")
        flags.name = "default"
        try restart(cluster, 1, with: "new")
        expectEqual(["lost", "new"].map { accepts(cluster, $0) }, [true, false])
    }

    @Test(
        arguments: [
            ("user app on >a", "app", nil), ("user app on >a", "default", "has no line"),
            ("user app on >a", "other", "has no line"),
            ("user app off >a", "app", "must be 'on'"), ("user app on", "app", "must be 'on'"),
        ] as [(String, String, String?)])
    func theFileMustLetTheOneUserLogIn(file: String, name: String, problem: String?) throws {
        var access = AccessOptions()
        try access.begin(withUsers: Array(file.utf8), path: "users", commands: .standard)
        let found = access.requestReset(of: name, commands: .standard)
        if let problem {
            #expect(found?.contains(problem) == true && !access.resetsUsers)
        } else {
            #expect(found == nil && access.firstUsers?.standard.allowsLogin == false)
        }
    }

    @Test func theFileOfOneNodeGivesNoAccessToItsSnapshots() throws {
        let cluster: MiniCluster = try lockedOut()
        cluster.crash(1)
        cluster.crash(2)
        try restart(cluster, 0, with: "new")
        let client: ShardedClient = ShardedClient(cluster)
        let first: String = client("AUTH new", "KV.SNAPSHOT LIST")
        cluster.skip(milliseconds: 1_000)
        let replies: String = first + client()
        #expect(!replies.contains("*"), "\(replies)")
    }

    @Test func aRequestEndsWithItsProcess() throws {
        let cluster: MiniCluster = try lockedOut()
        try restart(cluster, 0, with: "new")
        try restart(cluster, 0, with: nil)
        try restart(cluster, 1, with: "new")
        expectEqual(accepts(cluster, "lost"), true)
    }

    @Test func theOptionWorksAgainOnlyAfterAStartWithoutIt() throws {
        let cluster: MiniCluster = try lockedOut()
        try restart(cluster, 0, 1, 2, with: "first")
        try restart(cluster, 0, 1, 2, with: "second")
        expectEqual(["first", "second"].map { accepts(cluster, $0) }, [true, false])
        try restart(cluster, 0, 1, 2, with: nil)
        try restart(cluster, 0, 1, with: "second")
        expectEqual(["first", "second"].map { accepts(cluster, $0) }, [false, true])
    }

    @Test func shardZeroResetsTheUsersOfAllShards() throws {
        let cluster: MiniCluster = try lockedOut(shards: 2)
        try restart(cluster, 3, 4, with: "other")
        expectEqual(logs(cluster, "counts only on the nodes of shard 0"), [0, 0, 0, 1, 1, 0])
        expectEqual(accepts(cluster, "lost", on: 3), true)
        try restart(cluster, 0, 1, with: "new")
        expectEqual([0, 3, 5].map { accepts(cluster, "new", on: $0) }, [true, true, true])
    }

    @Test(arguments: ["user admin on >secret +@all", "user default off", "user default on"])
    func aFileThatOpensOrLocksTheClusterIsRefused(text: String) throws {
        var access: AccessOptions = AccessOptions()
        _ = try access.begin(withFile: Array(text.utf8), path: "users", commands: .standard)
        expectEqual([access.requestReset() != nil, access.resetsUsers], [true, false])
    }
}
