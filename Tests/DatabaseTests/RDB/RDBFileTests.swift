import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// RDB files in the formats of old and new servers, built byte by byte.
@Suite struct RDBFileTests {
    // MARK: building files

    private static func text(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + Array(text.utf8) }
    private static func key(_ type: UInt8, _ name: String, _ value: [UInt8]) -> [UInt8] { [type] + text(name) + value }
    private static func string(_ name: String, _ value: String) -> [UInt8] { key(0, name, text(value)) }
    private static func integer(_ value: Int64) -> [UInt8] { withUnsafeBytes(of: value.littleEndian) { Array($0) } }
    private static func id(_ milliseconds: UInt8, _ sequence: UInt8) -> [UInt8] {
        [0, 0, 0, 0, 0, 0, 0, milliseconds, 0, 0, 0, 0, 0, 0, 0, sequence]
    }

    private static func file(_ head: String, _ records: [[UInt8]], sum: [UInt8] = [UInt8](repeating: 0, count: 8)) -> [UInt8] {
        Array(head.utf8) + records.flatMap { $0 } + [255] + sum
    }

    /// The content of a file other than keys.
    private struct Rest: Equatable {
        /// The source code of function libraries.
        var functions: [String?] = []
        var modules: [String] = []
        var facts: [String] = []
        var slotImports = 0
        var behind = 0
    }

    /// Reads a file and loads its keys into a machine, as an import does.
    @discardableResult
    private func load(_ file: [UInt8], into machine: LogDriver, now: Int64 = .min) throws -> Rest {
        var rest = Rest()
        try file.withView { view in
            var reader = try RDBFileReader(view)
            reader.now = now
            while true {
                switch try reader.next() {
                case .end:
                    rest.behind = reader.remaining
                    return
                case .function(let source): rest.functions.append(source?.text)
                case .moduleData(let name, _): rest.modules.append(name)
                case .slotImport: rest.slotImports += 1
                case .auxiliary(let name, let value): rest.facts.append("\(name.text)=\(value.text)")
                case .key(let key):
                    machine.database = key.database
                    let payload = ByteBuffer()
                    payload.append(byte: key.type.byte)
                    payload.append(key.value)
                    DumpPayload.appendFooter(to: payload, version: key.type.version)
                    let time = Array("\(key.attributes.expiryTime ?? 0)".utf8)
                    let words = [Array("RESTORE".utf8), key.name.array, time, payload.view.array, Array("ABSTTL".utf8)]
                    let reply = String(decoding: machine.call(bytes: words), as: UTF8.self)
                    expectEqual(reply, "+OK\r\n", "\(key.name.text): \(reply)")
                }
            }
        }
        machine.database = 0
        machine.checkInvariants()
        return rest
    }

    private func error(_ file: [UInt8]) -> RDBFileError? {
        file.withView { view in
            do throws(RDBFileError) {
                var reader = try RDBFileReader(view)
                while true { if case .end = try reader.next() { return nil } }
            } catch {
                return error
            }
        }
    }

    // MARK: versions

    @Test func knownRDBVersionsAreAccepted() throws {
        typealias Files = RDBFileTests
        for version in 1...17 {
            let machine = LogDriver()
            let digits = "\(version)"
            let head = "REDIS" + String(repeating: "0", count: 4 - digits.count) + digits
            // Before version 5 there is no checksum after the end marker.
            let file = Files.file(
                head, [[254, 0], Files.string("k", "v")], sum: version < 5 ? [] : [UInt8](repeating: 0, count: 8))
            try expectEqual(load(file, into: machine), Rest())
            expectEqual(machine.call("GET k"), "$1\r\nv\r\n", "\(version)")
        }
        for head in ["VALKEY080", "VALKEY081"] {
            let machine = LogDriver()
            try load(Files.file(head, [Files.string("k", "v")]), into: machine)
            expectEqual(machine.call("GET k"), "$1\r\nv\r\n", "\(head)")
        }
        for (head, version) in [("REDIS0000", 0), ("REDIS0018", 18), ("REDIS0080", 80), ("VALKEY011", 11), ("VALKEY082", 82)] {
            expectEqual(error(Files.file(head, [])), .unsupportedVersion(version))
        }
        for head in ["REDIS001", "REDIS00x1", "VALKEY1x1", "REDISXXXX", "VALUES080", ""] {
            expectEqual(error(Array(head.utf8)), .notAnRDBFile, "\(head)")
        }
        expectEqual(
            error(Files.file("REDIS0018", []))?.text,
            "it has RDB version 18; the supported versions are 1 to 17, and Valkey's 80 and 81")
    }

    /// Redis 2.4: hashes as zipmaps, expiry times in seconds, no auxiliary fields and no checksum.
    @Test func filesOfOldServersAreRead() throws {
        typealias Files = RDBFileTests
        let machine = LogDriver()
        // Two pairs. The second value is followed by three unused bytes.
        let zipmap: [UInt8] = [2, 1, 0x66, 2, 0, 0x31, 0x32, 1, 0x67, 1, 3, 0x78, 0, 0, 0, 0xFF]
        // "a", 5, -300.
        let ziplist: [UInt8] = [20, 0, 0, 0, 15, 0, 0, 0, 3, 0, 0, 1, 0x61, 3, 0xF6, 2, 0xC0, 0xD4, 0xFE, 0xFF]
        // "m" with the score 1.5, in a ziplist.
        let scored: [UInt8] = [19, 0, 0, 0, 13, 0, 0, 0, 2, 0, 0, 1, 0x6D, 3, 3, 0x31, 0x2E, 0x35, 0xFF]
        let intset: [UInt8] = [2, 0, 0, 0, 2, 0, 0, 0, 0xFE, 0xFF, 7, 0]
        let soon: [UInt8] = [253] + Files.integer(1_700_000_100).prefix(4)
        let file = Files.file(
            "REDIS0002",
            [
                [254, 0], Files.key(9, "zipmap", [UInt8(zipmap.count)] + zipmap), soon, Files.string("soon", "v"),
                Files.key(10, "ziplist", [UInt8(ziplist.count)] + ziplist),
                Files.key(11, "intset", [UInt8(intset.count)] + intset),
                Files.key(12, "scored", [UInt8(scored.count)] + scored),
                // An integer as a string, and scores as text. Special lengths encode the infinities.
                Files.key(0, "number", [0xC1, 0x2C, 1]), Files.key(1, "list", [2, 1, 0x61, 0xC0, 0xFF]),
                Files.key(3, "set", [3, 1, 0x61, 3, 0x32, 0x2E, 0x35, 1, 0x62, 254, 1, 0x63, 255]), [254, 3],
                Files.string("elsewhere", "w"),
            ], sum: [])
        try expectEqual(load(file, into: machine), Rest())
        machine.expect(
            """
            HGETALL zipmap => *4|$1|f|$2|12|$1|g|$1|x
            LRANGE ziplist 0 -1 => *3|$1|a|$1|5|$4|-300
            SMEMBERS intset => *2|$2|-2|$1|7
            ZRANGE scored 0 -1 WITHSCORES => *2|$1|m|$3|1.5
            GET number => $3|300
            LRANGE list 0 -1 => *2|$1|a|$2|-1
            ZRANGE set 0 -1 WITHSCORES => *6|$1|c|$4|-inf|$1|a|$3|2.5|$1|b|$3|inf
            PTTL soon => :100000
            PTTL number => :-1
            DBSIZE => :8
            """)
        machine.database = 3
        machine.expect(
            """
            GET elsewhere => $1|w
            DBSIZE => :1
            """)
    }

    // MARK: records

    /// Covers the metadata records of all servers. A key's metadata applies to it even if other records come in between.
    @Test func metadataRecordsAreRecognized() throws {
        typealias Files = RDBFileTests
        let library = Files.text("mylib") + Files.text("LUA")
        let module: [UInt8] = [0x81, 0x45, 0xE2, 0x52, 0x38, 0xDF, 0x91, 0x2C, 0x03]
        let redis = Files.file(
            "REDIS0012",
            [
                [250] + Files.text("redis-ver") + Files.text("7.4.5"), [246] + library + [0] + Files.text("code"),
                [246] + library + [1] + Files.text("what it does") + Files.text("code"), [245] + Files.text("#!lua name=lib"),
                [247] + module + [2, 1, 1, 5, 2, 9, 5] + Files.text("part") + [3, 0, 0, 0, 0, 4] + Files.integer(0) + [0],
                [254, 0, 251, 4, 1, 244, 0x55, 0x12, 4, 1], [252] + Files.integer(1_700_000_050_000), [248, 5],
                // KeyDB writes an auxiliary field between a key and its expiry time.
                [250] + Files.text("mvcc-tstamp") + Files.text("17"), Files.string("a", "1"), [249, 9], Files.string("b", "2"),
                [107, 3, 121, 0x40, 0xFF], Files.string("c", "3"), [243, 1, 0x6B, 0x6D, 0x65, 0x74, 2, 7, 0],
                Files.string("d", "4"),
            ])
        let machine = LogDriver()
        try expectEqual(
            load(redis + Array("*1\r\n".utf8), into: machine),
            Rest(
                functions: [nil, nil, "#!lua name=lib"], modules: ["ReJSON-RL"],
                facts: ["redis-ver=7.4.5", "mvcc-tstamp=17"], behind: 4))
        machine.expect(
            """
            PTTL a => :50000
            PTTL b => :-1
            MGET a b c d => *4|$1|1|$1|2|$1|3|$1|4
            """)

        // The same opcode means a different record in a Valkey file.
        let valkey = Files.file(
            "VALKEY080", [[244, 1, 1, 0, 243] + Files.text("job") + [2, 0, 9, 20, 0x40, 0x80], Files.string("a", "1")])
        try expectEqual(load(valkey, into: LogDriver()).slotImports, 1)
        expectEqual(error(Files.file("VALKEY080", [[107, 3]])), .unknownRecord(107, offset: 9))
        expectEqual(error(Files.file("REDIS0012", [[254, 0], [200]])), .unknownRecord(200, offset: 11))
        expectEqual(error(Files.file("REDIS0009", [Files.key(6, "m", [1])])), .unknownRecord(6, offset: 9))
    }

    @Test func corruptionErrorNamesTheKey() {
        typealias Files = RDBFileTests
        let cut = Array(Files.file("REDIS0011", [Files.key(1, "a\u{1B}b", [3, 1, 0x61])]).prefix(17))
        expectEqual(error(cut), .damaged(.invalidLength, offset: 15, key: [0x61, 0x1B, 0x62]))
        expectEqual(
            error(cut)?.text, "it is damaged at byte 15 in key \"a\\x1bb\": a length is invalid or exceeds the remaining data")
        expectEqual(error(Files.file("REDIS0011", [], sum: [1, 0, 0, 0, 0, 0, 0, 0])), .wrongChecksum)
    }

    /// The decompression limit applies to each key name separately, so many large names are not corruption.
    @Test(.long) func decompressionLimitAppliesPerKeyName() throws {
        // One literal byte, then back references of 264 bytes each.
        let references = (60 << 20) / 264
        let packed: [UInt8] = [0, 0x61] + [[UInt8]](repeating: [0xE0, 0xFF, 0], count: references).flatMap { $0 }
        func length(_ value: Int) -> [UInt8] { [0x80] + withUnsafeBytes(of: UInt32(value).bigEndian) { Array($0) } }
        let name = [0xC3] + length(packed.count) + length(1 + 264 * references) + packed
        let record = [0] + name + [0]
        let file = RDBFileTests.file("REDIS0009", [[UInt8]](repeating: record, count: 9))
        try file.withView { view in
            var reader = try RDBFileReader(view)
            for _ in 0..<9 {
                guard case .key(let key) = try reader.next() else {
                    Issue.record("expected a key")
                    return
                }
                expectEqual(key.name.count, 1 + 264 * references)
            }
            guard case .end = try reader.next() else {
                Issue.record("expected the end of the file")
                return
            }
        }
    }

    /// A compressed value reports its decompressed size.
    @Test func decompressedSizeIsKnownBeforeDecoding() throws {
        let value: [UInt8] = [1, 0xC3, 5, 0x41, 0x09, 0, 0x61, 0xE0, 0xFF, 0]
        let file = RDBFileTests.file("REDIS0009", [RDBFileTests.key(1, "l", value)])
        try file.withView { view in
            var reader = try RDBFileReader(view)
            guard case .key(let key) = try reader.next() else {
                Issue.record("expected a key")
                return
            }
            #expect(key.value.count == 10 && key.decompressedBytes == 10 - 5 + 265)
        }
    }

    // MARK: hashes

    @Test func fieldTTLsAreReadInEveryEncoding() throws {
        typealias Files = RDBFileTests
        let expiryTime: Int64 = 1_700_000_100_000
        let pair = Files.text("a") + Files.text("1")
        let other = Files.text("b") + Files.text("2")
        let number: [UInt8] = [0x81] + withUnsafeBytes(of: expiryTime.bigEndian) { Array($0) }
        let packed: [UInt8] =
            [29, 0, 0, 0, 6, 0, 0x81, 0x61, 2, 1, 1, 0xF4] + Files.integer(expiryTime) + [9, 0x81, 0x62, 2, 2, 1, 0, 1, 0xFF]
        let list = [UInt8(packed.count)] + packed
        let redis = Files.file(
            "REDIS0012",
            [
                Files.key(22, "candidate", [2] + number + pair + [0] + other), Files.key(23, "packedcandidate", list),
                Files.key(24, "large", Files.integer(expiryTime) + [2, 1] + pair + [0] + other),
                Files.key(25, "small", Files.integer(expiryTime) + list),
            ])
        let valkey = Files.file(
            "VALKEY080",
            [Files.key(22, "valkey", [2] + pair + Files.integer(expiryTime) + other + Files.integer(-1))])
        let machine = LogDriver()
        try load(redis, into: machine)
        try load(valkey, into: machine)
        for key in ["candidate", "packedcandidate", "large", "small", "valkey"] {
            machine.expect(
                """
                HPEXPIRETIME \(key) FIELDS 2 a b => *2|:\(expiryTime)|:-1
                HMGET \(key) a b => *2|$1|1|$1|2
                """)
        }
        // Valkey has no maximum expiry time, so it is clamped to ours. Expired fields are dropped.
        let late = Files.key(22, "late", [1] + pair + Files.integer(.max))
        let due = Files.key(22, "due", [1] + pair + Files.integer(5))
        try load(Files.file("VALKEY080", [late, due]), into: machine)
        machine.expect(
            """
            HPEXPIRETIME late FIELDS 1 a => *1|:70368744177663
            EXISTS due => :0
            """)
    }

    /// Redis 8.10 stores field names once, in a template that many hashes share.
    @Test func hashTemplatesAreRead() throws {
        typealias Files = RDBFileTests
        // The number of the template, then the values 7 and "x".
        let packed: [UInt8] = [14, 0, 0, 0, 3, 0, 5, 1, 7, 1, 0x81, 0x78, 2, 0xFF]
        let names = [2] + Files.text("id") + Files.text("name")
        let file = Files.file(
            "REDIS0015",
            [
                [242, 5] + names, Files.key(30, "packed", [UInt8(packed.count)] + packed),
                Files.key(32, "strings", [5, 0xC0, 8] + Files.text("y")), Files.string("k", "v"),
            ])
        let machine = LogDriver()
        try load(file, into: machine)
        machine.expect(
            """
            HGETALL packed => *4|$2|id|$1|7|$4|name|$1|x
            HGETALL strings => *4|$2|id|$1|8|$4|name|$1|y
            GET k => $1|v
            """)
        expectEqual(
            error(Files.file("REDIS0015", [Files.key(32, "k", [5, 0])])), .damaged(.invalidTemplate, offset: 13, key: [0x6B]))
        expectEqual(error(Files.file("REDIS0015", [[242, 1, 0]])), .damaged(.invalidTemplate, offset: 12))
        // In DUMP payloads the names are stored with the values, as a listpack or one by one.
        let listed: [UInt8] = [14, 0, 0, 0, 2, 0, 0x81, 0x61, 2, 0x82, 0x62, 0x63, 3, 0xFF]
        for (body, reply) in [
            ([31, 0, UInt8(listed.count)] + listed + [1, 0x31, 1, 0x32], "*4|$1|a|$1|1|$2|bc|$1|2"),
            ([29, 1] + names + [UInt8(packed.count)] + packed, "*4|$2|id|$1|7|$4|name|$1|x"),
        ] {
            let payload = ByteBuffer()
            payload.append(body)
            DumpPayload.appendFooter(to: payload, version: 15)
            let words = ["RESTORE", "h", "0", "REPLACE"].map { Array($0.utf8) }
            expectEqual(machine.call(bytes: Array(words[0...2]) + [payload.view.array, words[3]]), Array("+OK\r\n".utf8))
            machine.expect("HGETALL h => \(reply)")
        }
    }

    /// Coracle has no TTLs on set members. Members that have not expired are imported without one.
    @Test func setsWithMemberTTLsAreImported() throws {
        typealias Files = RDBFileTests
        let soonest: Int64 = 1_700_000_000_000
        // "a" with an expiry time, "b" without.
        let packed: [UInt8] =
            [25, 0, 0, 0, 4, 0, 0x81, 0x61, 2, 0xF4] + Files.integer(soonest) + [9, 0x81, 0x62, 2, 0, 1, 0xFF]
        let small = Files.key(34, "small", Files.integer(soonest) + [UInt8(packed.count)] + packed)
        // "c" expires at the earliest time, "d" a second later, and "7" never.
        let large = Files.key(35, "large", Files.integer(soonest) + [3, 1, 1, 0x63, 0x43, 0xE9, 1, 0x64, 0, 0xC0, 7])
        let file = Files.file("REDIS0017", [[241], small, large, Files.string("k", "v")])
        let rows: [(now: Int64, small: String, large: String)] = [
            (.min, "*2|$1|a|$1|b", "*3|$1|7|$1|c|$1|d"), (soonest, "*1|$1|b", "*2|$1|7|$1|d"),
            (soonest + 1000, "*1|$1|b", "*1|$1|7"),
        ]
        for (now, small, large) in rows {
            let machine = LogDriver()
            try load(file, into: machine, now: now)
            machine.expect(
                """
                SORT small ALPHA => \(small)
                SORT large ALPHA => \(large)
                GET k => $1|v
                """)
        }
        // If all members have expired, so has the key.
        try Files.file("REDIS0017", [Files.key(35, "k", Files.integer(5) + [1, 1, 1, 0x61])]).withView { view in
            var reader = try RDBFileReader(view)
            reader.now = 6
            guard case .key(let key) = try reader.next() else {
                Issue.record("expected a key")
                return
            }
            #expect(key.attributes.expiryTime == 5 && key.type == .set && key.value.array == [0])
        }
    }

    /// At this element size the backward length needs one more byte. Redis 8.8 and 8.10 omit that byte, so both forms are
    /// accepted.
    @Test func shortListpackBackwardLengthIsAccepted() throws {
        typealias Files = RDBFileTests
        let text = [UInt8](repeating: 0x78, count: 16_378)
        for back: [UInt8] in [[0, 0xFF, 0xFF], [0x7F, 0xFF]] {
            let entries = [0xF0, 0xFA, 0x3F, 0, 0] + text + back + [0x84] + Array("tail".utf8) + [5]
            let bytes = UInt32(entries.count + 7)
            let packed = withUnsafeBytes(of: bytes.littleEndian) { Array($0) } + [2, 0] + entries + [0xFF]
            let length = [0x80] + withUnsafeBytes(of: bytes.bigEndian) { Array($0) }
            let machine = LogDriver()
            try load(Files.file("REDIS0014", [Files.key(18, "l", [1, 2] + length + packed)]), into: machine)
            expectEqual(machine.call("LINDEX l 0"), "$16378\r\n" + String(repeating: "x", count: 16_378) + "\r\n")
            machine.expect(
                """
                LLEN l => :2
                LINDEX l 1 => $4|tail
                """)
        }
    }

    // MARK: streams

    /// A node with 1-0 and 2-0, each with the field f.
    private static let node: [UInt8] =
        [38, 0, 0, 0, 15, 0, 2, 1, 0, 1, 1, 1, 0x81, 0x66, 2, 0, 1] + [2, 1, 0, 1, 0, 1, 7, 1, 4, 1] + [
            2, 1, 1, 1, 0, 1, 8, 1, 4, 1,
        ]
        + [0xFF]

    private static func stream(length: UInt8, added: [UInt8]) -> [UInt8] {
        [1, 16] + id(1, 0) + [UInt8(node.count)] + node + [length, 2, 0] + added
    }

    @Test func storedStreamLengthIsNotTrusted() throws {
        typealias Files = RDBFileTests
        for length: UInt8 in [0, 1, 2, 3, 60] {
            let machine = LogDriver()
            let old = Files.key(15, "old", Files.stream(length: length, added: []) + [0])
            let new = Files.key(19, "new", Files.stream(length: length, added: [1, 0, 0, 0, 2]) + [0])
            try load(Files.file("REDIS0010", [old, new]), into: machine)
            for key in ["old", "new"] {
                machine.expect(
                    """
                    XLEN \(key) => :2
                    XRANGE \(key) - + => *2|*2|$3|1-0|*2|$1|f|$1|7|*2|$3|2-0|*2|$1|f|$1|8
                    XGROUP CREATE \(key) g 0 => +OK
                    XINFO GROUPS \(key) => *1|*12|$4|name|$1|g|$9|consumers|:0|$7|pending|:0|$17|last-delivered-id|$3|0-0|$12|\
                    entries-read|$-1|$3|lag|:2
                    """)
            }
        }
    }

    /// Redis 8.6 stores the ids that producers sent, and 8.8 the entries that consumers released.
    @Test func streamsOfRedis8AreRead() throws {
        typealias Files = RDBFileTests
        let time = Files.integer(1_699_999_999_000)
        let head = Files.stream(length: 2, added: [1, 0, 0, 0, 2]) + [1] + Files.text("g") + [2, 0, 2]
        let pending = [2] + Files.id(1, 0) + time + [1] + Files.id(2, 0) + time + [3]
        let ann = [1] + Files.text("ann") + time + time + [1] + Files.id(1, 0)
        let sent: [UInt8] = [60, 50, 1] + Files.text("producer") + [1] + Files.text("first") + [1, 0, 9, 3]
        let both = [1] + Files.text("ann") + time + time + [2] + Files.id(1, 0) + Files.id(2, 0)
        let machine = LogDriver()
        let file = Files.file(
            "REDIS0014",
            [
                Files.key(26, "six", head + pending + both + sent),
                Files.key(27, "eight", head + pending + ann + [1] + Files.id(2, 0) + sent),
                Files.string("k", "v"),
            ])
        try load(file, into: machine)
        machine.expect(
            """
            XPENDING six g - + 9 => *2|*4|$3|1-0|$3|ann|:1000|:1|*4|$3|2-0|$3|ann|:1000|:3
            XPENDING eight g - + 9 => *2|*4|$3|1-0|$3|ann|:1000|:1|*4|$3|2-0|$0||:-1|:3
            XINFO STREAM six => *32|…|idmp-duration|:60|$12|idmp-maxsize|:50|…|iids-added|:9|$15|iids-duplicates|:3|…
            GET k => $1|v
            XAUTOCLAIM eight g bob 0 2 JUSTID => *3|$3|0-0|*1|$3|2-0|*0
            """)
        // A released entry must be pending and must not belong to a consumer.
        for released in [[1] + Files.id(1, 0), [1] + Files.id(9, 0), [0]] {
            let payload = ByteBuffer()
            payload.append([27] + head + pending + ann + released + sent)
            DumpPayload.appendFooter(to: payload, version: 14)
            let words = ["RESTORE", "bad", "0"].map { Array($0.utf8) } + [payload.view.array]
            expectEqual(machine.call(bytes: words), Array("-ERR Bad data format\r\n".utf8))
        }
    }

    /// An unsupported value is skipped entirely, so that the rest of the file can be read.
    @Test func unsupportedValuesAreSkipped() throws {
        typealias Files = RDBFileTests
        let array: [UInt8] = [4, 1, 7, 0, 0, 1, 0x61, 1, 1] + Files.integer(5) + [2, 2] + Files.integer(0) + [9, 3, 1, 0x62]
        let schedule = Files.text("return 1") + Files.integer(5) + Files.integer(6) + [1] + Files.text("k") + [0]
        let paths = [1] + Files.text("a.b") + [1] + Files.text("f") + Files.text("v")
        for (head, key) in [
            ("REDIS0014", Files.key(28, "a", array)), ("REDIS0009", Files.key(64, "c", schedule)),
            ("REDIS0017", Files.key(33, "b", [9] + Files.text("bits"))), ("REDIS0017", Files.key(36, "r", [0x40, 9])),
            ("VALKEY081", Files.key(23, "p", paths)),
        ] {
            let file = Files.file(head, [key, Files.string("k", "v")])
            try file.withView { view in
                var reader = try RDBFileReader(view)
                guard case .key(let first) = try reader.next(), case .key(let second) = try reader.next() else {
                    Issue.record("expected two keys")
                    return
                }
                #expect(first.type.valueType == nil && second.name.text == "k", "\(head)")
            }
        }
    }
}
