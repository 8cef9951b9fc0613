import Base
import Structures

/// In the target of a move: stores the KV.ONCE replies and compact ids of one message.
struct ArrivingIDs {
    private let execution: Execution
    /// Nil before cluster version 8, and until the first id.
    private var loan: OnceLoan?
    private var earlierExcessBytes: Int = 0
    private var addedBytes: Int = 0

    init(_ execution: Execution) { self.execution = execution }

    private var store: OnceReplyStore { execution.indexes.onceReplies }

    mutating func adoptReply(_ record: ShippedValues.Decoded<ByteView>) {
        guard let value = record.value?.owned, let expiryTime = value.expiryTime else { return }
        let (store, execution): (OnceReplyStore, Execution) = (store, execution)
        count(expiryTime: expiryTime) { store.adopt(record.key, value, execution) }
    }

    /// Takes a record of `MovingIDs`.
    mutating func adoptIDs(_ record: ShippedValues.Decoded<ByteView>) {
        guard record.key.count == UserOnceWindows.tagBytes, case .borrowedString(let bytes, _) = record.value?.content else {
            return
        }
        let (pages, execution): (CompactIDStore, Execution) = (store.compactIDs, execution)
        for id in CompactID.decode(bytes) {
            count(expiryTime: id.expiryTime) { pages.insert(id, of: record.key.integer(at: 0, as: UInt64.self), execution) }
            if loan == nil { OnceRetention(execution).makeRoom(afterStoring: CompactID.byteCount) }
        }
    }

    private mutating func count(expiryTime: Int64, _ adopt: () -> Void) {
        if execution.clusterVersion < .onceLoans { return adopt() }
        if loan == nil {
            loan = OnceLoan(execution)
            earlierExcessBytes = max(0, OnceRetention(execution).excessBytes)
        }
        let before: Int = execution.storedBytes(of: .onceReplies)
        adopt()
        let bytes: Int = max(0, execution.storedBytes(of: .onceReplies) - before)
        loan?.lend(bytes, toIDExpiringAt: expiryTime)
        addedBytes += bytes + CompactID.byteCount
    }

    /// Returns the reason if the move must fail. All ids stay even then.
    func finish() -> String? {
        guard var loan else { return nil }
        let retention: OnceRetention = OnceRetention(execution)
        loan.save(execution)
        retention.makeRoom(afterAdopting: addedBytes)
        // An old id may have split a page, which stays split without it.
        if case let rest = retention.excessBytes - earlierExcessBytes, rest > 0 {
            loan.lend(rest, toIDExpiringAt: retention.newExpiryTime)
            loan.save(execution)
        }
        let limit: Int = OnceLoan.sharesMax * retention.shareBytes
        if loan.bytes <= limit { return nil }
        return OnceLoad.reason(execution.shardState.record.shard, needs: loan.bytes, limit: limit, execution)
    }
}
