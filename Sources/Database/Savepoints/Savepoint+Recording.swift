import Base
import Structures

// What a savepoint keeps of each change.
//
// - A small value is copied at its first change, and its later changes need no record.
// - A large list, hash, set or sorted set, and a long string, get a record for each change, with only what that change removes. Sharing
//   their pages would make every script copy a path of them.
// - A stream, a Bloom filter, a large document and a small hash with field TTLs are copied at their first change, and share their pages with the copy.
//   Only an XADD that trims nothing has a record of its own instead.
//
// A key with a record that restores only a part of it must have records for all later changes, up to one that restores all of it.
extension Savepoint {
    enum Change {
        /// The key is overwritten or removed.
        case value
        case expiry
        /// The key gets another name. `didRename` follows.
        case name
    }

    private enum Form {
        case page, table, shared

        @inline(__always)
        init(_ entry: StoredKey, _ value: ValueObject) {
            if entry.holds(.stream) || entry.holds(.filter) {
                self = .shared
            } else if entry.holds(.json) {
                self = unsafeDowncast(value, to: DocumentValue.self).isBarePage ? .page : .shared
            } else {
                self = !value.page.isCompact ? .table : entry.hasFieldExpiries ? .shared : .page
            }
        }
    }

    /// A longer string is not copied.
    private static var shortStringBytesMax: Int { 4 << 10 }
    /// What a key's record counts beyond its name and value.
    private static var keyBytes: Int { 48 }
    /// What an element's record counts beyond its content.
    static var elementBytes: Int { 16 }
    /// What the first write copies of a value that shares its pages.
    private static var pathBytes: Int { 16 << 10 }

    // MARK: calls from the keyspaces

    @inline(never)
    func didInsert(_ key: ByteView, in keyspace: Keyspace) { _ = append(.absent, naming: key, in: keyspace, bytes: 0) }

    /// Returns a long string whose allocation the savepoint has taken over.
    @inline(__always)
    func will(_ change: Change, _ entry: StoredKey, in keyspace: Keyspace) -> PinnedString? {
        if !hasPartialRecords(entry) {
            if !isSaved(entry) { save(entry, in: keyspace) }
            return nil
        }
        return willChangeLarge(change, entry, in: keyspace)
    }

    @inline(never)
    private func willChangeLarge(_ change: Change, _ entry: StoredKey, in keyspace: Keyspace) -> PinnedString? {
        switch change {
        case .expiry:
            if entry.isString { hasEditedString = true }
            var record: UndoLog.Writer = append(.expiry, naming: entry.key, in: keyspace, bytes: 8)
            record.put(entry.expiryTime ?? .min)
        case .name:
            nameTarget()
        case .value where entry.isString:
            let string: PinnedString = PinnedString(entry)
            _ = append(.longString, in: keyspace, bytes: 0, counting: entry.keyCount + entry.lengthField)
            holdsMore = true
            held.strings.append(string)
            return string
        case .value:
            saveCopy(entry, in: keyspace)
        }
        return nil
    }

    /// Call with the renamed key, before it gets a new version.
    @inline(never)
    func didRename(_ key: ByteView, in keyspace: Keyspace, to entry: StoredKey, in other: Keyspace) {
        if !hasPartialRecords(entry) { return }
        if entry.isString { hasEditedString = true }
        var record: UndoLog.Writer = append(.rename, naming: key, in: keyspace, bytes: UndoLog.nameBytes + entry.keyCount)
        record.put(name: entry.key, other.identity)
    }

    /// The running command may change the collection in place.
    @inline(__always)
    func willEdit(_ entry: StoredKey, _ value: ValueObject, in keyspace: Keyspace) {
        switch Form(entry, value) {
        case .page:
            if entry.version <= changes { save(entry, page: value.page, in: keyspace) }
        case .table:
            openIdentity = keyspace.identity
            if case .none = value.recorder { value.recorder = self }
        case .shared:
            willEditShared(entry, in: keyspace)
        }
    }

    @inline(never)
    private func willEditShared(_ entry: StoredKey, in keyspace: Keyspace) {
        if !isSaved(entry) {
            if isAppending && entry.holds(.stream) && saveAppend(to: entry, in: keyspace) { return }
            save(entry, in: keyspace)
        }
        if entry.holds(.filter) {
            let filter: FilterValue = unsafeDowncast(entry.collection, to: FilterValue.self)
            sizes.copiedBytes += PageCopies.bytes(ofWriteTo: filter, execution.arguments)
        }
        // XADD changes only the last pages. The IDs of XACK and the like may be anywhere.
        guard entry.type == .stream, !execution.command.addsData else { return }
        sizes.copiedBytes += max(1, execution.arguments.count - 2) * PageCopies.pageBytes
    }

    /// Returns false if XADD may change more than the entries.
    private func saveAppend(to entry: StoredKey, in keyspace: Keyspace) -> Bool {
        let stream: StreamValue = unsafeDowncast(keyspace.open(entry), to: StreamValue.self)
        if stream.producers != nil { return false }
        let position: StreamValue.Position = stream.position
        var record: UndoLog.Writer = append(.append, naming: entry.key, in: keyspace, bytes: 56)
        record.put(position.firstID)
        record.put(position.lastID)
        record.put(position.maxDeletedID)
        record.put(position.entriesAdded)
        return true
    }

    /// The running XADD is about to do more than append.
    func willTrim(_ entry: StoredKey, in keyspace: Keyspace) { if !isSaved(entry) { save(entry, in: keyspace) } }

    /// The running command is about to resize a string to `byteCount` and to write `range` of it.
    @inline(never)
    func willWrite(_ range: Range<Int>, of entry: StoredKey, byteCount: Int, in keyspace: Keyspace) {
        if !hasPartialRecords(entry) { return isSaved(entry) ? () : save(entry, in: keyspace) }
        if byteCount < entry.lengthField { return save(entry, in: keyspace) }
        hasEditedString = true
        let lost: Range<Int> = range.clamped(to: 0..<entry.lengthField)
        var record: UndoLog.Writer = append(.bytes, naming: entry.key, in: keyspace, bytes: 9 + lost.count)
        record.put(UInt32(entry.lengthField))
        record.put(UInt32(lost.lowerBound))
        record.put(UInt8(entry.flags.contains(.raw) ? 1 : 0))
        record.put(entry.bytes.slice(lost.lowerBound, lost.count))
    }

    func didFlush(_ table: DroppedTable, of keyspace: Keyspace) {
        _ = append(.flush, in: keyspace, bytes: 0, counting: Subtable.byteCount)
        holdsMore = true
        held.tables.append(table)
    }

    func didSwap(_ first: Int, _ second: Int) {
        nameTarget()
        sizes.recordBytes += Savepoint.keyBytes
        var record: UndoLog.Writer = log.append(.swap, bytes: 2)
        record.put(UInt8(first))
        record.put(UInt8(second))
    }

    // MARK: whole values

    /// Whether each change of the key needs a record.
    @inline(__always)
    private func hasPartialRecords(_ entry: StoredKey) -> Bool {
        if entry.isString {
            return entry.lengthField > Savepoint.shortStringBytesMax && (hasEditedString || entry.version <= changes)
        }
        return entry.object?._withUnsafeGuaranteedRef { Form(entry, $0) == .table } ?? false
    }

    /// For other keys: whether a record restores all of it.
    @inline(__always)
    private func isSaved(_ entry: StoredKey) -> Bool {
        guard entry.holds(.stream), let stream = entry.object else { return entry.version > changes }
        return stream._withUnsafeGuaranteedRef { unsafeDowncast($0, to: StreamValue.self).savepointNumber == number }
    }

    @inline(never)
    private func save(_ entry: StoredKey, in keyspace: Keyspace) {
        if entry.isString || entry.isInline {
            let bytes: Int = entry.keyOffset &+ entry.keyCount &+ entry.lengthField
            let valueBytes: Int =
                !entry.isString ? PageImage.contentBytesMax : entry.flags.contains(.integer) ? 0 : entry.lengthField
            var record: UndoLog.Writer = append(.entry, in: keyspace, bytes: bytes, counting: entry.keyCount &+ valueBytes)
            return record.put(ByteView(start: entry.pointer, count: bytes))
        }
        guard let value = entry.object?.takeUnretainedValue() else { return save(entry, page: entry.page, in: keyspace) }
        if Form(entry, value) == .page { return save(entry, page: value.page, in: keyspace) }
        saveCopy(entry, in: keyspace)
        if case .stream(let stream) = value.typed { stream.savepointNumber = number }
        let collection: CollectionValue = value.collection
        let bytes: Int =
            switch value.typed {
            case .json(let document): 2 * document.encodedBytes
            case .filter(let filter): filter.memoryBytes
            case .hash(let hash): (1 + hash.storedCount) * PageCopies.elementBytes
            case .list, .set, .sortedSet, .stream: (1 + collection.elementsToFree) * PageCopies.elementBytes
            }
        sizes.sharedBytes += bytes
        sizes.copiedBytes += min(bytes, Savepoint.pathBytes)
    }

    @inline(never)
    private func save(_ entry: StoredKey, page: Page, in keyspace: Keyspace) {
        let (head, content): (ByteView, ByteView) = (entry.head, page.compactContent)
        // Only some replicas may have a small page inline, so both forms count alike.
        var record: UndoLog.Writer = append(
            .page, in: keyspace, bytes: head.count &+ 8 &+ content.count,
            counting: entry.keyCount &+ max(content.count, PageImage.contentBytesMax))
        record.put(head)
        record.put(page.compactHeader)
        record.put(content)
    }

    private func saveCopy(_ entry: StoredKey, in keyspace: Keyspace) {
        var record: UndoLog.Writer = append(.collection, in: keyspace, bytes: entry.head.count, counting: entry.keyCount)
        record.put(entry.head)
        let value: CollectionValue = entry.collection
        // A command that empties a table removes its key afterwards. The earlier records fill it again.
        let isEmpty: Bool = value.storedElementCount == 0 && !value.staysEmpty
        holdsMore = true
        held.collections.append(isEmpty ? type(of: value.coding).empty(form: value.coding.stateForm, execution) : value.copy())
    }

    // MARK: appending

    @inline(__always)
    private func append(_ kind: UndoLog.Kind, in keyspace: Keyspace, bytes: Int, counting: Int) -> UndoLog.Writer {
        if target != nil { nameTarget() }
        sizes.recordBytes &+= counting &+ Savepoint.keyBytes
        var record: UndoLog.Writer = log.append(kind, bytes: 1 &+ bytes)
        record.put(UInt8(truncatingIfNeeded: keyspace.identity))
        return record
    }

    @inline(__always)
    private func append(_ kind: UndoLog.Kind, naming key: ByteView, in keyspace: Keyspace, bytes: Int) -> UndoLog.Writer {
        if target != nil { nameTarget() }
        sizes.recordBytes &+= key.count &+ bytes &+ Savepoint.elementBytes
        var record: UndoLog.Writer = log.append(kind, bytes: UndoLog.nameBytes &+ key.count &+ bytes)
        record.put(name: key, keyspace.identity)
        return record
    }

    @inline(never)
    func nameTarget() {
        guard let target = target.take() else { return }
        guard let key = target.value._withUnsafeGuaranteedRef({ $0.entry?.key }) else {
            unreachable("a collection is named before it leaves its key")
        }
        sizes.recordBytes &+= key.count &+ Savepoint.elementBytes
        var record: UndoLog.Writer = log.append(.target, bytes: UndoLog.nameBytes &+ key.count)
        record.put(name: key, target.identity)
    }

    /// Makes a collection the target of the next records. A value keeps its recorder after a commit, which saves the next script the
    /// work of setting it, so this returns false for the first change outside a savepoint.
    @inline(__always)
    private func aim(at value: ValueObject) -> Bool {
        if !isOpen {
            value.recorder = nil
            return false
        }
        if let target {
            if target.value.toOpaque() == Unmanaged.passUnretained(value).toOpaque() { return true }
            nameTarget()
        }
        target = Target(value: .passUnretained(value), identity: openIdentity)
        return true
    }
}

extension Savepoint: ChangeRecorder {
    package func willChange(field: ByteView, of hash: HashValue) {
        if !aim(at: hash) { return }
        let value: ByteView? = hash.storedValue(inTable: field, seed: seed)
        let bytes: Int = field.count &+ (value?.count ?? 0)
        sizes.recordBytes &+= bytes &+ Savepoint.elementBytes
        var record: UndoLog.Writer = log.append(.field, bytes: 13 &+ bytes)
        record.put(hash.expiryTime(ofField: field) ?? .min)
        record.put(UInt8(value == nil ? 0 : 1))
        record.put(UInt32(field.count))
        record.put(field)
        if let value { record.put(value) }
    }

    package func changes(member: ByteView, score: Double?, of set: SortedSetValue) {
        if !aim(at: set) { return }
        sizes.recordBytes &+= member.count &+ Savepoint.elementBytes
        var record: UndoLog.Writer = log.append(.score, bytes: 8 &+ member.count)
        record.put((score ?? .nan).bitPattern)
        record.put(member)
    }

    package func toggles(member: ByteView, isAdded: Bool, of set: SetValue) {
        if !aim(at: set) { return }
        sizes.recordBytes &+= member.count &+ Savepoint.elementBytes
        var record: UndoLog.Writer = log.append(isAdded ? .addedMember : .removedMember, bytes: member.count)
        record.put(member)
    }

    package func inserts(at index: Int, in list: ListValue) {
        if !aim(at: list) { return }
        sizes.recordBytes &+= Savepoint.elementBytes
        var record: UndoLog.Writer = log.append(.insertedElement, bytes: 8)
        record.put(Int64(index))
    }

    package func willReplace(at index: Int, in list: ListValue) {
        if !aim(at: list) { return }
        let element: PackedElement = list.element(at: index)
        sizes.recordBytes &+= element.estimatedBytes &+ Savepoint.elementBytes
        append(.replacedElement, element, at: index)
    }

    package func willRemove(from index: Int, count: Int, bytes: Int, in list: ListValue) {
        if !aim(at: list) { return }
        // At the ends, the list frees or hands over its chunks as fast as the records grow.
        sizes.recordBytes &+= Savepoint.elementBytes &+ (index == 0 || index &+ count == list.count ? 0 : bytes)
        if count == 1, case let (chunk, inside) = list.locate(index), chunk.count > 1 {
            return append(.removedElement, chunk.element(atIndex: inside), at: index)
        }
        willRemoveRange(from: index, count: count, in: list)
    }

    @inline(never)
    private func willRemoveRange(from index: Int, count: Int, in list: ListValue) {
        var done: Int = 0
        while done < count {
            let (chunk, inside): (PackedList, Int) = list.locate(index &+ done)
            let here: Int = min(count &- done, chunk.count &- inside)
            if here == chunk.count {
                hold(chunk, at: index)
            } else {
                chunk.forEach(from: inside, count: here) { append(.removedElement, $0, at: index) }
            }
            done &+= here
        }
    }

    package func willPack(_ list: ListValue) {
        list.recorder = nil
        guard isOpen, let entry = list.entry else { return }
        saveCopy(entry, in: execution.keyspace)
        sizes.recordBytes += PageCopies.pageBytes
    }

    @inline(__always)
    private func append(_ kind: UndoLog.Kind, _ element: PackedElement, at index: Int) {
        element.withBytes { bytes in
            var record: UndoLog.Writer = log.append(kind, bytes: 8 &+ bytes.count)
            record.put(Int64(index))
            record.put(bytes)
        }
    }

    @inline(never)
    private func hold(_ chunk: PackedList, at index: Int) {
        chunk.page.retain()
        holdsMore = true
        held.chunks.append(chunk)
        var record: UndoLog.Writer = log.append(.removedChunk, bytes: 8)
        record.put(Int64(index))
    }
}

extension UndoLog.Writer {
    @inline(__always)
    fileprivate mutating func put(_ id: StreamID) {
        put(id.milliseconds)
        put(id.sequence)
    }
}

extension StoredKey {
    /// The bytes of the entry that precede its value.
    @inline(__always) var head: ByteView { ByteView(start: pointer, count: keyOffset &+ keyCount) }
}
