import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The replies of the commands that act on connections. The texts are those of Redis.
@Suite struct ConnectionTranscriptTests {
    @Test func connectionCommandsCheckTheirArguments() throws {
        try Console().expect(
            #"""
            PING a => a
            PING a b => -ERR wrong number of arguments for 'ping' command
            SELECT x => -ERR value is not an integer or out of range
            SELECT -1 => -ERR DB index is out of range
            SELECT 16 => -ERR DB index is out of range
            CLIENT INFO => … db=0 …
            SELECT 15 => +OK
            CLIENT INFO => … db=15 …
            SELECT 0 => +OK
            ASKING => +OK
            DISCARD => -ERR DISCARD without MULTI
            AUTH a b c => -ERR syntax error
            AUTH a => -ERR AUTH <password> called without any password configured for the default user. …?
            AUTH default a => +OK
            HELLO => [server redis version 7.4.0 proto :2 id :1 mode standalone role master modules []]
            HELLO x => -ERR Protocol version is not an integer or out of range
            HELLO 1 => -NOPROTO unsupported protocol version
            HELLO 4 => -NOPROTO unsupported protocol version
            HELLO 3 SETNAME => -ERR Syntax error in HELLO option 'SETNAME'
            HELLO 3 AUTH default => -ERR Syntax error in HELLO option 'AUTH'
            HELLO 3 SETNAME a b => -ERR Syntax error in HELLO option 'b'
            HELLO 3 SETNAME "a b" => -ERR Client names cannot contain spaces, newlines or special characters.
            HELLO 3 SETNAME a AUTH unknown b => -WRONGPASS invalid username-password pair or user is disabled.
            CLIENT INFO => … name= … resp=2 …
            HELLO 3 AUTH unknown2 b AUTH default b SETNAME auth => {server redis version 7.4.0 proto :3 id :1 … modules []}
            HELLO => {… proto :3 …}
            CLIENT GETNAME => auth
            HELLO 2 SETNAME auth SETNAME b => [… proto :2 …]
            CLIENT GETNAME => b
            SUBSCRIBE c => [subscribe c :1]
            PING => [pong '']
            PING a => [pong a]
            QUIT => +OK (closed)
            2> WAIT x 0 => -ERR value is not an integer or out of range
            2> WAIT 0 x => -ERR timeout is not an integer or out of range
            2> WAIT 0 -1 => -ERR timeout is negative
            2> WAIT 0 0 => :0
            2> WAIT 0 9223372036854775807 => :0
            2> WAITAOF x 0 0 => -ERR value is not an integer or out of range
            2> WAITAOF 0 x 0 => -ERR value is not an integer or out of range
            2> WAITAOF -1 0 0 => -ERR value is out of range, value must between 0 and 1
            2> WAITAOF 2 0 0 => -ERR value is out of range, value must between 0 and 1
            2> WAITAOF 0 -1 0 => -ERR value is out of range, must be positive
            2> WAITAOF 0 0 x => -ERR timeout is not an integer or out of range
            2> WAITAOF 0 0 -1 => -ERR timeout is negative
            2> WAITAOF 0 0 0 => [:1 :0]
            2> WAITAOF 1 0 0 => [:1 :0]
            2> WAITAOF 1 1 7 =>
            wait 6
            2> =>
            wait 1
            2> => [:1 :0]
            """#)
    }

    @Test func resetRestoresTheStateOfANewConnection() throws {
        try Console().expect(
            #"""
            ACL SETUSER alice on >secret ~* &* +@all => +OK
            HELLO 3 AUTH alice secret SETNAME a => {…}
            SELECT 2 => +OK
            WATCH k => +OK
            CLIENT NO-EVICT on => +OK
            CLIENT NO-TOUCH on => +OK
            CLIENT TRACKING on => +OK
            SUBSCRIBE c => >[subscribe c :1]
            2> CLIENT LIST ID 1 => … name=a … flags=PteT db=2 sub=1 … watch=1 … user=alice redir=0 resp=3 …
            CLIENT REPLY off =>
            RESET => +RESET
            CLIENT INFO => … name= … flags=N db=0 sub=0 … watch=0 … user=default redir=-1 resp=2 …
            MONITOR => +OK
            RESET => …+RESET
            2> ECHO a => a
            =>
            CLIENT REPLY skip =>
            RESET =>
            PING => +PONG
            INFO memory => # Memory…
            CLUSTER INFO => -ERR This instance has cluster support disabled for a connection that has asked INFO …
            RESET => +RESET
            CLUSTER INFO => cluster_state:ok…
            CONFIG SET requirepass secret => +OK
            RESET => +RESET
            HELLO 3 => -NOAUTH HELLO must be called with the client already authenticated, …
            GET k => -NOAUTH Authentication required.
            HELLO 3 AUTH default secret => {…}
            """#)
    }

    @Test func clientSettingsCheckTheirArguments() throws {
        try Console().expect(
            #"""
            CLIENT GETNAME => nil
            CLIENT SETNAME !~ => +OK
            CLIENT SETNAME "a b" => -ERR Client names cannot contain spaces, newlines or special characters.
            CLIENT SETNAME "a\x7f" => -ERR Client names cannot contain spaces, newlines or special characters.
            CLIENT GETNAME => !~
            CLIENT SETNAME "" => +OK
            CLIENT GETNAME => nil
            CLIENT SETINFO LIB-NAME library => +OK
            CLIENT SETINFO lib-ver 1.2 => +OK
            CLIENT SETINFO lib-ver "1 3" => -ERR lib-ver cannot contain spaces, newlines or special characters.
            CLIENT SETINFO colour red => -ERR Unrecognized option 'colour'
            CLIENT CAPA redirect => +OK
            CLIENT NO-EVICT on => +OK
            CLIENT NO-EVICT maybe => -ERR syntax error
            CLIENT INFO => id=1 addr=10.9.9.9:1 laddr=127.0.0.1:7000 … flags=e … lib-name=library lib-ver=1.2…
            CLIENT NO-EVICT OFF => +OK
            CLIENT INFO => … flags=N …
            CLIENT REPLY maybe => -ERR syntax error
            CLIENT REPLY off =>
            CLIENT REPLY skip =>
            PING =>
            CLIENT REPLY on => +OK
            CLIENT REPLY skip =>
            CLIENT REPLY on => +OK
            CLIENT PAUSE 10 write x => -ERR syntax error
            CLIENT PAUSE 10 some => -ERR CLIENT PAUSE mode must be WRITE or ALL
            CLIENT PAUSE x => -ERR timeout is not an integer or out of range
            CLIENT PAUSE -1 => -ERR timeout is negative
            CLIENT PAUSE 9223372036855 => -ERR timeout is out of range
            CLIENT PAUSE 0 => +OK
            2> SET k v => +OK
            CLIENT PAUSE 9223372036854 write => +OK
            2> GET k => v
            2> DEL k =>
            INFO clients => …blocked_clients:1…
            CLIENT UNPAUSE => +OK
            2> => :1
            CLIENT PAUSE 10 => +OK
            2> GET k =>
            wait 10
            2> => nil
            """#)
    }

    @Test func clientListSelectsByIDOrType() throws {
        let console = try Console()
        console.ask("SUBSCRIBE c", as: 3)
        for (filter, ids) in [
            ("", [1, 2, 3]), ("ID 1", [1]), ("id 3 2 9", [2, 3]), ("TYPE normal", [1, 2]), ("type PUBSUB", [3]),
            ("TYPE master", []),
            ("TYPE replica", []), ("TYPE slave", []),
        ] {
            let reply: String = console.ask("CLIENT LIST \(filter)")
            let listed: [Int?] = reply == "''" ? [] : reply.split(separator: "\n").map { Int($0.dropFirst(3).prefix(1)) }
            expectEqual(listed, ids, "\(filter): \(reply)")
        }
        console.expect(
            """
            CLIENT LIST ID => -ERR syntax error
            CLIENT LIST ID 1 x => -ERR Invalid client ID
            CLIENT LIST ID 0 => -ERR Invalid client ID
            CLIENT LIST TYPE => -ERR syntax error
            CLIENT LIST TYPE normal pubsub => -ERR syntax error
            CLIENT LIST TYPE other => -ERR Unknown client type 'other'
            CLIENT LIST COLOUR a => -ERR syntax error
            """)
    }

    @Test func clientListAndKillHaveTheFiltersOfValkey() throws {
        let console = try Console()
        console.expect(
            """
            ACL SETUSER alice on nopass +@all => +OK
            2> CLIENT SETNAME bob => +OK
            2> CLIENT SETINFO LIB-NAME lib => +OK
            2> CLIENT SETINFO LIB-VER 1.2 => +OK
            2> CLIENT CAPA other redirect => +OK
            2> SELECT 3 => +OK
            wait 1000
            3> AUTH alice a => +OK
            3> CLIENT NO-EVICT on => +OK
            3> CLIENT NO-TOUCH on => +OK
            """)
        func ids(_ filter: String) -> [Int?] {
            let reply: String = console.ask("CLIENT LIST \(filter)")
            return reply == "''" ? [] : reply.split(separator: "\n").map { Int($0.dropFirst(3).prefix(1)) }
        }
        let negatable: [(String, [Int])] = [
            ("ID 1 3", [1, 3]), ("TYPE primary", []), ("USER alice", [3]), ("ADDR 10.9.9.9:2", [2]), ("LADDR x:1", []),
            ("IP 10.9.9.9", [1, 2, 3]), ("IP 10.9.9", []), ("NAME bob", [2]), ("NAME ''", []), ("LIB-NAME lib", [2]),
            ("LIB-VER 1.2", [2]), ("DB 3", [2]), ("FLAGS Te", [3]), ("FLAGS N", [1, 2]), ("FLAGS eP", []), ("CAPA r", [2]),
        ]
        for (filter, expected) in negatable {
            expectEqual(ids(filter), expected, "\(filter)")
            expectEqual(ids("not-" + filter), [1, 2, 3].filter { !expected.contains($0) }, "not-\(filter)")
        }
        expectEqual(ids("IDLE 1"), [2])
        expectEqual(ids("SKIPME yes NOT-DB 3"), [3])
        expectEqual(ids("ID 1 NAME x ID 2 NAME bob"), [2])
        console.expect(
            """
            CLIENT LIST IDLE 0 => -ERR idle should be greater than 0
            CLIENT LIST NOT-DB 16 => -ERR NOT-DB number should be between 0 and 15
            CLIENT LIST DB x => -ERR DB is not an integer or out of range
            CLIENT LIST FLAGS NZ => -ERR Unknown flags found in the provided filter: NZ
            CLIENT LIST NOT-CAPA x => -ERR Unknown capa found in the NOT-CAPA filter: x
            CLIENT KILL NOT-USER bob => -ERR No such user 'bob'
            CLIENT KILL NOT-IDLE 1 => -ERR syntax error
            CLIENT KILL ID NAME bob => -ERR client-id should be greater than 0
            CLIENT KILL ID 2 ID 1 => :0
            CLIENT KILL ID 1 2 3 NOT-NAME bob => :1
            3> => (closed)
            2> PING => +PONG
            """)
    }

    @Test func clientKillClosesOnlyTheClientsThatMatchEveryFilter() throws {
        try Console().expect(
            """
            ACL SETUSER alice on nopass +@all => +OK
            2> PING => +PONG
            wait 1
            3> AUTH alice a => +OK
            4> SUBSCRIBE c => [subscribe c :1]
            8> PING => +PONG
            CLIENT KILL 10.9.9.9:99 => -ERR No such client
            CLIENT KILL ID 2 SKIPME => -ERR syntax error
            CLIENT KILL COLOUR a => -ERR syntax error
            CLIENT KILL SKIPME maybe => -ERR syntax error
            CLIENT KILL ID 0 => -ERR client-id should be greater than 0
            CLIENT KILL ID x => -ERR client-id should be greater than 0
            CLIENT KILL MAXAGE x => -ERR maxage is not an integer or out of range
            CLIENT KILL MAXAGE 0 => -ERR maxage should be greater than 0
            CLIENT KILL TYPE other => -ERR Unknown client type 'other'
            CLIENT KILL USER bob => -ERR No such user 'bob'
            CLIENT KILL ID 1 => :0
            CLIENT KILL ID 1 SKIPME no SKIPME yes => :0
            CLIENT KILL ID 2 ADDR 10.9.9.9:3 => :0
            CLIENT KILL ID 2 LADDR 127.0.0.1:7001 => :0
            CLIENT KILL TYPE master => :0
            CLIENT KILL USER alice TYPE pubsub => :0
            wait 998
            CLIENT KILL MAXAGE 1 => :0
            wait 1
            CLIENT KILL MAXAGE 1 => :1
            2> => (closed)
            CLIENT KILL USER alice => :1
            3> => (closed)
            CLIENT KILL TYPE pubsub => :1
            4> => (closed)
            CLIENT KILL 10.9.9.9:5 => +OK
            5> => (closed)
            CLIENT KILL ADDR 10.9.9.9:6 LADDR 127.0.0.1:7000 => :1
            6> => (closed)
            9> PING => +PONG
            9> CLIENT KILL 10.9.9.9:9 => +OK (closed)
            CLIENT KILL TYPE normal SKIPME no => :3 (closed)
            """)
    }

    @Test func aKilledClientLosesItsUnsentRepliesButTheCallerDoesNot() throws {
        let bench = try Bench()
        for number: UInt64 in 1...2 { _ = bench.connect(number) }
        expectEqual(bench.ask("CLIENT KILL ID 1 2 SKIPME no"), ":2")
        expectEqual(bench.context.effects.closeClients.map(\.afterOutput), [true, false])
        let other = bench.connect(3)
        expectEqual(bench.ask("CLIENT KILL ID 2", on: other), ":0")
        expectEqual(bench.ask("CLIENT KILL 10.9.9.9:2", on: other), "-ERR No such client")
        expectEqual(
            bench.ask("CLIENT TRACKING on REDIRECT 2", on: other), "-ERR The client ID you want redirect to does not exist")
        #expect(bench.ask("CLIENT KILL ID 300001", on: other).fits("-ERR client 300001 is a connection of node 3, …"))
        #expect(
            bench.ask("CLIENT TRACKING on REDIRECT 100001", on: other).fits("-ERR client 100001 is a connection of node 1, …"))
    }

    @Test func connectionsOverTheLimitAreRefusedAndCounted() throws {
        try Console { $0.limits.clientsMax = 3 }.expect(
            """
            CONFIG SET maxclients 4 => -ERR … - argument must be between 1 and 3 inclusive
            CONFIG SET maxclients 2 => +OK
            2> PING => +PONG
            3> => -ERR max number of clients reached (closed)
            INFO stats => …total_connections_received:3…rejected_connections:1…
            """)
    }

    @Test func clientIDsContinueInTheNodesNextBlock() {
        let ids: [UInt64] = [(1, 2), (99_999, 2), (100_000, 2), (100_001, 2), (1, 999), (1, 1000)].map {
            ConnectionID(number: $0, on: NodeID($1)).rawValue
        }
        expectEqual(ids, [200_001, 299_999, 100_200_000, 100_200_001, 99_900_001, 1])
    }
}
