import Base
import Storage

/// The cluster and node that a directory belongs to.
extension DataDirectory {
    /// Reads the identity, or writes it if the directory is new, and checks that it matches this cluster and node. Only then
    /// does it remove the unfinished files of an earlier process, because a refused directory must stay as it is.
    ///
    /// - Throws: `identity` if it does not match, is damaged, or is missing although there is data.
    package func identity(clusterID: ClusterID, nodeID: NodeID) throws(PosixError) -> NodeIdentity {
        let identity: NodeIdentity = try checkedIdentity(clusterID: clusterID, nodeID: nodeID)
        try removeUnfinished()
        return identity
    }

    private func checkedIdentity(clusterID: ClusterID, nodeID: NodeID) throws(PosixError) -> NodeIdentity {
        do throws(StorageError) {
            guard try DataDirectory.hasIdentity(among: try list(), path: path) else {
                return try writeIdentity(NodeIdentity(clusterID: clusterID, nodeID: nodeID, salt: SystemClock.entropy()))
            }
            let found = try readIdentity()
            try DataDirectory.require(found, clusterID: clusterID, nodeID: nodeID, path: path)
            return found
        } catch {
            throw .identity(path: path, reason: DataDirectory.reason(error))
        }
    }

    /// False for a directory without finished files. Any other directory must have an identity.
    static func hasIdentity(among names: [FileName], path: String) throws(StorageError) -> Bool {
        if names.contains(NodeIdentity.fileName) { return true }
        if names.contains(where: { !$0.text.hasSuffix(FileSteps.unfinishedSuffix) }) {
            throw .wrongIdentity(
                file: path,
                reason: "it is not empty, but its identity file \"\(NodeIdentity.fileName.text)\" is missing; "
                    + "restore that file, or choose an empty directory with --data")
        }
        return false
    }

    static func require(_ found: NodeIdentity, clusterID: ClusterID, nodeID: NodeID, path: String) throws(StorageError) {
        if found.clusterID != clusterID {
            throw .wrongIdentity(
                file: path,
                reason: "it belongs to cluster \(found.clusterID), and this node was started with --cluster-id \(clusterID); "
                    + "correct the option, or choose another directory with --data")
        }
        if found.nodeID != nodeID {
            throw .wrongIdentity(
                file: path,
                reason: "it belongs to node \(found.nodeID), and this node was started with --id \(nodeID); "
                    + "correct the option, or choose another directory with --data")
        }
    }

    /// Reads the identity without checking whose it is.
    package func readIdentity() throws(StorageError) -> NodeIdentity {
        let buffer = ByteBuffer(capacity: 4096)
        try read(NodeIdentity.fileName, offset: 0, count: 4096, into: buffer)
        return try NodeIdentity.decode(buffer.view)
    }

    private func writeIdentity(_ identity: NodeIdentity) throws(StorageError) -> NodeIdentity {
        try write(identity.encode(), to: NodeIdentity.fileName)
        return identity
    }

    private func write(_ bytes: [UInt8], to name: FileName) throws(StorageError) {
        do throws(DiskFailure) {
            let buffer = ByteBuffer()
            buffer.append(bytes)
            try steps.replace(name, with: buffer.view)
        } catch {
            throw .system(file: error.file, operation: error.operation, reason: errorText(error.code))
        }
    }

    /// The cluster's initial members, as recorded at this directory's first start. Records `members` if this is the first start.
    ///
    /// - Parameter members: the members on the current command line.
    /// - Throws: `identity` if the file is damaged.
    package func firstMembers(_ members: MemberList) throws(PosixError) -> MemberList {
        do throws(StorageError) {
            guard try list().contains(MemberList.fileName) else {
                try write(members.encode(), to: MemberList.fileName)
                return members
            }
            let buffer = ByteBuffer(capacity: 4096)
            try read(MemberList.fileName, offset: 0, count: 4096, into: buffer)
            return try MemberList.decode(buffer.view)
        } catch {
            throw .identity(path: path, reason: DataDirectory.reason(error))
        }
    }

    /// Checks that the command line lists the same members as at the first start. This applies only until the membership first
    /// changes; after that the log is authoritative. Call it before the node sends anything.
    ///
    /// - Parameters:
    ///   - members: the members on the current command line.
    ///   - found: the members at the first start.
    /// - Throws: `identity` if they differ.
    package func requireMembers(_ members: MemberList, found: MemberList, of id: NodeID) throws(PosixError) {
        do throws(StorageError) {
            if found == members { return }
            let lists = "it belongs to a cluster of \(found), but this node was started for a cluster of \(members); "
            guard found == MemberList([id]) else {
                throw .wrongIdentity(
                    file: path,
                    reason: lists
                        + "list the nodes of its cluster in --peers (addresses may change), or choose another directory with --data"
                )
            }
            throw .wrongIdentity(
                file: path,
                reason: lists
                    + "its first start was without --peers. If you don't need its data, start the node with an empty directory. "
                    + "Otherwise start it without --peers, take a snapshot, and restore that as a new cluster with --nodes"
            )
        } catch {
            throw .identity(path: path, reason: DataDirectory.reason(error))
        }
    }

    static func reason(_ error: StorageError) -> String {
        if case .wrongIdentity(_, let reason) = error { return reason }
        return error.description
    }
}
