import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// What the node of shard 0 learns about its clients' scripts. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct ForwardedScriptCallTests {
    private let cluster: MiniCluster
    private let console: Console
    private let writer: Console
    private let read: String = #"EVAL "return redis.call('get', ARGV[1])""#

    init() throws {
        cluster = try .serving(shards: 2)
        console = Console(cluster, on: 0)
        writer = Console(cluster, on: 1)
        console.ask("HELLO 3")
    }

    @Test(arguments: ["% 1 a {a}x", "% 0 {a}x", "KV.ONCE id % 1 a {a}x", "MULTI\r\n% 1 a {a}x\r\nEXEC"])
    func undeclaredKeyIsTrackedUntilItsNextChange(form: String) {
        console.expect("CLIENT TRACKING ON => +OK")
        console.ask(form.split(separator: "%", omittingEmptySubsequences: false).joined(separator: read))
        cluster.run(milliseconds: 20)
        #expect(!console.ask("", expectsReply: false).contains("invalidate"))
        writer.expect("SET {a}y 1 => +OK\nSET {a}x 1 => +OK\nSET {a}x 2 => +OK")
        console.expect("=> >[invalidate [{a}x]]")
    }

    @Test func keyThatTheScriptChangesAfterReadingItIsInvalidatedAfterTheReply() {
        console.expect(
            """
            CLIENT TRACKING ON => +OK
            EVAL "redis.call('get', '{a}x') return redis.call('incr', '{a}x')" 1 a => :1 >[invalidate [{a}x]]…
            """)
    }

    @Test func optInTracksOnlyTheChosenScript() {
        console.expect(
            "CLIENT TRACKING ON OPTIN => +OK\nCLIENT CACHING YES => +OK\n\(read) 1 a {a}x => nil\n\(read) 1 a {a}y => nil")
        writer.expect("SET {a}y 1 => +OK\nSET {a}x 1 => +OK")
        console.expect("=> >[invalidate [{a}x]]")
    }

    @Test func scriptAcrossShardsLeavesNothingCached() {
        console.expect("CLIENT TRACKING ON => +OK\n\(read) 2 b a {a}x => nil >[invalidate nil]")
    }

    @Test(arguments: ["1 a", "2 a b", "2 b a"]) func monitorShowsEachCallOnce(keys: String) {
        console.expect("2> MONITOR => +OK")
        console.expect(#"EVAL "redis.call('incr', '{a}x') return redis.call('get', KEYS[1])" \#(keys) => nil"#)
        let lines: String = console.ask("", as: 2)
        expectEqual(lines.ranges(of: "[0 lua]").count, 2, "\(lines)")
        #expect(lines.contains(#"[0 lua] "incr" "{a}x""#), "\(lines)")
        writer.expect(#"EVAL "return redis.call('incr', 'a')" 1 a => :1"#)
        console.expect("2> =>")
    }
}
