import Base
import Structures

// Streams: listpack nodes of entries, the stream's position, and its groups. Nodes are re-encoded element by element, so that
// they are canonical in memory. Counts, IDs and the owners of pending entries are cross-checked wherever the format repeats them.
extension RDBDecoder {
    func stream(_ type: RDBType) throws(RDBError) -> CollectionValue {
        let form = type.streamForm ?? 1
        let nodes = try reader.count(bytesEach: 2)
        var created: [StreamNode] = []
        // The stream takes over the nodes at the end; on an error they are released.
        var isDone = false
        defer { if !isDone { for node in created { node.page.release() } } }
        var position = StreamValue.Position()
        var last: StreamID?
        var alive: UInt64 = 0
        for _ in 0..<nodes {
            let key = try reader.string()
            guard key.count == 16 else { throw .invalidStream }
            let base = StreamID(bytes: key)
            var source = try StreamNodeReader(try reader.string(), base: base, after: last)
            // Redis may leave a node with only tombstones, which is dropped.
            guard let node = try source.node(requiresExactCounts: isFirstRelease) else { continue }
            created.append(node)
            last = node.lastID
            alive += UInt64(node.count)
        }
        // The stored length is redundant and may be wrong: XDEL in a Redis 5.0 release candidate did not update it, and servers
        // copy it from file to file.
        if try reader.number() != alive && isFirstRelease { throw .invalidStream }
        position.lastID = try id()
        if let last, last > position.lastID { throw .invalidStream }
        position.entriesAdded = alive
        if form > 1 {
            // The first ID is known from the entries.
            _ = try id()
            position.maxDeletedID = try id()
            position.entriesAdded = max(try reader.number(), isFirstRelease ? 0 : alive)
        }
        if let first = created.first { position.firstID = first.entry(at: first.firstAlive).id }
        let stream = StreamValue(position: position)
        for node in created { stream.add(node) }
        isDone = true
        let groups = try reader.count(bytesEach: 4)
        for _ in 0..<groups { try group(form, of: stream) }
        if form < 4 { return stream }
        if clusterVersion >= .streamsOfRedis88 { try producers(of: stream) } else { try reader.skipProducerDeduplicationState() }
        return stream
    }

    private func producers(of stream: StreamValue) throws(RDBError) {
        guard var summary = StreamProducers.Summary(seconds: try reader.number(), idsMax: try reader.number()) else {
            throw .invalidStream
        }
        stream.setProducerSummary(summary)
        for _ in 0..<(try reader.count(bytesEach: 2)) {
            let producer: [UInt8] = try reader.string().array
            for _ in 0..<(try reader.count(bytesEach: 3)) {
                let name: [UInt8] = try reader.string().array
                if max(producer.count, name.count) > StreamProducers.nameBytesMax { throw .longIdempotentID }
                if producer.isEmpty || name.isEmpty { throw .invalidStream }
                let id: StreamID = try id()
                producer.withView { producer in
                    name.withView { stream.remember(StreamProducers.Record(producer: producer, name: $0, id: id), seed: seed) }
                }
            }
        }
        summary.added = try reader.number()
        summary.duplicates = try reader.number()
        stream.setProducerSummary(summary)
    }

    private func id() throws(RDBError) -> StreamID {
        StreamID(milliseconds: try reader.number(), sequence: try reader.number())
    }

    private func group(_ form: Int, of stream: StreamValue) throws(RDBError) {
        let name = try reader.string().array
        let lastID = try id()
        // The oldest form does not store the entries-read count, so it is estimated, as in Redis.
        let stored: Int64? = form > 1 ? Int64(bitPattern: try reader.number()) : nil
        let entriesRead: Int64
        if isFirstRelease {
            entriesRead = stored ?? FirstReleaseRules.entriesAdded(upTo: lastID, in: stream) ?? -1
            if entriesRead < -1 { throw .invalidStream }
        } else {
            entriesRead = stored.map(stream.entriesRead) ?? stream.entriesAdded(upTo: lastID) ?? -1
        }
        let isNew = name.withView { stream.addGroup($0, lastID: lastID, entriesRead: entriesRead) }
        guard isNew, let edit = name.withView({ stream.edit($0) }) else { throw .duplicate }
        defer { stream.finish(edit) }
        try fill(edit.group, form)
    }

    /// A pending entry whose consumer has not been read yet.
    private struct Unowned {
        var id: StreamID
        var time: Int64
        var count: Int64
        var hasOwner = false
    }

    private func fill(_ group: StreamGroup, _ form: Int) throws(RDBError) {
        var pending: [Unowned] = []
        let count = try reader.count(bytesEach: 25)
        for _ in 0..<count {
            let id = StreamID(bytes: try reader.bytes(16))
            if let last = pending.last, id <= last.id { throw .invalidStream }
            let time = try reader.integer(Int64.self)
            guard let deliveries = Int64(exactly: try reader.number()) else { throw .invalidStream }
            pending.append(Unowned(id: id, time: time, count: deliveries))
        }
        var owned = 0
        let consumers = try reader.count(bytesEach: 10)
        for _ in 0..<consumers {
            let name = try reader.string()
            if group.consumer(named: name) != nil { throw .duplicate }
            let seen = try reader.integer(Int64.self)
            let active = form >= 3 ? try reader.integer(Int64.self) : seen
            let consumer = group.addConsumer(named: name, seenTime: seen, activeTime: active)
            let mine = try reader.count(bytesEach: 16)
            for _ in 0..<mine {
                let id = StreamID(bytes: try reader.bytes(16))
                guard let position = RDBDecoder.place(of: id, in: pending), !pending[position].hasOwner else {
                    throw .invalidStream
                }
                pending[position].hasOwner = true
                let found = pending[position]
                group.put(
                    id, StreamPending(consumer: consumer.number, deliveryTime: found.time, deliveryCount: found.count), old: nil)
                owned += 1
            }
        }
        // Pending entries that consumers released, so that others can claim them without waiting.
        let released = form >= 5 ? try reader.count(bytesEach: 16) : 0
        if owned + released != pending.count { throw .invalidStream }
        if released > 0 { try release(released, pending, in: group) }
    }

    /// Reads the IDs of pending entries without a consumer. Before cluster version 7 they get one with an empty name.
    private func release(_ count: Int, _ pending: [Unowned], in group: StreamGroup) throws(RDBError) {
        var consumer: StreamConsumer?
        if clusterVersion < .streamsOfRedis88 {
            consumer = group.consumer(named: .empty) ?? group.addConsumer(named: .empty, seenTime: 0, activeTime: -1)
        }
        for _ in 0..<count {
            let id = StreamID(bytes: try reader.bytes(16))
            guard let position = RDBDecoder.place(of: id, in: pending), !pending[position].hasOwner, group.pending(id) == nil
            else {
                throw .invalidStream
            }
            let found = pending[position]
            guard let consumer else {
                group.release(id, deliveryCount: found.count, old: nil)
                continue
            }
            group.put(
                id, StreamPending(consumer: consumer.number, deliveryTime: found.time, deliveryCount: found.count), old: nil)
        }
    }

    private static func place(of id: StreamID, in pending: [Unowned]) -> Int? {
        var low = 0
        var high = pending.count
        while low < high {
            let middle = (low + high) / 2
            if pending[middle].id < id { low = middle + 1 } else { high = middle }
        }
        return low < pending.count && pending[low].id == id ? low : nil
    }
}

/// Reads one stream node from its listpack: the counts of live entries, tombstones and shared fields, then the shared fields, 0,
/// and the entries as described in `StreamNode`.
struct StreamNodeReader {
    private var packed: ListpackReader
    private let base: StreamID
    private let previous: StreamID?
    private let elements = ByteBuffer(capacity: 256)

    init(_ view: ByteView, base: StreamID, after previous: StreamID?) throws(RDBError) {
        packed = try ListpackReader(view)
        self.base = base
        self.previous = previous
    }

    /// Reads the next element without copying it to `elements`.
    private mutating func next() throws(RDBError) -> PackedElement {
        if packed.remaining == 0 { throw .invalidStream }
        return packed.next()
    }

    private mutating func integer() throws(RDBError) -> Int64 {
        let element = try next()
        guard element.isInteger else { throw .invalidStream }
        return element.integer
    }

    /// Reads a count, which must not exceed the number of remaining elements.
    private mutating func count() throws(RDBError) -> Int {
        let value = try integer()
        guard value >= 0 && value <= Int64(packed.remaining) else { throw .invalidStream }
        return Int(value)
    }

    private func keep(_ element: PackedElement) { PackedEntry.append(element, to: elements) }

    /// Copies the next `count` elements to `elements`.
    private mutating func keep(_ count: Int) throws(RDBError) {
        for _ in 0..<count { keep(try next()) }
    }

    /// Reads the node; nil if it has only tombstones.
    mutating func node(requiresExactCounts: Bool = false) throws(RDBError) -> StreamNode? {
        let alive = try count()
        let dead = try count()
        let fields = try count()
        try keep(fields)
        if try integer() != 0 { throw .invalidStream }
        keep(PackedElement(integer: 0))
        let entriesOffset = elements.count
        var firstAlive: Int?
        var (seenAlive, seenDead) = (0, 0)
        var last = previous
        while packed.remaining > 0 {
            let offset = elements.count
            let (id, isDeleted) = try entry(sharedFields: fields)
            if id <= last ?? .zero || id < base { throw .invalidStream }
            last = id
            if isDeleted { seenDead += 1 } else { seenAlive += 1 }
            if !isDeleted && firstAlive == nil { firstAlive = offset }
        }
        if seenAlive + seenDead != alive + dead || requiresExactCounts && seenAlive != alive { throw .invalidStream }
        guard let firstAlive else { return nil }
        return StreamNode(
            base: base, fieldCount: fields, elements: elements.view, entriesOffset: entriesOffset, firstAlive: firstAlive,
            count: seenAlive, deadCount: seenDead)
    }

    private mutating func entry(sharedFields: Int) throws(RDBError) -> (id: StreamID, isDeleted: Bool) {
        let flags = try integer()
        guard flags >= 0 && flags <= 3 else { throw .invalidStream }
        keep(PackedElement(integer: flags))
        let milliseconds = try integer()
        let sequence = try integer()
        keep(PackedElement(integer: milliseconds))
        keep(PackedElement(integer: sequence))
        let id = StreamID(
            milliseconds: base.milliseconds &+ UInt64(bitPattern: milliseconds),
            sequence: base.sequence &+ UInt64(bitPattern: sequence))
        let elements: Int
        if UInt8(flags) & StreamEntry.sharesFieldsFlag != 0 {
            if sharedFields > packed.remaining { throw .invalidStream }
            try keep(sharedFields)
            elements = sharedFields + 3
        } else {
            let fields = try count()
            keep(PackedElement(integer: Int64(fields)))
            try keep(2 * fields)
            elements = 2 * fields + 4
        }
        if try integer() != Int64(elements) { throw .invalidStream }
        keep(PackedElement(integer: Int64(elements)))
        return (id, UInt8(flags) & StreamEntry.deletedFlag != 0)
    }
}
