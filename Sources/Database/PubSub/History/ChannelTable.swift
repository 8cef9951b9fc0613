import Base

/// Finds the channels of the history by name. It uses open addressing with linear probing, and each slot has its channel's hash.
/// So adding or removing a channel touches about one cache line, and no other channel.
struct ChannelTable {
    private struct Slot {
        var hash: UInt64 = 0
        var channel: ChannelHistory?

        /// Reading the reference would count it, and so miss the cache for the channel.
        var isFilled: Bool { hash != 0 }
    }

    private let seed: UInt64
    /// At most three quarters are filled.
    private var slots: [Slot] = Array(repeating: Slot(), count: 8)
    private(set) var count: Int = 0

    init(seed: UInt64) { self.seed = seed }

    /// Never 0.
    private func hash(_ kind: TopicKind, _ name: ByteView) -> UInt64 {
        Base.hash(name, seed: seed &+ UInt64(kind.rawValue)) | 1 << 63
    }

    private func home(_ hash: UInt64) -> Int { Int(truncatingIfNeeded: hash) & (slots.count &- 1) }
    private func next(_ index: Int) -> Int { (index &+ 1) & (slots.count &- 1) }

    /// The slot that has the channel, or the empty one where it belongs.
    private func index(_ kind: TopicKind, _ name: ByteView, _ hash: UInt64) -> Int {
        var index: Int = home(hash)
        while slots[index].isFilled {
            if slots[index].hash == hash, let channel = slots[index].channel, channel.kind == kind,
                channel.withName({ $0.equals(name) })
            {
                break
            }
            index = next(index)
        }
        return index
    }

    func find(_ kind: TopicKind, _ name: ByteView) -> ChannelHistory? { slots[index(kind, name, hash(kind, name))].channel }

    mutating func findOrAdd(_ kind: TopicKind, _ name: ByteView) -> ChannelHistory {
        let hash: UInt64 = hash(kind, name)
        let index: Int = index(kind, name, hash)
        if let known = slots[index].channel { return known }
        let created: ChannelHistory = .make(kind, name, hash: hash)
        slots[index] = Slot(hash: hash, channel: created)
        count += 1
        if count * 4 > slots.count * 3 { grow() }
        return created
    }

    private mutating func grow() {
        var old: [Slot] = exchange(&slots, with: Array(repeating: Slot(), count: slots.count * 2))
        for from in old.indices where old[from].isFilled {
            var index: Int = home(old[from].hash)
            while slots[index].isFilled { index = next(index) }
            // A copy would count references, and so miss the cache for each channel.
            swap(&slots[index], &old[from])
        }
    }

    mutating func remove(_ channel: ChannelHistory) {
        var hole: Int = home(channel.hash)
        while slots[hole].hash != channel.hash || slots[hole].channel !== channel {
            check(slots[hole].isFilled, "a channel with a history is in the table")
            hole = next(hole)
        }
        // Shift later channels back into the hole, unless that would move them before their home slot.
        let mask: Int = slots.count - 1
        var index: Int = next(hole)
        while slots[index].isFilled {
            if (index &- home(slots[index].hash)) & mask >= (index &- hole) & mask {
                // Unlike the array, its buffer swaps without counting references.
                slots.withUnsafeMutableBufferPointer { $0.swapAt(hole, index) }
                hole = index
            }
            index = next(index)
        }
        slots[hole] = Slot()
        count -= 1
    }

    /// Where the search for a channel begins, for prefetching.
    func slotAddress(of channel: ChannelHistory) -> UnsafeRawPointer { slotAddress(channel.hash) }
    func slotAddress(_ kind: TopicKind, _ name: ByteView) -> UnsafeRawPointer { slotAddress(hash(kind, name)) }

    private func slotAddress(_ hash: UInt64) -> UnsafeRawPointer {
        slots.withUnsafeBytes { ByteView($0).start + home(hash) * MemoryLayout<Slot>.stride }
    }

    /// All channels, in an order that differs between nodes.
    func visit(_ body: (ChannelHistory) -> Void) {
        for slot in slots { if let channel = slot.channel { body(channel) } }
    }
}
