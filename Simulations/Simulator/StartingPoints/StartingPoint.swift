import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

/// The starting point of a run whose disks are not empty: each node's files, and the facts that the checkers may assume.
package struct StartingPoint: Sendable {
    /// A frame that is resent before anything else on the first link between two nodes.
    struct Frame: Sendable {
        var from: NodeID
        var to: NodeID
        var type: PeerFrameType
        var payload: [UInt8]
    }

    /// A node's known state.
    struct State: Sendable {
        var node: NodeID
        var appliedIndex: LogIndex
        var digest: UInt64
    }

    /// What is known about the log of one Raft group.
    struct Group: Sendable {
        /// The terms of the entries known to be committed, from `committedFrom` on; and which node knew this, in which term.
        var committedFrom: LogIndex
        var committedTerms: [Term]
        var knownBy: NodeID
        var knownIn: Term
        /// The highest term of any entry in a log or in flight.
        var entryTerm: Term
        var states: [State]
        /// The known leaders and their terms.
        var leaders: [(node: NodeID, term: Term)] = []
    }

    /// Indexed by machine.
    package internal(set) var identities: [NodeIdentity]
    var files: [[FileName: [UInt8]]]
    /// Nodes that are no longer members.
    var gone: [NodeID] = []
    /// No clock starts earlier than this, because the log's time never goes back.
    var wall: WallTime
    /// By shard.
    var groups: [Group]
    var frames: [Frame] = []

    /// In each shard.
    package var nodeCount: Int { identities.count / groups.count }
}

/// An in-memory directory that executes disk operations immediately.
final class MemoryDirectory: RecoverySource {
    private(set) var files: [FileName: [UInt8]] = [:]

    func install(_ name: FileName, _ bytes: [UInt8]) { files[name] = bytes }

    func perform(_ action: DiskOperation.Action) {
        switch action {
        case .create(let name, let byteCount): files[name] = [UInt8](repeating: 0, count: byteCount)
        case .write(let name, let offset, let block):
            let bytes = block.buffer.view
            check(files[name].map { offset + bytes.count <= $0.count } ?? false, "a write is within an existing file")
            files[name]?.replaceSubrange(offset..<offset + bytes.count, with: bytes.array)
        case .rename(let from, let to): files[to] = files.removeValue(forKey: from)
        case .remove(let name): files[name] = nil
        case .read: unreachable("an in-memory directory gets no read operations")
        case .extend(let name, let offset, let block):
            if offset == 0 { files[name.temporary] = [] }
            files[name.temporary]?.append(contentsOf: block.buffer.view.rawBuffer)
        case .publish(let name): files[name] = files.removeValue(forKey: name.temporary)
        case .discard(let name):
            files[name] = nil
            files[name.temporary] = nil
        }
    }

    func list() throws(StorageError) -> [FileName] { files.keys.sorted { $0.text < $1.text } }
    func size(of name: FileName) throws(StorageError) -> Int { files[name]?.count ?? 0 }
    func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        guard let bytes = files[name], offset < bytes.count else { return }
        bytes.withView { buffer.append($0.slice(offset, min(count, bytes.count - offset))) }
    }
}
