import Base

/// The ids of the cluster's nodes at a data directory's first start. A node restarted with another list would use the wrong
/// quorum; alone, it would elect itself and accept writes. Addresses are not stored, because they may change.
package struct MemberList: Equatable, Sendable, CustomStringConvertible {
    /// Ascending, without duplicates.
    package let ids: [NodeID]

    package init(_ ids: some Sequence<NodeID>) { self.ids = Set(ids).ordered() }

    /// The name of the file that stores the list.
    package static let fileName = FileName("members")

    /// The ids as text, such as "node 1" or "nodes 1, 2 and 3".
    package var description: String {
        let words = ids.map(\.description)
        guard let last = words.last, words.count > 1 else { return "node \(words.first ?? "none")" }
        return "nodes \(words.dropLast().joined(separator: ", ")) and \(last)"
    }

    /// The file's bytes: magic, version, count, ids, checksum (docs/internals/log-format.md).
    package func encode() -> [UInt8] {
        check(!ids.isEmpty, "a cluster has members")
        let buffer = ByteBuffer(capacity: 256)
        buffer.append(integer: MemberList.magic)
        buffer.append(integer: MemberList.version)
        buffer.append(integer: UInt32(ids.count))
        for id in ids { buffer.append(integer: id.rawValue) }
        buffer.append(integer: CRC32C.checksum(buffer.view))
        return buffer.view.array
    }

    /// Reads the file's bytes.
    ///
    /// - Throws: `damaged` if the bytes are not a member list, or `unsupportedVersion` if the format version is unknown.
    package static func decode(_ bytes: ByteView) throws(StorageError) -> MemberList {
        func damaged(_ reason: String) -> StorageError { .damaged(file: fileName.text, offset: 0, reason: reason) }
        guard bytes.count >= 24, bytes.integer(at: 0, as: UInt64.self) == magic else {
            throw damaged("it is not a member list file")
        }
        let end = bytes.count - 4
        guard CRC32C.checksum(bytes.slice(0, end)) == bytes.integer(at: end, as: UInt32.self) else {
            throw damaged("its checksum is wrong; remove the file, and start the node with the nodes of its cluster")
        }
        let found = bytes.integer(at: 8, as: UInt32.self)
        guard found == version else { throw .unsupportedVersion(file: fileName.text, version: found) }
        guard Int(bytes.integer(at: 12, as: UInt32.self)) == (end - 16) / 4, end % 4 == 0 else {
            throw damaged("it has \(bytes.count) bytes, which does not match its number of members")
        }
        return MemberList(stride(from: 16, to: end, by: 4).map { NodeID(bytes.integer(at: $0, as: UInt32.self)) })
    }

    /// "CORACLMB".
    private static let magic: UInt64 = 0x424D_4C43_4152_4F43
    private static let version: UInt32 = 1
}
