import Base
import RESP

/// Prefetches the keys of the next few commands into the CPU cache. It affects speed only.
///
/// A lookup in a large table has two cache misses: one for the slot, and then one for the entry. The prefetcher overlaps both
/// with other work. While four commands execute, the CPU loads the entries of the next four and the slots of the four after those
/// (docs/internals/write-path.md).
struct KeyPrefetcher: ~Copyable {
    /// The keyspace may be resized between the two stages, so the second stage locates the hash again.
    private struct Search {
        var keyspace: Unmanaged<Keyspace>
        var hash: UInt64
    }

    static var step: Int { StateMachine.prefetchStep }
    /// The most keys that can be added before `requestEntries`. That many fill the pipeline at its start.
    static var depth: Int { 2 * step }
    /// A longer argument is probably a script or a fragment, not a key, so it is not hashed.
    private static var keyBytesMax: Int { 256 }

    /// Not an `InlineArray`, which the compiler copies for some reads.
    private let searches: UnsafeMutablePointer<Search> = .allocate(capacity: KeyPrefetcher.depth)
    /// A stage computes all its addresses before it requests any. A request that misses the TLB stalls the instructions after it, so
    /// only adjacent requests overlap.
    private let addresses: UnsafeMutablePointer<UnsafeRawPointer> = .allocate(capacity: KeyPrefetcher.depth)
    private var count: Int = 0

    init() { addresses.initialize(repeating: UnsafeRawPointer(searches), count: KeyPrefetcher.depth) }

    deinit {
        searches.deallocate()
        addresses.deallocate()
    }

    /// Adds a key. Its keyspace must live as long as the prefetcher.
    @inline(__always)
    mutating func add(_ key: ByteView, in keyspace: Unmanaged<Keyspace>) {
        if key.count > KeyPrefetcher.keyBytesMax { return }
        let index: Int = count
        check(index < KeyPrefetcher.depth, "the prefetched keys fit their buffer")
        let hash: UInt64 = keyspace._withUnsafeGuaranteedRef { $0.hasher }.inlinedHash(key)
        let location: Keyspace.Location = keyspace._withUnsafeGuaranteedRef { $0.locate(hash) }
        searches[index] = Search(keyspace: keyspace, hash: hash)
        addresses[index] = location.subtable.slotAddress(of: location.tag)
        count = index &+ 1
    }

    /// The first stage: requests the slots of the added keys.
    @inline(__always)
    func requestSlots() {
        forEachAddress(count: count) { (slot: UnsafeRawPointer) in
            prefetch(slot, lines: 1)
            prefetch(slot + 8 * (Subtable.nearSlots - 1), lines: 1)
        }
    }

    /// The second stage: requests the entries of the added keys, and forgets the keys.
    @inline(__always)
    mutating func requestEntries() {
        let addresses: UnsafeMutablePointer<UnsafeRawPointer> = addresses
        var found: Int = 0
        for search in UnsafeBufferPointer(start: searches, count: count) {
            let location: Keyspace.Location = search.keyspace._withUnsafeGuaranteedRef { $0.locate(search.hash) }
            guard let entry = location.subtable.firstEntryAddress(with: location.tag) else { continue }
            addresses[found] = entry
            found &+= 1
        }
        count = 0
        forEachAddress(count: found) { (entry: UnsafeRawPointer) in
            // The first 104 bytes of an allocation that is aligned to 8: two or three lines.
            prefetch(entry, lines: 2)
            prefetch(entry + 96, lines: 1)
        }
    }

    /// Rounds `count` up to whole steps, which need no loop. Requesting an old address again is harmless.
    @inline(__always)
    private func forEachAddress(count: Int, _ request: (UnsafeRawPointer) -> Void) {
        let addresses: UnsafeMutablePointer<UnsafeRawPointer> = addresses
        if count == 0 { return }
        for index in 0..<KeyPrefetcher.step { request(addresses[index]) }
        if count <= KeyPrefetcher.step { return }
        for index in KeyPrefetcher.step..<KeyPrefetcher.depth { request(addresses[index]) }
    }
}

extension Execution {
    /// The keys of one command are prefetched in groups of this size.
    fileprivate static var prefetchedKeysMax: Int { 16 }

    /// For a command whose arguments are all keys, or pairs (`step` 2) of a key and a value: call it before the key at `index` is
    /// looked up. `KeyPrefetcher` sees only the first key of a command.
    @inline(__always)
    package func prefetchKeys(before index: Int, step: Int = 1) {
        if (index - 1) & (Execution.prefetchedKeysMax * step - 1) != 0 || arguments.count - index < 4 * step { return }
        keyspace.prefetchKeys(arguments, from: index, step: step)
    }
}

extension Keyspace {
    /// A table with fewer keys stays in the cache.
    private static var prefetchedCountMin: Int { 1024 }

    /// Both stages of `KeyPrefetcher` for a group of keys, so that their cache misses overlap.
    @inline(never)
    fileprivate func prefetchKeys(_ arguments: Arguments.Views, from first: Int, step: Int) {
        if count < Keyspace.prefetchedCountMin { return }
        let keys: Int = min(Execution.prefetchedKeysMax, (arguments.count - first) / step)
        withUnsafeTemporaryAllocation(of: Location.self, capacity: Execution.prefetchedKeysMax) { locations in
            for key in 0..<keys {
                locations.initializeElement(at: key, to: locate(hasher.inlinedHash(arguments[first + key * step])))
            }
            for location in locations[..<keys] {
                let slot: UnsafeRawPointer = location.subtable.slotAddress(of: location.tag)
                prefetch(slot, lines: 1)
                prefetch(slot + 8 * (Subtable.nearSlots - 1), lines: 1)
            }
            for location in locations[..<keys] {
                if let entry = location.subtable.firstEntryAddress(with: location.tag) { prefetch(entry, lines: 3) }
            }
        }
    }
}
