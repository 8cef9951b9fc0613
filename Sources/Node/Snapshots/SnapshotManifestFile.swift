import Base
import DistributedSnapshot
import Storage

/// A snapshot's manifest, read from its file.
package enum SnapshotManifestFile {
    /// Decodes a whole manifest file. Returns its cluster id too, which is needed to read the parts.
    ///
    /// - Parameters:
    ///   - file: the file's name in error messages.
    ///   - cluster: the cluster that it must belong to; nil for any.
    ///   - node: the node that it must belong to; nil for any.
    /// - Throws: `damaged`, `wrongIdentity` or `unsupportedVersion`, naming the file.
    package static func read(
        _ bytes: ByteView, file: String, cluster: ClusterID? = nil, node: NodeID? = nil
    ) throws(StorageError) -> (manifest: SnapshotManifest, clusterID: ClusterID) {
        guard bytes.count >= StateFileFormat.headerBytes else {
            throw .damaged(file: file, offset: bytes.count, reason: "it ends inside its header")
        }
        let clusterID =
            cluster ?? ClusterID(high: bytes.integer(at: 16, as: UInt64.self), low: bytes.integer(at: 24, as: UInt64.self))
        var reader = StateFileReader(file: file, kind: .snapshotPart, clusterID: clusterID, nodeID: node)
        let content = ByteBuffer()
        reader.append(bytes)
        while let item = try reader.next() { if case .chunk(.manifest, let chunk) = item { content.append(chunk) } }
        try reader.finish()
        if let version = SnapshotManifest.unknownVersion(of: content.view) {
            throw .unsupportedVersion(file: file, version: version)
        }
        guard let manifest = SnapshotManifest(decoding: content.view), manifest.id.rawValue == reader.header?.snapshot else {
            throw .damaged(file: file, offset: StateFileFormat.headerBytes, reason: "it holds no manifest")
        }
        return (manifest, clusterID)
    }
}
