/// A log-linear histogram of durations. It has a fixed size and allocates only once. Recording takes constant time.
package struct DurationHistogram: Sendable {
    private let stepBits: Int
    private var buckets: [UInt64]
    /// Number of durations recorded.
    package private(set) var count: UInt64 = 0
    /// The sum of all durations, in nanoseconds.
    package private(set) var totalNanoseconds: UInt64 = 0
    /// The longest duration, in nanoseconds.
    package private(set) var maxNanoseconds: UInt64 = 0

    /// Each power of two has `1 << stepBits` buckets. With the default of eight, a percentile is off by at most one eighth.
    package init(stepBits: Int = 3) {
        self.stepBits = stepBits
        buckets = Array(repeating: 0, count: (65 - stepBits) << stepBits)
    }

    /// Counts a duration, once or several times.
    package mutating func record(_ duration: Nanoseconds, count times: UInt64 = 1) {
        let value = duration.rawValue
        buckets[bucket(of: value)] += times
        count += times
        totalNanoseconds &+= value &* times
        maxNanoseconds = max(maxNanoseconds, value)
    }

    /// Adds the counts of `other` to this histogram.
    package mutating func merge(_ other: DurationHistogram) {
        check(stepBits == other.stepBits, "merged histograms have the same buckets")
        for index in buckets.indices { buckets[index] += other.buckets[index] }
        count += other.count
        totalNanoseconds &+= other.totalNanoseconds
        maxNanoseconds = max(maxNanoseconds, other.maxNanoseconds)
    }

    /// The percentile for `fraction` (0 to 1): the upper bound of its bucket, capped at the longest duration. Zero if nothing was
    /// recorded.
    package func percentile(_ fraction: Double) -> Nanoseconds {
        check(fraction >= 0 && fraction <= 1, "a percentile is a fraction from 0 to 1")
        if count == 0 { return Nanoseconds(0) }
        let exact = fraction * Double(count)
        // Rounded up without `rounded`, which would need the platform's mathematics library.
        var wanted = max(1, UInt64(exact))
        if Double(wanted) < exact { wanted += 1 }
        var seen: UInt64 = 0
        for (index, bucket) in buckets.enumerated() {
            seen += bucket
            if seen >= wanted { return Nanoseconds(min(upperBound(index), maxNanoseconds)) }
        }
        return Nanoseconds(maxNanoseconds)
    }

    /// The number of durations up to `duration`. Only whole buckets count: a bucket whose upper bound is larger is excluded.
    package func count(upTo duration: Nanoseconds) -> UInt64 {
        var sum: UInt64 = 0
        for (index, bucket) in buckets.enumerated() {
            if upperBound(index) > duration.rawValue { break }
            sum += bucket
        }
        return sum
    }

    /// The mean, zero when nothing was recorded.
    package var mean: Nanoseconds { Nanoseconds(count == 0 ? 0 : totalNanoseconds / count) }

    /// The `stepBits` bits after the leading one select the bucket within the power of two. Smaller values have a bucket each.
    private func bucket(of value: UInt64) -> Int {
        let shift: Int = max(0, 63 &- value.leadingZeroBitCount &- stepBits)
        return (shift &<< stepBits) &+ Int(truncatingIfNeeded: value &>> shift)
    }

    /// The largest value that belongs to a bucket.
    private func upperBound(_ bucket: Int) -> UInt64 {
        let shift: Int = max(0, (bucket &>> stepBits) - 1)
        return (UInt64(bucket - (shift &<< stepBits) + 1) &<< shift) &- 1
    }
}
