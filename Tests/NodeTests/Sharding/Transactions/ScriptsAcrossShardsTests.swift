import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Sources, keys and long scripts in a sharded cluster. The key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct ScriptsAcrossShardsTests {
    private let cluster: MiniCluster
    private let console: Console

    init() throws {
        cluster = try .serving(shards: 3) {
            $0.limits.unfragmentedBytesMax = 300
            $0.scriptSlice = 100
            $0.scriptQuota = 2_000
        }
        console = Console(cluster, on: 0)
    }

    /// Asks another node, so that the console's node does not learn of a source.
    private func hash(_ source: String) -> String {
        Console(cluster, on: 1, to: .cluster).ask("EVAL 'return redis.sha1hex(ARGV[1])' 0 '\(source)'")
    }

    @Test func scriptOfAnEvalRunsByItsHashInEveryShard() {
        let hashes: [String] = (0..<7).map { hash("return \($0)") }
        for number in 0..<5 { console.expect("EVAL 'return \(number)' 1 a => :\(number)") }
        Console(cluster, on: 0, to: .cluster).expect("EVALSHA \(hashes[0]) 0 => -NOSCRIPT…\nEVAL 'return 5' 0 => :5")
        console.expect(
            """
            EVALSHA_RO \(hashes[0]) 0 => :0
            KV.ONCE id EVALSHA \(hashes[1]) 1 c => :1
            MULTI\r\nEVALSHA \(hashes[2]) 1 c\r\nEXEC => …[:2]
            MULTI\r\nEVALSHA \(hashes[3]) 1 c\r\nGET b\r\nEXEC => …[:3 nil]
            EVAL 'return 6' -1 => -ERR…
            SCRIPT EXISTS \(hashes[4]) \(hashes[6]) => [:1 :0]
            EVALSHA \(hashes[5]) 1 c => :5
            MULTI\r\nEVAL 'return 6' 1 c\r\nEXEC => …[:6]
            EVALSHA \(hashes[6]) 0 => :6
            SCRIPT FLUSH => +OK
            EVAL 'return 0' 1 c => :0
            EVALSHA \(hashes[0]) 0 => :0
            """)
    }

    @Test(arguments: [(300, ":1"), (301, "-NOSCRIPT…")]) func sourceThatNeedsFragmentsStaysInItsShard(bytes: Int, reply: String) {
        let source: String = "return 1" + String(repeating: " ", count: bytes - 8)
        console.expect("EVAL '\(source)' 1 a => :1\nEVALSHA \(hash(source)) 0 => \(reply)")
    }

    @Test func nodeRemembersThe500SourcesThatWereUsedLast() {
        for first in stride(from: 0, to: 500, by: 100) {
            let pipeline: String = (first..<first + 100).map { "EVAL --\($0) 1 a" }.joined(separator: "\r\n")
            expectEqual(console.ask(pipeline).split(separator: " ").count, 100)
        }
        console.expect(
            """
            EVAL --0 1 a => nil
            EVALSHA \(hash("--1")) 1 a => nil
            EVAL --500 1 a => nil
            SCRIPT EXISTS \((0...3).map { hash("--\($0)") }.joined(separator: " ")) => [:1 :1 :0 :1]
            """)
    }

    @Test func scriptAcrossShardsCannotPublishToAShardOrSortByPatternsElsewhere() {
        let call: String = "EVAL 'return redis.call(unpack(ARGV))'"
        console.expect(
            """
            RPUSH a 1 => :1
            SET {a}1 v => +OK
            SORT a BY nosort GET # GET {a}* => [1 v]
            \(call) 0 PUBLISH n m => :0
            \(call) 1 b SPUBLISH b m => :0
            \(call) 2 b a SPUBLISH b m => -ERR a script with keys in several shards can't call SPUBLISH…
            \(call) 2 b a SORT a GET {a}* => -ERR across shards, SORT with a GET pattern must sort the first key…
            """)
    }

    /// Starts an endless script on the node of a shard, and runs until it has passed the busy threshold.
    private func occupy(shard: Int, _ script: String) -> Console {
        let runner: Console = Console(cluster, on: shard)
        runner.expect("2> CONFIG SET busy-reply-threshold 1 => +OK\n\(script) =>\nwait 2")
        return runner
    }

    @Test func onlyCommandsThatNeedABusyShardAreRefused() {
        console.expect("2> BLPOP b c 0 =>")
        let runner: Console = occupy(shard: 1, "EVAL 'while 1 do end' 1 c")
        for command in ["MGET b c", "DBSIZE", "WATCH b c", "SSUBSCRIBE b c", "BLPOP b c 0"] {
            console.expect("\(command) => -BUSY a script or function is running in shard 1; the command was not executed…")
        }
        runner.expect(
            """
            2> MGET b c => -BUSY a script is running…
            2> DBSIZE => -BUSY a script is running…
            2> MGET b a => [nil nil]
            """)
        Console(cluster, on: 0, to: .cluster).expect("SCRIPT KILL => -NOTBUSY…")
        console.expect("RPUSH b 1 => :1\nSCRIPT KILL => +OK\nwait 1000\n2> => [b 1]")
        runner.expect("=> -ERR Script killed…")
    }

    @Test func killSucceedsIfItStopsAScriptInAnyShard() {
        _ = occupy(shard: 1, #"EVAL "redis.call('incr', 'c') while 1 do end" 1 c"#)
        let runner: Console = occupy(shard: 2, "EVAL 'while 1 do end' 1 a")
        console.expect("SCRIPT KILL => +OK\nSCRIPT KILL => -UNKILLABLE…")
        runner.expect("=> -ERR Script killed…")
    }
}
