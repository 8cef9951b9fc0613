import Base

/// The idempotent ids that the producers of a stream have used recently, each with the entry that it added (XADD IDMP).
///
/// An id expires when its entry is `Summary.seconds` old, judging by the entry's ID. Readers then pass over it, and later
/// writes remove it. The three trees have the same records, and a copy shares their pages.
@usableFromInline package final class StreamProducers {
    /// The settings and counters.
    @usableFromInline package struct Summary: Equatable, Sendable {
        package static let secondsRange: ClosedRange<Int64> = 1...86_400
        package static let idsRange: ClosedRange<Int64> = 1...10_000

        /// IDMP-DURATION.
        package var seconds: Int = 100
        /// IDMP-MAXSIZE: the most ids of one producer.
        package var idsMax: Int = 100
        package var added: UInt64 = 0
        package var duplicates: UInt64 = 0

        package init() {}

        /// Nil if a setting is out of range.
        package init?(seconds: UInt64, idsMax: UInt64, added: UInt64 = 0, duplicates: UInt64 = 0) {
            self.seconds = Int(clamping: seconds)
            self.idsMax = Int(clamping: idsMax)
            self.added = added
            self.duplicates = duplicates
            if !Summary.secondsRange.contains(Int64(self.seconds)) || !Summary.idsRange.contains(Int64(self.idsMax)) {
                return nil
            }
        }

        /// The stored form.
        package var numbers: [UInt64] { [UInt64(seconds), UInt64(idsMax), added, duplicates] }

        /// The ids of entries from this time on have not expired.
        package func oldestTime(now: Int64) -> UInt64 { UInt64(max(now - Int64(seconds) * 1000 + 1, 0)) }
    }

    /// The bytes are valid until the next change.
    @usableFromInline package struct Record {
        package let producer: ByteView
        package let name: ByteView
        package let id: StreamID

        package init(producer: ByteView, name: ByteView, id: StreamID) {
            self.producer = producer
            self.name = name
            self.id = id
        }

        package var isValid: Bool { max(producer.count, name.count) <= StreamProducers.nameBytesMax }
    }

    /// The longest producer, and the longest idempotent id.
    package static let nameBytesMax: Int = 4096

    package var summary: Summary
    /// The number of producers with a record, expired or not.
    package private(set) var producerCount: Int = 0
    private var nameBytes: Int = 0
    /// The cluster's seed for `byName`, so that a client can't choose ids that collide. The first record brings it.
    private var seed: UInt64 = 0
    // A member is `UInt16 length | producer | 0 | entry ID | name` in all three trees.
    /// By a hash of producer and name.
    private var byName: KeyedTree
    /// By a hash of the producer, so that each producer's records are adjacent, oldest first.
    private var byProducer: KeyedTree
    /// By the entry's time.
    private var byAge: KeyedTree

    package init(_ summary: Summary) {
        self.summary = summary
        byName = KeyedTree(hasValues: false)
        byProducer = KeyedTree(hasValues: false)
        byAge = KeyedTree(hasValues: false)
    }

    init(copying other: StreamProducers) {
        summary = other.summary
        producerCount = other.producerCount
        nameBytes = other.nameBytes
        seed = other.seed
        byName = other.byName
        byProducer = other.byProducer
        byAge = other.byAge
        for tree in [byName, byProducer, byAge] { tree.root.retain() }
    }

    deinit { for tree in [byName, byProducer, byAge] { tree.root.release() } }

    /// The number of records, expired or not.
    package var count: Int { byAge.count }

    /// Whether a stream without this state is the same.
    package var isBlank: Bool { count == 0 && summary == Summary() }

    /// An estimate of the memory, which depends only on the content.
    package var bytes: Int { StreamProducers.emptyBytes + 3 * (nameBytes + count * 48) }

    package static let emptyBytes: Int = 512

    func sharesContent(with other: StreamProducers) -> Bool { summary == other.summary && byAge.root.isSame(other.byAge.root) }

    func discard(budget: inout Int) -> Bool {
        CountedTree.discard(&byName.tree.root, budget: &budget) && CountedTree.discard(&byProducer.tree.root, budget: &budget)
            && CountedTree.discard(&byAge.tree.root, budget: &budget)
    }

    // MARK: members

    /// The seed is fixed, because this order is that of DUMP. `byProducer` is searched by whole members, so collisions cost nothing.
    private static func position(_ producer: ByteView) -> UInt64 { hash(producer, seed: 0) }
    private func position(_ producer: ByteView, _ name: ByteView) -> UInt64 { hash(name, seed: hash(producer, seed: seed)) }

    /// Where `forEach(fromPosition:_:)` has a record.
    package func position(of record: Record) -> UInt64 { position(record.producer, record.name) }

    /// What all members of a producer begin with, or with `mark` 1 the first bytes after them.
    private static func prefix(_ producer: ByteView, mark: UInt8 = 0) -> [UInt8] {
        var bytes: [UInt8] = [UInt8(truncatingIfNeeded: producer.count), UInt8(producer.count >> 8)]
        bytes.append(contentsOf: producer.rawBuffer)
        bytes.append(mark)
        return bytes
    }

    private static func member(_ record: Record) -> [UInt8] {
        var bytes: [UInt8] = prefix(record.producer)
        record.id.withBytes { bytes.append(contentsOf: $0.rawBuffer) }
        bytes.append(contentsOf: record.name.rawBuffer)
        return bytes
    }

    private static func record(_ member: ByteView) -> Record {
        let count: Int = Int(member.integer(at: 0, as: UInt16.self))
        return Record(
            producer: member.slice(2, count), name: member.dropFirst(count + 19), id: StreamID(bytes: member.slice(count + 3, 16))
        )
    }

    private static func record(at rank: Int, in tree: KeyedTree) -> Record {
        let (leaf, index): (KeyedLeaf, Int) = tree.entry(at: rank)
        return record(leaf.member(index))
    }

    /// The ranks of a producer's records in `byProducer`.
    private func ranks(of producer: ByteView) -> Range<Int> {
        func rank(mark: UInt8) -> Int {
            StreamProducers.prefix(producer, mark: mark).withView {
                byProducer.rank(of: StreamProducers.position(producer), $0).rank
            }
        }
        return rank(mark: 0)..<rank(mark: 1)
    }

    // MARK: reading

    /// The record of an id, even if it has expired.
    package func find(producer: ByteView, name: ByteView) -> Record? {
        let position: UInt64 = self.position(producer, name)
        var found: Record?
        byName.forEach(fromKey: position) { leaf, index in
            if leaf.key(index) != position { return false }
            let record: Record = StreamProducers.record(leaf.member(index))
            if record.producer.equals(producer) && record.name.equals(name) { found = record }
            return found == nil
        }
        return found
    }

    /// The record with the oldest entry.
    var oldest: Record? { count == 0 ? nil : StreamProducers.record(at: 0, in: byAge) }

    /// The oldest record of a producer that has too many.
    func excess(of producer: ByteView) -> Record? {
        let ranks: Range<Int> = ranks(of: producer)
        return ranks.count > summary.idsMax ? StreamProducers.record(at: ranks.lowerBound, in: byProducer) : nil
    }

    /// How many producers and ids have not expired.
    package func tracked(now: Int64) -> (producers: Int, ids: Int) {
        let oldest: UInt64 = summary.oldestTime(now: now)
        let expired: Int = byAge.countBelow(oldest)
        // It visits the expired records or the others, whichever are fewer, and counts a producer at its newest record.
        let visitsExpired: Bool = expired <= count / 2
        var visited: Int = 0
        byAge.forEach(from: visitsExpired ? 0 : expired, limit: visitsExpired ? expired : .max) { leaf, index in
            let record: Record = StreamProducers.record(leaf.member(index))
            let newest: Record = StreamProducers.record(at: ranks(of: record.producer).upperBound - 1, in: byProducer)
            if newest.name.equals(record.name) { visited += 1 }
            return true
        }
        return (visitsExpired ? producerCount - visited : visited, count - expired)
    }

    /// Calls `body` with the records from a rank on, until it returns false. Those of a producer are adjacent, oldest first.
    package func forEach(from rank: Int = 0, _ body: (Record) -> Bool) {
        byProducer.forEach(from: rank) { leaf, index in body(StreamProducers.record(leaf.member(index))) }
    }

    /// The same in an order that changes of other records don't affect.
    package func forEach(fromPosition position: UInt64, _ body: (Record) -> Bool) {
        byName.forEach(fromKey: position) { leaf, index in body(StreamProducers.record(leaf.member(index))) }
    }

    /// The number of a producer's records.
    package func count(of producer: ByteView) -> Int { ranks(of: producer).count }

    // MARK: changing

    /// Adds a record whose id is new. Its bytes must not be those of a stored record.
    package func insert(_ record: Record, seed: UInt64) {
        if count == 0 { self.seed = seed }
        check(record.isValid, "the names of an idempotent id are within their limit")
        if ranks(of: record.producer).isEmpty { producerCount += 1 }
        nameBytes += record.producer.count + record.name.count
        StreamProducers.member(record).withView { (member: ByteView) in
            _ = byName.put(position(of: record), KeyedElement(member))
            _ = byProducer.put(StreamProducers.position(record.producer), KeyedElement(member))
            let put: KeyedTree.Put = byAge.put(record.id.milliseconds, KeyedElement(member))
            check(put == .inserted, "an idempotent id is stored once")
        }
    }

    func remove(_ stored: Record) {
        StreamProducers.member(stored).withView { (member: ByteView) in
            let record: Record = StreamProducers.record(member)
            let isRemoved: Bool =
                byName.remove(position(of: record), member)
                && byProducer.remove(StreamProducers.position(record.producer), member)
                && byAge.remove(record.id.milliseconds, member)
            check(isRemoved, "an idempotent id is in all three trees")
            nameBytes -= record.producer.count + record.name.count
            if ranks(of: record.producer).isEmpty { producerCount -= 1 }
        }
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        for tree in [byName, byProducer, byAge] { tree._checkInvariants() }
        check(byName.count == count && byProducer.count == count, "an idempotent id is in all three trees")
        var (producers, bytes, ids): (Int, Int, Int) = (0, 0, 0)
        var last: ByteView?
        forEach { record in
            check(find(producer: record.producer, name: record.name)?.id == record.id, "an idempotent id has one entry")
            ids = last?.equals(record.producer) == true ? ids + 1 : 1
            if ids == 1 { producers += 1 }
            check(ids <= summary.idsMax, "a producer has at most IDMP-MAXSIZE ids")
            last = record.producer
            bytes += record.producer.count + record.name.count
            return true
        }
        check(producers == producerCount && bytes == nameBytes, "the producers' counters match their records")
    }
}
