import Base
import CLinux
import Glibc
import Storage

/// A node's data directory: open, locked against a second process, and readable for recovery.
package final class DataDirectory: RecoverySource {
    package let path: String
    let descriptor: Int32
    /// Durable file operations, usable from any thread.
    package let steps: FileSteps
    private let lock: Int32
    private let reader: DirectoryReader

    /// Creates the directory and its ancestors if necessary, and opens and locks it.
    ///
    /// - Throws: `directory`, `directoryInUse`.
    package init(path: String) throws(PosixError) {
        self.path = path
        do throws(DiskFailure) { try Directories.make(path) } catch {
            throw .directory(path: error.file, operation: "\(error.operation) data directory", code: error.code)
        }
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .directory(path: path, operation: "open data directory", code: coracle_errno()) }
        do throws(PosixError) {
            lock = try DataDirectory.takeLock(descriptor, path: path)
        } catch {
            Glibc.close(descriptor)
            throw error
        }
        self.descriptor = descriptor
        steps = FileSteps(directory: descriptor, path: path)
        reader = DirectoryReader(directory: descriptor, path: path)
    }

    /// Whether the directory has been deleted.
    var isRemoved: Bool {
        var status = stat()
        return fstat(descriptor, &status) == 0 && status.st_nlink == 0
    }

    /// The free bytes, and an id of the file system that is unique across machines. Nil if the system does not report them.
    var freeSpace: (free: UInt64, fileSystem: UInt64)? {
        var (usage, status) = (statvfs(), stat())
        if fstatvfs(descriptor, &usage) != 0 || fstat(descriptor, &status) != 0 { return nil }
        let device = status.st_dev
        // The spare state file counts as free, because it is deleted when the log needs the space.
        let isSpared = fstatat(descriptor, GrowingFiles.spare.text, &status, 0) == 0
        let spared = isSpared ? UInt64(max(status.st_size, 0)) : 0
        return (UInt64(usage.f_bavail) * UInt64(usage.f_frsize) + spared, DataDirectory.machine ^ UInt64(device))
    }

    /// Identifies the current boot of this machine.
    private static let machine: UInt64 = {
        let file = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC)
        if file < 0 { return 1 }
        defer { Glibc.close(file) }
        var text = [UInt8](repeating: 0, count: 36)
        let count = Glibc.read(file, &text, text.count)
        return text.withView { hash($0.slice(0, max(count, 0)), seed: 0) }
    }()

    deinit {
        reader.close()
        // Closing is not enough while a child process that is being spawned has a copy of the descriptor.
        flock(lock, LOCK_UN)
        Glibc.close(lock)
        Glibc.close(descriptor)
    }

    /// Takes the lock for as long as the process lives.
    private static func takeLock(_ directory: Int32, path: String) throws(PosixError) -> Int32 {
        let file = openat(directory, DirectoryReader.lockName, O_RDWR | O_CREAT | O_CLOEXEC, Directories.privateFileMode)
        if file < 0 { throw .directory(path: path, operation: "write to data directory", code: coracle_errno()) }
        if flock(file, LOCK_EX | LOCK_NB) != 0 {
            let code = coracle_errno()
            defer { Glibc.close(file) }
            if code != EWOULDBLOCK { throw .directory(path: path, operation: "lock data directory", code: code) }
            throw .directoryInUse(path: path, process: owner(of: file))
        }
        let text = Array("\(getpid())\n".utf8)
        if ftruncate(file, 0) != 0 || pwrite(file, text, text.count, 0) != text.count {
            let code = coracle_errno()
            Glibc.close(file)
            throw .directory(path: path, operation: "write to data directory", code: code)
        }
        return file
    }

    /// The process that holds the lock, according to the kernel; nil if it is not visible from here. The pid in the lock file may
    /// be stale or from another container, and the operator is told to stop this process.
    private static func owner(of lock: Int32) -> Int32? {
        var status = stat()
        let locks = open("/proc/locks", O_RDONLY | O_CLOEXEC)
        if locks < 0 { return nil }
        defer { Glibc.close(locks) }
        if fstat(lock, &status) != 0 { return nil }
        var text: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = Glibc.read(locks, &chunk, chunk.count)
            if count <= 0 { break }
            text += chunk[..<count]
        }
        // A line holds the pid and then device:inode, as in "1: FLOCK  ADVISORY  WRITE 4711 fe:01:131142 0 EOF".
        let holders = String(decoding: text, as: UTF8.self).split(separator: "\n").compactMap { line -> (Int32, Substring)? in
            let words = line.split(separator: " ")
            guard words.count > 5, words[1] == "FLOCK", words[5].hasSuffix(":\(status.st_ino)") else { return nil }
            return Int32(words[4]).map { ($0, words[5]) }
        }
        func hexadecimal(_ number: UInt) -> String { String(hexadecimal: number, digits: 2) }
        let device = status.st_dev
        let place = "\(hexadecimal(device >> 8 & 0xFFF)):\(hexadecimal(device & 0xFF | device >> 12 & 0xFFF00)):\(status.st_ino)"
        // On some file systems, stat reports a different device than /proc/locks does.
        let found = holders.first { $0.1 == place } ?? (holders.count == 1 ? holders[0] : nil)
        return found.flatMap { $0.0 > 0 ? $0.0 : nil }
    }

    func removeUnfinished() throws(PosixError) {
        do throws(DiskFailure) {
            for name in try reader.names() where name.text.hasSuffix(FileSteps.unfinishedSuffix) { try steps.remove(name) }
        } catch {
            throw .directory(path: error.file, operation: error.operation, code: error.code)
        }
    }

    /// Syncs the files that recovery will read, and their names. They may exist only in the page cache, after a crash during a
    /// write or after a recent copy, and everything that the node acknowledges from now on depends on them.
    ///
    /// An earlier failed fsync may have left pages that look clean but are not on disk. Only the log's last write can be
    /// affected, and recovery rewrites it.
    ///
    /// - Parameter progress: receives the bytes synced so far and the total.
    package func sync(progress: (Int, Int) -> Void) throws(StorageError) {
        do throws(DiskFailure) {
            let files = try reader.names().map { (name: $0, bytes: steps.size(of: $0) ?? 0) }
            let total = files.reduce(0) { $0 + $1.bytes }
            var done = 0
            for (name, bytes) in files {
                let file = try steps.openFile(name, O_RDONLY, operation: "sync")
                defer { Glibc.close(file) }
                try steps.sync(file, name, operation: "sync")
                done += bytes
                progress(done, total)
            }
            try steps.syncDirectory(FileName("."), operation: "sync")
        } catch {
            throw error.storageError
        }
    }

    // MARK: RecoverySource

    package func list() throws(StorageError) -> [FileName] { try reader.list() }

    package func size(of name: FileName) throws(StorageError) -> Int { try reader.size(of: name) }

    package func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        try reader.read(name, offset: offset, count: count, into: buffer)
    }

    /// Closes the file that recovery left open.
    package func endRecovery() { reader.close() }
}
