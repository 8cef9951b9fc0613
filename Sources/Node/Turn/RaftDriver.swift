import Base
import Consensus
import Storage

/// Executes Raft's effects: log writes, messages, commits, read grants, reads of old entries and state file transfers.
final class RaftDriver: NodeComponent {
    /// A class, so that taking it for a drain moves one reference.
    private final class Drained {
        var effects: RaftEffects = RaftEffects()
    }

    private let context: NodeContext
    private let disk: Disk
    private let transport: PeerTransport
    private let replica: Replica
    private let entries: EntryBuilder
    private let reads: ReadIndexQueue
    private let applier: Applier
    private let store: StateFileStore
    private let fetcher: StateFileFetcher
    private let membership: Membership
    private let rejoin: RejoinGuard
    /// Kept for the capacity of its arrays. Nil during a drain, because serving a read can cause a nested one.
    private var spare: Drained?
    /// Nodes whose clients wait for what was just committed.
    private var waitingNodes: [NodeID] = []
    /// Reads of old entries for lagging peers.
    private var loads: [(operation: UInt64, peer: NodeID)] = []
    private var loggedLeader: (leader: NodeID?, term: Term) = (nil, .zero)

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ files: FileComponents, _ applier: Applier) {
        self.context = context
        disk = replication.disk
        transport = replication.transport
        replica = replication.replica
        entries = replication.entries
        reads = replication.readIndex
        self.applier = applier
        store = replication.store
        fetcher = files.fetcher
        membership = replication.membership
        rejoin = replication.rejoin
    }

    func drain() {
        drainOnce()
        if waitingNodes.isEmpty { return }
        for peer in waitingNodes { replica.announceCommit(to: peer) }
        waitingNodes.removeAll(keepingCapacity: true)
        drainOnce()
        check(waitingNodes.isEmpty, "an announcement commits nothing")
    }

    private func drainOnce() {
        let drained: Drained = spare.take() ?? Drained()
        replica.drain(into: &drained.effects)
        execute(&drained.effects)
        spare = drained
    }

    /// - Parameter drained: `inout` only to avoid a copy.
    private func execute(_ drained: inout RaftEffects) {
        if let index = drained.conflictingCommit { return rejoin.exitForConflictingCommit(at: index) }
        if let persist = drained.persist {
            disk.log.append(persist, group: replica.id)
            disk.noteAppend()
        }
        if drained.membersChanged { membership.followConfiguration() }
        for message in drained.messages { send(message) }
        if drained.statusChanged { logStatus(becameLeader: drained.becameLeader) }
        if let last = drained.committed.last {
            applier.enqueue(drained.committed)
            entries.committed(through: last.index, owners: &waitingNodes)
            // Any node may be waiting for the running script's next quota.
            if replica.machine.loggedScript != nil {
                for peer in transport.peers where !waitingNodes.contains(peer.id) { waitingNodes.append(peer.id) }
            }
        }
        for grant in drained.readable { reads.granted(grant) }
        for id in drained.failedReads { reads.failed(id) }
        if drained.isResyncComplete { rejoin.resyncCompleted() }
        reads.serveConfirmed()
        for load in drained.loads { requestEntries(load) }
        for install in drained.installs { fetcher.fetch(install) }
    }

    /// Without a link the message is lost, which Raft tolerates.
    private func send(_ message: Message) {
        guard let link = transport.openLink(to: message.to) else { return }
        if link.output.count > context.options.limits.peerOutputBytesMax {
            context.log(
                .warning, "closed the link to node \(message.to): \(link.output.count) bytes wait to be sent, over the limit")
            return transport.close(link)
        }
        transport.sendCounted(.raft, to: message.to, on: link) { _ in MessageCodec.encode(message, into: link.output) }
    }

    private func logStatus(becameLeader: Bool) {
        let (leader, term) = (replica.raft.leader, replica.raft.term)
        if becameLeader {
            context.log(.notice, "leads term \(term)")
            context.statistics.leaderships += 1
        } else if let leader, leader != loggedLeader.leader || term != loggedLeader.term {
            context.log(.info, "follows node \(leader) in term \(term)")
        }
        loggedLeader = (leader, term)
        context.isTurnWanted = true
    }

    // MARK: old entries

    private func requestEntries(_ load: RaftEffects.Load) {
        guard let operation = disk.requestEntries(from: load.from, bytesMax: load.bytesMax) else {
            return replica.loaded([], for: load.peer)
        }
        loads.append((operation, load.peer))
    }

    func diskRead(_ operation: UInt64, _ bytes: ByteView) -> Bool {
        guard let peer = takeLoad(operation) else { return false }
        do throws(StorageError) {
            replica.loaded(try disk.log.entriesRead(number: operation, bytes: bytes).entries, for: peer)
        } catch {
            replica.loaded([], for: peer)
            store.noteLogDamage("\(error)")
        }
        return true
    }

    func diskRefused(_ operation: UInt64, _ reason: String) -> Bool {
        guard let peer = takeLoad(operation) else { return false }
        disk.log.forgetRead(operation)
        replica.loaded([], for: peer)
        store.noteLogDamage(reason)
        return true
    }

    private func takeLoad(_ operation: UInt64) -> NodeID? {
        loads.firstIndex { $0.operation == operation }.map { loads.remove(at: $0).peer }
    }

    var leak: String? { loads.isEmpty ? nil : "disk reads" }
}
