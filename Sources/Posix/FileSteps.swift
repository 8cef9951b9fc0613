import Base
import CLinux
import Glibc
import Storage
import Synchronization

/// Durable operations on the files of one directory: once a function returns, a power failure does not undo it. Thread-safe.
package final class FileSteps: Sendable {
    /// Descriptor of the directory; borrowed from `DataDirectory`, which outlives this.
    private let directory: Int32
    /// Path of the directory, for messages.
    private let path: String
    /// Calls of fsync on files and on the directory, for tests and statistics.
    package let fileSyncs = Atomic<Int>(0)
    package let directorySyncs = Atomic<Int>(0)

    /// The suffix of a file that is still being written. Such files are removed at start-up.
    static let unfinishedSuffix = ".unfinished"
    /// Zeros are written in chunks of this size. A log write and its flush each wait for a chunk, so it is small. It is no smaller
    /// than the average log write for which segments are zeroed (`DiskQueue.zeroesSegments`).
    private static let chunkBytes: Int = 128 << 10

    /// For tests: called after each step.
    private let observer: (@Sendable (Step) -> Void)?

    /// A step that makes data or names durable, or removes a name.
    enum Step: Equatable {
        case sync(FileName)
        case rename(from: FileName, to: FileName)
        case remove(FileName)
        case syncDirectory
    }

    init(directory: Int32, path: String, observer: (@Sendable (Step) -> Void)? = nil) {
        self.directory = directory
        self.path = path
        self.observer = observer
    }

    func failure(_ name: FileName, _ operation: String, _ code: Int32 = coracle_errno()) -> DiskFailure {
        DiskFailure(file: "\(path)/\(name.text)", operation: operation, code: code)
    }

    /// Opens a file in the directory. The name must not contain a path.
    func openFile(_ name: FileName, _ flags: Int32, operation: String) throws(DiskFailure) -> Int32 {
        check(!name.text.isEmpty && !name.text.utf8.contains(0x2F) && name.text != "..", "a file name has no path components")
        while true {
            let descriptor = openat(directory, name.text, flags | O_CLOEXEC, Directories.privateFileMode)
            if descriptor >= 0 { return descriptor }
            if coracle_errno() != EINTR { throw failure(name, operation) }
        }
    }

    /// Creates `name` with `byteCount` zero bytes.
    ///
    /// - Parameters:
    ///   - writesZeros: really write the zeros, so that a later log write changes no metadata and syncs quickly. Otherwise the
    ///     space is only allocated, if the file system can do that.
    ///   - pause: called between chunks, so that the thread can do other work.
    package func create(_ name: FileName, byteCount: Int, writesZeros: Bool = true, pause: () -> Void = {}) throws(DiskFailure) {
        check(byteCount > 0, "a new file has a positive size")
        let temporary = FileName(name.text + FileSteps.unfinishedSuffix)
        do throws(DiskFailure) {
            try fill(temporary, byteCount: byteCount, writesZeros: writesZeros, pause: pause)
        } catch {
            // Free the space of the partial file. The original error is the one to report.
            _ = unlinkat(directory, temporary.text, 0)
            throw error
        }
        try rename(from: temporary, to: name, operation: "create")
    }

    private func fill(_ name: FileName, byteCount: Int, writesZeros: Bool, pause: () -> Void) throws(DiskFailure) {
        // Direct I/O if possible: zeros would waste the page cache, and a large flush at the end would delay log writes.
        var isDirect = byteCount % LogOptions.blockBytes == 0
        let flags = O_WRONLY | O_CREAT | O_TRUNC
        var descriptor: Int32 = -1
        if isDirect {
            descriptor = openat(directory, name.text, flags | O_CLOEXEC | coracle_o_direct(), Directories.privateFileMode)
            isDirect = descriptor >= 0
        }
        if descriptor < 0 { descriptor = try openFile(name, flags, operation: "create") }
        defer { Glibc.close(descriptor) }
        // Allocate all space first, so that it is contiguous and a full disk is found immediately.
        let allocation: Int32 = posixAllocate(descriptor, byteCount)
        if allocation == ENOSPC { throw failure(name, "create", ENOSPC) }
        if allocation == 0 && !writesZeros { return try sync(descriptor, name, operation: "create") }
        let zeros = UnsafeMutableRawBufferPointer.allocate(byteCount: min(FileSteps.chunkBytes, byteCount), alignment: 4096)
        zeros.initializeMemory(as: UInt8.self, repeating: 0)
        defer { zeros.deallocate() }
        var offset = 0
        while offset < byteCount {
            let count = pwrite(descriptor, zeros.baseAddress, min(zeros.count, byteCount - offset), off_t(offset))
            if count > 0 {
                offset += count
                pause()
            } else if count < 0 && coracle_errno() == EINVAL && isDirect {
                isDirect = false
                _ = fcntl(descriptor, F_SETFL, 0)
            } else if count == 0 || coracle_errno() != EINTR {
                throw failure(name, "create", count == 0 ? ENOSPC : coracle_errno())
            }
        }
        try sync(descriptor, name, operation: "create")
    }

    /// Opens `name` for writing, with O_DIRECT if the file system supports it.
    ///
    /// - Parameter anew: create or truncate the file; otherwise it must exist.
    func openToWrite(_ name: FileName, anew: Bool) throws(DiskFailure) -> (descriptor: Int32, isDirect: Bool) {
        let flags = anew ? O_WRONLY | O_CREAT | O_TRUNC : O_WRONLY
        let descriptor = openat(directory, name.text, flags | O_CLOEXEC | coracle_o_direct(), Directories.privateFileMode)
        if descriptor >= 0 { return (descriptor, true) }
        return (try openFile(name, flags, operation: "create"), false)
    }

    /// Renames without syncing the directory.
    func moveUnsynced(from: FileName, to: FileName, operation: String = "rename") throws(DiskFailure) {
        if renameat(directory, from.text, directory, to.text) != 0 { throw failure(from, operation) }
        observer?(.rename(from: from, to: to))
    }

    /// Gives a file a second name, without syncing the directory. Returns whether that succeeded.
    func linkUnsynced(_ name: FileName, as other: FileName) -> Bool {
        linkat(directory, name.text, directory, other.text, 0) == 0
    }

    /// Removes a file if it exists, without syncing the directory.
    func removeUnsynced(_ name: FileName) {
        if unlinkat(directory, name.text, 0) == 0 { observer?(.remove(name)) }
    }

    /// The size of a file; nil if it does not exist.
    func size(of name: FileName) -> Int? {
        var status = stat()
        return fstatat(directory, name.text, &status, AT_SYMLINK_NOFOLLOW) == 0 ? Int(status.st_size) : nil
    }

    private func posixAllocate(_ descriptor: Int32, _ byteCount: Int) -> Int32 {
        fallocate(descriptor, 0, 0, off_t(byteCount)) == 0 ? 0 : coracle_errno()
    }

    /// Replaces the contents of `name` atomically: writes a temporary file, syncs it and renames it.
    package func replace(_ name: FileName, with bytes: ByteView) throws(DiskFailure) {
        let temporary = FileName(name.text + FileSteps.unfinishedSuffix)
        let descriptor = try openFile(temporary, O_WRONLY | O_CREAT | O_TRUNC, operation: "write")
        defer { Glibc.close(descriptor) }
        var rest = bytes
        while !rest.isEmpty {
            let count = write(descriptor, rest.start, rest.count)
            if count > 0 {
                rest = rest.dropFirst(count)
            } else if count == 0 || coracle_errno() != EINTR {
                throw failure(temporary, "write", count == 0 ? ENOSPC : coracle_errno())
            }
        }
        try sync(descriptor, temporary, operation: "write")
        try rename(from: temporary, to: name, operation: "write")
    }

    /// Renames a file, replacing `to` if it exists.
    package func rename(from: FileName, to: FileName, operation: String = "rename") throws(DiskFailure) {
        try moveUnsynced(from: from, to: to, operation: operation)
        try syncDirectory(to, operation: operation)
    }

    package func remove(_ name: FileName) throws(DiskFailure) {
        if unlinkat(directory, name.text, 0) != 0 { throw failure(name, "remove") }
        observer?(.remove(name))
        try syncDirectory(name, operation: "remove")
    }

    /// Reads up to `count` bytes at `offset` of an open file and appends them to `buffer`; fewer only at the file's end.
    func read(
        _ descriptor: Int32, _ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer
    ) throws(DiskFailure) {
        check(offset >= 0 && count >= 0, "a read lies inside a file")
        var done = 0
        while done < count {
            let space = buffer.reserve(count - done)
            let got = pread(descriptor, space.baseAddress, min(space.count, count - done), off_t(offset + done))
            if got == 0 { return }
            if got > 0 {
                buffer.commit(got)
                done += got
            } else if coracle_errno() != EINTR {
                throw failure(name, "read")
            }
        }
    }

    func sync(_ descriptor: Int32, _ name: FileName, operation: String) throws(DiskFailure) {
        fileSyncs.add(1, ordering: .relaxed)
        // A failed fsync is never retried: the kernel may already have dropped the dirty pages (docs/design.md, 4.3).
        if fsync(descriptor) != 0 { throw failure(name, operation) }
        observer?(.sync(name))
    }

    func syncDirectory(_ name: FileName, operation: String) throws(DiskFailure) {
        directorySyncs.add(1, ordering: .relaxed)
        if fsync(directory) != 0 { throw failure(name, operation) }
        observer?(.syncDirectory)
    }
}
