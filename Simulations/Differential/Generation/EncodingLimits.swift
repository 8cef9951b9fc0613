import Base
import Database
import Structures

/// The size limits of the compact encodings, set on both sides before a sequence. Some sequences cross them with a few elements,
/// and others use the defaults.
package struct EncodingLimits: Equatable, Sendable {
    package var entries: Int
    package var valueBytes: Int
    package var integers: Int
    package var listSize: Int
    package var streamEntries: Int
    package var sparseBytes: Int

    package static let defaults = EncodingLimits(
        entries: 128, valueBytes: 64, integers: 512, listSize: -2, streamEntries: 100, sparseBytes: 3000)
    package static let tiny = EncodingLimits(
        entries: 4, valueBytes: 16, integers: 4, listSize: 3, streamEntries: 1, sparseBytes: 100)
    /// Limits that a few commands exceed. List chunks can become small enough to be merged, which chunks of three elements never
    /// do.
    package static let medium = EncodingLimits(
        entries: 20, valueBytes: 32, integers: 30, listSize: 8, streamEntries: 10, sparseBytes: 400)

    /// Draws the limits for a sequence.
    static func draw(_ random: inout RandomGenerator) -> EncodingLimits {
        var limits = [defaults, defaults, tiny, medium][random.index(below: 4)]
        if random.chance(1, in: 4) { limits.listSize = [-1, -3, -5, 0, 1, 30][random.index(below: 6)] }
        return limits
    }

    /// The parameters by name. `isPeer`: only those that Redis 7.0 knows.
    package func parameters(isPeer: Bool) -> [(name: String, value: Int)] {
        var list = [
            ("hash-max-listpack-entries", entries), ("hash-max-listpack-value", valueBytes),
            ("zset-max-listpack-entries", entries), ("zset-max-listpack-value", valueBytes),
            ("set-max-intset-entries", integers), ("list-max-listpack-size", listSize),
            ("stream-node-max-entries", streamEntries), ("hll-sparse-max-bytes", sparseBytes),
        ]
        if !isPeer { list += [("set-max-listpack-entries", entries), ("set-max-listpack-value", valueBytes)] }
        return list
    }

    /// The same limits in the state machine's format.
    var collectionLimits: CollectionLimits {
        var limits = CollectionLimits()
        (limits.hashEntries, limits.sortedSetEntries, limits.setEntries) = (entries, entries, entries)
        (limits.hashValueBytes, limits.sortedSetValueBytes, limits.setValueBytes) = (valueBytes, valueBytes, valueBytes)
        (limits.setIntegers, limits.listSize, limits.streamNodeEntries) = (integers, listSize, streamEntries)
        limits.hyperLogLogSparseBytes = sparseBytes
        return limits
    }

    /// A description for reports.
    var text: String { "listpack limit \(entries), list-max-listpack-size \(listSize)" }
}
