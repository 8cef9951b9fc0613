import Base

/// The owner of a data directory, fixed when the directory is created. It is stored in the file `identity` and in every segment
/// header, so that a file from another node or cluster is rejected.
package struct NodeIdentity: Equatable, Sendable {
    /// The cluster that the node belongs to.
    package var clusterID: ClusterID
    /// The node's id.
    package var nodeID: NodeID
    /// A random secret that never leaves the node. Frame headers are marked and checksummed with it, so that no client can store
    /// bytes that look like a frame.
    package var salt: UInt64

    package init(clusterID: ClusterID, nodeID: NodeID, salt: UInt64) {
        self.clusterID = clusterID
        self.nodeID = nodeID
        self.salt = salt
    }

    /// The name of the file that stores the identity.
    package static let fileName = FileName("identity")

    /// Size of the file in bytes.
    package static let fileBytes = 44

    /// The file's bytes: magic, version, node, cluster, salt, checksum (docs/internals/log-format.md).
    package func encode() -> [UInt8] {
        let buffer = ByteBuffer(capacity: NodeIdentity.fileBytes)
        buffer.append(integer: LogFormat.identityMagic)
        buffer.append(integer: LogFormat.identityVersion)
        buffer.append(integer: nodeID.rawValue)
        buffer.append(integer: clusterID.high)
        buffer.append(integer: clusterID.low)
        buffer.append(integer: salt)
        buffer.append(integer: CRC32C.checksum(buffer.view))
        check(buffer.count == NodeIdentity.fileBytes, "an identity file has its fixed size")
        return buffer.view.array
    }

    /// Reads the file's bytes.
    ///
    /// - Throws: `damaged` if the bytes are not an identity, or `unsupportedVersion` if the format version is unknown.
    package static func decode(_ bytes: ByteView) throws(StorageError) -> NodeIdentity {
        let file = fileName.text
        guard bytes.count == fileBytes else {
            throw .damaged(file: file, offset: 0, reason: "it has \(bytes.count) bytes instead of \(fileBytes)")
        }
        guard bytes.integer(at: 0, as: UInt64.self) == LogFormat.identityMagic else {
            throw .damaged(file: file, offset: 0, reason: "it is not an identity file")
        }
        guard CRC32C.checksum(bytes.slice(0, 40)) == bytes.integer(at: 40, as: UInt32.self) else {
            throw .damaged(
                file: file, offset: 40,
                reason: "its checksum is wrong; while a majority of the nodes runs, start this one with an empty directory")
        }
        let version = bytes.integer(at: 8, as: UInt32.self)
        guard version == LogFormat.identityVersion else { throw .unsupportedVersion(file: file, version: version) }
        let cluster = ClusterID(high: bytes.integer(at: 16, as: UInt64.self), low: bytes.integer(at: 24, as: UInt64.self))
        return NodeIdentity(
            clusterID: cluster, nodeID: NodeID(bytes.integer(at: 12, as: UInt32.self)),
            salt: bytes.integer(at: 32, as: UInt64.self))
    }

    /// Refuses files of another cluster, another node, or of this node under another salt.
    ///
    /// - Throws: `wrongIdentity`, naming `file` and what differs.
    package func requireEqual(to found: NodeIdentity, in file: String) throws(StorageError) {
        if found.clusterID != clusterID {
            throw .wrongIdentity(file: file, reason: "it belongs to cluster \(found.clusterID), this is cluster \(clusterID)")
        }
        if found.nodeID != nodeID {
            throw .wrongIdentity(file: file, reason: "it belongs to node \(found.nodeID), this is node \(nodeID)")
        }
        if found.salt != salt {
            throw .wrongIdentity(file: file, reason: "it belongs to another log of this node (its salt differs)")
        }
    }
}
