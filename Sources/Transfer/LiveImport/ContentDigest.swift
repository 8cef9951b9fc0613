import Base
import Database
import Structures

/// A digest of what a DUMP payload contains. It doesn't depend on the encoding, so it is equal for Redis and Coracle.
///
/// It leaves out what Redis doesn't replicate exactly: the cached count of a HyperLogLog, and the times and counters of a stream's
/// consumer groups.
struct ContentDigest: Equatable {
    private var ordered: UInt64 = 0
    /// The sum of the digests of elements that have no order.
    private var unordered: UInt64 = 0

    private init() {}

    /// Nil if the payload can't be decoded.
    init?(payload: ByteView) {
        guard let (body, version) = DumpPayload.open(payload) else { return nil }
        let reader: RDBReader = RDBReader(body, expandedBytesMax: .max)
        // The reader owns the bytes of a decompressed string.
        defer { withExtendedLifetime(reader) {} }
        switch try? DumpPayload.value(reader, version: version, seed: 1, limits: CollectionLimits()) {
        case nil: return nil
        case .string(let bytes): add(string: bytes)
        case .collection(let collection): add(collection)
        }
    }

    private mutating func add(_ bytes: ByteView) { ordered = hash(bytes, seed: ordered &+ UInt64(bytes.count)) }
    private mutating func add(_ element: PackedElement) { element.withBytes { add($0) } }
    private mutating func add(_ id: StreamID) { id.withText { add($0) } }
    private mutating func add(_ number: UInt64) { withUnsafeBytes(of: number) { add(ByteView($0)) } }

    private mutating func addUnordered(_ body: (inout ContentDigest) -> Void) {
        var part: ContentDigest = ContentDigest()
        body(&part)
        unordered &+= part.ordered
    }

    private mutating func add(string bytes: ByteView) {
        if HyperLogLog.isValid(bytes) {
            var registers: [UInt8] = Array(repeating: 0, count: HyperLogLog.registers)
            if HyperLogLog.merge(bytes, into: &registers) {
                add(ByteView("hyperloglog"))
                return registers.withView { add($0) }
            }
        }
        add(ByteView("string"))
        add(bytes)
    }

    private mutating func add(_ collection: CollectionValue) {
        switch collection {
        case let list as ListValue:
            add(ByteView("list"))
            list.forEach { element in
                add(element)
                return true
            }
        case let set as SetValue:
            add(ByteView("set"))
            set.forEach { member in
                addUnordered { $0.add(member) }
                return true
            }
        case let set as SortedSetValue:
            add(ByteView("zset"))
            set.forEach { member, score in
                add(member)
                add(score == 0 ? 0 : score.bitPattern)
                return true
            }
        case let hash as HashValue:
            add(ByteView("hash"))
            hash.forEach { field, value in
                addUnordered { part in
                    part.add(field)
                    part.add(value)
                    part.add(UInt64(bitPattern: field.withBytes { hash.expiryTime(ofField: $0) } ?? -1))
                }
            }
        case let stream as StreamValue: add(stream: stream)
        default: unreachable("a decoded collection has a known type")
        }
    }

    private mutating func add(stream: StreamValue) {
        add(ByteView("stream"))
        add(stream.position.lastID)
        stream.entries.forEach { entry in
            add(entry.id)
            entry.forEachField { field, value in
                add(field)
                add(value)
            }
            return true
        }
        stream.forEachGroup { group in
            addUnordered { part in
                part.add(group.name)
                part.add(group.lastID)
                group.forEachPending { id, pending in
                    part.add(id)
                    part.add(group.consumerName(pending.consumer))
                    return true
                }
            }
        }
    }
}
