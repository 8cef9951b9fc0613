import Base
import Client
import Glibc

/// A file to which blocks are appended durably.
final class GrowingFile {
    private(set) var appendedBytes: Int = 0
    private let path: String
    private let descriptor: Int32

    /// Opens an existing file.
    init(_ path: String) throws(Failure) {
        self.path = path
        descriptor = open(path, O_WRONLY | O_APPEND | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open '\(path)'") }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// After a failure the file's content is unknown, even if a later fsync succeeds, so the file must not be used again.
    func append(_ bytes: ByteView) throws(Failure) {
        var rest: ByteView = bytes
        while !rest.isEmpty {
            let count: Int = write(descriptor, rest.start, rest.count)
            if count > 0 { rest = rest.dropFirst(count) } else if errno != EINTR { break }
        }
        if !rest.isEmpty || fdatasync(descriptor) != 0 { throw .system("can't write '\(path)'") }
        appendedBytes += bytes.count
    }
}
