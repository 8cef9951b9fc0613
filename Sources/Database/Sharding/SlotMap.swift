import Base

/// The owner of each hash slot. A slot's *epoch* grows with every move, so of two maps the newer entry is known for each slot.
///
///     UInt8 shard count | varint count | for each run of slots: UInt16 first slot | UInt8 owner | varint epoch
package struct SlotMap: Equatable, Sendable {
    /// It ends where the next one begins.
    private struct Run: Equatable {
        let first: Int
        let owner: ShardID
        let epoch: UInt64
    }

    package private(set) var shardCount: Int
    private var runs: [Run] = []

    /// Divides the slots evenly, in the order of the shards.
    package init(shardCount: Int) {
        check((1...ShardID.countMax).contains(shardCount), "a cluster has 1 to 250 shards")
        self.shardCount = shardCount
        runs = (0..<shardCount).map {
            Run(first: ($0 * KeySlot.count + shardCount - 1) / shardCount, owner: ShardID($0), epoch: 0)
        }
    }

    private init(shardCount: Int, _ runs: [Run]) {
        self.shardCount = shardCount
        for run in runs where self.runs.last.map({ ($0.owner, $0.epoch) != (run.owner, run.epoch) }) ?? true {
            self.runs.append(run)
        }
    }

    package var shards: [ShardID] { (0..<shardCount).map(ShardID.init) }
    /// The shards that own a slot, in ascending order.
    package var owners: [ShardID] { Set(runs.map(\.owner)).ordered() }
    /// The highest epoch; 0 until a slot has moved.
    package var epoch: UInt64 { runs.reduce(0) { max($0, $1.epoch) } }

    @inline(__always) package func owner(ofSlot slot: Int) -> ShardID { run(at: slot).owner }
    @inline(__always)
    package func owner(of key: ByteView, _ rules: PlacementRules) -> ShardID { owner(ofSlot: rules.slot(of: key)) }

    /// The shard that every key belongs to, because it owns all slots or the rules pin all keys to one tag; nil if there is none.
    package func ownerOfAllKeys(_ rules: PlacementRules) -> ShardID? {
        if let tag = rules.tag(ofPrefix: .empty) { return owner(ofSlot: KeySlot.of(tag: tag)) }
        return runs.allSatisfy { $0.owner == runs[0].owner } ? runs[0].owner : nil
    }

    package func slots(of shard: ShardID) -> SlotSet {
        SlotSet(
            runs.indices.filter { runs[$0].owner == shard }.map {
                runs[$0].first..<($0 + 1 < runs.count ? runs[$0 + 1].first : KeySlot.count)
            })
    }

    package func owns(_ slots: SlotSet, _ shard: ShardID) -> Bool {
        let own: SlotSet = self.slots(of: shard)
        return SlotSet(own.ranges + slots.ranges) == own
    }

    /// Whether one shard can have owned all slots at some time between an earlier map and this one.
    func mayHaveHadOneOwner(since earlier: SlotMap) -> Bool {
        let unmoved: [Int] = (runs + earlier.runs).map(\.first).filter { run(at: $0).epoch == earlier.run(at: $0).epoch }
        return Set(unmoved.map { owner(ofSlot: $0) }).count <= 1
    }

    /// Whether a node of this cluster may have the id.
    package func admits(_ node: NodeID) -> Bool {
        node.shard.rawValue < shardCount && node != node.shard.node(0) && node != node.shard.sender
    }

    @inline(__always)
    private func run(at slot: Int) -> Run {
        var (low, high): (Int, Int) = (0, runs.count)
        while high &- low > 1 {
            let middle: Int = (low &+ high) >> 1
            if runs[middle].first <= slot { low = middle } else { high = middle }
        }
        return runs[low]
    }

    // MARK: changes

    /// Nil if a slot belongs to a shard that would be left out.
    package func resized(to count: Int) -> SlotMap? {
        (1...ShardID.countMax).contains(count) && runs.allSatisfy { $0.owner.rawValue < count }
            ? SlotMap(shardCount: count, runs) : nil
    }

    package func assigning(_ slots: SlotSet, to owner: ShardID, epoch: UInt64) -> SlotMap {
        check(owner.rawValue < shardCount, "a slot belongs to a shard of the cluster")
        return rebuilt(alsoAt: slots.ranges.flatMap { [$0.lowerBound, $0.upperBound] }) { slot in
            slots.contains(slot) ? Run(first: slot, owner: owner, epoch: epoch) : run(at: slot)
        }
    }

    /// Takes the other map's newer entries, unless they name a shard that this one lacks.
    ///
    /// - Parameter shard: it neither gains nor loses a slot. A shard's own slots change only by a move.
    package func merging(_ other: SlotMap, keeping shard: ShardID? = nil) -> SlotMap {
        rebuilt(alsoAt: other.runs.map(\.first)) { slot in
            let (own, theirs): (Run, Run) = (run(at: slot), other.run(at: slot))
            let isTaken: Bool =
                theirs.epoch > own.epoch && theirs.owner.rawValue < shardCount && own.owner != shard && theirs.owner != shard
            return isTaken ? theirs : own
        }
    }

    /// A small map without epochs that is correct for the given slots, or for all if they are nil.
    package func routes(for slots: [Int]?) -> SlotMap {
        let firsts: [Int] = slots.map { $0.isEmpty ? [0] : $0.ordered() } ?? runs.map(\.first)
        return SlotMap(
            shardCount: shardCount, firsts.map { Run(first: $0 == firsts[0] ? 0 : $0, owner: owner(ofSlot: $0), epoch: 0) })
    }

    private func rebuilt(alsoAt bounds: [Int], _ entry: (Int) -> Run) -> SlotMap {
        SlotMap(
            shardCount: shardCount,
            (runs.map(\.first) + bounds.filter { $0 < KeySlot.count }).ordered().map { slot in
                let found: Run = entry(slot)
                return Run(first: slot, owner: found.owner, epoch: found.epoch)
            })
    }

    // MARK: encoding

    package func append(to buffer: ByteBuffer) {
        buffer.append(byte: UInt8(shardCount))
        buffer.append(variable: UInt64(runs.count))
        for run in runs {
            buffer.append(integer: UInt16(run.first))
            buffer.append(byte: UInt8(run.owner.rawValue))
            buffer.append(variable: run.epoch)
        }
    }

    package var encoded: [UInt8] { ByteBuffer.bytes(append) }

    /// Nil unless the bytes are exactly one map.
    package init?(_ bytes: ByteView) {
        var (reader, runs): (ByteReader, [Run]) = (ByteReader(bytes), [])
        guard let shards = reader.integer(UInt8.self), shards <= ShardID.countMax, let count = reader.variable(),
            (1...UInt64(KeySlot.count)).contains(count)
        else { return nil }
        for _ in 0..<count {
            guard let first = reader.integer(UInt16.self), let owner = reader.integer(UInt8.self), let epoch = reader.variable(),
                runs.last.map({ $0.first < first }) ?? (first == 0), first < KeySlot.count, owner < shards,
                epoch < StateLoader.counterLimit
            else { return nil }
            runs.append(Run(first: Int(first), owner: ShardID(Int(owner)), epoch: epoch))
        }
        if reader.remaining > 0 { return nil }
        self.init(shardCount: Int(shards), runs)
    }
}
