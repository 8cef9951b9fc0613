import Base
import Commands
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// A connection to a node of a `MiniCluster`.
private struct Client {
    let cluster: MiniCluster
    let machine: MiniCluster.Machine
    let id: ConnectionID

    init(_ cluster: MiniCluster, _ index: Int, from host: String = "10.9.9.9", as user: String? = nil) {
        self.cluster = cluster
        machine = cluster.machines[index % cluster.machines.count]
        id = cluster.connect(machine, from: host)
        if let user { expectEqual(self("AUTH \(user)"), "+OK") }
    }

    /// Sends commands separated by `;`. Returns the reply lines, joined with spaces.
    @discardableResult
    func callAsFunction(_ commands: String = "", milliseconds: Int = 5) -> String {
        send(commands)
        cluster.run(milliseconds: milliseconds)
        return cluster.take(id, machine).split(separator: "\r\n").joined(separator: " ")
    }

    func send(_ commands: String) {
        for command in commands.split(separator: ";") { cluster.send(command + "\r\n", id, machine) }
    }

    var isClosed: Bool { machine.closed.contains(id.rawValue) }
}

@Suite struct AccessTests {
    private let noAuth = "-NOAUTH Authentication required."
    private let noKey = "-NOPERM No permissions to access a key"

    private func start(_ count: UInt32 = 3, _ configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> (
        MiniCluster, Int
    ) {
        let cluster = try MiniCluster(count, configure: configure)
        cluster.confirmsLogins = true
        let leader = cluster.elect()
        cluster.run(milliseconds: 60)
        return (cluster, leader)
    }

    @Test func getKeysInSlotListsOnlyReadableKeys() throws {
        let (cluster, leader) = try start()
        let admin = Client(cluster, leader)
        admin("MSET a{x} 1 b{x} 1 c{x} 1 d{x} 1; ACL SETUSER u on >p +@all ~b* %W~c* (+get ~d*)", milliseconds: 20)
        // 16287 is the slot of `x`.
        #expect(admin("CLUSTER GETKEYSINSLOT 16287 9").hasPrefix("*4"))
        let user = Client(cluster, leader + 1, as: "u p")
        for count in [1, 9] { expectEqual(user("CLUSTER GETKEYSINSLOT 16287 \(count)"), "*1 $4 b{x}") }
    }

    private func expectOneState(_ cluster: MiniCluster) {
        cluster.run(milliseconds: 120)
        let digests = cluster.machines.compactMap { $0.node?.machine.digest() }
        #expect(digests.allSatisfy { $0 == digests[0] })
    }

    @Test func loginsOfDisconnectedClientsDoNotDelayOthers() throws {
        let (cluster, leader) = try start()
        expectEqual(Client(cluster, leader)("ACL SETUSER app on >new"), "+OK")
        let gone = (0..<30).map { _ in Client(cluster, leader) }
        for client in gone {
            client.send("AUTH app old")
            client.machine.node?.handle(.clientInputEnded(client.id), now: cluster.now, into: &client.machine.effects)
        }
        expectEqual(Client(cluster, leader)("AUTH app new", milliseconds: 300), "+OK")
        #expect(gone.allSatisfy { $0.isClosed })
    }

    @Test func usersSurviveFailoverAndRestartFromAStateFile() throws {
        let (cluster, leader) = try start()
        let admin = Client(cluster, leader + 1)
        expectEqual(admin("ACL SETUSER app on >pw ~a* +@all (+get ~b);CONFIG SET requirepass root"), "+OK +OK")
        let (app, waiter) = (Client(cluster, leader + 2, as: "app pw"), Client(cluster, leader + 2, as: "app pw"))
        expectEqual(waiter("BLPOP aq 0"), "")
        cluster.crash(leader)
        expectEqual(app("SET a 1;SET b 1;GET b", milliseconds: 700), "+OK \(noKey) $-1")
        let list = admin("ACL LIST")
        #expect(admin("SAVE", milliseconds: 100) == "+OK" && !admin.machine.stateFiles.isEmpty)
        cluster.crash((leader + 1) % 3)
        for index in [leader, (leader + 1) % 3] { try cluster.start(cluster.machines[index]) }
        cluster.run(milliseconds: 1500)
        let again = Client(cluster, leader + 1)
        expectEqual(again("GET a;AUTH root;ACL LIST"), "\(noAuth) +OK \(list)")
        // The state file also stores the user of a blocked client.
        expectEqual(again("ACL SETUSER app resetkeys;RPUSH aq x;LLEN aq;RESET;GET a"), "+OK :1 :1 +RESET \(noAuth)")
        expectEqual(waiter(), noKey)
        expectOneState(cluster)
    }

    @Test func noPasswordIsStoredOrShown() throws {
        let (cluster, _) = try start(1)
        let (admin, monitor) = (Client(cluster, 0), Client(cluster, 0))
        monitor("MONITOR")
        admin("CONFIG SET slowlog-log-slower-than 0;SET k visible")
        for command in [
            "ACL SETUSER u on >hush1 >hush2 <hush2", "ACL SETUSER u hush", "ACL SETUSER u (>hush)", "CONFIG SET requirepass hush",
            "CONFIG SET requirepass hush timeout x", "AUTH hush", "HELLO 2 AUTH u hush AUTH default hush", "KV.ONCE 1 AUTH hush",
            "KV.ONCE 2 ACL SETUSER u >hush", "KV.ONCE 3 KV.ONCE 4 AUTH hush", "KV.SET-PARAMETER requirepass hush",
            "MIGRATE h 1 k 0 1 AUTH2 u hush",
            "ACL DRYRUN u AUTH hush",
        ] {
            admin("INCR n;\(command);INCR n;MULTI;\(command);EXEC")
        }
        expectEqual(admin("GET n;SAVE", milliseconds: 100), "$2 26 +OK")
        let stored = admin.machine.disk.files.values.map { String(decoding: $0.filter { $0 > 0 && $0 < 0x80 }, as: UTF8.self) }
            .joined()
        for text in [stored, monitor(), admin("SLOWLOG GET 128;ACL LOG;ACL LIST;CONFIG GET requirepass")] {
            #expect(text.contains("visible") && !text.contains("hush"))
        }
        #expect(Client(cluster, 0)("AUTH u hush1;AUTH u hush2").hasPrefix("+OK -WRONGPASS"))
    }

    @Test func permissionsAreCheckedAtTheCommandsLogPosition() throws {
        let (cluster, leader) = try start { $0.limits.unfragmentedBytesMax = 1024 }
        let admin = Client(cluster, leader)
        admin("ACL SETUSER app on nopass +@all")
        let app = Client(cluster, leader + 1, as: "app x")
        let large = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$3000\r\n" + String(repeating: "x", count: 3000)
        for (command, reply) in [
            ("SET k 1", noKey), (large, noKey), ("GET k", noKey), ("KV.ONCE id SET k 1", noKey),
            ("MULTI;SET k 1;EXEC", "+OK +QUEUED *1 -NOPERM ACLs rules changed"),
            ("MULTI;GET k;EXEC", "+OK +QUEUED *1 -NOPERM ACLs rules changed"),
            ("EVAL \"return redis.call('set','k',1)\" 0", "-ERR ACL failure in script"),
            ("EVAL \"return redis.acl_check_cmd('set','k',1)\" 0", "$-1"),
        ] {
            admin("ACL SETUSER app allkeys")
            // The client's node accepts the command before it has applied the ACL change.
            cluster.paused = [(leader + 1) % 3]
            expectEqual(admin("ACL SETUSER app resetkeys", milliseconds: 30), "+OK")
            app.send(command)
            cluster.paused = []
            #expect(app().hasPrefix(reply), "\(command.prefix(30))")
        }
        #expect(admin("EXISTS k") == ":0" && app("INFO stats").contains("acl_access_denied_key:7"))
        cluster.paused = [(leader + 1) % 3]
        expectEqual(admin("ACL SETUSER app allkeys", milliseconds: 30), "+OK")
        app.send("SET k 1")
        cluster.paused = []
        expectEqual(app(), "+OK")
        expectOneState(cluster)
    }

    @Test func optionsAndWrapperCommandsCannotBypassPermissions() throws {
        let (cluster, _) = try start(1)
        let admin = Client(cluster, 0)
        admin("ACL SETUSER app on nopass ~a ~get ~streams &c +@all -config;SET b hidden")
        let app = Client(cluster, 0, as: "app x")
        for command in [
            "SORT a STORE get STORE b", "GEORADIUS a 0 0 1 m STORE a STORE b",
            "GEORADIUSBYMEMBER a m 1 m STOREDIST a STOREDIST b",
            "XREADGROUP COUNT 1 GROUP streams a STREAMS b >", "KV.ONCE 1 GET b", "CL.THROTTLE b 1 1 1", "KV.SUBSCRIBE d",
            "KV.SET-PARAMETER protected-mode no", "KV.ONCE 1 KV.SET-PARAMETER protected-mode no",
        ] {
            #expect(app(command).hasPrefix("-NOPERM"), "\(command)")
        }
        #expect(app("KV.ONCE 2 SORT a GET b*").contains("denied"))
        let script = "KV.ONCE 3 EVAL \"return redis.call('get','b')\" 0"
        #expect(admin(script) == "$6 hidden" && app(script).hasPrefix("-ERR ACL failure in script"))
    }

    @Test func revokingPermissionsClosesConnectionsOnEveryNode() throws {
        let (cluster, leader) = try start()
        let admin = Client(cluster, leader + 1)
        admin("ACL SETUSER app on nopass &a &b +@all")
        let clients = ["SUBSCRIBE a", "SUBSCRIBE b", "MONITOR"].map { command in
            let client = Client(cluster, leader + 2, as: "app x")
            client(command)
            return client
        }
        admin("ACL SETUSER app resetchannels &a -monitor;PUBLISH b late")
        #expect(clients.map(\.isClosed) == [false, true, true] && clients[1]() == "")
        let near = Client(cluster, leader + 1, as: "app x")
        #expect(admin("CLIENT LIST").contains("user=app"))
        #expect(admin("CLIENT KILL USER app LADDR 127.0.0.1:7000") == ":1" && near.isClosed && !clients[0].isClosed)
        admin("MULTI;ACL DELUSER app;ACL SETUSER app on nopass &* +@all;EXEC")
        #expect(clients[0].isClosed)
    }

    @Test(arguments: [false, true]) func aLaggingNodeDoesNotAdmitClientsByStaleUsers(isEmptied: Bool) throws {
        let (cluster, leader) = try start { $0.access.protectsNewCluster = true }
        let behind = (leader + 1) % 3
        cluster.crash(behind)
        expectEqual(Client(cluster, leader, from: "127.0.0.1")("CONFIG SET requirepass root", milliseconds: 30), "+OK")
        if isEmptied { cluster.machines[behind].disk.files = [:] }
        cluster.silent = [behind]
        try cluster.start(cluster.machines[behind])
        let clients = ["SET k 1", "GET k", "MONITOR", "CONFIG SET requirepass ''", "KV.SNAPSHOT TAKE", "SHUTDOWN"].map {
            command in
            let client = Client(cluster, behind, from: "127.0.0.1")
            client.send(command)
            return client
        }
        let early = Client(cluster, behind, from: "127.0.0.1")
        #expect(early("KV.STATUS", milliseconds: 120).contains("applied-index"))
        cluster.silent = []
        expectEqual(early("GET k", milliseconds: 1500), noAuth)
        for client in clients { expectEqual(client(), noAuth) }
    }

    @Test func withoutALeaderLastKnownUsersCanGetStatusAndTakeSnapshots() throws {
        let (cluster, leader) = try start()
        let admin = Client(cluster, leader)
        admin("CONFIG SET requirepass old")
        cluster.silent = [(leader + 1) % 3]
        expectEqual(admin("CONFIG SET requirepass new", milliseconds: 1700), "+OK")
        expectEqual(Client(cluster, leader + 1)("KV.STATUS;KV.SNAPSHOT TAKE"), "\(noAuth) \(noAuth)")
        let client = Client(cluster, leader + 1, as: "old")
        #expect(client("KV.STATUS").contains("applied-index") && client("KV.SNAPSHOT TAKE CAUSAL").hasPrefix("$"))
        expectEqual(client("SET k 1"), "")
        expectEqual(Client(cluster, leader + 1, as: "old")("KV.SNAPSHOT LOG 1"), "")
        cluster.silent = []
        expectEqual(client(milliseconds: 1500), noAuth)
    }

    @Test func aNewClusterStartsInProtectedMode() throws {
        let (cluster, leader) = try start { $0.access.protectsNewCluster = true }
        let stranger = Client(cluster, leader + 1)
        #expect(stranger("AUTH default x;SET k 1").hasPrefix("-DENIED") && stranger.isClosed)
        let admin = Client(cluster, leader, from: "[::1]")
        expectEqual(admin("EXISTS k;CONFIG SET requirepass root"), ":0 +OK")
        expectEqual(Client(cluster, leader + 1)("PING;AUTH root;PING"), "\(noAuth) +OK +PONG")
        admin("CONFIG SET requirepass '' protected-mode no")
        expectEqual(Client(cluster, leader + 2)("PING"), "+PONG")
    }

    @Test func anExistingClusterStaysOpenAndLogsAWarning() throws {
        let (cluster, _) = try start(1)
        cluster.crash(0)
        cluster.configure = {
            $0.access.protectsNewCluster = true
            $0.server.clientAddress = "0.0.0.0"
        }
        try cluster.start(cluster.machines[0])
        cluster.run(milliseconds: 800)
        let client = Client(cluster, 0)
        #expect(client("KV.STATUS").contains("without a password"))
        #expect(client.machine.lines.contains { $0.contains("without a password") })
        #expect(client("CONFIG SET requirepass root") == "+OK" && !client("KV.STATUS").contains("without a password"))
    }

    @Test func theInitialPasswordAppliesOnlyToTheFirstStart() throws {
        let cluster = try MiniCluster(1) {
            $0.access.begin(withPassword: Array("first".utf8), commands: .standard)
        }
        cluster.confirmsLogins = true
        expectEqual(
            Client(cluster, 0)("SET k 1;AUTH first;CONFIG SET requirepass second", milliseconds: 800), "\(noAuth) +OK +OK")
        cluster.crash(0)
        try cluster.start(cluster.machines[0])
        #expect(Client(cluster, 0)("AUTH second;AUTH first", milliseconds: 800).hasPrefix("+OK -WRONGPASS"))
    }

    @Test func failedLoginsAreThrottledAndUnauthenticatedClientsAreLimited() throws {
        let (cluster, _) = try start(1) { $0.limits.clientAheadBytesMax = 4096 }
        let admin = Client(cluster, 0)
        admin("CONFIG SET requirepass root")
        for _ in 0..<20 { Client(cluster, 0).send("AUTH guess") }
        cluster.run(milliseconds: 200)
        #expect(Client(cluster, 0, from: "10.9.9.8", as: "root")("INFO stats").contains("acl_access_denied_auth:5"))
        #expect(Client(cluster, 0)("*11").contains("unauthenticated multibulk length"))
        let deaf = Client(cluster, 0)
        cluster.deaf = [deaf.id.rawValue]
        deaf(String(repeating: "PING;", count: 200))
        #expect(deaf.isClosed)
    }

    @Test func anACLFileErrorNamesTheLineWithoutQuotingIt() {
        let error = #expect(throws: AccessError.self) {
            try Users(text: ByteView("# ours\nuser a on\nuser b on hush\n"), path: "f", table: .standard)
        }
        expectEqual(error?.description, "f:3: rule 2: Syntax error")
    }

    @Test func aSelectorThatCannotRoundTripIsRejected() {
        #expect(throws: AccessError.self) {
            try Users(text: ByteView("user x on nopass (+get ~f(*))\n"), path: "f", table: .standard)
        }
    }

    /// Accepted rules must parse again from their stored form. Otherwise a state file would fail to load.
    @Test func generatedRulesAreRejectedOrRoundTrip() {
        let pieces = """
            on off nopass reset resetkeys resetchannels clearselectors allkeys ~ %R~ %W~ %R~* %W~* %RW~* % & &* &a ~a * ( ) (+get ~b) | >p <p # \
            + - +@all -@all +@read -@admin +config -config|set +select|0 +debug|x -debug +get| é \0
            """.split(separator: " ").map { Array($0.utf8) }
        var random = RandomGenerator(seed: 1)
        func some(_ most: UInt64) -> Range<UInt64> { 0..<1 + random.next() % most }
        let context = Rules.Context(table: .standard)
        var readAsFiles = 0
        for _ in 0..<400 {
            let words = some(8).map { _ in some(2).flatMap { _ in pieces[Int(random.next() % UInt64(pieces.count))] } }
            var rules = UserRules(context)
            for rule in (try? Rules.grouped(words)) ?? words {
                var changed = rules
                if (try? changed.apply(rule, context)) != nil { rules = changed }
            }
            var again = UserRules(context)
            #expect(throws: Never.self) { for rule in rules.words { try again.apply(rule, context) } }
            expectEqual(again.words, rules.words)
            let line = Array("user u ".utf8) + words.joined(separator: [0x20])
            guard let users = line.withView({ try? Users(text: $0, path: "", table: .standard) }) else { continue }
            expectEqual(users.text.withView { try? Users(text: $0, path: "", table: .standard) }?.text, users.text)
            readAsFiles += 1
        }
        #expect(readAsFiles > 20)
    }
}
