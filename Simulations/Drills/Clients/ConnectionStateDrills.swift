import Base
import Node

@testable import Simulator

/// The commands and timers that act on connections.
final class ConnectionStateDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("settings", settings), exercise("statistics", statistics), exercise("killing", killing),
            exercise("pausing", pausing), exercise("sleeping", sleeping), exercise("idleTimeout", idleTimeout),
            exercise("brokenSubscriber", brokenSubscriber), exercise("unsentMessages", unsentMessages),
        ]
    }

    /// Connection settings are validated and shown, and RESET restores all of them.
    func settings() throws(Violation) {
        let usual: String = "[mode linearizable max-staleness-ms :1000 source cluster]"
        try play(
            """
            a has cmd=NULL flags=N multi-mem=0
            a: HELLO -> [server redis version 7.… proto :2 id :1 mode standalone role master modules []]
            a: HELLO 1 & HELLO 4 & HELLO x -> 2× -NOPROTO… & -ERR Protocol version…
            a: HELLO 3 AUTH default & HELLO 3 SETNAME & HELLO 3 x y z -> -ERR…'AUTH' & -ERR…'SETNAME' & -ERR Syntax…'x'
            a: HELLO 3 SETNAME 'a b' & CLIENT SETNAME \u{7F} & HELLO 3 AUTH no x -> 2× -ERR Client names… & -WRONGPASS…
            warning refused client…
            a: CLIENT GETNAME & HELLO 3 AUTH default x SETNAME !~ & CLIENT GETNAME -> nil & %[…proto :3…] & !~
            a: HELLO 3 SETNAME n AUTH default x & HELLO -> 2× %[…proto :3…]
            a: AUTH x & AUTH a b c & AUTH default x -> -ERR AUTH <password> called… & -ERR syntax error & +OK
            a: PING a b & PING a & CLIENT & CLIENT CAPA x & CLIENT HELP -> -ERR…'ping'… & a & -ERR…'client'… & +OK & [+CLIENT…
            a: SELECT -1 & SELECT 16 & SELECT x & SELECT 15 -> 2× -ERR DB index… & -ERR value… & +OK
            a: CLIENT SETINFO lib-ver 'a b' & CLIENT SETINFO x y -> -ERR lib-ver cannot… & -ERR Unrecognized option 'x'
            a: KV.CONSISTENCY x & KV.CONSISTENCY LEASE 1 & KV.CONSISTENCY LOCAL 1 1 -> 3× -ERR syntax…
            a: KV.CONSISTENCY LOCAL 0 & KV.CONSISTENCY LOCAL 3600001 -> 2× -ERR…from 1 to 3600000
            a: KV.CONSISTENCY LEASE & KV.CONSISTENCY DEFAULT & KV.CONSISTENCY -> 2× +OK & %\(usual)
            a: KV.CONSISTENCY LOCAL 7 & KV.CONSISTENCY -> +OK & %[mode local max-staleness-ms :7 source connection]
            a: CLIENT NO-EVICT ON & CLIENT NO-TOUCH ON & CLIENT TRACKING ON BCAST PREFIX p & WATCH k l -> 4× +OK
            a: SUBSCRIBE c & PING & MULTI & GET k -> >[subscribe c :1] & +PONG & +OK & +QUEUED
            a has flags=PxtBeT watch=2 multi=1 multi-mem=4 resp=3 name=n db=15 redir=0 cmd=get sub=1
            b: SELECT 15 & SET k v -> 2× +OK
            a has flags=PxtBdeT watch=0
            a: RESET & KV.CONSISTENCY & MONITOR -> +RESET & \(usual) & +OK & (nothing)
            a has flags=O
            a: RESET & WATCH k & RESET -> +RESET & +OK & +RESET & (nothing)
            a has flags=N watch=0 multi=-1 resp=2 name= db=0 redir=-1 sub=0
            skip 5000
            a: SELECT 15 & CLIENT NO-TOUCH ON & GET k & OBJECT IDLETIME k -> 2× +OK & v & :5
            a: CLIENT NO-TOUCH OFF & GET k & OBJECT IDLETIME k -> +OK & v & :0
            """)
        try open(server, .sentinel).check(["HELLO 3": "%[server redis … mode sentinel modules []]"])
    }

    /// Every command counts once as called, failed or rejected, and resets its connection's idle time.
    func statistics() throws(Violation) {
        try play(
            """
            a: SET k v & INCR k & GET & EXEC -> +OK & 2× -ERR… & -ERR EXEC without MULTI
            a: LLEN k & SELECT 16 & SELECT 0 & COMMAND GETKEYS x y -> -WRONGTYPE… & -ERR… & +OK & -ERR…
            a: DEBUG SLEEP 0.002 -> +OK
            b: WATCH k & SUBSCRIBE c & GET k & EXEC -> +OK & [sub… & -ERR Can't execute 'get'… & -EXECABORT…of: Can't execute…
            b: PING & PING x -> [pong ] & [pong x] & (nothing)
            b has watch=0
            info errorstats errorstat_ERR.count=6 errorstat_WRONGTYPE.count=1 errorstat_EXECABORT.count=1
            info commandstats cmdstat_get.rejected_calls=2 cmdstat_incr.failed_calls=1 cmdstat_llen.failed_calls=1
            info commandstats cmdstat_select=calls=2,…failed_calls=1 cmdstat_command|getkeys.failed_calls=1
            a: CONFIG SET slowlog-log-slower-than 0 & SLOWLOG RESET & DEBUG SLEEP 0.002 & WAIT 1 1 -> 3× +OK & :0
            a: SAVE & GET k & INFO cluster & DEL k -> +OK & v & #… & :1
            a: SLOWLOG GET 6 -> [[…[DEL k]…[INFO cluster]…[GET k]…[SAVE]… :0 [WAIT 1 1]… :20… [DEBUG SLEEP 0.002]…]]
            """)
        for (name, command) in [("a", "nope"), ("a", "PING"), ("a", "MULTI"), ("a", "GET k"), ("a", "GET"), ("b", "GET k")] {
            try play("skip 1000\n\(name): \(command) -> …\n\(name) has idle=0")
        }
        try play(
            """
            a has age=6 idle=1
            b: QUIT -> +OK & (close)
            """)
    }

    /// CLIENT KILL and CLIENT LIST select exactly the connections that match all filters.
    func killing() throws(Violation) {
        try play(
            """
            a: CLIENT KILL ID 0 & CLIENT KILL MAXAGE 0 & CLIENT KILL MAXAGE x -> 2× -ERR…greater than 0 & -ERR maxage is not…
            a: CLIENT KILL SKIPME x & CLIENT KILL x y & CLIENT KILL ID 1 ID & CLIENT LIST ID -> 4× -ERR syntax error
            a: CLIENT KILL TYPE x & CLIENT LIST TYPE x & CLIENT KILL USER u -> 2× -ERR Unknown…type 'x' & -ERR No such user 'u'
            a: CLIENT KILL TYPE slave & CLIENT KILL TYPE replica & CLIENT KILL LADDR x & CLIENT KILL ADDR x -> 4× :0
            a: CLIENT KILL ID 1 & CLIENT KILL ID 1 SKIPME no SKIPME yes & CLIENT KILL MAXAGE 1 -> 3× :0
            a: CLIENT LIST x y & CLIENT LIST TYPE normal x -> 2× -ERR syntax error
            b: ACL SETUSER u on nopass +@all & AUTH u x -> 2× +OK
            c: SUBSCRIBE c -> [sub…
            a: CLIENT LIST TYPE pubsub & 2× CLIENT KILL USER u & CLIENT KILL TYPE pubsub -> id=3 … & :1 & :0 & :1
            b -> (close)
            c -> (close)
            d stops
            d: PING
            a: 2× CLIENT KILL \(try client("d").address) -> +OK & -ERR No such client & (nothing)
            d reads -> (close)
            skip 1000
            b: PING -> +PONG
            a stops
            a: CLIENT KILL MAXAGE 1 SKIPME no TYPE normal & PING -> (nothing)
            a reads -> :2 & (close)
            admin -> (close)
            """)
    }

    /// CLIENT PAUSE holds the commands of its mode for exactly its time; of two pauses, the later end and stricter mode apply.
    func pausing() throws(Violation) {
        try play(
            """
            a: CLIENT PAUSE 1 ALL x & CLIENT PAUSE 1 x & CLIENT PAUSE x -> -ERR syntax… & -ERR…WRITE or ALL & -ERR…not an int…
            a: CLIENT PAUSE -1 & CLIENT PAUSE 9223372036855 -> -ERR timeout is negative & -ERR timeout is out of range
            a: CLIENT PAUSE 0 & DEL k | CLIENT UNPAUSE -> +OK & :0 & +OK
            """)
        for (first, second) in [("20 WRITE", "10"), ("10 ALL", "20 WRITE")] {
            try play(
                """
                mark
                a: CLIENT PAUSE \(first) & CLIENT PAUSE \(second) & CLIENT ID | PING -> 2× +OK & :1
                a after 20 -> +PONG
                """)
        }
        try play(
            """
            c: MULTI & PUBLISH c m -> +OK & +QUEUED
            d: MULTI & DEL k -> +OK & +QUEUED
            a: CLIENT PAUSE 9223372036854 WRITE & WATCH k & GET k & MULTI & UNWATCH & EXEC -> 2× +OK & nil & 2× +… & [+OK]
            a types MULTI⏎EVAL "#!lua flags=no-writes\\nreturn 1" 0⏎EXEC⏎ -> +OK & +QUEUED & [:1]
            a: GET k | PUBLISH c m -> nil
            b: MULTI | DEL k & EXEC -> +OK
            c: | EXEC
            d: | EXEC -> (nothing)
            admin: CLIENT UNPAUSE -> +OK
            a -> :0
            b -> +QUEUED & [:0]
            c -> [:0]
            d -> [:0]
            """)
    }

    /// DEBUG SLEEP delays only its own connection or transaction, for exactly its time.
    func sleeping() throws(Violation) {
        try play(
            """
            a: DEBUG SLEEP 3600.5 & DEBUG SLEEP 0 & MULTI & DEBUG SLEEP x & EXEC -> -ERR… & 2× +OK & +QUEUED & [-ERR…]
            d: DEBUG SLEEP 3600 -> (nothing)
            d leaves
            mark
            a: DEBUG SLEEP 0.02 | PING
            b: DEBUG SLEEP 0.01
            c: MULTI & 2× DEBUG SLEEP 0.015 | EXEC -> +OK & 2× +QUEUED
            b after 10 -> +OK
            a after 20 -> +OK & +PONG
            wait 8
            c -> (nothing) & [+OK +OK]
            a: SLOWLOG GET 1 -> [[:… :… :15… [DEBUG SLEEP 0.015] …]]
            c: MULTI & DEBUG SLEEP 1 & nope & EXEC -> +OK & +QUEUED & -ERR… & -EXECABORT…
            """)
    }

    /// `timeout` closes a silent client at the first check after that time, unless it waits, subscribes or monitors.
    func idleTimeout() throws(Violation) {
        try play(
            """
            admin leaves
            b: BLPOP l 0
            c: SUBSCRIBE c -> [sub…
            e: MONITOR -> +OK
            skip 1000
            a: CONFIG SET timeout 2 & CLIENT PAUSE 9000 WRITE
            """)
        try expect("a turn", within: promptly) { server.turnAt == nil }
        try play(
            """
            mark
            a -> 2× +OK
            f: DEL k
            d types P
            a after 2000 -> (close)
            d after 3000 -> (close)
            wait 1001
            e leaves
            a: CONFIG SET timeout 0 & CLIENT UNPAUSE -> 2× +OK
            f -> :0
            """)
        try require(server.harness.log.count { $0.message.hasSuffix("idle for longer than 2 s") } == 2, "a close is not logged")
    }

    /// A named subscriber resumes at the first message that was not sent completely, even if that is older than 50 ms.
    func unsentMessages() throws(Violation) {
        let subscribe: String = "b: CLIENT SETNAME n & SUBSCRIBE c -> +OK & [subscribe c :1]"
        let messages: [String] = (0..<3).map { "[message c \($0)]" }
        let messageBytes: Int = 31
        func publish() throws(Violation) {
            try play("b stops")
            for number in messages.indices { try play("a: PUBLISH c \(number) -> :1\nwait 60") }
        }
        try play(subscribe)
        for sent in [0, messageBytes - 1, messageBytes, messageBytes * 3 - 1] {
            let subscriber: Terminal = try client("b")
            try publish()
            subscriber.stopReading(bytes: sent)
            world.post(.writable(subscriber.link, side: 1), to: server)
            try play("wait 101\nb leaves\n\(subscribe) & \(messages[(sent / messageBytes)...].joined(separator: " & "))")
        }
        try play("a: CONFIG SET client-output-buffer-limit 'pubsub \(messageBytes * 2) 0 0' -> +OK")
        try publish()
        try play(
            """
            warning closed client …: slow subscriber…
            b reads -> (close)
            a: CONFIG SET client-output-buffer-limit 'pubsub 0 0 0' -> +OK
            \(subscribe) & \(messages.joined(separator: " & "))
            """)
        // A closing connection gets no more messages, however long its last output takes.
        try play(
            """
            a: SET k v -> +OK
            wait 120
            b stops
            b types *x⏎
            wait 1
            a: PUBLISH c late -> :1
            wait 120
            b reads -> -ERR Protocol error… & (close)
            wait 5
            \(subscribe) & [message c late]
            """)
    }

    /// A named subscriber whose connection breaks gets the messages of its last 50 ms again, and none after an orderly close.
    func brokenSubscriber() throws(Violation) {
        let subscribe: String = "b: CLIENT SETNAME n & SUBSCRIBE c -> +OK & [subscribe c :1]"
        try play("b: HELLO 3 & SUBSCRIBE c & HELLO 2 SETNAME n -> %… & >[sub… & [server…")
        for (number, pause) in [60, 60, 60, 30, 10].enumerated() {
            try play("a: PUBLISH c \(number) -> :1\nb -> [message c \(number)]\nwait \(pause)")
        }
        try play(
            """
            b leaves
            \(subscribe) & [message c 3] & [message c 4]
            a: PUBLISH c 5 -> :1
            b: QUIT -> [message c 5] & +OK & (close)
            \(subscribe)
            a: PUBLISH c 6 -> :1
            a: PUBLISH c 7 -> :1
            """)
        world.post(.event(.clientAcknowledged(id(try client("b")), unacknowledged: 1)), to: server)
        try play(
            """
            b leaves
            \(subscribe) & [message c 7]
            wait 101
            b leaves
            \(subscribe) & (nothing)
            """)
    }
}
