import Base
import Structures

// Growth and shrinking of the table.
extension Keyspace {
    /// Adds an entry whose key does not exist yet.
    func insert(_ entry: StoredKey, hash: UInt64) {
        place(entry, hash: hash)
        count += 1
        if reportsInserts { reportInsert(entry.key, hash: hash) }
        entryBytes += entry.allocationBytes
        if entry.hasExpiry { heap.insert(entry, hash: hash) }
    }

    /// Removes the entry in `slot` from the table and the expiry heap. The caller then owns it.
    func detach(_ location: Location, slot: Int, hash: UInt64) -> StoredKey {
        guard let entry = location.subtable.entry(at: slot) else {
            unreachable("only a filled slot is emptied")
        }
        check(count > 0, "the key count is positive before a removal")
        if entry.hasExpiry { heap.remove(entry) }
        if entry.hasFieldExpiries { removeFieldExpiries(entry) }
        location.subtable.remove(at: slot)
        removals.noteRemoval(hash: hash)
        count -= 1
        if countsBySlot { countBySlot(entry.key, hash: hash, change: -1) }
        entryBytes -= entry.allocationBytes
        if !entry.isString { subtractBytes(of: entry) }
        mergeIfSparse(hash)
        return entry
    }

    @inline(never)
    private func reportInsert(_ key: ByteView, hash: UInt64) {
        if countsBySlot { countBySlot(key, hash: hash, change: 1) }
        savepoint?._withUnsafeGuaranteedRef { $0.didInsert(key, in: self) }
        searchFeed?.willChange(key)
    }

    @inline(never)
    private func countBySlot(_ key: ByteView, hash: UInt64, change: Int) {
        moving?.note(key, hash: hash, change: change)
        strays?.note(key, hash: hash, change: change)
        if slotCounts?.note(key, change: change) == false { slotCounts = nil }
    }

    /// Updates the memory accounted for a collection.
    @inline(__always)
    func account(_ collection: ValueObject, of entry: StoredKey, bytes: Int) {
        addCollectionBytes(bytes &- collection.accountedBytes, of: entry)
        collection.accountedBytes = bytes
    }

    @inline(__always)
    private func addCollectionBytes(_ bytes: Int, of entry: StoredKey) {
        entryBytes &+= bytes
        if entry.hasExpiry { expiringCollectionBytes &+= bytes }
    }

    /// Subtracts a key's collection from the accounted memory.
    func subtractBytes(of entry: StoredKey) {
        addCollectionBytes(-entry.collectionBytes, of: entry)
        entry.object?._withUnsafeGuaranteedRef { $0.accountedBytes = 0 }
        if entry.type == .stream { newerStreams.remove(unsafeDowncast(entry.collection, to: StreamValue.self)) }
    }

    /// Adds the collection of a moved or loaded key to the accounted memory.
    func accountMoved(_ entry: StoredKey) {
        if entry.type == .stream { newerStreams.count(unsafeDowncast(entry.collection, to: StreamValue.self)) }
        if let value = entry.object?.takeUnretainedValue() {
            account(value, of: entry, bytes: value.collection.memoryBytes)
        } else {
            addCollectionBytes(entry.collectionBytes, of: entry)
        }
    }

    // MARK: splitting

    /// Splits the subtable of `hash` into two, each with one more prefix bit.
    @inline(never)
    private func split(at hash: UInt64) {
        let old = locate(hash).subtable
        let depth = old.depth
        check(depth < Keyspace.depthMax, "key hashes differ within the maximum directory depth")
        if depth == directoryDepth { doubleDirectory() }
        let halves = [Subtable.allocate(depth: depth + 1), Subtable.allocate(depth: depth + 1)]
        let span = 1 << (directoryDepth - depth)
        let first = firstDirectoryIndex(of: hash, depth: depth)
        for place in 0..<span {
            directory[first + place] = Keyspace.word(halves[place < span / 2 ? 0 : 1], depth: depth + 1)
        }
        subtablesOfDepth[depth] -= 1
        subtablesOfDepth[depth + 1] += 2
        // Hashing a key reads its entry. Requested together, those cache misses overlap.
        old.forEachEntry { prefetch($0.pointer, lines: 1) }
        var moved = 0
        for index in 0..<Subtable.slots {
            guard let entry = old.entry(at: index) else { continue }
            place(entry, hash: hashOf(entry.key))
            moved += 1
        }
        check(moved == old.count, "splitting loses no entry")
        old.pointer.deallocate()
    }

    /// Inserts a key into its subtable, splitting as often as needed. One split may not be enough: if keys were deleted in hash
    /// order (by SCAN, or because they expired together), the remaining hashes are clustered at one end.
    private func place(_ entry: StoredKey, hash: UInt64) {
        while true {
            let location = locate(hash)
            if location.subtable.count < Subtable.entriesMax, location.subtable.insert(entry, tag: location.tag) { return }
            split(at: hash)
        }
    }

    /// The first directory index of the subtable whose prefix is the first `depth` bits of `hash`.
    private func firstDirectoryIndex(of hash: UInt64, depth: Int) -> Int {
        depth == 0 ? 0 : Int(hash >> UInt64(64 - depth)) << (directoryDepth - depth)
    }

    private func doubleDirectory() {
        let positions = 1 << directoryDepth
        let larger = UnsafeMutablePointer<UInt64>.allocate(capacity: positions * 2)
        for index in 0..<positions {
            larger[index * 2] = directory[index]
            larger[index * 2 + 1] = directory[index]
        }
        directory.deallocate()
        directory = larger
        directoryDepth += 1
    }

    /// Offers the subtable of `hash` to `mover`, and returns it.
    func moveSubtable(at hash: UInt64, by mover: any BlockMover) -> Subtable {
        let subtable: Subtable = Subtable(pointer: mover.moved(locate(hash).subtable.pointer, bytes: Subtable.byteCount))
        let (first, span): (Int, Int) = (
            firstDirectoryIndex(of: hash, depth: subtable.depth), 1 << (directoryDepth - subtable.depth)
        )
        for position in first..<first + span { directory[position] = Keyspace.word(subtable, depth: subtable.depth) }
        return subtable
    }

    // MARK: merging

    /// Merges the subtable of `hash` with its sibling if both are nearly empty.
    @inline(__always)
    private func mergeIfSparse(_ hash: UInt64) {
        let subtable = locate(hash).subtable
        if subtable.count <= Subtable.mergedEntriesMax / 2, subtable.depth > 0 { merge(at: hash) }
    }

    @inline(never)
    private func merge(at hash: UInt64) {
        let subtable = locate(hash).subtable
        let depth = subtable.depth
        let span = 1 << (directoryDepth - depth)
        let first = firstDirectoryIndex(of: hash, depth: depth)
        let buddy = Keyspace.subtable(directory[first ^ span])
        if buddy.depth != depth || subtable.count + buddy.count > Subtable.mergedEntriesMax { return }
        let joined = Subtable.allocate(depth: depth - 1)
        for part in [subtable, buddy] {
            for index in 0..<Subtable.slots {
                guard let entry = part.entry(at: index) else { continue }
                let moved = joined.insert(entry, tag: Subtable.tag(hashOf(entry.key), depth: depth - 1))
                // This happens only if hashes cluster. Keeping two sparse subtables is harmless.
                if !moved {
                    joined.pointer.deallocate()
                    return
                }
            }
        }
        check(joined.count == subtable.count + buddy.count, "merging loses no entry")
        let start = min(first, first ^ span)
        for position in start..<start + span * 2 { directory[position] = Keyspace.word(joined, depth: depth - 1) }
        subtable.pointer.deallocate()
        buddy.pointer.deallocate()
        subtablesOfDepth[depth] -= 2
        subtablesOfDepth[depth - 1] += 1
        while directoryDepth > 0, subtablesOfDepth[directoryDepth] == 0 { halveDirectory() }
    }

    private func halveDirectory() {
        let positions = 1 << (directoryDepth - 1)
        let smaller = UnsafeMutablePointer<UInt64>.allocate(capacity: positions)
        for index in 0..<positions {
            check(directory[index * 2] == directory[index * 2 + 1], "no subtable needs the directory's last bit")
            smaller[index] = directory[index * 2]
        }
        directory.deallocate()
        directory = smaller
        directoryDepth -= 1
    }

    /// Removes all keys; their memory is freed lazily.
    func removeAll() {
        if count == 0 { return }
        removals.noteRemovalOfAllKeys()
        searchFeed?.engine.willChangeAllKeys()
        let dropped = DroppedTable(
            directory: directory, depth: directoryDepth, bytes: entryBytes + tableBytes, lazyFreeQueue: lazyFreeQueue)
        if viewVersion > 0 { openViews.takeOver(dropped, of: self) }
        savepoint?.takeUnretainedValue().didFlush(dropped, of: self)
        directory = .allocate(capacity: 1)
        directory[0] = Keyspace.word(Subtable.allocate(depth: 0), depth: 0)
        for depth in 0..<subtablesOfDepth.count { subtablesOfDepth[depth] = 0 }
        subtablesOfDepth[0] = 1
        directoryDepth = 0
        count = 0
        moving?.count = 0
        outgoing?.count = 0
        strays?.removeAll()
        slotCounts = nil
        entryBytes = 0
        expiringCollectionBytes = 0
        heap = ExpiryHeap()
        if let fieldExpiries { lazyFreeQueue.enqueueForFreeing(fieldExpiries) }
        fieldExpiries = nil
        newerStreams = NewerStreams()
    }

    /// Undoes `removeAll`. The keys keep their versions.
    func restore(_ table: DroppedTable) {
        check(count == 0, "a flush is undone after all later changes")
        // There is no memory for a second copy of the keys, and a view can be taken again.
        if table.owner != nil { openViews.abandonAll() }
        table.removeEntries { entry in
            insert(entry, hash: hashOf(entry.key))
            if entry.isString { return }
            if let value = entry.object?.takeUnretainedValue() {
                value.accountedBytes = 0
                if case .stream(let stream) = value.typed { stream.countedRDBVersion = 0 }
            }
            accountMoved(entry)
            if !entry.hasFieldExpiries { return }
            entry.flags.remove(.fieldExpiries)
            fieldExpiriesChanged(entry)
        }
    }

    /// Checks table, counts and heap against each other; for tests. Slow.
    package func checkInvariants() {
        var entries = 0
        var expiryTimes = 0
        var bytes = 0
        var expiring: Int = 0
        var depths = [Int](repeating: 0, count: subtablesOfDepth.count)
        forEachSubtable { subtable in
            depths[subtable.depth] += 1
            var inSubtable = 0
            var lastTag: UInt64 = 0
            for index in 0..<Subtable.slots {
                guard let entry = subtable.entry(at: index) else { continue }
                let tag = subtable.tag(at: index)
                inSubtable += 1
                check(tag >= lastTag, "a subtable is sorted by tag")
                lastTag = tag
                check(tag == Subtable.tag(hashOf(entry.key), depth: subtable.depth), "a slot's tag is its key's")
                for between in Subtable.home(tag)..<max(index, Subtable.home(tag)) {
                    check(subtable.entry(at: between) != nil, "no empty slot is between an entry and its home slot")
                }
                if entry.hasExpiry { expiryTimes += 1 }
                bytes += entry.allocationBytes
                if !entry.isString { bytes += entry.collectionBytes }
                if entry.hasExpiry { expiring += entry.memoryBytes }
            }
            check(inSubtable == subtable.count, "a subtable's count matches its entries")
            entries += inSubtable
        }
        check(entries == count && expiryTimes == heap.count, "the key count and the expiry heap's size match the table")
        check(depths == subtablesOfDepth, "the subtable counts match the directory")
        check(bytes == entryBytes, "the accounted memory matches the keyspace's contents")
        check(expiring == expiringBytes, "the memory accounted for keys with a TTL matches them")
        heap.checkInvariants()
        checkFieldExpiries()
    }
}
