/// A histogram of durations with eight buckets per power of two, so a percentile is off by at most one eighth. It has a fixed
/// size and allocates only once. Recording takes constant time.
package struct DurationHistogram: Sendable {
    /// The number of buckets per power of two.
    private static let steps: UInt64 = 8
    private var buckets = [UInt64](repeating: 0, count: Int(62 * DurationHistogram.steps))
    /// Number of durations recorded.
    package private(set) var count: UInt64 = 0
    /// The sum of all durations, in nanoseconds.
    package private(set) var totalNanoseconds: UInt64 = 0
    /// The longest duration, in nanoseconds.
    package private(set) var maxNanoseconds: UInt64 = 0

    package init() {}

    /// Counts a duration, once or several times.
    package mutating func record(_ duration: Nanoseconds, count times: UInt64 = 1) {
        let value = duration.rawValue
        buckets[DurationHistogram.bucket(of: value)] += times
        count += times
        totalNanoseconds &+= value &* times
        maxNanoseconds = max(maxNanoseconds, value)
    }

    /// Adds the counts of `other` to this histogram.
    package mutating func merge(_ other: DurationHistogram) {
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
            if seen >= wanted { return Nanoseconds(min(DurationHistogram.upperBound(index), maxNanoseconds)) }
        }
        return Nanoseconds(maxNanoseconds)
    }

    /// The number of durations up to `duration`. Only whole buckets count: a bucket whose upper bound is larger is excluded.
    package func count(upTo duration: Nanoseconds) -> UInt64 {
        var sum: UInt64 = 0
        for (index, bucket) in buckets.enumerated() {
            if DurationHistogram.upperBound(index) > duration.rawValue { break }
            sum += bucket
        }
        return sum
    }

    /// The mean, zero when nothing was recorded.
    package var mean: Nanoseconds { Nanoseconds(count == 0 ? 0 : totalNanoseconds / count) }

    /// Each value below 16 has its own bucket. For larger values, the three bits after the leading one select the bucket within
    /// the power of two.
    private static func bucket(of value: UInt64) -> Int {
        if value < 2 * steps { return Int(value) }
        let exponent = UInt64(63 - value.leadingZeroBitCount)
        return Int((exponent - 3) * steps + (value >> (exponent - 3)))
    }

    /// The largest value that belongs to a bucket.
    private static func upperBound(_ bucket: Int) -> UInt64 {
        let index = UInt64(bucket)
        if index < 2 * steps { return index }
        let exponent = index / steps - 1 + 3
        let step = index % steps
        return (((steps + step + 1) << (exponent - 3)) &- 1)
    }
}
