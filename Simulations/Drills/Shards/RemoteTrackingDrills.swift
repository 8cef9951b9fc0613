import Base
import Node

@testable import Simulator

/// CLIENT TRACKING of other shards' keys (docs/internals/cross-shard-waits.md#tracking).
final class RemoteTrackingDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("keys", keys), exercise("losses", losses), exercise("linger", linger), exercise("overtaking", overtaking),
            exercise("prefixes", prefixes) { ($0.shardCount, $0.limits.trackedPrefixesMax) = (3, 2) },
            exercise("eviction", eviction), exercise("slowLink", slowLink) { $0.limits.feedBytesMax = 100 },
        ]
    }

    private let flush: String = ">[invalidate _]"

    private func cache(_ options: String = "") throws(Violation) -> Terminal {
        try client(origin, "HELLO 3", "CLIENT TRACKING ON \(options)")
    }

    /// Compares the flags and names of the notices between `origin` and `host` since the last call.
    private func requireNotices(_ interests: [String], _ changes: [String]) throws(Violation) {
        func text(_ frame: PeerTap.Frame) -> String {
            frame.payload.withView { payload in
                var reader: ByteReader = ByteReader(payload.dropFirst(17))
                var text: String = ["keys", "prefixes", "reset"][Int(payload[8])]
                while let name = reader.integer(UInt32.self).flatMap({ reader.bytes(Int($0)) }) { text += " " + name.text }
                return text
            }
        }
        try wait(promptly)
        try require(frames(.keyInterests, from: origin).filter { $0.to == host.index }.map(text), is: interests, "the interests")
        try require(frames(.keyChanges, from: host).filter { $0.to == origin.index }.map(text), is: changes, "the changes")
        wire.frames = []
    }

    /// A tracked read is invalidated once, at the key's next change, or after its reply if the key can't be followed.
    func keys() throws(Violation) {
        let (reader, writer): (Terminal, Terminal) = (try cache(), try client(host))
        try reader.pipeline(["GET {1:}a": "_", "GET {1:}b": "_", "SET {1:}c 1": "+OK", "MGET {0:}d {1:}d": "[_ _]"])
        try reader.check(["EVAL 'return 1' 1 {1:}e": ":1", "SPUBLISH {1:}c m": ":0"])
        try transact(reader, "GET {1:}f", "SET {1:}c 2", gives: "[_ +OK]")
        try requireNotices(["keys {1:}a {1:}b", "keys {1:}d", "keys {1:}e", "keys {1:}f"], [])
        for key in ["{1:}a", "{1:}b", "{0:}d", "{1:}d", "{1:}e", "{1:}f"] {
            try reader.expectNothing()
            try writer.check(["SET \(key) 1": "+OK", "INCR \(key)": ":2"])
            try reader.expect(">[invalidate [\(key)]]")
        }
        try requireNotices([], ["a", "b", "d", "e", "f"].map { "keys {1:}" + $0 })
        try transact(reader, "SET {0:}c 2", "GET {1:}a", gives: "[+OK 2]")
        try reader.expect(">[invalidate [{1:}a]]")
        try reader.check(["SUNION {0:}s {1:}s": "~[]"])
        try reader.expect(">[invalidate [{0:}s {1:}s]]")
        let long: String = "{1:}" + filler("k", count: (16 << 10) - 4)
        try reader.check(["GET \(long)k": "_"])
        try reader.expect(">[invalidate [\(long)k]]")
        try reader.check(["GET \(long)": "_", "PING": "+PONG"])
        try writer.ask("SET \(long) 1")
        try reader.expect(">[invalidate [\(long)]]")
        try requireNotices(["keys " + long], ["keys " + long])
        try cache("OPTIN").pipeline(["GET {1:}a": "2", "CLIENT CACHING YES": "+OK", "GET {1:}b": "2", "GET {1:}c": "2"])
        try cache("NOLOOP").check(["SET {1:}g 1": "+OK"])
        try requireNotices(["keys {1:}b"], [])
    }

    /// If a report overtakes a reply that the client may cache, the key is invalidated again after that reply.
    func overtaking() throws(Violation) {
        for (options, command, reply) in [
            ("", "GET {1:}a", "_"), ("BCAST", "GET {1:}a", "_"), ("BCAST NOLOOP", "DEL {1:}a", ":0"),
        ] {
            let reader: Terminal = try cache(options)
            if !options.isEmpty { try reader.expect(flush) }
            try holding(origin, host) { () throws(Violation) in
                reader.send("SET {1:}b 1 XX")
                try start(command, on: reader)
                let parts: [[UInt8]] = [encoded(1, 0), [0], encoded(UInt32(5)), Array("{1:}a".utf8)]
                try inject(.keyChanges, Array(parts.joined()), from: host, to: origin)
            }
            try reader.expect(">[invalidate [{1:}a]]", "_", reply, ">[invalidate [{1:}a]]")
            reader.close()
        }
    }

    /// A flush, a new attachment and a move invalidate all keys, but only if a cache may depend on them.
    func losses() throws(Violation) {
        let (reader, master): (Terminal, Terminal) = (try cache(), try client(host, on: .cluster))
        try reader.check(["BLPOP {0:}q {1:}q 0.001": "_"])
        try master.ask("FLUSHALL")
        try reader.expectNothing()
        try requireNotices(["keys {1:}q"], ["reset"])
        try reader.check(["GET {1:}a": "_", "GET {1:}b": "_", "GET {1:}c": "_"])
        try transact(master, "SET {1:}a 1", "FLUSHALL", "SET {1:}b 1", gives: "[+OK +OK +OK]")
        try reader.expect(flush)
        try master.ask("SET {1:}c 1")
        try requireNotices(["keys {1:}a", "keys {1:}b", "keys {1:}c"], ["reset"])
        for isCached in [false, true, true] {
            if isCached { try reader.check(["GET {1:}b": "1"]) }
            simulation.network.reset(try link(origin, host))
            if isCached { try reader.expect(flush) }
            try reader.expectNothing()
            try reader.check(["STRLEN {1:}c": ":1"])
            try master.ask("INCR {1:}c")
            try reader.expect(">[invalidate [{1:}c]]")
        }
        try reader.check(["GET {0:}a": "_"])
        try move("{2:}", from: host, to: 0)
        repeat { try reader.expect(flush) } while reader.unreadCount > 0
    }

    /// Interests stay while the node has tracking clients, and otherwise end 3 s after the last was added.
    func linger() throws(Violation) {
        let (reader, writer): (Terminal, Terminal) = (try cache(), try client(host))
        try reader.check(["MGET {1:}a {1:}b": "[_ _]"])
        try wait(.milliseconds(3_500))
        try writer.ask("SET {1:}a 1")
        try reader.expect(">[invalidate [{1:}a]]")
        try reader.check(["GET {1:}a": "1", "CLIENT TRACKING OFF": "+OK"])
        try wait(.milliseconds(2_995))
        try reader.ask("PING")
        try requireNotices(["keys {1:}a {1:}b", "keys {1:}a"], ["keys {1:}a"])
        try wait(.milliseconds(1))
        try reader.ask("PING")
        try writer.check(["PING": "+PONG", "SET {1:}a 2": "+OK"])
        try requireNotices(["reset"], [])
        try reader.check(["CLIENT TRACKING ON": "+OK"])
        try reader.check(["GET {1:}c": "_"])
        try writer.ask("MSET {1:}b 1 {1:}c 1")
        try reader.expect(">[invalidate [{1:}c]]")
        try requireNotices(["keys {1:}c"], ["keys {1:}c"])
    }

    /// A BCAST client is flushed once when all shards have its prefixes, and they report only the matching keys.
    func prefixes() throws(Violation) {
        let writer: Terminal = try client(host)
        let direct: Terminal = try client(origin, "HELLO 3", "CLIENT TRACKING ON BCAST PREFIX {0:}x", on: .cluster)
        try direct.expectNothing()
        direct.close()
        try requireNotices([], [])
        let first: Terminal = try holding(leader(of: 2), origin) { () throws(Violation) in
            let first: Terminal = try cache("BCAST PREFIX {1:}a")
            try first.expectNothing()
            return first
        }
        try first.expect(flush)
        try requireNotices(["prefixes {1:}a"], ["keys"])
        let cut: String = "{1:}" + filler("p", count: 252)
        let second: Terminal = try cache("BCAST PREFIX \(cut)q")
        try second.expect(flush)
        let third: Terminal = try client(leader(of: 2), "HELLO 3", "CLIENT TRACKING ON BCAST PREFIX {1:}b")
        try third.expect(flush)
        let plain: Terminal = try cache()
        try plain.check(["GET {1:}a1": "_"])
        try writer.ask("MSET {1:}a1 1 {1:}b 1 \(cut)r 1")
        for terminal in [first, plain] { try terminal.expect(">[invalidate [{1:}a1]]") }
        try third.expect(">[invalidate [{1:}b]]")
        try requireNotices(["prefixes {1:}a \(cut)", "keys {1:}a1"], ["keys", "keys {1:}a1 \(cut)r"])
        for terminal in [second, plain] { try terminal.check(["CLIENT TRACKING OFF": "+OK"]) }
        try writer.ask("MSET {1:}a3 1 {1:}a\(filler("k", count: 16 << 10)) 1 {1:}a4 1")
        try first.expect(flush)
        try requireNotices(["prefixes {1:}a"], ["keys", "reset"])
        simulation.network.reset(try link(origin, host))
        // The attachment ends, the next begins, and the prefixes are confirmed.
        try first.expect(flush, flush, flush)
        try writer.ask("MSET {1:}a2 1 {1:}b 2")
        try first.expect(">[invalidate [{1:}a2]]")
        try third.expect(">[invalidate [{1:}b]]")
        try first.check(["CLIENT TRACKING OFF": "+OK"])
        try writer.ask("SET {1:}a2 2")
        try requireNotices(["prefixes {1:}a", "prefixes"], ["keys", "keys {1:}a2", "keys"])
    }

    /// The leader reports the oldest key as changed when its table exceeds the limit.
    func eviction() throws(Violation) {
        let (reader, admin): (Terminal, Terminal) = (try cache(), try client(host, "CONFIG SET tracking-table-max-keys 1"))
        try reader.check(["GET {1:}a": "_", "PING": "+PONG"])
        reader.send("GET {1:}b")
        try require([try reader.next().text, try reader.next().text].sorted(), is: [">[invalidate [{1:}a]]", "_"], "the input")
        try admin.check(["CONFIG SET tracking-table-max-keys 0": "+OK"])
        try reader.check(["MGET {1:}c {1:}d": "[_ _]"])
        try requireNotices(["keys {1:}a", "keys {1:}b", "keys {1:}c {1:}d"], ["keys {1:}a"])
    }

    /// Changes are collected while a link is full, and sent as soon as it has drained.
    func slowLink() throws(Violation) {
        let (reader, writer): (Terminal, Terminal) = (try cache(), try client(host, "SETRANGE {1:}big 999 x"))
        try reader.check(["MGET {1:}a {1:}b": "[_ _]"])
        try link(origin, host).capacity = 300
        let large: Terminal = try holding(host, origin) { () throws(Violation) in
            let large: Terminal = try waiting(origin, "GET {1:}big")
            try writer.check(["SET {1:}a 1": "+OK", "SET {1:}b 1": "+OK"])
            return large
        }
        try large.expect("…x")
        try reader.expect(">[invalidate [{1:}a]]", ">[invalidate [{1:}b]]")
        try requireNotices(["keys {1:}a {1:}b"], ["keys {1:}a {1:}b"])
    }
}
