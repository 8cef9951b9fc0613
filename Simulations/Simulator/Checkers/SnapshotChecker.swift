import Base
import Commands
import DistributedSnapshot
import Node
import Storage

/// Distributed snapshots: the clients that request them, and the events reported to `CutOracle`.
final class SnapshotChecker: Component {
    private let connections: ClientConnections
    private let continuations: ContinuationRunner
    private(set) var cuts: CutOracle
    private(set) var finalSnapshot = FinalSnapshot()
    private var partsStored = 0

    init(_ world: World, connections: ClientConnections, continuations: ContinuationRunner) {
        self.connections = connections
        self.continuations = continuations
        cuts = CutOracle(machines: world.options.machinesMax)
        super.init(world)
    }

    /// Makes a node that has just started report its channel events.
    func attach(_ node: Node, on machine: Machine) {
        guard options.takesSnapshots else { return }
        node.channelEvents = []
        cuts.name(machine.index, machine.id)
        cuts.starts(machine.index, run: node.incarnation.rawValue)
    }

    /// Reports this turn's channel events to the oracle.
    func observeChannels(_ machine: Machine) throws(Violation) {
        guard let node = machine.node, node.channelEvents?.isEmpty == false, var events = node.channelEvents.take() else {
            return
        }
        defer {
            events.clear()
            node.channelEvents = events
        }
        for event in events {
            switch event {
            case .opened(let id):
                guard let (link, side) = place(id, machine), let other = link.machines[1 - side] else { continue }
                cuts.opens(machine.index, to: other, incarnation: node.incarnation.rawValue, link: link.number, side: side)
            case .sent(let id, let checksum):
                guard let (link, side) = place(id, machine) else { continue }
                try cuts.sends(machine.index, link: link.number, side: side, checksum: checksum)
            case .delivered(let id, let checksum):
                guard let (link, side) = place(id, machine) else { continue }
                try cuts.delivers(machine.index, link: link.number, side: 1 - side, checksum: checksum)
            case .recorded(let id):
                note("node \(machine.id) records for snapshot \(id)")
                continuations.noteRecord(id, on: machine)
                try cuts.records(machine.index, id)
            case .partCreated(let part):
                note("node \(machine.id) has its part of snapshot \(part.id)")
                cuts.makes(machine.index, part)
            case .partStored(let id): try readPartBack(id, machine)
            case .partDropped(let id): machine.droppedParts.append(id)
            case .concluded(let manifest):
                note("snapshot \(manifest.id) is \(manifest.outcome), strict: \(manifest.isStrict)")
                try cuts.concludes(manifest)
                try continuations.continueFrom(manifest) { () throws(Violation) in try partsOnDisks(manifest) }
            case .ended: break
            }
        }
        // A new incarnation has forgotten earlier snapshots. A node that depends on it without knowing could still record for one
        // of those.
        for (other, run) in zip(machines, cuts.runs[machine.index])
        where other !== machine && node.newestIncarnation(of: other.id).rawValue < run {
            throw Violation(.cut, "node \(machine.id) depends on incarnation \(run) of node \(other.id) without knowing of it")
        }
    }

    /// Reads a sample of the parts back from disk. Each must be intact and match what its node reported.
    private func readPartBack(_ id: SnapshotID, _ machine: Machine) throws(Violation) {
        partsStored += 1
        if partsStored % 8 != 1 { return }
        let part: SnapshotPart
        do throws(StorageError) {
            part = try readPart(id, of: machine).part
        } catch {
            throw Violation(.cut, "node \(machine.id) has stored its part of snapshot \(id), but it can't be read: \(error)")
        }
        try cuts.finds(part, machine.index)
    }

    /// Reads a part that a manifest lists. Returns nil if it may legitimately be gone: the disk is damaged, newer parts replaced
    /// it, or the node needed the space.
    private func reportedPart(_ id: SnapshotID, of machine: Machine) throws(Violation) -> SnapshotPartFile? {
        if world.tolerates(.missingPart, if: machine.isDiskDamaged || machine.hasLostFiles) { return nil }
        if machine.disk.files[SnapshotFile.part(id).name] == nil {
            let isReplaced: Bool = cuts.recordsAfter(id, machine.index) >= SnapshotFile.keptMax
            if world.tolerates(.missingPart, if: isReplaced || machine.droppedParts.contains(id)) { return nil }
            throw Violation(.cut, "node \(machine.id) has reported its part of snapshot \(id), but the file is missing")
        }
        do throws(StorageError) {
            return try readPart(id, of: machine)
        } catch {
            throw Violation(.cut, "node \(machine.id) has reported its part of snapshot \(id), but it can't be read: \(error)")
        }
    }

    /// Checks that every part in a manifest can be read until newer parts replace it.
    func checkParts() throws(Violation) {
        for (id, machine) in cuts.named { _ = try reportedPart(id, of: machines[machine]) }
    }

    func readPart(_ id: SnapshotID, of machine: Machine) throws(StorageError) -> SnapshotPartFile {
        let name = SnapshotFile.part(id).name
        var loader = SnapshotPartFile.Loader(
            file: name.text, clusterID: machine.identity.clusterID, nodeID: machine.id, commands: .standard)
        let buffer = ByteBuffer()
        try machine.disk.read(name, offset: 0, count: try machine.disk.size(of: name), into: buffer)
        try loader.append(buffer.view)
        return try loader.finish()
    }

    private func place(_ id: PeerLinkID, _ machine: Machine) -> (Link, side: Int)? {
        let link = machine.peerLinks[Int(id.rawValue) - 1]
        return link.machines.firstIndex(of: machine.index).map { (link, $0) }
    }

    /// Called when a node sends bytes to a client.
    func noteDeparture(_ link: Link, side: Int) {
        // A connection that closes after its output has only older replies, which a snapshot does not hold back.
        guard options.takesSnapshots, case .server(let machine, _, _) = link.ends[side], !link.closesAfterOutput else { return }
        cuts.replies(machine)
    }

    func sendSnapshots(_ client: Client, _ send: ([String]) -> Void) {
        var words = ["KV.SNAPSHOT", "TAKE"]
        if client.random.chance(1, in: 3) { words.append("CAUSAL") }
        if client.random.chance(1, in: 4) { words.append("WHOLE") }
        words += ["TIMEOUT", "\(client.random.choice(of: [20, 100, 500, 500, 2_000, 2_000]))"]
        send(words)
    }

    /// Requests the final snapshot after all faults have healed. It must be complete.
    func askForLastSnapshot() {
        guard options.takesSnapshots else { return }
        finalSnapshot.noteRequest(at: time)
        connections.connect(world.addClient(.lastSnapshot, waitsForever: true))
    }

    func takeSnapshotReply(_ reply: Reply, _ client: Client) throws(Violation) {
        switch reply {
        case .bulk(let text):
            guard let id = UInt64(String(decoding: text, as: UTF8.self)) else { break }
            world.statistics.snapshots += 1
            if case .lastSnapshot = client.role { finalSnapshot.noteAccepted(SnapshotID(id)) }
            return
        // `RefusalCauses` has checked the cause.
        case .error where reply.isError("BUSY a ") || reply.isError("LOADING "): return
        case .error where reply.isError("ERR "):
            let limits: [Int] = [options.snapshots.recordingsMax, options.snapshots.openMax]
            // A joining node is not a participant before it has applied its own addition.
            let hasCause: Bool =
                limits.contains { reply.isError("ERR \($0) snapshots are open already") }
                || options.changesMembers && reply.isError("ERR this node has no link to any node")
            if world.tolerates(.refusedSnapshot, if: hasCause) { return }
        // A node checks a login by itself only after a second without a leader (docs/internals/access.md).
        case .error where reply.isError("CLUSTERDOWN ") && options.noLeaderGrace < .milliseconds(1_000): return
        // Under a flapping leader that second never passes. The node's clock may run 5 % fast.
        case .error where reply.isError("CLUSTERDOWN "):
            if (world.monotonicTime - client.monotonicSentAt).rawValue > options.noLeaderGrace.rawValue / 20 * 19 { return }
        default: break
        }
        throw Violation(.reply, "KV.SNAPSHOT TAKE is answered with \(reply)")
    }

    /// Whether no snapshot is open on any node. The final one must then be complete, unless a node is permanently down.
    func snapshotsAreOver() throws(Violation) -> Bool {
        guard options.takesSnapshots else { return true }
        for machine in machines { if let node = machine.node, !node.openSnapshots.isEmpty { return false } }
        guard let lastSnapshot = finalSnapshot.id else {
            // The request was refused, for example because too many snapshots were open.
            if finalSnapshot.isRetryDue(at: time) { askForLastSnapshot() }
            return false
        }
        guard let outcome = cuts.outcomes[lastSnapshot] else { return false }
        let expected = machines.allSatisfy { $0.isUp || $0.isGone } ? SnapshotOutcome.complete : .partial
        if outcome == expected { return true }
        // Retry: a node that has just restarted may not be connected to all peers, and a state file transfer may exceed a
        // channel's recording limit.
        if finalSnapshot.hasAttemptsLeft {
            if world.tolerates(.partialFinalSnapshot, if: finalSnapshot.isRetryDue(at: time)) { askForLastSnapshot() }
            return false
        }
        throw Violation(
            .cut, "snapshot \(lastSnapshot), taken after all faults had healed, is \(outcome): \(cuts.lastDefects)")
    }

    /// Reads the parts from the simulated disks. Returns nil if one is damaged or was replaced by newer ones.
    private func partsOnDisks(_ manifest: SnapshotManifest) throws(Violation) -> [SnapshotPartFile]? {
        var parts: [SnapshotPartFile] = []
        for listed in manifest.parts {
            guard let machine = world.machine(listed.nodeIncarnation.node), let part = try reportedPart(manifest.id, of: machine)
            else { return nil }
            parts.append(part)
        }
        return parts
    }
}
