import Base

/// The system keys of the transactions that this shard coordinates, and their index.
final class TransactionStore {
    private struct Timer: Comparable {
        let time: Int64
        let id: UInt64

        static func < (a: Timer, b: Timer) -> Bool { (a.time, a.id) < (b.time, b.id) }
    }

    private let locks: LockTable
    private var transactions: [UInt64: OpenTransaction] = [:]
    /// The transactions that have yet to be decided or answered.
    private var timers: OrderedSet<Timer> = OrderedSet()
    private var timerOf: [UInt64: Timer] = [:]
    private let progress: ByteBuffer = ByteBuffer()
    private(set) var byteCount: Int = 0

    init(_ locks: LockTable) { self.locks = locks }

    var count: Int { transactions.count }
    var all: [OpenTransaction] { transactions.values.ordered { $0.id < $1.id } }
    /// The transaction that has waited longest for a decision or a reply.
    var oldest: OpenTransaction? { timers.first.flatMap { transactions[$0.id] } }

    /// What the largest transaction counts towards `byteCount`.
    var largestBytes: Int { transactions.values.reduce(0) { max($0, $1.cost + $1.payloadBytes) } }

    subscript(id: UInt64) -> OpenTransaction? { transactions[id] }

    /// Whether a transaction will store a KV.ONCE reply that belongs to one of the slots.
    func hasID(in slots: SlotSet) -> Bool { transactions.values.contains { $0.once?.slot.map(slots.contains) == true } }

    /// Whether a transaction is left that began by this value of `Execution.changes`. A request's system key is written only once.
    func hasAny(begunBy changes: UInt64, _ execution: Execution) -> Bool {
        transactions.keys.contains { id in
            let request: StoredKey? = OpenTransaction.key(id, OpenTransaction.requestField).withView {
                execution.systemEntry(.transaction, $0)
            }
            return request?.version ?? .max <= changes
        }
    }

    func add(_ transaction: OpenTransaction, _ execution: Execution) {
        set(transaction.id, OpenTransaction.requestField, transaction.encoded.view, execution)
        index(transaction, execution)
    }

    /// Call after changing a transaction.
    func saveProgress(of transaction: OpenTransaction, _ execution: Execution) {
        check(transaction.steps.count == transaction.plan.shards.count, "a transaction has a step for each shard")
        progress.removeAll()
        transaction.appendProgress(to: progress)
        set(transaction.id, OpenTransaction.progressField, progress.view, execution)
        setTimer(of: transaction)
    }

    func remove(_ transaction: OpenTransaction, _ execution: Execution) {
        removePayloads(of: transaction, execution)
        for field in [OpenTransaction.requestField, OpenTransaction.progressField] { set(transaction.id, field, nil, execution) }
        byteCount -= transaction.cost
        let removed: OpenTransaction? = transactions.removeValue(forKey: transaction.id)
        check(removed === transaction, "a transaction ends once")
        check(transaction.payloadBytes == 0 && byteCount >= 0, "a transaction leaves no bytes behind")
        if let timer = timerOf.removeValue(forKey: transaction.id) { timers.remove(timer) }
        if let tag = idTag(of: transaction, execution) { locks.release(id: tag) }
    }

    // MARK: votes and replies

    /// Valid until the next change.
    func payload(_ field: UInt8, of transaction: OpenTransaction, _ execution: Execution) -> ByteView? {
        OpenTransaction.key(transaction.id, field).withView { execution.systemValue(.transaction, $0) }
    }

    /// An empty payload removes the field.
    func setPayload(_ field: UInt8, of transaction: OpenTransaction, to bytes: [UInt8], _ execution: Execution) {
        let old: Int = transaction.payloadBytes == 0 ? 0 : payload(field, of: transaction, execution)?.count ?? 0
        if old == 0 && bytes.isEmpty { return }
        let growth: Int = bytes.count - old
        transaction.payloadBytes += growth
        byteCount += growth
        check(transaction.payloadBytes >= bytes.count, "a transaction's payloads are counted")
        bytes.withView { set(transaction.id, field, $0.isEmpty ? nil : $0, execution) }
    }

    func removePayloads(of transaction: OpenTransaction, _ execution: Execution) {
        if transaction.payloadBytes == 0 { return }
        for field in payloadFields(of: transaction) { setPayload(field, of: transaction, to: [], execution) }
    }

    private func payloadFields(of transaction: OpenTransaction) -> [UInt8] {
        transaction.plan.shards.map { UInt8($0.rawValue) } + [
            OpenTransaction.gatheredField, OpenTransaction.elementField, OpenTransaction.preparedField,
            OpenTransaction.fetchedField,
        ]
    }

    // MARK: the index

    private func set(_ id: UInt64, _ field: UInt8, _ value: ByteView?, _ execution: Execution) {
        OpenTransaction.key(id, field).withView { key in
            if let value {
                execution.setSystemKey(.transaction, key, value)
            } else {
                execution.removeSystemKey(.transaction, key)
            }
        }
    }

    private func idTag(of transaction: OpenTransaction, _ execution: Execution) -> UInt64? {
        transaction.request.onceID.map { LockSet.tag(ofID: $0, user: transaction.item.user, seed: execution.seed) }
    }

    private func index(_ transaction: OpenTransaction, _ execution: Execution) {
        let old: OpenTransaction? = transactions.updateValue(transaction, forKey: transaction.id)
        check(old == nil, "no two open transactions have the same id")
        byteCount += transaction.cost
        if let tag = idTag(of: transaction, execution) { locks.acquire(id: tag) }
    }

    private func setTimer(of transaction: OpenTransaction) {
        let timer: Timer? =
            transaction.isCommitted && transaction.isAnswered ? nil : Timer(time: transaction.time, id: transaction.id)
        if timer == timerOf[transaction.id] { return }
        if let old = timerOf[transaction.id] { timers.remove(old) }
        if let timer { timers.insert(timer) }
        timerOf[transaction.id] = timer
    }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.transaction) { key, value, _ in
            if key[8] != OpenTransaction.requestField { return }
            let id: UInt64 = key.integer(at: 0, as: UInt64.self).bigEndian
            guard let transaction = try? OpenTransaction(id: id, request: value, execution.table, execution.rules),
                let progress = payload(OpenTransaction.progressField, of: transaction, execution),
                transaction.restore(progress: progress)
            else { unreachable("a stored transaction can be decoded") }
            transaction.payloadBytes = payloadFields(of: transaction).reduce(0) {
                $0 + (payload($1, of: transaction, execution)?.count ?? 0)
            }
            transaction.fetched =
                payload(OpenTransaction.fetchedField, of: transaction, execution).flatMap(FetchedKeys.init) ?? FetchedKeys()
            byteCount += transaction.payloadBytes
            index(transaction, execution)
            setTimer(of: transaction)
        }
    }

    // MARK: invariants

    /// The tags of the open transactions' KV.ONCE ids.
    func lockedIDs(_ execution: Execution) -> [UInt64] { all.compactMap { idTag(of: $0, execution) } }

    func checkInvariants(_ stored: SystemKeyListing, _ execution: Execution) {
        var (keyCount, bytes, timerCount): (Int, Int, Int) = (0, 0, 0)
        for transaction in all {
            func value(_ field: UInt8) -> ByteView? { payload(field, of: transaction, execution) }
            check(value(OpenTransaction.requestField)?.equals(transaction.encoded.view) == true, "a request is stored unchanged")
            check(
                value(OpenTransaction.progressField)?.array == ByteBuffer.bytes(transaction.appendProgress),
                "a transaction's progress is saved after each change")
            check(
                value(OpenTransaction.fetchedField).map { $0.array == transaction.fetched.encoded } ?? true,
                "the fetched keys are saved after each round")
            let fields: [UInt8] = payloadFields(of: transaction).filter { value($0) != nil }
            check(transaction.payloadBytes == fields.reduce(0) { $0 + (value($1)?.count ?? 0) }, "the payloads are counted")
            transaction.checkInvariants(fields: fields)
            if !transaction.isCommitted || !transaction.isAnswered {
                let timer: Timer = Timer(time: transaction.time, id: transaction.id)
                check(
                    timerOf[transaction.id] == timer && timers.contains(timer),
                    "an undecided or unanswered transaction has a timer")
                timerCount += 1
            }
            keyCount += 2 + fields.count
            bytes += transaction.cost + transaction.payloadBytes
        }
        check(stored[.transaction].count == keyCount, "only open transactions have system keys")
        check(timers.count == timerCount && timerOf.count == timerCount, "no other transaction has a timer")
        check(byteCount == bytes, "the bytes of open transactions are counted")
    }
}
