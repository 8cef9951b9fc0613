import Base

/// Moves keys out of slabs that deletes have left sparse. A slab serves one size only, so a few keys would otherwise keep its
/// memory from all other values.
///
/// A pass visits every subtable of the databases once, in bounded steps between log entries. It is local to the node: no command
/// can tell where a key is stored. System keys stay in place.
final class SlabCompactor {
    var toleratedBytes: Int = KeyspaceThresholds().toleratedSlabBytes

    private let slabs: KeySlabs
    /// The keyspace and the hash at which the running pass continues; nil between passes.
    private var cursor: (keyspace: Int, hash: UInt64)?
    /// The free bytes that the last pass could not release, for example because a view holds a flushed table.
    private var remainingBytes: Int = 0

    init(_ slabs: KeySlabs) { self.slabs = slabs }

    /// A pass leaves at most an eighth of the slabs' memory free, and the next one starts at a fifth.
    @inline(__always)
    var hasWork: Bool {
        cursor != nil || slabs.freeBytes > max(slabs.usedBytes >> 2, remainingBytes) &+ toleratedBytes
    }

    /// Visits about `budget` keys, if a pass is due.
    @inline(__always)
    func step(in execution: Execution, budget: inout Int) {
        remainingBytes = min(remainingBytes, slabs.freeBytes)
        if hasWork { run(execution.keyspaces, budget: &budget) }
    }

    @inline(never)
    private func run(_ keyspaces: [Keyspace], budget: inout Int) {
        while budget > 0 {
            let (index, hash): (Int, UInt64) = cursor ?? (0, 0)
            if index == Execution.databases {
                cursor = nil
                remainingBytes = slabs.freeBytes
                return
            }
            let subtable: Subtable = keyspaces[index].locate(hash).subtable
            for slot in 0..<Subtable.slots {
                guard let entry = subtable.entry(at: slot), !entry.isWide,
                    slabs.isWorthMoving(entry.pointer, bytes: entry.byteCount)
                else { continue }
                markCoverage("keyCompacted")
                _ = keyspaces[index].relocate(entry, in: subtable, slot: slot, capacity: entry.capacityField)
            }
            budget -= 1 + subtable.count
            let last: UInt64 = hash | UInt64.max >> UInt64(subtable.depth)
            cursor = last == .max ? (index + 1, 0) : (index, last + 1)
        }
    }
}
