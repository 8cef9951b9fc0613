import Base

/// In the source of a move: sends large keys in fragments, and then their changes (docs/internals/resharding.md#large-keys).
///
/// Each such key has a system key of kind `largeKey`, from its `KeyName` to its `ValueCursor`. A key whose change can't travel as
/// edits loses it, and goes to `ChangedKeys` like a small one.
final class LargeKeySender {
    /// While this much waits in the outbox, the target does not keep up, and no edits are added.
    static let backlogBytesMax: Int = 16 << 20

    private let store: MoveStore
    private let changed: ChangedKeys
    private let batch: EditJournal.Batch = EditJournal.Batch()
    private var journals: [KeyName: EditJournal] = [:]
    private var names: OrderedSet<KeyName> = OrderedSet()
    /// Only the first is being sent, because the target assembles one long element at a time.
    private var unfinished: OrderedSet<KeyName> = OrderedSet()

    init(_ store: MoveStore, _ changed: ChangedKeys) {
        self.store = store
        self.changed = changed
    }

    var isEmpty: Bool { names.isEmpty }
    var hasUnfinished: Bool { !unfinished.isEmpty }

    func journal(of key: ByteView, in database: Int) -> EditJournal? { isEmpty ? nil : journals[KeyName(key, in: database)] }

    private func entry(_ name: KeyName, _ execution: Execution) -> StoredKey? {
        name.withKey { execution.keyspaces[name.database].find($0) }
    }

    /// Nil if the key has changed in a way that the journal has not seen.
    private func entry(of journal: EditJournal, _ execution: Execution) -> StoredKey? {
        guard !journal.isBroken, let entry = entry(journal.name, execution), entry.integer == nil else { return nil }
        if journal.cursor.isAttached { return !entry.isString && entry.collection.journal === journal ? entry : nil }
        // A compact encoding can turn into a table without a new version.
        return entry.version == journal.version && (entry.isString || !entry.collection.supportsJournal) ? entry : nil
    }

    // MARK: the first copy

    func begin(_ name: KeyName, _ execution: Execution) {
        guard let entry = entry(name, execution) else { unreachable("a key that was found too large exists") }
        save(index(name, ValueCursor(isAttached: !entry.isString && entry.collection.supportsJournal), execution), execution)
    }

    /// Returns when all keys are complete or the chunk is full.
    func copy(into chunk: MoveChunk, _ execution: Execution) {
        while !chunk.isFull, let journal = unfinished.first.flatMap({ journals[$0] }) {
            guard let entry = entry(of: journal, execution) else {
                restart(journal, execution)
                continue
            }
            var slicer: ValueSlicer = ValueSlicer(entry, from: journal.cursor, into: chunk)
            EditedKey(entry, in: journal.name.database).append(to: chunk.edits, of: entry) { slicer.run() }
            journal.cursor = slicer.cursor
            if slicer.cursor.stage == .done { unfinished.remove(journal.name) }
            save(journal, execution)
        }
    }

    // MARK: changes

    /// Call before a step or the seal, and at the end of every entry.
    func sendEdits(_ execution: Execution) {
        if batch.journals.isEmpty { return }
        let isWanted: Bool = store.move.isOutgoing && store.move.phase != .sealed
        let backlog: Int = execution.shard?.outboxes[store.move.peer].byteCount ?? 0
        // The other half of the outbox is for the clients' transactions and messages.
        let backlogMax: Int = min(LargeKeySender.backlogBytesMax, execution.share(of: .outboxes) / 2)
        let limit: Int = min(EditJournal.Batch.bytesMax, backlogMax - backlog)
        let output: ByteBuffer = ByteBuffer()
        batch.byteCount = 0
        for journal in exchange(&batch.journals, with: []) {
            let edits: ByteBuffer? = journal.takeEdits()
            guard isWanted, journals[journal.name] === journal else { continue }
            let start: Int = output.count
            if !append(edits, of: journal, to: output, limit: limit, execution) {
                output.truncate(to: start)
                restart(journal, execution)
            } else if journal.cursor.stage != .done {
                save(journal, execution)
            }
        }
        if output.isEmpty { return }
        // Not through the store: the pacer must not wait for these messages, or count them against the rate.
        let payload: [UInt8] = withExtendedLifetime(output) { output.view.array }
        execution.send(ShardMessage(kind: .edits, number: store.move.id, payload: payload), to: store.move.peer)
    }

    /// Returns false if the key must be sent again.
    private func append(_ edits: ByteBuffer?, of journal: EditJournal, to output: ByteBuffer, limit: Int, _ execution: Execution)
        -> Bool
    {
        guard let entry = entry(of: journal, execution) else { return false }
        if journal.cursor.stage == .start { return true }
        var fits: Bool = true
        EditedKey(entry, in: journal.name.database).append(to: output, of: entry) {
            var reader: ByteReader = ByteReader(edits?.view ?? .empty)
            while fits, let edit = ValueEdit(&reader).map({ withContent($0, of: entry, execution) }) {
                fits = output.count + edit.payloadBytes <= limit
                if fits { edit.append(to: output) }
            }
        }
        return withExtendedLifetime(edits) { fits && output.count <= limit }
    }

    private func withContent(_ edit: ValueEdit, of entry: StoredKey, _ execution: Execution) -> ValueEdit {
        if edit.kind == .bytes {
            let offset: Int = Int(edit.numbers[0])
            return ValueEdit(.bytes, at: offset, count: entry.bytes.count, entry.bytes.slice(offset, Int(edit.numbers[1])))
        }
        guard edit.kind == .drop, case let value = entry.collection,
            let (leaf, index) = value.memberTree?.find(hash(edit.first, seed: execution.seed), edit.first)
        else { return edit }
        return ValueEdit(member: leaf, index, of: value)
    }

    private func restart(_ journal: EditJournal, _ execution: Execution) {
        remove(journal, execution)
        journal.name.withKey { changed.insert($0, in: journal.name.database) }
    }

    // MARK: storage

    /// Returns false if no key is left.
    func removeFirst(_ execution: Execution) -> Bool {
        guard let journal = names.first.flatMap({ journals[$0] }) else { return false }
        remove(journal, execution)
        return true
    }

    private func remove(_ journal: EditJournal, _ execution: Execution) {
        // A value that has been renamed keeps the journal, which records nothing from here on.
        journal.close()
        if let entry = entry(journal.name, execution), !entry.isString, entry.collection.journal === journal {
            entry.collection.journal = nil
        }
        journals[journal.name] = nil
        names.remove(journal.name)
        unfinished.remove(journal.name)
        journal.name.bytes.withView { _ = execution.removeSystemKey(.largeKey, $0) }
    }

    private func save(_ journal: EditJournal, _ execution: Execution) {
        journal.name.bytes.withView { name in journal.cursor.encoded.withView { execution.setSystemKey(.largeKey, name, $0) } }
    }

    @discardableResult
    private func index(_ name: KeyName, _ cursor: ValueCursor, _ execution: Execution) -> EditJournal {
        let entry: StoredKey? = entry(name, execution)
        let journal: EditJournal = EditJournal(name, cursor, version: entry?.version ?? 0, batch)
        if cursor.isAttached, let entry, !entry.isString, entry.collection.supportsJournal { entry.collection.journal = journal }
        journals[name] = journal
        names.insert(name)
        if cursor.stage != .done { unfinished.insert(name) }
        return journal
    }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.largeKey) { name, value, _ in
            if let cursor = ValueCursor(value) { index(KeyName(bytes: name.array), cursor, execution) }
        }
    }
}

struct LargeKeySystemTable: SystemTable {
    static let kind: SystemKeyKind = .largeKey

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil && !key.isEmpty && key[0] < Execution.databases && ValueCursor(value) != nil
    }

    static func index(_ execution: Execution) { execution.shard?.moves.sender.load(execution) }
}
