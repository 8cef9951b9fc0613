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
    /// The position of `output` at the last `shrinkIfIdle`.
    private var checkedPosition: Int = 0

    /// The most plaintext that is encrypted ahead of the socket. With the records' overhead it fits a 64 KiB buffer.
    package static let sealedBytesMax: Int = 3 * tlsRecordBytesMax

    package init(_ session: any TLSSession, output: ByteBuffer) {
        self.session = session
        self.output = output
    }

    /// Encrypts the first of the owner's `total` bytes, unless earlier ones are still unsent.
    ///
    /// - Parameter part: returns the contiguous bytes from an offset on.
    package func seal(_ total: Int, _ part: (Int) -> ByteView) throws(SecurityError) {
        if total < sealedBytes { throw SecurityError("its output was dropped") }
        if sealedBytes > 0 { return }
        let end: Int = min(total, TLSStream.sealedBytesMax)
        while sealedBytes < end {
            let bytes: ByteView = part(sealedBytes)
            let count: Int = min(bytes.count, end - sealedBytes, tlsRecordBytesMax)
            try session.seal(bytes.slice(0, count))
            sealedBytes += count
            records.append((count, output.passed + output.count))
        }
    }

    package func shrinkIfIdle() {
        if output.isEmpty && output.passed == checkedPosition { output.shrink() }
        checkedPosition = output.passed
    }

    /// The plaintext length of the records that were sent since the last call. The owner must consume that many bytes.
    package func takeSentBytes() -> Int {
        let before: Int = sealedBytes
        while let record = records.first, record.end <= output.passed {
            _ = records.popFirst()
            sealedBytes -= record.bytes
        }
        return before - sealedBytes
    }
}
