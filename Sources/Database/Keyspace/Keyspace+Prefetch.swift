import Base

/// Prefetches the keys of the next few commands into the CPU cache.
///
/// A lookup in a large table has two cache misses: one for the slot and one for the entry. Commands run one after another, so the
/// misses add up; they took a third of a node's time under a pipelined load of random keys. Independent loads overlap, so the
/// prefetcher first requests the slots for a window of commands, then their entries, and only then do the commands execute. It
/// affects speed only.
struct KeyPrefetcher {
    /// The number of commands prefetched together.
    static let window = 16
    /// A longer argument is probably a script or a fragment, not a key, so it is not hashed.
    private static let keyBytesMax: Int = 256
    /// The maximum probe length; less than the spare slots at the end of a subtable.
    private static let slotsMax: Int = 24
    /// How many cache lines of an entry are requested.
    private static let entryLines: Int = 3

    /// The slots where the searches begin, and their tags.
    private var searches: InlineArray<16, (home: UnsafePointer<UInt64>?, tag: UInt64)> = .init(repeating: (nil, 0))
    private var count = 0

    /// Adds a key to the window and requests its slot. The keyspace must not change before `prefetchEntries`.
    @inline(__always)
    mutating func note(_ key: ByteView, in keyspace: Unmanaged<Keyspace>) {
        if key.count > KeyPrefetcher.keyBytesMax { return }
        let hash: UInt64 = keyspace._withUnsafeGuaranteedRef { $0.hasher }.inlinedHash(key)
        let location: Keyspace.Location = keyspace._withUnsafeGuaranteedRef { $0.locate(hash) }
        let home: UnsafePointer<UInt64> = location.subtable.slotAddress(of: location.tag)
        prefetch(home, lines: 1)
        searches[count] = (home, location.tag)
        count &+= 1
    }

    /// Requests the entries of the noted keys, and empties the window.
    @inline(__always)
    mutating func prefetchEntries() {
        for index in 0..<count {
            guard case (let home?, let tag) = searches[index] else { continue }
            // The key is usually in its home slot or close to it. Longer probes are left to the command.
            var offset: Int = 0
            while home[offset] != 0 && home[offset] >> 48 < tag && offset < KeyPrefetcher.slotsMax { offset &+= 1 }
            let slot: UInt64 = home[offset]
            if slot >> 48 == tag, let entry = UnsafeRawPointer(bitPattern: UInt(slot & 0xFFFF_FFFF_FFFF)) {
                prefetch(entry, lines: KeyPrefetcher.entryLines)
            }
        }
        count = 0
    }
}
