import Base
import Structures

/// Applies one message's edits to one hidden key. It validates them, so that no message can break a value's invariants.
final class ValueEditor {
    typealias Failure = LargeKeyReceiver.Failure

    /// A copy with a TTL has this expiry time until the seal. Adding one later would copy a string.
    static let distantTime: Int64 = FieldExpiries.expiryTimeMax
    /// A copy keeps the encoding that it has in the source.
    static let noLimits: CollectionLimits = {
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
    let execution: Execution
    private let keyspace: Keyspace
    /// The open collection. A new one is stored when it is closed.
    private var value: CollectionValue?
    var group: StreamGroupTree.Edit?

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
        guard let coding = head.type.coding else { return try write(edit) }
        let value: CollectionValue = try open(coding)
        try value.coding.apply(edit, with: self)
        execution.charge(bytes: edit.payloadBytes + MemoryBudget.overheadBytes)
        if value.count == 0 && !value.staysEmpty { close() }
    }

    func finish() {
        close()
        check(value == nil, "no collection stays open after a message")
        guard let entry = keyspace.find(head.key), entry.expiryTime != expiryTime else { return }
        keyspace.setExpiry(head.key, expiryTime, stamp: execution.stamp())
    }

    /// Removes the copy.
    func discard() {
        close()
        execution.replace(head.key, in: keyspace, with: nil)
    }

    private func verify(_ edit: ValueEdit) throws(Failure) {
        check(edit.kind.isCheck, "only a digest or a size is verified")
        if execution.clusterVersion < .verifiedLargeKeyMoves { throw .malformed }
        close()
        if !CopyCheck.holds(edit, for: keyspace.find(head.key), execution) { throw .differs(key: MoveChunk.shown(head.key)) }
    }

    // MARK: opening and closing

    private func open(_ coding: ValueCoding.Type) throws(Failure) -> CollectionValue {
        if let value { return value }
        guard let entry = keyspace.find(head.key) else {
            let created: CollectionValue = coding.empty(form: head.form, execution)
            value = created
            return created
        }
        if !entry.holds(head.type) { throw .malformed }
        let found: CollectionValue = keyspace.open(entry).collection
        keyspace.prepareForInPlaceChange(entry, found)
        // Edits apply to expired fields too.
        (found as? HashValue)?.setReaderTime(at: .min)
        value = found
        return found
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
            if let stream = value as? StreamValue { keyspace.newerStreams.count(stream) }
        } else {
            keyspace.setCollection(head.key, value, expiryTime: expiryTime.map { .at($0) } ?? .none, stamp: stamp)
        }
        execution.services.endCommand()
    }

    // MARK: strings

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
}
