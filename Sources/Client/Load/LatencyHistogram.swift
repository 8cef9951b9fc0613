import Base

/// A log-linear latency histogram, in the manner of HdrHistogram. With 128 buckets per power of two, the error is below 1 %.
/// Recording takes a few instructions and does not allocate.
package struct LatencyHistogram: Sendable {
    /// log2 of the number of buckets per power of two.
    private static let stepBits = 7
    private static let steps = 1 << stepBits
    /// The largest distinct value, about 73 minutes. Longer durations are counted in the last bucket.
    private static let valueMax: UInt64 = 1 << 42
    private var buckets: [UInt32]
    /// The number of recorded durations.
    package private(set) var count: UInt64 = 0
    /// The longest recorded duration, in nanoseconds.
    package private(set) var max: UInt64 = 0
    private var sum: UInt64 = 0

    /// An empty histogram.
    package init() {
        buckets = [UInt32](repeating: 0, count: LatencyHistogram.bucket(of: LatencyHistogram.valueMax) + 1)
    }

    /// Values below `2 * steps` get one bucket each. Larger values are bucketed by their highest bits.
    private static func bucket(of nanoseconds: UInt64) -> Int {
        let value = Swift.min(nanoseconds, valueMax)
        if value < UInt64(2 * steps) { return Int(value) }
        let shift = 63 - value.leadingZeroBitCount - stepBits
        return (shift << stepBits) + Int(value >> UInt64(shift))
    }

    /// The middle of a bucket, in nanoseconds.
    private static func value(of bucket: Int) -> UInt64 {
        if bucket < 2 * steps { return UInt64(bucket) }
        let shift = (bucket >> stepBits) - 1
        let low = UInt64(bucket - (shift << stepBits)) << UInt64(shift)
        return low + (UInt64(1) << UInt64(shift)) / 2
    }

    /// Counts one duration.
    package mutating func record(_ nanoseconds: UInt64) {
        buckets[LatencyHistogram.bucket(of: nanoseconds)] += 1
        count += 1
        sum &+= nanoseconds
        if nanoseconds > max { max = nanoseconds }
    }

    /// The percentile for `fraction` (0 to 1), in nanoseconds; 0 if the histogram is empty.
    package func percentile(_ fraction: Double) -> UInt64 {
        check(fraction >= 0 && fraction <= 1, "a percentile is a fraction from 0 to 1")
        if count == 0 { return 0 }
        let wanted = Swift.max(1, UInt64((fraction * Double(count)).rounded(.up)))
        var seen: UInt64 = 0
        for bucket in buckets.indices {
            seen += UInt64(buckets[bucket])
            if seen >= wanted { return Swift.min(LatencyHistogram.value(of: bucket), max) }
        }
        return max
    }

    /// The mean, in nanoseconds.
    package var mean: Double { count == 0 ? 0 : Double(sum) / Double(count) }
}
