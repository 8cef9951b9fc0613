import Base

/// Maintains the 24 bits of LRU or LFU data in each key (`StoredKey.usage`). They are local to the node and never affect how an
/// entry is applied; the leader reads them to choose keys to evict.
///
/// Under an LFU policy they hold the minute of the last use (16 bits) and a logarithmic counter (8 bits), as Redis documents it.
/// Otherwise they hold the second of the last use.
///
/// Writes reach every node through the log. Reads don't, so a read that changes the bits is queued for the other nodes
/// (`takeReads`). That is at most once a second per key under LRU, and rarer with every step of the counter under LFU.
package final class KeyUsage {
    /// Marks a value from `stamp` as an LFU one: an existing key has its counter incremented instead of being overwritten.
    static let frequencyMark: UInt32 = 1 << 24
    /// Marks a value from `stamp` as one for new keys only: an existing key keeps its usage (CLIENT NO-TOUCH).
    static let noTouchMark: UInt32 = 1 << 25
    /// The counter of a new key, so that it is not evicted at once.
    private static let initialCount: UInt32 = 5
    /// Bytes of one queued read: database, hash of the key, usage.
    private static let readBytes: Int = 13
    /// The size limit of the read queue. When it is full, further reads are not reported until `takeReads` empties it.
    package static let queueBytesMax: Int = 8192 * readBytes
    /// More lookups than this are counted before their item ends.
    private static let lookupsMax: Int = 32
    /// A discarded run leaves the counts beyond this many.
    private static let undoneCountsMax: Int = 8192

    private var parameters: MemoryParameters = MemoryParameters()
    private let reads: ByteBuffer = ByteBuffer(capacity: 16)
    private var random: RandomGenerator = RandomGenerator(seed: 0)
    /// The keys that the running item's writes have looked up (`Execution.noteLookup`).
    private var lookups: [EvictedKey] = []
    /// While a script runs that may be discarded: the size of `reads` before it, and the keys that it has counted.
    private var readBytesBeforeRun: Int?
    private var countsOfRun: [(key: EvictedKey, usage: UInt32)] = []

    func follow(_ parameters: MemoryParameters) { self.parameters = parameters }

    /// Whether the policy is LRU or LFU.
    private var isTracked: Bool { parameters.policy.isLRU || parameters.policy.isLFU }

    @inline(__always)
    static func second(_ time: WallTime) -> UInt32 { UInt32(truncatingIfNeeded: time.microseconds / 1_000_000) & 0xFF_FFFF }
    private static func minute(_ time: WallTime) -> UInt32 { UInt32(truncatingIfNeeded: time.microseconds / 60_000_000) & 0xFFFF }

    /// The usage bits for a key that is written at `time`.
    @inline(__always)
    static func stamp(at time: WallTime, policy: EvictionPolicy) -> UInt32 {
        policy.isLFU ? frequencyMark | minute(time) << 8 | initialCount : second(time)
    }

    /// Counts a write under an LFU policy. The key's version seeds the random number, so all nodes count alike.
    @inline(never)
    func countWrite(_ entry: StoredKey, _ stamp: ChangeStamp) {
        if stamp.usage & KeyUsage.noTouchMark != 0 { return }
        var random = RandomGenerator(seed: stamp.version)
        entry.usage = counted(entry.usage, minute: stamp.usage >> 8 & 0xFFFF, random: random.next())
    }

    /// Counts a read.
    ///
    /// - Parameter isLocal: whether only this node executes the read.
    @inline(never)
    func countRead(_ entry: StoredKey, in database: Int, seed: UInt64, at time: WallTime, isLocal: Bool) {
        let usage: UInt32 =
            parameters.policy.isLFU
            ? counted(entry.usage, minute: KeyUsage.minute(time), random: random.next()) : KeyUsage.second(time)
        if usage == entry.usage { return }
        if readBytesBeforeRun != nil && countsOfRun.count < KeyUsage.undoneCountsMax {
            let key: EvictedKey = EvictedKey(database: database, hash: hash(entry.key, seed: seed), version: entry.version)
            countsOfRun.append((key, entry.usage))
        }
        entry.usage = usage
        if !isLocal || !isTracked || reads.count >= KeyUsage.queueBytesMax { return }
        reads.append(byte: UInt8(database))
        reads.append(integer: hash(entry.key, seed: seed))
        reads.append(integer: usage)
    }

    private func counted(_ usage: UInt32, minute: UInt32, random: UInt64) -> UInt32 {
        var count: UInt32 = decayed(usage, minute: minute)
        let steps: UInt64 = UInt64(count > KeyUsage.initialCount ? count - KeyUsage.initialCount : 0)
        if count < 255 && random % (steps * UInt64(parameters.logFactor) + 1) == 0 { count += 1 }
        return minute << 8 | count
    }

    private func decayed(_ usage: UInt32, minute: UInt32) -> UInt32 {
        let elapsed: UInt32 = (minute &- usage >> 8) & 0xFFFF
        // A peer's read may be stamped a little ahead of this node's time.
        let periods: UInt32 = parameters.decayMinutes == 0 || elapsed >= 0xFFF0 ? 0 : elapsed / UInt32(parameters.decayMinutes)
        return usage & 0xFF - min(periods, usage & 0xFF)
    }

    /// The counter that OBJECT FREQ shows.
    package func frequency(of entry: StoredKey, at time: WallTime) -> Int {
        Int(decayed(entry.usage, minute: KeyUsage.minute(time)))
    }

    /// Seconds since the key was used.
    package func idleSeconds(of entry: StoredKey, at time: WallTime) -> Int { KeyUsage.idleSeconds(entry.usage, at: time) }

    private static func idleSeconds(_ usage: UInt32, at time: WallTime) -> Int {
        let seconds: UInt32 = (second(time) &- usage) & 0xFF_FFFF
        return seconds >= 0xFF_FF00 ? 0 : Int(seconds)
    }

    /// Applies RESTORE's IDLETIME or FREQ option, whichever the eviction policy uses.
    package func set(idleSeconds: Int64?, frequency: Int64?, of entry: StoredKey, at time: WallTime) {
        if parameters.policy.isLFU {
            if let frequency { entry.usage = KeyUsage.minute(time) << 8 | UInt32(frequency) }
        } else if let idleSeconds {
            entry.usage = (KeyUsage.second(time) &- UInt32(min(idleSeconds, 0xFF_FEFF))) & 0xFF_FFFF
        }
    }

    // MARK: writes that change nothing

    var hasManyLookups: Bool { lookups.count >= KeyUsage.lookupsMax }

    func noteLookup(_ key: EvictedKey) { if !lookups.contains(key) { lookups.append(key) } }

    /// Counts the keys that still have the version of their lookup.
    func countLookups(_ execution: Execution) {
        while let key = lookups.popLast() {
            guard let entry = key.find(in: execution) else { continue }
            countRead(entry, in: key.database, seed: execution.seed, at: execution.observedTime, isLocal: execution.isRead)
        }
    }

    // MARK: runs that may be discarded

    func beginTentativeRun() { readBytesBeforeRun = reads.count }

    /// - Parameter isDiscarded: the script will run again, and count its keys then.
    func endTentativeRun(isDiscarded: Bool, _ execution: Execution) {
        guard let readBytes = readBytesBeforeRun.take() else { return }
        if isDiscarded {
            for (key, usage) in countsOfRun.reversed() { key.find(in: execution)?.usage = usage }
            reads.truncate(to: min(readBytes, reads.count))
        }
        countsOfRun.removeAll(keepingCapacity: true)
    }

    // MARK: reads on other nodes

    package var queuedBytes: Int { reads.count }

    /// Passes the queued reads to `body`, for `merge` on the other nodes, and empties the queue.
    package func takeReads(_ body: (ByteView) -> Void) {
        body(reads.view)
        reads.truncate(to: 0)
    }

    /// Merges another node's reads: keeps the more recent (LRU) or more frequent (LFU) usage. Returns false if the bytes are
    /// malformed.
    package func merge(_ bytes: ByteView, into execution: Execution, at time: WallTime) -> Bool {
        if bytes.count % KeyUsage.readBytes != 0 || bytes.count > KeyUsage.queueBytesMax { return false }
        let minute: UInt32 = KeyUsage.minute(time)
        for offset in stride(from: 0, to: bytes.count, by: KeyUsage.readBytes) {
            let usage: UInt32 = bytes.integer(at: offset + 9, as: UInt32.self)
            guard let keyspace = execution.keyspace(at: Int64(bytes[offset])), usage < KeyUsage.frequencyMark else {
                return false
            }
            guard isTracked, let entry = keyspace.find(hash: bytes.integer(at: offset + 1, as: UInt64.self)) else { continue }
            let isHotter: Bool =
                parameters.policy.isLFU
                ? decayed(usage, minute: minute) >= decayed(entry.usage, minute: minute)
                : KeyUsage.idleSeconds(usage, at: time) < KeyUsage.idleSeconds(entry.usage, at: time)
            if isHotter { entry.usage = usage }
        }
        return true
    }
}
