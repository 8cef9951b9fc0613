import Base
import Database

@testable import Simulator

/// The lists of state format 1 and the entries of format 2 (docs/internals/stored-formats.md).
final class FirstReleaseDrills: StoredDataDrill, DrillSuite {
    private typealias Key = StateImage.Key

    static var exercises: [Exercise] {
        [
            exercise("listTrees", listTrees), exercise("keysLikeChunks", keysLikeChunks),
            exercise("invalidListEnds", invalidListEnds),
            exercise("commands", commands), exercise("restore", restore),
        ]
    }

    /// A part of a list's tree, in preorder.
    private struct Tree {
        var height: UInt8
        var bytes: [UInt8]
        var elements: [String]

        init(_ elements: [String]) { (height, bytes, self.elements) = (0, Stored.packed(elements), elements) }

        init(of children: [Tree]) {
            (height, elements) = (children[0].height + 1, children.flatMap { $0.elements })
            bytes = children.reduce(into: [UInt8(children.count)]) { $0 += $1.bytes }
        }

        func key(omitting nodes: Int) -> Key {
            Key(
                name: "list",
                value: .init(code: 0x91, bytes: [height] + bytes[nodes...], digest: .chain(elements.map { .of($0) })))
        }
    }

    private let leaf: Tree = Tree([filler("x", count: 70)])

    /// Loads a list without its top nodes, and other keys. It must become what the complete list becomes.
    private func load(_ tree: Tree, omitting nodes: Int, before others: [Key], size: Int) throws(Violation) {
        let items: [UInt8] = StateImage(version: 1, keys: [tree.key(omitting: nodes)] + others).items
        let blocks: [[UInt8]] = StateImage.blocks(items, version: 1, size: size)
        let what: String =
            "a list of \(tree.elements.count) without \(nodes) of \(tree.height) nodes, before \(others.map(\.name))"
        try require(StateImage.verdict(blocks, builds: false), equals: "loaded", what)
        let state: StateMachine = try StateImage.load(blocks)
        let (written, expected): ([UInt8], [UInt8]) = (
            StateImage.blocks(of: state).reduce(into: [], +=), tree.key(omitting: 0).bytes
        )
        let start: Int = StateImage().head.count + 2
        try require(
            written.withView { all in expected.withView { all.slice(start, $0.count).equals($0) } }, "wrong tree for \(what)")
    }

    /// A list gets its tree back however many top nodes are missing, also if a chunk looks like the next key.
    func listTrees() throws(Violation) {
        // Its bytes also read as "select database 5", and the header of a list.
        let decoy: Tree = Tree(["-36", "0"])
        let mixed: Tree = Tree(["", "a", "-5000", "\(1 << 61)", filler("y", count: 200)])
        let (first, small): (Tree, Tree) = (Tree(of: [leaf, decoy, mixed]), Tree(["0"]))
        let middle: Tree = Tree(of: [first, Tree(of: [mixed, small, mixed]), Tree(of: [mixed]), Tree(of: [small, mixed])])
        let trees: [Tree] = [
            Tree(of: [leaf]), Tree(of: [small, small]), first, middle, Tree(of: [middle, Tree(of: [Tree(of: [mixed]), first])]),
            Tree(of: [
                Tree(of: [leaf, decoy] + Array(repeating: small, count: 62)), Tree(of: Array(repeating: small, count: 64)),
            ]),
            Tree(of: [first, Tree(of: Array(repeating: small, count: 64))]),
            Tree(of: [
                leaf, Tree(Array(repeating: "1", count: 128)), Tree(["1", filler("z", count: 65_526)]),
                Tree([filler("z", count: 70_000)]),
            ]),
        ]
        let other: Key = Key(name: "k", value: .string("v"), database: 5, age: 99, expiryTime: 0)
        for tree in trees {
            for nodes in 0...Int(tree.height) {
                try load(tree, omitting: nodes, before: [], size: 1 << 20)
                try load(tree, omitting: nodes, before: [other], size: 5 + tree.bytes.count / 100)
            }
        }
    }

    /// A key whose first bytes read as a chunk of two integers. Its name continues with `bytes`.
    private func keyLikeChunks(_ bytes: [UInt8]) -> Key {
        Key(
            name: String(decoding: bytes, as: UTF8.self) + filler("\0", count: 127 - bytes.count), value: .list(["a"]),
            database: 5)
    }

    private func chunks(_ count: Int) -> [UInt8] { (0..<count).flatMap { _ in [1, 2, 3] } }

    /// A list ends before a key that looks like up to 15 more chunks, or like more chunks of which one is invalid.
    func keysLikeChunks() throws(Violation) {
        let (flat, deep): (Tree, Tree) = (Tree(of: [leaf]), Tree(of: [Tree(of: [leaf])]))
        let rest: [Key] = [
            Key(name: "a", value: .integer(300), database: 5), Key(name: "b", value: .string("text"), database: 5, expiryTime: 0),
            Key(name: "c", value: .set(["a", "b"], code: 0x92, header: [2]), database: 6, age: 99),
            Key(name: "d", value: .list(["a"]), database: 15), Key(name: "e", value: flat.key(omitting: 1).value, database: 15),
        ]
        for count in [0, 1, 3, 14] {
            for others in [0, 4, 5] {
                try load(flat, omitting: 1, before: [keyLikeChunks(chunks(count))] + rest.prefix(others), size: 7)
            }
        }
        let flaws: [[UInt8]] = [
            [0, 0], [1, 3, 3], [1, 3, 2, 0x31], [1, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0], [1, 70, 0], [1, 3, 2, 97, 0],
            Stored.packed([filler("x", count: 62)]) + [0], Stored.packed(["1", filler("x", count: 62)]) + [0],
        ]
        for flaw in flaws { try load(flat, omitting: 1, before: [keyLikeChunks(flaw + chunks(16))], size: 1 << 20) }
        // A node with too many or too few chunks, or with an invalid count.
        let nodes: [[[UInt8]]] = [[[0]], [[65]], [[3]], [[3], chunks(2), [40]], [[64], chunks(1), [40]]]
        for flaw in nodes { try load(deep, omitting: 2, before: [keyLikeChunks(flaw.joined() + chunks(16))], size: 1 << 20) }
        // The trailer also reads as the start of a longer chunk, so only the end of the input decides.
        for age in 0..<12 {
            let keys: [Key] = (0..<40).map { Key(name: "\($0)", value: .integer(1), database: 1, age: age) }
            let items: [UInt8] = StateImage(version: 1, keys: keys + [deep.key(omitting: 2)]).items
            _ = try StateImage.load(StateImage.blocks(items, version: 1))
        }
    }

    /// Bytes that neither continue a list nor can follow it are rejected.
    func invalidListEnds() throws(Violation) {
        let (list, other): (Key, Key) = (Tree(of: [leaf]).key(omitting: 1), Key(name: "k", value: .integer(1), database: 1))
        func reject(_ head: [UInt8], _ bytes: [UInt8]) throws(Violation) {
            let items: [UInt8] = Stored.join(head, list.bytes, bytes, Array(repeating: 255, count: 20))
            let verdict: String = StateImage.verdict(StateImage.blocks(items, version: 1))
            try require(
                verdict, matches: "state: expected a list chunk or a list node (at byte 12, after 0 keys)",
                "the result for \(bytes)")
        }
        let alone: StateImage = StateImage(version: 1, keys: [list])
        for (place, mask) in [(0, 4), (1, 2), (2, 1), (17, 1)] {
            try reject(alone.head, alone.trailer.enumerated().map { $0 == place ? $1 ^ UInt8(mask) : $1 })
        }
        let decoy: Key = keyLikeChunks(chunks(14))
        let (near, far): ([UInt8], [UInt8]) = (
            StateImage(version: 1, keys: [list, other]).head, StateImage(version: 1, keys: [list, decoy, other]).head
        )
        let ends: [[UInt8]] = [
            [2, 0, 0x80, 0, 0], [2, 16, 0x80, 0, 0], [2, 1, 0, 0, 0], [2, 1, 0x86, 0, 0], [2, 1, 0xB0, 0, 0], [2, 1, 0xC0, 0, 0],
            [2, 1, 0x80, 100, 0], [2, 1, 0x80, 0x81, 0, 0], [2, 1, 0x80, 0] + Stored.number(1 << 32),
            Stored.join([2, 1, 0x88, 0], Stored.signed(-Stored.milliseconds - 1), [0]), [0, 0], [1, 3, 3], [1, 3, 2, 0x31],
            [1, 2, 100],
            [40, 79, 100], [2, 0x81, 0x80, 4, 100], Stored.join([1], Stored.number(1 << 31), [100]),
            Stored.join([1, 10, 1], Stored.fixed(1 << 61 - 1)),
        ]
        for end in ends { try reject(near, end) }
        for end in ends.prefix(3) + [[2, 1, 0x90, 0, 0, 0], [2, 1, 0x92, 0, 0, 1, 0]] {
            try reject(far, [2, 5] + decoy.bytes + end)
        }
    }

    /// Entries of formats 1 and 2 are applied by the rules of the first release.
    func commands() throws(Violation) {
        let replay: EntryReplay = EntryReplay()
        replay.format = 2
        // A change to the entries 2, 4, 6 and 8, a group's start, and its counter after each read.
        let cases: [(String, String, [String])] = [
            ("XLEN s", "0", [":1", ":2"]), ("XLEN s", "2", ["nil", "nil", ":4"]),
            ("XTRIM s MAXLEN 2", "0 ENTRIESREAD 0", [":1", ":2"]),
            ("XTRIM s MAXLEN 2", "0", [":3", ":4"]), ("XDEL s 6", "0 ENTRIESREAD 0", ["nil", "nil", ":4"]),
            ("XDEL s 2", "0 ENTRIESREAD 0", [":1", ":2"]), ("XDEL s 2", "0", [":2"]), ("XDEL s 4", "4 ENTRIESREAD 9", [":10"]),
            ("XDEL s 4 6 8", "0 ENTRIESREAD 0", ["nil"]), ("XSETID s 8 MAXDELETEDID 2", "0 ENTRIESREAD 0", ["nil"]),
        ]
        for (change, start, counters) in cases {
            replay.run([
                "DEL s", "XADD s 2 f v", "XADD s 4 f v", "XADD s 6 f v", "XADD s 8 f v", change, "XGROUP CREATE s g \(start)",
            ])
            for counter in counters {
                try replay.check([
                    "XREADGROUP GROUP g c COUNT 1 STREAMS s >": "[[s …", "XINFO GROUPS s": "…entries-read \(counter) lag…",
                ])
            }
        }
        for format in 1...3 as ClosedRange<UInt8> {
            replay.format = format
            replay.run([
                "DEL s", "XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >", "RPUSH a 1 2",
                "RPOPLPUSH a b",
            ])
            let versions: [UInt64] = EntryReplay.words("a b").map { $0.withView { replay.keyspace.find($0)?.version ?? 0 } }
            try require(versions[0] < versions[1], equals: format < 3, "whether the destination of a move is newer")
            try replay.check([
                "XINFO GROUPS s": "…entries-read :1 lag…", "XGROUP SETID s g $ ENTRIESREAD 9": "+OK",
                "XSETID s 1 ENTRIESADDED 2": "+OK",
                "XINFO GROUPS s": "…entries-read :\(format < 3 ? 9 : 1) lag…", "KV.SET-PARAMETER set-max-intset-entries 9": "+OK",
                "KV.SET-PARAMETER pubsub-history-bytes 9": format < 3 ? "-ERR … is not a parameter of the cluster" : "+OK",
                "XREADGROUP GROUP g d BLOCK 0 STREAMS s >": format < 3 ? "-ERR BLOCK is not supported yet" : "",
                "XINFO GROUPS s": "…consumers :2 …",
            ])
        }
    }

    /// The first release's RESTORE knows fewer versions and types, and estimates the counters of old streams.
    func restore() throws(Violation) {
        let replay: EntryReplay = EntryReplay()
        func restores(_ body: [UInt8], version: UInt8 = 12, format: UInt8 = 2) -> Bool {
            let payload: [UInt8] = (body + [version, 0]).withView { $0.array + Stored.fixed(CRC64.checksum($0)) }
            replay.format = format
            return replay.apply(
                replay.next([EntryReplay.item("DEL k"), EntryReplay.item(EntryReplay.words("RESTORE k 0") + [payload])])
            ).hasSuffix("+OK")
        }
        func listpack(_ count: UInt8, _ bytes: [UInt8]) -> [UInt8] {
            Stored.join([UInt8(bytes.count + 7), UInt8(bytes.count + 7), 0, 0, 0, count, 0], bytes, [255])
        }
        let (table, packed): ([UInt8], [UInt8]) = ([1, 0, 1, 0x66, 1, 0x76], listpack(3, [1, 1, 2, 1, 0, 1]))
        let time: [UInt8] = Stored.fixed(1 << 41)
        let bodies: [[UInt8]] = [
            [21, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], [22] + table, [23] + packed, Stored.join([24], time, table),
            Stored.join([25], time, packed),
        ]
        try require(bodies.map { restores($0) }, equals: [true, false, false, true, true], "the restored types 21 to 25")
        try require(
            bodies.allSatisfy { restores($0, version: 13, format: 3) && !restores($0, version: 13) },
            "wrong rule for RDB version 13")
        let entries: [UInt8] = listpack(15, [2, 1, 0, 1, 1, 1] + Stored.streamElements(deltas: [0, 2]))
        let full: [UInt8] = Stored.join([15, 1, 16], Stored.fixed(2 << 56, 0), entries, [2])
        for (stream, counters) in [
            (full, [":0", ":0", ":1", "nil", ":2", "nil"]), ([15, 0, 0], [":0", ":0", ":0", ":0", ":0", ":0"]),
        ] {
            for (id, counter) in counters.enumerated() {
                try require(restores(stream + [4, 0, 1, 1, 0x67, UInt8(id), 0, 0, 0]), "an old stream is refused")
                try replay.check(["XINFO GROUPS k": "…entries-read \(counter) lag…"])
            }
        }
    }
}
