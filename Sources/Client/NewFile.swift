import Base
import Glibc
import Posix

/// A file that appears only once it is complete and durable.
///
/// A new file has no name until then (O_TMPFILE), so that a program that copies the directory never meets it. A replacement, or a
/// file on a file system such as NFS, has a temporary name.
package final class NewFile {
    package let path: String
    private let temporaryPath: String
    private let isUnnamed: Bool
    private let replaces: Bool
    private let descriptor: Int32
    private var isFinished = false
    package private(set) var bytesWritten = 0
    private var bytesSynced: Int = 0
    /// One flush of gigabytes at the end would stall the log of a node on the same disk.
    private static let unsyncedBytesMax: Int = 4 << 20

    /// Creates the temporary file.
    ///
    /// - Parameters:
    ///   - replaces: whether an existing file may be overwritten. The new file then gets its permissions.
    ///   - isPrivate: whether only the owner may read the file.
    package init(_ path: String, replaces: Bool, isPrivate: Bool = true) throws(Failure) {
        self.path = path
        self.replaces = replaces
        var status = stat()
        var mode: mode_t = isPrivate ? Directories.privateFileMode : 0o644
        if stat(path, &status) == 0 {
            if status.st_mode & S_IFMT == S_IFDIR { throw Failure("'\(path)' is a directory, not a file") }
            if !replaces { throw NewFile.alreadyExists(path) }
            mode = status.st_mode & 0o666
        }
        let mayBeUnnamed: Bool = !replaces && fileExists("/proc/self/fd")
        let unnamed: Int32 = mayBeUnnamed ? open(NewFile.directory(of: path), NewFile.unnamedFlags, mode) : -1
        isUnnamed = unnamed >= 0
        temporaryPath = isUnnamed ? "/proc/self/fd/\(unnamed)" : path + ".\(getpid()).tmp"
        descriptor = isUnnamed ? unnamed : open(temporaryPath, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard descriptor >= 0 else { throw .system("can't write '\(temporaryPath)'") }
    }

    /// Swift does not import O_TMPFILE. Its own bit is the same on x86-64 and Arm.
    private static let unnamedFlags: Int32 = 0x40_0000 | O_DIRECTORY | O_WRONLY | O_CLOEXEC

    private static func directory(of path: String) -> String {
        path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
    }

    private static func alreadyExists(_ path: String) -> Failure { Failure("'\(path)' already exists; --replace overwrites it") }

    /// Moves the file to its final name.
    private func publish() throws(Failure) {
        if isUnnamed {
            if linkat(AT_FDCWD, temporaryPath, AT_FDCWD, path, AT_SYMLINK_FOLLOW) != 0 {
                throw errno == EEXIST ? NewFile.alreadyExists(path) : .system("can't create '\(path)'")
            }
            // The link count is part of the file, and not of its directory.
            guard fsync(descriptor) == 0 else { throw .system("can't sync '\(path)'") }
            return
        }
        if !replaces {
            // Unlike rename, link fails if another process has created the file in the meantime.
            if link(temporaryPath, path) == 0 {
                unlink(temporaryPath)
                return
            }
            if errno == EEXIST || fileExists(path) { throw NewFile.alreadyExists(path) }
            // The file system has no hard links, so fall back to rename.
        }
        guard rename(temporaryPath, path) == 0 else { throw .system("can't rename '\(temporaryPath)' to '\(path)'") }
    }

    deinit {
        close(descriptor)
        if !isFinished && !isUnnamed { unlink(temporaryPath) }
    }

    /// Appends bytes.
    package func write(_ view: ByteView) throws(Failure) {
        guard writeAll(view, to: descriptor) else { throw .system("can't write '\(path)'") }
        bytesWritten += view.count
        if bytesWritten - bytesSynced < NewFile.unsyncedBytesMax { return }
        guard fdatasync(descriptor) == 0 else { throw .system("can't sync '\(path)'") }
        bytesSynced = bytesWritten
    }

    /// Appends bytes.
    package func write(_ bytes: [UInt8]) throws(Failure) {
        var problem: Failure?
        bytes.withView { view in do throws(Failure) { try write(view) } catch { problem = error } }
        if let problem { throw problem }
    }

    /// Fsyncs the file and gives it its final name.
    ///
    /// - Parameter verify: checks the content read back from disk, before the rename. If it throws, the file is discarded.
    package func finish(_ verify: ((ByteView) throws(Failure) -> Void)? = nil) throws(Failure) {
        guard fsync(descriptor) == 0 else { throw .system("can't sync '\(path)'") }
        if let verify {
            posix_fadvise(descriptor, 0, 0, Int32(POSIX_FADV_DONTNEED))
            let written = try MappedFile(temporaryPath)
            guard written.view.count == bytesWritten else { throw Failure("'\(path)' has the wrong size after writing") }
            try verify(written.view)
        }
        try publish()
        isFinished = true
        // The new name is durable only after the directory is fsynced.
        do throws(DiskFailure) { try Directories.sync(NewFile.directory(of: path)) } catch {
            throw .system("can't sync the directory of '\(path)'", error.code)
        }
    }
}

package func fileExists(_ path: String) -> Bool { access(path, F_OK) == 0 }
