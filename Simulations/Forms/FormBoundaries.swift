import Base
import Database
import JSON
import Structures

/// The boundaries at which a value's encoding ("form") changes: the last size, count or integer of each encoding. They are found
/// by probing the code that chooses the encoding.
///
/// The command generators (`kvdiff`, `kvsim`, `kvfuzz`) pick values on both sides of every boundary. A test stores values of
/// every size and checks that each point where the encoding changes is listed here.
package struct FormBoundaries: Sendable {
    /// The maximum generated value size. Larger boundaries would cost megabytes and have their own tests.
    package static let bytesMax = Digest.chunkBytes + 4096
    /// The maximum generated collection size.
    package static let countMax = 20_000

    /// For each key type, the last element size of each encoding, ascending.
    private let bytes: [[Int]]
    /// For each key type, the last element count of each encoding, ascending.
    private let counts: [[Int]]

    /// Computes the boundaries for these collection limits.
    package init(_ limits: CollectionLimits) {
        bytes = ValueType.allCases.map { FormBoundaries.bytes(of: $0, limits) }
        counts = ValueType.allCases.map { FormBoundaries.counts(of: $0, limits) }
    }

    package func bytes(of type: ValueType) -> [Int] { bytes[Int(type.rawValue)] }
    package func counts(of type: ValueType) -> [Int] { counts[Int(type.rawValue)] }

    // MARK: random choices

    /// A random element size next to a boundary, usually a small one.
    package func drawBytes(of type: ValueType, most: Int = bytesMax, _ random: inout RandomGenerator) -> Int {
        FormBoundaries.draw(bytes(of: type), most: most, usual: 300, &random)
    }

    /// A random element count next to a boundary, usually a small one.
    package func drawCount(of type: ValueType, most: Int = countMax, _ random: inout RandomGenerator) -> Int {
        max(1, FormBoundaries.draw(counts(of: type), most: most, usual: 150, &random))
    }

    /// A random integer next to a boundary.
    package static func drawInteger(_ random: inout RandomGenerator) -> Int64 {
        integers[random.index(below: integers.count)] &+ Int64(random.index(below: 2))
    }

    private static func draw(_ boundaries: [Int], most: Int, usual: Int, _ random: inout RandomGenerator) -> Int {
        let bound = random.chance(1, in: 2) ? min(usual, most) : most
        let allowed = boundaries.prefix { $0 < bound }.count
        if allowed == 0 { return 1 }
        // The last value of one encoding, the first of the next, or occasionally the second.
        return boundaries[random.index(below: allowed)] + [0, 0, 1, 1, 1, 2][random.index(below: 6)]
    }

    // MARK: sizes

    /// A non-decreasing function of size that steps up wherever the encoding changes.
    private typealias Form = @Sendable (Int) -> Int

    /// Filler bytes; only their length matters.
    private static let sample = [UInt8](repeating: UInt8(ascii: "x"), count: bytesMax)

    private static func withSample<Result>(_ count: Int, _ body: (ByteView) -> Result) -> Result {
        sample.withView { body($0.slice(0, count)) }
    }

    /// The number of bytes that `body` writes.
    private static func written(_ body: (ByteBuffer) -> Void) -> Int {
        let buffer = ByteBuffer(capacity: 64)
        body(buffer)
        return buffer.count
    }

    /// Encodings that apply to all byte strings: their length prefixes, and the chunks in which they are hashed.
    private static let everywhere: [Form] = [
        // The length of a string and of an element in a state file. Log entries use the first form.
        { size in written { $0.append(variable: UInt64(size)) } },
        { size in written { $0.append(variable: UInt64(size) << 1) } },
        // In a dump: the length, and whether it is compressed.
        { size in written { RDBWriter($0).length(size) } },
        { size in
            let buffer = ByteBuffer()
            withSample(size) { RDBWriter(buffer).string($0) }
            return buffer.view[0] == 0xC3 ? 1 : 0
        },
        { ($0 + Digest.chunkBytes - 1) / Digest.chunkBytes },
    ]
    /// Encodings in a packed list: the entry's overhead, and the list's length prefix in a state file.
    private static let packed: [Form] = [
        { size in withSample(size) { entryBytes($0) } - size },
        { size in written { $0.append(variable: UInt64(withSample(size) { entryBytes($0) })) } },
    ]
    /// The size of a one-value stream node without that value: a one-byte field and six integers.
    private static let nodeBytes = 13

    private static func entryBytes(_ bytes: ByteView) -> Int { PackedEntry.totalBytes(PackedElement(raw: bytes)) }

    /// The boundaries are probed once in a process. With a run's own chooser, its first run would get other random numbers.
    private final class NoRareBranches: RareBranchChooser {
        func takes(_ name: StaticString, seed: UInt64?) -> Bool { false }
    }

    private static func document(withString count: Int) -> DocumentValue {
        let text: [UInt8] = [0x22] + sample[..<count] + [0x22]
        let document: JSONDocument? = NoRareBranches().choose {
            text.withView { try? JSONDocument(text: $0, JSONContext(seed: 0)) }
        }
        guard let document else { unreachable("a string is JSON") }
        return DocumentValue(document)
    }

    /// The boundaries that don't depend on configured limits, by type.
    private static let fixedBytes: [[Int]] = ValueType.allCases.map { type in
        let own: [Form] =
            switch type {
            case .string: [{ $0 > StoredKey.embeddedBytesMax ? 1 : 0 }, { $0 >= KeyspaceThresholds().longStringBytes ? 1 : 0 }]
            case .list: packed
            case .stream:
                packed + [
                    { size in written { $0.append(variable: UInt64(nodeBytes + withSample(size) { entryBytes($0) })) } }
                ]
            case .set, .hash: packed + [{ $0 > KeyedLeaf.inlineBytesMax ? 1 : 0 }]
            case .sortedSet: packed + [{ $0 > OrderedTable.inlineMax ? 1 : 0 }]
            // It stores no items.
            case .filter: []
            // The document is one string.
            case .json:
                [
                    { document(withString: $0).encodedBytes - $0 }, { document(withString: $0).isBarePage ? 0 : 1 },
                    { size in written { $0.append(variable: UInt64(document(withString: size).encodedBytes)) } },
                ]
            }
        return changes(of: everywhere + own, from: 0, to: bytesMax - 1)
    }

    /// The numbers after which any of the encodings changes, ascending.
    private static func changes(of forms: [Form], from low: Int, to high: Int) -> [Int] {
        if low == high || forms.allSatisfy({ $0(low) == $0(high) }) { return [] }
        if low + 1 == high { return [low] }
        let middle = (low + high) / 2
        return changes(of: forms, from: low, to: middle) + changes(of: forms, from: middle, to: high)
    }

    /// The largest element sizes that fit a list chunk, for limits from -5 to 0 and above. The limit is checked twice: with the
    /// element's size before an insertion, and with its encoded size when a chunk is chosen.
    private static let chunkBytes: [[Int]] = (-5...0).map { limit in
        @Sendable func isExceeded(_ bytes: Int) -> Int {
            ListChunkLimit(limit).isExceeded(bytes: PackedList.frameBytes + bytes, count: 1) ? 1 : 0
        }
        let forms: [Form] = [{ isExceeded($0) }, { size in isExceeded(withSample(size) { entryBytes($0) }) }]
        return changes(of: forms, from: 0, to: bytesMax - 1)
    }

    private static func bytes(of type: ValueType, _ limits: CollectionLimits) -> [Int] {
        var own: [Int] =
            switch type {
            case .string, .json, .filter: []
            case .list: chunkBytes[min(max(limits.listSize, -5), 0) + 5]
            case .set: [limits.setValueBytes]
            case .sortedSet: [limits.sortedSetValueBytes]
            case .hash: [limits.hashValueBytes]
            case .stream: [limits.streamNodeBytes]
            }
        own.removeAll { $0 <= 0 || $0 >= bytesMax }
        return Set(own + fixedBytes[Int(type.rawValue)]).ordered()
    }

    // MARK: counts

    private static let fixedCounts = changes(
        of: [{ count in written { $0.append(variable: UInt64(count)) } }, { count in written { RDBWriter($0).length(count) } }],
        from: 0, to: countMax - 1)

    private static func counts(of type: ValueType, _ limits: CollectionLimits) -> [Int] {
        var own: [Int]
        switch type {
        case .string, .json, .filter: own = []
        case .list:
            // If chunks are limited by element count: one full chunk, and one full node of chunks.
            own = limits.listSize < 0 ? [] : [max(limits.listSize, 1), max(limits.listSize, 1) * CountedNode.childrenMax]
        case .set: own = [limits.setEntries, limits.setIntegers]
        case .sortedSet: own = [limits.sortedSetEntries]
        // The limits for fields, and for fields with TTLs.
        case .hash: own = [limits.hashEntries, CollectionLimits().sortedSetEntries]
        case .stream: own = [limits.streamNodeEntries, limits.streamNodeEntries * CountedNode.childrenMax]
        }
        own.removeAll { $0 <= 0 || $0 >= countMax }
        return Set(own + fixedCounts).ordered()
    }

    // MARK: integers

    /// The last integer of each encoding, ascending.
    package static let integers: [Int64] = {
        let forms: [@Sendable (Int64) -> Int] = [
            { PackedEntry.totalBytes(PackedElement(integer: $0)) }, { IntegerSet.width(of: $0) },
            { number in written { ValueEncoder.append(integer: number, $0) } },
            { number in written { RDBWriter($0).string(decimal: number) } },
        ]
        // Every encoding ends next to a power of two.
        var candidates: Set<Int64> = [-1]
        for bits in 0..<63 {
            let power = Int64(1) << Int64(bits)
            candidates.formUnion([power - 1, power, -power - 1, -power])
        }
        return candidates.filter { number in forms.contains { $0(number) != $0(number + 1) } }.ordered()
    }()
}
