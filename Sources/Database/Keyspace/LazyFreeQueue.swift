import Base
import Structures

/// The lazy-free queue. Flushed databases and large deleted collections are freed in bounded steps, so that no log entry stalls.
package final class LazyFreeQueue {
    /// A flushed database's table.
    private struct Table {
        var directory: UnsafeMutablePointer<UInt64>
        var depth: Int
        var next = 0
        var bytes: Int

        /// Passes directory positions, and returns their estimated share of `bytes`.
        mutating func advance(by positions: Int) -> Int {
            let share: Int = bytes / ((1 << depth) - next) * positions
            next += positions
            bytes -= share
            return share
        }
    }

    /// Allocates the entries. Everything that frees one retains this queue, and so keeps the slabs alive.
    let slabs: KeySlabs = KeySlabs()
    private var tables: [Table] = []
    private var collections: [CollectionValue] = []

    /// Bytes that are still to be freed.
    private(set) var pendingBytes = 0

    var collectionCountMin: Int = KeyspaceThresholds().lazyFreeCountMin

    deinit {
        var budget = Int.max
        free(budget: &budget)
    }

    /// Whether nothing is left to free.
    var isEmpty: Bool { tables.isEmpty && collections.isEmpty }

    /// Takes over a directory with all its subtables and entries.
    func enqueueForFreeing(directory: UnsafeMutablePointer<UInt64>, depth: Int, bytes: Int) {
        tables.append(Table(directory: directory, depth: depth, bytes: bytes))
        pendingBytes += bytes
    }

    /// Queues the collection of a key that is about to be freed. One without an object needs no queueing.
    func enqueueForFreeing(collectionOf entry: StoredKey) {
        if !entry.isString, let object = entry.object { enqueueForFreeing(object.takeUnretainedValue().collection) }
    }

    /// Takes over a collection that was just removed.
    package func enqueueForFreeing(_ collection: CollectionValue) {
        if collection.elementsToFree < collectionCountMin { return }
        collections.append(collection)
    }

    /// Frees about `budget` entries and elements.
    func free(budget: inout Int) {
        // A caller without a limit relies on an empty queue.
        if !isEmpty && budget > 1 && budget != .max && takesRareBranch("slowFreeing") { budget = 1 }
        while budget > 0, let collection = collections.last {
            if collection.discard(budget: &budget) { collections.removeLast() }
        }
        while budget > 0, !tables.isEmpty {
            let last = tables.count - 1
            while budget > 0, tables[last].next < 1 << tables[last].depth {
                let word = tables[last].directory[tables[last].next]
                budget -= 1 + freeSubtable(Keyspace.subtable(word))
                pendingBytes -= tables[last].advance(by: 1 << (tables[last].depth - Int(word >> 48)))
            }
            if tables[last].next == 1 << tables[last].depth {
                tables[last].directory.deallocate()
                pendingBytes -= tables[last].bytes
                tables.removeLast()
            }
        }
    }

    private func freeSubtable(_ subtable: Subtable) -> Int {
        let count = subtable.count
        for index in 0..<Subtable.slots {
            guard let entry = subtable.entry(at: index) else { continue }
            enqueueForFreeing(collectionOf: entry)
            LazyFreeQueue.free(entry)
        }
        subtable.pointer.deallocate()
        return count
    }

    /// Frees one key and releases its collection.
    static func free(_ entry: StoredKey) {
        if !entry.isString {
            if let page = entry.barePage {
                page.release()
            } else if let value = entry.object {
                let isOpen = value._withUnsafeGuaranteedRef { value in
                    value.entry = nil
                    return value.isOpen
                }
                if !isOpen { value.release() }
            }
        }
        entry.deallocate()
    }
}
