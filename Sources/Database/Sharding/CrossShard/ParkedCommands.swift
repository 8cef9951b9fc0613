import Base
import RESP

/// Log items that wait for a lock, and the later items of their connections, which must not pass them.
///
/// `StateMachine.nextItem` returns such an item when its turn has come, as if it were the next one of the log.
final class ParkedCommands {
    /// A system key, named by its sequence number:
    ///
    ///     client (20 bytes) | UInt64 item number | Int64 time in µs | UInt8 1 if it is refused | `LockSet` | the item
    fileprivate struct Record {
        let client: ClientReference
        let number: UInt64
        let since: Int64
        /// It did not fit. Only its first argument is stored, so that its error keeps its place among the replies.
        let isRefused: Bool
        /// Empty unless it is the first of its connection.
        var locks: LockSet
        let item: ByteView
    }

    /// What a parked item takes besides its own bytes.
    private static let overheadBytes: Int = 256

    private let locks: LockTable
    private var byClient: [ClientReference: RingBuffer<UInt64>] = [:]
    private var order: OrderedSet<UInt64> = OrderedSet()
    private var times: [UInt64: Int64] = [:]
    private var byteCount: Int = 0
    private let arguments: Arguments = Arguments()

    init(_ locks: LockTable) { self.locks = locks }

    var count: Int { order.count }
    var clients: [ClientReference] { byClient.keys.ordered() }

    private func isOverLimit(_ execution: Execution) -> Bool { byteCount > execution.transactionBytesMax }

    func contains(_ sequence: UInt64) -> Bool { order.contains(sequence) }

    /// The time in µs at which the oldest command was parked.
    var oldestTime: Int64? { order.first.flatMap { times[$0] } }

    // MARK: parking

    /// Parks the item if it must wait.
    ///
    /// - Parameter command: nil unless the item is a known command.
    func park(_ item: StateMachine.Item, _ command: Command?, _ arguments: Arguments, _ execution: Execution) -> Bool {
        guard let client = ParkedCommands.client(of: item, arguments) else { return false }
        var wanted: LockSet = LockSet()
        var isDue: Bool = false
        if byClient.isEmpty || byClient[client] == nil {
            let blocking: LockSet? = blockingLocks(item, command, arguments, execution)
            if blocking == nil && !parksBriefly(item, command, execution) { return false }
            // No unlock would wake it.
            isDue = blocking == nil
            wanted = blocking ?? wanted
        }
        let isRefused: Bool =
            byteCount + arguments.byteCount > execution.transactionBytesMax
            && arguments.byteCount > ParkedCommands.overheadBytes
            && (item.kind != .internalCommand || TransactionRequest.isRequest(arguments))
        self.arguments.take(arguments.views, from: 0, count: isRefused ? 1 : arguments.count)
        let encoded: ByteBuffer = ByteBuffer(capacity: self.arguments.byteCount + 32)
        item.append(self.arguments, to: encoded)
        let sequence: UInt64 = execution.changes + 1
        withExtendedLifetime(encoded) {
            let record: Record = Record(
                client: client, number: item.number, since: execution.now.microseconds, isRefused: isRefused, locks: wanted,
                item: encoded.view)
            store(record, as: sequence, execution)
            index(record, as: sequence)
        }
        // The connection that exceeds the limit loses its own waiting commands.
        if isRefused || isDue || isOverLimit(execution), let first = byClient[client]?.first { locks.wake(first) }
        execution.local.statistics.lockWaits += 1
        return true
    }

    /// Whether an item is parked as if its locks were released right after it. Commands on one key meet real locks often enough.
    private func parksBriefly(_ item: StateMachine.Item, _ command: Command?, _ execution: Execution) -> Bool {
        command?.placement != .firstKey && item.kind != .internalCommand
            && execution.takesRareBranch("commandParked", occasion: Int(truncatingIfNeeded: item.number))
    }

    /// The connection whose order the item must keep; nil for none.
    private static func client(of item: StateMachine.Item, _ arguments: Arguments) -> ClientReference? {
        if item.connection != 0 { return item.client }
        // These remove what the connection's earlier commands have stored, or belong to its next command.
        guard item.kind == .internalCommand, arguments.count > 1, arguments[0].count == 1, arguments[1].count == 8,
            let name = InternalCommand(rawValue: arguments[0][0]),
            [.scriptSeed, .clientDisconnected, .unwatched, .clientResumed].contains(name)
        else { return nil }
        return ClientReference(
            owner: item.owner, incarnation: item.incarnation, connection: arguments[1].integer(at: 0, as: UInt64.self))
    }

    /// The locks that an item must wait for; nil if it can run.
    private func blockingLocks(_ item: StateMachine.Item, _ command: Command?, _ arguments: Arguments, _ execution: Execution)
        -> LockSet?
    {
        let sharesReads: Bool = execution.clusterVersion >= .sharedLocks
        let isRead: Bool = sharesReads && command.map { execution.onlyReads($0, arguments) } == true
        if let command, command.placement == .firstKey {
            let tag: UInt64 = LockSet.tag(of: arguments[1], execution)
            if isRead { return locks.excludesReads(of: tag, at: execution.now) ? LockSet(readTags: [tag]) : nil }
            return locks.isHeld(tag) ? LockSet(tags: [tag]) : nil
        }
        // A retry waits only for its id. In the queues of its keys it would hold up the first attempt, which has that id.
        if locks.idCount > 0, let id = onceID(of: item, command, arguments, execution) {
            let tag: UInt64 = LockSet.tag(ofID: id, user: item.user, seed: execution.seed)
            if locks.isHeld(tag) { return LockSet(tags: [tag]) }
        }
        if !locks.hasHolders { return nil }
        var wanted: LockSet = LockSet()
        if let command { wanted.add(command, arguments, isShared: isRead, execution) }
        if item.kind == .transaction {
            wanted.add(transaction: arguments, sharesReads: sharesReads, execution)
            wanted.add(watchesOf: item.client, execution)
        }
        if !locks.excludes(wanted, at: execution.now) { return nil }
        wanted.normalize()
        return wanted
    }

    private func onceID(of item: StateMachine.Item, _ command: Command?, _ arguments: Arguments, _ execution: Execution)
        -> ByteView?
    {
        if item.kind == .transaction { return TransactionItem.Reader(arguments)?.id }
        if item.kind == .internalCommand { return TransactionRequest(arguments, execution.table)?.onceID }
        return command?.kind == .once ? arguments[1] : nil
    }

    // MARK: resuming

    /// Removes and returns the first command of a connection, unless it must still wait.
    func resume(_ sequence: UInt64, _ execution: Execution) -> ResumedItem? {
        var record: Record = record(sequence, execution)
        let item: StateMachine.Item = decode(record)
        if record.isRefused { return take(sequence, error: limitError(execution), execution) }
        let command: Command? = item.kind == .command ? execution.table.command(for: arguments.views)?.takeUnretainedValue() : nil
        guard let wanted = blockingLocks(item, command, arguments, execution) else {
            return take(sequence, error: nil, execution)
        }
        if isOverLimit(execution) { return take(sequence, error: limitError(execution), execution) }
        if wanted == record.locks { return nil }
        record.locks = wanted
        store(record, as: sequence, execution)
        locks.enqueue(sequence, for: wanted)
        return nil
    }

    private func limitError(_ execution: Execution) -> String {
        execution.refusal(ofStoring: "commands that wait for locks", in: execution.shardState.record.shard)
    }

    /// Removes and returns the oldest command, with an error for its reply.
    func timeOutOldest(_ execution: Execution) -> ResumedItem? {
        guard let oldest = order.first else { return nil }
        execution.local.statistics.lockTimeouts += 1
        return take(
            oldest,
            error: ErrorText.keyStaysLocked(
                in: execution.shardState.record.shard, milliseconds: execution.crossShard.timeoutMilliseconds), execution)
    }

    private func take(_ sequence: UInt64, error: String?, _ execution: Execution) -> ResumedItem {
        let record: Record = record(sequence, execution)
        let resumed: ResumedItem = ResumedItem(
            record.item, of: record.client, number: record.number, outcome: error.map { .refuse($0) } ?? .execute)
        execution.local.statistics.lockWaitMicroseconds += UInt64(clamping: execution.now.microseconds - record.since)
        let client: ClientReference = record.client
        check(byClient[client]?.popFirst() == sequence, "a connection's commands resume in order")
        if let next = byClient[client]?.first { locks.wake(next) } else { byClient[client] = nil }
        remove(sequence, execution)
        return resumed
    }

    /// Drops the commands of a node's earlier incarnations. None of them was answered.
    func drop(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        for client in clients where client.owner == owner && client.incarnation < incarnation {
            while let sequence = byClient[client]?.popFirst() { remove(sequence, execution) }
            byClient[client] = nil
        }
    }

    // MARK: storage

    /// Valid until the next change.
    private func record(_ sequence: UInt64, _ execution: Execution) -> Record {
        guard let record = execution.systemValue(.parkedCommand, execution.sequenceKey(sequence)).flatMap(Record.init) else {
            unreachable("a parked command has a system key")
        }
        return record
    }

    private func decode(_ record: Record) -> StateMachine.Item {
        guard let item = StateMachine.Item(record.item, of: record.client, number: record.number, into: arguments) else {
            unreachable("a parked command can be decoded")
        }
        return item
    }

    private func store(_ record: Record, as sequence: UInt64, _ execution: Execution) {
        let value: ByteBuffer = ByteBuffer(capacity: record.item.count + 64)
        record.client.append(to: value)
        value.append(integer: record.number)
        value.append(integer: record.since)
        value.append(byte: record.isRefused ? 1 : 0)
        record.locks.append(to: value)
        value.append(record.item)
        withExtendedLifetime(value) { execution.setSystemKey(.parkedCommand, execution.sequenceKey(sequence), value.view) }
    }

    private func index(_ record: Record, as sequence: UInt64) {
        if byClient[record.client] == nil { locks.enqueue(sequence, for: record.locks) }
        byClient[record.client, default: RingBuffer()].append(sequence)
        let isNew: Bool = order.insert(sequence)
        check(isNew, "a parked command has a sequence number of its own")
        times[sequence] = record.since
        byteCount += record.item.count + ParkedCommands.overheadBytes
    }

    private func remove(_ sequence: UInt64, _ execution: Execution) {
        byteCount -= record(sequence, execution).item.count + ParkedCommands.overheadBytes
        let wasParked: Bool = order.remove(sequence)
        check(wasParked && byteCount >= 0, "a parked command is removed once")
        times[sequence] = nil
        locks.dequeue(sequence)
        execution.removeSystemKey(.parkedCommand, execution.sequenceKey(sequence))
    }

    func load(_ execution: Execution) {
        var sequences: [UInt64] = []
        execution.forEachSystemKey(.parkedCommand) { key, _, _ in sequences.append(key.integer(at: 0, as: UInt64.self).bigEndian)
        }
        for sequence in sequences.ordered() { index(record(sequence, execution), as: sequence) }
    }

    // MARK: invariants

    /// What the first command of each connection waits for, by its sequence number.
    func wantedLocks(_ execution: Execution) -> [UInt64: LockSet] {
        Dictionary(uniqueKeysWithValues: byClient.values.compactMap(\.first).map { ($0, record($0, execution).locks) })
    }

    func checkInvariants(_ stored: SystemKeyListing, _ machine: StateMachine) {
        check(stored[.parkedCommand].count == count && times.count == count, "the index has the parked commands, and no others")
        check(byClient.values.reduce(0) { $0 + $1.count } == count, "each parked command is in its connection's queue")
        var (bytes, latest): (Int, Int64) = (0, .min)
        var places: [ClientReference: Int] = [:]
        for sequence in order {
            let record: Record = record(sequence, machine.execution)
            let place: Int = places[record.client] ?? 0
            places[record.client] = place + 1
            check(byClient[record.client]?[place] == sequence, "a connection's commands are parked in order")
            check(times[sequence] == record.since && record.since >= latest, "the first parked command is the oldest")
            if place == 0 {
                check(!record.isRefused, "a command that did not fit gets its error when its turn has come")
                check(locks.excludes(record.locks, at: machine.time), "a parked command waits for a lock that is held")
            } else {
                check(record.locks.isEmpty, "only the first parked command of a connection wants locks")
            }
            latest = record.since
            bytes += record.item.count + ParkedCommands.overheadBytes
        }
        check(places.count == byClient.count, "only a connection with parked commands has a queue")
        check(bytes == byteCount, "the bytes of parked commands are counted")
    }
}

extension ParkedCommands.Record {
    fileprivate init?(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard let client = ClientReference(&reader), let number = reader.integer(UInt64.self),
            let since = reader.integer(Int64.self), let flag = reader.integer(UInt8.self), let locks = LockSet(&reader)
        else { return nil }
        self.init(
            client: client, number: number, since: since, isRefused: flag == 1, locks: locks, item: value.dropFirst(reader.offset)
        )
    }
}

struct ParkedCommandSystemTable: SystemTable {
    static let kind: SystemKeyKind = .parkedCommand

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard state.shard != nil, state.sequence(key) != nil, let record = ParkedCommands.Record(value) else { return false }
        return state.isTime(record.since)
            && StateMachine.Item(record.item, of: record.client, number: record.number, into: state.arguments) != nil
    }

    static func index(_ execution: Execution) { execution.shard?.transactions.parked.load(execution) }
}
