import Base
import CLinux
import Glibc
import Storage
import Synchronization

/// Files that are written under a temporary name until they are complete: state files and snapshot parts. They use direct I/O if
/// possible, because they are not read again soon and one large flush at the end would delay log writes.
///
/// A large discarded file is kept as a spare and reused for the next one. Freeing and reallocating many blocks would occupy the
/// file system's journal, and so block log writes, for tens of milliseconds.
///
/// Used only by the file thread, except for `reusedBytes`.
final class GrowingFiles: @unchecked Sendable {
    private struct OpenFile {
        var name: FileName
        var descriptor: Int32
        var isDirect: Bool
        /// Bytes written through the page cache since the last sync.
        var unsynced = 0
        /// The end of the written data, and the size of the reused file that it overwrites.
        var end = 0
        var recycledBytes: Int = 0
    }

    private let steps: FileSteps
    private let trash: FileTrash
    private var files: [OpenFile] = []
    /// The most unsynced bytes with buffered writes.
    private static let unsyncedBytesMax = 4 << 20
    /// The spare file. It has the suffix of unfinished files, so that start-up removes it.
    static let spare = FileName("spare" + FileSteps.unfinishedSuffix)
    /// Smaller files are not worth reusing.
    private static let spareBytesMin = 1 << 20
    /// 0 without a spare.
    private var spareBytes: Int = 0
    private var hasSpare: Bool { spareBytes > 0 }
    /// The rest of the reused files that is still to be overwritten. Like the spare, it counts as free space.
    var reusedBytes: Int { reused.load(ordering: .relaxed) }
    private let reused: Atomic<Int> = Atomic(0)

    init(steps: FileSteps, trash: FileTrash) {
        self.steps = steps
        self.trash = trash
    }

    deinit { for file in files { Glibc.close(file.descriptor) } }

    private func temporary(_ name: FileName) -> FileName { FileName(name.text + FileSteps.unfinishedSuffix) }

    /// Appends `bytes` to the unfinished file, which ends at `offset`.
    ///
    /// - Returns: the failure, if any. The unfinished file is then removed.
    func extend(_ name: FileName, offset: Int, _ bytes: ByteView) -> DiskFailure? {
        do throws(DiskFailure) {
            if offset == 0 {
                forget(name)
                let recycledBytes: Int = spareBytes
                reused.add(recycledBytes, ordering: .relaxed)
                let isRecycled = try takeSpare(temporary(name))
                let (descriptor, isDirect) = try steps.openToWrite(temporary(name), anew: !isRecycled)
                files.append(OpenFile(name: name, descriptor: descriptor, isDirect: isDirect, recycledBytes: recycledBytes))
            }
            guard let position = files.firstIndex(where: { $0.name == name }) else {
                throw steps.failure(temporary(name), "write", ENOENT)
            }
            trash.makeRoom(for: offset + bytes.count - max(files[position].end, files[position].recycledBytes))
            try write(position, offset: offset, bytes)
            files[position].end = max(files[position].end, offset + bytes.count)
            countReusedBytes()
            return nil
        } catch {
            // Free the space of both the partial file and the spare.
            forget(name)
            steps.removeUnsynced(temporary(name))
            dropSpare()
            return error
        }
    }

    private func write(_ position: Int, offset: Int, _ bytes: ByteView) throws(DiskFailure) {
        let name = files[position].name
        let descriptor = files[position].descriptor
        var done = 0
        while done < bytes.count {
            let count = pwrite(descriptor, bytes.start + done, bytes.count - done, off_t(offset + done))
            if count > 0 {
                done += count
                // The rest of a short write may no longer be aligned.
                if done % LogOptions.blockBytes != 0 { disableDirectIO(position) }
            } else if count < 0 && coracle_errno() == EINVAL && files[position].isDirect {
                disableDirectIO(position)
            } else if count == 0 || coracle_errno() != EINTR {
                let failure: DiskFailure = steps.failure(temporary(name), "write", count == 0 ? ENOSPC : coracle_errno())
                guard failure.isOutOfSpace, trash.step() else { throw failure }
            }
        }
        if files[position].isDirect { return }
        files[position].unsynced += bytes.count
        if files[position].unsynced >= GrowingFiles.unsyncedBytesMax {
            if fdatasync(descriptor) != 0 { throw steps.failure(temporary(name), "write") }
            files[position].unsynced = 0
        }
    }

    private func disableDirectIO(_ position: Int) {
        if !files[position].isDirect { return }
        files[position].isDirect = false
        _ = fcntl(files[position].descriptor, F_SETFL, 0)
    }

    /// Makes the file durable under its final name.
    ///
    /// - Returns: the failure, if any. No file has that name then.
    /// - Throws: if the directory can't be synced, which leaves the rename's outcome unknown.
    func publish(_ name: FileName) throws(DiskFailure) -> DiskFailure? {
        do throws(DiskFailure) {
            try copyOutOfLargeSpare(name)
            guard let file = files.first(where: { $0.name == name }) else {
                throw steps.failure(temporary(name), "write", ENOENT)
            }
            try cutOffReusedRest(of: file)
            try steps.sync(file.descriptor, temporary(name), operation: "write")
            // Drop the cached pages, so that the read-back verifies what is on disk.
            if !file.isDirect { posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_DONTNEED) }
            forget(name)
            try trash.move(from: temporary(name), over: name)
        } catch {
            forget(name)
            steps.removeUnsynced(temporary(name))
            return error
        }
        try steps.syncDirectory(name, operation: "write")
        return nil
    }

    /// A small file, such as a manifest, may have got a spare of gigabytes. Writing it again is faster than freeing the rest.
    private func copyOutOfLargeSpare(_ name: FileName) throws(DiskFailure) {
        guard let file = files.first(where: { $0.name == name }), file.end <= FileTrash.stepBytes,
            file.recycledBytes - file.end >= FileTrash.fileBytesMin
        else { return }
        let contents: DiskBlock = DiskBlock(capacity: max(file.end, 1))
        let reader: Int32 = try steps.openFile(temporary(name), O_RDONLY, operation: "read")
        do {
            defer { Glibc.close(reader) }
            try steps.read(reader, temporary(name), offset: 0, count: file.end, into: contents.buffer)
        }
        forget(name)
        delete(temporary(name))
        if let failure = withExtendedLifetime(contents, { extend(name, offset: 0, contents.buffer.view) }) { throw failure }
    }

    /// Works in steps, so that log writes can run in between. The caller syncs the last one.
    private func cutOffReusedRest(of file: OpenFile) throws(DiskFailure) {
        var size: Int = file.recycledBytes
        while size > file.end {
            size = max(file.end, size - FileTrash.stepBytes)
            if ftruncate(file.descriptor, off_t(size)) != 0 { throw steps.failure(temporary(file.name), "write") }
            if size > file.end { try steps.sync(file.descriptor, temporary(file.name), operation: "write") }
        }
    }

    private func delete(_ name: FileName) {
        if !trash.take(name) { steps.removeUnsynced(name) }
    }

    /// Removes the file, finished or not. A crash may bring it back, which is harmless.
    func discard(_ name: FileName) {
        forget(name)
        delete(temporary(name))
        if !hasSpare, let size = steps.size(of: name), size >= GrowingFiles.spareBytesMin,
            (try? steps.moveUnsynced(from: name, to: GrowingFiles.spare)) != nil
        {
            spareBytes = size
        } else {
            delete(name)
        }
    }

    /// Renames the spare file, if there is one, to the unfinished file `name`. The rename is synced, so that a crash can't
    /// restore the old name with new contents.
    private func takeSpare(_ name: FileName) throws(DiskFailure) -> Bool {
        if !hasSpare { return false }
        spareBytes = 0
        try steps.rename(from: GrowingFiles.spare, to: name)
        return true
    }

    /// Removes the spare file to free its space.
    ///
    /// - Returns: whether there was one.
    @discardableResult private func dropSpare() -> Bool {
        if !hasSpare { return false }
        delete(GrowingFiles.spare)
        spareBytes = 0
        return true
    }

    /// Frees a part of the trash, or else the spare and the rest of reused files. Returns whether there was anything to free.
    func releaseSpace() -> Bool {
        if trash.step() { return true }
        var hasFreed: Bool = dropSpare()
        for (position, file) in files.enumerated() where file.recycledBytes > file.end {
            if ftruncate(file.descriptor, off_t(file.end)) != 0 { continue }
            files[position].recycledBytes = 0
            hasFreed = true
        }
        countReusedBytes()
        return hasFreed
    }

    private func countReusedBytes() {
        reused.store(files.reduce(0) { $0 + max(0, $1.recycledBytes - $1.end) }, ordering: .relaxed)
    }

    private func forget(_ name: FileName) {
        defer { countReusedBytes() }
        files.removeAll { file in
            if file.name != name { return false }
            Glibc.close(file.descriptor)
            return true
        }
    }
}
