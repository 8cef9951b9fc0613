import Base
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// Blocked clients are served in arrival order, identically on all replicas.
struct BlockingCommandTests {
    @Test func blockedClientsAreServedInArrivalOrder() {
        let clients = LogDriver()
        expectEqual(clients.run("blpop l 0", client: 1), "")
        expectEqual(clients.run("brpop k l 0", client: 2), "")
        expectEqual(clients.run("blmpop 0 1 l left count 2", client: 3), "")
        expectEqual(clients.run("blpop l 0", client: 4), "")
        expectEqual(clients.machine.waitingCommands, 4)
        expectEqual(clients.machine.blockingKeyCount, 2)
        expectEqual(clients.run("rpush l a b c d", client: 9), ":4")
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|a")
        expectEqual(clients.takeReplies(of: 2), "*2|$1|l|$1|d")
        expectEqual(clients.takeReplies(of: 3), "*2|$1|l|*2|$1|b|$1|c")
        expectEqual(clients.takeReplies(of: 4), "")
        expectEqual(clients.run("exists l", client: 9), ":0")
        expectEqual(clients.run("lpush l e", client: 9), ":1")
        expectEqual(clients.takeReplies(of: 4), "*2|$1|l|$1|e")
        expectEqual(clients.machine.waitingCommands, 0)
        expectEqual(clients.machine.blockingKeyCount, 0)
    }

    @Test func servingBlmoveWakesClientsBlockedOnItsDestination() {
        let clients = LogDriver()
        clients.run("blmove a b left right 0", client: 1)
        clients.run("brpoplpush b c 0", client: 2)
        clients.run("blpop c c c 0", client: 3)
        clients.run("rpush a x", client: 9)
        expectEqual(clients.takeReplies(of: 1), "$1|x")
        expectEqual(clients.takeReplies(of: 2), "$1|x")
        expectEqual(clients.takeReplies(of: 3), "*2|$1|c|$1|x")
        // In a cycle, each client is served once.
        clients.run("blmove a b left right 0", client: 1)
        clients.run("blmove b a left right 0", client: 2)
        clients.run("rpush a x", client: 9)
        expectEqual(clients.takeReplies(of: 1) + clients.takeReplies(of: 2), "$1|x$1|x")
        expectEqual(clients.run("lrange a 0 -1", client: 9), "*1|$1|x")
    }

    @Test func onlyAKeyOfTheRightTypeWakesAClient() {
        let clients = LogDriver()
        clients.run("blpop k 0", client: 1)
        clients.run("bzpopmin k 0", client: 2)
        clients.run("bzmpop 0 1 k max count 2", client: 3)
        clients.run("set k v", client: 9)
        clients.run("del k", client: 9)
        clients.run("zadd k 1 a 2.5 b 3 c", client: 9)
        expectEqual(clients.takeReplies(of: 1), "")
        expectEqual(clients.takeReplies(of: 2), "*3|$1|k|$1|a|$1|1")
        expectEqual(clients.takeReplies(of: 3), "*2|$1|k|*2|*2|$1|c|$1|3|*2|$1|b|$3|2.5")
        clients.run("rpush m x", client: 9)
        clients.run("rename m k", client: 9)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|k|$1|x")
        // If one client can't be served, the others in the queue still are.
        clients.run("set t v", client: 9)
        clients.run("blmove l t left left 0", client: 1)
        clients.run("blmove l u left left 0", client: 2)
        clients.run("rpush l x", client: 9)
        #expect(clients.takeReplies(of: 1).hasPrefix("-WRONGTYPE"))
        expectEqual(clients.takeReplies(of: 2), "$1|x")
    }

    @Test func swapdbWakesBlockedClients() {
        let clients = LogDriver()
        clients.database = 1
        clients.run("blpop l 0", client: 1)
        clients.database = 0
        clients.run("rpush l x", client: 9)
        expectEqual(clients.takeReplies(of: 1), "")
        clients.run("swapdb 0 1", client: 9)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|l|$1|x")
    }

    @Test func timeoutsAreParsedAsInRedis() {
        let clients = LogDriver()
        for (text, reply) in [
            ("1e400", "-ERR timeout is out of range"), ("inf", "-ERR timeout is out of range"),
            ("1e16", "-ERR timeout is out of range"), ("-1e400", "-ERR timeout is negative"),
            ("1e5000", "-ERR timeout is not a float or out of range"), ("nan", "-ERR timeout is not a float or out of range"),
            ("1e-400", ""),
        ] { expectEqual(clients.run("blpop l \(text)", client: 1), reply, "\(text)") }
        clients.advance(milliseconds: 1)
        expectEqual(clients.takeReplies(of: 1), "*-1")
    }

    @Test func timeoutsFollowLogTime() {
        let clients = LogDriver()
        clients.version = .three
        clients.run("blpop l 0.0101", client: 1)
        clients.run("blpop l 0", client: 2)
        clients.advance(milliseconds: 10)
        expectEqual(clients.takeReplies(of: 1), "")
        expectEqual(clients.machine.nextExpiryTime, WallTime(microseconds: 1_700_000_000_011_000))
        // Data pushed by the entry that reaches the timeout goes to the next client.
        clients.now.microseconds += 1000
        clients.run("rpush l x", client: 9)
        expectEqual(clients.takeReplies(of: 1), "_")
        expectEqual(clients.takeReplies(of: 2), "*2|$1|l|$1|x")
        clients.run("xread block 5 streams s $", client: 1)
        clients.run("debug set-active-expire 0", client: 9)
        clients.advance(milliseconds: 5)
        expectEqual(clients.takeReplies(of: 1), "_")
        expectEqual(clients.machine.waitingCommands, 0)
    }

    @Test func streamReadersBlockUntilNewEntriesArrive() {
        let clients = LogDriver()
        clients.run("xadd s 1-1 a 1", client: 9)
        clients.run("xgroup create s g $", client: 9)
        clients.run("xread block 0 streams s t $ 0", client: 1)
        clients.run("xread block 0 streams s 1-1", client: 2)
        clients.run("xreadgroup group g ann block 0 streams s >", client: 3)
        clients.run("xreadgroup group g bob block 0 streams s >", client: 4)
        expectEqual(clients.run("xadd s 1-2 a 2", client: 9), "$3|1-2")
        let entry = "*1|*2|$1|s|*1|*2|$3|1-2|*2|$1|a|$1|2"
        expectEqual([1, 2, 3, 4].map { clients.takeReplies(of: $0) }, [entry, entry, entry, ""])
        clients.run("xgroup destroy s g", client: 9)
        #expect(clients.takeReplies(of: 4).hasPrefix("-NOGROUP"))
        clients.run("xgroup create s g $", client: 9)
        clients.run("xreadgroup group g bob block 0 streams s >", client: 4)
        clients.run("xread block 0 streams s $", client: 1)
        clients.run("del s", client: 9)
        #expect(clients.takeReplies(of: 4).hasPrefix("-NOGROUP"))
        expectEqual(clients.takeReplies(of: 1), "")
    }

    /// A new entry goes to the first reader of each group, without a scan of all blocked readers.
    @Test func xaddDoesNotScanIdleGroupReaders() throws {
        let clients = LogDriver()
        for group in ["g", "h"] { clients.run("xgroup create s \(group) $ mkstream", client: 99) }
        for client in 1...40 as ClosedRange<UInt64> {
            clients.run(
                "xreadgroup count 1 group \(client % 2 == 0 ? "g" : "h") \(client) noack block 0 streams s >", client: client)
        }
        clients.run("xread block 0 streams s $", client: 41)
        #expect(clients.machine.blockingKeyCount == 1 && clients.machine.unblockOnDeleteKeyCount == 1)
        func served() -> [UInt64] { (1...41).filter { clients.takeReplies(of: $0) != "" } }
        clients.run("xadd s 1 a b", client: 99)
        expectEqual(served(), [1, 2, 41])
        expectEqual(
            clients.machine.internals.local.statistics.waitersTried, 5,
            "includes the next reader of each group, which finds no entry"
        )
        clients.disconnect(4)
        try clients.reload()
        clients.run("eval redis.call('xadd',KEYS[1],2,'a','b')redis.call('xadd',KEYS[1],3,'a','b') 1 s", client: 99)
        expectEqual(served(), [3, 5, 6, 8])
        clients.run("xgroup destroy s g", client: 99)
        expectEqual(served(), Array(stride(from: 10, through: 40, by: 2)))
    }

    /// As in Redis 7.2, even if a different key woke the client.
    @Test func multiKeyPopTakesFromTheFirstNonEmptyKey() {
        for (pop, push, value) in [
            ("blpop a b 0", "rpush", "x"), ("blmpop 0 2 a b left", "rpush", "x"), ("bzpopmin a b 0", "zadd", "1 x"),
        ] {
            let clients = LogDriver()
            clients.run(pop, client: 1)
            let words = value.split(separator: " ").map { "'\($0)'" }.joined(separator: ",")
            clients.run("eval redis.call('\(push)','b',\(words))redis.call('\(push)','a',\(words)) 0", client: 9)
            #expect(clients.takeReplies(of: 1).contains("$1|a"), "\(pop)")
            expectEqual(clients.run("exists a b", client: 9), ":1")
        }
    }

    @Test func clientUnblockWakesAClient() {
        let clients = LogDriver()
        clients.run("blpop l 0", client: 1)
        clients.run("blpop l 0", client: 101)
        expectEqual(clients.run("client unblock 2", client: 9), ":0")
        expectEqual(clients.run("client unblock 101", client: 9), ":0", "the client belongs to another node")
        expectEqual(clients.run("client unblock 1 error", client: 9), ":1")
        expectEqual(clients.takeReplies(of: 1), "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
        clients.run("blpop l 0", client: 1)
        expectEqual(clients.run("client unblock 1", client: 9), ":1")
        expectEqual(clients.takeReplies(of: 1), "*-1")
    }

    @Test func blockedClientsSurviveAReload() throws {
        let clients = LogDriver()
        clients.run("blpop l k 0", client: 1)
        clients.run("blpop k 5", client: 2)
        clients.run("xread block 0 streams s $", client: 3)
        clients.run("blpop k 0", client: 101)
        clients.run("rpush other x", client: 9)
        clients.run("blpop other 0", client: 4)
        clients.reportAbsent(2, through: 0)
        try clients.reload()
        expectEqual(clients.machine.waitingCommands, 4)
        #expect(clients.machine.isAbsent(NodeID(2)))
        clients.run("rpush k x y z", client: 9)
        expectEqual(clients.takeReplies(of: 1), "*2|$1|k|$1|x")
        expectEqual(clients.takeReplies(of: 2), "*2|$1|k|$1|y")
        expectEqual(clients.run("lrange k 0 -1", client: 9), "*1|$1|z")
        clients.run("xadd s 1 a b", client: 9)
        #expect(clients.takeReplies(of: 3).hasPrefix("*1|*2|$1|s"))
        clients.disconnect(4)
        expectEqual(clients.run("lrange other 0 -1", client: 9), "*1|$1|x", "pending deliveries survive too")
    }

    @Test func keyCountAndTimeoutAreCheckedBeforeBlocking() {
        let clients = LogDriver()
        let keys = (0...Execution.keysPerWaiterMax).map { "k\($0)" }.joined(separator: " ")
        expectEqual(clients.run("blpop \(keys) 0", client: 1), "-ERR a command may wait for 4096 keys at most, not for 4097")
        expectEqual(clients.run("blpop l \(Int64.max)", client: 1), "-ERR timeout is out of range")
        expectEqual(clients.run("blpop l inf", client: 1), "-ERR timeout is out of range")
        expectEqual(clients.run("blpop l -0.001", client: 1), "-ERR timeout is negative")
        expectEqual(clients.run("blpop l x", client: 1), "-ERR timeout is not a float or out of range")
        expectEqual(clients.machine.waitingCommands, 0)
    }
}
