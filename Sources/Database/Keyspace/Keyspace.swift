import Base

/// One of the numbered databases: keys, values and deadlines.
///
/// Extendible hashing (Fagin et al., 1979): a directory, indexed by the first bits of a key's hash, of references to subtables. A full
/// subtable splits alone; the directory doubles by copying references. So the table grows and shrinks by steps, and
/// no step touches more than one subtable's entries.
///
/// Everything that commands can observe depends on the content and the seed alone, never on the layout: nodes with different
/// histories (one of them restored from a state file) give the same answers.
///
/// The keyspace knows no clock: whether a key is expired is the caller's question (`Execution`).
package final class Keyspace {
    /// The hash's seed; part of the replicated state, the same for all databases of a group.
    package let seed: UInt64
    /// Keys, those that are expired but not yet removed included.
    package internal(set) var count = 0
    /// Bytes of entries and collections as the allocator counts them, tables apart.
    var entryBytes = 0
    /// Deadlines, soonest first.
    var heap = ExpiryHeap()
    /// Hashes that have fields with deadlines, by their soonest one; nil until there is the first.
    var fieldDeadlines: SortedSetValue?
    /// `1 << directoryDepth` words: a subtable's address, its depth in the upper 16 bits.
    var directory: UnsafeMutablePointer<UInt64>
    /// Bits of the hash that index the directory.
    var directoryDepth = 0
    /// Subtables of each depth.
    var subtablesOfDepth = [Int](repeating: 0, count: 49)
    /// Where what is dropped goes to be freed in steps.
    let graveyard: Graveyard
    /// Which small collections the command at work has opened.
    let open: OpenValues
    /// The records of the group's state that are open.
    let records: OpenRecords
    /// Counts writes under an LFU policy.
    let usage: KeyUsage
    /// Its number among the keyspaces of the group, which stays when databases are swapped.
    let identity: Int
    /// An entry with this version or an older one may still be needed by an open record; 0 where none is open.
    var recordedVersion: UInt64 = 0

    /// Deepest directory that is allowed: 2^40 subtables are more than any memory holds.
    static let depthMax = 40

    /// An empty database.
    init(seed: UInt64, identity: Int, graveyard: Graveyard, open: OpenValues, records: OpenRecords, usage: KeyUsage) {
        self.usage = usage
        self.open = open
        self.identity = identity
        self.records = records
        self.seed = seed
        self.graveyard = graveyard
        directory = .allocate(capacity: 1)
        directory[0] = Keyspace.word(Subtable.allocate(depth: 0), depth: 0)
        subtablesOfDepth[0] = 1
    }

    deinit {
        forEachSubtable { subtable in
            subtable.forEachEntry { Graveyard.free($0) }
            subtable.pointer.deallocate()
        }
        directory.deallocate()
    }

    static func word(_ subtable: Subtable, depth: Int) -> UInt64 {
        UInt64(UInt(bitPattern: subtable.pointer)) | UInt64(depth) << 48
    }

    static func subtable(_ word: UInt64) -> Subtable {
        guard let pointer = UnsafeMutableRawPointer(bitPattern: UInt(word & 0xFFFF_FFFF_FFFF)) else {
            unreachable("every place of the directory has a subtable")
        }
        return Subtable(pointer: pointer)
    }

    /// Where a hash leads: the subtable and the tag in it.
    struct Location {
        var subtable: Subtable
        var tag: UInt64
    }

    @inline(__always)
    func locate(_ hash: UInt64) -> Location {
        let word = directory[directoryDepth == 0 ? 0 : Int(hash >> UInt64(64 - directoryDepth))]
        return Location(subtable: Keyspace.subtable(word), tag: Subtable.tag(hash, depth: Int(word >> 48)))
    }

    @inline(__always)
    func hashOf(_ key: ByteView) -> UInt64 { hash(key, seed: seed) }

    // MARK: reading

    /// The entry of `key`, whether it is expired or not.
    @inline(__always)
    package func find(_ key: ByteView) -> StoredKey? {
        let location = locate(hashOf(key))
        let slot = location.subtable.find(key, tag: location.tag)
        return slot < 0 ? nil : location.subtable.entry(at: slot)
    }

    /// Keys with a deadline.
    package var expiringCount: Int { heap.count }

    /// The soonest deadline of all keys and fields, in milliseconds since 1970.
    package var nextDeadline: Int64? {
        let key = heap.first?.deadline
        guard let field = nextFieldDeadline else { return key }
        return key.map { min($0, field) } ?? field
    }

    /// Average time to live in milliseconds at `now`, of the keys that have a deadline.
    package func averageTTL(nowMilliseconds now: Int64) -> Int64 {
        if heap.count == 0 { return 0 }
        return max(0, (heap.deadlineSum &- now &* Int64(heap.count)) / Int64(heap.count))
    }

    /// Bytes of memory, tables included. An estimate that follows what is really allocated.
    package var memoryBytes: Int {
        entryBytes + tableBytes + heap.memoryBytes + (fieldDeadlines?.memoryBytes ?? 0)
    }

    /// Bytes of the table alone.
    package var tableBytes: Int {
        var subtables = 0
        for count in subtablesOfDepth { subtables += count }
        return subtables * StoredKey.allocatedBytes(Subtable.byteCount) + (8 << directoryDepth)
    }

    /// Calls `body` with every subtable once, in order of the hash.
    func forEachSubtable(_ body: (Subtable) -> Void) {
        var index = 0
        while index < 1 << directoryDepth {
            let word = directory[index]
            body(Keyspace.subtable(word))
            index += 1 << (directoryDepth - Int(word >> 48))
        }
    }
}
