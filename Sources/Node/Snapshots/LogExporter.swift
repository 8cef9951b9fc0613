import Base
import Consensus
import Database
import RESP
import Storage

/// KV.SNAPSHOT LOG index: serves committed entries to `kvctl snapshot schedule`, from Raft's cache or from the WAL.
///
/// The reply is an array: the first index that the log still has, the commit index, the applied index, the leader (0 if none is
/// known), and `EntryRecords` from `index` on. Then come the shard's identity in hexadecimal (0 without shards), the
/// number of shards, and the `HistoryID`.
/// The node keeps no state for a reader, so a slow reader never delays compaction.
final class LogExporter: NodeComponent {
    /// The limits of one reply. It has at least one entry, even a larger one.
    static let replyBytesMax: Int = 1 << 20
    private static let replyEntriesMax: UInt64 = 4096
    private static let readsMax: Int = 8
    private static let idleTimeMax: Nanoseconds = .milliseconds(300)

    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let entries: EntryBuilder
    private let store: StateFileStore
    private let space: DiskSpace
    private let clients: ClientTable
    private let responder: Responder
    private var reads: [(operation: UInt64, client: ConnectionID)] = []
    /// The commit index when a reader last found nothing new, and since when readers have found it unchanged.
    private var idle: (index: LogIndex, since: Instant)?

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        entries = replication.entries
        store = replication.store
        space = replication.space
        self.clients = clients.table
        responder = clients.responder
    }

    /// Only a later entry proves that an archive is complete up to a time. Without one, an idle shard would keep a restore from
    /// reaching the other shards' writes. These entries must not use up the reserve of a full disk.
    private func advanceIdleShard() {
        guard let slots = replica.machine.shard?.record.slots, slots.shardCount > 1, replica.raft.role == .leader,
            replica.canServe,
            space.refused == .nothing
        else { return }
        guard let idle, idle.index == replica.raft.commitIndex else {
            idle = (replica.raft.commitIndex, context.now.instant)
            return
        }
        if context.now.instant - idle.since < Self.idleTimeMax || replica.raft.lastIndex > idle.index { return }
        entries.requestEmptyEntry()
    }

    func serve(from argument: ByteView, to connection: ClientConnection) {
        guard let number = parseInteger(argument), number >= 0 else {
            return clients.replyError(connection, "ERR value is not an integer or out of range")
        }
        if replica.shardFault != nil { return clients.replyError(connection, replica.refusal) }
        let first = LogIndex(UInt64(number))
        if first == replica.raft.commitIndex.next { advanceIdleShard() }
        if first <= replica.raft.log.baseIndex || first > replica.raft.commitIndex { return reply([], to: connection) }
        let last: LogIndex = min(replica.raft.commitIndex, LogIndex(first.rawValue + Self.replyEntriesMax - 1))
        if let cached = replica.raft.log.entries(from: first, through: last) { return reply(cached, to: connection) }
        if reads.count >= Self.readsMax {
            return clients.replyError(connection, "ERR \(Self.readsMax) reads of the log are in progress, the limit; try again")
        }
        guard let operation = disk.requestEntries(from: first, bytesMax: Self.replyBytesMax) else {
            return reply([], to: connection)
        }
        reads.append((operation, connection.id))
        connection.requests.beginWait(for: .node)
    }

    private func reply(_ entries: [Entry], to connection: ClientConnection) {
        let raft: Raft = replica.raft
        var (count, bytes): (Int, Int) = (0, 0)
        for entry in entries {
            // The WAL may still hold an entry that Raft has replaced. Index and term identify the committed one (Log Matching).
            if entry.index > raft.commitIndex || raft.term(at: entry.index) != entry.term { break }
            let size: Int = EntryRecords.headerBytes + entry.payload.count
            if count > 0 && bytes + size > Self.replyBytesMax { break }
            (count, bytes) = (count + 1, bytes + size)
        }
        let records = ByteBuffer(capacity: max(bytes, 16))
        EntryRecords.append(entries.prefix(count), to: records)
        let writer: ReplyWriter = connection.writer
        let record: ShardRecord? = replica.machine.shard?.record
        writer.array(8)
        for index in [raft.log.baseIndex.next, raft.commitIndex, raft.appliedIndex] { writer.integer(Int(index.rawValue)) }
        writer.integer(Int(replica.leader?.rawValue ?? 0))
        withExtendedLifetime(records) { writer.bulk(records.view) }
        writer.bulk(text: String(record?.identity ?? 0, radix: 16))
        writer.integer(record?.slots.shardCount ?? 1)
        writer.bulk(text: replica.machine.historyID.text)
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        guard let client = takeRead(operation) else { return false }
        do throws(StorageError) {
            let entries: [Entry] = try disk.log.entriesRead(number: operation, bytes: bytes).entries
            responder.endWait(of: client) { reply(entries, to: $0) }
        } catch {
            fail(client, "\(error)")
        }
        return true
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        guard let client = takeRead(operation) else { return false }
        disk.log.forgetRead(operation)
        fail(client, reason)
        return true
    }

    private func fail(_ client: ConnectionID, _ reason: String) {
        store.noteLogDamage(reason)
        responder.endWait(of: client) { clients.replyError($0, "ERR this node's log can't be read: \(reason)") }
    }

    private func takeRead(_ operation: UInt64) -> ConnectionID? {
        reads.firstIndex { $0.operation == operation }.map { reads.remove(at: $0).client }
    }

    var leak: String? { reads.isEmpty ? nil : "disk reads" }
}
