import Base
import RESP
import Structures

/// Applies one message's edits to one hidden key. It validates them, so that no message can break a value's invariants.
final class ValueEditor {
    typealias Failure = LargeKeyReceiver.Failure

    /// A copy with a TTL has this expiry time until the seal. Adding one later would copy a string.
    static let distantTime: Int64 = FieldExpiries.expiryTimeMax
    /// A copy keeps the encoding that it has in the source.
    private static let noLimits: CollectionLimits = {
        var limits: CollectionLimits = CollectionLimits()
        let large: Int = 1 << 30
        (limits.hashEntries, limits.hashValueBytes, limits.setIntegers) = (large, large, large)
        (limits.setEntries, limits.setValueBytes, limits.sortedSetEntries, limits.sortedSetValueBytes) = (
            large, large, large, large
        )
        (limits.streamNodeBytes, limits.streamNodeEntries) = (0, 0)
        return limits
    }()

    private let head: EditedKey
    private let execution: Execution
    private let keyspace: Keyspace
    /// The open collection. A new one is stored when it is closed.
    private var value: CollectionValue?
    private var group: StreamGroupTree.Edit?

    init(_ head: EditedKey, _ execution: Execution) {
        self.head = head
        self.execution = execution
        keyspace = execution.keyspaces[head.database]
        execution.changeTracker.audit?.changed(head.key, head.database)
    }

    private var expiryTime: Int64? { head.expiryTime == nil ? nil : ValueEditor.distantTime }

    func apply(_ edit: ValueEdit) throws(Failure) {
        if edit.kind == .clear { return discard() }
        if edit.kind.isCheck { return try verify(edit) }
        if head.type == .string { return try write(edit) }
        let value: CollectionValue = try open()
        switch head.type {
        case .hash: try apply(edit, to: unsafeDowncast(value, to: HashValue.self))
        case .set: try apply(edit, to: unsafeDowncast(value, to: SetValue.self))
        case .sortedSet: try apply(edit, to: unsafeDowncast(value, to: SortedSetValue.self))
        case .list: try apply(edit, to: unsafeDowncast(value, to: ListValue.self))
        case .stream, .string: try apply(edit, to: unsafeDowncast(value, to: StreamValue.self))
        }
        execution.charge(bytes: edit.payloadBytes + MemoryBudget.overheadBytes)
        if value.count == 0 && !value.staysEmpty { close() }
    }

    func finish() {
        close()
        guard let entry = keyspace.find(head.key), entry.expiryTime != expiryTime else { return }
        keyspace.setExpiry(head.key, expiryTime, stamp: execution.stamp())
    }

    /// Removes the copy.
    func discard() {
        close()
        execution.replace(head.key, in: keyspace, with: nil)
    }

    private func verify(_ edit: ValueEdit) throws(Failure) {
        if execution.clusterVersion < .verifiedLargeKeyMoves { throw .malformed }
        close()
        if !CopyCheck.holds(edit, for: keyspace.find(head.key), execution) { throw .differs(key: MoveChunk.shown(head.key)) }
    }

    // MARK: opening and closing

    private func open() throws(Failure) -> CollectionValue {
        if let value { return value }
        guard let entry = keyspace.find(head.key) else {
            let created: CollectionValue = emptyValue()
            value = created
            return created
        }
        if !entry.holds(head.type) { throw .malformed }
        let found: CollectionValue = keyspace.open(entry)
        keyspace.prepareForInPlaceChange(entry, found)
        // Edits apply to expired fields too.
        (found as? HashValue)?.setReaderTime(at: .min)
        value = found
        return found
    }

    private func emptyValue() -> CollectionValue {
        let isTable: Bool = head.form & StateForm.table != 0
        switch head.type {
        case .hash: return isTable ? HashValue(table: KeyedLeaf(hasValues: true).page, bytes: 0) : HashValue()
        case .set: return SetValue(isTable ? .hashtable : head.form == StateForm.integers ? .intset : .listpack)
        case .sortedSet: return isTable ? SortedSetValue(table: OrderedTable(seed: execution.seed), bytes: 0) : SortedSetValue()
        case .list:
            let list: ListValue = ListValue()
            if isTable { list.prepare(forElements: 1, bytes: PackedList.bytesMax, limits: execution.limits) }
            return list
        case .stream, .string: return StreamValue()
        }
    }

    private func close() {
        guard let value = exchange(&value, with: nil) else { return }
        if let stream = value as? StreamValue { closeGroup(of: stream) }
        let stamp: ChangeStamp = execution.stamp()
        if value.count == 0 && !value.staysEmpty {
            keyspace.remove(head.key)
        } else if let entry = value.entry {
            if head.type == .hash { keyspace.fieldExpiriesChanged(entry) }
            keyspace.changed(entry, value, stamp: stamp)
        } else {
            keyspace.setCollection(head.key, value, expiryTime: expiryTime.map { .at($0) } ?? .none, stamp: stamp)
        }
        execution.services.endCommand()
    }

    // MARK: strings, hashes, sets and lists

    private func write(_ edit: ValueEdit) throws(Failure) {
        let entry: StoredKey? = keyspace.find(head.key)
        guard edit.kind == .bytes, entry.map({ $0.isString && $0.integer == nil }) ?? true else { throw .malformed }
        let (offset, total): (Int, Int) = try edit.place()
        // The first slice allocates the whole string.
        let growth: Int = entry.map { offset + edit.first.count == total ? max(0, total - $0.bytes.count) : 0 } ?? total
        if growth > max(execution.budget.nodeRemaining, 1 << 20) { throw .outOfMemory(needed: growth) }
        execution.charge(bytes: growth)
        // A string that has grown will probably grow again.
        let isRaw: Bool = head.form == StateForm.raw
        // Only some replicas reallocate the string. That must leave its TTL to `finish`, which counts a change for it.
        var expiryTime: Int64? = self.expiryTime
        if let entry, execution.clusterVersion >= .stableKeyVersions { expiryTime = entry.expiryTime }
        keyspace.write(
            edit.first, at: offset, into: head.key, capacity: total + (isRaw ? min(total / 8, 8 << 20) : 0), isRaw: isRaw,
            expiryTime: expiryTime, stamp: execution.stamp())
    }

    private func apply(_ edit: ValueEdit, to hash: HashValue) throws(Failure) {
        if edit.kind == .drop {
            _ = hash.remove(edit.first, seed: execution.seed)
            return
        }
        guard edit.kind == .put, edit.numbers[0] <= FieldExpiries.expiryTimeMax + 1 else { throw .malformed }
        _ = hash.set(edit.first, to: edit.second, seed: execution.seed, limits: ValueEditor.noLimits)
        if edit.numbers[0] > 0 {
            hash.setExpiry(Int64(edit.numbers[0] - 1), ofField: edit.first, seed: execution.seed, now: .min)
        }
    }

    private func apply(_ edit: ValueEdit, to set: SetValue) throws(Failure) {
        switch edit.kind {
        case .put: _ = set.add(PackedElement(edit.first), seed: execution.seed, limits: ValueEditor.noLimits)
        case .drop: _ = set.remove(PackedElement(edit.first), seed: execution.seed)
        default: throw .malformed
        }
    }

    private func apply(_ edit: ValueEdit, to set: SortedSetValue) throws(Failure) {
        if edit.kind == .drop {
            _ = set.remove(edit.first, seed: execution.seed)
            return
        }
        let score: Double = Double(bitPattern: edit.numbers[0])
        guard edit.kind == .put, !score.isNaN else { throw .malformed }
        let old: Double? = set.score(of: edit.first, seed: execution.seed)
        set.put(edit.first, score: score, old: old, seed: execution.seed, limits: ValueEditor.noLimits)
    }

    private func apply(_ edit: ValueEdit, to list: ListValue) throws(Failure) {
        let (index, count): (Int, Int) = (Int(clamping: edit.numbers[0]), Int(clamping: edit.numbers[1]))
        switch edit.kind {
        case .push: list.push(PackedElement(edit.first), .tail, limits: execution.limits)
        case .insert where index <= list.count: list.insert(PackedElement(edit.first), at: index, limits: execution.limits)
        case .replace where index < list.count: list.set(index, to: PackedElement(edit.first), limits: execution.limits)
        case .cut where count <= list.count - index: list.remove(from: index, count: count, limits: execution.limits)
        default: throw .malformed
        }
    }

    // MARK: streams

    private func apply(_ edit: ValueEdit, to stream: StreamValue) throws(Failure) {
        if edit.kind.rawValue >= ValueEdit.Kind.consumer.rawValue {
            guard let group = group?.group else { throw .malformed }
            return try apply(edit, to: group)
        }
        closeGroup(of: stream)
        switch edit.kind {
        case .node: try addNode(edit, to: stream)
        case .entry: try addEntry(edit, to: stream)
        case .dropEntry: _ = stream.remove(edit.id)
        case .cut: _ = stream.trim(.count(max(0, stream.count - Int(clamping: edit.numbers[1]))), isApproximate: false, limit: 0)
        case .position where edit.id >= stream.entries.lastStoredID ?? .zero:
            let deleted: StreamID = StreamID(milliseconds: edit.numbers[2], sequence: edit.numbers[3])
            stream.setPosition(lastID: edit.id, entriesAdded: edit.numbers[4], maxDeletedID: deleted)
        case .group where edit.numbers[3] < StateLoader.counterLimit:
            stream.addGroup(edit.first, lastID: .zero, entriesRead: 0)
            guard let opened = stream.edit(edit.first) else { unreachable("a group that was added exists") }
            opened.group.lastID = edit.id
            opened.group.entriesRead = StateFormat.unzigzag(edit.numbers[2])
            opened.group.nextConsumer = max(opened.group.nextConsumer, edit.numbers[3])
            group = opened
        case .dropGroup: if let remains = stream.removeGroup(edit.first) { execution.lazyFreeQueue.enqueueForFreeing(remains) }
        default: throw .malformed
        }
    }

    private func closeGroup(of stream: StreamValue) { if let group = exchange(&group, with: nil) { stream.finish(group) } }

    private func addNode(_ edit: ValueEdit, to stream: StreamValue) throws(Failure) {
        let counts: [Int] = (2..<5).map { Int(clamping: edit.numbers[$0]) }
        guard counts.allSatisfy({ $0 <= UInt32.max }),
            let node = try? StreamBuilder.node(edit.first, base: edit.id, counts: counts, after: stream.entries.lastStoredID)
        else { throw .malformed }
        stream.setPosition(lastID: max(stream.position.lastID, node.lastID), entriesAdded: nil, maxDeletedID: nil)
        stream.add(node)
        stream.findFirst()
    }

    /// The source decides where nodes begin, because approximate trimming depends on it.
    private func addEntry(_ edit: ValueEdit, to stream: StreamValue) throws(Failure) {
        var (reader, limits): (ByteReader, CollectionLimits) = (ByteReader(edit.first), ValueEditor.noLimits)
        let (arguments, last): (Arguments, StreamID) = (execution.indexes.storedArguments, stream.entries.lastStoredID ?? .zero)
        guard StoredArguments.read(&reader, into: arguments), arguments.count % 2 == 0, edit.id > last else { throw .malformed }
        if edit.numbers[2] == 1 { limits.streamNodeEntries = 1 }
        // XSETID may have lowered the last id since the previous message.
        stream.setPosition(lastID: last, entriesAdded: nil, maxDeletedID: nil)
        stream.append(edit.id, arguments.views, from: 0, limits: limits)
    }

    private func apply(_ edit: ValueEdit, to group: StreamGroup) throws(Failure) {
        let numbers: ValueEdit.Numbers = edit.numbers
        switch edit.kind {
        case .consumer where numbers[0] < StateLoader.counterLimit:
            let consumer: StreamConsumer = StreamConsumer(
                number: numbers[0], seenTime: StateFormat.unzigzag(numbers[1]), activeTime: StateFormat.unzigzag(numbers[2]))
            let known: UInt64? = group.consumer(named: edit.first)?.number
            if known == consumer.number { return group.put(consumer, named: edit.first) }
            if known != nil || group.hasConsumer(consumer.number) { throw .malformed }
            group.nextConsumer = max(group.nextConsumer, consumer.number + 1)
            group.add(consumer, named: edit.first)
        case .dropConsumer: _ = group.removeConsumer(named: edit.first)
        case .pending where group.hasConsumer(numbers[2]):
            let pending: StreamPending = StreamPending(
                consumer: numbers[2], deliveryTime: StateFormat.unzigzag(numbers[3]),
                deliveryCount: StateFormat.unzigzag(numbers[4]))
            group.put(edit.id, pending, old: group.pending(edit.id))
        case .dropPending: _ = group.removePending(edit.id)
        default: throw .malformed
        }
    }
}
