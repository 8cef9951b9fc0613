import CLinux
import Glibc
import Storage

/// Damaged files are moved aside and never removed, because they may hold the only copy of some data.
extension DataDirectory {
    /// The subdirectory for damaged files. There is only one: a disk that damages files a second time needs an operator.
    package static let damagedName = "damaged"
    /// The subdirectory's temporary name, used until all files have been moved.
    private static let movingName = "damaged.moving"

    /// Whether files were moved aside and the operator has not removed them.
    package var hasDamagedFiles: Bool { has(DataDirectory.damagedName) }

    /// Moves the log, state files and snapshot parts aside. The identity files stay.
    package func setDamagedFilesAside() throws(StorageError) {
        endRecovery()
        if mkdirat(descriptor, DataDirectory.movingName, 0o700) != 0 {
            throw steps.failure(FileName(DataDirectory.movingName), "make").storageError
        }
        try finishSettingAside()
    }

    /// Completes a move, also one that a crash interrupted. With only some of its files, the node would not notice its data loss.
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
            // `kvctl log inspect` needs the identity file. Best effort: not every file system supports hard links.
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
