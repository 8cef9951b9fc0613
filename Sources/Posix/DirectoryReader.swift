import Base
import CLinux
import Glibc
import Storage

/// Reads the files of a data directory sequentially. Changes nothing.
package final class DirectoryReader: RecoverySource {
    /// The lock file of a data directory. It is hidden from recovery.
    package static let lockName = "lock"
    /// The file that records which entry the node is applying. It is also hidden from recovery.
    static let applyMarkerName: String = "applying"
    /// How far ahead of the reads the kernel is asked to read, in bytes.
    private static let readAheadBytes = 8 << 20

    /// The directory's descriptor. It is borrowed, so the caller closes it.
    private let directory: Int32
    private let path: String
    private let steps: FileSteps
    /// The file read last.
    private var file: (name: FileName, descriptor: Int32)?

    /// - Parameter path: the directory's path, for messages.
    package init(directory: Int32, path: String) {
        self.directory = directory
        self.path = path
        steps = FileSteps(directory: directory, path: path)
    }

    deinit { close() }

    /// Closes the file that was read last.
    package func close() {
        if let file { Glibc.close(file.descriptor) }
        file = nil
    }

    /// Names of the regular files, without the lock and the apply marker.
    func names() throws(DiskFailure) -> [FileName] {
        try Directories.entries(of: directory, path: path)
            .filter { $0.isFile && $0.name != DirectoryReader.lockName && $0.name != DirectoryReader.applyMarkerName }
            .map { FileName($0.name) }
    }

    // MARK: RecoverySource

    package func list() throws(StorageError) -> [FileName] {
        do throws(DiskFailure) { return try names() } catch { throw error.storageError }
    }

    package func size(of name: FileName) throws(StorageError) -> Int {
        var status = stat()
        if fstatat(directory, name.text, &status, 0) != 0 { throw steps.failure(name, "find").storageError }
        return Int(status.st_size)
    }

    package func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        do throws(DiskFailure) {
            let descriptor = try open(name)
            try steps.read(descriptor, name, offset: offset, count: count, into: buffer)
            // Read ahead while the caller verifies these bytes.
            _ = posix_fadvise(
                descriptor, off_t(offset + count), off_t(DirectoryReader.readAheadBytes), Int32(POSIX_FADV_WILLNEED))
        } catch {
            throw error.storageError
        }
    }

    private func open(_ name: FileName) throws(DiskFailure) -> Int32 {
        if let file, file.name == name { return file.descriptor }
        close()
        let descriptor = try steps.openFile(name, O_RDONLY, operation: "read")
        _ = posix_fadvise(descriptor, 0, 0, Int32(POSIX_FADV_SEQUENTIAL))
        file = (name, descriptor)
        return descriptor
    }
}

extension DiskFailure {
    var storageError: StorageError { .system(file: file, operation: operation, reason: errorText(code)) }
}
