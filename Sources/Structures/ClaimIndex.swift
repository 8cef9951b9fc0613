import Base

/// A group's pending entries in the order in which XREADGROUP CLAIM takes them: the released ones in the order of their release, then
/// the others by delivery time and ID.
///
/// It is not replicated, and no result depends on it. A group gets it with its first CLAIM, so that other groups don't pay for it.
/// It may lack the entries that were deleted from the stream, which CLAIM passes over anyway.
struct ClaimIndex {
    var tree: KeyedTree

    /// An entry has a slot and an ID, and an eighth of slack.
    var bytes: Int { 128 + tree.count * (10 + 17) * 9 / 8 }

    static func key(_ pending: StreamPending) -> UInt64 {
        UInt64(max(pending.deliveryTime, 0)) | (pending.isReleased ? 0 : 1 << 63)
    }

    mutating func insert(_ id: StreamID, _ pending: StreamPending) {
        id.withBytes { _ = tree.put(ClaimIndex.key(pending), KeyedElement($0)) }
    }

    mutating func remove(_ id: StreamID, _ pending: StreamPending) {
        id.withBytes { _ = tree.remove(ClaimIndex.key(pending), $0) }
    }
}

extension StreamPending {
    /// The time from which CLAIM takes this entry.
    package func claimTime(idleMin: Int64) -> Int64 {
        // The clock of an imported entry may have been ahead.
        idleMin == 0 ? 0 : min(max(shownTime, 0), .max - idleMin) + idleMin
    }
}

extension StreamGroup {
    package var hasClaimIndex: Bool { claimIndex != nil }

    @inline(never)
    func reindex(_ id: StreamID, from old: StreamPending?, to new: StreamPending?) {
        if let old { claimIndex?.remove(id, old) }
        if let new { claimIndex?.insert(id, new) }
    }

    func dropClaimIndex() {
        claimIndex?.tree.root.release()
        claimIndex = nil
    }
}

extension StreamValue {
    /// The pending entry that CLAIM would take first, however long it has been idle. Without an index it visits them all.
    package func firstClaimable(in group: StreamGroup) -> (id: StreamID, pending: StreamPending)? {
        var first: (id: StreamID, pending: StreamPending)?
        if let index = group.claimIndex {
            index.tree.forEach { leaf, place in
                let id: StreamID = StreamID(bytes: leaf.member(place))
                if entries.find(id) != nil, let pending = group.pending(id) { first = (id, pending) }
                return first == nil
            }
            return first
        }
        group.forEachPending { id, pending in
            let isEarlier: Bool = first.map { ClaimIndex.key(pending) < ClaimIndex.key($0.pending) } ?? true
            if isEarlier && entries.find(id) != nil { first = (id, pending) }
            return true
        }
        return first
    }

    /// The first time at which CLAIM finds an entry in the group; nil if none is pending.
    package func firstClaimTime(in group: StreamGroup, idleMin: Int64) -> Int64? {
        firstClaimable(in: group)?.pending.claimTime(idleMin: idleMin)
    }

    /// Gives an open group its index, and removes the deleted entries from its front.
    package func prepareClaimIndex(of group: StreamGroup) {
        if !group.hasClaimIndex {
            var index: ClaimIndex = ClaimIndex(tree: KeyedTree(hasValues: false))
            group.forEachPending { id, pending in
                index.insert(id, pending)
                return true
            }
            group.claimIndex = index
        }
        forEachClaimable(in: group, idleMin: 0, now: 0) { _, _ in false }
    }

    /// Calls `body` with the entries that CLAIM takes from a prepared group, until it returns false. `body` may change the entry.
    package func forEachClaimable(
        in group: StreamGroup, idleMin: Int64, now: Int64, _ body: (StreamEntry, StreamPending) -> Bool
    ) {
        guard let index = group.claimIndex else { unreachable("a prepared group has an index") }
        // A claimed entry gets a new place, where this walk must not meet it again.
        index.tree.root.retain()
        defer { index.tree.root.release() }
        index.tree.forEach { leaf, place in
            let id: StreamID = StreamID(bytes: leaf.member(place))
            guard let pending = group.pending(id) else { unreachable("an indexed entry is pending") }
            if let entry = entries.find(id) { return pending.claimTime(idleMin: idleMin) <= now && body(entry, pending) }
            // No entry can get this ID again, unless `setPosition` lowers the last one and drops the index.
            if id <= position.lastID { group.reindex(id, from: pending, to: nil) }
            return true
        }
    }

    /// Crashes if the index of a group is incomplete or stale.
    func _checkClaimIndex(of group: StreamGroup) {
        guard let index = group.claimIndex else { return }
        index.tree._checkInvariants()
        var indexed: Int = 0
        group.forEachPending { id, pending in
            let isIndexed: Bool = id.withBytes { index.tree.find(ClaimIndex.key(pending), $0) != nil }
            check(isIndexed || id <= position.lastID && entries.find(id) == nil, "the claim index lacks only deleted entries")
            if isIndexed { indexed += 1 }
            return true
        }
        check(indexed == index.tree.count, "the claim index has only pending entries")
    }
}
