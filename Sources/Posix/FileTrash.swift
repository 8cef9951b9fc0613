import Base
import CLinux
import Glibc
import Storage
import Synchronization

/// Deletes large files in steps, because freeing gigabytes at once stalls log writes (docs/internals/background-work.md).
///
/// A file keeps a name until it is empty, so an exit doesn't have to free it. Start-up removes what is left.
/// Any thread may add files, but only the file thread frees them.
final class FileTrash: Sendable {
    static let stepBytes: Int = 16 << 20
    /// Smaller files are deleted at once.
    static let fileBytesMin: Int = 2 * stepBytes

    private struct Item {
        let name: FileName
        var byteCount: Int
        var isNameDurable: Bool = false
    }

    private let steps: FileSteps
    /// Oldest first. The lock is never held during I/O.
    private let items: Mutex<[Item]> = Mutex([])
    private let nextStep: Mutex<Instant> = Mutex(Instant(nanoseconds: 0))
    /// The bytes that were freed since the last file arrived, less those that `makeRoom` has given out.
    private let credit: Atomic<Int> = Atomic(0)
    private let lastNumber: Atomic<Int> = Atomic(0)

    init(steps: FileSteps) { self.steps = steps }

    /// The space that is still to be freed. It counts as free.
    var byteCount: Int { items.withLock { $0.reduce(0) { $0 + $1.byteCount } } }

    /// Removes the name of a large file, without syncing the directory. If it returns false, the caller must delete the file.
    func take(_ name: FileName) -> Bool {
        guard let item = item(for: name), (try? steps.moveUnsynced(from: name, to: item.name)) != nil else { return false }
        add(item)
        return true
    }

    /// Renames atomically, without syncing the directory, and takes the large file that this replaces.
    func move(from: FileName, over name: FileName) throws(DiskFailure) {
        let replaced: Item? = item(for: name).flatMap { steps.linkUnsynced(name, as: $0.name) ? $0 : nil }
        defer { if let replaced { add(replaced) } }
        try steps.moveUnsynced(from: from, to: name)
    }

    private func item(for name: FileName) -> Item? {
        guard let size = steps.size(of: name), size >= FileTrash.fileBytesMin else { return nil }
        let number: Int = lastNumber.add(1, ordering: .relaxed).newValue
        return Item(name: FileName("trash-\(number)" + FileSteps.unfinishedSuffix), byteCount: size)
    }

    private func add(_ item: Item) {
        // Segments are removed many at a time while log writes wait, and each removal would wait for a step.
        pause(for: .milliseconds(50))
        credit.store(0, ordering: .relaxed)
        items.withLock { $0.append(item) }
    }

    /// Call before allocating disk space. Frees as much first, so that the directory doesn't grow while it has trash.
    func makeRoom(for bytes: Int) {
        if bytes <= 0 { return }
        credit.subtract(bytes, ordering: .relaxed)
        while credit.load(ordering: .relaxed) < 0 && step() {}
    }

    /// Takes a step if one is due, or else sleeps briefly. Steps take at most half of the time. Returns false without trash.
    func advance() -> Bool {
        if byteCount == 0 { return false }
        let start: Instant = SystemClock.instant()
        if start < nextStep.withLock({ $0 }) {
            usleep(1000)
        } else if step() {
            pause(for: SystemClock.instant() - start)
        }
        return true
    }

    private func pause(for duration: Nanoseconds) { nextStep.withLock { $0 = max($0, SystemClock.instant() + duration) } }

    /// Frees a part of the oldest file. Returns false if there was none.
    func step() -> Bool {
        guard let item = items.withLock({ $0.first }) else { return false }
        let wanted: Int = item.byteCount - FileTrash.stepBytes
        let rest: Int = wanted > 0 && shorten(item, to: wanted) ? wanted : 0
        if rest == 0 { steps.removeUnsynced(item.name) }
        credit.add(item.byteCount - rest, ordering: .relaxed)
        items.withLock { items in
            items[0] = Item(name: item.name, byteCount: rest, isNameDurable: true)
            if rest == 0 { items.removeFirst() }
        }
        return true
    }

    /// False if that fails, or if a reader or another name may still need the contents.
    private func shorten(_ item: Item, to size: Int) -> Bool {
        // A crash must not bring the old name back with a part of the contents.
        guard item.isNameDurable || syncDirectory(),
            let file = try? steps.openFile(item.name, O_WRONLY | O_NOFOLLOW, operation: "remove")
        else { return false }
        defer { Glibc.close(file) }
        var status: stat = stat()
        guard fstat(file, &status) == 0, status.st_nlink == 1, FileTrash.isOnlyDescriptor(file) else { return false }
        // Without the sync, the journal would free the blocks of many steps in one commit.
        return ftruncate(file, off_t(size)) == 0 && fsync(file) == 0
    }

    /// Uses its own descriptor, because the kernel reports an error once for each, and the log must see it too.
    private func syncDirectory() -> Bool {
        guard let directory = try? steps.openFile(FileName("."), O_RDONLY, operation: "remove") else { return false }
        defer { Glibc.close(directory) }
        return fsync(directory) == 0
    }

    /// The kernel grants a write lease only if the file is not open anywhere else (fcntl(2)).
    private static func isOnlyDescriptor(_ file: Int32) -> Bool {
        // F_SETSIG and F_SETLEASE, which Glibc doesn't export.
        let (setSignal, setLease): (Int32, Int32) = (10, 1024)
        // An open during the lease sends a signal. SIGURG is ignored, and the default, SIGIO, would end the process.
        return fcntl(file, setSignal, SIGURG) == 0 && fcntl(file, setLease, F_WRLCK) == 0 && fcntl(file, setLease, F_UNLCK) == 0
    }
}
