import CIntrinsics

/// Prefetches `lines` cache lines of 64 bytes from an address, so that their cache misses overlap. The memory need not be
/// readable.
@inlinable @inline(__always)
package func prefetch(_ start: UnsafeRawPointer, lines: Int) {
    for line in 0..<lines { coracle_prefetch(start + 64 * line) }
}
