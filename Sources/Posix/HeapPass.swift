import Base
import CLinux
import Glibc

/// One pass over the free blocks of the allocator's main heap, in small steps (docs/internals/memory.md#returning-memory).
///
/// `malloc_trim` would return their pages in one call, which blocks for as long as the heap is large. A pass instead allocates the free
/// blocks, largest first, and discards the pages inside them. It holds them until its end, so that it finds each one once.
final class HeapPass: BlockMover {
    private static let blockBytesMax: Int = 2 << 20
    /// A larger allocation shares too little of its memory with its neighbours to be worth copying.
    private static let movedBytesMax: Int = 64 << 10
    /// The smallest allocation that is ever moved.
    static let movedBytesMin: Int = 104
    static let pageBytes: Int = sysconf(Int32(_SC_PAGESIZE))

    /// A list that is linked through the first word of each block.
    private struct Blocks {
        private var first: UnsafeMutableRawPointer?

        mutating func push(_ block: UnsafeMutableRawPointer) {
            block.storeBytes(of: first, as: UnsafeMutableRawPointer?.self)
            first = block
        }

        mutating func pop() -> UnsafeMutableRawPointer? {
            guard let block = first else { return nil }
            first = block.load(as: UnsafeMutableRawPointer?.self)
            return block
        }
    }

    private let start: Int
    /// The very end of the heap: the allocator would offer a free block beyond this again and again, in place of larger ones.
    private let end: Int
    private var collected: Blocks = Blocks()
    private var collectedCount: Int = 0
    private var collectedBytes: Int = 0
    private var requestBytes: Int = HeapPass.blockBytesMax
    /// Allocations move from above this address to below it. The blocks above it are held, so that the allocator can't choose them.
    private var boundary: Int = .max
    private var held: Blocks = Blocks()
    /// The smallest size for which there was no room below the boundary.
    private var unplacedBytes: Int = HeapPass.movedBytesMax
    /// How much the allocator has offered from beyond the end. More than the gaps there can hold means that the heap is growing.
    private var overflowBytes: Int = 0

    init(heapStart: Int) {
        start = heapStart
        end = Int(bitPattern: sbrk(0))
    }

    deinit { while release() {} }

    /// Takes one free block and discards its pages. False if there is none of `bytesMin` or more.
    func collect(bytesMin: Int) -> Bool {
        guard requestBytes >= bytesMin, let block = malloc(requestBytes) else { return false }
        let address: Int = Int(bitPattern: block)
        if address < start || address + requestBytes > end {
            free(block)
            // In small steps, because a page is lost wherever a free block is split.
            requestBytes -= max(16, requestBytes / 32)
            return true
        }
        // The allocator writes its links to the first 32 bytes when the block is freed.
        let first: Int = (address + 32 + HeapPass.pageBytes - 1) & -HeapPass.pageBytes
        let last: Int = (address + requestBytes - 8) & -HeapPass.pageBytes
        if last > first { madvise(block + (first - address), last - first, MADV_DONTNEED) }
        collected.push(block)
        collectedBytes += requestBytes
        collectedCount += 1
        // Larger blocks may have been freed meanwhile.
        if collectedCount % 256 == 0 { requestBytes = min(HeapPass.blockBytesMax, 8 * requestBytes) }
        return true
    }

    /// Frees one collected block if it is where the live allocations would be in a dense heap. False if none is left to look at.
    func makeRoom() -> Bool {
        if boundary == .max { boundary = start + (end - start - collectedBytes) / 8 * 9 }
        guard let block = collected.pop() else { return false }
        if Int(bitPattern: block) < boundary { free(block) } else { held.push(block) }
        return true
    }

    /// Frees one block. False if none is left.
    func release() -> Bool {
        guard let block = collected.pop() ?? held.pop() else { return false }
        free(block)
        return true
    }

    // MARK: BlockMover

    func shouldMove(_ block: UnsafeMutableRawPointer, bytes: Int) -> Bool {
        let address: Int = Int(bitPattern: block)
        return bytes < unplacedBytes && bytes >= HeapPass.movedBytesMin && address >= boundary + HeapPass.blockBytesMax
            && address < end
    }

    func copy(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer? {
        // The allocator prefers what commands have freed since the collection, wherever that is.
        for _ in 0..<64 {
            guard let fresh = malloc(bytes) else { return nil }
            // The last block that `makeRoom` freed may reach beyond the boundary.
            if Int(bitPattern: fresh) < boundary + HeapPass.blockBytesMax {
                fresh.copyMemory(from: block, byteCount: bytes)
                return fresh
            }
            held.push(fresh)
            if Int(bitPattern: fresh) + bytes <= end { continue }
            overflowBytes += bytes
            if overflowBytes < 8 * HeapPass.blockBytesMax { continue }
            unplacedBytes = bytes - bytes / 8
            overflowBytes -= HeapPass.blockBytesMax / 8
            break
        }
        return nil
    }

    func retire(_ block: UnsafeMutableRawPointer) { held.push(block) }
}
