import Base

/// Allocates the small entries of one state machine, in steps of 8 bytes and without a header for each
/// (docs/internals/memory.md#the-bytes-of-a-key).
///
/// A slab is one allocation of the system with up to 256 blocks of one size. Byte 7 of a block is its position in the slab, so
/// freeing finds the slab without aligned addresses or a lookup. An empty slab goes back to the system's allocator.
///
/// It has no lock: like the rest of a state machine, it is used by one thread at a time. No decision depends on an address.
final class KeySlabs {
    /// The smallest and the largest block.
    static var blockBytesMin: Int { 16 }
    static var blockBytesMax: Int { 256 }
    /// The byte of a block that its user must not change.
    static var positionOffset: Int { 7 }
    /// Where a free block has the address of the next one.
    private static var linkOffset: Int { 8 }
    private static var slabBytesMax: Int { 16 << 10 }

    #if UNPOOLED_KEYS
        /// AddressSanitizer sees only the system's allocations, so each block gets its own.
        private static var isPooling: Bool { false }
    #else
        private static var isPooling: Bool { true }
    #endif

    /// The start of a slab. The blocks follow it.
    private struct Header {
        let owner: Unmanaged<KeySlabs>
        /// The neighbours among the slabs of this size that are not full.
        var previous: Slab?
        var next: Slab?
        /// The last block that was freed. If there is none, the first `used` blocks are in use, and the rest are untouched.
        var free: UnsafeMutableRawPointer?
        var used: Int32 = 0
        let capacity: Int32
    }
    private typealias Slab = UnsafeMutablePointer<Header>

    /// The first slab that is not full, by block size / 8.
    private let firsts: UnsafeMutablePointer<Slab?>
    /// The size of the blocks in use, and of all blocks.
    private(set) var usedBytes: Int = 0
    private(set) var heldBytes: Int = 0
    var blocksMax: Int = KeyspaceThresholds().slabBlocksMax

    var freeBytes: Int { heldBytes &- usedBytes }

    init() {
        let count: Int = KeySlabs.blockBytesMax / 8 + 1
        firsts = .allocate(capacity: count)
        firsts.initialize(repeating: nil, count: count)
    }

    deinit {
        check(usedBytes == 0, "every key is freed before its state machine")
        for index in 0...KeySlabs.blockBytesMax / 8 { firsts[index]?.deallocate() }
        firsts.deallocate()
    }

    /// A block of `bytes`, which is a multiple of 8.
    @inline(__always)
    func allocate(bytes: Int) -> UnsafeMutableRawPointer {
        check(bytes & 7 == 0 && bytes >= KeySlabs.blockBytesMin && bytes <= KeySlabs.blockBytesMax, "a block has a slab's size")
        let slab: Slab = firsts[bytes >> 3] ?? addSlab(blockBytes: bytes)
        let block: UnsafeMutableRawPointer
        if let free = slab.pointee.free {
            block = free
            slab.pointee.free = free.load(fromByteOffset: KeySlabs.linkOffset, as: UnsafeMutableRawPointer?.self)
        } else {
            let position: Int = Int(slab.pointee.used)
            block = UnsafeMutableRawPointer(slab + 1) + position &* bytes
            block.storeBytes(of: UInt8(truncatingIfNeeded: position), toByteOffset: KeySlabs.positionOffset, as: UInt8.self)
        }
        slab.pointee.used &+= 1
        if slab.pointee.used == slab.pointee.capacity { unlink(slab, blockBytes: bytes) }
        usedBytes &+= bytes
        return block
    }

    /// Frees a block of any instance. `bytes` is the size with which it was allocated.
    static func free(_ block: UnsafeMutableRawPointer, bytes: Int) {
        let slab: Slab = slab(of: block, bytes: bytes)
        slab.pointee.owner._withUnsafeGuaranteedRef { $0.free(block, bytes: bytes, in: slab) }
    }

    /// Whether moving this block helps to empty a slab: its own is less than seven eighths full, and is not the one being filled.
    func isWorthMoving(_ block: UnsafeMutableRawPointer, bytes: Int) -> Bool {
        let slab: Slab = KeySlabs.slab(of: block, bytes: bytes)
        return slab.pointee.used * 8 < slab.pointee.capacity * 7 && firsts[bytes >> 3] != slab
    }

    /// The start and the size of the slab that has this block.
    static func allocation(of block: UnsafeMutableRawPointer, bytes: Int) -> (UnsafeMutableRawPointer, Int) {
        let slab: Slab = slab(of: block, bytes: bytes)
        return (UnsafeMutableRawPointer(slab), MemoryLayout<Header>.stride + Int(slab.pointee.capacity) * bytes)
    }

    static func usedBlocks(in start: UnsafeMutableRawPointer, bytes: Int) -> [UnsafeMutableRawPointer] {
        let slab: Slab = start.assumingMemoryBound(to: Header.self)
        var isFree: [Bool] = Array(repeating: false, count: Int(slab.pointee.capacity))
        var next: UnsafeMutableRawPointer? = slab.pointee.free
        while let block = next {
            isFree[Int(block.load(fromByteOffset: positionOffset, as: UInt8.self))] = true
            next = block.load(fromByteOffset: linkOffset, as: UnsafeMutableRawPointer?.self)
        }
        let positions: [Int] = isFree.indices.filter { !isFree[$0] }
        return positions.prefix(Int(slab.pointee.used)).map { UnsafeMutableRawPointer(slab + 1) + $0 * bytes }
    }

    /// Puts the exact copy of a slab in its place. The caller frees the old one.
    static func replace(_ old: UnsafeMutableRawPointer, with copy: UnsafeMutableRawPointer, bytes: Int) {
        let slab: Slab = copy.bindMemory(to: Header.self, capacity: 1)
        var next: UnsafeMutableRawPointer? = slab.pointee.free.map { copy + ($0 - old) }
        slab.pointee.free = next
        while let block = next {
            next = block.load(fromByteOffset: linkOffset, as: UnsafeMutableRawPointer?.self).map { copy + ($0 - old) }
            block.storeBytes(of: next, toByteOffset: linkOffset, as: UnsafeMutableRawPointer?.self)
        }
        // A full slab is in no list.
        if slab.pointee.used == slab.pointee.capacity { return }
        slab.pointee.next?.pointee.previous = slab
        slab.pointee.previous?.pointee.next = slab
        if slab.pointee.previous == nil { slab.pointee.owner.takeUnretainedValue().firsts[bytes >> 3] = slab }
    }

    @inline(__always)
    private static func slab(of block: UnsafeMutableRawPointer, bytes: Int) -> Slab {
        let position: Int = Int(block.load(fromByteOffset: positionOffset, as: UInt8.self))
        return (block - position &* bytes).assumingMemoryBound(to: Header.self) - 1
    }

    @inline(__always)
    private func free(_ block: UnsafeMutableRawPointer, bytes: Int, in slab: Slab) {
        check(slab.pointee.used > 0 && slab.pointee.free != block, "a block is freed once")
        if slab.pointee.used == slab.pointee.capacity { link(slab, blockBytes: bytes) }
        block.storeBytes(of: slab.pointee.free, toByteOffset: KeySlabs.linkOffset, as: UnsafeMutableRawPointer?.self)
        slab.pointee.free = block
        slab.pointee.used &-= 1
        usedBytes &-= bytes
        if slab.pointee.used > 0 { return }
        // The only slab with free blocks stays, so that a key that comes and goes does not allocate one each time.
        if KeySlabs.isPooling && slab.pointee.previous == nil && slab.pointee.next == nil { return }
        unlink(slab, blockBytes: bytes)
        heldBytes -= Int(slab.pointee.capacity) * bytes
        slab.deallocate()
    }

    @inline(never)
    private func addSlab(blockBytes: Int) -> Slab {
        let capacity: Int = KeySlabs.isPooling ? min(blocksMax, KeySlabs.slabBytesMax / blockBytes) : 1
        let header: Header = Header(owner: .passUnretained(self), capacity: Int32(capacity))
        let slab: Slab = UnsafeMutableRawPointer.allocate(
            byteCount: MemoryLayout<Header>.stride + capacity * blockBytes, alignment: 8
        ).initializeMemory(as: Header.self, repeating: header, count: 1)
        heldBytes += capacity * blockBytes
        link(slab, blockBytes: blockBytes)
        return slab
    }

    @inline(__always)
    private func link(_ slab: Slab, blockBytes: Int) {
        let first: Slab? = firsts[blockBytes >> 3]
        slab.pointee.previous = nil
        slab.pointee.next = first
        first?.pointee.previous = slab
        firsts[blockBytes >> 3] = slab
    }

    @inline(__always)
    private func unlink(_ slab: Slab, blockBytes: Int) {
        let next: Slab? = slab.pointee.next
        next?.pointee.previous = slab.pointee.previous
        if let previous = slab.pointee.previous { previous.pointee.next = next } else { firsts[blockBytes >> 3] = next }
    }
}
