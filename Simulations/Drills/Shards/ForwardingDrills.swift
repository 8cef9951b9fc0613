import Base
import Node

@testable import Simulator

/// The flow of commands to other shards and of their replies (docs/internals/sharding.md#forwarding).
final class ForwardingDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("accounting", accounting) { ($0.limits.unfragmentedBytesMax, $0.limits.fragmentBytesMax) = (100, 50) },
            exercise("windows", windows) { ($0.limits.clientProposalsMax, $0.limits.clientAheadBytesMax) = (130, 40_000) },
            exercise("backpressure", backpressure) { ($0.limits.proposalBytesMax, $0.limits.batchBytesMax) = (1_000, 500) },
            exercise("confirmations", confirmations), exercise("outboxes", outboxes) { $0.limits.batchBytesMax = 500 },
            exercise("largeReplies", largeReplies), exercise("shortages", shortages), exercise("deliveries", deliveries),
        ]
    }

    /// A forwarded command is counted, logged and silenced like any other.
    func accounting() throws(Violation) {
        let terminal: Terminal = try client(origin, "CONFIG SET slowlog-log-slower-than 100")
        let long: String = filler("v", count: 93)
        try terminal.pipeline(["SET {1:}a x": "+OK", "INCR {1:}a": "-ERR…", "GET {1:}a": "x"])
        try require(wire.frames.count { [.proposals, .guestReads].contains($0.type) }, is: 1, "the frames of a pipeline")
        try terminal.pipeline([
            "STRLEN {1:}a": ":1", "GET {1:}b": "nil", "SET {1:}b \(long)": "+OK", "SET {1:}b \(long.dropLast())": "+OK",
        ])
        try terminal.check(["GET {1:}\(long)k": "nil"])
        let logged: [String] = try terminal.ask("SLOWLOG GET 8").items.reversed().map { $0.items[3].plain }
        try require(
            logged.joined(), matches: "[SET {1:}a x][INCR {1:}a][GET {1:}a][STRLEN {1:}a][GET {1:}b][set][SET {1:}b v…v][get]",
            "the slow log")
        let fields: Fields = try info(origin, "commandstats errorstats sharding")
        try require(fields, ["shard_commands_forwarded": 8, "shard_waiting_bytes": 0, "errorstat_ERR": "count=1"])
        try require(fields.row("cmdstat_incr"), ["calls": 1, "failed_calls": 1])
        try require(fields.row("cmdstat_get"), ["calls": 3, "failed_calls": 0])
        for command in ["INCR {1:}n", "GET {1:}n", "BLPOP {1:}q 0.001", "DEL {0:}c {1:}c", "WATCH {0:}c {1:}c"] {
            terminal.send("CLIENT REPLY SKIP", command, "GET {1:}n")
            try terminal.expect("1", within: .milliseconds(20))
        }
        terminal.send("CLIENT REPLY OFF", "INCR {1:}n", "CLIENT REPLY ON", "RENAME {0:}c {1:}c")
        try terminal.expect("+OK", "-ERR no such key")
        let later: Fields = try info(origin, "commandstats errorstats")
        try require(later.row("cmdstat_rename"), ["calls": 1, "failed_calls": 1])
        try require(later.row("cmdstat_watch"), ["calls": 1])
        try require(later, ["errorstat_ERR": "count=2"])
        world.skip(.milliseconds(2_100), suspends: true)
        try terminal.ask("INCR {1:}n")
        try terminal.check(["CLIENT NO-TOUCH ON": "+OK", "GET {1:}a": "x"])
        try require(try terminal.ask("OBJECT IDLETIME {1:}a") != .integer(0), "a forwarded read ignores NO-TOUCH")
        try terminal.check(["CLIENT NO-TOUCH OFF": "+OK", "GET {1:}a": "x", "OBJECT IDLETIME {1:}a": ":0"])
    }

    /// A pipeline that returns stored data starts with 16 commands and doubles to 128, or has fewer after a large reply.
    func windows() throws(Violation) {
        let terminal: Terminal = try client(origin, "SETRANGE {1:}big 19989 x")
        for (command, type, rounds) in [
            ("GET {1:}", PeerFrameType.guestReads, [16, 32, 64, 128, 128, 1]), ("GETDEL {1:}", .proposals, [16, 1]),
            ("INCR {1:}", .proposals, [130, 1]), ("GET {1:}big", .guestReads, [1]), ("GET {1:}big", .guestReads, [3, 1]),
        ] {
            wire.frames = []
            let count: Int = rounds.reduce(0, +)
            terminal.send(Array(repeating: command, count: count))
            for _ in 0..<count { _ = try terminal.next() }
            try require(mentions(of: "{1:}", in: type), is: rounds, "the rounds of \(command)")
        }
    }

    /// Clients wait while too many bytes are unanswered, and are refused if the shard has no leader then.
    func backpressure() throws(Violation) {
        let (terminal, key): (Terminal, String) = (try client(origin), "{1:}" + filler("k", count: 250))
        for (command, type, sent) in [("DEL", PeerFrameType.proposals, [2, 2]), ("STRLEN", .guestReads, [4])] {
            wire.frames = []
            let others: [Terminal] = try holding(host, origin) { () throws(Violation) in
                terminal.send(Array(repeating: "\(command) \(key)", count: 6))
                let others: [Terminal] = [try waiting(origin, "MSET {1:}a 1 {0:}a 1"), try waiting(origin, "WATCH {0:}b {1:}b")]
                try require(mentions(of: "{1:}", in: type), is: sent, "the commands in each frame")
                try require(try info(origin, "sharding"), ["shard_waiting_bytes": Between(1_040, 1_300)])
                return others
            }
            for _ in 0..<6 { try terminal.expect(":0") }
            for other in others { try other.expect("+OK") }
            try wait(promptly)
        }
        host.pausedUntil = .never
        terminal.send(Array(repeating: "DEL \(key)", count: 4))
        let late: Terminal = try waiting(origin, "GET {1:}a")
        try crash(host)
        try late.expect(
            "-CLUSTERDOWN 1… bytes of commands are waiting for a leader of shard 1, and the limit is 1000; the…executed")
        try revive(host)
        for _ in 0..<4 { try terminal.expect(":0") }
    }

    /// A guest confirms its feed one second after the first record, or at 64 KiB, and an idle guest proposes nothing.
    func confirmations() throws(Violation) {
        try wait(.milliseconds(1_000))
        let terminal: Terminal = try client(origin, "SET {1:}a 1")
        try wait(.milliseconds(500))
        try terminal.ask("SET {1:}a 2")
        try wait(.milliseconds(498))
        try require(try info(host, "sharding"), ["shard_feed_bytes": 2 * (21 + 5)])
        try nextFrame(.proposals, from: origin, within: .microseconds(1_300))
        // A record has a header of 21 bytes, and this reply has 10 besides its value.
        for (bytes, kept) in [(65_536, 0), (65_535, 65_535), (20_000, 0)] {
            try terminal.ask("EVAL 'return string.rep(0, \(bytes - 31))' 1 {1:}a")
            try wait(promptly)
            try require(try info(host, "sharding"), ["shard_feed_bytes": kept])
        }
        wire.frames = []
        try wait(statusInterval * 2)
        try require(wire.frames.map(\.type.rawValue).sorted(), is: [18, 18, 18, 18, 20, 20, 20, 20], "the idle frames")
    }

    /// One batch of messages is in flight, and applied messages are removed after 100 ms, or at once from 256 KiB.
    func outboxes() throws(Violation) {
        try wait(.milliseconds(1_000))
        let terminal: Terminal = try client(host)
        wire.frames = []
        func publish(_ bytes: Int) throws(Violation) {
            try terminal.ask("EVAL 'redis.call(\"publish\", 1, string.rep(0, \(bytes)))' 1 {1:}")
        }
        try holding(origin, host) { () throws(Violation) in for _ in 0..<4 { try publish(300) } }
        try wait(.milliseconds(50))
        try require(frames(.proposals, from: host).map { $0.payload.count / 300 }, is: [1, 2, 1], "the messages in each batch")
        try require(Between(3, 4).admits("\(frames(.guestFeed, from: origin).count)"), "a batch is acknowledged repeatedly")
        let before: LogIndex? = host.node?.lastIndex
        try wait(.microseconds(49_900))
        try require(host.node?.lastIndex, is: before, "the last index before the acknowledgement")
        try wait(.microseconds(500))
        try require(host.node?.lastIndex, is: before?.next, "the last index after the acknowledgement")
        for (bytes, kept) in [(256 << 10, 0), (255 << 10, 1)] {
            try publish(bytes)
            try wait(promptly)
            try require(try info(host, "sharding"), ["shard_outbox_messages": kept])
        }
    }

    private func setFreeMemory(_ bytes: Int?, of machine: Machine) throws(Violation) {
        var sample: MemorySample = MemorySample()
        sample.privateFreeBytes = bytes
        world.post(.event(.memory(sample)), to: machine)
        try wait(promptly)
    }

    /// Replies above 4 MiB are paced and split, and one that the origin has no memory for is refused unless it is a write's.
    func largeReplies() throws(Violation) {
        let terminal: Terminal = try client(origin, "SETRANGE {1:}a 1099999 x")
        func expectValue() throws(Violation) {
            guard case .bulk(let bytes) = try terminal.next(within: promptly * 3).reply, bytes.count == 1_100_000 else {
                throw Violation(.drill, "a large value does not arrive intact")
            }
        }
        terminal.send(Array(repeating: "GET {1:}a", count: 4) + ["STRLEN {1:}a"])
        for _ in 0..<4 { try expectValue() }
        try terminal.expect(":1100000")
        try require(frames(.guestReplies, from: host).map { $0.bytes >> 20 }, is: [4, 0], "the MiB in each frame of replies")
        let values: Reply = try client(origin, "MULTI", "MGET {1:}a {1:}a {1:}a {1:}a").ask("EXEC", within: promptly * 3)
        try require(values.items.first?.items.count, is: 4, "the values in a reply of two frames")
        try require(
            frames(.guestFeed, from: host).filter { $0.payload[32] == 2 }.map(\.payload.count), is: [33 + 4 << 20], "the parts")
        // The second measurement frees the capacity that those replies have left.
        for _ in 0..<2 { try setFreeMemory(3 << 20, of: origin) }
        let (unread, executed): (String, String) = ("-OOM the reply…smaller parts", "-OOM the reply…the command was executed")
        try terminal.check(["GET {1:}a": unread, "MGET {0:}a {1:}a": unread])
        try transact(terminal, "GET {1:}a", gives: executed)
        try nextFrame(.shardStatus, from: origin, within: statusInterval)
        try terminal.check(["GET {1:}a": unread])
        try require(wire.bytes(of: .guestReplies) < 200, "a leader sends a reply that its guest has no memory for")
        terminal.send("GETDEL {1:}a")
        try expectValue()
        try setFreeMemory(nil, of: origin)
    }

    /// A shard that is low on disk space or memory refuses only what could make it grow, whichever node is asked.
    func shortages() throws(Violation) {
        for (full, tag) in [(host, "{1:}"), (origin, "{0:}")] {
            full.nextResourceReportAt = .never
            world.post(.event(.diskSpace(free: 900_000, fileSystem: UInt64(full.id.rawValue))), to: full)
            let (terminal, error): (Terminal, String) = (try client(origin), "DISKFULL node \(full.id) has 0 MiB…writes resume")
            try terminal.check([
                "SET \(tag)a 1": "-" + error, "GET \(tag)a": "nil", "DEL \(tag)a": ":0", "MSET {0:}a 1 {1:}a 1": "-" + error,
                "SINTER {0:}a {1:}a": "-" + error, "DEL {0:}a {1:}a": ":0", "MGET {0:}a {1:}a": "[nil nil]", "DBSIZE": ":0",
                "WATCH {0:}a {1:}a": "+OK", "UNWATCH": "+OK", "BLPOP {0:}a {1:}a 0.001": "*nil",
            ])
            try transact(terminal, "DEL {0:}a {1:}a", gives: "[:0]")
            try transact(terminal, "GET {0:}a", "GET {1:}a", gives: "-EXECABORT…" + error)
            if full === host { try transact(terminal, "SET {1:}a 1", gives: "-EXECABORT…" + error) }
            try terminal.check(["SSUBSCRIBE \(tag)c": "[ssubscribe \(tag)c :1]"])
            full.nextResourceReportAt = world.time
            _ = try client(full)
        }
        let terminal: Terminal = try client(origin, "SETRANGE {1:}big 300000 x", "CONFIG SET maxmemory 250000")
        try wait(keepaliveInterval)
        try terminal.check(["MULTI": "+OK", "GET {1:}a": "+QUEUED", "SET {1:}a 1": "-OOM…", "DISCARD": "+OK"])
        try terminal.pipeline([
            "DEL {1:}big": ":1", "MULTI": "+OK", "SET {1:}a 1": "+QUEUED", "DISCARD": "+OK", "CONFIG SET maxmemory 0": "+OK",
        ])
    }

    /// An element is delivered at once under the lease, is claimed first after half the requeue timeout, and returns if its client left.
    func deliveries() throws(Violation) {
        let writer: Terminal = try client(host)
        for (seconds, isClaimed) in [(14, false), (17, true)] {
            let waiter: Terminal = try waiting(origin, "BLPOP {1:}q 0")
            try wait(.milliseconds(1_100))
            world.skip(.milliseconds(UInt64(seconds) * 1_000), suspends: true)
            try wait(promptly)
            try holding(origin, host) { () throws(Violation) in
                try writer.check(["RPUSH {1:}q 1": ":1"])
                if isClaimed { try waiter.expectNothing() } else { try waiter.expect("[{1:}q 1]") }
            }
            if isClaimed { try waiter.expect("[{1:}q 1]") }
        }
        try writer.check(["RPUSH {1:}q 2": ":1"])
        try holding(host, origin) { () throws(Violation) in
            try waiting(origin, "BLPOP {1:}q 0").close()
            try wait(promptly)
        }
        try writer.check(["BLPOP {1:}q 0": "[{1:}q 2]"])
    }
}
