import Base

/// A large payload in a buffer that the proposal queue, the log write, the peer links and the state machine all use in place
/// (docs/decisions/0059-shared-payloads.md).
///
/// The buffer is aligned for direct I/O, and the payload begins `headroomBytes` into it. The write-ahead log may fill the space
/// before and after the payload, and so turn the buffer into a frame. The payload's own bytes never change or move.
///
/// Only the thread that owns the pool may use or release a shared payload. A disk thread gets just the buffer, and the log keeps
/// the payload alive until that write completes.
package final class SharedPayload: @unchecked Sendable {
    /// The size of the log's frame header and record header.
    package static let headroomBytes: Int = 80

    package let view: ByteView
    private let buffer: ByteBuffer
    private let pool: PayloadPool
    private var knownChecksum: PartChecksum?
    private var isClaimed: Bool = false

    init(_ buffer: ByteBuffer, checksum: PartChecksum?, pool: PayloadPool) {
        view = buffer.view.dropFirst(SharedPayload.headroomBytes)
        self.buffer = buffer
        self.pool = pool
        knownChecksum = checksum
    }

    deinit { pool.release(buffer, payloadBytes: view.count) }

    /// Computed at most once, for the log record and for every frame that carries the payload.
    package var checksum: PartChecksum {
        let checksum: PartChecksum = knownChecksum ?? PartChecksum(of: view)
        knownChecksum = checksum
        return checksum
    }

    /// Gives one caller the right to write around the payload; nil for later callers. The caller must not let the buffer grow.
    package func claimBuffer() -> ByteBuffer? {
        if isClaimed { return nil }
        isClaimed = true
        return buffer
    }
}
