import Base

/// The locks of one shard, and the queues for them. It is an index: shares and parked commands store what they hold or want.
///
/// A *share* of a transaction takes all its locks at once, and never passes an earlier waiter for the same tag unless both only read it. So
/// no waiter starves. A *parked command* takes no locks, and runs as soon as no holder excludes it. Waiters are named by ascending sequence
/// numbers.
final class LockTable {
    /// The tags that are held exclusively.
    private var held: NumberMap<Bool> = NumberMap()
    /// For each shared tag, the `LockSet.sharedUntil` of its holders in ascending order.
    private var shared: [UInt64: [Int64]] = [:]
    private(set) var isWholeShardHeld: Bool = false
    private(set) var holderCount: Int = 0
    /// How many of the held tags are KV.ONCE ids. A lock on the whole shard doesn't wait for those, because their
    /// transactions may be waiting for it.
    private(set) var idCount: Int = 0
    private var waiters: [UInt64: LockSet] = [:]
    /// By tag, the waiters that write it and those that only read it.
    private var queues: [UInt64: OrderedSet<UInt64>] = [:]
    private var readQueues: [UInt64: OrderedSet<UInt64>] = [:]
    private var wholeShardQueue: OrderedSet<UInt64> = OrderedSet()
    /// Waiters that may be able to continue. Empty between entries.
    private var candidates: OrderedSet<UInt64> = OrderedSet()
    private var hasUnlocked: Bool = false

    /// Whether any key is locked.
    var hasHolders: Bool { holderCount > 0 }
    var tagCount: Int { held.count - idCount + shared.count }
    var hasCandidates: Bool { !candidates.isEmpty }

    /// Whether the keys of a tag must not change.
    func isHeld(_ tag: UInt64) -> Bool { isHeldExclusively(tag) || !shared.isEmpty && shared[tag] != nil }

    private func isHeldExclusively(_ tag: UInt64) -> Bool { isWholeShardHeld || held.position(of: tag) != nil }

    /// Whether the keys of a tag must not be read at a log time.
    func excludesReads(of tag: UInt64, at time: WallTime) -> Bool {
        isHeldExclusively(tag) || !shared.isEmpty && shared[tag]?.first ?? .max <= time.milliseconds
    }

    /// Whether a holder excludes one of the locks at a log time.
    func excludes(_ locks: LockSet, at time: WallTime) -> Bool {
        locks.isWholeShard && hasHolders || locks.tags.contains(where: isHeld)
            || locks.readTags.contains { excludesReads(of: $0, at: time) }
    }

    /// Whether a share with this sequence number can't take the locks now.
    func mustWait(for locks: LockSet, sequence: UInt64, at time: WallTime) -> Bool {
        func precedes(_ queue: OrderedSet<UInt64>?) -> Bool { queue?.first ?? .max < sequence }
        if excludes(locks, at: time) || precedes(wholeShardQueue) { return true }
        return locks.tags.contains { precedes(queues[$0]) || precedes(readQueues[$0]) }
            || locks.readTags.contains { precedes(queues[$0]) }
    }

    // MARK: holding

    func acquire(_ locks: LockSet) {
        holderCount += 1
        if locks.isWholeShard { isWholeShardHeld = true }
        for tag in locks.tags { held[tag] = true }
        for tag in locks.readTags {
            let position: Int = shared[tag].map { times in times.firstIndex { $0 >= locks.sharedUntil } ?? times.count } ?? 0
            shared[tag, default: []].insert(locks.sharedUntil, at: position)
        }
    }

    func release(_ locks: LockSet) {
        check(holderCount > 0, "only held locks are released")
        holderCount -= 1
        hasUnlocked = true
        for tag in locks.tags { free(tag) }
        for tag in locks.readTags { leave(tag, sharedUntil: locks.sharedUntil) }
        if locks.isWholeShard {
            isWholeShardHeld = false
            wakeAll()
        }
        if holderCount == 0 { for sequence in wholeShardQueue { wake(sequence) } }
    }

    /// Whether keys were unlocked since the last call.
    func takeUnlock() -> Bool { exchange(&hasUnlocked, with: false) }

    func acquire(id tag: UInt64) {
        idCount += 1
        held[tag] = true
    }

    func release(id tag: UInt64) {
        check(idCount > 0, "only a locked id is released")
        idCount -= 1
        free(tag)
    }

    private func free(_ tag: UInt64) {
        held[tag] = nil
        if let first = queues[tag]?.first { wake(first) }
        if let first = readQueues[tag]?.first { wake(first) }
    }

    private func leave(_ tag: UInt64, sharedUntil time: Int64) {
        guard let position = shared[tag]?.firstIndex(of: time) else { unreachable("only held locks are released") }
        shared[tag]?.remove(at: position)
        guard let earliest = shared[tag]?.first else {
            shared[tag] = nil
            return free(tag)
        }
        // Reads may have waited because a key of this holder has expired.
        if earliest > time, let first = readQueues[tag]?.first { wake(first) }
    }

    // MARK: waiting

    /// Replaces what the waiter has wanted so far.
    func enqueue(_ sequence: UInt64, for locks: LockSet) {
        dequeue(sequence)
        waiters[sequence] = locks
        if locks.isWholeShard { wholeShardQueue.insert(sequence) }
        for tag in locks.tags { queues[tag, default: OrderedSet()].insert(sequence) }
        for tag in locks.readTags { readQueues[tag, default: OrderedSet()].insert(sequence) }
    }

    /// Does nothing if the sequence number is not queued.
    func dequeue(_ sequence: UInt64) {
        candidates.remove(sequence)
        guard let locks = waiters.removeValue(forKey: sequence) else { return }
        if wholeShardQueue.remove(sequence) { wakeAll() }
        for tag in locks.tags {
            queues[tag]?.remove(sequence)
            if queues[tag]?.isEmpty == true { queues[tag] = nil }
        }
        for tag in locks.readTags {
            readQueues[tag]?.remove(sequence)
            if readQueues[tag]?.isEmpty == true { readQueues[tag] = nil }
        }
        wakeSuccessors(of: sequence, for: locks)
    }

    func wake(_ sequence: UInt64) { candidates.insert(sequence) }

    /// The oldest waiter that may be able to continue. The waiters after it follow for as long as their tags stay free, so
    /// an unlock doesn't visit the whole queue of a hot key.
    func takeCandidate() -> UInt64? {
        guard let sequence = candidates.first else { return nil }
        candidates.remove(sequence)
        if let locks = waiters[sequence] { wakeSuccessors(of: sequence, for: locks) }
        return sequence
    }

    private func wakeSuccessors(of sequence: UInt64, for locks: LockSet) {
        for tag in locks.tags + locks.readTags where !isHeldExclusively(tag) {
            if !isHeld(tag), let next = queues[tag]?.first(skipping: { $0 <= sequence }) { wake(next) }
            if let next = readQueues[tag]?.first(skipping: { $0 <= sequence }) { wake(next) }
        }
    }

    private func wakeAll() { for sequence in waiters.keys { wake(sequence) } }

    // MARK: invariants

    /// Compares the index with what the shares, transactions and parked commands have stored.
    func checkInvariants(holders: [LockSet], ids: [UInt64], waiters wanted: [UInt64: LockSet]) {
        check(candidates.isEmpty && !hasUnlocked, "an unlock takes effect in its entry, because no state file has it")
        check(holderCount == holders.count && idCount == ids.count, "the holders of locks are counted")
        let exclusive: [UInt64] = holders.flatMap(\.tags) + ids
        check(Set(exclusive).count == exclusive.count, "an exclusive lock has one holder")
        check(
            held.count == exclusive.count && exclusive.allSatisfy { held.position(of: $0) != nil },
            "the exclusive locks are those of the locked shares and the open ids")
        var readers: [UInt64: [Int64]] = [:]
        for locks in holders { for tag in locks.readTags { readers[tag, default: []].append(locks.sharedUntil) } }
        check(shared == readers.mapValues { $0.ordered() }, "the shared locks are those of the locked shares")
        check(exclusive.allSatisfy { shared[$0] == nil }, "no tag is both shared and locked exclusively")
        check(isWholeShardHeld == holders.contains(where: \.isWholeShard), "a lock on the whole shard has a holder")
        check(!isWholeShardHeld || holders.count { !$0.isEmpty } == 1, "a lock on the whole shard excludes all others")
        check(waiters == wanted, "the waiters are the waiting shares and the first parked command of each connection")
        checkQueues(queues, of: \.tags)
        checkQueues(readQueues, of: \.readTags)
        check(
            Array(wholeShardQueue) == waiters.filter(\.value.isWholeShard).keys.ordered(),
            "the queue for the whole shard has its waiters, and no others")
    }

    private func checkQueues(_ queues: [UInt64: OrderedSet<UInt64>], of tags: (LockSet) -> [UInt64]) {
        var expected: [UInt64: [UInt64]] = [:]
        for (sequence, locks) in waiters { for tag in tags(locks) { expected[tag, default: []].append(sequence) } }
        check(
            queues.mapValues { Array($0) } == expected.mapValues { $0.ordered() }, "a tag's queue has its waiters, and no others")
    }
}
