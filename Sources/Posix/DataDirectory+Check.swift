import Base
import CLinux
import Glibc
import Storage

extension DataDirectory {
    /// Checks that this user could start this node with the directory. Takes no lock and changes nothing.
    ///
    /// - Returns: whether the directory already belongs to the node.
    /// - Throws: `directory`, `identity`.
    package static func inspect(path: String, clusterID: ClusterID, nodeID: NodeID) throws(PosixError) -> Bool {
        // A missing directory would be created in its nearest existing ancestor.
        var nearest = path
        while access(nearest, W_OK | X_OK) != 0 {
            let code = coracle_errno()
            guard code == ENOENT, !["", ".", "/"].contains(nearest) else {
                throw .directory(path: path, operation: "write to data directory", code: code)
            }
            nearest = nearest.dropLast().lastIndex(of: "/").map { String(nearest[...$0]) } ?? "."
        }
        if nearest != path { return false }
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .directory(path: path, operation: "open data directory", code: coracle_errno()) }
        defer { Glibc.close(descriptor) }
        do throws(StorageError) {
            let reader = DirectoryReader(directory: descriptor, path: path)
            guard try hasIdentity(among: try reader.list(), path: path) else { return false }
            let buffer = ByteBuffer(capacity: 4096)
            try reader.read(NodeIdentity.fileName, offset: 0, count: 4096, into: buffer)
            try require(try NodeIdentity.decode(buffer.view), clusterID: clusterID, nodeID: nodeID, path: path)
            return true
        } catch { throw .identity(path: path, reason: reason(error)) }
    }
}

extension PosixError {
    /// Whether another socket already listens on the address.
    package var isPortInUse: Bool { if case .listen(_, EADDRINUSE) = self { true } else { false } }
}
