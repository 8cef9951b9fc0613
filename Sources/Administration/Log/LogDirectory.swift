import Base
import Client
import Glibc
import Posix
import Storage

/// A stopped node's data directory, opened read-only: nothing is created, removed or repaired.
final class LogDirectory {
    /// The path as the operator wrote it.
    let path: String
    let files: DirectoryReader
    private let directory: Int32
    private let lock: Int32

    /// Opens the directory and holds its lock, so that the node can't start meanwhile.
    ///
    /// - Throws: when there is no such directory, or its node is running.
    init(_ path: String) throws(Failure) {
        self.path = path
        directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if directory < 0 { throw .system("can't open the data directory '\(path)'") }
        files = DirectoryReader(directory: directory, path: path)
        // A copied directory may lack the lock file, in which case no node is running on it.
        lock = openat(directory, DirectoryReader.lockName, O_RDONLY | O_CLOEXEC)
        if lock >= 0 && flock(lock, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK {
            throw Failure("the node of '\(path)' is running; stop it first, or use a copy of the directory")
        }
    }

    deinit {
        if lock >= 0 { close(lock) }
        if directory >= 0 { close(directory) }
    }

    /// Reads the node and cluster IDs.
    func identity() throws(StorageError) -> NodeIdentity {
        let buffer = ByteBuffer(capacity: 4096)
        try files.read(NodeIdentity.fileName, offset: 0, count: 4096, into: buffer)
        return try NodeIdentity.decode(buffer.view)
    }
}
