import Base

/// The offsets of a table's members, sorted by hash: a radix sort on the top bits, then an insertion sort.
@usableFromInline package struct SortedOffsets {
    @usableFromInline package struct Place {
        @usableFromInline package let hash: UInt64
        @usableFromInline package let offset: Int

        @inlinable package init(hash: UInt64, offset: Int) {
            self.hash = hash
            self.offset = offset
        }
    }

    @usableFromInline var places: [Place]
    /// Whether some hashes are equal, which usually means duplicate members.
    package let hasEqual: Bool

    @inlinable package var count: Int { places.count }

    @inlinable @inline(__always) package subscript(index: Int) -> Place { places[index] }

    /// The maximum bits per radix digit, so that the counters fit in the L1 cache.
    private static let digitBitsMax = 11
    /// If the insertion sort must move a hash further than this, the hashes are not evenly spread.
    private static let stepsMax = 32

    package init(_ unsorted: [Place]) {
        var positions = unsorted
        if positions.count > 1 {
            // Use two radix digits, which together have a few more bits than the number of hashes needs.
            let bits = min(SortedOffsets.digitBitsMax, (Int.bitWidth - positions.count.leadingZeroBitCount + 3) / 2)
            var others = positions
            SortedOffsets.distribute(positions, into: &others, shift: UInt64(64 - 2 * bits), bits: bits)
            SortedOffsets.distribute(others, into: &positions, shift: UInt64(64 - bits), bits: bits)
            if !SortedOffsets.finish(&positions) { positions.sort { $0.hash < $1.hash } }
        }
        var hasEqual = false
        for index in positions.indices.dropFirst() {
            check(positions[index - 1].hash <= positions[index].hash, "hashes ascend")
            if positions[index - 1].hash == positions[index].hash { hasEqual = true }
        }
        self.places = positions
        self.hasEqual = hasEqual
    }

    /// A stable counting sort by one digit.
    private static func distribute(_ source: [Place], into target: inout [Place], shift: UInt64, bits: Int) {
        let mask = UInt64(1) << UInt64(bits) - 1
        withUnsafeTemporaryAllocation(of: Int.self, capacity: 1 << bits) { starts in
            starts.initialize(repeating: 0)
            for position in source { starts[Int(position.hash >> shift & mask)] += 1 }
            var sum = 0
            for digit in starts.indices {
                let count = starts[digit]
                starts[digit] = sum
                sum += count
            }
            target.withUnsafeMutableBufferPointer { target in
                for position in source {
                    let digit = Int(position.hash >> shift & mask)
                    target[starts[digit]] = position
                    starts[digit] += 1
                }
            }
        }
    }

    /// An insertion sort for input that is sorted by its top bits; false if that would take too long.
    private static func finish(_ positions: inout [Place]) -> Bool {
        positions.withUnsafeMutableBufferPointer { positions in
            for index in positions.indices.dropFirst() {
                let position = positions[index]
                var to = index
                while to > 0, positions[to - 1].hash > position.hash {
                    if index - to == stepsMax {
                        positions[to] = position
                        return false
                    }
                    positions[to] = positions[to - 1]
                    to -= 1
                }
                positions[to] = position
            }
            return true
        }
    }
}
