import Base
import Client
import Glibc
import Posix

/// The locked destination directory of a snapshot download. If the download does not finish, its files are deleted.
///
/// The manifest is written last, so a directory left by a killed process is not mistaken for a snapshot.
final class SnapshotTarget {
    let path: String
    private let descriptor: Int32
    private let isNew: Bool
    /// The names of the files created so far. Deinit deletes them unless `keepsFiles` is set.
    private var made: [String] = []
    private var keepsFiles = false

    /// Creates the directory, or uses an existing empty one.
    init(_ path: String) throws(Failure) {
        self.path = path
        isNew = mkdir(path, Directories.privateMode) == 0
        if !isNew && errno != EEXIST { throw .system("can't create the directory '\(path)'") }
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open the directory '\(path)'") }
        // From here on, a throw runs deinit, which cleans up.
        if flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            keepsFiles = true
            throw Failure("another kvctl is writing a snapshot into '\(path)'")
        }
        if !(try directoryEntries(path)).isEmpty {
            keepsFiles = true
            throw Failure("'\(path)' is not empty; each snapshot needs its own directory")
        }
    }

    deinit {
        if !keepsFiles {
            for name in made { unlink("\(path)/\(name)") }
            if isNew { rmdir(path) }
        }
        if descriptor >= 0 { close(descriptor) }
    }

    /// Starts a new file in the directory.
    func file(_ name: String) throws(Failure) -> NewFile {
        let file = try NewFile("\(path)/\(name)", replaces: false)
        made.append(name)
        return file
    }

    /// Marks the download as complete.
    func finish() throws(Failure) {
        keepsFiles = true
        // Each file was fsynced, but the directory's entry in its parent was not.
        do throws(DiskFailure) { try Directories.syncName(of: path) } catch {
            throw .system("can't sync the directory of '\(path)'", error.code)
        }
    }

    /// Undoes `finish`, so that deinit deletes the files. Used when verification fails, for example.
    func discard() { keepsFiles = false }
}
