import Base
import Database
import RESP

/// The Bloom filters of one master that the cluster has exactly (docs/internals/live-import.md#bloom-filters).
///
/// A write to a filter that exists has the same effect on every server, so the import repeats it. A write that creates one depends on the
/// master's version and `bf-*` parameters, so its key must be copied. A missing name only costs such a copy.
struct ExactFilters {
    /// The limit on the memory for the names.
    private static let bytesMax: Int = 64 << 20
    private static let overheadBytes: Int = 128

    private var names: Set<StaleKeys.Name> = []
    private var byteCount: Int = 0

    var isEmpty: Bool { names.isEmpty }

    static func isFilterCommand(_ name: ByteView) -> Bool { name.count > 3 && name.slice(0, 3).equalsIgnoringCase("bf.") }

    /// The position of the first item of BF.ADD or BF.INSERT; nil for another command. RedisBloom knows an option by its first letter.
    static func firstItem(in arguments: Arguments) -> Int? {
        if arguments[0].equalsIgnoringCase("bf.add") { return 2 }
        guard arguments[0].equalsIgnoringCase("bf.insert") else { return nil }
        return (0..<arguments.count).dropFirst(2).first {
            arguments[$0].count > 0 && arguments[$0][0] | 0x20 == UInt8(ascii: "i")
        }
        .map { $0 + 1 }
    }

    func contains(_ name: StaleKeys.Name) -> Bool { names.contains(name) }

    mutating func insert(_ name: StaleKeys.Name) {
        if byteCount > ExactFilters.bytesMax { self = ExactFilters() }
        if names.insert(name).inserted { byteCount += name.key.count + ExactFilters.overheadBytes }
    }

    mutating func remove(_ name: StaleKeys.Name) {
        if names.remove(name) != nil { byteCount -= name.key.count + ExactFilters.overheadBytes }
    }

    /// Takes a write of another type, and forgets the filters that it may remove. Redis replicates an expiry as a deletion.
    mutating func note(_ command: Command, naming written: [StaleKeys.Name]) {
        if ["flushall", "flushdb", "swapdb"].contains(command.name) { self = ExactFilters() }
        if command.name == "pexpireat" || command.name == "persist" { return }
        for name in written { remove(name) }
    }
}
