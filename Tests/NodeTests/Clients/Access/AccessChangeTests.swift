import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What a change of the users, or the lack of them, means for a node's clients.
@Suite struct AccessChangeTests {
    private let long: String = "*11\r\n$3\r\nDEL" + String(repeating: "\r\n$1\r\nk", count: 10)

    @Test func onlyAClientThatStillNeedsThePasswordMustKeepItsCommandsSmall() throws {
        let console = try Console()
        let refusal: String = "-ERR Protocol error: unauthenticated multibulk length (closed)"
        console.cluster.confirmsLogins = true
        console.expect(
            """
            2> =>
            CONFIG SET requirepass secret => +OK
            2> GET k => -NOAUTH …
            2> \(long) => \(refusal)
            3> AUTH secret => +OK
            3> \(long) => :0
            3> RESET => +RESET
            3> \(long) => \(refusal)
            4> =>
            CONFIG SET requirepass '' => +OK
            4> \(long) => :0
            """)
    }

    @Test func aRevokedExecEndsItsTransaction() throws {
        try Console().expect(
            """
            ACL SETUSER default -exec => +OK
            MULTI\r\nINCR n\r\nEXEC => +OK +QUEUED -EXECABORT …NOPERM …
            DISCARD\r\nGET n => -ERR DISCARD without MULTI nil
            """)
    }

    @Test func dryRunNamesWhatTheUserLacks() throws {
        try Console().expect(
            """
            ACL SETUSER u +get +publish ~k &c => +OK
            ACL DRYRUN u GET k => +OK
            ACL DRYRUN u GET x => User u has no permissions to access the 'x' key
            ACL DRYRUN u PUBLISH x m => User u has no permissions to access the 'x' channel
            ACL DRYRUN u CONFIG GET x => User u has no permissions to run the 'config|get' command
            """)
    }

    @Test(arguments: [("yes", "-DENIED …"), ("no", "$-1")]) func protectedModeAppliesAfterAStartFromAStateFile(
        mode: String, reply: String
    ) throws {
        let console = try Console { $0.access.protectsNewCluster = mode == "no" }
        let cluster: MiniCluster = console.cluster
        expectEqual(ShardedClient(cluster, to: .unix)("CONFIG SET protected-mode \(mode)", "SAVE"), "+OK +OK")
        cluster.crash(0)
        try cluster.start(console.machine)
        cluster.confirmsLogins = true
        expectLines([cluster.call("GET k", on: cluster.elect())], reply)
    }

    @Test func aNewShardServesNoDataUntilItHasReachedTheOthers() throws {
        let cluster = try MiniCluster(1, shards: 2) { $0.noLeaderGrace = .milliseconds(300) }
        cluster.crash(1)
        cluster.skip(milliseconds: 1_000)
        cluster.confirmsLogins = true
        let client = ShardedClient(cluster)
        expectEqual(client("GET b"), "")
        cluster.skip(milliseconds: 350)
        expectLines([client()], "-LOADING a new shard serves clients once it has reached all other shards; …")
        try cluster.start(cluster.machines[1])
        cluster.skip(milliseconds: 2_000)
        expectEqual(client("GET b"), "$-1")
    }

    @Test(arguments: ["SUBSCRIBE b", "SSUBSCRIBE b"]) func aRevokedChannelClosesASubscriberInAnotherShard(command: String) throws
    {
        let cluster: MiniCluster = try .serving(shards: 2)
        let (admin, subscriber) = (cluster.client(on: 0), cluster.client(on: 1))
        expectEqual(admin("ACL SETUSER u on nopass &* +@all"), "+OK")
        expectLines([subscriber("AUTH u x", command)], "+OK *3 … b :1")
        for change in ["other", "u -get", "u resetchannels &b"] {
            expectEqual([admin("ACL SETUSER \(change)"), subscriber()], ["+OK", ""])
        }
        expectEqual([admin("ACL SETUSER u resetchannels"), subscriber()], ["+OK", "closed"])
        expectEqual(cluster.machines.map { $0.lines.count { $0.hasPrefix("audit") } }, [5, 0])
    }

    @Test func aclLoadReplacesTheUsersOfAllShards() throws {
        let cluster: MiniCluster = try .serving(shards: 2) {
            try? $0.access.begin(withUsers: [], path: "users.acl", commands: .standard)
        }
        let admin = ShardedClient(cluster)
        expectEqual(admin("ACL SETUSER old", "ACL LOAD"), "+OK")
        let file: [UInt8] = Array("user default on nopass +@all\nuser new".utf8)
        admin.machine.node?.handle(.usersFile(admin.id, .read(file)), now: cluster.now, into: &admin.machine.effects)
        expectEqual(admin(), "+OK")
        for index in 0..<2 { expectEqual(cluster.call("ACL USERS", on: index), "*2 default new") }
    }
}
