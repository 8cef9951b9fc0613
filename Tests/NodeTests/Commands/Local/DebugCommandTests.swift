import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The DEBUG subcommands and CONFIG parameters that test suites use, through a follower.
@Suite struct DebugCommandTests {
    private let cluster: MiniCluster
    private let follower: MiniCluster.Machine

    init() throws {
        cluster = try MiniCluster(3)
        let leader: Int = cluster.elect()
        try #require(leader >= 0)
        follower = cluster.machines[(leader + 1) % 3]
        cluster.run(milliseconds: 100)
    }

    private func lines(_ replies: String) -> String { replies.split(separator: "\r\n").joined(separator: " ") }

    private func ask(_ commands: String...) -> String {
        lines(cluster.ask(commands.joined(separator: "\r\n"), follower, milliseconds: 50))
    }

    @Test func errorRepliesWithOneLine() {
        expectEqual(ask("DEBUG ERROR \"OOM pretended\"", "DEBUG ERROR \"A\\r\\n+B\"", "PING"), "-OOM pretended -A  +B +PONG")
        #expect(ask("DEBUG ERROR ONEWORD", "INFO errorstats").contains("errorstat_ONEWORD:count=1"))
    }

    @Test func populateCreatesMissingKeysOnAllNodes() {
        expectEqual(ask("SET key:1 own", "DEBUG POPULATE 3", "MGET key:1 key:2 key:3"), "+OK +OK *3 $3 own $7 value:2 $-1")
        expectEqual(ask("DEBUG POPULATE 1 a 3", "DEBUG POPULATE 1 b 9", "MGET a:0 b:0"), "+OK +OK *2 $3 val $9 value:0\0\0")
        for words in ["-1", "x", "1 p -1", "1 p 1 1", "1000001", "1000 p 1000000", "1 p 9223372036854775807"] {
            #expect(ask("DEBUG POPULATE \(words)").hasPrefix("-ERR"), "\(words)")
        }
        #expect(ask("CONFIG SET maxmemory 10mb", "DEBUG POPULATE 100 p 1000000").hasPrefix("+OK -OOM"))
        for machine in cluster.machines { expectEqual(cluster.ask("DBSIZE", machine), ":5\r\n") }
    }

    @Test func loadAOFReplaysTheLog() {
        #expect(ask("SET k v", "DEBUG LOADAOF", "GET k") == "+OK +OK $1 v" && follower.stateFiles.isEmpty)
        #expect(ask("MULTI", "DEBUG LOADAOF").hasSuffix("not allowed inside a transaction"))
    }

    @Test func sleepInATransactionDelaysOnlyItsExec() {
        let client: ConnectionID = cluster.connect(follower)
        cluster.send(
            "MULTI\r\nDEBUG SLEEP 0.1\r\nINCR n\r\nDEBUG SLEEP 0.1\r\nDEBUG SLEEP x\r\nEXEC\r\nGET n\r\n", client, follower)
        cluster.run(milliseconds: 130)
        expectEqual(ask("INCR n"), ":1")
        expectEqual(lines(cluster.take(client, follower)), "+OK +QUEUED +QUEUED +QUEUED +QUEUED")
        cluster.run(milliseconds: 50)
        expectEqual(lines(cluster.take(client, follower)), "*4 +OK :2 +OK -ERR DEBUG SLEEP takes 0 to 3600 seconds $1 2")
        expectEqual(ask("SLOWLOG LEN"), ":2")
    }

    @Test func logWritesALine() {
        #expect(ask("DEBUG LOG hello") == "+OK" && follower.lines.contains { $0.contains("DEBUG LOG: hello") })
    }

    @Test func settingsOfRedisInternalsAreAccepted() {
        for words in [
            "CHANGE-REPL-ID", "DICT-RESIZING 0", "QUICKLIST-PACKED-THRESHOLD 1b", "REPLYBUFFER resizing 0",
            "SET-DISABLE-DENY-SCRIPTS 1",
        ] {
            expectEqual(ask("DEBUG \(words)"), "+OK", "\(words)")
        }
        // Callers rely on its effect, such as that keys stop expiring.
        #expect(ask("DEBUG PAUSE-CRON 1").hasPrefix("-ERR unknown subcommand"))
        #expect(ask("EVAL \"return redis.call('debug', 'sleep', 0)\" 0").contains("not allowed from script"))
        expectEqual(
            ask("CONFIG SET repl-backlog-size 2mb active-defrag-cycle-min 65", "CONFIG GET repl-backlog-size"),
            "+OK *2 $17 repl-backlog-size $7 2097152")
    }
}
