import Base

/// Allocates memory in multiples of 16 bytes, from blocks that are freed all at once.
///
/// It accounts for usage by the rounded sizes, never by what the system allocator uses, so a limit is reached at the same
/// instruction on every machine.
struct Allocator {
    /// Larger allocations go to the system allocator.
    static let smallMax = 1024
    static let blockBytes = 1 << 16
    /// The number of blocks that `reset` keeps for the next run.
    static let blocksKept = 16

    /// Bytes in use.
    var used = 0
    /// The value of `used` above which the next garbage collection is due.
    var collectAt = Int.max
    /// The instructions left before the interpreter checks for other work. Far below zero when a garbage collection is due.
    var budget = 0
    /// Subtracted from `budget` while a collection is due, to force that check.
    static let collectionDue = 1 << 62
    /// A free list for each size, in units of 16 bytes. Each free allocation holds the address of the next.
    private let free: UnsafeMutablePointer<UnsafeMutableRawPointer?>
    /// The unused part of the newest block.
    private var rest: UnsafeMutableRawPointer
    private var restEnd: UnsafeMutableRawPointer
    private var blocks: [UnsafeMutableRawPointer] = []
    private var blocksInUse = 0
    /// Large allocations form a doubly linked ring; each is preceded by its links.
    private let ring: UnsafeMutablePointer<Link>

    private struct Link {
        var next: UnsafeMutablePointer<Link>
        var previous: UnsafeMutablePointer<Link>
    }

    init() {
        free = .allocate(capacity: Allocator.smallMax / 16 + 1)
        free.initialize(repeating: nil, count: Allocator.smallMax / 16 + 1)
        ring = .allocate(capacity: 1)
        ring.initialize(to: Link(next: ring, previous: ring))
        rest = UnsafeMutableRawPointer(free)
        restEnd = rest
    }

    /// The size that is actually allocated for a request of `bytes`.
    @inline(__always)
    static func rounded(_ bytes: Int) -> Int { (bytes + 15) & ~15 }

    /// Allocates at least `bytes` uninitialized bytes, aligned to 16.
    @inline(__always)
    mutating func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        let size = Allocator.rounded(bytes)
        used += size
        if used > collectAt { requestCollection() }
        if size <= Allocator.smallMax, let cell = free[size >> 4] {
            free[size >> 4] = cell.load(as: UnsafeMutableRawPointer?.self)
            return cell
        }
        return allocateFresh(size)
    }

    @inline(never)
    mutating func requestCollection() {
        collectAt = .max
        budget -= Allocator.collectionDue
    }

    @inline(never)
    private mutating func allocateFresh(_ size: Int) -> UnsafeMutableRawPointer {
        if size > Allocator.smallMax { return allocateLarge(size) }
        if restEnd - rest < size { nextBlock() }
        let cell = rest
        rest += size
        return cell
    }

    private mutating func nextBlock() {
        if blocksInUse == blocks.count {
            blocks.append(.allocate(byteCount: Allocator.blockBytes, alignment: 16))
            // A `Value` has only 48 bits for an address.
            check(UInt(bitPattern: blocks[blocksInUse]) >> 48 == 0, "addresses have 48 bits")
        }
        rest = blocks[blocksInUse]
        restEnd = rest + Allocator.blockBytes
        blocksInUse += 1
    }

    private mutating func allocateLarge(_ size: Int) -> UnsafeMutableRawPointer {
        let start = UnsafeMutableRawPointer.allocate(byteCount: size + 16, alignment: 16)
        check(UInt(bitPattern: start) >> 48 == 0, "addresses have 48 bits")
        let link = start.initializeMemory(as: Link.self, to: Link(next: ring.pointee.next, previous: ring))
        ring.pointee.next.pointee.previous = link
        ring.pointee.next = link
        return start + 16
    }

    /// Frees memory that `allocate(bytes)` returned.
    @inline(__always)
    mutating func deallocate(_ cell: UnsafeMutableRawPointer, _ bytes: Int) {
        let size = Allocator.rounded(bytes)
        used -= size
        if size <= Allocator.smallMax {
            cell.storeBytes(of: free[size >> 4], as: UnsafeMutableRawPointer?.self)
            free[size >> 4] = cell
        } else {
            deallocateLarge(cell)
        }
    }

    @inline(never)
    private mutating func deallocateLarge(_ cell: UnsafeMutableRawPointer) {
        let link = (cell - 16).assumingMemoryBound(to: Link.self)
        link.pointee.next.pointee.previous = link.pointee.previous
        link.pointee.previous.pointee.next = link.pointee.next
        link.deallocate()
    }

    /// Frees all allocations.
    mutating func reset() {
        while ring.pointee.next != ring { deallocateLarge(UnsafeMutableRawPointer(ring.pointee.next) + 16) }
        free.update(repeating: nil, count: Allocator.smallMax / 16 + 1)
        while blocks.count > Allocator.blocksKept { blocks.removeLast().deallocate() }
        rest = UnsafeMutableRawPointer(free)
        restEnd = rest
        blocksInUse = 0
        used = 0
    }

    /// Frees all allocations and the allocator's own memory.
    mutating func destroy() {
        reset()
        for block in blocks { block.deallocate() }
        blocks = []
        free.deallocate()
        ring.deallocate()
    }
}
