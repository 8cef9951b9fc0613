import Base

/// In the target of a move: applies edits to the hidden copies of large keys.
///
/// A copy must not expire while edits may follow, because the source can still extend its TTL. So until the seal its expiry time is
/// in a system key of kind `arrivingKey`, under its `KeyName`. The key of that kind with the empty name holds the slices of a long
/// element.
final class LargeKeyReceiver {
    enum Failure: Error {
        case malformed
        case differs(key: String)
        case outOfMemory(needed: Int)
    }

    private var expiring: OrderedSet<KeyName> = OrderedSet()

    func isEmpty(_ execution: Execution) -> Bool { expiring.isEmpty && execution.systemEntry(.arrivingKey, .empty) == nil }

    /// Returns how many keys have begun.
    func apply(_ payload: ByteView, in slots: SlotSet, _ execution: Execution) throws(Failure) -> UInt64 {
        var reader: ByteReader = ByteReader(payload)
        var count: UInt64 = 0
        while reader.remaining > 0 {
            guard let head = EditedKey(&reader), slots.contains(head.key, execution.rules) else { throw .malformed }
            let editor: ValueEditor = ValueEditor(head, execution)
            do throws(Failure) {
                while true {
                    guard let edit = ValueEdit(&reader) else { throw .malformed }
                    if edit.kind == .end { break }
                    if edit.kind == .clear { count += 1 }
                    if edit.kind == .slice { try assemble(edit, for: editor, execution) } else { try editor.apply(edit) }
                }
            } catch {
                editor.discard()
                throw error
            }
            editor.finish()
            setExpiry(head.expiryTime, of: head.key, in: head.database, execution)
        }
        return count
    }

    private func assemble(_ slice: ValueEdit, for editor: ValueEditor, _ execution: Execution) throws(Failure) {
        let (offset, total): (Int, Int) = try slice.place()
        if offset == 0 {
            execution.removeSystemKey(.arrivingKey, .empty)
            // The element is copied once more when it is complete, and a stream's node twice.
            if 3 * total > execution.budget.nodeRemaining { throw .outOfMemory(needed: 3 * total) }
        }
        guard offset == execution.systemValue(.arrivingKey, .empty)?.count ?? 0 else { throw .malformed }
        let (stamp, replaced): (ChangeStamp, Int) = (
            execution.stamp(), execution.systemEntry(.arrivingKey, .empty)?.creditBytes ?? 0
        )
        execution.indexes.sizes.added(.arrivingKey, bytes: 1 + offset + slice.first.count, replaced: replaced)
        let name: ByteView = execution.systemKeys.key(.arrivingKey, .empty)
        execution.system.write(slice.first, at: offset, into: name, capacity: total, isRaw: false, expiryTime: nil, stamp: stamp)
        if replaced == 0 { execution.indexes.directory.added(.arrivingKey, name, execution) }
        guard let bytes = execution.systemValue(.arrivingKey, .empty), bytes.count == total else { return }
        var reader: ByteReader = ByteReader(bytes)
        guard let edit = ValueEdit(&reader) else { throw .malformed }
        try editor.apply(edit)
        execution.removeSystemKey(.arrivingKey, .empty)
    }

    /// Sets the time at which a key will expire once the move is sealed.
    func setExpiry(_ expiryTime: Int64?, of key: ByteView, in database: Int, _ execution: Execution) {
        if expiryTime == nil && expiring.isEmpty { return }
        let name: KeyName = KeyName(key, in: database)
        guard let expiryTime else { return remove(name, execution) }
        expiring.insert(name)
        name.bytes.withView { execution.setSystemKey(.arrivingKey, $0, execution.sequenceKey(UInt64(expiryTime))) }
    }

    /// Gives the copies their expiry times.
    func seal(_ execution: Execution) {
        for name in expiring {
            let time: Int64? = name.bytes.withView { execution.systemValue(.arrivingKey, $0) }.map(LargeKeyReceiver.time)
            name.withKey { key in
                execution.changeTracker.audit?.changed(key, name.database)
                execution.keyspaces[name.database].setExpiry(key, time, stamp: execution.stamp())
            }
        }
        while removeFirst(execution) {}
    }

    /// Removes one system key. Returns false if none is left.
    func removeFirst(_ execution: Execution) -> Bool {
        guard let name = expiring.first else { return execution.removeSystemKey(.arrivingKey, .empty) }
        remove(name, execution)
        return true
    }

    private func remove(_ name: KeyName, _ execution: Execution) {
        if expiring.remove(name) { name.bytes.withView { _ = execution.removeSystemKey(.arrivingKey, $0) } }
    }

    fileprivate static func time(_ value: ByteView) -> Int64 { value.integer(at: 0, as: Int64.self).bigEndian }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.arrivingKey) { name, _, _ in if !name.isEmpty { expiring.insert(KeyName(bytes: name.array)) }
        }
    }
}

extension ValueEdit {
    /// The offset and the total length of `slice` or `bytes`.
    func place() throws(LargeKeyReceiver.Failure) -> (offset: Int, total: Int) {
        guard numbers[1] < 1 << 31, numbers[0] <= numbers[1], first.count <= numbers[1] - numbers[0] else { throw .malformed }
        return (Int(numbers[0]), Int(numbers[1]))
    }
}

struct ArrivingKeySystemTable: SystemTable {
    static let kind: SystemKeyKind = .arrivingKey

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil
            && (key.isEmpty || key[0] < Execution.databases && value.count == 8 && LargeKeyReceiver.time(value) >= 0)
    }

    static func index(_ execution: Execution) { execution.shard?.moves.receiver.load(execution) }
}
