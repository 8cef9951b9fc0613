import Base
import RESP

/// A stream: entries in the order of their IDs, and consumer groups that read them.
///
/// Serialization reads a stream in order with `forEachNode`, `forEachGroup` and the functions of `StreamGroup`. Loading rebuilds
/// it with `init(position:)`, `add(_:)` and `addGroup`.
@usableFromInline package final class StreamValue: ValueObject, CollectionValue {
    /// A stream's metadata besides its entries.
    package struct Position: Equatable, Sendable {
        /// The first existing entry; 0-0 if there is none.
        package var firstID = StreamID.zero
        /// The last ID that was given to an entry.
        package var lastID = StreamID.zero
        /// The greatest ID that XDEL removed.
        package var maxDeletedID = StreamID.zero
        /// The number of entries ever added.
        package var entriesAdded: UInt64 = 0

        package init() {}
    }

    @usableFromInline package private(set) var entries: StreamTree
    @usableFromInline package private(set) var groups: StreamGroupTree
    package private(set) var position = Position()
    /// Nil while the stream has the default settings and has never had an idempotent id.
    package internal(set) var producers: StreamProducers?
    /// The change counter when the groups last changed, for open views. Group changes don't update the key's version. Not
    /// replicated.
    package var metadataVersion: UInt64 = 0
    /// The number of the savepoint that has a copy of it. Not replicated.
    package var savepointNumber: UInt64 = 0
    /// The RDB version under which its keyspace has counted it; 0 for none. Not replicated.
    package var countedRDBVersion: UInt16 = 0

    /// An empty stream.
    package init() {
        entries = StreamTree()
        groups = StreamGroupTree()
        super.init(.stream, page: .none)
    }

    /// An empty stream with the given position, for loading.
    package init(position: Position) {
        entries = StreamTree()
        groups = StreamGroupTree()
        self.position = position
        super.init(.stream, page: .none)
    }

    private init(copying other: StreamValue) {
        entries = other.entries.shared()
        groups = other.groups.shared()
        position = other.position
        producers = other.producers.map { StreamProducers(copying: $0) }
        super.init(.stream, page: .none)
    }

    /// Wraps a removed group in a value, so that it can be freed lazily.
    private init(remains group: StreamGroup) {
        entries = StreamTree()
        groups = StreamGroupTree(group)
        super.init(.stream, page: .none)
    }

    deinit {
        entries.release()
        groups.release()
    }

    package static var type: ValueType { .stream }

    /// Number of entries.
    package var count: Int { entries.count }

    package var staysEmpty: Bool { true }

    package var isBarePage: Bool { false }

    package var elementsToFree: Int { entries.count + groups.elements + groups.count + (producers?.count ?? 0) }

    package var memoryBytes: Int { 160 + entries.bytes + entries.nodeCount * 28 + groups.bytes + (producers?.bytes ?? 0) }

    package var encodingName: StaticString { "stream" }

    package func copy() -> CollectionValue { StreamValue(copying: self) }

    package func discard(budget: inout Int) -> Bool {
        entries.discard(budget: &budget) && groups.discard(budget: &budget) && (producers?.discard(budget: &budget) ?? true)
    }

    /// The digest covers node boundaries and tombstones, because approximate trimming depends on them.
    package func digest(seed: UInt64) -> Digest {
        var total = positionDigest
        entries.forEachNode { total.append($0, elements: Digest($0.elements, seed: seed)) }
        groups.forEach { total.append($0.digest(seed: seed)) }
        guard let producers else { return total }
        total.append(producers.summary)
        producers.forEach { record in
            total.append(record, seed: seed)
            return true
        }
        return total
    }

    /// The first part of the digest, which covers the position.
    package var positionDigest: Digest {
        var digest = Digest()
        for id in [position.firstID, position.lastID, position.maxDeletedID] {
            digest.append(id.milliseconds)
            digest.append(id.sequence)
        }
        digest.append(position.entriesAdded)
        return digest
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        guard let other = other as? StreamValue else { return false }
        if let mine = producers, let theirs = other.producers {
            if !mine.sharesContent(with: theirs) { return false }
        } else if producers !== other.producers {
            return false
        }
        return entries.tree.root.isSame(other.entries.tree.root) && groups.isSame(as: other.groups) && position == other.position
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        entries.movePages(by: mover, ranks: ranks)
    }

    // MARK: Entries

    /// Appends an entry whose fields and values are the arguments from `first` on. `id` must be greater than the last ID.
    @inline(__always)
    package func append(_ id: StreamID, _ arguments: Arguments.Views, from first: Int, limits: CollectionLimits) {
        check(id > position.lastID, "IDs grow")
        entries.append(id, arguments, from: first, limits: limits)
        journal?.appended(id, arguments, from: first, to: entries)
        position.entriesAdded &+= 1
        position.lastID = id
        if count == 1 { position.firstID = id }
    }

    /// Undoes the latest `append`, which followed this position. Does nothing if there was none.
    package func undoAppend(to earlier: Position) {
        if position.lastID == earlier.lastID { return }
        exchange(&journal, with: nil)?.giveUp()
        entries.removeLast()
        position = earlier
    }

    /// Removes an entry; false if it does not exist.
    package func remove(_ id: StreamID) -> Bool {
        if !removeEntry(id) { return false }
        position.maxDeletedID = max(position.maxDeletedID, id)
        if id == position.firstID || count == 0 { position.firstID = entries.firstID ?? .zero }
        return true
    }

    private func removeEntry(_ id: StreamID) -> Bool {
        if !entries.remove(id) { return false }
        journal?.removed(id, from: entries)
        return true
    }

    /// Removes entries from the front; see `StreamTree.trim`.
    package func trim(_ goal: StreamTree.TrimGoal, isApproximate: Bool, limit: Int) -> Int {
        let removed = entries.trim(goal, isApproximate: isApproximate, limit: limit)
        if removed > 0 { position.firstID = entries.firstID ?? .zero }
        if removed > 0 { journal?.trimmed(removed, from: entries) }
        return removed
    }

    /// Lets a trim with a small limit get past a few entries that stay unacknowledged.
    private static let keptEntriesFloor: Int = 1000

    /// Trims entry by entry, up to `last`, and keeps the entries that `allows` rejects. Returns the number of removed entries.
    ///
    /// - Parameter limit: the maximum number of entries to remove; 0 for no limit. Trimming stops at a node that exceeds it,
    ///   and once it has kept as many entries, or `keptEntriesFloor` if that is more.
    package func trim(_ goal: StreamTree.TrimGoal, through last: StreamID, limit: Int, allows: (StreamID) -> Bool) -> Int {
        var (removed, skipped) = (0, 0)
        let skippedMax: Int = limit > 0 ? max(limit, StreamValue.keptEntriesFloor) : .max
        nodes: while skipped < count {
            let ids: [StreamID] = entries.idsOfNode(containingRank: skipped)
            if limit > 0 && removed + ids.count > limit { break }
            for id in ids {
                if id > last || skipped == skippedMax { break nodes }
                switch goal {
                case .count(let kept): if count <= kept { break nodes }
                case .from(let first): if id >= first { break nodes }
                }
                if allows(id) && removeEntry(id) { removed += 1 } else { skipped += 1 }
            }
        }
        if removed > 0 { findFirst() }
        return removed
    }

    /// Sets the position (XSETID).
    package func setPosition(lastID: StreamID, entriesAdded: UInt64?, maxDeletedID: StreamID?) {
        if lastID < position.lastID { groups.dropClaimIndexes(after: lastID) }
        position.lastID = lastID
        if let entriesAdded { position.entriesAdded = entriesAdded }
        if let maxDeletedID { position.maxDeletedID = maxDeletedID }
    }

    // MARK: Groups

    /// Looks up a group by name for reading.
    package func group(_ name: ByteView) -> StreamGroup? { groups.find(name) }

    /// Opens the group `name` for changing, until `finish`; nil if it does not exist.
    @inline(__always)
    package func edit(_ name: ByteView) -> StreamGroupTree.Edit? {
        guard var edit = groups.edit(name) else { return nil }
        if let journal, journal.select(edit.group) { edit.group.journal = journal }
        return edit
    }

    /// Completes the change that `edit` began.
    @inline(__always)
    package func finish(_ edit: StreamGroupTree.Edit) {
        groups.finish(edit)
        journal?.select(edit.group)
    }

    /// Removes an entry from a group's pending entries; false if it is not pending there.
    package func acknowledge(_ id: StreamID, inGroup name: ByteView) -> Bool {
        guard let pending = group(name)?.pending(id), let edit = edit(name) else { return false }
        edit.group.removePending(id, pending)
        finish(edit)
        return true
    }

    /// Adds a group; false if the name is taken.
    @discardableResult
    package func addGroup(_ name: ByteView, lastID: StreamID, entriesRead: Int64) -> Bool {
        if groups.find(name) != nil { return false }
        let group: StreamGroup = StreamGroup(name: name, lastID: lastID, entriesRead: entriesRead)
        groups.insert(group)
        journal?.select(group)
        return true
    }

    /// Removes a group; returns a value to be freed, nil if there was no such group.
    package func removeGroup(_ name: ByteView) -> StreamValue? {
        guard let group = groups.remove(name) else { return nil }
        journal?.removed(group: name)
        return StreamValue(remains: group)
    }

    /// Whether XDEL removed `id` or a later entry, which makes counting from there unreliable.
    func hasTombstone(from id: StreamID) -> Bool {
        count > 0 && position.maxDeletedID != .zero && id <= position.maxDeletedID
    }

    /// Whether XDEL has removed nothing at or after the first existing entry.
    private var isDense: Bool { position.maxDeletedID == .zero || position.maxDeletedID < position.firstID }

    /// The number of entries ever added up to and including `id`; nil if it can't be determined.
    package func entriesAdded(upTo id: StreamID) -> Int64? {
        let added = Int64(bitPattern: position.entriesAdded)
        if added == 0 { return 0 }
        if count == 0 && id <= position.lastID { return added }
        if id != .zero && id < position.maxDeletedID { return nil }
        if id == position.lastID { return added }
        if id > position.lastID || !isDense { return nil }
        if id < position.firstID { return added &- Int64(count) }
        return id == position.firstID ? added &- Int64(count) &+ 1 : nil
    }

    /// Caps a group's claimed entries-read count (-1 for unknown) at the number of entries ever added.
    package func entriesRead(_ claimed: Int64) -> Int64 { min(claimed, Int64(clamping: position.entriesAdded)) }

    /// Caps every group's entries-read count at `added`. Other servers reject a stream with a larger count.
    package func limitEntriesRead(_ added: Int64) {
        var names: [[UInt8]] = []
        forEachGroup { if $0.entriesRead > added { names.append($0.name.array) } }
        for name in names {
            name.withView { name in
                guard let edit = edit(name) else { unreachable("a group that was found still exists") }
                edit.group.entriesRead = added
                finish(edit)
            }
        }
    }

    /// The number of entries that a group has yet to read; nil if it can't be determined. Computed as in Redis 7.2.7 and later.
    package func lag(of group: StreamGroup) -> Int64? {
        let added = Int64(bitPattern: position.entriesAdded)
        if added == 0 || count == 0 { return 0 }
        // The group is positioned before all existing entries, so its entries-read count is irrelevant.
        if group.lastID < position.firstID && isDense { return Int64(count) }
        // Earlier releases let a client set a count above the entries ever added. Such a count is ignored.
        if group.entriesRead != -1, group.entriesRead <= added, !hasTombstone(from: group.lastID) {
            return added &- group.entriesRead
        }
        return entriesAdded(upTo: group.lastID).map { added &- $0 }
    }

    /// Advances a group to `id`, the next entry after its last delivered one.
    package func advance(_ group: StreamGroup, to id: StreamID) {
        if group.entriesRead != -1 && group.lastID >= position.firstID && !hasTombstone(from: group.lastID) {
            group.entriesRead &+= 1
        } else if position.entriesAdded != 0 {
            group.entriesRead = entriesAdded(upTo: id) ?? -1
        }
        group.lastID = id
    }

    // MARK: Serialization

    /// Calls `body` with every node of entries, in order.
    @inlinable package func forEachNode(_ body: (StreamNode) -> Void) { entries.forEachNode(body) }

    /// Calls `body` with every group in the order of their names.
    @inlinable package func forEachGroup(_ body: (StreamGroup) -> Void) { groups.forEach(body) }

    /// Appends a node of entries and takes ownership of it. Does not update `position`.
    package func add(_ node: StreamNode) { entries.add(node) }

    /// Updates `position.firstID` after entries were added or removed directly.
    package func findFirst() { position.firstID = entries.firstID ?? .zero }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        entries._checkInvariants()
        groups._checkInvariants()
        groups.forEach(_checkClaimIndex)
        producers?._checkInvariants()
        check(producers?.isBlank != true, "a stream has no state for producers unless it needs one")
        check(position.firstID == entries.firstID ?? .zero, "a stream's cached first ID is correct")
        check((entries.lastID ?? .zero) <= position.lastID, "no entry's ID is greater than the last ID")
    }
}
