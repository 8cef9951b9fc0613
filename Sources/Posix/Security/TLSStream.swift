import Base

/// An established session, and the records that are on their way to its socket.
///
/// Bytes stay in their owner's buffer until the kernel has the whole record that carries them, as the other end can read nothing of half a
/// record. So "consumed" means what it does without TLS: handovers and the limits of output rely on that.
package final class TLSStream {
    package let session: any TLSSession
    /// What the session has written and the socket has not taken.
    package let output: ByteBuffer
    /// Bytes at the front of the owner's buffer that are in `output`.
    package private(set) var sealedBytes = 0
    /// Of each record there: its content's length, and where it ends (`ByteBuffer.passed`).
    private var records = RingBuffer<(bytes: Int, end: Int)>()
    /// The owner waits to be told of room.
    package var isBlocked = false
    /// The owner knows that nothing more comes.
    package var isEndReported = false

    /// Encrypted ahead of the socket. With the records' own bytes it fits a buffer of 64 KiB.
    private static let sealedBytesMax = 3 * tlsRecordBytesMax

    package init(_ session: any TLSSession, output: ByteBuffer) {
        self.session = session
        self.output = output
    }

    /// Encrypts the next bytes of `buffer`, unless earlier ones still wait.
    package func seal(from buffer: ByteBuffer) throws(SecurityError) {
        if buffer.count < sealedBytes { throw SecurityError("its output was dropped") }
        if sealedBytes > 0 { return }
        while sealedBytes < min(buffer.count, TLSStream.sealedBytesMax) {
            let count = min(buffer.count - sealedBytes, tlsRecordBytesMax)
            try session.seal(buffer.view.slice(sealedBytes, count))
            sealedBytes += count
            records.append((count, output.passed + output.count))
        }
    }

    /// Takes out of `buffer` what has left `output`.
    package func consumeSent(from buffer: ByteBuffer) {
        while let record = records.first, record.end <= output.passed {
            _ = records.popFirst()
            sealedBytes -= record.bytes
            buffer.consume(record.bytes)
        }
    }
}
