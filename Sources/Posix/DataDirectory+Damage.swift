import CLinux
import Glibc
import Storage

/// Files that a node can't start from are set aside, never removed: they may hold what nobody else has.
extension DataDirectory {
    /// Where they are kept. There is one such place: a disk that damages files again needs an operator.
    package static let damagedName = "damaged"
    /// Its name until all files are in it.
    private static let movingName = "damaged.moving"

    /// Whether files were set aside, and nobody has removed them since.
    package var hasDamagedFiles: Bool { has(DataDirectory.damagedName) }

    /// Moves the log, state files and parts of snapshots aside. What says whose directory it is stays.
    package func setDamagedFilesAside() throws(StorageError) {
        endRecovery()
        if mkdirat(descriptor, DataDirectory.movingName, 0o700) != 0 {
            throw steps.failure(FileName(DataDirectory.movingName), "make").storageError
        }
        try finishSettingAside()
    }

    /// Completes a move that has begun, also in an earlier run: half of the files would look like a node that forgot nothing.
    package func finishSettingAside() throws(StorageError) {
        let moving = DataDirectory.movingName
        guard has(moving) else { return }
        let names = try list().filter { $0 != NodeIdentity.fileName && $0 != MemberList.fileName }
        do throws(DiskFailure) {
            try steps.syncDirectory(FileName(moving), operation: "make")
            for name in names {
                if renameat(descriptor, name.text, descriptor, "\(moving)/\(name.text)") != 0 {
                    throw steps.failure(name, "move")
                }
            }
            // With it `kvctl log inspect` reads them. Not every file system has links.
            _ = linkat(descriptor, NodeIdentity.fileName.text, descriptor, "\(moving)/\(NodeIdentity.fileName.text)", 0)
            try Directories.sync("\(path)/\(moving)")
            try steps.syncDirectory(FileName(moving), operation: "move")
            try steps.rename(from: FileName(moving), to: FileName(DataDirectory.damagedName))
        } catch {
            throw error.storageError
        }
    }

    private func has(_ name: String) -> Bool { faccessat(descriptor, name, F_OK, 0) == 0 }
}
