import Base

/// The offsets of a table's members, sorted by hash: a radix sort on the top bits, then an insertion sort.
struct SortedPlaces {
    struct Place {
        let hash: UInt64
        let offset: Int
    }

    private var places: [Place]
    /// Whether some hashes are equal, which usually means duplicate members.
    let hasEqual: Bool

    var count: Int { places.count }

    @inline(__always) subscript(index: Int) -> Place { places[index] }

    /// The maximum bits per radix digit, so that the counters fit in the L1 cache.
    private static let digitBitsMax = 11
    /// If the insertion sort must move a hash further than this, the hashes are not evenly spread.
    private static let stepsMax = 32

    init(_ unsorted: [Place]) {
        var places = unsorted
        if places.count > 1 {
            // Two digits with a few more bits than are needed to tell all hashes apart.
            let bits = min(SortedPlaces.digitBitsMax, (Int.bitWidth - places.count.leadingZeroBitCount + 3) / 2)
            var others = places
            SortedPlaces.distribute(places, into: &others, shift: UInt64(64 - 2 * bits), bits: bits)
            SortedPlaces.distribute(others, into: &places, shift: UInt64(64 - bits), bits: bits)
            if !SortedPlaces.finish(&places) { places.sort { $0.hash < $1.hash } }
        }
        var hasEqual = false
        for index in places.indices.dropFirst() {
            check(places[index - 1].hash <= places[index].hash, "hashes ascend")
            if places[index - 1].hash == places[index].hash { hasEqual = true }
        }
        self.places = places
        self.hasEqual = hasEqual
    }

    /// A stable counting sort by one digit.
    private static func distribute(_ source: [Place], into target: inout [Place], shift: UInt64, bits: Int) {
        let mask = UInt64(1) << UInt64(bits) - 1
        withUnsafeTemporaryAllocation(of: Int.self, capacity: 1 << bits) { starts in
            starts.initialize(repeating: 0)
            for place in source { starts[Int(place.hash >> shift & mask)] += 1 }
            var sum = 0
            for digit in starts.indices {
                let count = starts[digit]
                starts[digit] = sum
                sum += count
            }
            target.withUnsafeMutableBufferPointer { target in
                for place in source {
                    let digit = Int(place.hash >> shift & mask)
                    target[starts[digit]] = place
                    starts[digit] += 1
                }
            }
        }
    }

    /// An insertion sort for input that is sorted by its top bits; false if that would take too long.
    private static func finish(_ places: inout [Place]) -> Bool {
        places.withUnsafeMutableBufferPointer { places in
            for index in places.indices.dropFirst() {
                let place = places[index]
                var to = index
                while to > 0, places[to - 1].hash > place.hash {
                    if index - to == stepsMax {
                        places[to] = place
                        return false
                    }
                    places[to] = places[to - 1]
                    to -= 1
                }
                places[to] = place
            }
            return true
        }
    }
}
