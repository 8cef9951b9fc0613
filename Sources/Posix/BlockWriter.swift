import Base
import CLinux
import Glibc
import Storage

/// Writes blocks durably into existing files: one `pwrite` on a descriptor opened with O_DSYNC, and with O_DIRECT if the file
/// system supports it.
///
/// Used by one thread at a time, which `DiskQueue` ensures.
package final class BlockWriter: @unchecked Sendable {
    private struct OpenFile {
        var name: FileName
        var descriptor: Int32
        var isDirect: Bool
    }

    /// Whether new files are opened with O_DIRECT. Becomes false if the file system refuses.
    package private(set) var isDirect: Bool
    private let steps: FileSteps
    /// The most recently written files, newest last.
    private var openFiles: [OpenFile] = []
    private static let openFilesMax = 4

    package init(steps: FileSteps, isDirect: Bool) {
        self.steps = steps
        self.isDirect = isDirect
    }

    deinit { for file in openFiles { Glibc.close(file.descriptor) } }

    /// Writes all of `bytes` at `offset` of `name`.
    package func write(_ name: FileName, offset: Int, _ bytes: ByteView) throws(DiskFailure) {
        check(
            offset % LogOptions.blockBytes == 0 && bytes.count % LogOptions.blockBytes == 0, "a write is a whole number of blocks"
        )
        check(UInt(bitPattern: bytes.start) % UInt(LogOptions.blockBytes) == 0, "a block's memory is aligned for direct writes")
        var done = 0
        while done < bytes.count {
            let file = try open(name)
            let count = pwrite(file.descriptor, bytes.start + done, bytes.count - done, off_t(offset + done))
            if count > 0 {
                done += count
                // The rest of a short write may no longer be aligned.
                if done % LogOptions.blockBytes != 0 { refuseDirect() }
                continue
            }
            let code = count == 0 ? ENOSPC : coracle_errno()
            if code == EINTR { continue }
            if code == EINVAL && file.isDirect {
                refuseDirect()
                continue
            }
            throw steps.failure(name, "write", code)
        }
    }

    /// The file's descriptor, for an asynchronous write; nil if the file does not support direct I/O.
    func descriptorForDirectWrites(_ name: FileName) throws(DiskFailure) -> Int32? {
        let file = try open(name)
        return file.isDirect ? file.descriptor : nil
    }

    /// Closes cached descriptors for a name that now refers to another file.
    package func forget(_ name: FileName) {
        openFiles.removeAll { file in
            if file.name != name { return false }
            Glibc.close(file.descriptor)
            return true
        }
    }

    private func open(_ name: FileName) throws(DiskFailure) -> OpenFile {
        if let last = openFiles.last, last.name.text == name.text { return last }
        if let position = openFiles.firstIndex(where: { $0.name == name }) {
            let file = openFiles.remove(at: position)
            openFiles.append(file)
            return file
        }
        let flags = O_WRONLY | O_DSYNC
        var file = OpenFile(name: name, descriptor: -1, isDirect: isDirect)
        do throws(DiskFailure) {
            file.descriptor = try steps.openFile(name, flags | (isDirect ? coracle_o_direct() : 0), operation: "write")
        } catch {
            if error.code != EINVAL || !isDirect { throw error }
            isDirect = false
            file.isDirect = false
            file.descriptor = try steps.openFile(name, flags, operation: "write")
        }
        if openFiles.count >= BlockWriter.openFilesMax { Glibc.close(openFiles.removeFirst().descriptor) }
        openFiles.append(file)
        return file
    }

    /// Falls back to buffered writes, which are still synchronous.
    private func refuseDirect() {
        isDirect = false
        for file in openFiles { Glibc.close(file.descriptor) }
        openFiles.removeAll()
    }
}
