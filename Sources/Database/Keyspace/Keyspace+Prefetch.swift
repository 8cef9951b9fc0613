import Base

/// Prefetches the keys of the next few commands into the CPU cache.
///
/// A lookup in a large table has two cache misses: one for the slot and one for the entry. Commands run one after another, so the
/// misses add up; they took a third of a node's time under a pipelined load of random keys. Independent loads overlap, so the
/// prefetcher first touches the slots for a window of commands, then their entries, and only then do the commands execute. It
/// affects speed only.
struct KeyPrefetcher {
    /// The number of commands prefetched together.
    static let window = 16

    /// The slots where the searches begin, and their tags.
    private var slots: InlineArray<16, UInt> = .init(repeating: 0)
    private var tags: InlineArray<16, UInt64> = .init(repeating: 0)
    /// The entries found in the window.
    private var entries: InlineArray<16, UInt> = .init(repeating: 0)
    private var count = 0
    /// Accumulates the loaded bytes, so that the compiler can't optimize the loads away.
    private(set) var sum: UInt64 = 0

    /// Adds a key to the window, without loading its slot yet.
    @inline(__always)
    mutating func note(_ key: ByteView, in keyspace: Keyspace) {
        check(count < KeyPrefetcher.window, "the prefetch window is not full")
        let location = keyspace.locate(keyspace.hashOf(key))
        slots[count] = location.subtable.slotAddress(of: location.tag)
        tags[count] = location.tag
        count += 1
    }

    /// Touches the slots of the noted keys, then their entries.
    @inline(__always)
    mutating func prefetchAhead() {
        for index in 0..<count { sum &+= Subtable.slot(at: slots[index]) }
        for index in 0..<count {
            // The key is usually in its home slot or close to it. Longer probes are left to the command.
            var address = slots[index]
            entries[index] = 0
            for _ in 0..<KeyPrefetcher.slotsMax {
                let slot = Subtable.slot(at: address)
                if slot == 0 || slot >> 48 > tags[index] { break }
                if slot >> 48 == tags[index], let entry = UnsafeRawPointer(bitPattern: UInt(slot & 0xFFFF_FFFF_FFFF)) {
                    sum &+= UInt64(entry.load(as: UInt8.self))
                    entries[index] = UInt(bitPattern: entry)
                    break
                }
                address += 8
            }
        }
        // Then touch the rest of each small entry. Otherwise the command would stall on it at its next reference count update.
        for index in 0..<count {
            guard let pointer = UnsafeMutableRawPointer(bitPattern: entries[index]) else { continue }
            let last = min(StoredKey(pointer: pointer).byteCount, KeyPrefetcher.bytesMax) - 1
            var offset = KeyPrefetcher.lineBytes
            while offset <= last {
                sum &+= UInt64(pointer.load(fromByteOffset: offset, as: UInt8.self))
                offset += KeyPrefetcher.lineBytes
            }
            sum &+= UInt64(pointer.load(fromByteOffset: last, as: UInt8.self))
        }
        count = 0
    }

    /// The maximum probe length; less than the spare slots at the end of a subtable.
    private static let slotsMax = 24
    private static let lineBytes = 64
    /// The maximum bytes of an entry to touch.
    private static let bytesMax = 256
}
