import Base
import Database
import DistributedSnapshot
import Node

@testable import Simulator

/// How the initiator starts a snapshot, and judges the reports.
final class SnapshotManifestDrills: ScriptedSnapshotDrill, DrillSuite {
    static var exercises: [Exercise] {
        [exercise("counts", counts), exercise("missingParts", missingParts), exercise("requests", requests)]
    }

    private func take(_ options: String = "", markers: [Int] = [2, 3]) throws(Violation) -> UInt64 {
        let client: Client = try send(subject, "KV.SNAPSHOT TAKE \(options)")
        try wait(.microseconds(200))
        let id: UInt64 = subject.node?.openSnapshots.last?.rawValue ?? 0
        for peer in markers { try mark(peer, marker(id)) }
        try require(try reply(to: client, "TAKE").plain, matches: "\(id)", "the id of a snapshot")
        try expectLines(["snapshot \(id) started, requested by client:…"])
        return id
    }

    /// The manifest compares what node 2 has received from node 3 with the five frames that node 3 has sent on its channel 2.
    func counts() throws(Violation) {
        try reset()
        // The channel's number, frames delivered and in flight, whether it had the marker, whether it is truncated, and its end.
        let table: [(channel: [Int], state: String, lost: String, contradiction: String)] = [
            ([2, 3, 2, 1, 0, 1], "complete", "0", ""), ([2, 5, 0, 1, 0, 1], "complete", "0", ""),
            ([2, 1, 1, 0, 0, 2], "complete", "3", ""), ([1, 9, 0, 0, 0, 3], "complete", "unknown", ""),
            ([3, 0, 0, 0, 0, 2], "complete", "", ""), ([2, 3, 2, 1, 1, 1], "partial", "0", ""),
            ([2, 3, 3, 0, 0, 4], "partial", "unknown", ""), ([1, 0, 0, 1, 0, 1], "aborted", "unknown", "it had a marker…"),
            ([3, 1, 0, 0, 0, 2], "aborted", "", "opened after…1 frames are delivered, 0 in flight"),
            ([3, 0, 1, 0, 0, 2], "aborted", "", "opened after…"), ([2, 3, 1, 1, 0, 1], "aborted", "1", "frames are missing…"),
            ([2, 6, 0, 0, 0, 5], "aborted", "unknown", "more received than sent: 5 sent, 6 delivered, 0 in flight"),
            ([2, 3, 3, 1, 1, 1], "aborted", "unknown", "more received and in flight…"),
        ]
        for (numbers, state, lost, contradiction) in table {
            let (id, flying, outcome): (UInt64, Int, Int) = (try take(), numbers[2], ["complete": 1, "partial": 2][state] ?? 3)
            let (exact, held): (Int, Int) = (numbers[4] == 0 && numbers[5] < 4 ? 1 : 0, numbers[1] == 5 ? 0 : 1)
            let strict: Int = outcome == 1 ? held : 0
            let counts: String = "8:\(numbers[0]) 8:\(numbers[1]) 8:\(flying) 8:77"
            let second: String =
                "8:8 8:9 1:\(held) 2:1 4:3 1:\(numbers[5]) 2:1 \(node(3)) \(counts) 4:6 1:\(numbers[3]) 1:\(numbers[4]) 2:1 4:1 8:1 8:0"
            let third: String = "8:8 8:9 1:1 2:0 2:0 2:3 4:1 8:1 8:0 4:1 8:7 8:0 4:2 8:2 8:5"
            for (peer, part) in [(2, second), (3, third)] { try tell(peer, report(id, of: peer, "1:0 " + part)) }
            try expectSent(kind: 5, ["1:1 1:5 8:\(id) 1:\(outcome)"], ["1:1 1:5 8:\(id) 1:\(outcome)"])
            let (found, text): (Fields, String) = (try status(id), "channel 3 -> 2, number \(numbers[0]): \(contradiction)")
            try require(found, ["state": state, "strict": strict, "part": outcome == 3 ? "none" : "stored"])
            let flight: String = "in-flight \(flying) in-flight-bytes 77"
            let shown: String = "from 3 to 2 number \(numbers[0]) delivered \(numbers[1]) \(flight) lost \(lost) exact \(exact)"
            try require(found["channels"], matches: lost.isEmpty ? "…bytes 0 lost 0 exact 1]]" : "…[\(shown)]]", "the channels")
            try require(found["parts"], matches: "…[node 2 incarnation 20 strict \(held) state-bytes 9 \(flight)]…", "the parts")
            try require(found["contradictions"], matches: outcome == 3 ? "[\(text)]" : "[]", "the contradictions")
            let line: String =
                "… is \(state)\(strict == 1 ? " and strict" : ""): 3 parts, \(lost.isEmpty ? 0 : flying) frames in flight"
            try expectLines(outcome == 3 ? ["snapshot \(id) is inconsistent: \(text)", line] : [line])
            let stored: [UInt8] = SnapshotSections(.manifest(SnapshotID(id)), of: subject)[.manifest]
            try require(stored.isEmpty == (outcome == 3), "a \(state) snapshot has a manifest of \(stored.count) bytes")
            if outcome == 3 || lost.isEmpty || lost == "0" { continue }
            let idle: String = "4:1!0 8:1 8:0 8:0 8:0 1:1!2 8:0 1:1!2"
            let layout: ByteLayout = ByteLayout(
                "\(ByteLayout.raw("CRLM".utf8))!0 4:1!0!3 8:\(id)!0 4:1!0 1:\(outcome)!0 1:\(strict)!2 2:3 \(node(1)) "
                    + "\(summary([incoming(3)])) \(node(2)) \(second) \(node(3)) \(third) 2:0 2:3 \(node(2)) \(idle) \(node(3)) \(idle) "
                    + "\(node(3)) 4:2 \(counts) \(lost == "3" ? "1:1 8:3" : "1:0 8:0!1") 1:\(exact) 2:0")
            try layout.verify(stored, "a manifest") { SnapshotManifest(decoding: $0) != nil }
        }
    }

    /// The manifest names each node without a part and the first reason that it gave, and a late report gets the outcome.
    func missingParts() throws(Violation) {
        try reset(linking: [2]) { $0.endedMax = 2 }
        var ids: [UInt64] = []
        for (reason, text) in [
            (6, "could not record its state"), (1, "no answer within the time limit"), (2, "restarted in the middle"),
        ] {
            let id: UInt64 = try take("TIMEOUT 20", markers: [2])
            ids.append(id)
            for wrong in ["\(node(3)) 1:4", "4:2 8:19 1:0 8:0 8:0 1:1 2:0 2:0 2:0"] { try tell(2, "1:1 1:4 8:\(id) \(wrong)") }
            if reason == 6 { for given in [6, 4] { try tell(2, report(id, of: 2, "1:\(given)")) } }
            if reason == 1 { try expectSent(kind: 5, [], after: .milliseconds(18)) }
            if reason == 2 {
                incarnations[2] += 1
                try link(2)
            }
            try wait(promptly)
            try require(try status(id), ["missing": "[[node 2 reason \(text)] [node 3 reason never heard of]]", "strict": 0])
            try expectLines(["snapshot \(id) is partial: 1 parts, 0 frames in flight; node 2: \(text); node 3: never heard of"])
            let stored: [UInt8] = SnapshotSections(.manifest(SnapshotID(id)), of: subject)[.manifest]
            try require(stored.suffix(16) == ByteLayout("2:2 4:2 1:\(reason) 4:3 1:3 2:0 2:0").bytes, "a manifest is \(stored)")
            wire.frames = []
        }
        for id in ids { try tell(2, report(id, of: 2, "1:6")) }
        try expectSent(ids.dropFirst().map { "1:1 1:5 8:\($0) 1:2" })
        for shards in [2, 64] {
            let sharded: ByteLayout = ByteLayout(
                "\(ByteLayout.raw("CRLM".utf8)) 4:2!3 1:\(shards)!1!65 8:1 4:1 1:3 1:0 2:0 2:1 4:2!0 1:7!8 2:0 2:1 4:1 1:65")
            let copy: ByteBuffer = ByteBuffer()
            sharded.bytes.withView(SnapshotManifest.init(decoding:))?.encode(into: copy)
            try sharded.verify(copy.view.array, "a sharded manifest") { SnapshotManifest(decoding: $0) != nil }
        }
    }

    /// A marker carries the options of TAKE, and an id that is made of the time or the newest id seen, the node and its incarnation.
    func requests() throws(Violation) {
        try reset()
        let terminal: Terminal = try open(subject)
        let range: String = "-ERR the timeout of a snapshot is 1 to 3600000 milliseconds"
        try terminal.check([
            "KV.SNAPSHOT TAKE TIMEOUT 0": range, "KV.SNAPSHOT TAKE TIMEOUT 3600001": range, "KV.SNAPSHOT LIST": "[]",
            "KV.SNAPSHOT TAKE TIMEOUT": "-ERR syntax error", "KV.SNAPSHOT ABORT 1": "-ERR no such snapshot…",
            "KV.SNAPSHOT STATUS -1": "-ERR no such snapshot…", "KV.SNAPSHOT HELP": "[+KV.SNAPSHOT…ABORT <id>…",
        ])
        let usual: Int =
            10_000_000 + 4_000_000 * (subject.node?.machine.usedMemory ?? 0) / nodeOptions.stateFiles.busyBytesPerSecond
        for (options, isStrict, limit) in [
            ("", true, usual), ("CAUSAL TIMEOUT 3600000 STRICT", true, 3_600_000_000), ("CAUSAL", false, usual),
        ] {
            let (now, id): (UInt64, UInt64) = (UInt64(subject.clock.now(at: world.time).wall.milliseconds), try take(options))
            guard
                case .marker(let sent, _) = wire.frames.first(where: { $0.type == .snapshot })?.payload.withView(
                    SnapshotMessage.decode),
                sent.isStrict == isStrict, abs(Int(sent.timeLimit.rawValue / 1_000) - limit) <= 1, sent.channelBytesMax == .max,
                (now...now + 1).contains(id >> 22)
            else { return try require(false, "TAKE \(options) sends a wrong marker") }
            try terminal.check(["KV.SNAPSHOT ABORT \(id)": "+OK"])
            try expectSent(kind: 5, ["1:1 1:5 8:\(id) 1:3"], ["1:1 1:5 8:\(id) 1:3"])
        }
        let last: UInt64 = 1 << 42 - 1
        try tell(2, "1:1 1:6 8:\((last - 1) << 22)")
        let id: UInt64 = last << 22 | 1 << 10 | incarnations[1] % 1_024
        try terminal.check(["KV.SNAPSHOT TAKE CAUSAL TIMEOUT 1": "\(id)"])
        try terminal.check(["KV.SNAPSHOT STATUS \(id)": "[id \(id) …"])
        // The node knows itself and two others already.
        for (nodes, error) in [(4...1_023, "snapshot ids are exhausted"), (1_024...1_025, "this node knows 1024 current")] {
            let list: [UInt8] = nodes.flatMap { [UInt8($0 & 255), UInt8($0 >> 8), 0, 0, 1, 0, 0, 0, 0, 0, 0, 0] }
            wire.frames = []
            try tell(2, bytes: ByteLayout("1:1 1:3 2:\(nodes.count)").bytes + list)
            try terminal.check(["KV.SNAPSHOT TAKE": "-ERR \(error)…"])
        }
        try expectSent(kind: 3, [], ["1:1 1:3 2:1 4:1024 8:1"])
    }
}
