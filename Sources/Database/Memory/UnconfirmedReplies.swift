import Base

/// The large replies that nodes may still hold, since cluster version 7. They count against the allowances of later entries until
/// their node proposes `InternalCommand.feedReceived`. So a node that lags, or whose clients read slowly, gets no more than it can hold.
final class UnconfirmedReplies {
    /// The replies to one node's clients, up to an entry.
    fileprivate struct Record {
        static let byteCount: Int = 24

        let entry: LogIndex
        let microseconds: Int64
        let bytes: Int
    }

    /// Further entries are added to a node's last record.
    fileprivate static let recordsMax: Int = 8
    /// How long a guest's replies hold up the other guests. It may have failed, and by then the leader has measured its feed.
    private static let sharedMicroseconds: Int64 = 1_000_000

    private var nodes: [(node: NodeID, records: [Record])] = []
    private var inOpenEntry: [(node: NodeID, bytes: Int)] = []

    @inline(__always) var isEmpty: Bool { nodes.isEmpty }

    private func records(of node: NodeID) -> [Record] { nodes.first { $0.node == node }?.records ?? [] }

    func bytes(of node: NodeID) -> Int { records(of: node).reduce(0) { $0 + $1.bytes } }

    /// What a node's next reply would share the memory with. Every replica holds the feeds of all guests.
    func bytes(competingWith node: NodeID, _ execution: Execution) -> Int {
        var total: Int = bytes(of: node)
        guard let shard = execution.shard?.record.shard, node.shard != shard else { return total }
        let cutoff: Int64 = execution.now.microseconds - UnconfirmedReplies.sharedMicroseconds
        for other in nodes where other.node != node && other.node.shard != shard {
            for record in other.records where record.microseconds > cutoff { total += record.bytes }
        }
        return total
    }

    func add(_ bytes: Int, for node: NodeID) {
        guard let index = inOpenEntry.firstIndex(where: { $0.node == node }) else { return inOpenEntry.append((node, bytes)) }
        inOpenEntry[index].bytes += bytes
    }

    @inline(__always)
    func endEntry(_ execution: Execution) { if !inOpenEntry.isEmpty { storeOpenEntry(execution) } }

    /// Sums that are small for the node are left out, so that ordinary load needs no confirmations.
    @inline(never)
    private func storeOpenEntry(_ execution: Execution) {
        for (node, bytes) in inOpenEntry {
            let limit: Int = min(execution.budget.workBytes, execution.indexes.replyAllowances.limitBytes(of: node) ?? .max)
            if bytes <= max(MemoryAccount.shareBytesMin, limit / 256) { continue }
            var records: [Record] = records(of: node)
            let merged: Int = records.count == UnconfirmedReplies.recordsMax ? records.removeLast().bytes : 0
            records.append(
                Record(entry: execution.origin.entryIndex, microseconds: execution.now.microseconds, bytes: merged + bytes))
            store(records, of: node, execution)
        }
        inOpenEntry.removeAll(keepingCapacity: true)
        execution.endCommand()
    }

    func confirm(through entry: LogIndex, by node: NodeID, _ execution: Execution) {
        let old: [Record] = records(of: node)
        // A restored state may have records from another log.
        let rest: [Record] = old.filter { $0.entry > entry && $0.entry <= execution.origin.entryIndex }
        if rest.count < old.count { store(rest, of: node, execution) }
    }

    private func store(_ records: [Record], of node: NodeID, _ execution: Execution) {
        index(records, of: node)
        let key: ByteView = execution.sequenceKey(UInt64(node.rawValue))
        if records.isEmpty {
            execution.removeSystemKey(.unconfirmedReplies, key)
            return
        }
        let value: [UInt8] = ByteBuffer.bytes { value in
            for record in records {
                value.append(integer: record.entry.rawValue)
                value.append(integer: record.microseconds)
                value.append(integer: UInt64(record.bytes))
            }
        }
        value.withView { execution.setSystemKey(.unconfirmedReplies, key, $0) }
    }

    fileprivate func index(_ records: [Record], of node: NodeID) {
        nodes.removeAll { $0.node == node }
        if !records.isEmpty { nodes.append((node, records)) }
    }
}

/// The key is a node's id. The value has up to eight records:
///
///     UInt64 log index | Int64 time in µs | UInt64 bytes
struct UnconfirmedReplySystemTable: SystemTable {
    private typealias Record = UnconfirmedReplies.Record

    static let kind: SystemKeyKind = .unconfirmedReplies

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.isNode(key) && value.count % Record.byteCount == 0
            && (1...UnconfirmedReplies.recordsMax).contains(value.count / Record.byteCount)
            && Self.records(in: value).allSatisfy { state.isTime($0.microseconds) && $0.bytes < 1 << 48 }
    }

    private static func records(in value: ByteView) -> [Record] {
        stride(from: 0, to: value.count, by: Record.byteCount).map {
            Record(
                entry: LogIndex(value.integer(at: $0, as: UInt64.self)), microseconds: value.integer(at: $0 + 8, as: Int64.self),
                bytes: Int(clamping: value.integer(at: $0 + 16, as: UInt64.self)))
        }
    }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { key, value, _ in
            let node: NodeID = NodeID(UInt32(truncatingIfNeeded: key.integer(at: 0, as: UInt64.self).bigEndian))
            execution.indexes.unconfirmedReplies.index(records(in: value), of: node)
        }
    }

    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {
        execution.indexes.unconfirmedReplies.confirm(through: LogIndex(.max), by: owner, execution)
    }
}

extension StateMachine {
    package func hasUnconfirmedReplies(for node: NodeID) -> Bool {
        !execution.indexes.unconfirmedReplies.isEmpty && execution.indexes.unconfirmedReplies.bytes(of: node) > 0
    }
}
