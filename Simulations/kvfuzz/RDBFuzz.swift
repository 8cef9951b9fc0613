import Base
import Database
import Structures

/// Fuzzes RDB values and files with valid, damaged and forged input.
///
/// Checks: nothing crashes or reads past the end; a valid value is accepted; an accepted value survives a round trip; a value's
/// memory is bounded by its encoded size.
struct RDBFuzz: FuzzTarget {
    /// Whether otherwise valid values get the mistakes that random damage rarely produces: duplicate members, a field without a
    /// value, or counts that are off by one.
    private var isForged = false
    /// The payload's RDB version. In Valkey's version, some type numbers have a different meaning.
    private var version: UInt16 = 12
    /// The limits of the compact encodings. They are often low, so that short inputs produce the large encodings.
    private var limits = CollectionLimits()

    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        isForged = false
        if random.chance(1, in: 4) { return runFile(&random) }
        isForged = random.chance(1, in: 4)
        limits = CollectionLimits()
        if random.chance(1, in: 3) {
            (limits.hashEntries, limits.setEntries, limits.setIntegers, limits.sortedSetEntries) = (2, 2, 2, 2)
        }
        version = random.chance(1, in: 16) ? 80 : 12
        var body =
            version == 80
            ? RDBBuilder.valkeyHash(&random, 1 + random.index(below: 8), isForged: isForged) : value(&random)
        let isDamaged = random.chance(3, in: 4)
        if isDamaged { mutate(&body, &random) }
        let (problem, isAccepted) = check(body)
        if let problem { return .failed(problem, input: body) }
        if !isDamaged && !isForged && !isAccepted { return .failed("a valid value was rejected", input: body) }
        return .passed
    }

    /// Reads a type and a value. Returns the check that failed, if any, and whether the value was accepted.
    private func check(_ body: [UInt8]) -> (problem: String?, isAccepted: Bool) {
        body.withView { view in
            let reader = RDBReader(view)
            return withExtendedLifetime(reader) {
                guard let value = try? DumpPayload.value(reader, version: version, seed: 7, limits: limits) else {
                    return (nil, false)
                }
                guard case .collection(let collection) = value else { return (nil, true) }
                if collection.count == 0 && !collection.staysEmpty { return ("an empty collection was accepted", true) }
                if collection.memoryBytes > 1024 + 100 * (view.count + collection.count) {
                    return ("\(view.count) bytes of input use \(collection.memoryBytes) bytes of memory", true)
                }
                return (checkRoundTrip(collection), true)
            }
        }
    }

    /// Checks that an accepted value is unchanged after being written and read.
    private func checkRoundTrip(_ collection: CollectionValue) -> String? {
        let reencoded = ByteBuffer()
        RDBEncoder(reencoded).append(collection)
        let reader = RDBReader(reencoded.view)
        guard case .collection(let second)? = try? DumpPayload.value(reader, seed: 7, limits: limits) else {
            return "a re-encoded value was rejected"
        }
        // For streams, the time when a consumer was last active is not written.
        if collection.staysEmpty {
            let third = ByteBuffer()
            RDBEncoder(third).append(second)
            return third.view.equals(reencoded.view) ? nil : "a stream's encoding changed in a round trip"
        }
        if second.digest(seed: 1) != collection.digest(seed: 1) { return "a value changed in a round trip" }
        let third = ByteBuffer()
        RDBEncoder(third).append(second)
        // Redis 7.0 has no listpack sets, so one is written member by member, and its integers come back sorted.
        let keepsOrder = collection.valueType != .set || collection.encodingName.description != "listpack"
        if keepsOrder && second.encodingName.description == collection.encodingName.description
            && !third.view.equals(reencoded.view)
        {
            return "a value's encoding changed in a round trip"
        }
        return nil
    }

    /// Reads a file with a few keys, usually damaged. Reading must terminate and stay within the file.
    private func runFile(_ random: inout RandomGenerator) -> FuzzVerdict {
        var writer = RDBFileWriter(auxiliaryFields: [("redis-ver", "7.0.15"), ("redis-bits", "64")])
        let count = random.index(below: 5)
        for index in 0..<count {
            let body = value(&random)
            Array("key\(index)".utf8).withView { name in
                body.withView {
                    writer.append(
                        name, value: $0, expiryTime: random.chance(1, in: 3) ? 1_700_000_000_000 : nil,
                        database: random.index(below: 3))
                }
            }
        }
        var file: [UInt8] = []
        writer.finish { file = $0.array }
        let isDamaged = random.chance(3, in: 4)
        if isDamaged { mutate(&file, &random) }
        let keys = file.withView { view -> Int? in
            guard var reader = try? RDBFileReader(view, comparesChecksum: !isDamaged) else { return nil }
            var keys = 0
            while let record = try? reader.next() {
                switch record {
                case .end: return keys
                case .key: keys += 1
                default: break
                }
            }
            return nil
        }
        if !isDamaged && keys != count { return .failed("read \(keys ?? -1) keys from a valid file with \(count)", input: file) }
        return .passed
    }

    // MARK: generating values

    private func value(_ random: inout RandomGenerator) -> [UInt8] {
        let count = 1 + random.index(below: random.chance(1, in: 20) ? 200 : 8)
        switch random.index(below: 20) {
        case 19:
            let members: [String] = (0..<count).map { "\"m\($0)\":[\(Int64(bitPattern: random.next())),0.5,null,\"é\"]" }
            let text: [UInt8] = Array("{\(members.joined(separator: ","))}".utf8)
            return [7, 0x81, 0x45, 0xE2, 0x52, 0x38, 0xDF, 0x91, 0x2C, 0x03, 5] + wrapped(text, &random) + [0]
        case 17, 18: return RDBBuilder.hashWithExpiries(&random, count, isForged: isForged)
        case 15, 16: return RDBBuilder.stream(&random, nodes: random.index(below: 4), isForged: isForged)
        case 0:
            let text = RDBBuilder.elements(&random, 1, distinct: false)[0]
            return [0] + RDBBuilder.string(text, &random)
        case 1: return [1] + strings(RDBBuilder.elements(&random, count, distinct: false), per: 1, &random)
        case 2: return [2] + strings(RDBBuilder.elements(&random, count, distinct: !isForged), per: 1, &random)
        case 3: return sortedSet(&random, count, isBinary: false)
        case 4: return [4] + strings(RDBBuilder.elements(&random, pairs(count, &random), distinct: !isForged), per: 2, &random)
        case 5: return sortedSet(&random, count, isBinary: true)
        case 6:
            return [9]
                + wrapped(RDBBuilder.zipmap(RDBBuilder.elements(&random, pairs(count, &random), distinct: !isForged)), &random)
        case 7: return [10] + wrapped(RDBBuilder.ziplist(RDBBuilder.elements(&random, count, distinct: false)), &random)
        case 8:
            let values = (0..<count).map { _ in Int64(bitPattern: random.next()) >> Int64(random.index(below: 60)) }
            return [11] + wrapped(RDBBuilder.intset(Array(Set(values)).sorted()), &random)
        case 9: return [12] + wrapped(RDBBuilder.ziplist(scored(&random, count)), &random)
        case 10:
            return [13]
                + wrapped(RDBBuilder.ziplist(RDBBuilder.elements(&random, pairs(count, &random), distinct: !isForged)), &random)
        case 11:
            return [14]
                + nodes(&random) { random in
                    wrapped(
                        RDBBuilder.ziplist(RDBBuilder.elements(&random, 1 + random.index(below: 8), distinct: false)), &random)
                }
        case 12:
            return [16]
                + wrapped(RDBBuilder.listpack(RDBBuilder.elements(&random, pairs(count, &random), distinct: !isForged)), &random)
        case 13: return [17] + wrapped(RDBBuilder.listpack(scored(&random, count)), &random)
        default:
            if random.chance(1, in: 3) {
                return [20] + wrapped(RDBBuilder.listpack(RDBBuilder.elements(&random, count, distinct: !isForged)), &random)
            }
            return [18]
                + nodes(&random) { random in
                    let elements = RDBBuilder.elements(&random, 1 + random.index(below: 8), distinct: false)
                    if random.chance(1, in: 3) { return [1] + RDBBuilder.string(elements[0], &random) }
                    return [2] + wrapped(RDBBuilder.listpack(elements), &random)
                }
        }
    }

    /// The number of elements in `count` pairs. A forged value may have one too few.
    private func pairs(_ count: Int, _ random: inout RandomGenerator) -> Int {
        2 * count - (isForged && random.chance(1, in: 2) ? 1 : 0)
    }

    private func wrapped(_ bytes: [UInt8], _ random: inout RandomGenerator) -> [UInt8] { RDBBuilder.string(bytes, &random) }

    private func strings(_ elements: [[UInt8]], per: Int, _ random: inout RandomGenerator) -> [UInt8] {
        var out = RDBBuilder.length(elements.count / per, &random)
        for element in elements { out += RDBBuilder.string(element, &random) }
        return out
    }

    private func nodes(_ random: inout RandomGenerator, _ node: (inout RandomGenerator) -> [UInt8]) -> [UInt8] {
        let count = 1 + random.index(below: 4)
        var out = RDBBuilder.length(count, &random)
        for _ in 0..<count { out += node(&random) }
        return out
    }

    private func score(_ random: inout RandomGenerator) -> String {
        switch random.index(below: 5) {
        case 0: "inf"
        case 1: "-inf"
        case 2: "\(Double(Int64(bitPattern: random.next())) / 1024)"
        default: "\(random.index(below: 10))"
        }
    }

    private func scored(_ random: inout RandomGenerator, _ count: Int) -> [[UInt8]] {
        RDBBuilder.elements(&random, count, distinct: !isForged).flatMap { [$0, Array(score(&random).utf8)] }
    }

    private func sortedSet(_ random: inout RandomGenerator, _ count: Int, isBinary: Bool) -> [UInt8] {
        var out: [UInt8] = [isBinary ? 5 : 3] + RDBBuilder.length(count, &random)
        for member in RDBBuilder.elements(&random, count, distinct: !isForged) {
            out += RDBBuilder.string(member, &random)
            let score = score(&random)
            if isBinary {
                out += RDBBuilder.littleEndian((Double(score) ?? 0).bitPattern, 8)
            } else if score.hasSuffix("inf") {
                out.append(score.hasPrefix("-") ? 255 : 254)
            } else {
                out += [UInt8(score.utf8.count)] + Array(score.utf8)
            }
        }
        return out
    }

    private func mutate(_ bytes: inout [UInt8], _ random: inout RandomGenerator) {
        for _ in 0...random.index(below: 4) where !bytes.isEmpty {
            let at = random.index(below: bytes.count)
            switch random.index(below: 6) {
            case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
            case 1: bytes.remove(at: at)
            case 2: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: at)
            case 3: bytes[at] = [0, 0x3F, 0x40, 0x7F, 0x80, 0x81, 0xC3, 0xF0, 0xFE, 0xFF][random.index(below: 10)]
            case 4: bytes.removeSubrange(at...)
            default: bytes[at] ^= 1 << UInt8(random.index(below: 8))
            }
        }
    }
}
