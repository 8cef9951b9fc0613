import CLinux
import Glibc

/// Finds out how much of the memory that the allocator has kept can hold large values. Small gaps between live values can't, and the
/// allocator's statistics don't tell the two apart without a walk of the whole heap.
package enum FreeHeap {
    /// The memory limit is probed in this many blocks.
    private static let blockCount: Int = 64
    /// Here the threshold for mappings reaches the allocator's own 32 MiB.
    static let largeLimitBytes: Int = 4 << 30

    /// Gives every large block a mapping of its own, which returns to the system when it is freed. By default the allocator soon
    /// puts blocks of up to 32 MiB into the heap, where their gaps can take half of a small node's memory.
    package static func mapLargeBlocks(memoryLimit: Int) {
        if memoryLimit >= FreeHeap.largeLimitBytes { return }
        // Mapping costs page faults, so larger nodes, whose reserve has room for gaps, map much less.
        let bytes: Int = max(128 << 10, (memoryLimit >> 20) * (memoryLimit >> 20) * 2)
        mallopt(M_MMAP_THRESHOLD, Int32(bytes))
        // That stops the allocator from adjusting this threshold too.
        mallopt(M_TRIM_THRESHOLD, Int32(4 * bytes))
    }

    /// Allocates blocks until one lies outside the present heap, and frees them all. Their pages are not touched.
    ///
    /// - Parameter isTrimmed: a `HeapTrimmer` runs. The pages that it has returned already count as the system's free memory.
    package static func reusableBytes(memoryLimit: Int, isTrimmed: Bool = false) -> Int {
        let (blockBytes, heapEnd): (Int, Int) = (max(1 << 20, memoryLimit / blockCount), Int(bitPattern: sbrk(0)))
        var blocks: [UnsafeMutableRawPointer] = []
        blocks.reserveCapacity(blockCount)
        defer { for block in blocks { free(block) } }
        var reusable: Int = 0
        while blocks.count < blockCount, let block = malloc(blockBytes) {
            blocks.append(block)
            // A block that has a mapping of its own is far from the heap.
            let distance: Int = heapEnd - Int(bitPattern: block)
            if distance < blockBytes || distance > memoryLimit { break }
            reusable += isTrimmed ? residentBytes(of: block, bytes: blockBytes) : blockBytes
        }
        return reusable
    }

    /// An estimate from one page in each quarter.
    private static func residentBytes(of block: UnsafeMutableRawPointer, bytes: Int) -> Int {
        let quarters: Int = [1, 3, 5, 7].count { (eighth: Int) -> Bool in
            let page: Int = (Int(bitPattern: block) + bytes / 8 * eighth) & -HeapPass.pageBytes
            var state: UInt8 = 0
            return mincore(UnsafeMutableRawPointer(bitPattern: page), 1, &state) == 0 && state & 1 != 0
        }
        return bytes / 4 * quarters
    }
}
