import CLinux
import Glibc

/// Directory operations by path: durable creation and complete listing.
package enum Directories {
    package struct Entry: Equatable, Sendable {
        package var name: String
        /// Whether the entry is a regular file.
        package var isFile: Bool
    }

    /// The modes of new directories and files that hold data: only their owner has access. Existing ones are never changed.
    package static let privateMode: mode_t = 0o700
    package static let privateFileMode: mode_t = 0o600

    /// Creates a private directory and any missing ancestors, which are not private. All their names are durable when it returns.
    package static func make(_ path: String) throws(DiskFailure) { try make(path, sync: syncIfReadable) }

    /// - Parameter sync: syncs a directory.
    static func make(_ path: String, sync: (String) throws(DiskFailure) -> Void) throws(DiskFailure) {
        if path.isEmpty || path.utf8.contains(0) { throw DiskFailure(file: "\"\(path)\"", operation: "make", code: EINVAL) }
        var above: [String] = []
        var position = path.startIndex
        while position != path.endIndex {
            let slash = path[path.index(after: position)...].firstIndex(of: "/") ?? path.endIndex
            let prefix = String(path[..<slash])
            above.append(position == path.startIndex ? (prefix.hasPrefix("/") ? "/" : ".") : String(path[..<position]))
            if mkdir(prefix, path[slash...].allSatisfy { $0 == "/" } ? privateMode : 0o755) != 0 {
                // mkdir can fail on a read-only ancestor even though the directory exists.
                let code = coracle_errno()
                var status = stat()
                if stat(prefix, &status) != 0 { throw DiskFailure(file: path, operation: "make", code: code) }
            }
            position = slash
        }
        // Nothing is put into a directory before its name is durable, so a non-empty one needs no sync. An empty one may have
        // been created just now, or by a process that crashed before syncing.
        if try entries(path).isEmpty { for directory in above { try sync(directory) } }
    }

    /// Makes the names in a directory durable.
    package static func sync(_ path: String) throws(DiskFailure) {
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw DiskFailure(file: path, operation: "open", code: coracle_errno()) }
        defer { close(descriptor) }
        if fsync(descriptor) != 0 { throw DiskFailure(file: path, operation: "sync", code: coracle_errno()) }
    }

    /// Skips directories that are not readable or whose file system can't sync directories. They existed before this process.
    private static func syncIfReadable(_ path: String) throws(DiskFailure) {
        do throws(DiskFailure) { try sync(path) } catch {
            if ![EACCES, EPERM, EROFS, EINVAL].contains(error.code) { throw error }
        }
    }

    /// Makes the name of a file or directory durable, if its parent can be synced.
    package static func syncName(of path: String) throws(DiskFailure) { try syncIfReadable(parent(of: path)) }

    /// The parent directory of a path.
    static func parent(of path: String) -> String {
        let trimmed = path.dropLast(path.reversed().prefix { $0 == "/" }.count)
        guard let slash = trimmed.lastIndex(of: "/") else { return trimmed.isEmpty ? "/" : "." }
        return slash == trimmed.startIndex ? "/" : String(trimmed[..<slash])
    }

    /// The entries of a directory, without "." and "..", in any order.
    ///
    /// - Throws: also if the listing is incomplete, so that an unread file is never taken as missing.
    package static func entries(_ path: String) throws(DiskFailure) -> [Entry] {
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw DiskFailure(file: path, operation: "read", code: coracle_errno()) }
        return try entries(takingOver: descriptor, path)
    }

    /// The entries of an open directory, which stays open.
    package static func entries(of directory: Int32, path: String) throws(DiskFailure) -> [Entry] {
        // A separate descriptor, because reading a directory moves the descriptor's position.
        let descriptor = openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw DiskFailure(file: path, operation: "read", code: coracle_errno()) }
        return try entries(takingOver: descriptor, path)
    }

    /// Swift does not import O_NOATIME. It is the same on x86-64 and Arm.
    private static let keepsAccessTime: Int32 = 0x4_0000

    static func entries(takingOver descriptor: Int32, _ path: String) throws(DiskFailure) -> [Entry] {
        // The access time of a log archive shows that another program is copying it. Only the owner may set this flag.
        _ = fcntl(descriptor, F_SETFL, keepsAccessTime)
        guard let stream = fdopendir(descriptor) else {
            let code = coracle_errno()
            close(descriptor)
            throw DiskFailure(file: path, operation: "read", code: code)
        }
        defer { closedir(stream) }
        var entries: [Entry] = []
        while true {
            // Only errno distinguishes an error from the end of the directory.
            errno = 0
            guard let entry = readdir(stream) else {
                let code = coracle_errno()
                if code == 0 { return entries }
                throw DiskFailure(file: path, operation: "read", code: code)
            }
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name == "." || name == ".." { continue }
            entries.append(Entry(name: name, isFile: isFile(entry.pointee.d_type, name, descriptor)))
        }
    }

    /// Some file systems don't report the file type in directory entries.
    private static func isFile(_ type: UInt8, _ name: String, _ directory: Int32) -> Bool {
        if type != UInt8(DT_UNKNOWN) { return type == UInt8(DT_REG) }
        var status = stat()
        return fstatat(directory, name, &status, AT_SYMLINK_NOFOLLOW) != 0 || status.st_mode & S_IFMT == S_IFREG
    }
}
