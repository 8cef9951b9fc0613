import Base

/// What a shard holds for KV.ONCE. Its leader reports it to the other shards, so that they begin no move or change of the rules
/// that would cost an id or a reply inside the window. Ids and replies inside the window are *recent*.
package struct OnceLoad: Equatable {
    private static let numberMax: Int = 1 << 50

    private var shareBytes: Int
    private var storedBytes: Int
    private var lentBytes: Int
    private var recentBytes: Int
    /// The recent bytes that travel with any slot.
    private var unplacedBytes: Int
    private var userCount: Int

    package init(_ machine: StateMachine, at now: WallTime) {
        let (execution, retention): (Execution, OnceRetention) = (machine.execution, OnceRetention(machine.execution))
        let store: OnceReplyStore = execution.indexes.onceReplies
        let start: Int64 = retention.windowStart(at: max(now, machine.time))
        shareBytes = min(retention.shareBytes, OnceLoad.numberMax)
        storedBytes = execution.storedBytes(of: .onceReplies)
        lentBytes = OnceLoan.bytes(execution, expiringAfter: start)
        recentBytes = store.censuses.reduce(0) { $0 + $1.bytes(expiringAfter: start) }
        unplacedBytes = min(recentBytes, OnceLoad.bytes(travellingWith: SlotSet(), expiringAfter: start, execution))
        userCount = max(store.userWindows.replies.userCount, store.compactIDs.counts.userCount)
    }

    /// A bound for `OnceReplyStore.travels`.
    private static func bytes(travellingWith slots: SlotSet, expiringAfter start: Int64, _ execution: Execution) -> Int {
        execution.indexes.onceReplies.censuses.reduce(0) {
            $0 + $1.bytes(in: slots) + $1.bytes(expiringAfter: start, through: execution.indexes.placement.staleRepliesExpiry)
        }
    }

    // MARK: encoding

    package func append(to output: ByteBuffer) {
        for number in [shareBytes, storedBytes, lentBytes, recentBytes, unplacedBytes, userCount] {
            output.append(variable: UInt64(number))
        }
    }

    package init?(_ reader: inout ByteReader) {
        let numbers: [Int] = (0..<6).compactMap { _ in reader.variable().map { Int(min($0, UInt64(OnceLoad.numberMax))) } }
        if numbers.count < 6 { return nil }
        shareBytes = numbers[0]
        storedBytes = numbers[1]
        lentBytes = numbers[2]
        recentBytes = numbers[3]
        unplacedBytes = numbers[4]
        userCount = numbers[5]
    }

    // MARK: admission

    /// A shard as the node that begins a step knows it.
    package struct Shard {
        let id: ShardID
        let load: OnceLoad

        package init(_ id: ShardID, load: OnceLoad) {
            self.id = id
            self.load = load
        }
    }

    /// Why slots of this shard can't move to the target; nil if they can.
    package static func refusal(ofMoving slots: SlotSet, from machine: StateMachine, to target: Shard, at now: WallTime)
        -> String?
    {
        let (own, execution): (OnceLoad, Execution) = (OnceLoad(machine, at: now), machine.execution)
        // This usually spares the sums over the slots.
        if refusal(ofRecent: own.recentBytes, in: target, execution) == nil { return nil }
        let start: Int64 = OnceRetention(execution).windowStart(at: max(now, machine.time))
        let arriving: Int = min(own.recentBytes, bytes(travellingWith: slots, expiringAfter: start, execution))
        return refusal(ofRecent: arriving, in: target, execution)
    }

    /// The same for a change of the rules that moves keys.
    package static func refusal(ofRules proposed: PlacementRules, among shards: [Shard], _ machine: StateMachine) -> String? {
        guard let map = machine.shard?.record.slots else { return nil }
        let rules: PlacementRules = machine.execution.rules
        let (left, reached): (SlotSet, SlotSet) = (proposed.slots(leftFrom: rules), proposed.slots(reachedFrom: rules))
        let owners: [Shard] = shards.filter { !map.slots(of: $0.id).isEmpty }
        let sentBytes: [Int] = owners.map {
            map.slots(of: $0.id).overlaps(left) ? $0.load.recentBytes : $0.load.unplacedBytes
        }
        for target in owners where map.slots(of: target.id).overlaps(reached) {
            let arriving: Int = zip(owners, sentBytes).reduce(0) { $0 + ($1.0.id == target.id ? 0 : $1.1) }
            if let reason = refusal(ofRecent: arriving, in: target, machine.execution) { return reason }
        }
        return nil
    }

    private static func refusal(ofRecent bytes: Int, in target: Shard, _ execution: Execution) -> String? {
        let load: OnceLoad = target.load
        let (needed, limit): (Int, Int) = (load.lentBytes + bytes, OnceLoan.sharesMax * load.shareBytes)
        return bytes == 0 || needed <= limit ? nil : reason(target.id, needs: needed, limit: limit, execution)
    }

    /// A move that fails stores this text.
    static func reason(_ shard: ShardID, needs needed: Int, limit: Int, _ execution: Execution) -> String {
        "shard \(shard) would need up to \(needed) bytes for the KV.ONCE ids and replies of the last "
            + "\(execution.configuration.once.windowSeconds) s, and its limit is \(limit) bytes; "
            + "lower once-window-seconds, wait until there are fewer, or give that shard more RAM"
    }
}
