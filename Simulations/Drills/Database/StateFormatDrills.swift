import Base
import Database

@testable import Simulator

/// The serialized state in all its versions.
final class StateFormatDrills: StoredDataDrill, DrillSuite {
    private typealias Value = StateImage.Value
    private typealias Key = StateImage.Key

    static var exercises: [Exercise] {
        [
            exercise("encodings", encodings), exercise("longStrings", longStrings), exercise("damagedBlocks", damagedBlocks),
            exercise("invalidHeaders", invalidHeaders), exercise("invalidItems", invalidItems),
            exercise("invalidValues", invalidValues),
            exercise("invalidStreams", invalidStreams),
        ]
    }

    private let fieldExpiryMax: Int = 1 << 46 - 1

    private func node(_ base: UInt8) -> [UInt8] { [base, 0, 2, 0, 1, 27] + Stored.streamElements(deltas: [0, 1]) }
    private func consumer(_ name: String, _ number: UInt8) -> [UInt8] {
        Stored.join(Stored.text(name), [number], Stored.fixed(40, 30))
    }

    /// Entries 2, 3, 5 and 6, and two groups in which consumer `c` has the first two.
    private var stream: Value {
        var value: Value = Value(code: 0x85, bytes: Stored.join([6, 0, 4, 1, 5, 2], node(2), node(5), [2]))
        value.digest = StoredDigest().then([2, 0, 6, 0, 4, 1, 5])
        for base in [2, 5] {
            value.digest = value.digest.then([base, 0, 2, 0]).then(.of(Stored.streamElements(deltas: [0, 1])))
        }
        for name in ["g", "h"] {
            value.bytes += Stored.join(
                Stored.text(name), [3, 0, 4, 8, 1], consumer("c", 7), [2, 2, 0, 7, 60, 6, 1, 0, 7, 60, 6])
            var group: StoredDigest = .of(name).then([3, 0, 2]).then(.of("c")).then([40, 30])
            for id in [2, 3] { group = group.then([id, 0, 30, 3]).then(.of("c")) }
            value.digest = value.digest.then(group)
        }
        return value
    }

    /// Every encoding loads from every version as soon as its last byte arrives, and is written back byte for byte.
    func encodings() throws(Violation) {
        let numbers: [String] = [0, -1, 1 << 61 - 1, 1 << 61, -(1 << 61), Int.min].map { "\($0)" }
        let values: [(String, Value)] = [
            ("embstr", .string("")), ("raw", .string("x", code: 0x90)), ("int", .integer(.min)),
            ("listpack", .list(numbers + ["", "x"])),
            ("quicklist", Value(code: 0x91, bytes: [9, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 3], digest: .chain([.of("0")]))),
            ("listpack", .set(["a", "1"], code: 0x82, header: [2, 5])), ("hashtable", .set(["a"], code: 0x92, header: [1])),
            ("intset", .set(["-1", "5"], code: 0xA2, header: [2, 2])), ("intset", .set(["70000"], code: 0xA2, header: [4, 1])),
            ("intset", .set(["1"], code: 0xA2, header: [8, 1])), ("skiplist", .sortedSet(["a": -1.5], code: 0x93, header: [1])),
            ("listpack", .sortedSet(["b": 0, "c": 0, "0": Double(bitPattern: 0x3131_3131_3131_3131)], header: [6, 22])),
            ("listpack", .hash(["a": -1, "v": -1], code: 0x84, header: [4, 12])),
            ("hashtable", .hash(["a": -1], code: 0x94, header: [1])),
            ("listpackex", .hash(["a": 0, "b": -1], code: 0xA4, header: [4, 12])),
            ("hashtable", .hash(["a": fieldExpiryMax], code: 0xB4, header: [1])), ("stream", stream),
        ]
        var image: StateImage = StateImage(
            expires: 0, sessions: [[2, 5, 300], [3, 1, 1]], partials: [(2, 2, [7]), (3, 9, [1, 2])])
        image.keys = values.enumerated().map {
            Key(name: "k\($0)", value: $1.1, age: $0, expiryTime: $0 % 2 == 0 ? nil : 1 << 41)
        }
        image.keys.append(Key(name: "", value: .integer(1), database: 15, age: 99, expiryTime: 0))
        image.sort()
        let current: [UInt8] = image.items
        for version in 1...3 as ClosedRange<UInt32> {
            image.version = version
            let blocks: [[UInt8]] = StateImage.blocks(image.items, version: version, size: 1)
            var progress: [Int] = Array(repeating: 0, count: image.head.count + 10)
            for (done, entry) in image.entries.enumerated() {
                progress += Array(repeating: done, count: entry.count - 1) + [done + 1]
            }
            var found: [Int] = []
            _ = try StateImage.load(blocks, builds: false) { found.append($0.digest == nil ? $0.keysDone : -1) }
            if version > 1 {
                try require(found, equals: progress + Array(repeating: image.keys.count, count: 17) + [-1], "keys loaded")
            }
            let replay: EntryReplay = EntryReplay(try StateImage.load(blocks))
            replay.state.checkAccounting()
            try require(StateImage.blocks(of: replay.state), equals: [current], "the state from version \(version)")
            _ = try replay.reloaded(budget: 1)
            for (number, value) in values.enumerated() { try replay.check(["OBJECT ENCODING k\(number)": value.0]) }
            try replay.check([
                "LRANGE k3 0 5": "[\(numbers.joined(separator: " "))]", "PEXPIRETIME k1": ":\(1 << 41)", "HGETALL k14": "[b v]",
                "XPENDING k16 h": "[:2 2-0 3-0 [[c 2]]]", "XRANGE k16 3 5": "[[3-0 [f v]] [5-0 [f v]]]",
            ])
        }
    }

    /// Strings and elements on both sides of the digest's chunk size keep their bytes and their encoding.
    func longStrings() throws(Violation) {
        for count in [65_535, 65_536, 65_537, 131_072, 140_000] {
            let text: String = "a" + filler("m", count: count - 2) + "z"
            for value in [Value.string(text, code: count % 2 == 0 ? 0x80 : 0x90), .list([text, "b" + text])] {
                let items: [UInt8] = StateImage(keys: [Key(name: "k", value: value)]).items
                let blocks: [[UInt8]] = StateImage.blocks(items, size: 30_000)
                try require(StateImage.verdict(blocks, builds: false), equals: "loaded", "verifying \(count) bytes")
                try require(StateImage.verdict(blocks.dropLast()), matches: "…truncated…", "loading a part of \(count) bytes")
                let state: StateMachine = try StateImage.load(blocks)
                let written: [[UInt8]] = StateImage.blocks(of: state, budget: 1_000)
                let isSame: Bool = written.reduce(into: [], +=).withView { found in items.withView { $0.equals(found) } }
                try require(isSame && written.allSatisfy { $0.count < 66_540 }, "\(count) bytes are written back wrongly")
                try require(
                    Stored.fixed(state.digest().low), equals: Array(items[(items.count - 8)...]), "the digest of \(count) bytes")
            }
        }
    }

    /// Damage and truncation are reported with their reason and the offset of their block.
    func damagedBlocks() throws(Violation) {
        let items: [UInt8] = StateImage(keys: [Key(name: "k", value: .integer(1))]).items
        let blocks: [[UInt8]] = StateImage.blocks(items, size: items.count - 5)
        let (prefix, last): ([UInt8], String) = (blocks[0], "(at byte \(items.count + 19), after 1 keys)")
        let cases: [([[UInt8]], String)] = [
            (blocks.joined().map { [$0] }, "loaded"), ([], "state: it is truncated (at byte 0, after 0 keys)"),
            ([[0x44]], "…no state header (at byte 0,…"), ([prefix.prefix(7) + [0]], "…no state header…"),
            ([prefix.dropLast()], "…truncated (at byte 0,…"), ([prefix], "…truncated (at byte 12,…"),
            (StateImage.blocks(items, version: 0), "…format version 0, …"),
            (StateImage.blocks(items, version: 4), "…version 4, … up to 3 …"),
            ([prefix, [0, 0, 0, 0]], "…damaged (at byte 12,…"), ([prefix, Stored.fixed32(1 << 30 + 1)], "…damaged…"),
            ([prefix, Stored.fixed32(1 << 30)], "…truncated…"), ([prefix, blocks[2], blocks[1]], "…damaged (at byte 12,…"),
            ([prefix, blocks[1]], "…truncated \(last)"), ([prefix, blocks[1], blocks[1], blocks[2]], "…damaged \(last)"),
            (blocks + [[0]], "…extra bytes after its end…"),
            (StateImage.blocks(items.prefix(items.count - 18) + [9]) + [[]], "…unknown kind…"),
        ]
        for (chunks, pattern) in cases { try require(StateImage.verdict(chunks), matches: pattern, "the loader's result") }
    }

    /// - Parameter isVerified: whether a loader that only verifies finds the error too.
    private func expect(_ items: [UInt8], _ reason: String, isVerified: Bool = true) throws(Violation) {
        let blocks: [[UInt8]] = StateImage.blocks(items)
        let verdict: String = StateImage.verdict(blocks)
        try require(verdict, matches: "…\(reason)…", "the result for \(items.suffix(40))")
        if isVerified { try require(StateImage.verdict(blocks, builds: false), equals: verdict, "verifying") }
    }

    /// Each field of the header is accepted up to its limit and rejected beyond it, and parameters are stored.
    func invalidHeaders() throws(Violation) {
        for place in 0..<4 {
            for (value, reason) in [
                (0, "loaded"), (1 << 62 - 1, "loaded"), (1 << 62, "count is out of range"), (-1, "out of range"),
            ] {
                var image: StateImage = StateImage()
                image.counters[place] = value
                try expect(image.items, reason)
            }
        }
        let ranges: [(String, Int, Int)] = [
            ("list-max-listpack-size", -(1 << 31), 1 << 31 - 1), ("pubsub-history-messages", 0, 1_000_000),
            ("pubsub-history-bytes", 0, 64 << 20), ("pubsub-history-seconds", 0, 604_800),
            ("notify-keyspace-events", 0, 1 << 14 - 1),
            ("read-consistency", 0, 2), ("read-lease-ms", 0, 200), ("read-max-staleness-ms", 1, 3_600_000),
            ("next-command-time", 0, 1 << 62 - 1), ("cluster-version", 2, 255),
        ]
        for (name, low, high) in ranges {
            for value in [low, high] { try expect(StateImage(parameters: [(name, value)]).head, "truncated") }
            for value in [low - 1, high + 1] { try expect(StateImage(parameters: [(name, value)]).head, "out of range") }
        }
        try open(leader).check([
            "CONFIG GET read-lease-ms": "[… 100]", "CONFIG GET read-max-staleness-ms": "[… 1000]",
            "CONFIG SET read-max-staleness-ms 7 read-lease-ms 8 read-consistency LOCAL pubsub-history-seconds 9": "+OK",
        ])
        let names: [String] = ["read-max-staleness-ms", "read-lease-ms", "read-consistency", "pubsub-history-seconds"]
        let loaded: StateMachine? = try? leader.node?.machine.readBack().machine
        try require(names.map { loaded?.parameter($0) }, equals: ["7", "8", "local", "9"], "the parameters in a state file")
        let images: [(StateImage, String)] = [
            (StateImage(parameters: [("other", 1)]), "parameter is unknown"),
            (StateImage(version: 2), "wrong number of databases"),
            (StateImage(sessions: [[2, 1, 1], [2, 1, 1]]), "sessions are out of order"),
            (StateImage(sessions: [[1 << 32, 1, 1]]), "node id"),
            (StateImage(partials: [(1 << 32, 2, [1])]), "node id"), (StateImage(partials: [(1, 1, [1])]), "already complete"),
            (StateImage(partials: [(1, 2, [])]), "already complete"),
            (StateImage(partials: [(1, 2, [1]), (1, 2, [1])]), "out of order"),
            (StateImage(partials: [(1, 640 << 20, [1])]), "truncated"),
            (StateImage(partials: [(1, 640 << 20 + 1, [1])]), "out of range"),
        ]
        for (image, reason) in images { try expect(image.head, reason) }
        let start: [UInt8] = Array(StateImage().head.prefix(42))
        for (before, limit) in [([], 1_024), ([0], 65_536), ([0, 0], 65_536), ([0, 0, 0, 17], 1 << 48)] as [([UInt8], Int)] {
            try expect(start + before + Stored.number(limit), "truncated")
            try expect(start + before + Stored.number(limit + 1), "a count is out of range")
        }
    }

    /// Items that contradict the header or each other are rejected with their reason.
    func invalidItems() throws(Violation) {
        let key: Key = Key(name: "k", value: .integer(1))
        let image: StateImage = StateImage(keys: [key], partials: [(1, 5, [7, 8])])
        let (head, end, fragment): ([UInt8], [UInt8], [UInt8]) = (image.head, image.trailer, [4, 1, 1, 7, 4, 1, 1, 8])
        let other: [UInt8] = Key(name: "l", value: .integer(1)).bytes
        let cases: [([[UInt8]], String)] = [
            ([fragment, key.bytes, end], "loaded"), ([fragment, key.bytes, end, [2]], "items after the trailer"),
            ([fragment, other, end], "differs from the stored digest"), ([key.bytes, end], "missing fragments"),
            ([fragment, end], "a database's key count"), ([StateImage().trailer], "total key count"),
            ([head], "header is duplicated"),
            ([fragment, [4, 1, 1, 9]], "too long"), ([[4, 2, 1, 9]], "belongs to no command"), ([[2, 17]], "database number"),
            ([[0x7F]], "unknown kind"), ([[0x86]], "unknown type"), ([[0x80, 100]], "change number"),
            ([[0x88, 0], Stored.signed(-Stored.milliseconds - 1)], "expiry time is out of range"),
            ([[2], Array(repeating: 255, count: 10)], "more than 64 bits"),
            ([[2], Array(repeating: 255, count: 9)], "truncated"),
        ]
        for (items, reason) in cases { try expect(items.reduce(head, +), reason) }
        try expect(end, "header is missing")
        try expect(key.bytes, "precedes the header")
        for slot: UInt64 in [0, 1, 511] {
            let twice: Key = Key(name: "\((0...).first { Stored.hash("\($0)") >> 55 == slot } ?? 0)", value: .integer(1))
            try expect(StateImage(keys: [twice, twice]).items, "key is duplicated", isVerified: false)
        }
        try expect(StateImage(keys: [Key(name: "k", value: .integer(1), database: 16)]).items, "system key", isVerified: false)
        for builds in [true, false] {
            let verdict: String = StateImage.verdict(StateImage.blocks(head + key.bytes + other), builds: builds)
            try require(verdict, matches: "…more keys than declared…", "the result for an extra key")
        }
    }

    /// A value that no command could have made is rejected with its reason.
    func invalidValues() throws(Violation) {
        let head: [UInt8] = StateImage(keys: [Key(name: "k", value: .integer(1))]).head
        let cases: [(UInt8, [UInt8], String)] = [
            (0xB0, [], "encoding"), (0xA1, [], "encoding"), (0xB2, [], "encoding"), (0xA3, [], "encoding"),
            (0xC4, [], "encoding"),
            (0x95, [], "encoding"), (0x81, [0, 0], "list is empty"), (0x81, [2, 3], "too small"),
            (0x81, [1, 3, 3], "does not match"),
            (0x81, [3, 6, 3, 6, 97, 97, 97], "does not match"), (0x81, [1, 3, 2, 0x31], "encoded as a string"),
            (0x81, [1, 2] + Stored.number(1 << 33), "out of range"), (0x81, [1, 2] + Stored.number(1 << 33 - 2), "truncated"),
            (0x91, [0], "height"), (0x91, [10], "height"), (0x91, [1, 0], "children"), (0x91, [1, 65], "children"),
            (0x91, [1, 64], "truncated"), (0xA2, [3, 1], "invalid width"), (0xA2, [2, 0], "empty"),
            (0xA2, [2, 1, 0], "not an integer"),
            (0xA2, [2, 1] + Stored.element("32768"), "not an integer"), (0xA2, [2, 2, 7, 7], "out of order"),
            (0xA2, [2, 3, 3, 11, 7], "out of order"), (0x82, [0, 0], "set is empty"), (0x92, [0], "set is empty"),
            (0x82, [2, 4, 3, 3], "duplicated"), (0x92, [1, 3], "as an integer"), (0x83, [3, 6], "different numbers"),
            (0x93, [0], "empty"),
            (0x84, [3, 6], "different numbers"), (0x94, [0], "empty"), (0x84, [6, 12, 7, 7, 3, 7, 3, 7], "duplicated"),
            (0x94, [1, 3, 0], "as an integer"), (0x94, [1, 0, 3], "as an integer"), (0xB4, [1, 0, 0, 0], "has none"),
            (0xB4, [1, 0, 0] + Stored.number(fieldExpiryMax + 2), "out of range"),
            (0x93, [1, 3] + Stored.fixed(0), "as an integer"),
        ]
        for (code, bytes, reason) in cases { try expect(Stored.join(head, [code, 0, 0], bytes), reason) }
        let sortedSets: [(KeyValuePairs<String, Double>, String)] = [
            (["a": .nan], "NaN"), (["a": -0.0], "negative zero"), (["a": 1, "b": 2, "b": 3], "duplicated"),
            (["a": 2, "b": 1], "out of order"),
            (["b": 1, "a": 1], "out of order"), (["a": 1, "b": 2, "c": 2.5], "does not match"),
        ]
        for (pairs, reason) in sortedSets {
            try expect(head + Key(name: "k", value: .sortedSet(pairs, header: [6, 15])).bytes, reason)
        }
        let tables: [Value] = [
            .set(["a", "a"], code: 0x92, header: [2]), .sortedSet(["a": 1, "a": 2], code: 0x93, header: [2]),
            .hash(["a": -1, "a": -1], code: 0x94, header: [2]),
        ]
        for value in tables {
            let items: [UInt8] = head + Key(name: "k", value: value).bytes
            try expect(items, "duplicated", isVerified: false)
            try require(
                StateImage.verdict(StateImage.blocks(items), builds: false), matches: "…truncated…", "verifying without a table")
        }
    }

    /// A stream's nodes, groups, consumers and pending entries must be ordered and consistent.
    func invalidStreams() throws(Violation) {
        let start: [UInt8] = StateImage(keys: [Key(name: "k", value: stream)]).head + [0x85, 0, 0, 6, 0, 0, 0, 4]
        let group: [UInt8] = [0, 2, 0, 3, 0, 4, 8, 2] + consumer("b", 1)
        let cases: [([[UInt8]], String)] = [
            ([[1], node(6)], "after its last ID"), ([[2], node(2), node(3)], "node is damaged"),
            ([[1, 2, 0, 0, 0, 1, 5], Stored.streamElements(deltas: [])], "node is empty"),
            ([group, consumer("b", 2)], "consumers are out of order"), ([group, consumer("a", 2)], "consumers are out of order"),
            ([group, consumer("c", 1)], "number is duplicated"),
            ([group, consumer("c", 8)], "number is duplicated or out of range"),
            ([group, consumer("c", 2), [1, 2, 0, 3, 0, 0]], "unknown consumer"),
            ([group, consumer("c", 2), [2, 2, 0, 1, 0, 0, 0, 0, 1, 0, 0]], "entries are out of order"),
            ([group, consumer("c", 2), [0, 0, 3, 0, 4, 8, 0]], "group is duplicated"),
        ]
        for (parts, reason) in cases { try expect(parts.reduce(start, +), reason) }
    }
}
