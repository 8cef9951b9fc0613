import Base

/// An established session and the records that its socket has not accepted yet.
///
/// Bytes stay in their owner's buffer until the kernel has the whole record that carries them, because the remote end can't read
/// a partial record. "Consumed" thus means the same as without TLS; pending deliveries and output limits rely on that.
package final class TLSStream {
    package let session: any TLSSession
    /// Encrypted bytes that the socket has not accepted.
    package let output: ByteBuffer
    /// Bytes at the front of the owner's buffer that are in `output`.
    package private(set) var sealedBytes = 0
    /// For each record in `output`: the length of its plaintext and its end position (`ByteBuffer.passed`).
    private var records = RingBuffer<(bytes: Int, end: Int)>()
    /// The owner is waiting for a `writable` event.
    package var isBlocked = false
    /// The end of the input has been reported to the owner.
    package var isEndReported = false

    /// The most plaintext that is encrypted ahead of the socket. With the records' overhead it fits a 64 KiB buffer.
    private static let sealedBytesMax = 3 * tlsRecordBytesMax

    package init(_ session: any TLSSession, output: ByteBuffer) {
        self.session = session
        self.output = output
    }

    /// Encrypts the next bytes of `buffer`, unless earlier ones are still unsent.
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

    /// Consumes from `buffer` the plaintext of the records that have been sent.
    package func consumeSent(from buffer: ByteBuffer) {
        while let record = records.first, record.end <= output.passed {
            _ = records.popFirst()
            sealedBytes -= record.bytes
            buffer.consume(record.bytes)
        }
    }
}
