import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// States that are written by hand from the format's description. Their block hashes are valid, so only the loader's own checks stand
/// between them and a running node.
@Suite struct StateFormatTests {
    private struct Header {
        var counters: [UInt64] = [5_000_000, 7, 2, 10]
        var parameters: Wire = Wire().number(0)
        var sessions: Wire = Wire().number(0)
        var fragments: Wire = Wire().number(0)
        var keyspaces: Int = 17
        var keys: UInt64 = 0

        var item: Wire {
            let start: Wire = counters.reduce(Wire().byte(1).u64(3)) { $0.u64($1) }.byte(1)
            let counts: Wire = Wire().number(UInt64(keyspaces), keys).raw([UInt8](repeating: 0, count: keyspaces - 1))
            return start.raw(parameters).raw(sessions).raw(fragments).raw(counts)
        }

        func state(_ items: Wire = Wire()) -> Wire { item.raw(items).byte(3).number(keys).u64(0, 0) }
    }

    private func file(_ blocks: [Wire]) -> [UInt8] {
        blocks.enumerated().reduce(Wire().raw("CORACLE\n").u32(3)) { file, block in
            let hash: UInt64 = block.element.bytes.withView { StateFormat.hash($0, number: UInt64(block.offset)) }
            return file.u32(UInt32(block.element.bytes.count)).raw(block.element).u64(hash)
        }.bytes
    }

    private func load(_ bytes: [UInt8], builds: Bool = true, checksDigest: Bool = false) throws -> StateMachine {
        let loader: StateLoader = StateLoader(table: .standard, checksDigest: checksDigest, buildsState: builds)
        try bytes.withView { try loader.load($0) }
        return try loader.finish()
    }

    /// The reason in the loader's error; empty if the state loads.
    private func reason(_ items: Wire, builds: Bool = true) -> String {
        do { _ = try load(file([items]), builds: builds) } catch {
            guard let error = error as? StateFormatError else { return "\(error)" }
            if case .invalid(let what) = error.reason { return "\(what)" }
            return "\(error.reason)"
        }
        return ""
    }

    private func expect(_ rows: KeyValuePairs<String, [Wire]>, sourceLocation: SourceLocation = #_sourceLocation) {
        for (expected, states) in rows {
            for (index, state) in states.enumerated() {
                // `!` marks a duplicate that verification leaves to the digest, because it keeps no keys or members.
                for builds in expected.hasPrefix("!") ? [true] : [true, false] {
                    let wanted: String = String(expected.drop { $0 == "!" })
                    expectEqual(reason(state, builds: builds), wanted, "case \(index), \(builds)", sourceLocation: sourceLocation)
                }
            }
        }
    }

    /// A state whose only key, `k`, has this value.
    private func value(_ type: ValueType, _ form: UInt8, _ body: Wire) -> Wire {
        Header(keys: 1).state(Wire().byte(0x80 | form << 4 | type.rawValue).number(0).text("k").raw(body))
    }

    private let w: Wire = Wire()

    @Test func theHeaderIsCheckedFieldByField() {
        let limit: UInt64 = 1 << 62
        func counters(_ value: UInt64) -> [Wire] {
            (0..<4).map { at in Header(counters: (0..<4).map { $0 == at ? value : 1 }).state() }
        }
        func parameter(_ name: String, _ value: Int64) -> Wire {
            Header(parameters: w.number(1).text(name).signed(value)).state()
        }
        func sessions(_ nodes: UInt64...) -> Wire {
            Header(sessions: nodes.reduce(w.number(UInt64(nodes.count))) { $0.number($1, 1, 1) }).state()
        }
        func partial(_ node: UInt64, _ total: UInt64, _ received: UInt64) -> Wire { w.number(node, total, received).u64(0, 0) }
        func fragments(_ partials: Wire..., items: Wire = Wire()) -> Wire {
            Header(fragments: partials.reduce(w.number(UInt64(partials.count))) { $0.raw($1) }).state(items)
        }
        func fragment(_ node: UInt64, _ text: String) -> Wire { w.byte(4).number(node).text(text) }
        expect([
            "": counters(0) + counters(limit - 1) + [
                parameter("cluster-version", 2), parameter("next-command-time", Int64(limit) - 1), sessions(1, 0xFFFF_FFFF),
                parameter("pubsub-history-seconds", 604_800), parameter("notify-keyspace-events", 0x3FFF),
                fragments(
                    partial(1, 2, 1), partial(2, 3, 2), items: fragment(2, "a").raw(fragment(1, "b")).raw(fragment(2, "c"))),
            ],
            "the header's time, index, term or change count is out of range": counters(limit) + counters(.max),
            "the cluster version is out of range": [1, -1, 256].map { parameter("cluster-version", $0) },
            "a parameter is unknown, or its value is out of range": [
                parameter("other", 1), parameter("pubsub-history-seconds", 604_801), parameter("maxmemory", -1),
                parameter("next-command-time", Int64(limit)), parameter("notify-keyspace-events", 0x4000),
            ],
            "a count is out of range": [
                Header(parameters: w.number(1025)).state(), Header(sessions: w.number(65_537)).state(),
                Header(fragments: w.number(65_537)).state(), fragments(partial(1, (640 << 20) + 1, 1)),
                Header(keys: (1 << 48) + 1).state(),
            ],
            "a session's node id is out of range": [sessions(1 << 32)],
            "the sessions are out of order": [sessions(1, 1), sessions(2, 1)],
            "a fragment's node id is out of range": [fragments(partial(1 << 32, 2, 1))],
            "the partly received commands are out of order, or one is already complete": [
                fragments(partial(1, 2, 0)), fragments(partial(1, 2, 2)), fragments(partial(1, 2, 1), partial(1, 2, 1)),
                fragments(partial(2, 2, 1), partial(1, 2, 1)),
            ],
            "a fragment belongs to no command, or is too long": [
                fragment(1, "a"), fragments(items: fragment(1, "a")), fragments(partial(1, 3, 1), items: fragment(1, "ab")),
                fragments(partial(1, 3, 1), items: fragment(1, "a").raw(fragment(1, "b"))),
            ],
            "a command is missing fragments": [fragments(partial(1, 640 << 20, 2), items: fragment(1, "a"))],
            "the header has the wrong number of databases": [Header(keyspaces: 16).state(), Header(keyspaces: 18).state()],
            "a number has more than 64 bits": [Header().item.byte(2).raw([UInt8](repeating: 0xFF, count: 10))],
            "truncated": [
                Header().item, Header().item.byte(2).raw([UInt8](repeating: 0xFF, count: 9)), Header().state().dropLast(),
            ],
        ])
    }

    @Test func itemsAndKeysAreChecked() {
        func key(_ name: String = "k", age: UInt64 = 0) -> Wire { w.byte(0x80).number(age).text(name).text("v") }
        func expiring(_ delta: Int64) -> Wire { Header(keys: 1).state(w.byte(0x88).number(0).signed(delta).text("k").text("v")) }
        let one: Header = Header(keys: 1)
        expect([
            "": [one.state(key(age: 9)), one.state(w.byte(2, 16, 2, 0).raw(key())), expiring(-5000)],
            "the header is missing": [w.byte(3, 0).u64(0, 0)],
            "data precedes the header": [key()],
            "the header is duplicated": [Header().state(Header().item)],
            "there are items after the trailer": [Header().state().byte(2)],
            "an item has an unknown kind": [0, 5, 0x7F].map { Header().state(w.byte($0)) },
            "a database number is out of range": [w.byte(2, 0), Header().state(w.byte(2, 17))],
            "a value has an unknown type": [one.state(w.byte(0x87))],
            "a key's change number is out of range": [one.state(key(age: 10))],
            "an expiry time is out of range": [expiring(-5001), expiring(.max)],
            "a value has an unknown encoding": [
                value(.string, 3, w), value(.string, 4, w), value(.list, 2, w), value(.set, 3, w), value(.sortedSet, 2, w),
                value(.hash, 4, w),
                value(.stream, 4, w),
            ],
            "the total key count does not match the keys that were loaded": [one.item.raw(key()).byte(3, 2).u64(0, 0)],
            "a database's key count does not match the keys that were loaded": [one.state(), Header(keys: 1 << 48).state()],
            "!a key is duplicated, or a database has more keys than declared": [
                Header(keys: 2).state(key().raw(key())), one.state(key().raw(key("l"))), one.state(w.byte(2, 1).raw(key())),
            ],
        ])
        expectEqual(reason(one.state(key().raw(key("l"))), builds: false), "a database has more keys than declared")
        for system in [
            w.byte(0x80, 0).text("").text(""), w.byte(0x80, 0).text("x").text(""), w.byte(0xA0, 0, 1, 12, 0),
            w.byte(0x81, 0, 1, 12, 1, 3, 2, 0x61),
        ] {
            let state: Wire = Header().item.dropLast().byte(1, 2, 16).raw(system).byte(3, 1).u64(0, 0)
            expectEqual(reason(state), "a system key is incomplete or inconsistent with the others", "\(system.bytes)")
        }
    }

    @Test func anErrorNamesItsBlockAndEndsTheLoad() {
        let first: Wire = Header(keys: 2).item.byte(0x80, 0).text("k").text("v")
        let offset: UInt64 = UInt64(12 + 12 + first.bytes.count)
        let start: Wire = Wire(bytes: file([first]))
        let rows: [([UInt8], StateFormatError.Reason)] = [
            (file([first, w.byte(9)]), .invalid("an item has an unknown kind")), (file([first, w]), .damaged),
            (start.u32((1 << 30) + 1).bytes, .damaged), (start.u32(1 << 30).bytes, .truncated),
            (start.u32(1).byte(9).u64(0).bytes, .damaged),
            (file([first, w.byte(0x80, 0).text("l").dropLast()]), .truncated),
        ]
        for (index, (bytes, reason)) in rows.enumerated() {
            let error: StateFormatError? = #expect(throws: StateFormatError.self) { try load(bytes) }
            #expect(error?.reason == reason && error?.keys == 1, "\(index)")
            if reason != .truncated { expectEqual(error?.offset, offset, "\(index)") }
        }
        let loader: StateLoader = StateLoader()
        let error: StateFormatError = StateFormatError(reason: .digestDiffers, offset: 12, keys: 0)
        #expect(throws: error) { try file([Header().state()]).withView { try loader.load($0) } }
        #expect(throws: error) { try loader.load(.empty) }
        #expect(throws: error) { try loader.finish() }
        #expect(error != StateFormatError(reason: .damaged, offset: 12, keys: 0))
    }

    // In a packed collection, a one-letter string takes 3 bytes and a small integer 2.
    private let a: Wire = Wire().byte(2, 0x61)
    private let b: Wire = Wire().byte(2, 0x62)
    private func integer(_ value: Int64) -> Wire { w.number(value < 0 ? UInt64(~value) * 4 + 5 : UInt64(value) * 4 + 3) }
    private func score(_ value: Double) -> Wire { w.u64(value.bitPattern) }

    @Test func everyEncodingLoadsFromBlocksOfAnySize() throws {
        let rows: [(Wire, String, String)] = [
            (value(.string, 0, w.text("v")), "get k", "embstr v"), (value(.string, 1, w.text("v")), "get k", "raw v"),
            (value(.string, 2, w.signed(-3)), "get k", "int -3"),
            (value(.list, 0, w.number(2, 5).raw(a).raw(integer(7))), "lrange k 0 -1", "listpack a 7"),
            (value(.list, 0, w.number(1, 10, 1).u64(1 << 63)), "lrange k 0 -1", "listpack \(Int64.min)"),
            (value(.list, 1, w.byte(2, 2, 1).number(1, 3).raw(a).byte(1).number(1, 3).raw(b)), "lrange k 0 -1", "quicklist a b"),
            (value(.set, 0, w.number(2, 6).raw(b).raw(a)), "smembers k", "listpack b a"),
            (value(.set, 1, w.number(1).raw(a)), "smembers k", "hashtable a"),
            (value(.set, 2, w.byte(2, 2).raw(integer(-32768)).raw(integer(32767))), "smembers k", "intset -32768 32767"),
            (value(.sortedSet, 0, w.number(4, 10).raw(a).raw(score(0)).raw(b).raw(score(0))), "zrange k 0 -1", "listpack a b"),
            (value(.sortedSet, 1, w.number(2).raw(a).raw(score(2)).raw(b).raw(score(-1))), "zrange k 0 -1", "skiplist b a"),
            (value(.hash, 0, w.number(4, 12).raw(a).raw(b).raw(b).raw(a)), "hgetall k", "listpack a b b a"),
            (
                value(.hash, 3, w.number(2).raw(a).raw(b).number(0).raw(b).raw(a).number(1 << 46)), "hpexpiretime k fields 2 a b",
                "hashtable :-1 :\((1 << 46) - 1)"
            ),
        ]
        for (state, command, expected) in rows {
            for size in [1, 3, 1000] {
                let blocks: [Wire] = stride(from: 0, to: state.bytes.count, by: size).map {
                    Wire(bytes: Array(state.bytes[$0...].prefix(size)))
                }
                let machine: LogDriver = LogDriver(try load(file(blocks)), like: LogDriver())
                let lines: [Substring] = (machine.call("object encoding k") + machine.call(command)).split(separator: "\r\n")
                expectEqual(lines.filter { $0.first != "*" && $0.first != "$" }.joined(separator: " "), expected)
                machine.checkInvariants()
            }
        }
    }

    @Test func invalidCollectionsAreRejected() {
        let (one, two, digit): (Wire, Wire, Wire) = (score(1), score(2), w.byte(2, 0x31))
        let children: UInt8 = UInt8(CountedNode.childrenMax)
        expect([
            "": [
                value(.list, 1, (0..<children).reduce(w.byte(1, children)) { list, _ in list.number(1, 3).raw(a) }),
                value(
                    .list, 1,
                    w.byte(UInt8(TreePath.depthMax)).raw([UInt8](repeating: 1, count: TreePath.depthMax)).number(1, 3).raw(a)),
                value(.list, 0, w.number(2, 4).raw(integer(1)).raw(integer(1))), value(.set, 2, w.byte(8, 1).raw(integer(1))),
                value(.set, 2, w.byte(4, 1).raw(integer(32768))), value(.hash, 2, w.number(2, 6).raw(a).raw(a).number(1)),
                value(.sortedSet, 0, w.number(4, 9).raw(a).raw(one).raw(integer(1)).raw(two)),
            ],
            "a count is out of range": [value(.list, 0, w.number(1, 1 << 31)), value(.list, 0, w.number(1, 3, 1 << 33))],
            "a packed collection is too small for its element count": [value(.list, 0, w.number(2, 3))],
            "a packed collection's size does not match its header": [
                value(.list, 0, w.number(1, 2).raw(a)), value(.list, 0, w.number(1, 4).raw(a)),
                value(.list, 0, w.number(3, 6).raw(a).raw(a).raw(a)),
                value(.sortedSet, 0, w.number(2, 6).raw(a).raw(one)),
            ],
            "an integer is encoded as a string": [value(.list, 0, w.number(1, 3).raw(digit))],
            "a list is empty": [value(.list, 0, w.number(0, 0)), value(.list, 1, w.byte(1, 1, 0, 0))],
            "a list's tree height is out of range": [0, UInt8(TreePath.depthMax + 1)].map { value(.list, 1, w.byte($0)) },
            "a list node has an invalid number of children": [0, children + 1].map { value(.list, 1, w.byte(1, $0)) },
            "an integer set is empty or has an invalid width": [w.byte(2, 0), w.byte(1, 1), w.byte(3, 1), w.byte(9, 1)].map {
                value(.set, 2, $0)
            },
            "a member of an integer set is not an integer of the set's width": [a, integer(32768)].map {
                value(.set, 2, w.byte(2, 1).raw($0))
            },
            "an integer set's members are out of order": [0, 1].map {
                value(.set, 2, w.byte(2, 2).raw(integer(1)).raw(integer($0)))
            },
            "a set is empty": [value(.set, 0, w.number(0, 0)), value(.set, 1, w.number(0))],
            "a member is duplicated": [
                value(.set, 0, w.number(2, 6).raw(a).raw(a)),
                value(.sortedSet, 0, w.number(4, 10).raw(a).raw(one).raw(a).raw(two)),
            ],
            "!a member is duplicated": [
                value(.set, 1, w.number(2).raw(a).raw(a)), value(.sortedSet, 1, w.number(2).raw(a).raw(one).raw(a).raw(two)),
            ],
            "a member of a hash table is encoded as an integer": [
                value(.set, 1, w.number(1).raw(integer(1))), value(.sortedSet, 1, w.number(1).raw(integer(1)).raw(one)),
            ],
            "a sorted set is empty": [value(.sortedSet, 0, w.number(0, 0)), value(.sortedSet, 1, w.number(0))],
            "a sorted set has different numbers of members and scores": [value(.sortedSet, 0, w.number(3, 9))],
            "a score is NaN or negative zero": [Double.nan, -0.0].map { value(.sortedSet, 1, w.number(1).raw(a).raw(score($0))) },
            "a sorted set's members are out of order": [a.raw(two).raw(b).raw(one), b.raw(one).raw(a).raw(one)].map {
                value(.sortedSet, 0, w.number(4, 10).raw($0))
            },
            "a hash is empty": [value(.hash, 0, w.number(0, 0)), value(.hash, 1, w.number(0))],
            "a hash has different numbers of fields and values": [value(.hash, 0, w.number(3, 9))],
            "a hash field is duplicated": [value(.hash, 0, w.number(4, 12).raw(a).raw(b).raw(a).raw(b))],
            "!a hash field is duplicated": [value(.hash, 1, w.number(2).raw(a).raw(b).raw(a).raw(a))],
            "a field or value of a hash table is encoded as an integer": [a.raw(integer(1)), integer(1).raw(a)].map {
                value(.hash, 1, w.number(1).raw($0))
            },
            "a hash field's expiry time is out of range": [value(.hash, 3, w.number(1).raw(a).raw(b).number((1 << 46) + 1))],
            "a hash is marked as having field TTLs but has none": [value(.hash, 3, w.number(1).raw(a).raw(b).number(0))],
        ])
    }

    @Test func invalidStreamsAreRejected() {
        /// A node in Redis's listpack layout with the entry `f v`, at the node's base ID.
        func node(_ milliseconds: UInt64, live: UInt64 = 1) -> Wire {
            w.number(milliseconds, 0, live, 0, 1, 16).byte(0x81, 0x66, 2, 0, 1, 2, 1, 0, 1, 0, 1, 0x81, 0x76, 2, 4, 1)
        }
        func stream(_ nodes: Wire..., groups: [Wire] = []) -> Wire {
            let head: Wire = nodes.reduce(w.number(5, 0, 0, 0, 9, UInt64(nodes.count))) { $0.raw($1) }
            return value(.stream, 0, groups.reduce(head.number(UInt64(groups.count))) { $0.raw($1) })
        }
        func group(_ name: String = "g", consumers: KeyValuePairs<String, UInt64> = ["c": 1], pending: [Wire] = []) -> Wire {
            let head: Wire = w.text(name).number(0, 0, 0, 3, UInt64(consumers.count))
            return pending.reduce(
                consumers.reduce(head) { $0.text($1.key).number($1.value).u64(0, 0) }.number(UInt64(pending.count))
            ) { $0.raw($1) }
        }
        func pending(_ delta: UInt64, _ sequence: UInt64, consumer: UInt64 = 1) -> Wire {
            w.number(delta, sequence, consumer, 0, 2)
        }
        let full: Wire = group(consumers: ["a": 2, "b": 1], pending: [pending(3, 1), pending(0, 2), pending(1, 0, consumer: 2)])
        expect([
            "": [
                stream(),
                stream(
                    node(1), node(5),
                    groups: [full, group("h", consumers: ["a": 1], pending: [pending(1, 0)]), group("i", consumers: [:])]),
            ],
            "a stream has an entry after its last ID": [stream(node(6))],
            "a stream node is damaged": [stream(node(1, live: 2)), stream(node(1), node(1))],
            "a consumer group is duplicated": [stream(groups: [group(), group()])],
            "a group's consumers are out of order": [group(consumers: ["b": 1, "a": 2]), group(consumers: ["a": 1, "a": 2])].map {
                stream(groups: [$0])
            },
            "a consumer's number is duplicated or out of range": [
                group(consumers: ["a": 0]), group(consumers: ["a": 3]), group(consumers: ["a": 1, "b": 1]),
            ].map { stream(groups: [$0]) },
            "a pending entry has an unknown consumer": [0, 2].map {
                stream(groups: [group(pending: [pending(1, 0, consumer: $0)])])
            },
            "a stream's settings for idempotent ids are invalid": [
                w.number(0, 5, 0, 0, 0), w.number(5, 10_001, 0, 0, 0), w.number(100, 100, 0, 0, 0),
            ].map { value(.stream, 1, w.number(5, 0, 0, 0, 9, 0, 0).raw($0)) },
            "a group's pending entries are out of order": [0, 1].map {
                stream(groups: [group(pending: [pending(1, 1), pending(0, $0)])])
            },
        ])
    }
}
