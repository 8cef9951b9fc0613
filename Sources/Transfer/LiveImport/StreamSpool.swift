import Base
import Client

/// A queue in TMPDIR for the replication stream that arrives during a long load. Left in the master's output buffer, it would reach
/// that buffer's limit, and every load would end in another full sync.
package struct StreamSpool {
    /// With less free disk space, the stream does wait in the master.
    private static let reserveBytes: Int = 1 << 30
    private static let stepBytes: Int = 1 << 20

    /// A file's disk space is freed once all of it has been taken.
    private let fileBytes: Int
    private var closed: [MappedFile] = []
    /// The bytes that have been taken from the first of `closed`.
    private var offset: Int = 0
    private var open: SpoolFile?

    package init(fileBytes: Int = 64 << 20) { self.fileBytes = fileBytes }

    package var isEmpty: Bool { closed.isEmpty && open == nil }
    static var hasSpace: Bool { SpoolFile.freeBytes > reserveBytes }

    package mutating func append(_ bytes: ByteView) throws(Failure) {
        if bytes.isEmpty { return }
        if open == nil { open = try SpoolFile() }
        try open?.write(bytes)
        if open?.byteCount ?? 0 >= fileBytes { try close() }
    }

    /// Moves some of the oldest bytes to `buffer`. Returns false if there are none.
    package mutating func take(into buffer: ByteBuffer) throws(Failure) -> Bool {
        if closed.isEmpty { try close() }
        guard let file = closed.first else { return false }
        let count: Int = min(StreamSpool.stepBytes, file.view.count - offset)
        buffer.append(file.view.slice(offset, count))
        offset += count
        if offset == file.view.count {
            closed.removeFirst()
            offset = 0
        }
        return true
    }

    private mutating func close() throws(Failure) {
        if let file = open.take() { closed.append(try file.mapped(as: "the buffered replication stream")) }
    }
}
