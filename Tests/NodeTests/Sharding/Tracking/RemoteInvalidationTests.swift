import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// When the node of shard 0 can't follow a cached key of shard 1. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct RemoteInvalidationTests {
    private let cluster: MiniCluster
    private let cache: Console
    private let writer: Console

    init() throws {
        cluster = try .serving(shards: 2)
        cache = Console(cluster, on: 0)
        writer = Console(cluster, on: 1)
        cache.ask("HELLO 3")
    }

    @Test func keyAbove16KiBIsInvalidatedRightAfterItsReply() {
        let longest: String = "{a}" + String(repeating: "k", count: (16 << 10) - 3)
        cache.expect(
            """
            CLIENT TRACKING ON => +OK
            GET \(longest)k => nil >[invalidate [\(longest)k]]
            GET \(longest) => nil
            """)
        writer.expect("SET \(longest) 1 => +OK")
        cache.expect("=> >[invalidate [\(longest)]]")
    }

    @Test func broadcastFiltersByItsWholePrefixAndFlushesForAKeyAbove16KiB() {
        let prefix: String = "{a}" + String(repeating: "p", count: 300)
        cache.expect("CLIENT TRACKING ON BCAST PREFIX \(prefix)q => +OK >[invalidate nil]")
        writer.expect("MSET \(prefix)r 1 \(prefix)q 1 => +OK")
        cache.expect("=> >[invalidate [\(prefix)q]]")
        writer.expect("SET \(prefix)q\(String(repeating: "k", count: 16 << 10)) 1 => +OK")
        cache.expect("=> >[invalidate nil]")
    }

    @Test func idleCacheKeepsItsKeysTracked() {
        cache.expect("CLIENT TRACKING ON\r\nGET a => +OK nil")
        cluster.skip(milliseconds: 3_500)
        cache.expect("PING => +PONG")
        writer.expect("SET a 1 => +OK")
        cache.expect("=> >[invalidate [a]]")
    }

    @Test func newLinkFlushesTheCacheAndTrackingContinues() {
        cache.expect("CLIENT TRACKING ON => +OK")
        for value in 1...2 {
            cache.expect("STRLEN {a}other => :0")
            cluster.disconnect(0, 1)
            cluster.skip(milliseconds: 200)
            cache.expect("=> >[invalidate nil]\nEXISTS a => :\(value - 1)")
            writer.expect("INCR a => :\(value)")
            cache.expect("=> >[invalidate [a]]")
        }
    }

    @Test func ownersFullTableInvalidatesItsOldestKey() {
        writer.expect("CONFIG SET tracking-table-max-keys 1 => +OK")
        cache.expect("CLIENT TRACKING ON\r\nGET {a}1 => +OK nil\nGET {a}2 => …>[invalidate [{a}1]]…")
        writer.expect("CONFIG SET tracking-table-max-keys 0 => +OK")
        cache.expect("MGET {a}3 {a}4 => [nil nil]")
    }

    @Test func broadcastThatOvertakesAReplyIsRepeated() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        let cache: Console = Console(cluster, on: 0)
        cache.expect("HELLO 3 => …\nCLIENT TRACKING ON BCAST => +OK >[invalidate nil]")
        cluster.paused = [1]
        cache.expect("MGET a c =>\n2> SET a 1 => +OK\n=> >[invalidate [a]]")
        cluster.paused = []
        cache.expect("=> [1 nil] >[invalidate [a]]")
    }
}
