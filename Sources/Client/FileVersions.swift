import Glibc

/// Notices that files were rewritten or replaced. A pipe never counts as changed, because it can be read only once.
struct FileVersions: Sendable {
    private let paths: [String]
    private var versions: [[Int]]

    init(_ paths: [String?]) {
        self.paths = paths.compactMap { $0 }
        versions = self.paths.map(Self.version)
    }

    /// Since the last call.
    mutating func haveChanged() -> Bool {
        let current: [[Int]] = paths.map(Self.version)
        return exchange(&versions, with: current) != current
    }

    private static func version(of path: String) -> [Int] {
        var status: stat = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return [] }
        return [Int(truncatingIfNeeded: status.st_ino), Int(status.st_size), status.st_ctim.tv_sec, status.st_ctim.tv_nsec]
    }
}
