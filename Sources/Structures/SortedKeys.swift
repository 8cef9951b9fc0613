import Base

/// How many of `count` ascending keys, stored `stride` bytes apart from `start`, are less than `key`.
///
/// This is an interpolation search. Hashes are evenly spread, so the guess is only a few positions off, and the search touches
/// one or two cache lines instead of one per step of a binary search. For uneven keys (scores), it falls back to binary search
/// after a few steps.
@inlinable @inline(__always)
func countBelow(_ key: UInt64, from start: UnsafeRawPointer, count: Int, stride: Int) -> Int {
    check(count >= 0 && stride >= 8, "sorted keys have a valid count and stride")
    if count == 0 { return 0 }
    func load(_ index: Int) -> UInt64 { (start + index * stride).loadUnaligned(as: UInt64.self) }
    let first = load(0)
    if key <= first { return 0 }
    let last = load(count - 1)
    if key > last { return count }
    // From here on, first < key <= last.
    let shift = UInt64(max(0, 32 - (last &- first).leadingZeroBitCount))
    let part = ((key &- first) >> shift) &* UInt64(count - 1) / (((last &- first) >> shift) | 1)
    var place = min(max(Int(part), 1), count - 1)
    var steps = 10
    if load(place) < key {
        repeat {
            place += 1
            if load(place) >= key { return place }
            steps -= 1
        } while steps > 0
        return binarySearch(key, start, stride, low: place + 1, high: count - 1)
    }
    while load(place - 1) >= key {
        place -= 1
        steps -= 1
        if steps == 0 { return binarySearch(key, start, stride, low: 1, high: place) }
    }
    return place
}

/// Binary search for an answer between `low` and `high`.
@usableFromInline @inline(never)
func binarySearch(_ key: UInt64, _ start: UnsafeRawPointer, _ stride: Int, low: Int, high: Int) -> Int {
    check(low <= high, "a search continues only in a non-empty range")
    var (low, high) = (low, high)
    while low < high {
        let middle = (low + high) / 2
        if (start + middle * stride).loadUnaligned(as: UInt64.self) < key { low = middle + 1 } else { high = middle }
    }
    return low
}
