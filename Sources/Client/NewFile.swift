import Base
import Glibc

/// A file that appears under its name only when it is whole and on the disk: written under another name, synced, renamed.
package final class NewFile {
    package let path: String
    private let temporaryPath: String
    private let replaces: Bool
    private let descriptor: Int32
    private var isFinished = false
    package private(set) var bytesWritten = 0

    /// Begins a file.
    ///
    /// - Parameter replaces: whether a file of this name may be there already.
    package init(_ path: String, replaces: Bool) throws(Failure) {
        self.path = path
        self.replaces = replaces
        var status = stat()
        if stat(path, &status) == 0 {
            if status.st_mode & S_IFMT == S_IFDIR { throw Failure("'\(path)' is a directory, not a file") }
            if !replaces { throw NewFile.isThere(path) }
        }
        temporaryPath = path + ".\(getpid()).tmp"
        descriptor = open(temporaryPath, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { throw .system("can't write '\(temporaryPath)'") }
    }

    private static func isThere(_ path: String) -> Failure { Failure("'\(path)' already exists; --replace overwrites it") }

    /// Gives the file its name.
    private func publish() throws(Failure) {
        if !replaces {
            // Fails where another file has got the name meanwhile.
            if link(temporaryPath, path) == 0 {
                unlink(temporaryPath)
                return
            }
            if errno == EEXIST || fileExists(path) { throw NewFile.isThere(path) }
            // A file system without links.
        }
        guard rename(temporaryPath, path) == 0 else { throw .system("can't rename '\(temporaryPath)' to '\(path)'") }
    }

    deinit {
        close(descriptor)
        if !isFinished { unlink(temporaryPath) }
    }

    /// Appends bytes.
    package func write(_ view: ByteView) throws(Failure) {
        var offset = 0
        while offset < view.count {
            let written = Glibc.write(descriptor, view.start + offset, view.count - offset)
            if written < 0 && errno == EINTR { continue }
            guard written > 0 else { throw .system("can't write '\(temporaryPath)'") }
            offset += written
        }
        bytesWritten += view.count
    }

    /// Appends bytes.
    package func write(_ bytes: [UInt8]) throws(Failure) {
        var problem: Failure?
        bytes.withView { view in do throws(Failure) { try write(view) } catch { problem = error } }
        if let problem { throw problem }
    }

    /// Makes the file appear.
    ///
    /// - Parameter proof: looks at the file as the disk has it, before it gets its name. Where it throws, there is no file.
    package func finish(_ proof: ((ByteView) throws(Failure) -> Void)? = nil) throws(Failure) {
        guard fsync(descriptor) == 0 else { throw .system("can't sync '\(temporaryPath)'") }
        if let proof {
            posix_fadvise(descriptor, 0, 0, Int32(POSIX_FADV_DONTNEED))
            let written = try MappedFile(temporaryPath)
            guard written.view.count == bytesWritten else { throw Failure("'\(path)' has the wrong size after writing") }
            try proof(written.view)
        }
        try publish()
        isFinished = true
        // The new name is safe only when the directory is.
        let slash = path.lastIndex(of: "/")
        let directory = slash.map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
        let handle = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard handle >= 0 else { throw .system("can't sync the directory of '\(path)'") }
        defer { close(handle) }
        guard fsync(handle) == 0 else { throw .system("can't sync the directory of '\(path)'") }
    }
}

/// Whether there is something of this name.
package func fileExists(_ path: String) -> Bool { access(path, F_OK) == 0 }
