import Base

/// Counts one database's keys in a move. The keyspace has no index by slot, and DBSIZE must leave these keys out while
/// another shard owns them.
final class MovingKeys {
    fileprivate let selection: KeySelection
    /// In a change of the rules this object has the keys that arrive, and that one takes its place at the switch.
    var leaving: MovingKeys?
    /// Only the keys before this position are counted.
    var extent: UInt64 = 0
    var count: Int = 0
    /// Whether another shard owns the slots.
    var areHidden: Bool = false
    /// Whether the other shard reports their expiry.
    var areMuted: Bool = false

    init(_ selection: KeySelection) { self.selection = selection }

    func contains(_ key: ByteView) -> Bool { selection.contains(key) }

    @inline(never)
    func note(_ key: ByteView, hash: UInt64, change: Int) {
        if Keyspace.position(hash) < extent && contains(key) { count += change }
        leaving?.note(key, hash: hash, change: change)
    }

    func checkInvariants(in keyspace: Keyspace) {
        var found: Int = 0
        keyspace.forEachEntry { if Keyspace.position(keyspace.hashOf($0.key)) < extent && contains($0.key) { found += 1 } }
        check(count == found, "the count of the moving keys is exact")
        check(!areHidden || extent == Keyspace.positionEnd, "all hidden keys are counted")
        check(areHidden || !areMuted, "the owner of a key reports its expiry")
        leaving?.checkInvariants(in: keyspace)
    }
}

extension Keyspace {
    /// Whether the key's slot belongs to another shard, although keys of that slot may be here.
    @inline(__always)
    package func hides(_ key: ByteView) -> Bool { moving.map { $0.areHidden && $0.contains(key) } ?? false }

    func hides(slot: Int) -> Bool { moving.map { $0.areHidden && $0.selection.covers(slot: slot) } ?? false }

    /// What the walk of a source counts.
    var outgoing: MovingKeys? { moving?.leaving ?? moving }

    var hiddenCount: Int { moving.map { $0.areHidden ? $0.count : 0 } ?? 0 }
}

extension Execution {
    /// Whether a command on the whole keyspace sees a key of the selected database.
    @inline(__always)
    package func isListed(_ entry: StoredKey) -> Bool { isAlive(entry) && !keyspace.hides(entry.key) }
}
