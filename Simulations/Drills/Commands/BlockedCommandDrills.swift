import Base
import Consensus
import Database
import Node

@testable import Simulator

/// Blocking commands and their pending deliveries on one node.
final class BlockedCommandDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("arguments", arguments), exercise("queues", queues), exercise("replies", replies),
            exercise("shutdown", shutdown),
        ]
    }

    /// Timeouts are parsed as in Redis, and a command may wait for 4,096 keys.
    func arguments() throws(Violation) {
        let (client, keys): (Terminal, String) = (try open(leader), String(repeating: "k ", count: 4_096))
        try client.check([
            "BLPOP l x": "-ERR timeout is not a float or out of range", "BLPOP l nan": "-ERR timeout is not a float…",
            "BLPOP l -0.001": "-ERR timeout is negative", "BLPOP l -1e400": "-ERR timeout is negative",
            "BLPOP l 1e400": "-ERR timeout is out of range", "BLPOP l 9223372036854000": "-ERR timeout is out of range",
            "BLPOP l 1e-400": "*nil", "RPUSH l a b": ":2", "BLPOP l 9.2e15": "[l a]", "BLPOP l -1e-400": "[l b]",
            "BLPOP \(keys) 0.001": "*nil", "BLPOP k \(keys) 0": "-ERR a command may wait for 4096 keys at most, not for 4097",
        ])
        client.send("BLPOP l 10")
        try wait(promptly)
        world.skip(.milliseconds(9_990), suspends: true)
        try expect("a timeout", at: world.time + .milliseconds(5)) { client.unreadCount > 0 }
        try client.expect("*nil")
    }

    /// INFO counts blocked clients and their keys, and a write retries no command that can't be served.
    func queues() throws(Violation) {
        let client: Terminal = try open(leader)
        func retries(_ count: UInt64, _ table: KeyValuePairs<String, String>) throws(Violation) {
            let before: UInt64 = state.execution.statistics.waitersTried
            try client.pipeline(table)
            try same(state.execution.statistics.waitersTried - before, count, "retries after \(table)")
        }
        try client.check(["XGROUP CREATE s g $ MKSTREAM": "+OK", "XGROUP CREATE s group $": "+OK"])
        var readers: [Terminal] = []
        for options in [
            "GROUP g a BLOCK 0", "NOACK GROUP g b BLOCK 0", "COUNT 1 BLOCK 0 GROUP g group", "GROUP group d GROUP g d BLOCK 0",
            "BLOCK 0 NOACK GROUP group e",
        ] { readers.append(try waiter("XREADGROUP \(options) STREAMS s >")) }
        let (first, second): (Terminal, Terminal) = (try waiter("BLPOP l l m 100"), try waiter("BLPOP l 0"))
        let (other, late): (Terminal, Terminal) = (try waiter("KV.ONCE id BZPOPMIN l 0"), try waiter("XREAD BLOCK 0 STREAMS t 9"))
        try expectStored([.waiter: 9])
        try require(
            try info(leader, "clients"),
            [
                "blocked_clients": 9, "total_blocking_keys": 4, "total_blocking_keys_on_nokey": 1, "clients_in_timeout_table": 1,
            ])
        for (type, count) in [(ValueType.list, 2), (.sortedSet, 1), (.stream, 0)] {
            try same(try loadedState().line(for: ByteView("l"), type, in: 0).count, count, "clients that wait for a \(type)")
        }
        try retries(3, ["XADD s 1 f v": "1-0"])
        for index in [0, 4] { try readers[index].expect("[[s [[1-0 [f v]]]]]") }
        try retries(1, ["MULTI": "+OK", "XADD t 1 f v": "+QUEUED", "XADD t 2 f v": "+QUEUED", "EXEC": "[1-0 2-0]"])
        try retries(0, ["SWAPDB 1 2": "+OK", "DEL t": ":1", "SET m v": "+OK", "DEL m": ":1"])
        try retries(1, ["RPUSH l a": ":1"])
        try first.expect("[l a]")
        try retries(3, ["XGROUP DESTROY s g": ":1"])
        for reader in readers[1...3] { try reader.expect("-NOGROUP…") }
        try require(try info(leader, "commandstats").row("cmdstat_xreadgroup"), ["calls": 5, "failed_calls": 3])
        for gone in [second, other, late] { gone.close() }
        try expectStored([.waiter: 0, .pendingDelivery: 0])
        try require(
            try info(leader, "clients"), ["blocked_clients": 0, "total_blocking_keys": 0, "total_blocking_keys_on_nokey": 0])
        try require(!state.hasWaiting(leader.id), "a node without blocked clients still counts as having some")
        // No metric counts the index, which would otherwise grow with every key and id that a client has ever waited for.
        let tables: [(name: String?, content: Mirror)] = Mirror(reflecting: state.execution.waiters).children
            .map { ($0.label, Mirror(reflecting: $0.value)) }.filter { $0.1.displayStyle == .dictionary }
        try require(!tables.isEmpty, "the index of blocked clients can't be inspected")
        for (name, content) in tables { try same(content.children.count, 0, "entries left in \(name ?? "the index")") }
    }

    /// A pop is final exactly when its reply has been sent or skipped, and a half-closed client doesn't wait.
    func replies() throws(Violation) {
        let (client, skipper): (Terminal, Terminal) = (try open(leader), try waiter("CLIENT REPLY SKIP"))
        skipper.send("BLPOP l 0", "BLPOP l 0")
        try wait(promptly)
        try check(client, items: 3, ["RPUSH l a": ":1"])
        try check(client, items: 2, ["RPUSH l b": ":1"])
        try skipper.expect("[l b]")
        // The reply to BLPOP has 18 bytes.
        for (room, left) in [(17, "a b c d e"), (18, "b c d e")] {
            try client.check(["RPUSH l a b c d e": ":5", "ZADD z 1 a 2.5 b 3 c 4 d 5 e": ":5"])
            let slow: Terminal = try open(leader)
            slow.stopReading(bytes: room)
            slow.send(
                "BLPOP l 0", "BLMPOP 0 1 l RIGHT COUNT 2", "BLMPOP 0 1 l LEFT COUNT 2", "BZMPOP 0 1 z MAX COUNT 2",
                "BZMPOP 0 1 z MIN COUNT 2")
            try expectStored([.pendingDelivery: room == 18 ? 4 : 5])
            try client.check(["ZADD z 9 a": ":1", "ZREM z c": ":1"])
            slow.close()
            try expectStored([.pendingDelivery: 0])
            try client.check(["LRANGE l 0 -1": "[\(left)]", "ZRANGE z 0 -1 WITHSCORES": "[b 2.5 d 4 e 5 a 9]", "DEL l z": ":2"])
        }
        for isBlocked in [false, true] {
            let leaver: Terminal = try open(leader)
            leaver.send("BLPOP l 0")
            if isBlocked { try wait(promptly) }
            leaver.endInput()
            try leaver.expectClose()
            try expectStored([.waiter: 0])
        }
        let before: LogIndex = state.appliedIndex
        try client.pipeline(["KV.ONCE a INCR n": ":1", "KV.ONCE b XREAD STREAMS s 0": "*nil", "INCR n": ":2"])
        try same(state.appliedIndex, before.next, "the last entry after commands that can't block")
    }

    /// A stopping node sends no element that the end of its incarnation puts back.
    func shutdown() throws(Violation) {
        let (blocked, client): (Terminal, Terminal) = (try waiter("BLPOP l 0"), try open(leader))
        client.send("RPUSH l a b", "BLPOP l 0")
        try expect("the node to take the commands", within: promptly) { client.link.pipes[0].inFlight == 0 }
        leader.isStopping = true
        world.post(.event(.shutdownRequested), to: leader)
        try client.expect(":2")
        for closed in [blocked, client] {
            try closed.expectClose()
            try expectLog(leader, .notice, "closed client \(closed.address): the element popped for it is put back…")
        }
        try expect("the exit", within: promptly) { !leader.isUp }
        try elect(among: machines)
        try open(leader).check(["LRANGE l 0 -1": "[a b]"])
    }
}
