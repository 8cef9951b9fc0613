import Base
import RESP
import Structures

/// Pending deliveries: elements that blocking commands popped for clients that have not received them yet.
///
/// BLPOP removes an element on all nodes before the client's node writes the reply. If the client or its node is gone by then,
/// the element would be lost. So a system key holds the commands that undo the pop, until the node confirms that it sent the
/// reply (`InternalCommand.deliveriesConfirmed`). If the connection closes or the node's incarnation ends first, the element is
/// put back.
extension Execution {
    /// Stores the commands that undo the running command's pop. They execute if the client does not get the reply.
    ///
    /// - Parameter commands: how many commands `write` appends, each with `StoredArguments`. If the first changes nothing, the
    ///   rest are skipped.
    private func registerDelivery(commands: Int, _ write: (ByteBuffer) -> Void) {
        let value = systemKeys.emptyBuffer(for: .pendingDelivery)
        item.client.append(to: value)
        value.append(integer: origin.entryIndex.rawValue)
        value.append(byte: UInt8(database))
        value.append(byte: UInt8(commands))
        write(value)
        let sequence = changes + 1
        setSystemKey(.pendingDelivery, sequenceKey(sequence), value.view)
        indexes.pendingDeliveries.add(sequence, of: item.client)
        blocking.pendingDelivery = sequence
    }

    /// Call before popping `count` elements from one end of a list.
    package func registerDelivery(_ list: ListValue, _ count: Int, _ end: ListValue.End, of key: ByteView) {
        if !needsPendingDelivery { return }
        registerDelivery(commands: 1) { record in
            record.append(count: 2 + count)
            record.append(word: ByteView(end == .head ? "lpush" : "rpush"))
            record.append(word: key)
            // Push in the reverse order of popping.
            let append: (PackedElement) -> Bool = { element in
                element.withBytes { record.append(word: $0) }
                return true
            }
            if end == .head {
                list.forEachReversed(from: count - 1, append)
            } else {
                list.forEach(from: list.count - count, append)
            }
        }
    }

    /// Call before popping `count` members from a sorted set. If a member is added again before the undo, it keeps its new score.
    package func registerDelivery(_ set: SortedSetValue, _ count: Int, highest: Bool, of key: ByteView) {
        if !needsPendingDelivery { return }
        registerDelivery(commands: 1) { record in
            record.append(count: 3 + 2 * count)
            record.append(word: ByteView("zadd"))
            record.append(word: key)
            record.append(word: ByteView("nx"))
            let append: (PackedElement, Double) -> Bool = { member, score in
                withText(of: score) { record.append(word: $0) }
                member.withBytes { record.append(word: $0) }
                return true
            }
            if highest {
                set.forEachReversed(from: set.count - 1, limit: count, append)
            } else {
                set.forEach(limit: count, append)
            }
        }
    }

    // MARK: confirming and undoing

    /// The node has sent the reply, so the pop is final. Does nothing if the pop was already undone.
    func confirmDelivery(_ sequence: UInt64, by owner: NodeID, _ incarnation: Incarnation) {
        guard let client = pendingDeliveryClient(sequence), client.owner == owner, client.incarnation == incarnation else {
            return
        }
        indexes.pendingDeliveries.remove(sequence, of: client)
        removeSystemKey(.pendingDelivery, sequenceKey(sequence))
    }

    /// Whether this delivery to the client is still pending.
    func isPendingDelivery(_ sequence: UInt64, to client: ClientReference) -> Bool { pendingDeliveryClient(sequence) == client }

    func pendingDeliveryClient(_ sequence: UInt64) -> ClientReference? {
        guard let record = systemValue(.pendingDelivery, sequenceKey(sequence)) else { return nil }
        var reader = ByteReader(record)
        return ClientReference(&reader)
    }

    /// Called when a database is flushed. Its pending deliveries stay valid, but undoing one no longer puts anything back.
    package func removePendingDeliveries(from database: Int) {
        if savepoint.isOpen { return savepoint.atCommit { [unowned self] in removePendingDeliveries(from: database) } }
        if clusterVersion < .deliveriesFollowDatabases { return dropPendingDeliveries(from: database) }
        rewritePendingDeliveries { place, record in
            if record.view[place] != UInt8(database) || record.view[place + 1] == 0 { return false }
            record.truncate(to: place + 1)
            record.append(byte: 0)
            return true
        }
    }

    /// Called for SWAPDB, so that an undo puts elements back into the database that now has their list.
    func swapPendingDeliveries(_ first: Int, _ second: Int) {
        if clusterVersion < .deliveriesFollowDatabases { return }
        rewritePendingDeliveries { place, record in
            let other: Int
            switch Int(record.view[place]) {
            case first: other = second
            case second: other = first
            default: return false
            }
            record.overwrite(at: place, integer: UInt8(other))
            return true
        }
    }

    /// Calls `change` for each pending delivery with the offset of the database byte (the command count follows it) and a copy of
    /// the stored value. Stores the copy if `change` returns true.
    private func rewritePendingDeliveries(_ change: (Int, ByteBuffer) -> Bool) {
        if indexes.pendingDeliveries.isEmpty { return }
        for (sequence, _) in indexes.pendingDeliveries.newestFirst() {
            guard let record = systemValue(.pendingDelivery, sequenceKey(sequence)) else {
                unreachable("every pending delivery has a system key")
            }
            var reader = ByteReader(record)
            guard ClientReference(&reader) != nil, reader.integer(UInt64.self) != nil else {
                unreachable("a stored pending delivery can be decoded")
            }
            let copy: ByteBuffer = systemKeys.emptyBuffer(for: .pendingDelivery)
            copy.append(record)
            if change(reader.offset, copy) { setSystemKey(.pendingDelivery, sequenceKey(sequence), copy.view) }
        }
    }

    private func slots(ofStoredCommand reader: ByteReader) -> ItemSlots? {
        var reader: ByteReader = reader
        guard StoredArguments.read(&reader, into: indexes.storedArguments) else { return nil }
        return ItemSlots(indexes.storedArguments, isMulti: false, self)
    }

    /// Undoes a pop of the key's earlier shard.
    ///
    /// - Parameter requeue: the value of its pending delivery, from the database on.
    func requeue(_ requeue: ByteView, for client: ClientReference) {
        let value: [UInt8] = ByteBuffer.bytes { value in
            client.append(to: value)
            value.append(integer: origin.entryIndex.rawValue)
            value.append(requeue)
        }
        let sequence: UInt64 = changes + 1
        value.withView { value in
            let state: SystemTables.LoadedState = SystemTables.LoadedState(changes: sequence, table: table)
            guard PendingDeliverySystemTable().accepts(sequenceKey(sequence), value, state) else { return }
            setSystemKey(.pendingDelivery, sequenceKey(sequence), value)
            indexes.pendingDeliveries.add(sequence, of: client)
            undoDeliveries([(sequence, client)])
        }
    }

    /// Undoes pending deliveries. Pass the newest first, which restores the original order of elements.
    ///
    /// - Parameter entry: only pops by entries after this index are undone.
    func undoDeliveries(_ pending: [PendingDeliveries.Pending], after entry: LogIndex = .zero) {
        if pending.isEmpty { return }
        let (outerItem, outerDatabase) = (item, database)
        for (sequence, client) in pending { undoDeliveries(sequence, of: client, after: entry) }
        origin.setItem(outerItem)
        select(outerDatabase)
    }

    private func undoDeliveries(_ sequence: UInt64, of client: ClientReference, after entry: LogIndex) {
        guard let record = systemValue(.pendingDelivery, sequenceKey(sequence)) else {
            unreachable("every pending delivery has a system key")
        }
        var reader = ByteReader(record)
        guard ClientReference(&reader) != nil, let index = reader.integer(UInt64.self), let database = reader.integer(UInt8.self),
            let commands = reader.integer(UInt8.self)
        else { unreachable("a stored pending delivery can be decoded") }
        if index <= entry.rawValue { return }
        let copy: ByteBuffer = systemKeys.emptyBuffer(for: .pendingDelivery)
        indexes.pendingDeliveries.remove(sequence, of: client)
        var first: ByteReader = reader
        let needs: ItemSlots? = commands > 0 && shard?.mayBounce == true ? slots(ofStoredCommand: reader) : nil
        let slot: Int? = needs?.slots.first
        if let deferred = shard?.transactions.deferred,
            heldLocks != nil && deferred.isLocked(&first, self) || slot.flatMap({ shard?.moves.isSwitching($0) }) == true
                || needs?.isHeld(in: shardState) == true
        {
            deferred.requeuer.append(to: copy)
            copy.append(record.dropFirst(ClientReference.byteCount))
            if client != deferred.requeuer { setSystemKey(.pendingDelivery, sequenceKey(sequence), copy.view) }
            return indexes.pendingDeliveries.add(sequence, of: deferred.requeuer)
        }
        copy.append(record.dropFirst(reader.offset - 2))
        removeSystemKey(.pendingDelivery, sequenceKey(sequence))
        if let slot, shard?.moves.forwardRequeue(copy.view, slot: slot, self) == true { return }
        origin.setClient(client)
        select(Int(database))
        reader = ByteReader(copy.view.dropFirst(2))
        let answer = ByteBuffer(capacity: 64)
        for _ in 0..<commands {
            guard StoredArguments.read(&reader, into: indexes.storedArguments),
                case .command(let command) = table.resolve(indexes.storedArguments)
            else { unreachable("a pending delivery's undo command is valid") }
            answer.removeAll()
            call(command, indexes.storedArguments.views, reply: ReplyWriter(answer))
            if answer.view.equals(ByteView(":0\r\n")) { return }
        }
    }
}

/// The in-memory index of pending deliveries.
final class PendingDeliveries {
    typealias Pending = (sequence: UInt64, client: ClientReference)

    private struct Place: Comparable {
        let client: ClientReference
        let sequence: UInt64

        static func < (a: Place, b: Place) -> Bool { a.client != b.client ? a.client < b.client : a.sequence < b.sequence }
    }

    private var places: OrderedSet<Place> = OrderedSet()

    var isEmpty: Bool { places.isEmpty }

    func add(_ sequence: UInt64, of client: ClientReference) { places.insert(Place(client: client, sequence: sequence)) }

    func remove(_ sequence: UInt64, of client: ClientReference) { places.remove(Place(client: client, sequence: sequence)) }

    /// Whether a client has a pending delivery.
    func has(_ client: ClientReference) -> Bool { places.first(skipping: { $0.client < client })?.client == client }

    /// Whether any client of a node has a pending delivery.
    func hasAny(of node: NodeID) -> Bool { places.first(skipping: { $0.client.owner < node })?.client.owner == node }

    /// All pending deliveries, newest first.
    func newestFirst() -> [Pending] { newestFirst(Array(places)) }

    /// The pending deliveries of one client, newest first.
    func newestFirst(of client: ClientReference) -> [Pending] {
        newestFirst(places.elements(skipping: { $0.client < client }).prefix { $0.client == client })
    }

    /// The pending deliveries of a node's clients, newest first.
    func newestFirst(of node: NodeID) -> [Pending] {
        newestFirst(places.elements(skipping: { $0.client.owner < node }).prefix { $0.client.owner == node })
    }

    private func newestFirst(_ found: [Place]) -> [Pending] {
        found.ordered { $0.sequence > $1.sequence }.map { ($0.sequence, $0.client) }
    }
}
