import Base
import DistributedSnapshot
import Node

@testable import Simulator

/// The messages of a node that takes part in another node's snapshots.
final class SnapshotMarkerDrills: ScriptedSnapshotDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("recording", recording), exercise("channelEnds", channelEnds), exercise("deadlines", deadlines),
            exercise("recordingLimits", recordingLimits), exercise("declining", declining), exercise("floors", floors),
            exercise("invalidMessages", invalidMessages),
        ]
    }

    private func expectPart(_ summary: String) throws(Violation) { try expectSent(kind: 4, [report(first, "1:0 " + summary)]) }

    /// A node forwards the marker, records the frames before the last one, stores them, and reports until it hears the outcome.
    func recording() throws(Violation) {
        try reset(linking: [])
        for peer in [3, 2] { try link(peer) }
        try expectSent([opening(1, 0, 0, [], [], [1, 2, 3])], [opening(1, 0, 0, [], [], [1, 3]), "1:1 1:3 2:1 \(node(2))"])
        let (terminal, forwarded): (Terminal, String) = (try open(subject), "1:1 1:2 \(marker(first)) 8:0")
        try frame(from: 3)
        try mark(2, marker(first))
        try tell(2, forwarded)
        terminal.send("KV.SNAPSHOT STATUS \(first)")
        let frames: [[UInt8]] = [try frame(from: 3), try frame(from: 3)]
        try frame(from: 2)
        try expectSent([forwarded], [forwarded])
        try terminal.expectNothing()
        try mark(3, marker(first))
        try terminal.expect(
            "[id \(first) initiator :2 state open strict :0 recorded-at :1000 part recording part-bytes :0 manifest-bytes :0 "
                + "in-flight :0 in-flight-bytes :0]")
        let part: String = summary([incoming(3, delivered: 1, frames)])
        try expectPart(part)
        let (size, file): (Int, SnapshotSections) = (
            frames.joined().count, SnapshotSections(.part(SnapshotID(first)), of: subject)
        )
        let stored: SnapshotPart? = file[.channels].withView(SnapshotPart.init(decoding:))
        let content: String = "8:0 8:\(size) 1:\(frames[0][0])!0 " + ByteLayout.raw(frames.joined().dropFirst())
        let head: String = "8:\(first)!0 \(node(1)) \(part)"
        try ByteLayout("\(ByteLayout.raw("CRLP".utf8))!0 4:2!0!3 \(head) 8:0 8:? \(content)").verify(file[.channels], "a part") {
            SnapshotPart(decoding: $0)?.endedAfter != nil
        }
        let older: ByteLayout = ByteLayout("\(ByteLayout.raw("CRLP".utf8)) 4:1!0 \(head) \(content)")
        try older.verify(older.bytes, "a part of version 1") {
            SnapshotPart(decoding: $0).map { $0.endedAfter == nil } == true && SnapshotPart.unknownVersion(of: $0) == nil
        }
        try require((8_900_000...9_100_000).contains(stored?.endedAfter?[1].rawValue ?? 0), "a part has a wrong marker delay")
        try require(stored?.summary.stateBytes == UInt64(file[.group].count + file[.database].count), "a part has a wrong size")
        for peer in [2, 3] { try link(peer) }
        let reopening: String = opening(2, first, 0, [marker(first)], [], [1, 2, 3])
        try expectSent([reopening, report(first, "1:0 " + part)], [reopening])
        try tell(3, "1:1 1:5 8:\(first) 1:3")
        try terminal.check([
            "KV.SNAPSHOT ABORT \(first)": "-ERR node 2 started this snapshot: only it can abort it",
            "KV.SNAPSHOT REMOVE \(first)": "-ERR the snapshot is still in progress",
        ])
        for outcome in [2, 3] { try tell(2, "1:1 1:5 8:\(first) 1:\(outcome)") }
        try terminal.check([
            "KV.SNAPSHOT LIST": "[[id … state partial strict :1 … part stored … in-flight :2 in-flight-bytes :\(size - 8)]]",
            "KV.SNAPSHOT ABORT \(first)": "-ERR the snapshot has finished",
        ])
        try expectSent([])
        try expectLines([])
    }

    /// A part says how each channel ended, and lists the last four closed channels.
    func channelEnds() throws(Violation) {
        for (way, end) in [("opening", 2), ("restart", 3), ("news", 3), ("floor", 5), ("ended", 5), ("later", 1)] {
            try reset()
            try mark(2, marker(first))
            var channels: [String] = [incoming(3, [try frame(from: 3)], marked: 0)]
            if end == 3 { incarnations[3] += 1 }
            if way == "news" {
                try tell(2, "1:1 1:3 2:1 \(node(3))")
                try expectSent(kind: 4, [])
                try unlink(3)
            } else {
                try link(
                    3, floor: way == "floor" ? first : 0, open: end == 2 ? [marker(first)] : [],
                    ended: way == "ended" ? [first] : [])
            }
            if way == "later" {
                channels.append(incoming(3, number: 2, [try frame(from: 3)]))
                try mark(3, marker(first))
            }
            try expectPart(summary(strict: end == 5 ? 0 : 1, end: end, channels))
        }
        incarnations[2] += 1
        try link(2)
        try require(try status(first), ["state": "unknown", "part": "stored"])
        try reset(linking: [2, 3, 3, 3, 3, 3])
        try link(3, open: [marker(first)])
        try mark(2, marker(first))
        try expectPart(summary(end: 2, (2...6).map { incoming(3, number: $0, marked: 0) }, numbers: 2...6))
        // A peer's first channel is recorded too if it opens after the marker.
        try reset(linking: [2])
        try mark(2, marker(first))
        try link(3)
        let channel: String = incoming(3, [try frame(from: 3)])
        try mark(3, marker(first))
        try expectPart("8:? 8:? 1:1 2:2 4:2 1:1 4:3 1:1 \(ByteLayout.list([incoming(2), channel])) 2:1 4:2 8:1 8:0")
    }

    /// Replies are held for 200 ms, channels end at 3/4 of the smaller time limit, and a snapshot is forgotten at twice the limit.
    func deadlines() throws(Violation) {
        for (limit, end) in [(UInt64(300), 4), (3_000, 1)] {
            try reset { $0.timeLimitMax = .milliseconds(limit) }
            let (terminal, start): (Terminal, Instant) = (try open(subject), world.time)
            try mark(2, marker(first, milliseconds: 400))
            terminal.send("KV.SNAPSHOT LIST")
            try terminal.expectNothing(for: .microseconds(199_700))
            try terminal.expect("[[id …", within: .microseconds(600))
            try expectLines(["snapshot \(first) is not strict: the time limit for holding back replies was reached"])
            try expectSent(kind: 4, [], after: start + .milliseconds(225) - world.time)
            if end == 1 { try mark(3, marker(first)) }
            try expectPart(summary(strict: 0, end: end, [incoming(3, marked: end == 1 ? 1 : 0)]))
            try wait(start + .milliseconds(2 * min(limit, 400) - 1) - world.time)
            try require(try status(first), ["state": "open"])
            try wait(.milliseconds(1))
            try require(try status(first), ["state": "unknown"])
        }
    }

    /// A channel that exceeds the marker's limit, the node's or the total one loses its content, but is still counted.
    func recordingLimits() throws(Violation) {
        try reset()
        let size: UInt64 = UInt64(try frame(from: 3).count)
        for kind in ["marker", "node", "total"] {
            for dropped in [0, 1] {
                let limit: UInt64 = (kind == "total" ? 4 : 2) * size - UInt64(dropped)
                try reset {
                    if kind != "marker" { ($0.channelBytesMax, $0.recordedBytesMax) = (limit, kind == "total" ? limit : .max) }
                }
                let wanted: String = marker(first, strict: 0, bytes: kind == "marker" ? limit : .max)
                if kind == "total" { try mark(2, marker(first + 1, strict: 0)) }
                try mark(2, wanted)
                var frames: [[UInt8]] = []
                for _ in 0..<2 + dropped { frames.append(try frame(from: 3)) }
                try require(try status(first), ["state": "open"])
                try mark(3, wanted)
                try expectPart(summary(strict: 0, [incoming(3, frames, dropped: dropped)]))
                try expectLines(
                    dropped == 0 ? [] : ["snapshot \(first): the state of the channel from node 3 is over the limit…"])
                try tell(2, "1:1 1:5 8:\(first + 1) 1:2")
                try require(subject.node?.leak != "work on snapshots", "an ended snapshot keeps its recording")
            }
        }
    }

    /// A node says why it has no part, records 8 snapshots at once, and knows of 64.
    func declining() throws(Violation) {
        try reset()
        for (stale, reason, text) in [(1, 2, "restarted…"), (3, 5, "had met a newer…"), (4, 5, "had met a newer…")] {
            let id: UInt64 = first + UInt64(stale)
            incarnations[stale] -= 1
            if stale == 4 { try tell(2, "1:1 1:3 2:1 4:4 8:1") }
            try mark(2, marker(id))
            incarnations[stale] += 1
            try expectSent(kind: 4, [report(id, "1:\(reason)")])
            try expectLines(["snapshot \(id): this node recorded no part: \(text)"])
        }
        try reset()
        let terminal: Terminal = try open(subject)
        for id in first...first + 8 { try mark(2, marker(id, strict: 0)) }
        try expectSent(kind: 4, [report(first + 8, "1:4")])
        try terminal.check(["KV.SNAPSHOT TAKE": "-ERR 8 snapshots are open already…"])
        try tell(2, "1:1 1:5 8:\(first) 1:3")
        try require(try !terminal.ask("KV.SNAPSHOT TAKE CAUSAL").isError, "the eighth recording is refused")
        try reset(linking: [2])
        try link(2, open: (first..<first + 64).map { marker($0, members: [2]) })
        try expectSent(kind: 4, [])
        try mark(2, marker(first + 64))
        try expectSent(["1:1 1:2 8:\(first + 64) 1:1 8:\(first + 63)"])
        try ask(subject, "KV.SNAPSHOT TAKE", fails: "ERR 64 snapshots are open already")
    }

    /// News is passed on once. A snapshot that can't complete is forwarded as ended, and 64 ended ones are remembered.
    func floors() throws(Violation) {
        try reset()
        for news in ["1:1 1:6 8:\(first)", "1:1 1:3 2:1 \(node(4))"] {
            for _ in 0..<2 { try tell(2, news) }
            try expectSent([], [news])
        }
        let own: UInt64 = 2_000 << 22 | 1 << 10
        for one in ["8:\(first) 1:1", "8:1 1:1"] { try mark(3, one) }
        try expectSent([])
        for id in [first, own] { try mark(2, marker(id)) }
        for id in [1, first + 1] { try tell(2, "1:1 1:5 8:\(id) 1:1") }
        let forwarded: [String] = zip([first, own, first + 1], [0, first, own]).map { "1:1 1:2 8:\($0) 1:1 8:\($1)" }
        try expectSent(forwarded, forwarded)
        let ended: [UInt64] = Array(own + 1...own + 64)
        try link(2, ended: ended)
        wire.frames = []
        try link(3)
        try expectSent([], [opening(2, own + 64, own, [], ended, [1, 2, 3, 4])])
        try link(3, floor: own + 70)
        try expectSent(kind: 6, ["1:1 1:6 8:\(own + 70)"])
    }

    /// A malformed or misplaced message resets its link, and has no other effect.
    func invalidMessages() throws(Violation) {
        try reset()
        let valid: [String] = [
            opening(1, 0, 0, [], [1], [2]), "1:1 1:2 \(marker(first, members: [2])) 8:0", "1:1 1:3 2:2 4:2!3!4 8:1 4:3 8:1",
            report(first, "1:7!8"), "1:1 1:5 8:1!0 1:4!0!5", "1:1!0!2 1:6!0!7 8:1!0",
        ]
        let invalid: [String] = [
            opening(1, 0, 0, [], [], [3, 2]), "1:1 1:2 \(marker(first, members: [2, 2])) 8:0",
            opening(1, 0, 0, [], Array(1...65), []),
            opening(1, 0, 0, (1...65).map { "8:\($0) 1:1" }, [], []),
        ]
        for bytes in valid.flatMap({ ByteLayout($0).invalidCopies }) + invalid.map({ ByteLayout($0).bytes }) {
            try greet(as: 2)
            try tell(2, bytes: bytes)
            try expectReset(2, "a snapshot message is malformed")
        }
        for layout in valid.dropFirst() {
            try greet(as: 2)
            try tell(2, layout)
            try expectReset(2, "a snapshot message arrived before the channel was opened")
        }
        try greet(as: 2)
        try frame(from: 2)
        try expectReset(2, "a frame arrived before the channel was opened")
        try frame(from: 3, colour: 7)
        try expectReset(3, "a frame has colour 7, but the last marker had colour 0: a marker was lost")
        for (layout, reason) in [
            (valid[0], "…opened twice"), ("1:1 1:2 8:9 1:1 8:7", "the marker of 9 follows 7, but …colour 0…"),
        ] {
            try link(2)
            try tell(2, layout)
            try expectReset(2, reason)
        }
        try expectSent(kind: 2, [])
    }
}
