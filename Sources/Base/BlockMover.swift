/// Moves allocations out of a sparse part of the heap, so that its pages can return to the system
/// (docs/internals/memory.md#returning-memory). Only the driver knows the heap, and only the owner of a block knows its references.
package protocol BlockMover: AnyObject {
    func shouldMove(_ block: UnsafeMutableRawPointer, bytes: Int) -> Bool
    /// A copy in a better place, which the caller owns; nil if there is no such place.
    func copy(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer?
    /// Takes over a block that was copied, and frees it now or later.
    func retire(_ block: UnsafeMutableRawPointer)
}

extension BlockMover {
    /// The block's address from now on.
    package func moved(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer {
        guard shouldMove(block, bytes: bytes), let fresh = copy(block, bytes: bytes) else { return block }
        retire(block)
        return fresh
    }
}

/// What a node knows of its own memory. The driver compares it with the resident size.
package struct HeapUsage {
    package var dataBytes: Int = 0
    /// With buffers, caches and the old values of views.
    package var accountedBytes: Int = 0
    /// Deleted data is still being freed, or a view may hold some, and share pages that therefore can't move.
    package var isFreeing: Bool = false
    /// The number of MEMORY PURGE commands so far.
    package var purges: UInt64 = 0

    package init() {}
}
