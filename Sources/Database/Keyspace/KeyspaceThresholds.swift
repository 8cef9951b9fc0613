import Base

/// The sizes at which one replica changes how it stores, frees or encodes keys. No replicated state may depend on them. `kvd` keeps
/// the defaults, and the simulator gives each replica smaller ones, because its states would never reach these.
package struct KeyspaceThresholds: Sendable {
    /// A block's position in its slab is one byte.
    package var slabBlocksMax: Int = 256
    /// Free bytes in slabs that start no compaction: more than one empty slab of every size.
    package var toleratedSlabBytes: Int = 1 << 20
    /// Collections with fewer elements are freed at once.
    package var lazyFreeCountMin: Int = 256
    /// A view keeps the allocation of a string of this size or more, instead of copying it before a change.
    package var longStringBytes: Int = 1 << 14
    /// A view encodes larger collections incrementally.
    package var smallCollectionBytes: Int = 1 << 12
    /// A view starts a new buffer for old values when the last one exceeds this size.
    package var pendingBytesMax: Int = 1 << 17

    package init() {}
}

extension StateMachine {
    /// Call between entries.
    package func lowerThresholds(to thresholds: KeyspaceThresholds) {
        let services: KeyspaceServices = execution.services
        check((1...256).contains(thresholds.slabBlocksMax), "a slab has 1 to 256 blocks")
        check(thresholds.longStringBytes > KeySlabs.blockBytesMax, "a long string is in no slab")
        check(thresholds.longStringBytes <= services.openViews.thresholds.longStringBytes, "a string in a view stays long")
        services.lazyFreeQueue.slabs.blocksMax = thresholds.slabBlocksMax
        services.lazyFreeQueue.collectionCountMin = thresholds.lazyFreeCountMin
        services.compactor.toleratedBytes = thresholds.toleratedSlabBytes
        services.openViews.thresholds = thresholds
    }
}
