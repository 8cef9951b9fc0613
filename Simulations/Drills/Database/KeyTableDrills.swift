import Base
import Database

@testable import Simulator

/// The hash table of a database, the orders that it gives, and the sizes of keys.
final class KeyTableDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("growth", growth), exercise("clusteredHashes", clusteredHashes), exercise("scanPages", scanPages),
            exercise("randomKeys", randomKeys), exercise("stringSizes", stringSizes), exercise("patterns", patterns),
            exercise("digests", digests), exercise("sparseScan", sparseScan),
        ]
    }

    private let replay: EntryReplay = EntryReplay()

    private func inHashOrder(_ keys: [String]) -> [(hash: UInt64, key: String)] {
        keys.map { (Stored.hash($0), $0) }.sorted { $0.hash == $1.hash ? $0.key < $1.key : $0.hash < $1.hash }
    }

    /// A subtable splits above 410 keys. With at most 80, it merges with its sibling if they have at most 160 together.
    func growth() throws(Violation) {
        let prefix: UInt64 = random.next(below: 1_000)
        let keys: [String] = (0..<900).map { "\(prefix):\($0)" }
        // The keys in each node of a binary trie, in which the children of n are 2n and 2n + 1.
        var (counts, splits): ([Int], [Int]) = (Array(repeating: 0, count: 8), [])
        for change in [1, -1] {
            var sizes: [Int] = []
            replay.run(keys.map { (change > 0 ? "INCR " : "DEL ") + $0 }) { sizes.append(replay.keyspace.tableBytes) }
            for (key, size) in zip(keys, sizes) {
                let leaf: Int = 4 + Int(Stored.hash(key) >> 62)
                (counts[1], counts[leaf / 2], counts[leaf]) = (
                    counts[1] + change, counts[leaf / 2] + change, counts[leaf] + change
                )
                let node: Int = splits.isEmpty ? 1 : splits.contains(leaf / 2) ? leaf : leaf / 2
                if counts[node] > 410 { splits.append(node) }
                if change < 0, counts[node] <= 80, counts[node / 2] <= 160, !splits.contains(node ^ 1) {
                    splits.removeAll { $0 == node / 2 }
                }
                try require(
                    size, equals: (splits.count + 1) * 4_640 + 8 << min(splits.count, 2), "the table with \(counts[1]) keys")
            }
            replay.state.checkAccounting()
        }
    }

    /// Keys whose hashes crowd the end of a subtable are all found, while it splits and fails to merge.
    func clusteredHashes() throws(Violation) {
        let hasher: SeededHash = SeededHash(seed: Stored.seed)
        var keys: [[UInt8]] = []
        while keys.count < 130 {
            let key: UInt64 = random.next()
            if withUnsafeBytes(of: key, { hasher.hash(ByteView($0)) }) >> 58 == 63 { keys.append(Stored.fixed(key)) }
        }
        for command in ["INCR", "EXISTS", "DEL"] {
            let replies: String = replay.apply(replay.next(keys.map { EntryReplay.item([Array(command.utf8), $0]) }))
            try require(replies, equals: keys.map { _ in ":1" }.joined(separator: " "), command)
            replay.state.checkAccounting()
            try require(try replay.reloaded(budget: 1).read("KEYS *").items.count, equals: command == "DEL" ? 0 : 130, "the keys")
        }
    }

    /// A page has COUNT keys in hash order and those that its cursor can't separate from them, before and after version 5.
    func scanPages() throws(Violation) {
        var keys: [String] = Stored.neighbours + Stored.twins + (0..<850).map { "k:\($0)" }
        let ordered: [(hash: UInt64, key: String)] = inHashOrder(keys)
        let twin: Int = ordered.firstIndex { $0.key == Stored.twins[1] } ?? 0
        for (version, base, shift) in [(.fourth, 0, 16), (.fifth, 90_000_000_000_000, 36)] as [(ClusterVersion, UInt64, UInt64)] {
            let replay: EntryReplay = EntryReplay(StateMachine(seed: Stored.seed, table: .standard, version: version))
            random.permute(&keys)
            replay.run(["MSET \(keys.joined(separator: " 1 ")) 1"])
            for (start, count) in [(0, 300), (twin, 1), (848, 1), (848, 2), (849, 2), (851, 4)] {
                var (first, cursor): (Int, UInt64) = (start, ordered[start].hash >> 16)
                for _ in 0..<15 where cursor != 0 {
                    var end: Int = min(first + count, keys.count)
                    while end < keys.count, ordered[end].hash >> shift == ordered[end - 1].hash >> shift { end += 1 }
                    let position: UInt64 = ordered[end - 1].hash >> shift + 1
                    let next: UInt64 = first + count > keys.count || position << shift == 0 ? 0 : base + position
                    let page: String = ordered[first..<end].map { $0.key }.joined(separator: " ")
                    try require(
                        replay.read("SCAN \(cursor) COUNT \(count)").plain, equals: "[\(next) [\(page)]]", "the page at \(cursor)"
                    )
                    (first, cursor) = (end, next)
                }
            }
            try replay.check([
                "SCAN \(1 << 48)": "[0 []]", "SCAN \(ordered[859].hash >> 16) COUNT \(Int.max)": "[0 [… nbpebfdc]]",
            ])
        }
    }

    /// SCAN returns an empty page after 10 times COUNT empty subtables, and its cursor leads to all keys.
    func sparseScan() throws(Violation) {
        // The hashes of these keys begin with 14 one bits, so each split leaves its lower half empty.
        let keys: [Int] = [
            36_668, 68_783, 74_935, 93_762, 115_934, 117_349, 137_008, 144_084, 150_027, 150_138, 150_504, 153_315, 170_644,
            178_481, 178_495, 198_943, 210_930, 211_709, 214_976, 250_059, 250_591, 272_199, 283_160, 290_948, 299_486, 306_397,
            360_876, 374_384, 378_068, 380_276, 381_478, 383_414, 422_784, 438_402, 449_799, 469_597, 477_369, 481_114, 506_972,
            514_132, 536_570, 550_438, 574_128, 591_948, 599_568, 622_293, 624_120, 626_271, 627_651, 637_359, 657_809, 657_963,
            666_772, 687_152, 687_231, 701_903, 721_076, 741_019, 744_544, 786_243, 808_555, 811_520, 824_117, 846_219, 852_565,
            855_448, 905_612, 919_489, 929_694, 934_349, 936_489, 937_289, 975_399, 980_838, 1_009_554, 1_013_065, 1_037_592,
            1_044_002, 1_050_337, 1_083_491, 1_089_182, 1_110_814,
        ]
        replay.run(keys.map { "SET \($0) v" })
        let ordered: [String] = inHashOrder(keys.map { "\($0)" }).map { $0.key }
        let cursor: Int = 90_000_000_000_000 + 1 << 28 - 1 << 18
        try replay.check([
            "SCAN 0 COUNT 1": "[\(cursor) []]", "SCAN 0 COUNT 2": "[… [\(ordered[0]) \(ordered[1])]]",
            "SCAN \(cursor) COUNT 100": "[0 [\(ordered.joined(separator: " "))]]",
        ])
    }

    /// RANDOMKEY takes one of the 16 keys after a position that the entry's seed decides, and finds a live key among expired ones.
    func randomKeys() throws(Violation) {
        let keys: [String] = Stored.neighbours + (0..<11).map { "k\($0)" }
        let ordered: [(hash: UInt64, key: String)] = inHashOrder(keys)
        replay.run(keys.map { "SET \($0) v" })
        for _ in 0..<60 {
            var drawn: RandomGenerator = RandomGenerator(seed: replay.state.appliedIndex.rawValue)
            let position: UInt64 = drawn.next()
            try replay.check(["RANDOMKEY": ordered[(ordered.count { $0.hash < position } + drawn.index(below: 16)) % 20].key])
        }
        replay.run(["DEBUG SET-ACTIVE-EXPIRE 0", "FLUSHDB"] + (0..<300).map { "PSETEX \($0) 1 v" })
        replay.milliseconds += 2
        replay.apply([])
        try require(replay.read("RANDOMKEY"), equals: .null, "a random key among expired ones")
        for key in keys.suffix(6) {
            replay.run(["SET \(key) v"])
            try require(replay.read("RANDOMKEY").plain, equals: key, "the only live key")
            replay.run(["DEL \(key)"])
        }
    }

    /// A string fills its allocation, reuses it unless that wastes a third, and grows geometrically.
    func stringSizes() throws(Violation) {
        // A slot, and the allocation for the header, the key and the rest.
        func usage(_ bytes: Int) -> String { ":\(8 + (25 + bytes + 23) / 16 * 16)" }
        func set(_ count: Int) -> String { "SET k " + filler("v", count: count) }
        for (option, extra) in [("", 0), (" EX 100", 16)] {
            for (count, kept) in [(15, 15), (16, 31), (15, 31), (14, 15), (95, 95), (63, 95), (62, 63), (64, 79), (1, 15)] {
                try replay.check([set(count) + option: "+OK", "MEMORY USAGE k": usage(kept + extra)])
                try replay.reloaded().check(["MEMORY USAGE k": usage(count + extra)])
            }
            // Each way to make a string leaves the rest of its allocation for APPEND.
            for commands in [[], ["RENAME k l", "RENAME l k"], ["BITOP OR k k"], ["DEL k", "SETRANGE k 29 v"]].prefix(
                extra == 0 ? 4 : 2)
            {
                replay.run(["DEL k", set(30) + option] + commands)
                for copy in [try replay.reloaded(), replay] {
                    try copy.check([
                        "APPEND k v": ":31", "MEMORY USAGE k": usage(31 + extra), "APPEND k v": ":32",
                        "MEMORY USAGE k": usage(64 + extra),
                        "SETRANGE k 78 v": ":79", "MEMORY USAGE k": usage(79 + extra),
                    ])
                }
            }
        }
        try replay.check([
            "SET k \(Int.min)": "+OK", "OBJECT ENCODING k": "int", "STRLEN k": ":20", "MEMORY USAGE k": usage(0),
            "SET k 0": "+OK",
            "STRLEN k": ":1", set(45): "+OK", "OBJECT ENCODING k": "raw", set(43): "+OK", "APPEND k v": ":44",
            "OBJECT ENCODING k": "raw",
            set(44): "+OK", "OBJECT ENCODING k": "embstr", "SETRANGE k 1100000 v": ":1100001",
            "MEMORY USAGE k": usage(1_100_001 + 1 << 20),
            "SETRANGE k 4399999 v": ":4400000", "MEMORY USAGE k": usage(5_500_000), "SET  1": "+OK", "MEMORY USAGE ": ":40",
        ])
        let word: String = filler("w", count: 60)
        replay.run(["RPUSH l \(word) \(word)", "HSET h \(word) \(word)", "ZADD z 1 \(word)", "XGROUP CREATE x g 0 MKSTREAM"])
        let estimates: [Int] = EntryReplay.words("none k l h z x").map {
            $0.withView { replay.state.estimatedReplyBytes(of: $0, in: 0) }
        }
        let bounds: [ClosedRange<Int>] = [0...0, 4_400_000...4_400_000, 60...120, 120...240, 70...140, 1...10_000]
        try require(zip(bounds, estimates).allSatisfy { $0.contains($1) }, "the estimated reply sizes are \(estimates)")
    }

    /// Glob patterns and hash slots follow the rules of Redis, also for unfinished classes and tags.
    func patterns() throws(Violation) {
        let terminal: Terminal = try open(leader)
        try terminal.ask(#"MSET a 1 b 1 c 1 A 1 - 1 ] 1 ^ 1 \ 1 * 1 ab 1 abc 1 aab 1 a* 1"#)
        let patterns: KeyValuePairs<String, String> = [
            "ab**": "ab abc", "**b": "aab ab b", "a?": "a* ab", "?b?": "abc", "*a*c": "abc", "*?b": "aab ab", "*[c]": "abc c",
            "*ab": "aab ab",
            #"*\*"#: "* a*", #"\ab"#: "ab", #"\"#: #"\"#, "[a]b": "ab", "[b-a]": "a b", "[b-c]": "b c", "[a-c": "a b c",
            "[a-": "- a",
            "[^*-b]": "c", "a[^": "a* ab", "[": "", "[]": "", "[ab": "a b", #"[\]a]"#: "] a", #"[\"#: #"\"#, #"[\a"#: "a",
            "[a^]": "^ a",
            "[a-]": "] ^ a", "[a-bA]": "A a b", "abc?": "", "A*": "A", "a*b*c*": "abc", "[a-a]b": "ab",
        ]
        for (pattern, keys) in patterns {
            try require(
                try terminal.ask("KEYS \(pattern)").items.map(\.plain).sorted().joined(separator: " "), equals: keys, pattern)
        }
        let stars: String = String(repeating: "*x", count: 1_000)
        try terminal.check([
            "SET \(filler("x", count: 1_001)) 1": "+OK", "KEYS \(stars)": "[x…]", "KEYS \(stars)*x": "[]",
            "KEYS \(stars.prefix(40))y": "[]",
            "CONFIG GET M*X[A-D][L]IENTS": "[maxclients …]", "CLUSTER KEYSLOT 123456789": ":12739",
            "CLUSTER KEYSLOT foo": ":12182",
            "CLUSTER KEYSLOT }{a}{b}": ":15495", "CLUSTER KEYSLOT {}": ":15257", "CLUSTER KEYSLOT {": ":4092",
        ])
    }

    /// The digests that tools compare depend on a key's type, value and expiry time, but not on its history or encoding.
    func digests() throws(Violation) {
        var found: [[Digest]] = []
        let changes: [String] = ["SET k 1", "APPEND k 1", "SET k 2", "SET k a", "SET k 1 EX 5", "SADD k a", "SADD k b"]
        for change in changes {
            replay.run(["DEL k", change])
            replay.state.forEachEntry(0) { found.append([replay.state.contentDigest(), replay.state.digest(of: $0, seed: 1)]) }
        }
        for place in 0...1 {
            try require(
                found.map { one in found.count { $0[place] == one[place] } }, equals: [2, 2, 1, 1, 1, 1, 1], "the equal digests")
        }
        // The audit of change reports notices a change that no command has made.
        replay.run(["SET j v"])
        for key in ["j", "new"] {
            replay.run(["SET \(key == "j" ? "i" : "j") w"])
            try require(ChangeAudit.unreported(replay.state, in: [0]), equals: nil, "the audit of a command")
            try require(
                Array(key.utf8).withView { replay.state.corrupt(key: $0, database: 0) }, "an idle state can't be corrupted")
            try require(
                ChangeAudit.unreported(replay.state, in: [0]), equals: "key \(key) of database 0 has changed", "the audit")
        }
        replay.state.abandonKeys()
        try require(ChangeAudit.unreported(replay.state, in: [0]), equals: "a key of database 0 has gone", "the audit")
    }
}
