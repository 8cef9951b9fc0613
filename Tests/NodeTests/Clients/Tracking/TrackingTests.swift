import Base
import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// CLIENT TRACKING: a client that caches keys gets invalidations, whichever client changes them.
@Suite struct TrackingTests {
    /// A cluster with a RESP3 reader on the first node and a writer on the last.
    private struct Scene {
        let cluster: MiniCluster
        let reader: ConnectionID
        let writer: ConnectionID
        var here: MiniCluster.Machine { cluster.machines[0] }
        var there: MiniCluster.Machine { cluster.machines[cluster.machines.count - 1] }

        init(_ tracking: String = "ON", nodes: UInt32 = 3) throws {
            cluster = try MiniCluster(nodes)
            try #require(cluster.elect() >= 0)
            reader = cluster.connect(cluster.machines[0])
            writer = cluster.connect(cluster.machines[cluster.machines.count - 1])
            _ = read("HELLO 3")
            expectEqual(read("CLIENT TRACKING \(tracking)"), "+OK ")
        }

        /// Sends a command as the reader. Returns what it receives, with line ends replaced by spaces.
        func read(_ command: String) -> String {
            cluster.send(command + "\r\n", reader, here)
            return hear()
        }

        func hear() -> String {
            cluster.run(milliseconds: 60)
            return cluster.take(reader, here).replacing("\r\n", with: " ")
        }

        func write(_ command: String) {
            cluster.send(command + "\r\n", writer, there)
            cluster.run(milliseconds: 60)
            #expect(!cluster.take(writer, there).hasPrefix("-"), "\(command)")
        }

        func figure(_ name: String) -> String {
            let info = read("INFO").replacing("  ", with: " ")
            return info.split(separator: " ").first { $0.hasPrefix(name + ":") }.map { String($0.dropFirst(name.count + 1)) }
                ?? ""
        }
    }

    private static func invalid(_ keys: String...) -> String {
        ">2 $10 invalidate *\(keys.count) " + keys.map { "$\($0.count) \($0) " }.joined()
    }

    @Test func aKeyIsInvalidatedOncePerRead() throws {
        let scene = try Scene()
        scene.write("SET a 1")
        expectEqual(scene.hear(), "")
        expectEqual(scene.read("GET a"), "$1 1 ")
        scene.write("SET a 2")
        expectEqual(scene.hear(), TrackingTests.invalid("a"))
        scene.write("SET a 3")
        expectEqual(scene.hear(), "")
        // Reading a missing key also tracks it.
        expectEqual(scene.read("MGET a none"), "*2 $1 3 _ ")
        scene.write("MSET none 1 other 2")
        expectEqual(scene.hear(), TrackingTests.invalid("none"))
        expectEqual(scene.read("CLIENT TRACKING OFF"), "+OK ")
        scene.write("SET a 4")
        expectEqual(scene.hear(), "")
    }

    @Test(arguments: ["EVAL \"$\" 2 a b", "EVAL_RO \"$\" 2 a b", "FCALL_RO f 2 a b", "MULTI\r\nEVAL \"$\" 2 a b\r\nEXEC"])
    func aScriptTracksTheKeysThatItReads(call: String) throws {
        let scene = try Scene()
        for (body, isTold) in [("redis.call('ping')", false), ("redis.call('get', 'c')", true)] {
            scene.write(
                "FUNCTION LOAD REPLACE \"#!lua name=l\\nredis.register_function{function_name='f', callback=function() \(body) end, flags={'no-writes'}}\""
            )
            #expect(!scene.read(call.replacing("$", with: body)).contains("ERR"))
            scene.write("MSET b 1 c 1")
            expectEqual(scene.hear(), isTold ? TrackingTests.invalid("c") : "", "\(body)")
        }
        // Only keys that the script changes after its read are invalidated.
        expectEqual(
            scene.read("EVAL \"redis.call('set', KEYS[1], 1) redis.call('mget', 'd', 'e') redis.call('set', KEYS[2], 1)\" 2 d e"),
            "_ " + TrackingTests.invalid("e"))
        scene.write("SET d 2")
        expectEqual(scene.hear(), TrackingTests.invalid("d"))
    }

    @Test func aScriptThatReadsTooManyKeysInvalidatesEverything() throws {
        let scene = try Scene(nodes: 1)
        let script = "local key = string.rep('k', 2^20) for _ = 1, 17 do redis.call('get', key) end"
        expectEqual(scene.read("EVAL_RO \"\(script)\" 0"), "_ >2 $10 invalidate _ ")
    }

    @Test func withoutActiveExpiryAReadInvalidatesAnExpiredKey() throws {
        let scene = try Scene()
        scene.write("DEBUG SET-ACTIVE-EXPIRE 0\r\nSET a 1 PX 1000")
        expectEqual(scene.read("GET a"), "$1 1 ")
        scene.cluster.run(milliseconds: 1100)
        expectEqual(scene.read("GET a"), "_ " + TrackingTests.invalid("a"))
    }

    @Test func ownWritesAreInvalidatedAfterTheirReply() throws {
        let scene = try Scene()
        expectEqual(
            scene.read("GET a\r\nSET a 1\r\nGET a\r\nSET a 2"),
            "_ +OK " + TrackingTests.invalid("a") + "$1 1 +OK "
                + TrackingTests.invalid("a"))
        let quiet = try Scene("ON NOLOOP")
        expectEqual(quiet.read("GET a\r\nSET a 1"), "_ +OK ")
        // The client may have cached the value that it wrote, so the key stays tracked.
        quiet.write("SET a 2")
        expectEqual(quiet.hear(), TrackingTests.invalid("a"))
        // NOLOOP suppresses the changes of the client's own blocked command, but not the push that unblocked it.
        expectEqual(quiet.read("LLEN from\r\nLLEN to\r\nBLMOVE from to LEFT LEFT 0"), ":0 :0 ")
        quiet.write("RPUSH from x")
        expectEqual(quiet.hear(), "$1 x " + TrackingTests.invalid("from"))
    }

    @Test func noLoopBroadcastIncludesAKeyThatAnotherClientChangedFirst() throws {
        let scene = try Scene("ON BCAST NOLOOP")
        expectEqual(scene.read("BLPOP list 0"), "")
        // The client's own pop follows the other client's push, before the next broadcast.
        scene.write("RPUSH list x y")
        expectEqual(scene.hear(), "*2 $4 list $1 x " + TrackingTests.invalid("list"))
    }

    @Test(arguments: ["ON NOLOOP", "ON BCAST NOLOOP"]) func noLoopClientIsInvalidatedOnLazyExpiry(tracking: String) throws {
        let scene = try Scene(tracking, nodes: 1)
        expectEqual(scene.read("SET a 1 PX 500\r\nGET a"), "+OK $1 1 ")
        // Jump ahead, so that the client's command is in the first entry after the expiry time.
        scene.cluster.now.instant = scene.cluster.now.instant + .milliseconds(500)
        scene.cluster.now.wall = WallTime(microseconds: scene.cluster.now.wall.microseconds + 500_000)
        expectEqual(scene.read("PEXPIRE a 100"), ":0 " + TrackingTests.invalid("a"))
    }

    @Test func expiredAndFlushedKeysAreInvalidated() throws {
        let scene = try Scene()
        scene.write("SET a 1 PX 200")
        expectEqual(scene.read("GET a"), "$1 1 ")
        scene.cluster.run(milliseconds: 200)
        expectEqual(scene.hear(), TrackingTests.invalid("a"))
        scene.write("SET b 1")
        expectEqual(scene.read("GET b"), "$1 1 ")
        scene.write("FLUSHALL")
        expectEqual(scene.hear(), ">2 $10 invalidate _ ")
    }

    @Test func clientCachingAppliesToOneCommand() throws {
        let scene = try Scene("ON OPTIN")
        expectEqual(scene.read("GET a\r\nCLIENT CACHING YES\r\nGET b\r\nGET c"), "_ +OK _ _ ")
        scene.write("MSET a 1 b 1 c 1")
        expectEqual(scene.hear(), TrackingTests.invalid("b"))
        #expect(scene.read("CLIENT CACHING NO").hasPrefix("-ERR CLIENT CACHING NO is only valid"))
        let other = try Scene("ON OPTOUT")
        expectEqual(other.read("GET a\r\nCLIENT CACHING NO\r\nGET b\r\nGET c"), "_ +OK _ _ ")
        other.write("MSET a 1 b 1 c 1")
        expectEqual(other.hear(), TrackingTests.invalid("a") + TrackingTests.invalid("c"))
        #expect(other.read("CLIENT CACHING NO\r\nGET\r\nGET d").hasSuffix("_ "))
        other.write("SET d 1")
        expectEqual(other.hear(), TrackingTests.invalid("d"))
    }

    @Test func prefixesAreBroadcast() throws {
        let scene = try Scene("ON BCAST PREFIX user: PREFIX order:")
        scene.write("MSET user:2 1 user:1 1 item:1 1 order:1 1 user:2 2")
        expectEqual(scene.hear(), TrackingTests.invalid("user:1", "user:2") + TrackingTests.invalid("order:1"))
        #expect(scene.read("CLIENT TRACKING ON BCAST PREFIX user:1").hasPrefix("-ERR Prefix 'user:1' overlaps with an existing"))
        expectEqual(scene.figure("tracking_total_prefixes"), "2")
        expectEqual(scene.read("CLIENT TRACKING OFF"), "+OK ")
        expectEqual(scene.figure("tracking_total_prefixes"), "0")
    }

    @Test func keysEvictedFromTheTrackingTableAreInvalidatedAfterTheReply() throws {
        let scene = try Scene()
        expectEqual(scene.read("CONFIG SET tracking-table-max-keys 2"), "+OK ")
        expectEqual(scene.read("MGET a b c"), "*3 _ _ _ " + TrackingTests.invalid("a"))
        #expect(scene.figure("tracking_total_keys") == "2" && scene.figure("tracking_total_items") == "2")
        expectEqual(scene.figure("tracking_clients"), "1")
    }

    @Test func aBrokenRedirectIsReportedToTheClient() throws {
        let scene = try Scene()
        let other = scene.cluster.connect(scene.here)
        scene.cluster.send("HELLO 3\r\n", other, scene.here)
        scene.cluster.run(milliseconds: 5)
        _ = scene.cluster.take(other, scene.here)
        expectEqual(scene.read("CLIENT TRACKING ON REDIRECT \(other.rawValue)"), "+OK ")
        expectEqual(scene.read("CLIENT GETREDIR"), ":\(other.rawValue) ")
        expectEqual(scene.read("GET a"), "_ ")
        scene.write("SET a 1")
        expectEqual(scene.hear(), "")
        expectEqual(scene.cluster.take(other, scene.here).replacing("\r\n", with: " "), TrackingTests.invalid("a"))
        expectEqual(scene.read("GET a"), "$1 1 ")
        scene.cluster.disconnect(other, scene.here)
        scene.write("SET a 2")
        expectEqual(scene.hear(), ">2 $21 tracking-redir-broken :\(other.rawValue) ")
        #expect(scene.read("CLIENT TRACKINGINFO").contains("broken_redirect"))
        expectEqual(scene.read("CLIENT TRACKING ON REDIRECT 999"), "-ERR The client ID you want redirect to does not exist ")
    }

    /// In RESP2 a subscribed connection may redirect to itself, so one connection is enough.
    @Test func aConnectionMayRedirectToItself() throws {
        let scene = try Scene()
        let own = scene.cluster.connect(scene.here)
        scene.cluster.send(
            "CLIENT TRACKING ON REDIRECT \(own.rawValue) BCAST PREFIX p\r\nSUBSCRIBE __redis__:invalidate\r\n", own, scene.here)
        scene.cluster.run(milliseconds: 10)
        _ = scene.cluster.take(own, scene.here)
        scene.write("SET p1 1")
        expectEqual(
            scene.cluster.take(own, scene.here).replacing("\r\n", with: " "), "*3 $7 message $20 __redis__:invalidate *1 $2 p1 ")
    }

    @Test func aPartitionedNodeInvalidatesAllClientCaches() throws {
        let scene = try Scene()
        expectEqual(scene.read("GET a"), "_ ")
        scene.cluster.silent = [0]
        scene.cluster.run(milliseconds: 500)
        scene.cluster.run(milliseconds: 3000)
        expectEqual(scene.hear(), ">2 $10 invalidate _ ")
        scene.cluster.run(milliseconds: 3000)
        expectEqual(scene.hear(), "")
    }

    /// A confirmed read can wait for a slow reader until after the node has invalidated all caches.
    @Test func aDelayedReadDuringAPartitionIsAlsoInvalidated() throws {
        let scene = try Scene()
        scene.write("SETRANGE large \(2 << 20) x")
        scene.cluster.deaf = [scene.reader.rawValue]
        _ = scene.read("GET large\r\nGET a")
        scene.cluster.silent = [0]
        scene.cluster.run(milliseconds: 3500)
        scene.cluster.hear(scene.reader, scene.here)
        #expect(scene.hear().suffix(60).hasSuffix(">2 $10 invalidate _ _ >2 $10 invalidate _ "))
    }

    /// A transaction's write before its read causes no invalidation. A flush sends one invalidation, even if the database is
    /// empty.
    @Test func transactionsTrackOnlyAfterTheirReadAndFlushesInvalidateOnce() throws {
        let scene = try Scene()
        #expect(scene.read("MULTI") == "+OK " && scene.read("SET a 1") == "+QUEUED " && scene.read("GET a") == "+QUEUED ")
        expectEqual(scene.read("EXEC"), "*2 +OK $1 1 ")
        expectEqual(scene.hear(), "")
        scene.write("SET a 2")
        expectEqual(scene.hear(), TrackingTests.invalid("a"))
        expectEqual(scene.read("GET b"), "_ ")
        for command in ["FLUSHALL", "FLUSHALL ASYNC"] {
            scene.write(command)
            expectEqual(scene.hear(), ">2 $10 invalidate _ ")
        }
    }

    /// A blocked command's complete reply precedes its invalidations, even if it also triggers keyspace events.
    @Test func anUnblockedCommandRepliesBeforeItsInvalidations() throws {
        let scene = try Scene()
        scene.write("CONFIG SET notify-keyspace-events KEA")
        let listener = scene.cluster.connect(scene.here)
        scene.cluster.send("PSUBSCRIBE __keyevent*:lpush\r\n", listener, scene.here)
        scene.write("RPUSH b x")
        expectEqual(scene.read("LRANGE b 0 -1"), "*1 $1 x ")
        expectEqual(scene.read("BLMOVE a b LEFT LEFT 0"), "")
        scene.write("RPUSH a foo")
        expectEqual(scene.hear(), "$3 foo " + TrackingTests.invalid("b"))
        #expect(scene.cluster.take(listener, scene.here).hasSuffix("__keyevent@0__:lpush\r\n$1\r\nb\r\n"))
    }
}
