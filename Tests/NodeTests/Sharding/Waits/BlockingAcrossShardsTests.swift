import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// The forms and races of blocking commands on keys of two shards. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct BlockingAcrossShardsTests {
    private let cluster: MiniCluster
    private let waiter: Console
    private let writer: Console

    init() throws {
        cluster = try .serving(shards: 2)
        waiter = Console(cluster, on: 0)
        writer = Console(cluster, on: 1)
    }

    private func fill(_ text: String, _ first: String, _ second: String) -> String {
        text.replacing("K1", with: first).replacing("K2", with: second)
    }

    /// The client stays blocked until the last of the changes.
    @Test(arguments: [["{b}", "{a}"], ["{a}", "{b}"]]) func eachCommandRepliesOnceAKeyHasDataForIt(tags: [String]) {
        let groups: [String] = ["XGROUP CREATE K1 g 0 MKSTREAM", "XADD K2 1-1 f v", "XGROUP CREATE K2 g $"]
        let streams: [String] = ["XADD K1 5-7 f v", "XADD K2 6-2 f w"]
        let both: String = "[[K1 [[5-7 [f v]]]] [K2 [[6-2 [f w]]]]]"
        let rows: [(setup: [String], command: String, changes: [String], reply: String)] = [
            ([], "BRPOP K1 K2 K1 0", ["SET K1 text", "RPUSH K2 1 2"], "[K2 2]"),
            ([], "BZPOPMIN K1 K2 0", ["RPUSH K2 1", "ZADD K1 1 m 2 n"], "[K1 m 1]"),
            ([], "BZPOPMAX K1 K2 9e12", ["ZADD K2 1 m 2 n"], "[K2 n 2]"),
            ([], "BLMPOP 0 2 K1 K2 LEFT", ["RPUSH K2 1 2"], "[K2 [1]]"),
            ([], "BLMPOP 0 2 K1 K2 RIGHT COUNT 1", ["RPUSH K1 1 2"], "[K1 [2]]"),
            ([], "BZMPOP 0 3 K1 K1 K2 MAX COUNT 2", ["ZADD K2 1 m 2 n"], "[K2 [[n 2] [m 1]]]"),
            (["RPUSH K2 0"], "BRPOPLPUSH K1 K2 0", ["RPUSH K1 1 2"], "2"),
            (streams, "XREAD BLOCK 0 STREAMS K1 K2 5-6 0", [], both),
            (streams, "XREAD BLOCK 0 STREAMS K1 K2 + +", [], both),
            (streams, "XREAD COUNT 1 BLOCK 0 STREAMS K1 K2 5-7 $", ["XADD K2 6-3 g x"], "[[K2 [[6-3 [g x]]]]]"),
            (streams + ["XDEL K2 6-2"], "XREAD BLOCK 0 COUNT -1 STREAMS K1 K2 $ 0", ["XADD K1 6 g x"], "[[K1 [[6-0 [g x]]]]]"),
            ([], "XREAD BLOCK 0 STREAMS K1 K2 9 +", ["XADD K1 8 f v", "XADD K2 0-1 g x"], "[[K2 [[0-1 [g x]]]]]"),
            (groups, "XREADGROUP NOACK BLOCK 0 GROUP g c STREAMS K1 K2 > >", ["DEL K2"], "-NOGROUP…"),
            (groups, "XREADGROUP GROUP g c BLOCK 0 STREAMS K1 K2 > 0", [], "[[K2 []]]"),
        ]
        for console in [waiter, writer] { console.expect("SELECT 3 => +OK") }
        for (number, row) in rows.enumerated() {
            func named(_ text: String) -> String { fill(text, "\(tags[0])\(number)", "\(tags[1])\(number)") }
            for command in row.setup { writer.ask(named(command)) }
            var unsent: String = named(row.command)
            for change in row.changes {
                waiter.expect("\(unsent) =>")
                unsent = ""
                writer.ask(named(change))
            }
            waiter.expect("\(unsent) => \(named(row.reply))")
        }
    }

    @Test func commandThatCannotBlockRepliesAsInOneShard() {
        for key in ["{b}1s", "{b}2s", "{a}2s"] { waiter.ask("XGROUP CREATE \(key) g 0 MKSTREAM") }
        let commands: [String] = [
            "BLPOP K1 K2 -0.5", "BLPOP K1 K2 x", "BLPOP K1 K2 1e17", "BLPOP K1 K2 9223372036854000", "BLMOVE K1 K2 UP LEFT 0",
            "BLMOVE K1 K2 LEFT UP 0", "BLMPOP 0 2 K1 K2", "BLMPOP 0 2 K1 K2 MIN", "BZMPOP 0 2 K1 K2 LEFT",
            "BLMPOP 0 2 K1 K2 LEFT COUNT", "BLMPOP 0 2 K1 K2 LEFT COUNT 0", "BLMPOP 0 2 K1 K2 LEFT COUNT x",
            "BLMPOP 0 2 K1 K2 LEFT LIMIT 1", "BLMPOP 0 2 K1 K2 LEFT COUNT 1 1", "XREAD STREAMS K1 K2 0 0",
            "XREAD BLOCK -1 BLOCK 0 STREAMS K1 K2 0 0", "XREAD BLOCK 0 COUNT x STREAMS K1 K2 0 0",
            "XREAD BLOCK 0 LIMIT 1 STREAMS K1 K2 0 0", "XREAD BLOCK 0 NOACK STREAMS K1 K2 0 0", "XREAD BLOCK 0 STREAMS K1 K2 0 >",
            "XREAD BLOCK 0 STREAMS K1 K2 x 0", "XREAD BLOCK 0 STREAMS K1 K2 0 0 0", "XREAD GROUP g c BLOCK 0 STREAMS K1s K2s 0 0",
            "XREADGROUP BLOCK 0 STREAMS K1s K2s > >", "XREADGROUP GROUP g c BLOCK 0 STREAMS K1s K2s > $",
        ]
        for command in commands {
            let reply: String = waiter.ask(fill(command, "{b}1", "{b}2"))
            #expect(!reply.isEmpty, "\(command)")
            waiter.expect("\(fill(command, "{b}1", "{a}2")) => \(reply)")
        }
    }

    @Test func commandWaitsForAtMost4096Keys() {
        let keys: String = String(repeating: " f", count: 4_094)
        waiter.expect(
            """
            RPUSH b 1 => :1
            BLPOP b a f\(keys) 0 => -ERR a command may wait for 4096 keys at most, not for 4097
            BLPOP b a\(keys) 0 => [b 1]
            """)
    }

    @Test func waitEndsAtItsTimeoutAndIsNotLoggedAsSlow() {
        waiter.expect(
            """
            BLPOP b a 2.5\r\nPING =>
            2> XREAD BLOCK 2520 STREAMS {b}s {a}s 0 0 =>
            wait 2499
            =>
            wait 1
            => nil +PONG
            wait 19
            2> =>
            wait 1
            2> => nil
            SLOWLOG LEN => :0
            """)
    }

    @Test func timeoutDoesNotEndAWaitBeforeItHasSeenAllKeys() {
        writer.expect("RPUSH a 1 => :1")
        cluster.paused = [1]
        waiter.expect("BLPOP b a 0.001 =>\nwait 20\n=>")
        cluster.paused = []
        waiter.expect("=> [a 1]")
    }

    @Test func onePushServesAsManyWaitersAsItHasElements() {
        for client in 1...22 { waiter.ask("BLPOP a b 0", as: client, expectsReply: false) }
        writer.expect("RPUSH a\(String(repeating: " e", count: 20)) => :20")
        cluster.run(milliseconds: 5)
        let replies: [String] = (1...22).map { waiter.ask("", as: $0, expectsReply: false) }
        expectEqual(replies, Array(repeating: "[a e]", count: 20) + ["", ""])
    }

    @Test func entryReachesEveryReaderButOneConsumerOfAGroup() {
        for key in ["a", "b"] { writer.expect("XGROUP CREATE \(key) g 0 MKSTREAM => +OK") }
        let (first, second) = ("[[a [[1-0 [f v]]]]]", "[[a [[2-0 [f v]]]]]")
        waiter.expect(
            """
            XREAD BLOCK 0 STREAMS b a 0 1 =>
            2> XREAD BLOCK 0 STREAMS b a 0 $ =>
            3> XREAD BLOCK 0 STREAMS b a 0 0 =>
            4> XREADGROUP GROUP g c BLOCK 0 STREAMS b a > > =>
            5> XREADGROUP GROUP g c BLOCK 0 STREAMS b a > > =>
            6> XADD a 1 f v => 1-0
            2> => \(first)
            3> => \(first)
            4> => \(first)
            6> XADD a 2 f v => 2-0
            => \(second)
            5> => \(second)
            """)
    }

    /// The keys are in the client's shard, in the other one, or in both.
    @Test(arguments: ["b >", "a >", "b a > >", "a b > >"]) func claimWakesForAnIdleOrReleasedEntry(streams: String) {
        let key: Substring = streams.prefix(1)
        for key in ["a", "b"] { writer.expect("XGROUP CREATE \(key) g 0 MKSTREAM => +OK") }
        waiter.expect(
            """
            XADD \(key) 1 f v => 1-0
            XREADGROUP GROUP g crashed STREAMS \(key) > => [[\(key) [[1-0 [f v]]]]]
            XREADGROUP GROUP g c BLOCK 0 CLAIM 300 STREAMS \(streams) =>
            wait 200
            =>
            wait 150
            => [[\(key) [[1-0 [f v] :3… :1]]]]
            XREADGROUP GROUP g c BLOCK 0 CLAIM 60000 STREAMS \(streams) =>
            2> XNACK \(key) g FAIL IDS 1 1-0 => :1
            => [[\(key) [[1-0 [f v] :… :2]]]]
            """)
    }

    @Test func waitNoticesAPushDuringItsFirstLookASwapAndANewLink() {
        cluster.paused = [1]
        waiter.expect("BLPOP a b 0 =>\n2> RPUSH b 1 => :1")
        cluster.paused = []
        waiter.expect("=> [b 1]\nBLPOP a b 0 =>")
        writer.expect("SELECT 1\r\nRPUSH a 2\r\nSWAPDB 0 1\r\nSELECT 0 => +OK :1 +OK +OK")
        waiter.expect("=> [a 2]\nBLPOP a b 0 =>")
        cluster.disconnect(0, 1)
        writer.expect("RPUSH a 3 => :1")
        cluster.skip(milliseconds: 200)
        waiter.expect("=> [a 3]")
    }

    /// Pushes an element, and pauses its shard just before the waiter's attempt to pop it is executed.
    private func interruptAttempt(isLost: Bool) {
        cluster.paused = [0]
        writer.expect("RPUSH a 1 => :1")
        // The waiter's node asks for the key's state, and gets the answer.
        for paused in [1, 0] {
            cluster.paused = [paused]
            cluster.settle()
        }
        if isLost { writer.expect("LPOP a => 1") }
        cluster.paused = [1]
        cluster.run(milliseconds: 2)
    }

    @Test(arguments: [("BLPOP a b 0", 2, "[a 2]"), ("BLPOP a b 0", 3, "[a 2]"), ("BLMOVE a b LEFT LEFT 0", 2, "2")])
    func clientWhoseElementWasTakenKeepsWaiting(command: String, version: Int, reply: String) {
        waiter.expect("HELLO \(version) => …\n\(command)\r\nPING =>")
        interruptAttempt(isLost: true)
        cluster.paused = []
        cluster.run(milliseconds: 30)
        waiter.expect("=>\n2> INFO clients => …blocked_clients:1…\n2> RPUSH a 2 => :1\n=> \(reply) +PONG")
    }

    @Test(arguments: [false, true], [false, true]) func timeoutAndUnblockAwaitTheOutcomeOfAPop(isLost: Bool, unblocks: Bool) {
        let id: Substring = waiter.ask("CLIENT ID").dropFirst()
        waiter.expect("BLPOP a b \(unblocks ? 0 : 0.02) =>")
        interruptAttempt(isLost: isLost)
        if unblocks { waiter.expect("2> CLIENT UNBLOCK \(id) =>") }
        waiter.expect("wait 30\n=>")
        cluster.paused = []
        waiter.expect(isLost ? "=> nil" : "=> [a 1]")
        if unblocks { waiter.expect(isLost ? "2> => :1" : "2> => :0") }
    }

    @Test(arguments: ["BLPOP a 0", "BLPOP a b 0"]) func clientUnblockEndsAWaitInAnotherShard(command: String) {
        let unblock: String = "2> CLIENT UNBLOCK \(waiter.ask("CLIENT ID").dropFirst())"
        waiter.expect(
            """
            \(command) =>
            \(unblock) NOW => -ERR…
            \(unblock) ERROR 1 => -ERR…
            \(unblock) TIMEOUT => :1
            \(unblock) => :0
            \(command) => nil
            \(unblock) ERROR => :1
            => -UNBLOCKED client unblocked via CLIENT UNBLOCK
            2> INFO commandstats => …cmdstat_client|unblock:calls=5,…
            """)
    }

    @Test func deletedUserTakesNoElement() {
        waiter.expect(
            """
            ACL SETUSER u on nopass ~* +@all => +OK
            2> AUTH u x => +OK
            2> BLPOP a b 0 =>
            ACL DELUSER u => :1
            2> => (closed)
            RPUSH a 1 => :1
            LLEN a => :1
            """)
    }

    @Test func waitOnLockedKeysSeesTheWholeTransaction() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        let (waiter, home) = (Console(cluster, on: 0), Console(cluster, on: 1))
        home.expect("RPUSH b 3 => :1")
        cluster.paused = [2]
        home.expect("MULTI\r\nRPUSH c 1 2\r\nSET a v\r\nEXEC => +OK +QUEUED +QUEUED")
        waiter.expect("BLPOP c b 0 =>\n2> BLPOP {c}none b 0 =>\n3> XREAD BLOCK 0 STREAMS {b}s {c}s 0 $ =>")
        cluster.paused = []
        home.expect("=> [:2 +OK]")
        cluster.run(milliseconds: 30)
        waiter.expect("=> [c 1]\n2> => [b 3]\n3> =>\nXADD {c}s 1 f v => 1-0\n3> => [[{c}s [[1-0 [f v]]]]]")
    }
}
