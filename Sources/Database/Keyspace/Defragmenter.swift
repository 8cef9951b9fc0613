import Base
import Structures

/// One pass that offers the allocations of all databases to a `BlockMover`: subtables, slabs, large entries and the pages of
/// collections. Like `SlabCompactor`, it is local to the node, and leaves system keys in place.
///
/// Between steps it holds only hashes and names, so commands may change anything.
package struct Defragmenter {
    private static let elementsPerStep: Int = 256

    private var database: Int = 0
    /// Where the next subtable begins; nil after the database's last one.
    private var hash: UInt64? = 0
    /// The large collections of the last subtable, and the rank at which the last of them continues.
    private var collections: [[UInt8]] = []
    private var rank: Int = 0

    package init() {}

    package var isFinished: Bool { database == Execution.databases }

    /// Visits one subtable or a part of one collection.
    ///
    /// - Returns: false if it did nothing, because the pass is finished or a log entry or a script is under way.
    package mutating func step(in machine: StateMachine, with mover: any BlockMover) -> Bool {
        if isFinished || machine.open != nil || machine.isSuspended { return false }
        let keyspaces: [Keyspace] = machine.execution.keyspaces
        if let key = collections.last {
            let entry: StoredKey? = key.withView { keyspaces[database].place(of: $0)?.entry }
            let value: CollectionValue? = entry?.isString == false ? entry?.object?.takeUnretainedValue().collection : nil
            value?.movePages(by: mover, ranks: rank..<rank + Defragmenter.elementsPerStep)
            rank += Defragmenter.elementsPerStep
            if rank < value?.count ?? 0 { return true }
            collections.removeLast()
            rank = 0
        } else if let start = hash {
            let subtable: Subtable = keyspaces[database].moveSubtable(at: start, by: mover)
            for slot in 0..<Subtable.slots {
                guard let entry = subtable.entry(at: slot) else { continue }
                visit(
                    Keyspace.Place(keyspace: keyspaces[database], subtable: subtable, slot: slot, entry: entry), keyspaces, mover)
            }
            let last: UInt64 = start | UInt64.max >> UInt64(subtable.depth)
            hash = last == .max ? nil : last + 1
        } else {
            database += 1
            hash = 0
        }
        return true
    }

    private mutating func visit(_ place: Keyspace.Place, _ keyspaces: [Keyspace], _ mover: any BlockMover) {
        let (entry, keyspace): (StoredKey, Keyspace) = (place.entry, place.keyspace)
        if !entry.isString {
            if let page = entry.barePage { entry.setBarePage(page.moved(by: mover, ranks: 0..<1)) }
            if entry.object != nil { collections.append(entry.key.array) }
        }
        if !entry.isWide { return moveSlab(of: entry, keyspaces, mover) }
        if entry.isString && keyspace.openViews.wouldRetain(entry, of: keyspace) { return }
        guard mover.shouldMove(entry.pointer, bytes: entry.byteCount),
            let fresh = mover.copy(entry.pointer, bytes: entry.byteCount)
        else { return }
        place.redirect(to: fresh)
        mover.retire(entry.pointer)
    }

    /// A slab moves only if all its keys are in a database: the holders of the others are not known.
    private func moveSlab(of entry: StoredKey, _ keyspaces: [Keyspace], _ mover: any BlockMover) {
        let bytes: Int = entry.byteCount
        let (start, slabBytes): (UnsafeMutableRawPointer, Int) = KeySlabs.allocation(of: entry.pointer, bytes: bytes)
        if !mover.shouldMove(start, bytes: slabBytes) { return }
        var places: [Keyspace.Place] = []
        for block in KeySlabs.usedBlocks(in: start, bytes: bytes) {
            guard let place = place(of: StoredKey(pointer: block), keyspaces) else { return }
            places.append(place)
        }
        guard let fresh = mover.copy(start, bytes: slabBytes) else { return }
        KeySlabs.replace(start, with: fresh, bytes: bytes)
        for place in places { place.redirect(to: fresh + (place.entry.pointer - start)) }
        mover.retire(start)
    }

    private func place(of entry: StoredKey, _ keyspaces: [Keyspace]) -> Keyspace.Place? {
        for offset in 0..<Execution.databases {
            let place: Keyspace.Place? = keyspaces[(database + offset) % Execution.databases].place(of: entry.key)
            if place?.entry.pointer == entry.pointer { return place }
        }
        return nil
    }
}

extension Keyspace {
    /// Where a table refers to an entry.
    fileprivate struct Place {
        let keyspace: Keyspace
        let subtable: Subtable
        let slot: Int
        let entry: StoredKey

        /// Points all references to the entry at its exact copy.
        func redirect(to copy: UnsafeMutableRawPointer) {
            let fresh: StoredKey = StoredKey(pointer: copy)
            if !fresh.isString { fresh.object?.takeUnretainedValue().entry = fresh }
            keyspace.redirect(entry, to: fresh, in: subtable, slot: slot)
        }
    }

    /// Also finds keys that commands can't see.
    fileprivate func place(of key: ByteView) -> Place? {
        let location: Location = locate(hashOf(key))
        let slot: Int = location.subtable.find(key, tag: location.tag)
        guard slot >= 0, let entry = location.subtable.entry(at: slot) else { return nil }
        return Place(keyspace: self, subtable: location.subtable, slot: slot, entry: entry)
    }
}
