/// The limits at which collections leave their compact encodings, named as in Redis's configuration. They determine the reply of
/// OBJECT ENCODING, so they are part of the replicated state.
@usableFromInline package struct CollectionLimits: Equatable, Sendable {
    /// `hash-max-listpack-entries`.
    package var hashEntries = 512
    /// `hash-max-listpack-value`, in bytes.
    package var hashValueBytes = 64
    /// `list-max-listpack-size`: the number of elements per chunk, or -1 to -5 for 4 to 64 KiB. 0 acts as 1, and values below -5
    /// act as -5.
    package var listSize = -2
    /// `set-max-intset-entries`.
    package var setIntegers = 512
    /// `set-max-listpack-entries`.
    package var setEntries = 128
    /// `set-max-listpack-value`, in bytes.
    package var setValueBytes = 64
    /// `zset-max-listpack-entries`.
    package var sortedSetEntries = 128
    /// `zset-max-listpack-value`, in bytes.
    package var sortedSetValueBytes = 64
    /// `hll-sparse-max-bytes`: the longest sparse HyperLogLog.
    package var hyperLogLogSparseBytes = 3000
    /// `stream-node-max-bytes`. 0 and values above `streamNodeBytesMax` act as `streamNodeBytesMax`.
    package var streamNodeBytes = 4096
    /// `stream-node-max-entries`; 0 for no limit.
    package var streamNodeEntries = 100

    /// The maximum size of a node with several entries, so that copying one never takes long.
    static let streamNodeBytesMax = 1 << 20

    /// Redis's defaults.
    package init() {}
}

/// The memory that the system allocator uses for `bytes`: 8 bytes of overhead, rounded up to a multiple of 16.
@inlinable @inline(__always)
package func allocatedBytes(_ bytes: Int) -> Int { max(32, (bytes + 8 + 15) / 16 * 16) }
