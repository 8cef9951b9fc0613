/// A cache of recent PFCOUNT results, keyed by the value's version, which is unique. Not replicated.
package struct HyperLogLogCounts {
    private static let places = 256
    private var versions = [UInt64](repeating: 0, count: places)
    private var counts = [UInt64](repeating: 0, count: places)

    package subscript(version: UInt64) -> UInt64? {
        get {
            let position = Int(truncatingIfNeeded: version % UInt64(HyperLogLogCounts.places))
            return version != 0 && versions[position] == version ? counts[position] : nil
        }
        set {
            guard let newValue, version != 0 else { return }
            let position = Int(truncatingIfNeeded: version % UInt64(HyperLogLogCounts.places))
            versions[position] = version
            counts[position] = newValue
        }
    }
}
