import Base
import JSON
import RESP
import Structures

/// Follows one large key in the source of a move. The value reports each change, and the journal keeps those that concern the part
/// that has been sent. It holds no edits between log entries, so only its cursor and check are replicated state.
final class EditJournal: ValueJournal {
    /// The journals whose keys have changed since edits were last sent.
    final class Batch {
        /// Beyond this, a key is sent again from its start.
        static let bytesMax: Int = 4 << 20

        var journals: [EditJournal] = []
        var byteCount: Int = 0
    }

    let name: KeyName
    var cursor: ValueCursor
    /// Nil until the first copy is complete, and for a key that is not verified.
    var check: CopyCheck?
    /// Unless `cursor.isAttached`: the version that the key has if all its changes were reported.
    var version: UInt64
    /// It has missed a change, or its move is over.
    private(set) var isBroken: Bool = false
    /// Whether this replica has seen the key change. It only guides the leader's pace.
    private(set) var isBusy: Bool = false
    private let batch: Batch
    private unowned let execution: Execution
    private var isInBatch: Bool = false
    private var edits: ByteBuffer?
    /// Whether the consumer group that is being changed is the cursor's.
    private var isInCursorGroup: Bool = false

    init(_ name: KeyName, _ cursor: ValueCursor, version: UInt64, _ batch: Batch, _ execution: Execution) {
        self.name = name
        self.cursor = cursor
        self.version = version
        self.batch = batch
        self.execution = execution
    }

    func noteChange() {
        isBusy = true
        if !isBroken && !exchange(&isInBatch, with: true) { batch.journals.append(self) }
    }

    /// Has the key sent again from its start.
    func giveUp() {
        noteChange()
        close()
    }

    func close() {
        isBroken = true
        edits = nil
    }

    /// Call for each journal of the batch. `drop` and `bytes` only name what has changed; the caller looks up its content.
    func takeEdits() -> ByteBuffer? {
        isInBatch = false
        return exchange(&edits, with: nil)
    }

    private func admits(bytes: Int) -> Bool {
        noteChange()
        if isBroken || cursor.stage == .start { return false }
        if batch.byteCount + bytes > Batch.bytesMax { giveUp() }
        if execution.takesRareBranch("moveJournalOverflows", occasion: batch.byteCount) { giveUp() }
        return !isBroken
    }

    private func record(_ edit: ValueEdit) {
        if !admits(bytes: edit.payloadBytes) { return }
        let edits: ByteBuffer = self.edits ?? ByteBuffer(capacity: 256)
        self.edits = edits
        batch.byteCount -= edits.count
        edit.append(to: edits)
        batch.byteCount += edits.count
    }

    private var isDone: Bool { cursor.stage == .done }

    func checkInvariants() {
        Base.check(edits == nil && !isInBatch, "a journal holds no edits between entries")
        Base.check(check == nil || isDone, "only a complete copy is verified")
        Base.check(check?.cursor.isAttached ?? cursor.isAttached == cursor.isAttached, "a check follows its key's journal")
    }

    // MARK: strings, hashes, sets and sorted sets

    func willWrite(_ range: Range<Int>) {
        let end: Int = isDone ? range.upperBound : min(range.upperBound, Int(clamping: cursor.position))
        if end > range.lowerBound { record(ValueEdit(.bytes, at: range.lowerBound, count: end - range.lowerBound)) }
    }

    /// A member or field is added, removed, or gets another value, score or TTL.
    @inline(never)
    func changed(member: ByteView, seed: UInt64) { changed(member: member, at: hash(member, seed: seed)) }

    @inline(never)
    func changed(member: ByteView, at position: UInt64) {
        if !isDone && position > cursor.position { return }
        if !isDone && position == cursor.position { (cursor.rank, cursor.offset) = (0, 0) }
        record(ValueEdit(.drop, member))
    }

    // MARK: lists

    private var nextCheckedIndex: Int? { check.flatMap { $0.isDone ? nil : Int(clamping: $0.cursor.position) } }

    /// Whether the target has the element at this index. If that is the next one, its slices begin again.
    private func hasSent(_ index: Int) -> Bool {
        noteChange()
        if index == cursor.position { cursor.offset = 0 }
        return isDone || index < cursor.position
    }

    @inline(never)
    func inserted(_ element: PackedElement, at index: Int) {
        if !hasSent(index) { return }
        if !isDone { cursor.position &+= 1 }
        if let next = nextCheckedIndex, index < next { check?.cursor.position &+= 1 }
        element.withBytes { record(ValueEdit(.insert, at: index, $0)) }
    }

    @inline(never)
    func replaced(_ index: Int, by element: PackedElement) {
        if hasSent(index) { element.withBytes { record(ValueEdit(.replace, at: index, $0)) } }
    }

    @inline(never)
    func removed(from index: Int, count: Int) {
        if !hasSent(index) { return }
        let sent: Int = isDone ? count : min(count, Int(clamping: cursor.position) - index)
        if sent < count { cursor.offset = 0 }
        if !isDone { cursor.position -= UInt64(sent) }
        if let next = nextCheckedIndex, index < next { check?.cursor.position -= UInt64(min(count, next - index)) }
        record(ValueEdit(.cut, at: index, count: sent))
    }

    // MARK: JSON documents

    @inline(never)
    func replaced(_ old: JSONDocument, by new: JSONDocument) {
        if !admits(bytes: 0) { return }
        var position: JSONCopyCursor = cursor.group.withView(JSONCopyCursor.init)
        let isComplete: Bool = old.forEachSplice(to: new, realigns: execution.clusterVersion >= .realignedSplices) { change in
            guard let splice = isDone ? change : position.follow(change) else { return true }
            if admits(bytes: splice.weight) { ByteBuffer.bytes(splice.append).withView { record(ValueEdit(.put, $0)) } }
            return !isBroken
        }
        cursor.group = position.encoded
        if !isComplete { giveUp() }
    }

    // MARK: Bloom filters

    // The header travels with the first bytes, so the target has it as soon as `record` admits an edit.

    func replaced(filterHeader header: ByteView) { record(ValueEdit(.filterHeader, header)) }
    func counted(filterItems count: Int) { record(ValueEdit(.filterItems, at: count)) }

    func wrote(filterBytes bytes: ByteView, at offset: Int) {
        let sent: Int = isDone ? bytes.count : min(bytes.count, Int(clamping: cursor.position) - offset)
        if sent > 0 { record(ValueEdit(.filterBytes, at: offset, bytes.slice(0, sent))) } else { noteChange() }
    }

    // MARK: streams

    /// Whether the target has this node. If it is the next one, its slices begin again.
    @discardableResult
    private func hasSent(_ node: StreamNode) -> Bool {
        noteChange()
        if node.base == cursor.id { cursor.offset = 0 }
        return cursor.stage != .elements || node.base < cursor.id
    }

    @inline(never)
    func appended(_ id: StreamID, _ arguments: Arguments.Views, from first: Int, to entries: StreamTree) {
        let (node, words): (StreamNode, Range<Int>) = (entries.node(near: id), first..<arguments.count)
        guard hasSent(node), admits(bytes: words.reduce(0) { $0 + arguments[$1].count }) else { return }
        let stored: [UInt8] = ByteBuffer.bytes { stored in
            stored.append(count: words.count)
            for index in words { stored.append(word: arguments[index]) }
        }
        stored.withView { record(ValueEdit(.entry, id: id, node.base == id ? 1 : 0, bytes: $0)) }
    }

    // The target ignores the removal of what it does not have yet.

    @inline(never)
    func removed(_ id: StreamID, from entries: StreamTree) {
        hasSent(entries.node(near: id))
        record(ValueEdit(.dropEntry, id: id))
    }

    @inline(never)
    func trimmed(_ count: Int, from entries: StreamTree) {
        hasSent(entries.node(near: .zero))
        record(ValueEdit(.cut, at: 0, count: count))
    }

    func removed(group name: ByteView) { record(ValueEdit(.dropGroup, name)) }
    func removed(consumer name: ByteView) { record(ValueEdit(.dropConsumer, name)) }
    func removed(pending id: StreamID) { record(ValueEdit(.dropPending, id: id)) }

    // These ignore the cursor: the target may get an idempotent id early, or twice.

    func changed(_ id: StreamProducers.Record) { record(ValueEdit(id)) }
    func removed(_ id: StreamProducers.Record) { record(ValueEdit(.dropIdempotentID, id.producer, id.name)) }
    func reset(producers summary: StreamProducers.Summary) { record(ValueEdit(summary, forgetsIDs: true)) }

    /// Call before and after changing a group. Returns false if the target does not have it yet.
    @inline(never) @discardableResult
    func select(_ group: StreamGroup) -> Bool {
        if cursor.stage == .start || cursor.stage == .elements { return false }
        let order: Int = isDone || cursor.stage == .producers ? -1 : cursor.group.withView { group.name.compare($0) }
        if order > 0 { return false }
        isInCursorGroup = order == 0
        record(ValueEdit(group))
        return true
    }

    func changed(_ consumer: StreamConsumer, named name: ByteView) {
        if isInCursorGroup && cursor.stage == .consumers && consumer.number >= cursor.position { return }
        record(ValueEdit(consumer, named: name))
    }

    func changed(_ id: StreamID, _ pending: StreamPending) {
        if isInCursorGroup && (cursor.stage == .consumers || id >= cursor.id) { return }
        record(ValueEdit(id, pending))
    }
}
