import Base

/// Creates payloads, and reuses the buffers of large ones: the page faults of fresh memory would cost more than a copy.
///
/// The holders of a payload count its length against their limits. The pool bounds and reports the rest: free buffers, and the
/// unused capacity of shared ones.
package final class PayloadPool {
    /// The default and the maximum of `unusedBytesMax`.
    package static let unusedBytesCeiling: Int = 32 << 20
    private static let blockBytes: Int = 4096
    private static let freeCountMax: Int = 32
    /// Space after a payload for the log's padding and commit index.
    private static let tailroomBytes: Int = 64

    /// Smaller payloads are arrays.
    private let sharedBytesMin: Int
    /// Oldest first.
    private var free: [ByteBuffer] = []
    private var freeBytes: Int = 0
    /// The capacity of the shared buffers, less their payloads.
    private var unusedBytes: Int = 0

    /// A payload whose buffer would raise the unused capacity above this is copied into a buffer of its own size, rounded up to a
    /// block. Free buffers may take half as much again.
    package var unusedBytesMax: Int = PayloadPool.unusedBytesCeiling {
        didSet { trim() }
    }

    package init(sharedBytesMin: Int) { self.sharedBytesMin = sharedBytesMin }

    /// The memory that no payload's length accounts for.
    package var overheadBytes: Int { freeBytes + unusedBytes }

    /// A buffer that holds only the headroom, with space for a payload of `count` bytes. Append the payload, then pass the buffer
    /// to `finish` or `recycle`.
    package func buffer(forBytes count: Int) -> ByteBuffer {
        // Powers of two, so that a free buffer suits many sizes.
        buffer(capacity: 1 << (Int.bitWidth - (PayloadPool.capacity(forBytes: count) - 1).leadingZeroBitCount))
    }

    /// Turns the bytes after the headroom into a payload. The caller must not use the buffer again.
    package func finish(_ buffer: ByteBuffer) -> Payload {
        let bytes: ByteView = buffer.view.dropFirst(SharedPayload.headroomBytes)
        let isTight: Bool = buffer.capacity <= PayloadPool.capacity(forBytes: bytes.count)
        if bytes.count >= sharedBytesMin && (isTight || unusedBytes + buffer.capacity - bytes.count <= unusedBytesMax) {
            return share(buffer, checksum: nil)
        }
        defer { recycle(buffer) }
        return copy(bytes)
    }

    /// Whether a payload of `count` bytes is large enough to be shared.
    package func shares(_ count: Int) -> Bool { count >= sharedBytesMin }

    /// - Parameter checksum: that of `bytes`, if the caller knows it.
    package func copy(_ bytes: ByteView, checksum: PartChecksum? = nil) -> Payload {
        if !shares(bytes.count) { return Payload(bytes.array) }
        let tight: Int = PayloadPool.capacity(forBytes: bytes.count)
        let buffer: ByteBuffer =
            unusedBytes + 2 * tight - bytes.count <= unusedBytesMax ? buffer(forBytes: bytes.count) : buffer(capacity: tight)
        buffer.append(bytes)
        return share(buffer, checksum: checksum)
    }

    /// Takes back a buffer that did not become a payload.
    package func recycle(_ buffer: ByteBuffer) {
        if buffer.capacity > unusedBytesMax / 2 { return }
        free.append(buffer)
        freeBytes += buffer.capacity
        trim()
    }

    /// Takes back the buffer of a shared payload that is no longer referenced.
    func release(_ buffer: ByteBuffer, payloadBytes: Int) {
        unusedBytes -= buffer.capacity - payloadBytes
        check(unusedBytes >= 0, "a shared buffer keeps its capacity")
        recycle(buffer)
    }

    private func share(_ buffer: ByteBuffer, checksum: PartChecksum?) -> Payload {
        let shared: SharedPayload = SharedPayload(buffer, checksum: checksum, pool: self)
        unusedBytes += buffer.capacity - shared.view.count
        return Payload(shared)
    }

    private static func capacity(forBytes count: Int) -> Int {
        (SharedPayload.headroomBytes + count + tailroomBytes + blockBytes - 1) & ~(blockBytes - 1)
    }

    private func buffer(capacity: Int) -> ByteBuffer {
        guard let position = free.lastIndex(where: { $0.capacity == capacity }) else {
            let fresh: ByteBuffer = ByteBuffer(capacity: capacity, alignment: PayloadPool.blockBytes)
            fresh.append(zeros: SharedPayload.headroomBytes)
            return fresh
        }
        let reused: ByteBuffer = free.remove(at: position)
        freeBytes -= capacity
        reused.truncate(to: SharedPayload.headroomBytes)
        return reused
    }

    private func trim() {
        while freeBytes > unusedBytesMax / 2 || free.count > PayloadPool.freeCountMax { freeBytes -= free.removeFirst().capacity }
    }
}
