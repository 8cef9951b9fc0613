import Base
import Database

/// A cache of command lookups by name, because scripts call the same few commands repeatedly. References are unmanaged: the table
/// keeps its commands alive. The cache's content differs between nodes, so a hit must give the same result as a table lookup.
final class CommandLookupCache {
    private struct Slot {
        var name: UInt64
        /// Needed because leading zero bytes don't change `name`.
        var length: Int
        var command: Unmanaged<Command>
    }

    private static let count = 64
    private let slots: UnsafeMutablePointer<Slot?>

    init() {
        slots = .allocate(capacity: CommandLookupCache.count)
        slots.initialize(repeating: nil, count: CommandLookupCache.count)
    }

    deinit { slots.deallocate() }

    /// The cached command with this name, or nil.
    @inline(__always)
    func find(_ name: ByteView) -> Unmanaged<Command>? {
        guard let word = CommandLookupCache.word(name), let slot = slots[CommandLookupCache.place(word)], slot.name == word,
            slot.length == name.count
        else {
            return nil
        }
        return slot.command
    }

    /// Caches a command that has a body. Long names, subcommands and node-specific commands are not cached, because a hit would
    /// skip their checks.
    func note(_ name: ByteView, _ command: Command) {
        guard let word = CommandLookupCache.word(name), command.words == 1, !command.isContainer, !command.isNodeSpecific else {
            return
        }
        slots[CommandLookupCache.place(word)] = Slot(name: word, length: name.count, command: Unmanaged.passUnretained(command))
    }

    /// Packs a name of up to eight bytes into one integer.
    @inline(__always)
    private static func word(_ name: ByteView) -> UInt64? {
        if name.count == 0 || name.count > 8 { return nil }
        var word: UInt64 = 0
        for index in 0..<name.count { word = word << 8 | UInt64(name[index]) }
        return word
    }

    @inline(__always)
    private static func place(_ word: UInt64) -> Int { Int(truncatingIfNeeded: (word &* 0x9E37_79B9_7F4A_7C15) >> 58) }
}
