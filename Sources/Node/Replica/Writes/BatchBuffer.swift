import Base
import Consensus
import Database

/// Collects command batches in the layout of a log entry: space for the entry's header, then the batches. On the leader the
/// buffer itself can therefore become the entry (docs/decisions/0059-shared-payloads.md).
final class BatchBuffer {
    /// The batches that were collected in one buffer. They can be read before and after the buffer becomes a payload.
    final class Draft {
        /// Nil once the draft is finished.
        fileprivate var buffer: ByteBuffer?
        fileprivate(set) var payload: Payload = []
        /// The bytes of the entry's header and the complete batches.
        fileprivate var count: Int = CommandBatch.payloadHeaderBytes
        private let pool: PayloadPool

        fileprivate init(_ buffer: ByteBuffer?, _ pool: PayloadPool) {
            self.buffer = buffer
            self.pool = pool
        }

        deinit { if let buffer { pool.recycle(buffer) } }

        fileprivate func finish() {
            guard let buffer else { return }
            buffer.truncate(to: SharedPayload.headroomBytes + count)
            payload = pool.finish(buffer)
            self.buffer = nil
        }
    }

    /// One batch, header included.
    struct Slice {
        let draft: Draft
        fileprivate let offset: Int
        let count: Int

        /// The view is invalid after the next change of the `BatchBuffer`, unless the draft is finished.
        func withView<Result>(_ body: (ByteView) -> Result) -> Result {
            guard let buffer = draft.buffer else { return draft.payload.withView { body($0.slice(offset, count)) } }
            return withExtendedLifetime(draft) { body(buffer.view.slice(SharedPayload.headroomBytes + offset, count)) }
        }
    }

    private static let expectedBytesMin: Int = 16 << 10

    /// Append the open batch's items here. It is another object after `seal` or `finish`.
    private(set) var bytes: ByteBuffer
    /// Where the open batch's items begin in `bytes`. Space for its header precedes them.
    private(set) var itemsStart: Int = 0
    private var draft: Draft
    private let pool: PayloadPool
    /// A draft that exceeds this size takes no further batch of items.
    let draftBytesMax: Int
    /// The size of the largest recent draft. New buffers are sized for it, because growing a buffer would copy it.
    private var expectedBytes: Int = BatchBuffer.expectedBytesMin
    private let header: ByteBuffer = ByteBuffer(capacity: 64)

    init(pool: PayloadPool, limits: NodeLimits) {
        self.pool = pool
        draftBytesMax = max(limits.entryBytesMax - limits.batchBytesMax, limits.entryBytesMax / 2)
        bytes = pool.buffer(forBytes: expectedBytes)
        draft = Draft(bytes, pool)
        bytes.append(zeros: CommandBatch.payloadHeaderBytes)
        openBatch()
    }

    /// The bytes of the open batch's items.
    @inline(__always) var itemBytes: Int { bytes.count - itemsStart }
    /// The bytes of the current draft's complete batches.
    var batchBytes: Int { draft.count - CommandBatch.payloadHeaderBytes }

    // MARK: batches

    /// Completes the open batch.
    func seal(owner: NodeID, incarnation: Incarnation, first: UInt64, count: Int) -> Slice {
        header.truncate(to: 0)
        CommandBatch.appendBatchHeader(
            owner: owner, incarnation: incarnation, first: first, count: count, byteCount: itemBytes, to: header)
        overwrite(bytes, at: itemsStart - CommandBatch.batchHeaderBytes, with: header.view)
        let slice: Slice = Slice(draft: draft, offset: draft.count, count: CommandBatch.batchHeaderBytes + itemBytes)
        draft.count += slice.count
        if draft.count > draftBytesMax { beginDraft(after: draft.count) } else { openBatch() }
        return slice
    }

    /// Adds a copy of complete batches.
    func append(_ batches: ByteView) {
        check(itemBytes == 0, "a complete batch does not interrupt the open one")
        append(batches, to: draft)
    }

    func append(mark: WallTime) {
        header.truncate(to: 0)
        CausalMark.append(mark, to: header)
        append(header.view)
    }

    /// Copies a batch that has to wait outside of any buffer.
    func detachedCopy(of batch: ByteView) -> Slice {
        let copy: Draft = Draft(nil, pool)
        copy.payload = Payload(batch.array)
        return Slice(draft: copy, offset: 0, count: batch.count)
    }

    /// Drops the current draft's batches. No slice may refer to them.
    func removeAll() {
        if batchBytes > 0 { beginDraft(after: 0) }
    }

    // MARK: finishing

    /// Whether `slices`, which are consecutive and have `byteCount` bytes, are all the batches of a draft that can still become
    /// an entry.
    func isWholeDraft(_ slices: [Slice], byteCount: Int) -> Bool {
        guard let first = slices.first, first.draft.buffer != nil, first.draft === slices[slices.count - 1].draft else {
            return false
        }
        return first.draft.count == CommandBatch.payloadHeaderBytes + byteCount && (first.draft !== draft || itemBytes == 0)
    }

    /// Turns `whole`, or else the current draft, into an entry's payload.
    ///
    /// - Parameter other: its batches are moved to the end of the entry.
    func finishEntry(_ whole: Draft? = nil, taking other: BatchBuffer? = nil, time: WallTime, seed: UInt64) -> Payload {
        let entry: Draft = whole ?? draft
        if let other, other.batchBytes > 0 {
            append(
                other.bytes.view.slice(SharedPayload.headroomBytes + CommandBatch.payloadHeaderBytes, other.batchBytes), to: entry
            )
            other.beginDraft(after: other.draft.count)
        }
        guard let buffer = entry.buffer else { unreachable("a draft becomes an entry once") }
        header.truncate(to: 0)
        CommandBatch.beginPayload(time: time, seed: seed, to: header)
        overwrite(buffer, at: SharedPayload.headroomBytes, with: header.view)
        finish(entry)
        return entry.payload
    }

    /// Finishes a draft that will not become an entry, so that its batches hold little memory and links can share them. Does
    /// nothing while the draft has an open batch with items.
    func finish(_ finished: Draft) {
        if finished !== draft { return finished.finish() }
        if itemBytes > 0 { return }
        finished.finish()
        beginDraft(after: finished.count)
    }

    /// Finishes the current draft, if it has batches.
    func finishCurrent() {
        if batchBytes > 0 { finish(draft) }
    }

    // MARK: helpers

    private func append(_ batches: ByteView, to target: Draft) {
        guard let buffer = target.buffer else { unreachable("a finished draft takes no batches") }
        buffer.truncate(to: SharedPayload.headroomBytes + target.count)
        buffer.append(batches)
        target.count += batches.count
        if target === draft { openBatch() }
    }

    private func beginDraft(after previousBytes: Int) {
        expectedBytes = max(previousBytes, expectedBytes - expectedBytes / 32, BatchBuffer.expectedBytesMin)
        // With a margin, but never so large that the pool would refuse to share it.
        bytes = pool.buffer(forBytes: min(expectedBytes + expectedBytes / 8, pool.unusedBytesMax / 4))
        draft = Draft(bytes, pool)
        bytes.append(zeros: CommandBatch.payloadHeaderBytes)
        openBatch()
    }

    private func openBatch() {
        bytes.append(zeros: CommandBatch.batchHeaderBytes)
        itemsStart = bytes.count
    }

    private func overwrite(_ buffer: ByteBuffer, at offset: Int, with source: ByteView) {
        let target: ByteView = buffer.view.slice(offset, source.count)
        UnsafeMutableRawPointer(mutating: target.start).copyMemory(from: source.start, byteCount: source.count)
    }
}
