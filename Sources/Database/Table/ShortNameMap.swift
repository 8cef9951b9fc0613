import Base

/// Finds the commands whose names have two to eight letters and that have no subcommands, with less work than `NameMap`.
/// Nearly all data commands are among them. A name is one word, and setting bit 5 of each byte lower-cases it. No other byte becomes a letter that way.
struct ShortNameMap: Sendable {
    private struct Slot {
        /// 0 for a free slot.
        var name: UInt64 = 0
        /// The table keeps it alive.
        var command: Unmanaged<Command>?
    }

    private static let slotBits: UInt64 = 10

    private let slots: [Slot]

    init(_ commands: [Command], at version: ClusterVersion) {
        var slots: [Slot] = Array(repeating: Slot(), count: 1 << ShortNameMap.slotBits)
        check(commands.count < slots.count, "the map of short names has a free slot")
        for command in commands where command.definition.version <= version && !command.isContainer {
            let bytes: [UInt8] = Array(command.name.utf8)
            guard bytes.allSatisfy({ $0 >= UInt8(ascii: "a") && $0 <= UInt8(ascii: "z") }),
                let name = bytes.withView(ShortNameMap.word)
            else { continue }
            var index: Int = ShortNameMap.home(of: name)
            while slots[index].name != 0 { index = ShortNameMap.next(index) }
            slots[index] = Slot(name: name, command: .passUnretained(command))
        }
        self.slots = slots
    }

    /// Nil if the name is not in this map. It may still be in the table.
    @inline(__always)
    func find(_ name: ByteView) -> Unmanaged<Command>? {
        guard let word = ShortNameMap.word(name) else { return nil }
        var index: Int = ShortNameMap.home(of: word)
        while slots[index].name != word && slots[index].name != 0 { index = ShortNameMap.next(index) }
        return slots[index].command
    }

    /// The name is read as its beginning and its end, which may overlap.
    @inline(__always)
    private static func word(_ name: ByteView) -> UInt64? {
        let count: Int = name.count
        if count >= 4 {
            if count > 8 { return nil }
            let end: UInt64 = UInt64(name.integer(at: count &- 4, as: UInt32.self) | 0x2020_2020)
            return UInt64(name.integer(at: 0, as: UInt32.self) | 0x2020_2020) | end &<< ((count &- 4) &* 8)
        }
        if count < 2 { return nil }
        return UInt64(name[0] | 0x20) | UInt64(name.integer(at: count &- 2, as: UInt16.self) | 0x2020) &<< ((count &- 2) &* 8)
    }

    @inline(__always)
    private static func home(of word: UInt64) -> Int {
        Int(truncatingIfNeeded: (word &* 0x9E37_79B9_7F4A_7C15) >> (64 - slotBits))
    }

    @inline(__always)
    private static func next(_ index: Int) -> Int { (index &+ 1) & (1 << slotBits - 1) }
}
