import Base
import Consensus

/// A link's unsent frames. Large payloads are queued by reference between the other bytes, so the output consists of several
/// parts, which a driver sends with one vectored write.
package final class PeerOutput {
    private struct Reference {
        /// The stream position in `buffer` (`ByteBuffer.passed`) of the byte that follows these.
        let position: Int
        var unsent: ByteView
        /// Keeps `unsent` valid.
        let owner: SharedPayload
    }

    /// The bytes that are queued by value. Only append to it.
    package let buffer: ByteBuffer = ByteBuffer(capacity: 1 << 16)
    private var references: RingBuffer<Reference> = RingBuffer()
    private(set) var referencedBytes: Int = 0
    /// The references of the frame that is being written: their offsets in `buffer`, sizes and checksums.
    private var frameReferences: [(offset: Int, count: Int, checksum: PartChecksum)] = []

    package init() {}

    /// The unsent bytes of all parts.
    package var count: Int { buffer.count + referencedBytes }
    package var isEmpty: Bool { count == 0 }
    /// The memory that the output keeps alive.
    var capacity: Int { buffer.capacity + referencedBytes }

    // MARK: sending

    /// The first part. There are more if it is shorter than `count`.
    package var view: ByteView { view(at: 0) }

    /// The contiguous bytes from `offset` on; empty only at the end. Valid until the output changes.
    package func view(at offset: Int) -> ByteView {
        // `rest` counts from `start` in the buffer.
        var (start, rest): (Int, Int) = (0, offset)
        for index in 0..<references.count {
            let reference: Reference = references[index]
            let before: Int = reference.position - buffer.passed - start
            if rest < before { return buffer.view.slice(start + rest, before - rest) }
            if rest - before < reference.unsent.count { return reference.unsent.dropFirst(rest - before) }
            start += before
            rest -= before + reference.unsent.count
        }
        return buffer.view.dropFirst(start + rest)
    }

    /// Drops `count` bytes from the front.
    package func consume(_ count: Int) {
        var rest: Int = count
        while var reference = references.first, case let before = reference.position - buffer.passed, rest > before {
            buffer.consume(before)
            let taken: Int = min(rest - before, reference.unsent.count)
            rest -= before + taken
            referencedBytes -= taken
            reference.unsent = reference.unsent.dropFirst(taken)
            if reference.unsent.isEmpty { _ = references.popFirst() } else { references[0] = reference }
        }
        buffer.consume(rest)
    }

    /// Consumes up to `limit` bytes, and passes each part to `body` first.
    package func take(upTo limit: Int = .max, _ body: (ByteView) -> Void) {
        var rest: Int = min(limit, count)
        while rest > 0 {
            let part: ByteView = view
            let taken: Int = min(rest, part.count)
            body(part.slice(0, taken))
            consume(taken)
            rest -= taken
        }
    }

    package func removeAll() { consume(count) }

    // MARK: writing frames

    /// Appends an entry's payload to the current frame.
    package func append(_ payload: Payload) {
        guard let shared = payload.shared else { return buffer.append(contentsOf: payload) }
        append(shared.view, of: shared, checksum: shared.checksum)
    }

    /// Appends a batch to the current frame.
    func append(_ batch: BatchBuffer.Slice) {
        batch.withView { bytes in
            guard let shared = batch.draft.payload.shared else { return buffer.append(bytes) }
            append(bytes, of: shared, checksum: PartChecksum(of: bytes))
        }
    }

    private func append(_ bytes: ByteView, of owner: SharedPayload, checksum: PartChecksum) {
        if bytes.isEmpty { return }
        references.append(Reference(position: buffer.passed + buffer.count, unsent: bytes, owner: owner))
        referencedBytes += bytes.count
        frameReferences.append((buffer.count, bytes.count, checksum))
    }

    /// As `PeerFrame.end`, for a frame that may contain references.
    func endFrame(_ start: Int) {
        if frameReferences.isEmpty { return PeerFrame.end(start, in: buffer) }
        var (checksum, offset): (UInt32, Int) = (0, start + PeerFrame.checksummedOffset)
        var length: Int = buffer.count - start - PeerFrame.headerBytes
        for reference in frameReferences {
            checksum = CRC32C.checksum(buffer.view.slice(offset, reference.offset - offset), continuing: checksum)
            checksum = reference.checksum.continuing(checksum)
            offset = reference.offset
            length += reference.count
        }
        frameReferences.removeAll(keepingCapacity: true)
        PeerFrame.end(
            start, length: length, checksum: CRC32C.checksum(buffer.view.dropFirst(offset), continuing: checksum), in: buffer)
    }
}
