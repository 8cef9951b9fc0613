import Base
import Storage

/// Reads the next range of a file on another thread while the caller processes the last one. That pays if the source
/// decompresses. Only one of the two threads uses the source at a time.
package final class ReadAheadSource: RecoverySource {
    private final class Read: @unchecked Sendable {
        let source: any RecoverySource
        let name: FileName
        let offset: Int
        let count: Int
        let bytes: ByteBuffer
        var error: StorageError?

        init(_ source: any RecoverySource, _ name: FileName, offset: Int, count: Int, into bytes: ByteBuffer) {
            self.source = source
            self.name = name
            self.offset = offset
            self.count = count
            self.bytes = bytes
        }

        func perform() {
            do throws(StorageError) { try source.read(name, offset: offset, count: count, into: bytes) } catch {
                self.error = error
            }
        }
    }

    private let source: any RecoverySource
    private let thread: WorkerThread<Read>
    private let finished: Mailbox<Read>
    private let bytes: ByteBuffer = ByteBuffer()
    private var isReading: Bool = false

    /// Starts the thread. The caller must `stop` it.
    package init(_ source: any RecoverySource) throws(PosixError) {
        let finished: Mailbox<Read> = try Mailbox(capacity: 1, isWatched: false)
        self.source = source
        self.finished = finished
        thread = try WorkerThread(name: "read ahead", capacity: 1) { read in
            read.perform()
            let isTaken: Bool = finished.post(read)
            check(isTaken, "one read is in flight")
        }
    }

    package func stop() { thread.stop() }

    package func list() throws(StorageError) -> [FileName] {
        finishRead()
        return try source.list()
    }

    package func size(of name: FileName) throws(StorageError) -> Int {
        finishRead()
        return try source.size(of: name)
    }

    package func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        let before: Int = buffer.count
        if let read = finishRead(), read.name == name, read.offset == offset, read.count == count {
            if let error = read.error { throw error }
            buffer.append(bytes.view)
        } else {
            try source.read(name, offset: offset, count: count, into: buffer)
        }
        if buffer.count - before < count { return }
        bytes.truncate(to: 0)
        isReading = thread.post(Read(source, name, offset: offset + count, count: count, into: bytes))
    }

    @discardableResult private func finishRead() -> Read? {
        exchange(&isReading, with: false) ? finished.waitAndTakeAll()?.first : nil
    }
}
