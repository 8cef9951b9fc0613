import Base

/// An entry that was delivered to a consumer and is not acknowledged yet.
@usableFromInline package struct StreamPending: Equatable, Sendable {
    /// The consumer's number within its group, or `noConsumer`.
    @usableFromInline package var consumer: UInt64
    /// Milliseconds since 1970. A released entry has its place in the order of the releases here instead.
    @usableFromInline package var deliveryTime: Int64
    @usableFromInline package var deliveryCount: Int64

    @inlinable package init(consumer: UInt64, deliveryTime: Int64, deliveryCount: Int64) {
        (self.consumer, self.deliveryTime, self.deliveryCount) = (consumer, deliveryTime, deliveryCount)
    }

    /// The owner of the entries that XNACK has released. The numbers of consumers begin at 1.
    @inlinable package static var noConsumer: UInt64 { 0 }

    @inlinable package var isReleased: Bool { consumer == StreamPending.noConsumer }

    /// The delivery time that clients see: 0 for a released entry, as in Redis.
    @inlinable package var shownTime: Int64 { isReleased ? 0 : deliveryTime }
}

/// A consumer of a group.
@usableFromInline package struct StreamConsumer: Equatable, Sendable {
    /// The consumer's number within its group; not visible to clients.
    package var number: UInt64
    /// The time of the consumer's last attempted read or claim, in milliseconds since 1970.
    package var seenTime: Int64
    /// The time of the consumer's last successful read or claim; -1 for never.
    package var activeTime: Int64

    package init(number: UInt64, seenTime: Int64, activeTime: Int64) {
        self.number = number
        self.seenTime = seenTime
        self.activeTime = activeTime
    }
}

/// A consumer group: one page with the group's position and the roots of its four trees.
///
/// `pending` holds the delivered but unacknowledged entries by ID, and `owned` holds them by (consumer number, ID). `consumers`
/// is keyed by name and `names` by number. So every operation is O(log n), and a copy or point-in-time view costs four reference
/// counts. A group that is read with CLAIM also has a `ClaimIndex`.
///
/// Like `Page`, this is a bare pointer. Setters and mutating functions require an unshared page.
///
/// Layout after the page header: 16 last delivered ID (two UInt64), 32 entries read (Int64, -1: unknown), 40 next consumer's
/// number, 48 roots of pending, owned, consumers, names, 80 length of the name (UInt32), 84 unused, 88 bytes of consumers (Int),
/// 96 root of the claim index or zero, 104 number of released entries (Int), 112 name.
@usableFromInline package struct StreamGroup {
    @usableFromInline package let page: Page
    /// The stream's journal, in a group that `StreamValue.edit` has opened.
    unowned(unsafe) var journal: (any ValueJournal)?

    @inlinable static var rootsOffset: Int { 48 }
    @inlinable static var nameOffset: Int { 112 }

    @inline(__always) init(page: Page) { self.page = page }

    /// A group without consumers.
    init(name: ByteView, lastID: StreamID, entriesRead: Int64) {
        page = Page.allocate(.streamGroup, bytes: (StreamGroup.nameOffset + name.count + 7) / 16 * 16 + 8)
        page.count = 1
        page.start.storeBytes(of: 1, toByteOffset: 40, as: UInt64.self)
        page.start.storeBytes(of: UInt32(name.count), toByteOffset: 80, as: UInt32.self)
        page.start.storeBytes(of: 0, toByteOffset: 88, as: Int.self)
        claimIndex = nil
        releasedCount = 0
        (page.start + StreamGroup.nameOffset).copyMemory(from: name.start, byteCount: name.count)
        setRoot(.pending, KeyedLeaf(hasValues: true).page)
        setRoot(.owned, KeyedLeaf(hasValues: false).page)
        setRoot(.consumers, KeyedLeaf(hasValues: true).page)
        setRoot(.names, KeyedLeaf(hasValues: false).page)
        self.lastID = lastID
        self.entriesRead = entriesRead
    }

    /// An unshared copy of the group's page. The trees stay shared.
    func copied() -> StreamGroup {
        let copy = Page.allocate(.streamGroup, bytes: page.capacity)
        (copy.start + Page.headerBytes).copyMemory(
            from: page.start + Page.headerBytes, byteCount: page.capacity - Page.headerBytes)
        copy.count = 1
        let group = StreamGroup(page: copy)
        group.forEachRoot { $0.retain() }
        return group
    }

    // MARK: Fields

    @usableFromInline enum Tree: Int { case pending, owned, consumers, names }

    @inlinable @inline(__always)
    func tree(_ tree: Tree) -> KeyedTree {
        let offset = StreamGroup.rootsOffset + 8 * tree.rawValue
        return KeyedTree(root: Page(start: page.start.load(fromByteOffset: offset, as: UnsafeMutableRawPointer.self)))
    }

    @inline(__always)
    private func setRoot(_ tree: Tree, _ root: Page) {
        let offset = StreamGroup.rootsOffset + 8 * tree.rawValue
        page.start.storeBytes(of: root.start, toByteOffset: offset, as: UnsafeMutableRawPointer.self)
    }

    /// Calls `body` with the roots of the trees.
    func forEachRoot(_ body: (Page) -> Void) {
        for which in [Tree.pending, .owned, .consumers, .names] { body(tree(which).root) }
        if let claimIndex { body(claimIndex.tree.root) }
    }

    /// Changes one of the trees.
    @inline(__always)
    private func change<Result>(_ which: Tree, _ body: (inout KeyedTree) -> Result) -> Result {
        check(page.isUnique, "a group is changed by its only owner")
        var tree = self.tree(which)
        let result = body(&tree)
        setRoot(which, tree.root)
        return result
    }

    /// The group's name; valid as long as the group is.
    @inlinable package var name: ByteView {
        let count = Int(page.start.load(fromByteOffset: 80, as: UInt32.self))
        return ByteView(start: UnsafeRawPointer(page.start) + StreamGroup.nameOffset, count: count)
    }

    /// The sort key of the group's name (see `key(_:)`).
    var key: UInt64 { StreamGroup.key(name) }

    /// A name's first eight bytes as a big-endian number. Names are ordered by this key, then by all their bytes.
    @inline(__always)
    static func key(_ name: ByteView) -> UInt64 {
        if name.count >= 8 { return UInt64(bigEndian: name.start.loadUnaligned(as: UInt64.self)) }
        var key: UInt64 = 0
        for index in 0..<name.count { key |= UInt64(name[index]) << UInt64(56 - 8 * index) }
        return key
    }

    /// The last ID that was delivered.
    @usableFromInline package var lastID: StreamID {
        get {
            StreamID(
                milliseconds: page.start.load(fromByteOffset: 16, as: UInt64.self),
                sequence: page.start.load(fromByteOffset: 24, as: UInt64.self))
        }
        nonmutating set {
            page.start.storeBytes(of: newValue.milliseconds, toByteOffset: 16, as: UInt64.self)
            page.start.storeBytes(of: newValue.sequence, toByteOffset: 24, as: UInt64.self)
        }
    }

    /// The number of stream entries that the group has read; -1 if unknown.
    @inlinable package var entriesRead: Int64 {
        get { page.start.load(fromByteOffset: 32, as: Int64.self) }
        nonmutating set { page.start.storeBytes(of: newValue, toByteOffset: 32, as: Int64.self) }
    }

    /// The number that the next new consumer gets.
    @inlinable package var nextConsumer: UInt64 {
        get { page.start.load(fromByteOffset: 40, as: UInt64.self) }
        nonmutating set { page.start.storeBytes(of: newValue, toByteOffset: 40, as: UInt64.self) }
    }

    private var consumerBytes: Int {
        get { page.start.load(fromByteOffset: 88, as: Int.self) }
        nonmutating set { page.start.storeBytes(of: newValue, toByteOffset: 88, as: Int.self) }
    }

    /// The number of pending entries that XNACK has released.
    package private(set) var releasedCount: Int {
        get { page.start.load(fromByteOffset: 104, as: Int.self) }
        nonmutating set { page.start.storeBytes(of: newValue, toByteOffset: 104, as: Int.self) }
    }

    /// The setter neither retains nor releases a root.
    var claimIndex: ClaimIndex? {
        @inline(__always) get {
            guard let root = page.start.load(fromByteOffset: 96, as: UnsafeMutableRawPointer?.self) else { return nil }
            return ClaimIndex(tree: KeyedTree(root: Page(start: root)))
        }
        nonmutating set {
            page.start.storeBytes(of: newValue?.tree.root.start, toByteOffset: 96, as: UnsafeMutableRawPointer?.self)
        }
    }

    /// A constant-time estimate of the memory used by the page, the trees and their contents.
    var bytes: Int {
        page.capacity + 4 * 128 + consumerBytes + pendingCount * StreamGroup.pendingBytes + (claimIndex?.bytes ?? 0)
    }

    /// The size of one entry in `pending` and one in `owned`, with their slots and an eighth of slack.
    private static let pendingBytes = (10 + 9 + 25 + 10 + 17) * 9 / 8

    private static func bytes(ofConsumer name: ByteView) -> Int {
        2 * KeyedLeaf.accountedBytes(name.count, inlineMax: KeyedLeaf.inlineBytesMax) + 2 * 10 + 25
    }

    // MARK: Consumers

    @inlinable package var consumerCount: Int { tree(.consumers).count }

    private static func consumer(_ leaf: KeyedLeaf, _ index: Int) -> StreamConsumer {
        let value = leaf.value(index)
        return StreamConsumer(
            number: value.integer(at: 0, as: UInt64.self), seenTime: value.integer(at: 8, as: Int64.self),
            activeTime: value.integer(at: 16, as: Int64.self))
    }

    /// Looks up a consumer by name.
    package func consumer(named name: ByteView) -> StreamConsumer? {
        tree(.consumers).find(StreamGroup.key(name), name).map { StreamGroup.consumer($0.leaf, $0.index) }
    }

    /// The name of the consumer with this number, which is empty for a released entry; valid until the next change.
    package func consumerName(_ number: UInt64) -> ByteView {
        if number == StreamPending.noConsumer { return .empty }
        let names = tree(.names)
        let (leaf, index) = names.entry(at: names.countBelow(number))
        check(leaf.key(index) == number, "a consumer has a name")
        return leaf.member(index)
    }

    /// Calls `body` with the consumers in the order of their names.
    package func forEachConsumer(_ body: (_ name: ByteView, StreamConsumer) -> Void) {
        tree(.consumers).forEach { leaf, index in
            body(leaf.member(index), StreamGroup.consumer(leaf, index))
            return true
        }
    }

    /// Like `forEachConsumer(_:)`, from `rank` until `body` returns false.
    package func forEachConsumer(from rank: Int, _ body: (_ name: ByteView, StreamConsumer) -> Bool) {
        tree(.consumers).forEach(from: rank) { leaf, index in body(leaf.member(index), StreamGroup.consumer(leaf, index)) }
    }

    /// The consumer with this number or the next greater one.
    package func firstConsumer(from number: UInt64) -> (name: ByteView, consumer: StreamConsumer)? {
        let names: KeyedTree = tree(.names)
        let rank: Int = names.countBelow(number)
        if rank == names.count { return nil }
        let (leaf, index) = names.entry(at: rank)
        return consumer(named: leaf.member(index)).map { (leaf.member(index), $0) }
    }

    /// Whether a consumer with this number exists.
    package func hasConsumer(_ number: UInt64) -> Bool {
        let names = tree(.names)
        let rank = names.countBelow(number)
        if rank == names.count { return false }
        let (leaf, index) = names.entry(at: rank)
        return leaf.key(index) == number
    }

    /// Adds a consumer whose name and number are new.
    package func add(_ consumer: StreamConsumer, named name: ByteView) {
        put(consumer, named: name)
        let put = change(.names) { $0.put(consumer.number, KeyedElement(name)) }
        check(put == .inserted, "a consumer's number is new")
        consumerBytes += StreamGroup.bytes(ofConsumer: name)
    }

    /// Adds a consumer whose name is new.
    package func addConsumer(named name: ByteView, seenTime: Int64, activeTime: Int64 = -1) -> StreamConsumer {
        let consumer = StreamConsumer(number: nextConsumer, seenTime: seenTime, activeTime: activeTime)
        nextConsumer += 1
        add(consumer, named: name)
        return consumer
    }

    /// Stores a consumer's number and times under its name.
    package func put(_ consumer: StreamConsumer, named name: ByteView) {
        journal?.changed(consumer, named: name)
        let value = (consumer.number.littleEndian, consumer.seenTime.littleEndian, consumer.activeTime.littleEndian)
        withUnsafeBytes(of: value) { value in
            _ = change(.consumers) { $0.put(StreamGroup.key(name), KeyedElement(name), value: ByteView(value)) }
        }
    }

    /// Removes a consumer and its pending entries. Returns their number, or nil if the consumer does not exist.
    package func removeConsumer(named name: ByteView) -> Int? {
        guard let consumer = consumer(named: name) else { return nil }
        journal?.removed(consumer: name)
        let pending = pendingCount(of: consumer)
        forEachOwned(consumer) { id in
            if claimIndex != nil { reindex(id, from: self.pending(id), to: nil) }
            let removed = change(.pending) { tree in id.withSequence { tree.remove(id.milliseconds, $0) } }
            check(removed, "a consumer's entries are pending in its group")
            return true
        }
        let start = tree(.owned).countBelow(consumer.number)
        change(.owned) { $0.remove(fromRank: start, count: pending) }
        let isRemoved = change(.consumers) { $0.remove(StreamGroup.key(name), name) }
        let isForgotten = change(.names) { $0.remove(consumer.number, name) }
        check(isRemoved && isForgotten, "a consumer is found by name and by number")
        consumerBytes -= StreamGroup.bytes(ofConsumer: name)
        return pending
    }

    // MARK: Pending entries

    @inlinable package var pendingCount: Int { tree(.pending).count }

    /// The number of entries that are pending for a consumer.
    package func pendingCount(of consumer: StreamConsumer) -> Int {
        let owned = tree(.owned)
        return owned.countBelow(consumer.number + 1) - owned.countBelow(consumer.number)
    }

    private static func pending(_ leaf: KeyedLeaf, _ index: Int) -> StreamPending {
        let value = leaf.value(index)
        return StreamPending(
            consumer: value.integer(at: 0, as: UInt64.self), deliveryTime: value.integer(at: 8, as: Int64.self),
            deliveryCount: value.integer(at: 16, as: Int64.self))
    }

    private static func pendingID(_ leaf: KeyedLeaf, _ index: Int) -> StreamID {
        let sequence = UInt64(bigEndian: leaf.member(index).start.loadUnaligned(as: UInt64.self))
        return StreamID(milliseconds: leaf.key(index), sequence: sequence)
    }

    /// Looks up a pending entry; nil if it is not pending.
    package func pending(_ id: StreamID) -> StreamPending? {
        id.withSequence { tree(.pending).find(id.milliseconds, $0) }.map { StreamGroup.pending($0.leaf, $0.index) }
    }

    /// The first pending entry with this ID or a greater one.
    package func firstPending(from id: StreamID) -> (id: StreamID, pending: StreamPending)? {
        let pending = tree(.pending)
        let rank = id.withSequence { pending.rank(of: id.milliseconds, $0).rank }
        if rank == pending.count { return nil }
        let (leaf, index) = pending.entry(at: rank)
        return (StreamGroup.pendingID(leaf, index), StreamGroup.pending(leaf, index))
    }

    /// The greatest ID that is pending.
    package var lastPendingID: StreamID? {
        let pending = tree(.pending)
        if pending.count == 0 { return nil }
        let (leaf, index) = pending.entry(at: pending.count - 1)
        return StreamGroup.pendingID(leaf, index)
    }

    /// Calls `body` with the pending entries from an ID on, in order, until it returns false.
    package func forEachPending(from id: StreamID = .zero, _ body: (StreamID, StreamPending) -> Bool) {
        let pending = tree(.pending)
        let rank = id.withSequence { pending.rank(of: id.milliseconds, $0).rank }
        pending.forEach(from: rank) { leaf, index in body(StreamGroup.pendingID(leaf, index), StreamGroup.pending(leaf, index)) }
    }

    /// Calls `body` in order with a consumer's pending IDs, starting at `id`, until it returns false. `body` may update pending
    /// entries, but not change their consumer.
    package func forEachOwned(_ consumer: StreamConsumer, from id: StreamID = .zero, _ body: (StreamID) -> Bool) {
        let owned = tree(.owned)
        let rank = id.withBytes { owned.rank(of: consumer.number, $0).rank }
        owned.forEach(from: rank) { leaf, index in
            leaf.key(index) == consumer.number && body(StreamID(bytes: leaf.member(index)))
        }
    }

    /// The released entries, in the order of their release.
    package var releasedEntries: [(id: StreamID, pending: StreamPending)] {
        var released: [(id: StreamID, pending: StreamPending)] = []
        forEachOwned(StreamConsumer(number: StreamPending.noConsumer, seenTime: 0, activeTime: 0)) { id in
            if let found = pending(id) { released.append((id, found)) }
            return true
        }
        return released.ordered { ($0.pending.deliveryTime, $0.id) < ($1.pending.deliveryTime, $1.id) }
    }

    /// Makes an entry pending without a consumer, after the entries that were released earlier.
    package func release(_ id: StreamID, deliveryCount: Int64, old: StreamPending?) {
        // Any number that grows and is stored with the group gives the order.
        let place: Int64 = Int64(clamping: nextConsumer)
        nextConsumer += 1
        put(id, StreamPending(consumer: StreamPending.noConsumer, deliveryTime: place, deliveryCount: deliveryCount), old: old)
    }

    /// Adds or updates a pending entry. `old` is its previous value, from `pending(_:)`.
    package func put(_ id: StreamID, _ pending: StreamPending, old: StreamPending?) {
        journal?.changed(id, pending)
        let value = (pending.consumer.littleEndian, pending.deliveryTime.littleEndian, pending.deliveryCount.littleEndian)
        let put = withUnsafeBytes(of: value) { value in
            id.withSequence { sequence in
                change(.pending) { $0.put(id.milliseconds, KeyedElement(sequence), value: ByteView(value)) }
            }
        }
        check((put == .inserted) == (old == nil), "a pending entry is new exactly when no old value is given")
        if claimIndex != nil { reindex(id, from: old, to: pending) }
        if old?.consumer == pending.consumer { return }
        if let old { removeOwnership(id, old.consumer) }
        if pending.isReleased { releasedCount += 1 }
        let owned = id.withBytes { bytes in change(.owned) { $0.put(pending.consumer, KeyedElement(bytes)) } }
        check(owned == .inserted, "a pending entry has one consumer")
    }

    /// Removes a pending entry; false if it is not pending.
    package func removePending(_ id: StreamID) -> Bool {
        if claimIndex != nil { reindex(id, from: pending(id), to: nil) }
        var consumer: UInt64?
        let removed = id.withSequence { sequence in
            change(.pending) { tree in
                tree.removeValue(id.milliseconds, sequence) { consumer = $0.integer(at: 0, as: UInt64.self) } != nil
            }
        }
        if let consumer { removeOwnership(id, consumer) }
        if removed { journal?.removed(pending: id) }
        check(removed == (consumer != nil), "a pending entry has a consumer")
        return removed
    }

    /// Removes a pending entry whose value is `old`.
    package func removePending(_ id: StreamID, _ old: StreamPending) {
        let removed = id.withSequence { sequence in change(.pending) { $0.remove(id.milliseconds, sequence) } }
        check(removed, "only an existing pending entry is removed")
        journal?.removed(pending: id)
        if claimIndex != nil { reindex(id, from: old, to: nil) }
        removeOwnership(id, old.consumer)
    }

    private func removeOwnership(_ id: StreamID, _ consumer: UInt64) {
        let removed = id.withBytes { bytes in change(.owned) { $0.remove(consumer, bytes) } }
        check(removed, "a pending entry has a consumer")
        if consumer == StreamPending.noConsumer { releasedCount -= 1 }
    }

    // MARK: The whole group

    /// Frees part of an unused group. Returns true when the rest can be freed at once.
    func discard(budget: inout Int) -> Bool {
        if !page.isUnique { return true }
        for which in [Tree.pending, .owned, .consumers, .names] {
            var root = tree(which).root
            let isDone = CountedTree.discard(&root, budget: &budget)
            setRoot(which, root)
            if !isDone { return false }
        }
        guard var root = claimIndex?.tree.root else { return true }
        defer { claimIndex = ClaimIndex(tree: KeyedTree(root: root)) }
        return CountedTree.discard(&root, budget: &budget)
    }

    /// The digest of the content.
    func digest(seed: UInt64) -> Digest {
        var digest = Digest(name, seed: seed)
        digest.append(positionOf: self)
        // Used only for lookups, so its order does not matter.
        var names: [UInt64: Digest] = [:]
        forEachConsumer { name, consumer in
            let part = Digest(name, seed: seed)
            names[consumer.number] = part
            digest.append(consumer, name: part)
        }
        forEachPending { id, pending in
            digest.append(id, pending, consumer: names[pending.consumer] ?? Digest())
            return true
        }
        return digest
    }

    /// What a pending entry's digest has of its consumer.
    package func digest(ofConsumer number: UInt64, seed: UInt64) -> Digest {
        number == StreamPending.noConsumer ? Digest() : Digest(consumerName(number), seed: seed)
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check(page.kind == .streamGroup && page.count == 1, "a group lives in a page of its kind")
        for which in [Tree.pending, .owned, .consumers, .names] { tree(which)._checkInvariants() }
        check(tree(.names).count == consumerCount, "every consumer has a name and a number")
        check(tree(.owned).count == pendingCount, "every pending entry has one consumer")
        var (bytes, owned) = (0, 0)
        forEachConsumer { name, consumer in
            check(
                consumer.number < nextConsumer && consumerName(consumer.number).equals(name),
                "a consumer's number maps to its name")
            bytes += StreamGroup.bytes(ofConsumer: name)
            forEachOwned(consumer) { id in
                check(pending(id)?.consumer == consumer.number, "a consumer's entries are pending for that consumer")
                owned += 1
                return true
            }
        }
        check(owned + releasedCount == pendingCount && bytes == consumerBytes, "a group's counters match its contents")
        check(releasedEntries.count == releasedCount, "a group counts its released entries")
    }
}

extension StreamID {
    /// Calls `body` with the sequence number as eight big-endian bytes, which preserves its sort order.
    @inline(__always)
    func withSequence<Result>(_ body: (ByteView) -> Result) -> Result {
        withUnsafeBytes(of: sequence.bigEndian) { body(ByteView($0)) }
    }
}
