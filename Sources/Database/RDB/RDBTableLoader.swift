import Base
import Structures

/// Reads the members of a large set, or the fields and values of a large hash, into a table.
///
/// They come in any order, so inserting them one by one would cause a cache miss for each. Instead they are read up to a million
/// at a time, sorted by their hashes, and read again in that order. An empty tree is then bulk-loaded, and a non-empty one gets
/// its insertions in order. Sorting also makes duplicates adjacent.
struct RDBTableLoader {
    private let reader: RDBReader
    private let seed: UInt64
    private let hasValues: Bool

    /// The maximum number of members sorted at once, which bounds the temporary memory.
    private let batchMax: Int

    init(_ reader: RDBReader, seed: UInt64, hasValues: Bool, batchMax: Int = 1 << 20) {
        check(batchMax > 0, "a batch has members")
        self.reader = reader
        self.seed = seed
        self.hasValues = hasValues
        self.batchMax = batchMax
    }

    /// Reads `count` entries. Returns the table's root, which the caller owns, and its accounted size.
    func table(count: Int) throws(RDBError) -> (root: Page, bytes: Int) {
        let again = reader.again()
        var table = ByteStringTable(root: KeyedLeaf(hasValues: hasValues).page, seed: seed)
        var bytes = 0
        do throws(RDBError) {
            var left = count
            while left > 0 {
                let positions = SortedOffsets(try hashes(min(left, batchMax)))
                if table.count == 0, !positions.hasEqual {
                    let root = try built(again, positions, &bytes)
                    table.root.release()
                    table = ByteStringTable(root: root, seed: seed)
                } else {
                    try put(again, positions, into: &table, &bytes)
                }
                left -= positions.count
            }
        } catch {
            table.root.release()
            throw error
        }
        check(table.count == count, "the table has every member that was read")
        return (table.root, bytes)
    }

    /// Reads the next `count` members and returns their hashes and offsets.
    private func hashes(_ count: Int) throws(RDBError) -> [SortedOffsets.Place] {
        var positions: [SortedOffsets.Place] = []
        // The count is untrusted.
        positions.reserveCapacity(min(count, 1 << 12))
        for _ in 0..<count {
            let offset = reader.offset
            positions.append(SortedOffsets.Place(hash: hash(try reader.string(), seed: seed), offset: offset))
            if hasValues { try reader.skipString() }
        }
        return positions
    }

    /// How many entries ahead to prefetch.
    private static let ahead = 8

    /// Re-reads the entries at `positions`, in that order, and calls `body` with each. Stops at the first error.
    @inline(__always)
    private func forEach(
        _ again: RDBReader, _ positions: SortedOffsets, _ bytes: inout Int,
        _ body: (_ hash: UInt64, _ member: ByteView, _ value: ByteView) throws(RDBError) -> Void
    ) throws(RDBError) {
        for index in 0..<positions.count {
            if index + RDBTableLoader.ahead < positions.count {
                again.prefetchAhead(positions[index + RDBTableLoader.ahead].offset)
            }
            let position = positions[index]
            again.go(to: position.offset)
            let member = try again.string()
            let value = hasValues ? try again.string() : .empty
            try body(position.hash, member, value)
            bytes += hasValues ? HashValue.entryBytes(member.count, value.count) : SetValue.entryBytes(member.count)
        }
    }

    /// Bulk-loads a tree. The entries' hashes must all differ.
    private func built(_ again: RDBReader, _ positions: SortedOffsets, _ bytes: inout Int) throws(RDBError) -> Page {
        var builder = KeyedTreeBuilder(hasValues: hasValues)
        do throws(RDBError) {
            try forEach(again, positions, &bytes) { hash, member, value throws(RDBError) in
                builder.append(hash, KeyedElement(member), value: value)
            }
        } catch {
            builder.discard()
            throw error
        }
        return builder.finish()
    }

    private func put(
        _ again: RDBReader, _ positions: SortedOffsets, into table: inout ByteStringTable, _ bytes: inout Int
    ) throws(RDBError) {
        try forEach(again, positions, &bytes) { hash, member, value throws(RDBError) in
            let put = table.tree.put(hash, KeyedElement(member), value: value, replacing: false)
            if put != .inserted { throw .duplicate }
        }
    }
}
