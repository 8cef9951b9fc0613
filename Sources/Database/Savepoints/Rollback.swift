import Base
import Structures

/// Applies the records of a `Savepoint` from the newest to the oldest. `UndoLog.Kind` has their formats.
///
/// A restored key gets a new version, like any changed key. So views keep their old value, watches break, client-side caches are
/// invalidated, and a slot move learns of it.
struct Rollback {
    private let savepoint: Savepoint
    private let execution: Execution

    init(_ savepoint: Savepoint, _ execution: Execution) {
        self.savepoint = savepoint
        self.execution = execution
    }

    func run() {
        // A deleted collection shares its pages with the saved one, which would have to copy them as it changes back.
        var budget: Int = .max
        if !savepoint.held.collections.isEmpty { execution.lazyFreeQueue.free(budget: &budget) }
        var target: (value: ValueObject, keyspace: Keyspace)?
        while true {
            let next: (kind: UndoLog.Kind, bytes: ByteView)? = savepoint.log.popLast()
            if let next, next.kind.rawValue > UndoLog.Kind.target.rawValue {
                guard let target else { unreachable("a target follows the records of its elements") }
                restoreElement(next.kind, next.bytes, in: target.value)
                continue
            }
            if let (value, keyspace) = target.take() { close(value, in: keyspace) }
            guard let (kind, record) = next else { return }
            if kind == .target { target = open(record) } else { restoreKey(kind, record) }
            if target == nil { execution.services.endCommand() }
        }
    }

    private func keyspace(_ record: ByteView) -> Keyspace {
        guard let keyspace = execution.databases.first(where: { $0.identity == Int(record[0]) }) else {
            unreachable("a record belongs to a database")
        }
        return keyspace
    }

    /// Splits a record that begins with a name.
    private func name(_ record: ByteView) -> (keyspace: Keyspace, key: ByteView, rest: ByteView) {
        let key: ByteView = record.slice(UndoLog.nameBytes, Int(record.integer(at: 1, as: UInt32.self)))
        return (keyspace(record), key, record.dropFirst(UndoLog.nameBytes + key.count))
    }

    private func expiryTime(_ bytes: ByteView) -> Int64? {
        let time: Int64 = bytes.integer(at: 0, as: Int64.self)
        return time == .min ? nil : time
    }

    // MARK: keys

    private func restoreKey(_ kind: UndoLog.Kind, _ record: ByteView) {
        switch kind {
        case .entry, .page, .collection: restoreValue(kind, record)
        case .longString: restore(savepoint.held.strings.removeLast(), in: keyspace(record))
        case .flush: keyspace(record).restore(savepoint.held.tables.removeLast())
        case .swap: execution.exchangeDatabases(Int(record[0]), Int(record[1]))
        default:
            let (keyspace, key, rest): (Keyspace, ByteView, ByteView) = name(record)
            switch kind {
            case .absent: execution.replace(key, in: keyspace, with: nil)
            case .expiry: keyspace.setExpiry(key, expiryTime(rest), stamp: execution.stamp())
            case .bytes: restoreBytes(rest, of: key, in: keyspace)
            case .append: return undoAppend(rest, open(record))
            case .rename:
                let (other, renamed, _): (Keyspace, ByteView, ByteView) = name(rest)
                other.move(renamed, to: key, in: keyspace, stamp: execution.stamp())
                execution.noteChange(renamed, in: other)
            default: unreachable("a record of an element has a target")
            }
            execution.noteChange(key, in: keyspace)
        }
    }

    private func restoreValue(_ kind: UndoLog.Kind, _ record: ByteView) {
        let keyspace: Keyspace = keyspace(record)
        // An entry must be aligned.
        let copy: UnsafeMutableRawPointer = .allocate(byteCount: record.count, alignment: 8)
        defer { copy.deallocate() }
        copy.copyMemory(from: record.dropFirst(1).start, byteCount: record.count - 1)
        let entry: StoredKey = StoredKey(pointer: copy)
        if kind == .entry {
            execution.replace(entry.key, in: keyspace, with: DetachedValue(entry))
        } else {
            let value: CollectionValue =
                kind == .page
                ? collection(entry.type, record.dropFirst(1 + entry.head.count)) : savepoint.held.collections.removeLast()
            let expiry: ExpiryChange = entry.expiryTime.map { .at($0) } ?? .none
            keyspace.placeCollection(entry.key, value, expiryTime: expiry, stamp: execution.stamp())
        }
        execution.noteChange(entry.key, in: keyspace)
    }

    private func collection(_ type: ValueType, _ page: ByteView) -> CollectionValue {
        let value: ValueObject = OpenValues.emptyObject(type)
        value.take(Page.compact(header: page.integer(at: 0, as: UInt64.self), content: page.dropFirst(8)))
        return value.collection
    }

    private func restore(_ string: consuming PinnedString, in keyspace: Keyspace) {
        var string: PinnedString = string
        let entry: StoredKey = string.entry
        let isInView: Bool = !isKnownUniquelyReferenced(&string)
        if isInView && entry.lengthField <= execution.budget.workBytes {
            let value: DetachedValue = DetachedValue(
                content: .borrowedString(entry.bytes, isRaw: entry.flags.contains(.raw)), expiryTime: entry.expiryTime)
            execution.replace(entry.key, in: keyspace, with: value)
        } else {
            // There is no memory for a second copy, and a view can be taken again.
            if isInView { keyspace.openViews.abandonAll() }
            keyspace.restore(string.release(), stamp: execution.stamp())
        }
        execution.noteChange(entry.key, in: keyspace)
        withExtendedLifetime(string) {}
    }

    private func restoreBytes(_ record: ByteView, of key: ByteView, in keyspace: Keyspace) {
        let (count, offset): (Int, Int) = (
            Int(record.integer(at: 0, as: UInt32.self)), Int(record.integer(at: 4, as: UInt32.self))
        )
        let (old, bytes): (ByteView, UnsafeMutableRawBufferPointer) = (
            record.dropFirst(9), keyspace.mutableString(key, byteCount: count, stamp: execution.stamp())
        )
        UnsafeMutableRawBufferPointer(rebasing: bytes[offset..<offset + old.count])
            .copyMemory(from: UnsafeRawBufferPointer(start: old.start, count: old.count))
        if record[8] == 0 { keyspace.find(key)?.flags.remove(.raw) }
    }

    // MARK: elements

    private func open(_ record: ByteView) -> (ValueObject, Keyspace) {
        let (keyspace, key, _): (Keyspace, ByteView, ByteView) = name(record)
        guard let entry = keyspace.find(key) else { unreachable("a changed collection exists, or has been restored") }
        let value: ValueObject = keyspace.open(entry)
        keyspace.prepareForInPlaceChange(entry, value)
        return (value, keyspace)
    }

    private func close(_ value: ValueObject, in keyspace: Keyspace) {
        guard let entry = value.entry else { unreachable("a restored collection is in its keyspace") }
        if entry.holds(.hash) { keyspace.fieldExpiriesChanged(entry) }
        keyspace.changed(entry, value.collection, stamp: execution.stamp())
        execution.noteChange(entry.key, in: keyspace)
        execution.services.endCommand()
    }

    private func undoAppend(_ record: ByteView, _ target: (value: ValueObject, keyspace: Keyspace)) {
        func id(_ index: Int) -> StreamID {
            StreamID(
                milliseconds: record.integer(at: 16 * index, as: UInt64.self),
                sequence: record.integer(at: 16 * index + 8, as: UInt64.self))
        }
        var position: StreamValue.Position = StreamValue.Position()
        position.firstID = id(0)
        position.lastID = id(1)
        position.maxDeletedID = id(2)
        position.entriesAdded = record.integer(at: 48, as: UInt64.self)
        guard case .stream(let stream) = target.value.typed else { unreachable("a record suits the type of its key") }
        stream.undoAppend(to: position)
        close(stream, in: target.keyspace)
    }

    private func restoreElement(_ kind: UndoLog.Kind, _ record: ByteView, in value: ValueObject) {
        let (seed, limits): (UInt64, CollectionLimits) = (execution.seed, execution.limits)
        switch (kind, value.typed) {
        case (.field, .hash(let hash)):
            let field: ByteView = record.slice(13, Int(record.integer(at: 9, as: UInt32.self)))
            let old: ByteView? = record[8] == 1 ? record.dropFirst(13 + field.count) : nil
            hash.restore(field, to: old, expiryTime: expiryTime(record), seed: seed, now: execution.expiryCutoff)
        case (.score, .sortedSet(let set)):
            let (score, member): (Double, ByteView) = (
                Double(bitPattern: record.integer(at: 0, as: UInt64.self)), record.dropFirst(8)
            )
            if score.isNaN {
                _ = set.remove(member, seed: seed)
                return
            }
            set.put(member, score: score, old: set.score(of: member, seed: seed), seed: seed, limits: limits)
        case (.addedMember, .set(let set)): _ = set.remove(PackedElement(raw: record), seed: seed)
        case (.removedMember, .set(let set)): _ = set.add(PackedElement(raw: record), seed: seed, limits: limits)
        case (_, .list(let list)): restore(kind, record.dropFirst(8), at: Int(record.integer(at: 0, as: Int64.self)), in: list)
        default: unreachable("a record suits the type of its target")
        }
    }

    private func restore(_ kind: UndoLog.Kind, _ element: ByteView, at index: Int, in list: ListValue) {
        let limits: CollectionLimits = execution.limits
        switch kind {
        case .insertedElement: list.remove(from: index, limits: limits)
        case .replacedElement: list.set(index, to: PackedElement(element), limits: limits)
        case .removedElement: list.insert(PackedElement(element), at: index, limits: limits)
        case .removedChunk:
            // Each element goes in front of the later ones, as if it had a record of its own.
            let chunk: PackedList = savepoint.held.chunks.removeLast()
            let elements: ListValue = ListValue(page: chunk.page)
            elements.forEachReversed(from: chunk.count - 1) {
                list.insert($0, at: index, limits: limits)
                return true
            }
            withExtendedLifetime(elements) {}
        default: unreachable("a record suits the type of its target")
        }
    }
}
