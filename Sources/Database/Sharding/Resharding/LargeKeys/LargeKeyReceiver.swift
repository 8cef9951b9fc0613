import Base

/// In the target of a move: applies edits to the hidden copies of large keys.
///
/// A copy must not expire while edits may follow, because the source can still extend its TTL. So until the seal its expiry time is
/// in a system key of kind `arrivingKey`, under its `KeyName`. The key of that kind with the empty name holds the slices of a long
/// element. A `RuleMove` has one for each source, named by `sliceMark` and that shard (UInt8).
final class LargeKeyReceiver {
    enum Failure: Error {
        case malformed
        case differs(key: String)
        case outOfMemory(needed: Int)
    }

    private static let sliceMark: UInt8 = 255

    private var expiring: OrderedSet<KeyName> = OrderedSet()
    /// The names of the system keys with slices.
    private var assembling: OrderedSet<KeyName> = OrderedSet()

    func isEmpty(_ execution: Execution) -> Bool { expiring.isEmpty && assembling.isEmpty }

    /// Returns how many keys have begun.
    ///
    /// - Parameter source: nil if there is only one.
    func apply(_ payload: ByteView, to keys: KeySelection, from source: ShardID?, _ execution: Execution) throws(Failure)
        -> UInt64
    {
        let slices: ByteBuffer = ByteBuffer(capacity: 8)
        if let source { slices.append([LargeKeyReceiver.sliceMark, UInt8(source.rawValue)]) }
        defer { withExtendedLifetime(slices) {} }
        var reader: ByteReader = ByteReader(payload)
        var count: UInt64 = 0
        while reader.remaining > 0 {
            guard let head = EditedKey(&reader), keys.contains(head.key),
                head.type.clusterVersion(ofForm: head.form) <= execution.clusterVersion
            else { throw .malformed }
            let editor: ValueEditor = ValueEditor(head, execution)
            do throws(Failure) {
                while true {
                    guard let edit = ValueEdit(&reader) else { throw .malformed }
                    if edit.kind == .end { break }
                    if edit.kind == .clear { count += 1 }
                    if edit.kind == .slice {
                        try assemble(edit, in: slices.view, for: editor, execution)
                    } else {
                        try editor.apply(edit)
                    }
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

    private func assemble(_ slice: ValueEdit, in key: ByteView, for editor: ValueEditor, _ execution: Execution) throws(Failure) {
        let (offset, total): (Int, Int) = try slice.place()
        check(slice.kind == .slice && offset + slice.first.count <= total, "a slice lies within its element")
        if offset == 0 {
            removeSlices(key, execution)
            // The element is copied once more when it is complete, and a stream's node twice.
            if 3 * total > execution.budget.nodeRemaining { throw .outOfMemory(needed: 3 * total) }
        }
        guard offset == execution.systemValue(.arrivingKey, key)?.count ?? 0 else { throw .malformed }
        let (stamp, replaced): (ChangeStamp, Int) = (
            execution.stamp(), execution.systemEntry(.arrivingKey, key)?.creditBytes ?? 0
        )
        execution.indexes.sizes.added(.arrivingKey, bytes: 1 + key.count + offset + slice.first.count, replaced: replaced)
        let name: ByteView = execution.systemKeys.key(.arrivingKey, key)
        assembling.insert(KeyName(bytes: key.array))
        execution.system.write(slice.first, at: offset, into: name, capacity: total, isRaw: false, expiryTime: nil, stamp: stamp)
        if replaced == 0 { execution.indexes.directory.added(.arrivingKey, name, execution) }
        guard let bytes = execution.systemValue(.arrivingKey, key), bytes.count == total else { return }
        var reader: ByteReader = ByteReader(bytes)
        guard let edit = ValueEdit(&reader) else { throw .malformed }
        try editor.apply(edit)
        removeSlices(key, execution)
    }

    private func removeSlices(_ key: ByteView, _ execution: Execution) {
        assembling.remove(KeyName(bytes: key.array))
        execution.removeSystemKey(.arrivingKey, key)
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
        if let name = expiring.first {
            remove(name, execution)
            return true
        }
        guard let name = assembling.first else { return false }
        name.bytes.withView { removeSlices($0, execution) }
        return true
    }

    private func remove(_ name: KeyName, _ execution: Execution) {
        if expiring.remove(name) { name.bytes.withView { _ = execution.removeSystemKey(.arrivingKey, $0) } }
    }

    fileprivate static func namesSlices(_ key: ByteView) -> Bool { key.isEmpty || key.count == 2 && key[0] == sliceMark }

    fileprivate static func time(_ value: ByteView) -> Int64 { value.integer(at: 0, as: Int64.self).bigEndian }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.arrivingKey) { key, _, _ in
            let name: KeyName = KeyName(bytes: key.array)
            if LargeKeyReceiver.namesSlices(key) { assembling.insert(name) } else { expiring.insert(name) }
        }
    }
}

extension LargeKeyReceiver {
    /// - Parameter isOpen: whether the shard still takes copies.
    func checkInvariants(arriving: KeySelection, isOpen: Bool, _ execution: Execution) {
        var stored: Int = 0
        execution.forEachSystemKey(.arrivingKey) { key, _, _ in
            let index: OrderedSet<KeyName> = LargeKeyReceiver.namesSlices(key) ? assembling : expiring
            check(index.contains(KeyName(bytes: key.array)), "a stored part of a copy is indexed")
            stored += 1
        }
        check(stored == expiring.count + assembling.count, "an indexed part of a copy is stored")
        for name in expiring where isOpen {
            check(name.withKey(arriving.contains), "only an arriving key waits for its expiry time")
            // A hash is gone when all its fields have expired.
            guard let entry = name.withKey({ execution.keyspaces[name.database].find($0) }) else { continue }
            check(entry.expiryTime == ValueEditor.distantTime, "a copy does not expire before the seal")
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
            && (LargeKeyReceiver.namesSlices(key)
                || key[0] < Execution.databases && value.count == 8 && LargeKeyReceiver.time(value) >= 0)
    }

    static func index(_ execution: Execution) { execution.shard?.moves.receiver.load(execution) }
}
