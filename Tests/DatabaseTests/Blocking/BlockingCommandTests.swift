import Base
import Database
import RESP
import Testing

/// Blocked clients are served in arrival order, identically on all replicas.
struct BlockingCommandTests {
    @Test func blockedClientsAreServedInArrivalOrder() {
        let clients = WaitingClients()
        #expect(clients.run(1, "blpop l 0") == "")
        #expect(clients.run(2, "brpop k l 0") == "")
        #expect(clients.run(3, "blmpop 0 1 l left count 2") == "")
        #expect(clients.run(4, "blpop l 0") == "")
        #expect(clients.machine.waitingCommands == 4)
        #expect(clients.machine.blockingKeyCount == 2)
        #expect(clients.run(9, "rpush l a b c d") == ":4")
        #expect(clients.read(1) == "*2|$1|l|$1|a")
        #expect(clients.read(2) == "*2|$1|l|$1|d")
        #expect(clients.read(3) == "*2|$1|l|*2|$1|b|$1|c")
        #expect(clients.read(4) == "")
        #expect(clients.run(9, "exists l") == ":0")
        #expect(clients.run(9, "lpush l e") == ":1")
        #expect(clients.read(4) == "*2|$1|l|$1|e")
        #expect(clients.machine.waitingCommands == 0)
        #expect(clients.machine.blockingKeyCount == 0)
    }

    @Test func servingBlmoveWakesClientsBlockedOnItsDestination() {
        let clients = WaitingClients()
        clients.run(1, "blmove a b left right 0")
        clients.run(2, "brpoplpush b c 0")
        clients.run(3, "blpop c c c 0")
        clients.run(9, "rpush a x")
        #expect(clients.read(1) == "$1|x")
        #expect(clients.read(2) == "$1|x")
        #expect(clients.read(3) == "*2|$1|c|$1|x")
        // In a cycle, each client is served once.
        clients.run(1, "blmove a b left right 0")
        clients.run(2, "blmove b a left right 0")
        clients.run(9, "rpush a x")
        #expect(clients.read(1) + clients.read(2) == "$1|x$1|x")
        #expect(clients.run(9, "lrange a 0 -1") == "*1|$1|x")
    }

    @Test func onlyAKeyOfTheRightTypeWakesAClient() {
        let clients = WaitingClients()
        clients.run(1, "blpop k 0")
        clients.run(2, "bzpopmin k 0")
        clients.run(3, "bzmpop 0 1 k max count 2")
        clients.run(9, "set k v")
        clients.run(9, "del k")
        clients.run(9, "zadd k 1 a 2.5 b 3 c")
        #expect(clients.read(1) == "")
        #expect(clients.read(2) == "*3|$1|k|$1|a|$1|1")
        #expect(clients.read(3) == "*2|$1|k|*2|*2|$1|c|$1|3|*2|$1|b|$3|2.5")
        clients.run(9, "rpush m x")
        clients.run(9, "rename m k")
        #expect(clients.read(1) == "*2|$1|k|$1|x")
        // If one client can't be served, the others in the queue still are.
        clients.run(9, "set t v")
        clients.run(1, "blmove l t left left 0")
        clients.run(2, "blmove l u left left 0")
        clients.run(9, "rpush l x")
        #expect(clients.read(1).hasPrefix("-WRONGTYPE"))
        #expect(clients.read(2) == "$1|x")
    }

    @Test func swapdbWakesBlockedClients() {
        let clients = WaitingClients()
        clients.run(1, "blpop l 0", database: 1)
        clients.run(9, "rpush l x")
        #expect(clients.read(1) == "")
        clients.run(9, "swapdb 0 1")
        #expect(clients.read(1) == "*2|$1|l|$1|x")
    }

    @Test func timeoutsAreParsedAsInRedis() {
        let clients = WaitingClients()
        for (text, reply) in [
            ("1e400", "-ERR timeout is out of range"), ("inf", "-ERR timeout is out of range"),
            ("1e16", "-ERR timeout is out of range"), ("-1e400", "-ERR timeout is negative"),
            ("1e5000", "-ERR timeout is not a float or out of range"), ("nan", "-ERR timeout is not a float or out of range"),
            ("1e-400", ""),
        ] { #expect(clients.run(1, "blpop l \(text)") == reply, "\(text)") }
        clients.advance(milliseconds: 1)
        #expect(clients.read(1) == "*-1")
    }

    @Test func timeoutsFollowLogTime() {
        let clients = WaitingClients()
        clients.version = .three
        clients.run(1, "blpop l 0.0101")
        clients.run(2, "blpop l 0")
        clients.advance(milliseconds: 10)
        #expect(clients.read(1) == "")
        #expect(clients.machine.nextExpiryTime == WallTime(microseconds: 1_700_000_000_011_000))
        // Data pushed by the entry that reaches the timeout goes to the next client.
        clients.now.microseconds += 1000
        clients.run(9, "rpush l x")
        #expect(clients.read(1) == "_")
        #expect(clients.read(2) == "*2|$1|l|$1|x")
        clients.run(1, "xread block 5 streams s $")
        clients.run(9, "debug set-active-expire 0")
        clients.advance(milliseconds: 5)
        #expect(clients.read(1) == "_")
        #expect(clients.machine.waitingCommands == 0)
    }

    @Test func streamReadersBlockUntilNewEntriesArrive() {
        let clients = WaitingClients()
        clients.run(9, "xadd s 1-1 a 1")
        clients.run(9, "xgroup create s g $")
        clients.run(1, "xread block 0 streams s t $ 0")
        clients.run(2, "xread block 0 streams s 1-1")
        clients.run(3, "xreadgroup group g ann block 0 streams s >")
        clients.run(4, "xreadgroup group g bob block 0 streams s >")
        #expect(clients.run(9, "xadd s 1-2 a 2") == "$3|1-2")
        let entry = "*1|*2|$1|s|*1|*2|$3|1-2|*2|$1|a|$1|2"
        #expect([1, 2, 3, 4].map { clients.read($0) } == [entry, entry, entry, ""])
        clients.run(9, "xgroup destroy s g")
        #expect(clients.read(4).hasPrefix("-NOGROUP"))
        clients.run(9, "xgroup create s g $")
        clients.run(4, "xreadgroup group g bob block 0 streams s >")
        clients.run(1, "xread block 0 streams s $")
        clients.run(9, "del s")
        #expect(clients.read(4).hasPrefix("-NOGROUP"))
        #expect(clients.read(1) == "")
    }

    /// A new entry goes to the first reader of each group, without a scan of all blocked readers.
    @Test func xaddDoesNotScanIdleGroupReaders() throws {
        let clients = WaitingClients()
        for group in ["g", "h"] { clients.run(99, "xgroup create s \(group) $ mkstream") }
        for client in 1...40 as ClosedRange<UInt64> {
            clients.run(client, "xreadgroup count 1 group \(client % 2 == 0 ? "g" : "h") \(client) noack block 0 streams s >")
        }
        clients.run(41, "xread block 0 streams s $")
        #expect(clients.machine.blockingKeyCount == 1 && clients.machine.unblockOnDeleteKeyCount == 1)
        func served() -> [UInt64] { (1...41).filter { clients.read($0) != "" } }
        clients.run(99, "xadd s 1 a b")
        #expect(served() == [1, 2, 41])
        #expect(
            clients.machine.execution.statistics.waitersTried == 5, "includes the next reader of each group, which finds no entry"
        )
        clients.close(4)
        try clients.reload()
        clients.run(99, "eval redis.call('xadd',KEYS[1],2,'a','b')redis.call('xadd',KEYS[1],3,'a','b') 1 s")
        #expect(served() == [3, 5, 6, 8])
        clients.run(99, "xgroup destroy s g")
        #expect(served() == Array(stride(from: 10, through: 40, by: 2)))
    }

    /// As in Redis 7.2, even if a different key woke the client.
    @Test func multiKeyPopTakesFromTheFirstNonEmptyKey() {
        for (pop, push, value) in [
            ("blpop a b 0", "rpush", "x"), ("blmpop 0 2 a b left", "rpush", "x"), ("bzpopmin a b 0", "zadd", "1 x"),
        ] {
            let clients = WaitingClients()
            clients.run(1, pop)
            let words = value.split(separator: " ").map { "'\($0)'" }.joined(separator: ",")
            clients.run(9, "eval redis.call('\(push)','b',\(words))redis.call('\(push)','a',\(words)) 0")
            #expect(clients.read(1).contains("$1|a"), "\(pop)")
            #expect(clients.run(9, "exists a b") == ":1")
        }
    }

    @Test func clientUnblockWakesAClient() {
        let clients = WaitingClients()
        clients.run(1, "blpop l 0")
        clients.run(101, "blpop l 0")
        #expect(clients.run(9, "client unblock 2") == ":0")
        #expect(clients.run(9, "client unblock 101") == ":0", "the client belongs to another node")
        #expect(clients.run(9, "client unblock 1 error") == ":1")
        #expect(clients.read(1) == "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
        clients.run(1, "blpop l 0")
        #expect(clients.run(9, "client unblock 1") == ":1")
        #expect(clients.read(1) == "*-1")
    }

    @Test func blockedClientsSurviveAReload() throws {
        let clients = WaitingClients()
        clients.run(1, "blpop l k 0")
        clients.run(2, "blpop k 5")
        clients.run(3, "xread block 0 streams s $")
        clients.run(101, "blpop k 0")
        clients.run(9, "rpush other x")
        clients.run(4, "blpop other 0")
        clients.absent(2, through: 0)
        try clients.reload()
        #expect(clients.machine.waitingCommands == 4)
        #expect(clients.machine.isAbsent(NodeID(2)))
        clients.run(9, "rpush k x y z")
        #expect(clients.read(1) == "*2|$1|k|$1|x")
        #expect(clients.read(2) == "*2|$1|k|$1|y")
        #expect(clients.run(9, "lrange k 0 -1") == "*1|$1|z")
        clients.run(9, "xadd s 1 a b")
        #expect(clients.read(3).hasPrefix("*1|*2|$1|s"))
        clients.close(4)
        #expect(clients.run(9, "lrange other 0 -1") == "*1|$1|x", "pending deliveries survive too")
    }

    @Test func keyCountAndTimeoutAreCheckedBeforeBlocking() {
        let clients = WaitingClients()
        let keys = (0...Execution.keysPerWaiterMax).map { "k\($0)" }.joined(separator: " ")
        #expect(clients.run(1, "blpop \(keys) 0") == "-ERR a command may wait for 4096 keys at most, not for 4097")
        #expect(clients.run(1, "blpop l \(Int64.max)") == "-ERR timeout is out of range")
        #expect(clients.run(1, "blpop l inf") == "-ERR timeout is out of range")
        #expect(clients.run(1, "blpop l -0.001") == "-ERR timeout is negative")
        #expect(clients.run(1, "blpop l x") == "-ERR timeout is not a float or out of range")
        #expect(clients.machine.waitingCommands == 0)
    }
}
