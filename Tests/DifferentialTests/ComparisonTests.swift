import Base
import Differential
import Testing

@testable import TestSupport

/// A stub server that returns prepared replies in order.
private final class Script: Subject {
    private let replies: [String: [String]]
    private var asked: [String: Int] = [:]

    init(_ replies: [String: [String]]) { self.replies = replies }

    func begin(_ sequence: CommandSequence) throws(SubjectError) { asked = [:] }
    func pause() throws(SubjectError) {}

    func run(_ steps: [Step]) throws(SubjectError) -> [[UInt8]] {
        steps.map { step in
            let list = replies[step.line] ?? ["+OK"]
            let number = asked[step.line, default: 0]
            asked[step.line] = number + 1
            return Word((list[min(number, list.count - 1)].split(separator: "|").joined(separator: "\r\n") + "\r\n").utf8)
        }
    }
}

/// Replies are written with `|` for CRLF.
@Suite struct ComparisonTests {
    /// Returns the mismatch between the two replies to a command, or nil if they agree.
    private func mismatch(
        _ line: String, _ ours: String, _ theirs: String, before: [String: String] = [:], peer: NewerPeer? = nil
    ) throws -> Mismatch? {
        var mine = before.mapValues { [$0] }
        mine[line] = [ours]
        let run = PairRun(coracle: Script(mine), peer: Script([line: [theirs]]), newerPeer: peer)
        return try run.run(CommandSequence([Step(line)])).mismatch
    }

    @Test(arguments: [
        (NewerPeer.redis, "object encoding s1", "$6|embstr", "$3|raw"), (.redis, "bitcount absent 0", ":0", "-ERR syntax error"),
        (.redis, "lset l1 9223372036854775807 a", "-ERR index out of range", "+OK"),
        (.redis, "xinfo stream q1", "*2|$6|length|:1", "*4|$6|length|:1|$10|iids-added|:0"),
        (.valkey, "zadd z1 0x10 a", ":1", "-ERR value is not a valid float"),
        (.valkey, "scan 0 type a", "*2|$1|0|*0", "-ERR unknown type name 'a'"),
    ]) func changesOfNewerServersAreAllowedOnlyAgainstThem(peer: NewerPeer, line: String, ours: String, theirs: String) throws {
        #expect(try mismatch(line, ours, theirs, before: ["type absent": "+none"], peer: peer) == nil)
        #expect(try mismatch(line, ours, theirs, before: ["type absent": "+none"]) != nil)
    }

    @Test(arguments: [
        (NewerPeer.redis, "object encoding s1", "$3|int", "$3|raw"), (.redis, "bitcount s1 0", ":0", "-ERR syntax error"),
        (.redis, "lset l1 5 a", "-ERR index out of range", "+OK"),
        (.redis, "xinfo stream q1", "*2|$6|length|:2", "*4|$6|length|:1|$10|iids-added|:0"),
        (.redis, "zadd z1 0x10 a", ":1", "-ERR value is not a valid float"),
        (.valkey, "zadd z1 a a", ":1", "-ERR value is not a valid float"),
    ]) func otherDifferencesFromNewerServersAreDetected(peer: NewerPeer, line: String, ours: String, theirs: String) throws {
        #expect(try mismatch(line, ours, theirs, before: ["type s1": "+string"], peer: peer) != nil)
    }

    @Test func changesOfNewerServersAreRecognizedInTransactions() throws {
        func outcome(_ line: String, _ ours: String, _ theirs: String, peer: NewerPeer?) throws -> PairOutcome {
            let step = Step(transaction: [Step(line), Step("incr n1")])
            let sides = [ours, theirs].map { Script([step.line: ["*4|+OK|+QUEUED|+QUEUED|*2|" + $0]]) }
            return try PairRun(coracle: sides[0], peer: sides[1], newerPeer: peer).run(CommandSequence([step]))
        }
        let (ours, theirs) = ("-ERR could not decode requested zset member|:1", "-ERR member m does not exist")
        #expect(try outcome("geosearch g1", ours, theirs + "|:1", peer: .valkey).mismatch == nil)
        #expect(try outcome("geosearch g1", ours, theirs + "|:2", peer: .valkey).mismatch != nil)
        #expect(try outcome("geosearch g1", ours, theirs + "|:1", peer: .redis).mismatch != nil)
        #expect(try outcome("zadd z1 0x10 a", ":1|:1", "-ERR value is not a valid float|:1", peer: .valkey).endedEarly)
    }

    @Test(arguments: [
        ("get s1", "$1|a", "$1|b"), ("get s1", "$-1", "*-1"), ("get s1", ":1", "+1"), ("incrbyfloat n1 1", "$3|1.0", "$1|1"),
        ("smembers t1", "*2|$1|a|$1|b", "*2|$1|a|$1|c"), ("smembers t1", "*2|$1|a|$1|b", "*3|$1|a|$1|b|$1|b"),
        ("smembers t1", "*0", "~0"), ("hgetall h1", "*4|$1|a|$1|1|$1|b|$1|2", "*4|$1|a|$1|2|$1|b|$1|1"),
        ("hkeys h1", "*1|$1|a", "-WRONGTYPE no"), ("zscore z1 a", "$3|1.5", "$3|1.6"), ("zscore z1 a", "$3|inf", "$4|-inf"),
        ("zrange z1 0 -1", "*2|$1|a|$1|b", "*2|$1|b|$1|a"), ("ttl s1", ":-1", ":100"), ("ttl s1", ":1000", ":2000"),
        ("ttl s1", ":-1", ":-2"), ("get s1", "-ERR a", "-ERR b"), ("object encoding t1", "$6|intset", "$8|listpack"),
        ("httl h1 fields 2 a b", "*2|:100000|:-1", "*2|:-1|:100000"), ("httl h1 fields 1 a", "*1|:100000", "*1|:101000"),
        ("hpttl h1 fields 1 a", "*1|:100000000", "*1|:101000000"), ("httl h1 fields 1 a", "*1|:-1", "*2|:-1|:-1"),
        ("scan 7", "*2|$1|0|*0", "-ERR invalid cursor"), ("object encoding h1", "$10|listpackex", "$8|listpack"),
    ]) func differencesAreDetected(line: String, ours: String, theirs: String) throws {
        #expect(try mismatch(line, ours, theirs, before: ["type t1": "+set"]) != nil)
    }

    @Test(arguments: [
        ("smembers t1", "*2|$1|a|$1|b", "*2|$1|b|$1|a"), ("hgetall h1", "*4|$1|a|$1|1|$1|b|$1|2", "*4|$1|b|$1|2|$1|a|$1|1"),
        ("hgetall h1", "%2|$1|a|$1|1|$1|b|$1|2", "%2|$1|b|$1|2|$1|a|$1|1"), ("zscore z1 a", "$3|1.1", "$18|1.1000000000000001"),
        ("zscore z1 a", ",1.1", ",1.1000000000000001"), ("ttl s1", ":1000", ":999"), ("pttl s1", ":100000", ":99000"),
        ("object encoding t1", "$8|listpack", "$9|hashtable"),
        ("httl h1 fields 3 a b c", "*3|:100000|:-1|:-2", "*3|:99999|:-1|:-2"),
        ("hpttl h1 fields 1 a", "*1|:100000000", "*1|:99999000"),
        ("hexpiretime h1 fields 1 a", "*1|:4000000000", "*1|:4000000001"),
        ("object encoding h1", "$8|listpack", "$10|listpackex"),
        ("scan -1", "*2|$1|0|*0", "-ERR invalid cursor"), ("hscan h1 -1", "-ERR syntax error", "-ERR invalid cursor"),
    ]) func unspecifiedDifferencesAreAllowed(line: String, ours: String, theirs: String) throws {
        #expect(try mismatch(line, ours, theirs, before: ["type t1": "+set"]) == nil)
    }

    @Test(arguments: [
        // A missing element; too few elements; a duplicate; too many for a negative count.
        ("srandmember t1 2", "*2|$1|a|$1|x", "*2|$1|a|$1|b"), ("srandmember t1 2", "*1|$1|a", "*2|$1|a|$1|b"),
        ("srandmember t1 2", "*2|$1|a|$1|a", "*2|$1|a|$1|b"), ("srandmember t1 -1", "*2|$1|a|$1|b", "*1|$1|b"),
        ("srandmember t1", "$1|x", "$1|a"), ("spop t1 2", "*2|$1|a|$1|b", "*2|$1|a|$1|x"),
        ("hrandfield h1 1 withvalues", "*2|$1|a|$1|2", "*2|$1|a|$1|1"),
    ]) func invalidRandomChoicesAreDetected(line: String, ours: String, theirs: String) throws {
        let before = ["smembers t1": "*3|$1|a|$1|b|$1|c", "hgetall h1": "*4|$1|a|$1|1|$1|b|$1|2"]
        #expect(try mismatch(line, ours, theirs, before: before) != nil)
    }

    @Test(arguments: [
        ("srandmember t1 2", "*2|$1|a|$1|b", "*2|$1|c|$1|b"),
        ("srandmember t1 -4", "*4|$1|a|$1|a|$1|a|$1|b", "*4|$1|b|$1|a|$1|c|$1|c"),
        ("srandmember t1", "$1|b", "$1|a"), ("srandmember t1 9", "*3|$1|a|$1|b|$1|c", "*3|$1|c|$1|a|$1|b"),
        ("hrandfield h1 1 withvalues", "*1|*2|$1|a|$1|1", "*1|*2|$1|b|$1|2"),
    ]) func differentValidRandomChoicesAreAllowed(line: String, ours: String, theirs: String) throws {
        let before = ["smembers t1": "*3|$1|a|$1|b|$1|c", "hgetall h1": "*4|$1|a|$1|1|$1|b|$1|2"]
        #expect(try mismatch(line, ours, theirs, before: before) == nil)
    }

    private static let before: [String: String] = [
        "type l1": "+list", "type t1": "+set", "get n1": "$1|5", "get s1": "$1|a",
        "sort_ro l1 by nosort get # get #": "*4|$1|1|$1|1|$1|x|$1|x",
        "sort_ro l1 by nosort get nosort get #": "*4|$-1|$1|a|$-1|$1|b",
        "sort_ro t1 by nosort get nosort get #": "*4|$-1|$1|a|$-1|$1|b",
        "sort_ro t1 by nosort get # get #": "*2|$1|1|$1|1",
        "sort_ro l1 by nosort get s* get #": "*6|$1|x|$1|a|$1|x|$1|b|$1|y|$1|c",
        "geosearch g1 asc count 1000000 withdist": "*3|*2|$1|a|$1|1|*2|$1|b|$1|1|*2|$1|c|$1|2",
        "geosearch g1 count 1 count 1000000 withdist": "*3|*2|$1|a|$1|1|*2|$1|b|$1|1|*2|$1|c|$1|2",
    ]
    private static let notANumber = "-ERR One or more scores can't be converted into double"

    /// Each row has a command with Coracle's reply and Redis's, and a similar exchange that must be a mismatch.
    @Test(
        arguments: [
            ("sort-ties", ["sort l1 by s* alpha limit 0 1", "*1|$1|a", "*1|$1|b"], [nil, "*1|$1|c", nil]),
            ("element-order", ["sort t1 by nosort", "*2|$1|a|$1|b", "*2|$1|b|$1|a"], ["sort l1 by nosort", nil, nil]),
            ("sort-stale-range-error", ["sort t1", "*1|$1|1", notANumber], ["sort l1", nil, nil]),
            ("geo-ties", ["geosearch g1 count 1", "*1|$1|a", "*1|$1|b"], [nil, "*1|$1|c", nil]),
            (
                "equal-distances", ["geosearch g1 asc", "*3|$1|a|$1|b|$1|c", "*3|$1|b|$1|a|$1|c"],
                [nil, "*3|$1|b|$1|c|$1|a", nil]
            ),
            (
                "double-text", ["zrange z1 0 -1 withscores", "*2|$1|1|$3|1.1", "*2|$1|1|$18|1.1000000000000001"],
                [nil, "*2|$2|01|$3|1.1", nil]
            ),
            ("negative-zero", ["zscore z1 a", "$1|0", "$2|-0"], [nil, "$2|-0", "$1|0"]),
            ("object-refcount", ["object refcount n1", ":2147483647", ":1"], ["object refcount s1", nil, nil]),
            ("elapsed-time", ["pttl s1", ":100000", ":99000"], [nil, ":110000", nil]),
            (
                "elapsed-time", ["xpending q1 g - + 1", "*1|*4|$3|1-1|$1|c|:0|:1", "*1|*4|$3|1-1|$1|c|:9|:1"],
                [nil, "*1|*4|$3|1-1|$1|c|:90000|:1", nil]
            ),
            (
                "element-order", ["eval x 0 hgetall h1", "*4|$1|a|$1|1|$1|b|$1|2", "*4|$1|b|$1|2|$1|a|$1|1"],
                [nil, "*4|$1|a|$1|2|$1|b|$1|1", nil]
            ),
        ] as [(String, [String], [String?])])
    func aToleranceIsCountedAndNarrow(name: String, legal: [String], changes: [String?]) throws {
        func outcome(_ exchange: [String]) throws -> PairOutcome {
            let mine = Self.before.mapValues { [$0] }.merging([exchange[0]: [exchange[1]]]) { $1 }
            return try PairRun(coracle: Script(mine), peer: Script([exchange[0]: [exchange[2]]])).run(
                CommandSequence([Step(exchange[0])]))
        }
        let allowed = try outcome(legal)
        expectEqual(allowed.mismatch, nil)
        expectEqual(allowed.tolerances.merging(allowed.differences) { $1 }, [name: 1])
        #expect(try outcome(zip(legal, changes).map { $1 ?? $0 }).mismatch != nil)
    }

    @Test func differencesOfRedis70AreNotAllowedAgainstNewerServers() throws {
        #expect(try mismatch("object encoding t1", "$8|listpack", "$9|hashtable", before: Self.before, peer: .redis) != nil)
    }

    /// Redis's payload gives another digest, because each server has computed the field's expiry time.
    @Test(arguments: [("$1|v", ":5000", true), ("$1|w", ":5000", false), ("$1|v", ":9000", false), ("$1|v", ":-1", false)])
    func aRestoredHashWithFieldTTLsIsCompared(value: String, time: String, agrees: Bool) throws {
        let coracle = Script([
            "dump h1": ["$1|a"], "type {kvdiff}restored": ["+hash"], "hkeys {kvdiff}original": ["*1|$1|f"],
            "debug digest-value {kvdiff}restored {kvdiff}original": ["*2|+1|+1", "*2|+2|+1"],
            "hgetall {kvdiff}original": ["*2|$1|f|$1|v"], "hgetall {kvdiff}restored": ["*2|$1|f|" + value],
            "hpexpiretime {kvdiff}original fields 1 f": ["*1|:5001"], "hpexpiretime {kvdiff}restored fields 1 f": ["*1|" + time],
        ])
        let run = PairRun(coracle: coracle, peer: Script(["dump h1": ["$1|b"]]))
        try expectEqual(run.run(CommandSequence([Step("dump h1")])).mismatch == nil, agrees)
    }

    @Test func setsAreResynchronizedAfterSpop() throws {
        final class Recorder: Subject {
            var lines: [String] = []
            func begin(_ sequence: CommandSequence) throws(SubjectError) {}
            func pause() throws(SubjectError) {}
            func run(_ steps: [Step]) throws(SubjectError) -> [[UInt8]] {
                lines += steps.map(\.line)
                return steps.map {
                    $0.name == "smembers"
                        ? "*2\r\n$1\r\na\r\n$1\r\nb\r\n".word : $0.name == "spop" ? "$1\r\na\r\n".word : ":1\r\n".word
                }
            }
        }
        let recorder = Recorder()
        let run = PairRun(coracle: recorder, peer: Script(["spop t1": ["$1|b"]]))
        #expect(try run.run(CommandSequence([Step("spop t1")])).mismatch == nil)
        expectEqual(recorder.lines, ["smembers t1", "spop t1", "sadd t1 a", "srem t1 b"])
    }

    @Test func completeScansAreCompared() throws {
        let pages = ["scan 0": ["*2|$1|7|*1|$1|a"], "scan 7": ["*2|$1|0|*2|$1|b|$1|a"]]
        func outcome(_ other: [String: [String]]) throws -> Mismatch? {
            try PairRun(coracle: Script(pages), peer: Script(other)).run(CommandSequence([Step("scan 0")])).mismatch
        }
        #expect(try outcome(["scan 0": ["*2|$1|0|*2|$1|b|$1|a"]]) == nil)
        #expect(try outcome(["scan 0": ["*2|$1|0|*1|$1|b"]]) != nil)
        #expect(try outcome(["scan 0": ["-ERR invalid cursor"]]) != nil)
    }

    @Test func lexRangeOverMixedScoresEndsTheSequence() throws {
        let line = "zremrangebylex x1 - +"
        let mixed = Script(["zrange x1 0 -1 withscores": ["*4|$1|a|$1|0|$1|b|$1|1"], line: [":1"], "get s1": ["$1|a"]])
        let other = Script([line: [":2"], "get s1": ["$1|b"]])
        let outcome = try PairRun(coracle: mixed, peer: other).run(CommandSequence([Step(line), Step("get s1")]))
        #expect(outcome.mismatch == nil && outcome.endedEarly && outcome.differences == ["lex-mixed-scores": 1])
        let equal = Script(["zrange x1 0 -1 withscores": ["*4|$1|a|$1|0|$1|b|$1|0"], line: [":1"]])
        #expect(try PairRun(coracle: equal, peer: other).run(CommandSequence([Step(line)])).mismatch != nil)
    }
}
