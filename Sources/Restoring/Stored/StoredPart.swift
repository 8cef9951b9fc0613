import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

/// What a node has recorded for a snapshot, apart from its database.
package protocol RecordedPart {
    var header: StateFileHeader { get }
    var state: LocalState { get }
    var part: SnapshotPart { get }
}

extension SnapshotPartFile: RecordedPart {}

/// A `node-N.part` of a snapshot directory (docs/internals/snapshot-files.md).
package struct StoredPart: RecordedPart {
    package let name: FileName
    package let header: StateFileHeader
    package let state: LocalState
    package let part: SnapshotPart
    /// Nil if the file has the database itself, as it does up to release 0.5.
    let derivation: Derivation?

    package static func fileName(of node: NodeID) -> FileName { FileName("node-\(node).part") }

    /// The node's own file, with its database, compressed.
    package static func stateFileName(of node: NodeID) -> FileName { FileName("state-\(node).zst") }

    /// The file with the database that this node's is derived from.
    package var stateFileName: FileName { derivation.map { Self.stateFileName(of: $0.base) } ?? name }
}

/// How a node's database follows from a stored one.
///
///     UInt32 magic | UInt32 version | UInt32 base | if there are entries: UInt64 first index | StateOutline | EntryRecords
package struct Derivation {
    static let section: StateFileSection = StateFileSection(rawValue: 5)
    /// "CRDV".
    static let magic: UInt32 = 0x5644_5243
    static let version: UInt32 = 1
    /// Tools hold the entries of all of a shard's nodes in RAM. A node that is further ahead has its own database stored.
    private static let entryBytesMax: Int = 16 << 20
    private static let entryOverheadBytes: Int = 128
    private static let laterPagesMax: Int = 64

    /// The node whose database is stored.
    let base: NodeID
    /// Those that this node had applied, and the base had not.
    private(set) var entries: [Entry] = []
    /// Of the resulting state, if there are entries.
    var outline: StateOutline?

    /// For a node whose database is the base's.
    package init(base: NodeID) { self.base = base }

    /// For a node that is ahead of the base. Nil if its database must be stored instead.
    ///
    /// - Parameters:
    ///   - partBytes: the size of the node's whole part. Compressed, that may be smaller than the entries.
    ///   - log: returns some of the node's committed entries from an index on; nil if that fails.
    package init?(of node: StateFileHeader, from base: StateFileHeader, partBytes: Int = .max, log: (LogIndex) -> [Entry]?) {
        guard base.index > .zero, base.index < node.index else { return nil }
        self.base = base.nodeID
        let wanted: ClosedRange<LogIndex> = base.index.next...node.index
        // The result of a killed script depends on a later entry, so later pages are searched for a kill.
        func isPlain(_ entry: Entry) -> Bool {
            entry.kind != .command
                || entry.payload.withView { CommandBatch.validatePayload($0) && !CommandBatch.killsScript(of: wanted, in: $0) }
        }
        var next: LogIndex = wanted.lowerBound
        var byteCount: Int = 0
        while next <= node.index {
            guard let page = log(next), let last = page.last, page.allSatisfy(isPlain) else { return nil }
            for entry in page where entry.index <= node.index {
                entries.append(entry)
                byteCount += entry.payload.count + Self.entryOverheadBytes
            }
            if byteCount > min(Self.entryBytesMax, max(256 << 10, partBytes / 8)) { return nil }
            next = last.index.next
        }
        for _ in 0..<Self.laterPagesMax {
            guard let page = log(next), page.allSatisfy(isPlain) else { return nil }
            guard let last = page.last else { break }
            next = last.index.next
        }
        guard leads(from: base, to: node) else { return nil }
    }

    /// Whether the entries are all those between the two positions, and can be applied.
    func leads(from base: StateFileHeader, to node: StateFileHeader) -> Bool {
        var (index, term): (LogIndex, Term) = (base.index, base.term)
        for entry in entries {
            guard entry.index == index.next, entry.term >= term,
                entry.kind != .command || entry.payload.withView({ CommandBatch.validatePayload($0) })
            else { return false }
            (index, term) = (entry.index, entry.term)
        }
        return index == node.index && term == node.term
    }

    func encode(into buffer: ByteBuffer) {
        for field in [Self.magic, Self.version, base.rawValue] { buffer.append(integer: field) }
        guard let first = entries.first else { return }
        guard let outline else { unreachable("a derived state has an outline") }
        buffer.append(integer: first.index.rawValue)
        outline.encode(into: buffer)
        EntryRecords.append(entries, to: buffer)
    }

    init?(decoding bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard reader.integer(UInt32.self) == Self.magic, reader.integer(UInt32.self) == Self.version,
            let node = reader.integer(UInt32.self)
        else { return nil }
        base = NodeID(node)
        if reader.remaining == 0 { return }
        guard let first = reader.integer(UInt64.self), first < 1 << 62, let outline = StateOutline(&reader),
            let entries = EntryRecords.decode(bytes.dropFirst(reader.offset), first: LogIndex(first)), !entries.isEmpty
        else { return nil }
        self.outline = outline
        self.entries = entries
    }
}
