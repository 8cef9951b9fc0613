import Base
import Database
import Structures

/// Makes one replica's memory differ from that of the others, as restarts and point-in-time views do over weeks. If replicated state
/// depends on a capacity, an address or a shared page, the digests then differ.
final class AllocationHistory {
    /// Larger values would be slow to copy.
    private static let valueBytesMax: Int = 32 << 10

    private var random: RandomGenerator
    private var defragmenter: Defragmenter = Defragmenter()
    private weak var state: StateMachine?
    /// While a copy exists, a write to its collection must allocate new pages.
    private var copies: [CollectionValue] = []

    init(random: RandomGenerator) { self.random = random }

    /// Call between entries.
    func advance(_ state: StateMachine) {
        if state !== self.state {
            self.state = state
            if random.chance(2, in: 3) { state.lowerThresholds(to: drawThresholds()) }
        }
        // The keys of a move change by code of their own, and only for a few entries.
        let isAll: Bool = random.chance(1, in: 64)
        guard isAll || state.shard?.moves.move.phase == .receiving && random.chance(1, in: 2) else { return }
        if defragmenter.isFinished { defragmenter = Defragmenter() }
        for _ in 0..<48 { _ = defragmenter.step(in: state, with: EagerMover()) }
        copies.removeAll()
        for keyspace in state.internals.databases where keyspace.count > 0 {
            var strings: [[UInt8]] = []
            keyspace.forEachEntry { entry in
                guard random.chance(1, in: 2), entry.memoryBytes <= Self.valueBytesMax, isAll || keyspace.hides(entry.key) else {
                    return
                }
                if entry.isString { strings.append(entry.key.array) } else { copies.append(entry.collection.copy()) }
            }
            for key in strings { key.withView { keyspace.reallocateString($0, spareBytes: random.choice(of: [0, 0, 24, 300])) } }
        }
    }

    private func drawThresholds() -> KeyspaceThresholds {
        var thresholds: KeyspaceThresholds = KeyspaceThresholds()
        thresholds.slabBlocksMax = random.choice(of: [2, 4, 16])
        thresholds.toleratedSlabBytes = random.choice(of: [256, 2_000])
        thresholds.lazyFreeCountMin = random.choice(of: [1, 8, thresholds.lazyFreeCountMin])
        thresholds.longStringBytes = random.choice(of: [257, 257, thresholds.longStringBytes])
        thresholds.smallCollectionBytes = random.choice(of: [0, 300, thresholds.smallCollectionBytes])
        thresholds.pendingBytesMax = random.choice(of: [0, 200, thresholds.pendingBytesMax])
        return thresholds
    }
}

/// Moves every allocation, and spoils the old one, so that a reference that was not updated shows.
private final class EagerMover: BlockMover {
    /// A slab is offered once for each of its keys.
    private var remainingBytes: Int = 64 << 10
    private var lastBytes: Int = 0

    func shouldMove(_ block: UnsafeMutableRawPointer, bytes: Int) -> Bool { bytes <= remainingBytes }

    func copy(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer? {
        let fresh: UnsafeMutableRawPointer = .allocate(byteCount: bytes, alignment: 16)
        fresh.copyMemory(from: block, byteCount: bytes)
        remainingBytes -= bytes
        lastBytes = bytes
        return fresh
    }

    func retire(_ block: UnsafeMutableRawPointer) {
        spoil(block)
        block.deallocate()
    }

    /// The compiler would remove a store that it can see is followed by `deallocate`.
    @inline(never)
    private func spoil(_ block: UnsafeMutableRawPointer) {
        block.initializeMemory(as: UInt8.self, repeating: 0xDB, count: lastBytes)
    }
}
