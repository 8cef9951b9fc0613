import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// States as each release wrote them, built by hand from the description in `StateFormat` (docs/internals/stored-formats.md).
@Suite struct ReleasedStateFormatTests {
    private struct Key {
        var name: String
        /// 0x80 + type + 16 * form.
        var code: UInt8
        var value: Wire
        var database: UInt8 = 0
        var age: UInt64 = 1
        /// In milliseconds from the state's time.
        var life: Int64?

        var entry: Wire {
            let head: Wire = Wire().byte(life == nil ? code : code | 8).number(age)
            return (life.map(head.signed) ?? head).text(name).raw(value)
        }
    }

    private static let seed: UInt64 = 2903
    private let w: Wire = Wire()

    private func head(_ keys: [Key], version: UInt32, parameters: KeyValuePairs<String, Int64> = [:]) -> Wire {
        var counts: [UInt8] = Array(repeating: 0, count: version < 3 ? 16 : 17)
        for key in keys { counts[Int(key.database)] += 1 }
        let start: Wire = w.byte(1).u64(Self.seed, 1_000_000_000, 7, 2, 100).byte(1).number(UInt64(parameters.count))
        // One session: node 2 in its incarnation 5, at item 300. No command is partly received.
        return parameters.reduce(start) { $0.text($1.key).signed($1.value) }.number(1, 2, 5, 300, 0, UInt64(counts.count)).raw(
            counts)
    }

    private func entries(_ keys: [Key]) -> Wire {
        var (items, database): (Wire, UInt8?) = (w, nil)
        for key in keys {
            if exchange(&database, with: key.database) != key.database { items = items.byte(2, key.database) }
            items = items.raw(key.entry)
        }
        return items
    }

    private func trailer(_ keys: [Key], _ digest: Digest) -> Wire { w.byte(3, UInt8(keys.count)).u64(digest.high, digest.low) }

    private func file(_ items: Wire, version: UInt32, blockBytes: Int = 1 << 20) -> [UInt8] {
        var bytes: [UInt8] = w.raw("CORACLE\n").u32(version).bytes
        for (number, start) in stride(from: 0, to: items.bytes.count, by: blockBytes).enumerated() {
            let block: [UInt8] = Array(items.bytes[start...].prefix(blockBytes))
            bytes +=
                w.u32(UInt32(block.count)).raw(block).u64(block.withView { hash($0, seed: UInt64(number) ^ 0x53_7461_7465) })
                .bytes
        }
        return bytes
    }

    private func load(_ bytes: [UInt8], checksDigest: Bool = true, builds: Bool = true) throws -> StateMachine {
        let loader = StateLoader(table: .standard, checksDigest: checksDigest, buildsState: builds)
        try bytes.withView { try loader.load($0) }
        return try loader.finish()
    }

    /// The loader's error; empty if the state loads.
    private func failure(_ items: Wire, version: UInt32) -> String {
        do { _ = try load(file(items, version: version)) } catch { return (error as? StateFormatError)?.text ?? "\(error)" }
        return ""
    }

    private func element(_ text: String) -> Wire {
        guard let integer = Int64(text) else { return w.number(UInt64(text.utf8.count) * 2).raw(text) }
        let zigzag: UInt64 = integer < 0 ? UInt64(~integer) * 2 + 1 : UInt64(integer) * 2
        return zigzag < 1 << 62 ? w.number(zigzag * 2 + 3) : w.byte(1).u64(UInt64(bitPattern: integer))
    }

    /// A count of elements, their size in a listpack of Redis, and the elements.
    private func packed(_ elements: [String]) -> Wire {
        func size(_ text: String) -> UInt64 {
            if let integer = Int64(text) { return (0..<128).contains(integer) ? 2 : integer.magnitude < 4096 ? 3 : 10 }
            let count = UInt64(text.utf8.count)
            let body: UInt64 = count + (count < 64 ? 1 : count < 4096 ? 2 : 5)
            return body + (body < 128 ? 1 : body < 16_383 ? 2 : 3)
        }
        return elements.reduce(w.number(UInt64(elements.count), elements.map(size).reduce(0, +))) { $0.raw(element($1)) }
    }

    // MARK: every encoding

    /// Entries 2, 3, 5 and 6 in two nodes, and a group whose consumer has the first two.
    private var stream: Wire {
        func node(_ base: UInt8) -> Wire {
            [0, 1].reduce(w.byte(base, 0, 2, 0, 1, 27, 0x81, 0x66, 2, 0, 1)) { $0.byte(2, 1, $1, 1, 0, 1, 0x81, 0x76, 2, 4, 1) }
        }
        let group: Wire = w.text("g").byte(3, 0, 4, 8, 1).text("c").byte(7).u64(40, 30).byte(2, 2, 0, 7, 60, 6, 1, 0, 7, 60, 6)
        return w.byte(6, 0, 4, 1, 5, 2).raw(node(2)).raw(node(5)).byte(1).raw(group)
    }

    @Test(arguments: 1...3 as ClosedRange<UInt32>) func everyEncodingLoadsAndIsWrittenBackByteForByte(version: UInt32) throws {
        let (a, b, v): (Wire, Wire, Wire) = (element("a"), element("b"), element("v"))
        let values: KeyValuePairs<UInt8, Wire> = [
            0x80: w.text(""), 0x90: w.text("x"), 0xA0: w.signed(.min),
            0x81: packed(["0", "-1", "\((1 << 61) - 1)", "\(1 << 61)", "\(Int64.min)", "", "x"]),
            0x91: w.byte(2, 1, 2).raw(packed(["a"])).raw(packed(["0"])),
            0x82: packed(["a", "1"]), 0x92: w.byte(1).raw(a), 0xA2: w.byte(2, 2).raw(element("-1")).raw(element("5")),
            0xA2: w.byte(4, 1).raw(element("70000")), 0xA2: w.byte(8, 1).raw(element("1")),
            0x83: w.byte(4, 10).raw(a).u64(0).raw(b).u64(0), 0x93: w.byte(1).raw(a).u64((-1.5).bitPattern),
            0x84: packed(["a", "v", "v", "v"]), 0x94: w.byte(1).raw(a).raw(v),
            0xA4: w.byte(4, 12).raw(a).raw(v).number(1).raw(b).raw(v).number(0), 0xB4: w.byte(1).raw(a).raw(v).number(1 << 46),
            0x85: stream,
        ]
        var keys: [Key] = values.enumerated().map { number, value in
            Key(
                name: "k\(number)", code: value.key, value: value.value, age: UInt64(number),
                life: number % 2 == 0 ? nil : 1 << 41)
        }
        func position(_ key: Key) -> UInt64 { Array(key.name.utf8).withView { hash($0, seed: Self.seed) } }
        keys.sort { position($0) < position($1) }
        keys.append(Key(name: "", code: 0xA0, value: w.signed(1), database: 15, age: 99, life: -1_000_000))
        let parameters: KeyValuePairs<String, Int64> = [
            "hash-max-listpack-entries": 512, "hash-max-listpack-value": 64, "list-max-listpack-size": -2,
            "set-max-intset-entries": 512, "set-max-listpack-entries": 128, "set-max-listpack-value": 64,
            "zset-max-listpack-entries": 128, "zset-max-listpack-value": 64, "stream-node-max-bytes": 4096,
            "stream-node-max-entries": 100, "hll-sparse-max-bytes": 3000,
        ]
        // Files store the digest of their state, so its definition is part of the format.
        let body: Wire = entries(keys).raw(trailer(keys, Digest(high: 0xA08E_E37F_F68E_9E23, low: 0x85AA_1014_0F4F_74DF)))
        let old: [UInt8] = file(head(keys, version: version, parameters: parameters).raw(body), version: version, blockBytes: 1)
        let machine: StateMachine = try load(old)
        machine.checkAccounting()
        expectEqual(
            try EncodedState.bytes(of: machine), file(head(keys, version: 3, parameters: parameters).raw(body), version: 3))
    }

    @Test func aStoredParameterIsAcceptedOnlyWithinItsRange() {
        let ranges: KeyValuePairs<String, ClosedRange<Int64>> = [
            "list-max-listpack-size": -0x8000_0000...0x7FFF_FFFF, "pubsub-history-messages": 0...1_000_000,
            "pubsub-history-bytes": 0...0x400_0000, "pubsub-history-seconds": 0...604_800, "notify-keyspace-events": 0...0x3FFF,
            "read-consistency": 0...2, "read-lease-ms": 0...200, "read-max-staleness-ms": 1...3_600_000,
            "cluster-version": 2...255,
        ]
        for (name, range) in ranges {
            let values: [Int64] = [range.lowerBound - 1, range.lowerBound, range.upperBound, range.upperBound + 1]
            expectLines(
                values.map { failure(head([], version: 3, parameters: [name: $0]), version: 3) }, "…out of range…", "…truncated…",
                "…truncated…", "…out of range…")
        }
    }

    // MARK: lists of version 1, which may lack the nodes above their first chunk

    /// A part of a list's tree, in preorder.
    private typealias Tree = (height: UInt8, bytes: [UInt8])

    private func chunk(_ elements: String...) -> Tree { (0, packed(elements).bytes) }

    private func node(_ children: [Tree]) -> Tree {
        (children[0].height + 1, [UInt8(children.count)] + children.flatMap(\.bytes))
    }

    private func list(_ tree: Tree, omitting nodes: Int, database: UInt8 = 0) -> Key {
        Key(name: "list", code: 0x91, value: w.byte(tree.height).raw(Array(tree.bytes[nodes...])), database: database)
    }

    private func filler(_ count: Int) -> String { String(repeating: "x", count: count) }

    private var leaf: Tree { chunk(filler(70)) }

    /// The bytes of chunks that hold one integer each.
    private func chunks(_ count: Int) -> [UInt8] { (0..<count).flatMap { _ in [1, 2, 3] } }

    /// A key whose first bytes also read as a chunk of two integers. Its name continues with `bytes`.
    private func keyLikeChunks(_ bytes: [UInt8]) -> Key {
        let name: String = String(decoding: bytes + Array(repeating: 0, count: 127 - bytes.count), as: UTF8.self)
        return Key(name: name, code: 0x81, value: packed(["a"]), database: 5)
    }

    private func complete(_ keys: [Key]) throws -> StateMachine {
        try load(file(head(keys, version: 2).raw(entries(keys)).raw(trailer(keys, Digest())), version: 2), checksDigest: false)
    }

    /// The list without its top nodes must become the same tree as the complete list.
    private func expectRepaired(
        _ tree: Tree, omitting nodes: Int, after earlier: [Key] = [], before later: [Key] = [], blockBytes: Int = 1 << 20,
        sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let database: UInt8 = earlier.last?.database ?? 0
        let expected: StateMachine = try complete(earlier + [list(tree, omitting: 0, database: database)] + later)
        let keys: [Key] = earlier + [list(tree, omitting: nodes, database: database)] + later
        let items: Wire = head(keys, version: 1).raw(entries(keys)).raw(trailer(keys, expected.digest()))
        let bytes: [UInt8] = file(items, version: 1, blockBytes: blockBytes)
        _ = try load(bytes, builds: false)
        let isSame: Bool = try EncodedState.bytes(of: load(bytes)) == EncodedState.bytes(of: expected)
        #expect(isSame, "\(tree.bytes.prefix(9)) without \(nodes) nodes", sourceLocation: sourceLocation)
    }

    @Test func aListGetsItsTreeBackHoweverManyTopNodesAreMissing() throws {
        // Its bytes also read as the selection of database 5, and the header of a list.
        let decoy: Tree = chunk("-36", "0")
        let (mixed, small): (Tree, Tree) = (chunk("", "a", "-500", "\(1 << 61)", filler(200)), chunk("0"))
        let (first, full): (Tree, Tree) = (node([leaf, decoy, mixed]), node(Array(repeating: small, count: 64)))
        let middle: Tree = node([first, node([mixed, small, mixed]), node([mixed]), node([small, mixed])])
        let many: Tree = (0, packed(Array(repeating: "1", count: 128)).bytes)
        let trees: [Tree] = [
            node([leaf]), node([small, small]), first, middle, node([middle, node([node([mixed]), first])]),
            node([node([leaf, decoy] + Array(repeating: small, count: 62)), full]), node([first, full]),
            node([leaf, many, chunk("1", filler(65_526)), chunk(filler(70_000))]),
        ]
        let other = Key(name: "k", code: 0x80, value: w.text("v"), database: 5, age: 99, life: -1_000_000)
        for tree in trees {
            for nodes in 0...Int(tree.height) {
                try expectRepaired(tree, omitting: nodes)
                try expectRepaired(tree, omitting: nodes, before: [other], blockBytes: 5 + tree.bytes.count / 100)
            }
        }
    }

    @Test func aListEndsBeforeAKeyThatLooksLikeMoreChunks() throws {
        let (flat, deep): (Tree, Tree) = (node([leaf]), node([node([leaf])]))
        let rest: [Key] = [
            Key(name: "a", code: 0xA0, value: w.signed(300), database: 5),
            Key(name: "b", code: 0x80, value: w.text("text"), database: 5, life: -1_000_000),
            Key(name: "c", code: 0x92, value: w.byte(2).raw(element("a")).raw(element("b")), database: 6, age: 99),
            Key(name: "d", code: 0x81, value: packed(["a"]), database: 15), list(flat, omitting: 0, database: 15),
        ]
        for count in [0, 1, 3, 14] {
            for others in [0, 4, 5] {
                try expectRepaired(flat, omitting: 1, before: [keyLikeChunks(chunks(count))] + rest.prefix(others), blockBytes: 7)
            }
        }
        // The loader looks only 16 chunks ahead, so each of these keys begins with something that is not quite a chunk.
        let badChunks: [[UInt8]] = [
            [0, 0], [1, 3, 3], [1, 3, 2, 0x31], [1, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0], [1, 70, 0], [1, 3, 2, 97, 0],
            packed([filler(62)]).byte(0).bytes, packed(["1", filler(62)]).byte(0).bytes,
        ]
        for bytes in badChunks { try expectRepaired(flat, omitting: 1, before: [keyLikeChunks(bytes + chunks(16))]) }
        let badNodes: [[UInt8]] = [[0], [65], [3], w.byte(3).raw(chunks(2)).byte(40).bytes, [64, 1, 2, 3, 40]]
        for bytes in badNodes { try expectRepaired(deep, omitting: 2, before: [keyLikeChunks(bytes + chunks(16))]) }
    }

    /// With 41 keys, the trailer also reads as the start of a longer chunk, so only the end of the input decides.
    @Test func aListEndsBeforeATrailerThatLooksLikeAChunk() throws {
        for age: UInt64 in 0..<12 {
            let keys: [Key] = (0..<40).map { Key(name: "\($0)", code: 0xA0, value: w.signed(1), age: age) }
            try expectRepaired(node([node([leaf])]), omitting: 2, after: keys)
        }
    }

    @Test func bytesThatNeitherContinueNorEndAListAreRejected() throws {
        let (whole, cut): (Key, Key) = (list(node([leaf]), omitting: 0), list(node([leaf]), omitting: 1))
        func expectRejected(_ bytes: [UInt8], declaring others: [Key]) {
            let items: Wire = head([cut] + others, version: 1).raw(cut.entry).raw(bytes).raw(Array(repeating: 255, count: 20))
            expectEqual(
                failure(items, version: 1), "state: expected a list chunk or a list node (at byte 12, after 0 keys)", "\(bytes)")
        }
        let end: [UInt8] = trailer([whole], try complete([whole]).digest()).bytes
        for (place, mask): (Int, UInt8) in [(0, 4), (1, 2), (2, 1), (17, 1)] {
            expectRejected(end.enumerated().map { $0 == place ? $1 ^ mask : $1 }, declaring: [])
        }
        let other = Key(name: "k", code: 0xA0, value: w.signed(1), database: 1)
        let badKeys: [[UInt8]] = [
            [2, 0, 0x80, 0, 0], [2, 16, 0x80, 0, 0], [2, 1, 0, 0, 0], [2, 1, 0x86, 0, 0], [2, 1, 0xB0, 0, 0], [2, 1, 0xC0, 0, 0],
            [2, 1, 0x80, 100, 0], [2, 1, 0x80, 0x81, 0, 0], w.byte(2, 1, 0x80, 0).number(1 << 32).bytes,
            w.byte(2, 1, 0x88, 0).signed(-1_000_001).byte(0).bytes,
        ]
        let badChunks: [[UInt8]] = [
            [0, 0], [1, 3, 3], [1, 3, 2, 0x31], [1, 2, 100], [40, 79, 100], [2, 0x81, 0x80, 4, 100],
            w.byte(1).number(1 << 31).byte(100).bytes, w.byte(1, 10, 1).u64((1 << 61) - 1).bytes,
        ]
        for bytes in badKeys + badChunks { expectRejected(bytes, declaring: [other]) }
        // The same after a key that could also be more chunks.
        let decoy: Key = keyLikeChunks(chunks(14))
        let badValues: [[UInt8]] = [[2, 1, 0x90, 0, 0, 0], [2, 1, 0x92, 0, 0, 1, 0]]
        for bytes in badKeys.prefix(3) + badValues {
            expectRejected(w.byte(2, 5).raw(decoy.entry).raw(bytes).bytes, declaring: [decoy, other])
        }
    }
}
