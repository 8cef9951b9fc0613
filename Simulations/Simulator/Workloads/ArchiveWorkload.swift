import Base
import Commands
import Consensus
import Database
import DistributedSnapshot
import Forms
import Node
import Restoring
import Storage
import Structures

/// Archives the log through any node while faults strike, and recovers from the archive at the end
/// (docs/internals/log-archive.md).
///
/// The archiver itself crashes in the middle of a write, and its disk damages blocks. It remembers which entries are intact. A
/// recovery from one snapshot part to the index of a later part, or of the final state, must give that state if all entries in
/// between are intact, and must fail otherwise.
final class ArchiveWorkload: Component {
    private struct Part {
        let bytes: [UInt8]
        let node: NodeID
    }

    private static let partsMax: Int = 4
    /// A log may stay unreadable, so catching up at the end is limited.
    private static let finalRequestsMax: Int = 200

    private var files: [FileName: [UInt8]] = [:]
    /// The file that the next block is appended to.
    private var current: FileName?
    private var next: LogIndex = LogIndex(1)
    private var intact: Set<LogIndex> = []
    private var parts: [Part] = []
    private var copied: Set<FileName> = []
    private(set) var finalRequests: Int = 0
    /// Checks an entry against the committed log. Set once, when the run is assembled.
    var checkEntry: (NodeID, Entry) throws(Violation) -> Void = { _, _ in }

    private var clusterID: ClusterID { machines[0].identity.clusterID }
    /// A cluster that starts from a snapshot has entries that the checkers have not seen committed.
    private var isEnabled: Bool { options.archivesLog && startingPoint == nil }

    func addClients() { if isEnabled { world.addClient(.archiver, waitsForever: true) } }

    /// Whether the archiver has nothing more to fetch from a settled cluster.
    var isDone: Bool {
        !isEnabled || finalRequests >= Self.finalRequestsMax
            || machines.allSatisfy { $0.node?.lastIndex ?? .zero < next }
    }

    // MARK: archiving

    func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard let index = link.machines[1] else { unreachable("a client is connected to a machine") }
        let machine: Machine = machines[index]
        if phase == .settling { finalRequests += 1 }
        copyPart(of: machine, &client.random)
        let check: Client.Expectation = .checked { [unowned self, unowned client] reply throws(Violation) in
            let hasProgressed: Bool = try take(reply, from: machine, to: client)
            client.changesNode = client.random.chance(1, in: hasProgressed ? 16 : 2)
        }
        client.send("KV.SNAPSHOT LOG \(next)", check, to: buffer)
    }

    /// Returns whether the archive has advanced.
    private func take(_ reply: Reply, from machine: Machine, to client: Client) throws(Violation) -> Bool {
        if world.isRefusal(reply) { return false }
        let isUnreadable: Bool =
            reply.isError("ERR this node's log can't be read") && (options.disk.failedReadsOneIn > 0 || machine.isDiskDamaged)
        if world.tolerates(.failedLogRead, if: isUnreadable || reply.isError("ERR 8 reads of the log")) {
            return false
        }
        guard let fields = reply.elements, fields.count == 8, let first = fields[0].wholeNumber,
            let applied = fields[2].wholeNumber, case .bulk(let records) = fields[4],
            let entries = records.withView({ EntryRecords.decode($0, first: next) })
        else { throw Violation(.reply, "KV.SNAPSHOT LOG is answered with \(reply)") }
        for entry in entries { try checkEntry(machine.id, entry) }
        if !entries.isEmpty {
            append(entries, &client.random)
            return true
        }
        // The entry is compacted. Another node may still have it.
        guard next.rawValue < first, client.random.chance(1, in: 4) else { return false }
        note("the archive lacks the entries from \(next) through \(applied)")
        (next, current) = (max(next, LogIndex(UInt64(applied) + 1)), nil)
        return true
    }

    private func append(_ entries: [Entry], _ random: inout RandomGenerator) {
        let (format, buffer): (ArchiveFormat, ByteBuffer) = (ArchiveFormat(clusterID: clusterID), ByteBuffer())
        let name: FileName = current ?? ArchiveFormat.fileName(first: next)
        if current == nil {
            // A file of this name has no intact entry.
            files[name] = []
            format.appendFileHeader(first: next, to: buffer)
        }
        format.appendBlock(entries, to: buffer)
        var bytes: [UInt8] = withExtendedLifetime(buffer) { buffer.view.array }
        current = random.chance(1, in: 16) ? nil : name
        if phase == .safety && random.chance(1, in: 24) {
            note("the archiver crashes while it writes entry \(next)")
            files[name, default: []] += bytes.prefix(random.index(below: bytes.count))
            current = nil
            return
        }
        if phase == .safety && random.chance(1, in: 150) {
            note("the archive's block with entry \(next) is damaged")
            // The last 13 bytes are never part of the block's header.
            bytes[bytes.count - 1 - random.index(below: 13)] ^= 1 << UInt8(random.index(below: 8))
        } else {
            for entry in entries { intact.insert(entry.index) }
        }
        files[name, default: []] += bytes
        next = entries[entries.count - 1].index.next
    }

    private func copyPart(of machine: Machine, _ random: inout RandomGenerator) {
        let names: [FileName] = machine.disk.files.keys.filter { if case .part = SnapshotFile($0) { true } else { false } }
        let wanted: [FileName] = names.filter { name in !copied.contains(name) }
        guard let name = wanted.min(by: { $0.text < $1.text }), let size = try? machine.disk.size(of: name) else { return }
        copied.insert(name)
        let buffer: ByteBuffer = ByteBuffer()
        try? machine.disk.read(name, offset: 0, count: size, into: buffer)
        parts.append(Part(bytes: withExtendedLifetime(buffer) { buffer.view.array }, node: machine.id))
        if parts.count > Self.partsMax { parts.remove(at: random.index(below: parts.count)) }
    }

    // MARK: recovering

    /// Nil for a damaged part. `SnapshotChecker` checks that there is a reason for the damage.
    private func load(_ part: Part) -> StateMachine? {
        var loader = SnapshotPartFile.Loader(file: "part", clusterID: clusterID, nodeID: part.node, commands: .standard)
        guard part.bytes.withView({ (try? loader.append($0)) != nil }) else { return nil }
        return try? loader.finish().machine
    }

    /// Call when the cluster has settled.
    func checkRecoveries() throws(Violation) {
        if parts.isEmpty { return }
        let directory: MemoryDirectory = MemoryDirectory()
        for (name, bytes) in files { directory.install(name, bytes) }
        guard let archive = try? LogArchive(directory, clusterID: clusterID) else { unreachable("memory can be listed") }
        let starts: [StateMachine] = parts.compactMap(load).ordered { $0.appliedIndex < $1.appliedIndex }
        var ends: [StateMachine] = Array(starts.dropFirst())
        if let last = try? machines.compactMap(\.node).first?.machine.readBack().machine { ends.append(last) }
        // A recovery removes the old cluster's clients, so the expected states lose theirs too.
        let targets: [(index: LogIndex, digest: Digest)] = ends.map { end in
            end.resetSessions()
            return (end.appliedIndex, end.digest())
        }
        let copies: [StateMachine] = parts.compactMap(load).ordered { $0.appliedIndex < $1.appliedIndex }
        for (start, target) in zip(copies, targets) where start.appliedIndex < target.index {
            try recover(start, through: target.index, expecting: target.digest, from: archive)
        }
    }

    private func recover(_ state: StateMachine, through last: LogIndex, expecting digest: Digest, from archive: LogArchive)
        throws(Violation)
    {
        let base = ArchiveRecovery.Base(index: state.appliedIndex, term: state.appliedTerm, time: state.time)
        let what: String = "a recovery from entry \(base.index) through \(last)"
        let missing: UInt64? = (base.index.rawValue + 1...last.rawValue).first { !intact.contains(LogIndex($0)) }
        do throws(ArchiveRecoveryError) {
            let recovery: ArchiveRecovery = try ArchiveRecovery(archive, from: base, to: .index(last))
            _ = try recovery.replay(onto: state, scriptQuota: options.scriptQuota)
        } catch {
            note("\(what) fails: \(error)")
            switch error {
            case .gap(_, let reached, _), .beyondArchive(let reached, _): if reached.next.rawValue == missing { return }
            default: break
            }
            throw Violation(.restoration, "\(what) fails with \(error), but the first missing entry is \(missing ?? 0)")
        }
        if let missing { throw Violation(.restoration, "\(what) succeeds, although the archive lacks entry \(missing)") }
        // The entry that stops a script comes later, and may be missing.
        if state.digest() != digest {
            let hasHole: Bool = (last.rawValue..<max(next, last).rawValue).contains { !intact.contains(LogIndex($0)) }
            if world.tolerates(.killOutsideArchive, if: options.killsScripts && hasHole) { return }
            throw Violation(.restoration, "\(what) gives another state than the nodes had")
        }
        note("\(what) gives the nodes' state")
        world.statistics.recoveries += 1
    }
}
