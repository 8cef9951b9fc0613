import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// KV.ONCE executes a command once and repeats the reply for retries.
@Suite struct OnceTests {
    @Test func aReplyIsRepeated() throws {
        let machine = LogDriver()
        expectEqual(machine.run("KV.ONCE a INCR n"), ":1")
        expectEqual(machine.run("KV.ONCE a INCR n", client: 102), ":1")
        expectEqual(machine.run("KV.ONCE a incr n"), ":1")
        expectEqual(machine.run("KV.ONCE b INCR n"), ":2")
        try machine.reload()
        expectEqual(machine.run("KV.ONCE a INCR n"), ":1")
        expectEqual(machine.run("GET n"), "$1|2")
    }

    /// A retry gets the reply in its own protocol's format, whichever protocol the first attempt used.
    @Test(arguments: [
        "ZPOPMIN z 2", "ZPOPMIN z", "ZMPOP 1 z MIN COUNT 2", "BZPOPMIN z 0", "ZINCRBY z 1.5 a", "ZRANGE z 0 -1 WITHSCORES",
        "SPOP s 2",
        "SMEMBERS s", "HGETALL h", "HRANDFIELD h 2 WITHVALUES", "XREADGROUP GROUP g c STREAMS x y > >", "XREAD STREAMS x y 0 0",
        "LPOP none 2", "GET none", "GEOPOS z a none", "LCS a b IDX",
        "EVAL return{{map={a=1}},{double=1.5},{set={b=true}},true,false} 0",
    ]) func eachProtocolGetsItsOwnReplyFormat(_ command: String) {
        func replies(_ command: String, _ versions: RESPVersion...) -> [String] {
            let machine = LogDriver()
            for line in [
                "ZADD z 1 a 2.5 b 3 c", "SADD s x y z", "HSET h f 1 g 2", "XADD x 1 a b", "XADD x 2 a b", "XADD y 1 a b",
                "SET a ohmy",
                "SET b my", "XGROUP CREATE x g 0", "XGROUP CREATE y g 0",
            ] { machine.run(line) }
            return versions.map { version in
                machine.version = version
                return machine.run(command)
            }
        }
        let (two, three) = (replies(command, .two)[0], replies(command, .three)[0])
        expectEqual(replies("KV.ONCE a " + command, .two, .three), [two, three])
        expectEqual(replies("KV.ONCE a " + command, .three, .two), [three, two])
    }

    @Test func errorReplyIsRepeated() {
        let machine = LogDriver()
        machine.run("SET s x")
        let error = "-ERR value is not an integer or out of range"
        expectEqual(machine.run("KV.ONCE a INCR s"), error)
        machine.run("SET s 1")
        expectEqual(machine.run("KV.ONCE a INCR s"), error)
    }

    @Test(arguments: ["INCR m", "INCRBY n 1", "DECR n", "GET n"]) func idCannotBeReusedForAnotherCommand(_ other: String) {
        let machine = LogDriver()
        machine.run("KV.ONCE a INCR n")
        let error = "-ERR this id was given to another command, which was executed; this one was not"
        expectEqual(machine.run("KV.ONCE a " + other), error)
        machine.database = 1
        expectEqual(machine.run("KV.ONCE a INCR n"), error)
    }

    @Test(arguments: [
        ("KV.ONCE a NOSUCH", "-ERR unknown command 'NOSUCH', with args beginning with: "),
        ("KV.ONCE a GET", "-ERR wrong number of arguments for 'get' command"),
        (
            "KV.ONCE a KV.ONCE b INCR n",
            "-ERR KV.ONCE can wrap only a data command or a transaction's EXEC, not 'kv.once'; nothing was executed"
        ),
        (
            "KV.ONCE a PING",
            "-ERR KV.ONCE can wrap only a data command or a transaction's EXEC, not 'ping'; nothing was executed"
        ),
        (
            "KV.ONCE a WATCH n",
            "-ERR KV.ONCE can wrap only a data command or a transaction's EXEC, not 'watch'; nothing was executed"
        ),
    ]) func unsupportedCommandsAreRejected(_ command: String, _ error: String) {
        let machine = LogDriver()
        expectEqual(machine.run(command), error)
        expectEqual(machine.run("KV.ONCE a INCR n"), ":1")
    }

    /// A node-local reply can't be stored in replicated state.
    @Test(arguments: ["OBJECT IDLETIME n", "MEMORY USAGE n", "OBJECT FREQ n"]) func commandsWithNodeLocalRepliesAreRejected(
        _ command: String
    ) {
        let machine = LogDriver()
        machine.run("SET n 1")
        #expect(machine.run("KV.ONCE a " + command).hasPrefix("-ERR each node has its own answer"))
        #expect(machine.exec([command, "INCR n"], once: "b").hasPrefix("*2|-ERR each node has its own answer"))
    }

    @Test func transactionIsExecutedOnce() {
        let machine = LogDriver()
        let commands = ["INCR n", "SELECT 1", "RPUSH l a"]
        expectEqual(machine.exec(commands, once: "t1"), "*3|:1|+OK|:1")
        machine.run("WATCH n", client: 2)
        expectEqual(machine.exec(commands, client: 102, once: "t1"), "*3|:1|+OK|:1")
        #expect(machine.exec(["INCR n"], once: "t1").hasPrefix("-ERR this id was given to another command"))
        expectEqual(machine.run("GET n"), "$1|1")
        // A transaction that WATCH aborted may be retried, with new watches or with different commands.
        machine.run("WATCH n")
        machine.run("INCR n", client: 2)
        expectEqual(machine.exec(["SET n 9"], watches: true, once: "t2"), "*-1")
        expectEqual(machine.exec(["SET n 10"], once: "t2"), "*1|+OK")
        machine.run("WATCH n")
        machine.run("INCR n", client: 2)
        expectEqual(machine.exec(["SET n 9"], watches: true, once: "t3"), "*-1")
        expectEqual(
            machine.exec(["SET n 9"], client: 102, once: "t3"), "*-1", "a client that missed the reply retries without WATCH")
        machine.run("WATCH n")
        expectEqual(machine.exec(["SET n 9"], watches: true, once: "t3"), "*1|+OK")
        expectEqual(machine.exec(["SET n 9"], once: "t3"), "*1|+OK")
        expectEqual(machine.run("GET n"), "$1|9")
    }

    /// The reply uses the protocol of the retrying client.
    @Test func retryMayUseAnotherProtocol() {
        let machine = LogDriver()
        machine.run("HSET h a 1.5")
        machine.run("ZADD z 1.5 a")
        machine.expect("KV.ONCE b GET none => $-1", throughLog: true)
        machine.version = .three
        machine.expect(
            """
            KV.ONCE a HGETALL h => %1|$1|a|$3|1.5
            KV.ONCE b GET none => _
            KV.ONCE c ZSCORE z a => ,1.5
            """, throughLog: true)
        machine.version = .two
        machine.expect(
            """
            KV.ONCE a HGETALL h => *2|$1|a|$3|1.5
            KV.ONCE c ZSCORE z a => $3|1.5
            """, throughLog: true)
    }

    @Test(arguments: [ClusterVersion.third, .fourth]) func theWindowIsBounded(_ version: ClusterVersion) throws {
        let machine = LogDriver(version: version)
        machine.machine.execution.indexes.onceReplies.limits = OnceLimits(replies: 3, bytes: 1 << 20, seconds: 60)
        for id in 1...4 { machine.run("KV.ONCE \(id) INCR n") }
        expectEqual(machine.run("KV.ONCE 2 INCR n"), ":2")
        expectEqual(machine.run("KV.ONCE 1 INCR n"), ":5")
        expectEqual(machine.machine.execution.system.count, 3)
        machine.pass(milliseconds: 60_001)
        expectEqual(machine.run("KV.ONCE 4 INCR n"), ":6")
        machine.run("GET n")
        expectEqual(machine.machine.execution.system.count, 1)
        expectEqual(machine.machine.execution.indexes.onceReplies.sharedWindow.count, version == .third ? 1 : 0)
        machine.machine.execution.indexes.onceReplies.limits.bytes = 100
        for id in 10...20 { machine.run("KV.ONCE \(id) INCR n") }
        #expect(machine.machine.execution.indexes.onceReplies.sharedWindow.byteCount <= 100)
        expectEqual(machine.machine.execution.system.count, 3)
        expectEqual(machine.run("KV.ONCE 20 INCR n"), ":17")
    }

    @Test func oversizedReplyIsNotRepeated() {
        let machine = LogDriver()
        machine.run("SETRANGE s \(Execution.onceReplyBytesMax) x")
        #expect(machine.run("KV.ONCE a GETDEL s").count > Execution.onceReplyBytesMax)
        #expect(
            machine.run("KV.ONCE a GETDEL s").hasPrefix("-ERR the command with this id was executed before; its reply had 10485"))
    }
}
