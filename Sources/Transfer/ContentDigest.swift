import Base
import Database
import Structures

/// The definition of equal values: a digest of the content that doesn't depend on the encoding, so it is equal for Redis and Coracle.
///
/// It leaves out how a stream's entries are split into nodes, and when its consumers were last seen, which RDB version 10 stores only in
/// part. Each server expires a stream's idempotent ids by itself, so it leaves those out too.
struct ContentDigest {
    /// How one value was made from the other.
    enum Copy {
        /// By repeating commands. Redis doesn't replicate the cached count of a HyperLogLog exactly, or a stream's counters, consumers and
        /// delivery times.
        case replicated
        /// By DUMP and RESTORE. Hash fields that expire by the horizon count as missing. Without one, their TTLs are ignored.
        case restored(horizon: Int64?)
    }

    private var ordered: Digest = Digest()
    /// The sum of the digests of elements that have no order.
    private var unordered: Digest = Digest()
    /// Whether it is a hash whose fields all count as missing.
    private(set) var isAbsent: Bool = false

    /// A stream's IDMP-DURATION and IDMP-MAXSIZE, unless it has no state for producers. They are not part of `value`, because a server
    /// gives such a stream its own defaults.
    private(set) var producerSettings: [Int]?

    private init() {}

    /// Nil if the DUMP payload can't be decoded, and for a JSON document, which `JSONComparison` compares.
    init?(payload: ByteView, _ copy: Copy) {
        guard !JSONComparison.isDocument(payload), let (body, version) = DumpPayload.open(payload) else { return nil }
        let reader: RDBReader = RDBReader(body, expandedBytesMax: .max)
        // The reader owns the bytes of a decompressed string.
        defer { withExtendedLifetime(reader) {} }
        switch try? DumpPayload.value(reader, version: version, seed: 1, limits: CollectionLimits()) {
        case nil: return nil
        case .string(let bytes): add(string: bytes, copy)
        case .collection(let collection): add(collection, copy)
        }
    }

    var value: Digest {
        var total: Digest = ordered
        total.append(unordered)
        return total
    }

    private mutating func add(_ bytes: ByteView) { ordered.append(Digest(bytes, seed: 1)) }
    private mutating func add(_ element: PackedElement) { element.withBytes { add($0) } }
    private mutating func add(_ id: StreamID) { id.withText { add($0) } }
    private mutating func add(_ number: UInt64) { ordered.append(number) }

    private mutating func addUnordered(_ body: (inout ContentDigest) -> Void) {
        var part: ContentDigest = ContentDigest()
        body(&part)
        unordered.add(part.value)
    }

    private mutating func add(string bytes: ByteView, _ copy: Copy) {
        if case .replicated = copy, HyperLogLog.isValid(bytes) {
            var registers: [UInt8] = Array(repeating: 0, count: HyperLogLog.registers)
            if HyperLogLog.merge(bytes, into: &registers) {
                add(ByteView("hyperloglog"))
                return registers.withView { add($0) }
            }
        }
        add(ByteView("string"))
        add(bytes)
    }

    private mutating func add(_ collection: CollectionValue, _ copy: Copy) {
        add(ByteView(collection.valueType.name))
        switch collection.typed {
        case .list(let list):
            list.forEach { element in
                add(element)
                return true
            }
        case .set(let set):
            set.forEach { member in
                addUnordered { $0.add(member) }
                return true
            }
        case .sortedSet(let set):
            set.forEach { member, score in
                add(member)
                // Some encodings turn -0 into 0.
                add(score == 0 ? 0 : score.bitPattern)
                return true
            }
        case .hash(let hash): add(hash: hash, copy)
        case .stream(let stream):
            if case .restored = copy { addCounters(of: stream) }
            add(stream: stream)
        case .json: unreachable("a document has no content digest")
        case .filter(let filter): add(filter: filter)
        }
    }

    /// It leaves out a layer's bits per item, which are not used, and whose last digit depends on the server's C library.
    private mutating func add(filter: FilterValue) {
        add(filter.header.options)
        add(UInt64(filter.header.expansion))
        for layer in filter.header.layers {
            for number in [layer.capacity, layer.hashCount, layer.byteCount, layer.itemCount] { add(UInt64(number)) }
            add(layer.errorRate.bitPattern)
        }
        let chunk: ByteBuffer = ByteBuffer()
        for offset in stride(from: 0, to: filter.byteCount, by: Digest.chunkBytes) {
            add(filter.appendBytes(at: offset, to: chunk))
            chunk.truncate(to: 0)
        }
    }

    private mutating func add(hash: HashValue, _ copy: Copy) {
        let horizon: Int64? = if case .restored(let horizon) = copy { horizon } else { Int64.min }
        isAbsent = true
        hash.forEach { field, value in
            let expiryTime: Int64? = horizon == nil ? nil : field.withBytes { hash.expiryTime(ofField: $0) }
            if let expiryTime, let horizon, expiryTime <= horizon { return }
            isAbsent = false
            addUnordered { part in
                part.add(field)
                part.add(value)
                part.add(UInt64(bitPattern: expiryTime ?? -1))
            }
        }
    }

    private mutating func add(stream: StreamValue) {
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
                    part.add(pending.isReleased ? 1 : 0)
                    return true
                }
            }
        }
    }

    private mutating func addCounters(of stream: StreamValue) {
        producerSettings = stream.producers.map { [$0.summary.seconds, $0.summary.idsMax] }
        add(stream.position.maxDeletedID)
        add(stream.position.entriesAdded)
        stream.forEachGroup { group in
            add(UInt64(bitPattern: group.entriesRead))
            add(UInt64(group.consumerCount))
            group.forEachConsumer { name, _ in add(name) }
            group.forEachPending { _, pending in
                add(UInt64(bitPattern: pending.shownTime))
                add(UInt64(bitPattern: pending.deliveryCount))
                return true
            }
        }
    }
}
