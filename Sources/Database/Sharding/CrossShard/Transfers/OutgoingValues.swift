import Base

/// The values that this shard has yet to send for its transactions, and how far each is. A participant reads its locked keys, and
/// the home its `StagedValues`.
///
/// Each has a system key, named by the transaction's `Participant.Name.key`, the receiver (UInt8) and the `KeyName`:
///
///     UInt64 the value's version | `ValueCursor`
final class OutgoingValues {
    enum Next {
        case fragment([UInt8])
        /// The error for the client.
        case failure(String)
        case nothing
    }

    private struct Pending: Comparable {
        let receiver: ShardID
        let key: KeyName

        static func < (a: Pending, b: Pending) -> Bool { a.receiver != b.receiver ? a.receiver < b.receiver : a.key < b.key }

        func name(in transaction: Participant.Name) -> [UInt8] {
            transaction.key.withView { $0.array } + [UInt8(receiver.rawValue)] + key.bytes
        }
    }

    /// The transaction and the receiver.
    fileprivate static let prefixBytes: Int = 10
    /// Transactions that send at the same time share a fragment's budget, but each gets at least this part of it.
    private static let sharersMax: Int = 32

    private var pending: [Participant.Name: OrderedSet<Pending>] = [:]

    var isEmpty: Bool { pending.isEmpty }

    /// - Parameter key: it exists, in its database or, at the home, among the staged values.
    func add(_ key: KeyName, for receiver: ShardID, of transaction: Participant.Name, _ execution: Execution) {
        guard let entry = source(key, of: transaction, execution) else { unreachable("a value that is to be sent exists") }
        check(receiver != execution.shardState.record.shard, "a shard sends no value to itself")
        let value: Pending = Pending(receiver: receiver, key: key)
        pending[transaction, default: OrderedSet()].insert(value)
        save(ValueCursor(), version: entry.version, of: value, in: transaction, execution)
    }

    private func source(_ key: KeyName, of transaction: Participant.Name, _ execution: Execution) -> StoredKey? {
        if transaction.home == execution.shardState.record.shard { return StagedValues.entry(key, of: transaction, execution) }
        return key.withKey(execution.keyspaces[key.database].find)
    }

    private func first(for receiver: ShardID, of transaction: Participant.Name) -> Pending? {
        pending[transaction]?.first { $0.receiver < receiver }.flatMap { $0.receiver == receiver ? $0 : nil }
    }

    // MARK: sending

    func next(for receiver: ShardID, of transaction: Participant.Name, _ execution: Execution) -> Next {
        guard let start = first(for: receiver, of: transaction) else { return .nothing }
        let chunk: MoveChunk = MoveChunk(budget(startingWith: start.key, execution), seed: execution.seed)
        while !chunk.isFull, let value = first(for: receiver, of: transaction) {
            if !append(value, of: transaction, to: chunk, execution) {
                return .failure(ErrorText.valueChangedInTransit(in: execution.shardState.record.shard))
            }
        }
        if chunk.failure != nil {
            return .failure(
                ErrorText.needsOneShard(
                    "a consumer group, consumer or JSON member has a name of over \(MoveChunk.nameBytesMax) bytes"))
        }
        let isLast: Bool = first(for: receiver, of: transaction) == nil
        return .fragment(withExtendedLifetime(chunk) { [isLast ? 1 : 0] + chunk.edits.view.array })
    }

    private func budget(startingWith key: KeyName, _ execution: Execution) -> MoveBudget {
        var budget: MoveBudget = MoveBudget()
        let sharers: Int = min(pending.count, OutgoingValues.sharersMax)
        budget.visits /= sharers
        // Each fragment repeats the key's name.
        budget.bytes = min(budget.bytes / sharers, execution.crossShard.bytesMax) + key.bytes.count
        if execution.takesRareBranch("tinyValueFragments") {
            budget.visits = 2
            budget.bytes = 32 + key.bytes.count
        }
        budget.wholeBytesMax = nil
        return budget
    }

    /// Returns false if the value has changed. Even a locked key is removed when a command that doesn't name it finds it expired.
    private func append(_ value: Pending, of transaction: Participant.Name, to chunk: MoveChunk, _ execution: Execution) -> Bool {
        guard let stored = value.name(in: transaction).withView({ execution.systemValue(.outgoingValue, $0) }),
            let cursor = ValueCursor(stored.dropFirst(8))
        else { unreachable("a value that is being sent has a cursor") }
        let version: UInt64 = stored.integer(at: 0, as: UInt64.self)
        guard let entry = source(value.key, of: transaction, execution), entry.version == version,
            !entry.isString || entry.integer == nil
        else { return false }
        var slicer: ValueSlicer = ValueSlicer(entry, from: cursor, into: chunk)
        value.key.withKey { key in
            let database: Int = value.key.database
            EditedKey(EditedKey(entry, in: database), as: key, in: database).append(to: chunk.edits, of: entry) {
                slicer.run()
                if slicer.cursor.stage == .done { CopyCheck.appendSize(of: entry, to: chunk.edits) }
            }
        }
        chunk.noteVisit()
        if slicer.cursor.stage == .done {
            remove(value, of: transaction, execution)
        } else {
            save(slicer.cursor, version: version, of: value, in: transaction, execution)
        }
        return true
    }

    // MARK: storage

    func discard(_ transaction: Participant.Name, _ execution: Execution) {
        while let value = pending[transaction]?.first { remove(value, of: transaction, execution) }
    }

    private func save(
        _ cursor: ValueCursor, version: UInt64, of value: Pending, in transaction: Participant.Name, _ execution: Execution
    ) {
        let stored: [UInt8] = ByteBuffer.bytes {
            $0.append(integer: version)
            $0.append(cursor.encoded)
        }
        value.name(in: transaction).withView { name in stored.withView { execution.setSystemKey(.outgoingValue, name, $0) } }
    }

    private func remove(_ value: Pending, of transaction: Participant.Name, _ execution: Execution) {
        pending[transaction]?.remove(value)
        if pending[transaction]?.isEmpty == true { pending[transaction] = nil }
        value.name(in: transaction).withView { _ = execution.removeSystemKey(.outgoingValue, $0) }
    }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.outgoingValue) { name, _, _ in
            let key: KeyName = KeyName(bytes: name.dropFirst(OutgoingValues.prefixBytes).array)
            let value: Pending = Pending(receiver: ShardID(Int(name[OutgoingValues.prefixBytes - 1])), key: key)
            pending[Participant.Name(key: name), default: OrderedSet()].insert(value)
        }
    }

    func checkInvariants(_ stored: SystemKeyListing, lockedShares: Set<Participant.Name>) {
        let names: [[UInt8]] = pending.flatMap { transaction, values in values.map { $0.name(in: transaction) } }
        check(Set(names) == Set(stored.names(.outgoingValue).map(\.array)), "the index has the outgoing values, and no others")
        check(pending.allSatisfy { !$1.isEmpty && lockedShares.contains($0) }, "values are sent only for a locked share")
    }
}

struct OutgoingValueSystemTable: SystemTable {
    static let kind: SystemKeyKind = .outgoingValue

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil && key.count > OutgoingValues.prefixBytes && key[OutgoingValues.prefixBytes] < Execution.databases
            && value.count > 8 && ValueCursor(value.dropFirst(8)) != nil
    }

    static func index(_ execution: Execution) { execution.shard?.transactions.transfers.outgoing.load(execution) }
}
