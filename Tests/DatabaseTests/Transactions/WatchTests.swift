import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// WATCH sees every way in which a key can change, and nothing else.
@Suite struct WatchTests {
    private static let intact = "*1|$-1"
    private static let broken = "*-1"

    /// Client 2 runs the command between client 1's WATCH of `k` and its EXEC. The database starts with k, l and a list m.
    @Test(arguments: [
        ("SET k 2", true), ("SET k 1", true), ("APPEND k x", true), ("INCR k", true), ("DEL k", true), ("UNLINK k", true),
        ("GETDEL k", true), ("EXPIRE k 100", true), ("PERSIST k", false), ("RENAME l k", true), ("RENAME k n", true),
        ("COPY l k REPLACE", true), ("COPY k n", false), ("MOVE k 1", true), ("FLUSHALL", true), ("FLUSHDB", true),
        ("SWAPDB 0 1", true), ("SWAPDB 1 2", false), ("SWAPDB 0 0", false), ("SETRANGE k 0 x", true), ("SETBIT k 1 1", true),
        ("SORT m STORE k", true), ("SORT none STORE k", true), ("LMOVE m k LEFT LEFT", false), ("BITOP NOT k l", true),
        ("GET k", false), ("TOUCH k", false), ("SET l 2", false), ("SETNX k 2", false), ("SET k 2 NX", false),
        ("DEL none", false),
        ("MSET l 1 k 1", true), ("MSETNX k 1 n 1", false), ("PEXPIREAT k 1", true), ("DUMP k", false), ("GETEX k", false),
        ("GETEX k EX 10", true), ("PFADD k x", false),
    ]) func changesToAnExistingKeyAbortExec(_ command: String, _ isChange: Bool) {
        let machine = LogDriver()
        machine.run("MSET k 1 l 1", client: 2)
        machine.run("RPUSH m 1 2", client: 2)
        expectEqual(machine.run("WATCH k"), "+OK")
        machine.run(command, client: 2)
        expectEqual(machine.exec(["GET none"], watches: true), isChange ? Self.broken : Self.intact, "\(command)")
        // EXEC ends the watch, whether or not it aborts.
        machine.run("SET k 3", client: 2)
        expectEqual(machine.exec(["GET none"]), Self.intact)
        #expect(!machine.machine.execution.isObserved)
        expectEqual(machine.machine.execution.system.count, 0)
    }

    @Test(arguments: [
        (["SET k 1"], true), (["SET k 1", "DEL k"], true), (["SET k 1 PX 1"], true), (["DEL k"], false), (["FLUSHALL"], false),
        (["SWAPDB 0 1"], false), (["SWAPDB 0 3"], true), (["RENAME l k"], true), (["LPUSH k 1", "LPOP k"], true),
        (["GET k"], false),
        (["LMOVE m k LEFT LEFT"], true), (["SREM k a"], false), (["ZADD k XX 1 a"], false), (["SETRANGE k 0 x"], true),
    ]) func changesToAMissingKeyAbortExec(_ commands: [String], _ isChange: Bool) {
        let machine = LogDriver()
        machine.run("SET l 1", client: 2)
        machine.run("RPUSH m 1 2", client: 2)
        machine.database = 3
        machine.run("SET k 1", client: 2)
        machine.database = 0
        machine.run("WATCH k")
        for command in commands { machine.run(command, client: 2) }
        machine.pass(milliseconds: 10)
        expectEqual(machine.exec(["GET none"], watches: true), isChange ? Self.broken : Self.intact, "\(commands)")
    }

    /// A write that leaves the value unchanged aborts EXEC only if it does so in Redis.
    @Test(arguments: [
        ("LTRIM m 0 -1", true), ("SETBIT s 2 1", false), ("SETBIT s 100 0", true), ("BITFIELD s SET u8 0 49", false),
        ("BITFIELD s SET u8 0 50", true),
    ]) func noOpWritesAbortExecAsInRedis(_ command: String, _ isChange: Bool) {
        let machine = LogDriver()
        machine.run("RPUSH m 1 2", client: 2)
        machine.run("SET s 1", client: 2)
        machine.run("WATCH m s")
        machine.run(command, client: 2)
        expectEqual(machine.exec(["GET none"], watches: true), isChange ? Self.broken : Self.intact, "\(command)")
    }

    /// Only the key's visibility matters, not whether it has been removed yet.
    @Test(arguments: [true, false]) func keyExpiryAbortsExec(_ removes: Bool) {
        let machine = LogDriver()
        machine.run("DEBUG SET-ACTIVE-EXPIRE \(removes ? 1 : 0)")
        machine.run("SET k 1 PX 10", client: 2)
        machine.run("WATCH k")
        machine.pass(milliseconds: 20)
        expectEqual(machine.exec(["GET none"], watches: true), Self.broken)
        // The key had already expired at WATCH, and is removed afterwards.
        machine.run("SET k 1 PX 10", client: 2)
        machine.pass(milliseconds: 20)
        machine.run("WATCH k")
        machine.run("DEL k", client: 2)
        machine.run("FLUSHALL", client: 2)
        expectEqual(machine.exec(["GET none"], watches: true), Self.intact)
    }

    @Test(arguments: [true, false]) func fieldExpiryAbortsExec(_ removes: Bool) {
        let machine = LogDriver()
        machine.run("DEBUG SET-ACTIVE-EXPIRE \(removes ? 1 : 0)")
        machine.run("HSET k a 1 b 2 c 3", client: 2)
        machine.run("HPEXPIRE k 10 FIELDS 1 a", client: 2)
        machine.run("HPEXPIRE k 50 FIELDS 1 b", client: 2)
        machine.run("WATCH k")
        machine.pass(milliseconds: 20)
        machine.run("GET none", client: 2)
        expectEqual(machine.exec(["GET none"], watches: true), Self.broken)
        machine.run("WATCH k")
        // The field that is removed now had already expired at WATCH.
        machine.run("DEBUG SET-ACTIVE-EXPIRE 1", client: 2)
        machine.pass(milliseconds: 10)
        expectEqual(machine.exec(["GET none"], watches: true), Self.intact)
    }

    @Test func aWatchEndsWithItsClient() {
        let machine = LogDriver()
        machine.run("WATCH a b", client: 1)
        machine.run("WATCH a", client: 2)
        machine.run("WATCH a", client: 101)
        machine.run("SET a 1", client: 3)
        expectEqual(machine.machine.execution.system.count, 3)
        machine.tell(.clientDisconnected, 1)
        machine.tell(.unwatched, 2)
        expectEqual(machine.exec(["GET none"], client: 2), Self.intact)
        expectEqual(machine.machine.execution.system.count, 1)
        machine.restart(2)
        machine.run("PING", client: 199)
        expectEqual(machine.machine.execution.system.count, 0)
        machine.run("WATCH a", client: 1)
        machine.run("SET a 2", client: 3)
        expectEqual(machine.run("UNWATCH", client: 1), "+OK")
        expectEqual(machine.exec(["GET none"], client: 1), Self.intact)
    }

    /// A node that loads a state file has the same watches as the nodes that applied the log.
    @Test func watchSurvivesAReload() throws {
        let machine = LogDriver()
        machine.run("HSET h a 1 b 1", client: 9)
        machine.run("HPEXPIRE h 1000 FIELDS 1 a", client: 9)
        for client in UInt64(1)...4 { machine.run("WATCH a b h", client: client) }
        machine.run("WATCH c", client: 4)
        machine.run("SET c 1", client: 9)
        try machine.reload()
        expectEqual(machine.exec(["GET none"], client: 1, watches: true), Self.intact)
        expectEqual(machine.exec(["GET none"], client: 4, watches: true), Self.broken)
        machine.run("SET b 1", client: 9)
        expectEqual(machine.exec(["GET none"], client: 2, watches: true), Self.broken)
        try machine.reload()
        expectEqual(machine.exec(["GET none"], client: 3, watches: true), Self.broken)
        expectEqual(machine.machine.execution.system.count, 0)
    }

    @Test func ownWritesBeforeMultiAbortExec() {
        let machine = LogDriver()
        machine.run("WATCH k")
        machine.run("SET k 1")
        expectEqual(machine.exec(["SET k 2"], watches: true), Self.broken)
        machine.run("WATCH k")
        expectEqual(machine.exec(["SET k 2", "SET k 3"], watches: true), "*2|+OK|+OK")
    }

    @Test func watchesHaveLimits() {
        let machine = LogDriver()
        let keys = (0..<Execution.watchedKeysMax).map { "k\($0)" }.joined(separator: " ")
        expectEqual(machine.run("WATCH " + keys), "+OK")
        expectEqual(machine.run("WATCH more"), "-ERR a connection can watch 65536 keys at most; none was added")
        // A rejected WATCH makes EXEC abort.
        expectEqual(machine.exec(["GET none"], watches: true), Self.broken)
        machine.run("WATCH " + keys)
        #expect(machine.run("WATCH " + keys + " more", client: 2).hasPrefix("-ERR a connection can watch"))
        expectEqual(machine.exec(["GET none"], client: 2, watches: true), Self.broken)
    }
}
