import Base

/// In the source of a move: sends large keys in fragments, and then their changes (docs/internals/resharding.md#large-keys).
///
/// Each such key has a system key of kind `largeKey`, from its `KeyName` to its `ValueCursor`, and later to its `CopyCheck`. A key
/// whose change can't travel as edits loses it, and goes to `ChangedKeys` like a small one.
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
    /// The keys whose `CopyCheck` is under way, and those whose check is outdated.
    private var unverified: OrderedSet<KeyName> = OrderedSet()
    private var outdated: OrderedSet<KeyName> = OrderedSet()

    init(_ store: MoveStore, _ changed: ChangedKeys) {
        self.store = store
        self.changed = changed
    }

    var isEmpty: Bool { names.isEmpty }
    var hasUnfinished: Bool { !unfinished.isEmpty }
    var hasUnverified: Bool { !unverified.isEmpty }
    var hasWork: Bool { hasUnfinished || hasUnverified }

    func journal(of key: ByteView, in database: Int) -> EditJournal? { isEmpty ? nil : journals[KeyName(key, in: database)] }

    func keyInTransit(_ execution: Execution) -> KeyInTransit? {
        guard let journal = unfinished.first.flatMap({ journals[$0] }), let entry = entry(journal.name, execution) else {
            return nil
        }
        return KeyInTransit(name: journal.name.bytes, memoryBytes: entry.memoryBytes, isBusy: journal.isBusy)
    }

    var keys: [LargeKeyInMove] {
        names.compactMap { journals[$0] }.map {
            LargeKeyInMove(
                key: Array($0.name.bytes.dropFirst()), database: $0.name.database, isComplete: $0.cursor.stage == .done,
                isBusy: $0.isBusy)
        }
    }

    private func entry(_ name: KeyName, _ execution: Execution) -> StoredKey? {
        name.withKey { execution.keyspaces[name.database].find($0) }
    }

    /// Nil if the key has changed in a way that the journal has not seen.
    private func entry(of journal: EditJournal, _ execution: Execution) -> StoredKey? {
        guard !journal.isBroken, let entry = entry(journal.name, execution), entry.integer == nil else { return nil }
        if journal.cursor.isAttached { return !entry.isString && entry.collection.journal === journal ? entry : nil }
        // A compact encoding can turn into a table without a new version.
        return entry.version == journal.version && (entry.isString || !entry.collection.coding.supportsJournal) ? entry : nil
    }

    // MARK: the first copy

    func begin(_ name: KeyName, _ execution: Execution) {
        guard let entry = entry(name, execution) else { unreachable("a key that was found too large exists") }
        save(
            index(name, ValueCursor(isAttached: !entry.isString && entry.collection.coding.supportsJournal), execution), execution
        )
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
            check(journal.cursor.stage != .start, "a key's first fragment clears the target's copy")
            if slicer.cursor.stage == .done {
                unfinished.remove(journal.name)
                if chunk.budget.checkBytes != nil { setCheck(CopyCheck(after: journal.cursor), of: journal) }
            }
            save(journal, execution)
        }
    }

    // MARK: verifying

    /// Returns when all complete keys are verified or the step's budget is spent.
    func verify(into output: ByteBuffer, _ step: MoveBudget, _ execution: Execution) {
        // Reading an element costs much less than storing it.
        var budget: CopyCheck.Budget = CopyCheck.Budget(visits: 4 * step.visits, bytes: max(step.checkBytes ?? step.bytes, 1))
        while !budget.isSpent, let journal = unverified.first.flatMap({ journals[$0] }), let check = journal.check {
            guard let next = append(check, of: journal, to: output, &budget, execution) else {
                restart(journal, execution)
                continue
            }
            setCheck(next, of: journal)
            save(journal, execution)
        }
    }

    /// Call just before the seal. Verifies the keys again that have changed since their check began, as far as one budget goes.
    func verifyOutdated(_ execution: Execution) {
        var budget: CopyCheck.Budget = .atSeal
        if !outdated.isEmpty && execution.takesRareBranch("moveSealVerifiesPart") { budget.visits = 3 }
        let payload: [UInt8] = ByteBuffer.bytes { output in
            for name in outdated {
                guard !budget.isSpent, let journal = journals[name] else { break }
                _ = append(CopyCheck(after: journal.cursor), of: journal, to: output, &budget, execution)
            }
        }
        if !payload.isEmpty { store.send(.edits, payload: payload, execution) }
    }

    /// Returns the check after its next part; nil if the journal no longer follows the key.
    private func append(
        _ check: CopyCheck, of journal: EditJournal, to output: ByteBuffer, _ budget: inout CopyCheck.Budget,
        _ execution: Execution
    ) -> CopyCheck? {
        guard let entry = entry(of: journal, execution) else { return nil }
        var (next, start): (CopyCheck, Int) = (check, output.count)
        EditedKey(entry, in: journal.name.database).append(to: output, of: entry) {
            next.appendNext(of: entry, to: output, &budget, execution)
        }
        budget.bytes -= output.count - start
        return next
    }

    private func setCheck(_ check: CopyCheck, of journal: EditJournal) {
        Base.check(journal.cursor.stage == .done, "only a complete copy is verified")
        journal.check = check
        if check.isDone { unverified.remove(journal.name) } else { unverified.insert(journal.name) }
        if check.isOutdated { outdated.insert(journal.name) }
    }

    // MARK: changes

    /// Call before a step or the seal, and at the end of every entry.
    func sendEdits(_ execution: Execution) {
        if batch.journals.isEmpty { return }
        let isWanted: Bool = store.move.isOutgoing && store.move.phase != .sealed
        let backlog: Int = store.peers.compactMap { execution.shard?.outboxes[$0].byteCount }.max() ?? 0
        // The other half of the outbox is for the clients' transactions and messages.
        let backlogMax: Int = min(LargeKeySender.backlogBytesMax, execution.share(of: .outboxes) / 2)
        let isBacklogged: Bool = isWanted && execution.takesRareBranch("moveEditsAreBacklogged")
        let limit: Int = min(EditJournal.Batch.bytesMax, isBacklogged ? 100 : backlogMax - backlog)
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
            } else if let check = journal.check, check.cursor.stage != .start, !(check.isDone && check.isOutdated) {
                setCheck(CopyCheck(cursor: check.cursor, isOutdated: true), of: journal)
                save(journal, execution)
            }
        }
        if output.isEmpty { return }
        // The pacer must not wait for these messages, or count them against the rate.
        let payload: [UInt8] = withExtendedLifetime(output) { output.view.array }
        store.sendUnpaced(.edits, payload: payload, execution)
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
            if journal.check != nil { CopyCheck.appendSize(of: entry, to: output) }
        }
        return withExtendedLifetime(edits) { fits && output.count <= limit }
    }

    private func withContent(_ edit: ValueEdit, of entry: StoredKey, _ execution: Execution) -> ValueEdit {
        if edit.kind == .bytes {
            let offset: Int = Int(edit.numbers[0])
            return ValueEdit(.bytes, at: offset, count: entry.bytes.count, entry.bytes.slice(offset, Int(edit.numbers[1])))
        }
        return edit.kind == .drop ? entry.collection.coding.edit(ofMember: edit.first, seed: execution.seed) ?? edit : edit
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
        check(journals[journal.name] === journal, "a key has one journal")
        // A value that has been renamed keeps the journal, which records nothing from here on.
        journal.close()
        if let entry = entry(journal.name, execution), !entry.isString, entry.collection.journal === journal {
            entry.collection.journal = nil
        }
        journals[journal.name] = nil
        names.remove(journal.name)
        unverified.remove(journal.name)
        outdated.remove(journal.name)
        unfinished.remove(journal.name)
        journal.name.bytes.withView { _ = execution.removeSystemKey(.largeKey, $0) }
    }

    private func save(_ journal: EditJournal, _ execution: Execution) {
        check(journals[journal.name] === journal, "only a key's current journal is saved")
        let value: [UInt8] = journal.check?.encoded ?? journal.cursor.encoded
        journal.name.bytes.withView { name in value.withView { execution.setSystemKey(.largeKey, name, $0) } }
    }

    @discardableResult
    private func index(_ name: KeyName, _ cursor: ValueCursor, _ execution: Execution) -> EditJournal {
        let entry: StoredKey? = entry(name, execution)
        let journal: EditJournal = EditJournal(name, cursor, version: entry?.version ?? 0, batch, execution)
        if cursor.isAttached, let entry, !entry.isString, entry.collection.coding.supportsJournal {
            entry.collection.journal = journal
        }
        journals[name] = journal
        names.insert(name)
        if cursor.stage != .done { unfinished.insert(name) }
        return journal
    }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.largeKey) { name, value, _ in
            if let cursor = ValueCursor(value) { index(KeyName(bytes: name.array), cursor, execution) }
            guard let check = CopyCheck(value) else { return }
            let done: ValueCursor = ValueCursor(stage: .done, isAttached: check.cursor.isAttached)
            setCheck(check, of: index(KeyName(bytes: name.array), done, execution))
        }
    }
}

extension LargeKeySender {
    func checkInvariants(_ execution: Execution) {
        check(batch.journals.isEmpty && batch.byteCount == 0, "an entry sends its edits")
        var stored: Int = 0
        execution.forEachSystemKey(.largeKey) { name, value, _ in
            guard let journal = journals[KeyName(bytes: name.array)] else { unreachable("a stored large key has a journal") }
            checkInvariants(of: journal, storedAs: value, execution)
            stored += 1
        }
        check(stored == journals.count && stored == names.count, "each journal is stored")
        for subset in [unfinished, unverified, outdated] {
            check(subset.allSatisfy(names.contains), "a listed key has a journal")
        }
    }

    private func checkInvariants(of journal: EditJournal, storedAs value: ByteView, _ execution: Execution) {
        let (name, isDone): (KeyName, Bool) = (journal.name, journal.cursor.stage == .done)
        journal.checkInvariants()
        check(names.contains(name) && unfinished.contains(name) == !isDone, "the unfinished keys are listed")
        check(unverified.contains(name) == (journal.check?.isDone == false), "the unverified keys are listed")
        check(outdated.contains(name) == (journal.check?.isOutdated == true), "the keys with an outdated check are listed")
        // Later changes are not sent, so the journal need not follow them.
        guard store.move.isOutgoing && store.move.phase != .sealed else { return }
        check(name.withKey(store.leaving.contains), "a large key leaves")
        check(entry(of: journal, execution) != nil, "a key that has changed unseen by its journal starts again in that entry")
        let isSaved: Bool =
            isDone && journal.check == nil
            ? ValueCursor(value)?.stage == .done : value.array == journal.check?.encoded ?? journal.cursor.encoded
        check(isSaved, "a large key's cursor is saved after each change")
    }
}

/// A key that travels in fragments, as one replica sees it.
package struct LargeKeyInMove {
    package let key: [UInt8]
    package let database: Int
    /// Whether its last fragment has been sent.
    package let isComplete: Bool
    /// Whether it has changed since its first fragment.
    package let isBusy: Bool
}

/// The large key that a move is sending, as one replica sees it.
package struct KeyInTransit {
    package let name: [UInt8]
    package let memoryBytes: Int
    /// Whether it has changed since its first fragment.
    package let isBusy: Bool
}

struct LargeKeySystemTable: SystemTable {
    static let kind: SystemKeyKind = .largeKey

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil && !key.isEmpty && key[0] < Execution.databases
            && (ValueCursor(value) != nil || CopyCheck(value) != nil)
    }

    static func index(_ execution: Execution) { execution.shard?.moves.sender.load(execution) }
}
