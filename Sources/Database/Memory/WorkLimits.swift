/// The limits that follow from a shard's free memory (docs/reference/limits.md#memory). They decide the results of commands, so a
/// change needs a new cluster version.
///
/// A node's *free memory* is what it may still allocate, with its reserve. A shard's is that of the smallest node in its largest quorum.
/// The leader puts a quarter of it into the log, as `MemoryBudget.workBytes`. The fractions below are those of the free memory.
package struct WorkLimits {
    /// A running script or transaction may exceed the growth that the budget allows by this much, so that an ordinary one is not stopped
    /// between two writes.
    package static var overdraftBytes: Int { 1 << 20 }
    package static var workBytesMin: Int { 1 << 20 }

    /// 1/4: a reply, a Lua heap or an intermediate result. Buffers grow by doubling, so a command may briefly need twice as much.
    package let workBytes: Int

    package init(workBytes: Int) { self.workBytes = workBytes }
    package init(freeBytes: Int) { workBytes = max(WorkLimits.workBytesMin, freeBytes / 4) }

    package var freeBytes: Int { 4 * workBytes }

    /// 1/4: the largest command. On its way it is copied into the log, the links and the state, beside caches and queues of a fixed
    /// size. So below 32 MiB it shrinks with the square of that, down to 1 MiB.
    package var commandBytes: Int {
        workBytes >= 32 << 20 ? workBytes : min(workBytes, max(1 << 20, workBytes * (workBytes >> 10) / (32 << 10)))
    }

    /// 1/8: what a command may take in addition because it removes data. The allocator may not reuse all of that at once.
    var removalCreditBytes: Int { workBytes / 2 }

    /// 3/8: the reply of a command that removes the data that it returns.
    package var poppedBytes: Int { workBytes + removalCreditBytes }

    /// 1/8: the replies of simultaneous writes, and the entries that XREADGROUP returns to a transaction or script.
    var sharedReplyBytes: Int { workBytes / 2 }

    /// 1/16: the arguments, the values and the replies of a transaction across shards. The log, the messages and the state all hold copies.
    package var crossShardBytes: Int { workBytes / 4 }

    /// 1/8: the parked commands, the open transactions, and each outbox.
    var queuedBytes: Int { workBytes / 2 + 1 << 20 }

    /// 1/2: what a node holds for requests, replies and views, and the copy of a string that grows.
    package var bufferBytes: Int { 2 * workBytes }

    /// 3/8, or 1/16 beyond the growth that the budget allows: the old values that a script or transaction keeps for a rollback,
    /// together with its new data.
    package func rollbackBytes(growthBytes: Int) -> Int {
        max(growthBytes + workBytes / 4, workBytes / 2 * 3) + WorkLimits.overdraftBytes
    }
}

extension MemoryBudget {
    @inline(__always) package var limits: WorkLimits { WorkLimits(workBytes: workBytes) }
}
