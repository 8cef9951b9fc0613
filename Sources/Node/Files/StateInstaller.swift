import Base
import Consensus
import Database
import Storage

/// Replaces this node's state machine with one from another node's state file (Raft paper, Figure 13), and takes a diverged one out of service.
final class StateInstaller: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let entries: EntryBuilder
    private let proposer: Proposer
    private let scripts: ScriptSupervisor
    private let digests: DigestCheck
    private let absentNodes: AbsentNodeTracker
    private let snapshots: SnapshotCoordinator
    private let applier: Applier
    private let store: StateFileStore
    private let verifier: ReloadVerifier
    private let saver: StateFileSaver
    /// Replaced state machines, while they are freed in steps.
    private(set) var retired: [StateMachine] = []

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ snapshots: SnapshotComponents, applier: Applier,
        verifier: ReloadVerifier, saver: StateFileSaver
    ) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        entries = replication.entries
        proposer = replication.proposer
        scripts = replication.scripts
        digests = replication.digests
        absentNodes = replication.absentNodes
        self.snapshots = snapshots.coordinator
        self.applier = applier
        store = replication.store
        self.verifier = verifier
        self.saver = saver
    }

    /// Connects a loaded state machine to this node. Start-up and installation both call this, so that neither forgets a step.
    func adoptStateMachine() {
        let machine: StateMachine = replica.machine
        replica.followClusterVersion()
        machine.loadLibraries()
        scripts.meterScripts(of: machine)
        // Recovery has set this already if it stopped inside a script.
        if !machine.isSuspended { machine.requireScriptDecisions(afterEach: context.options.scriptQuota) }
        absentNodes.trackRemovedNodes()
        replica.configureNewMachine()
    }

    // MARK: divergence

    func prepareTurn() {
        if digests.hasFindings { actOnDigests() }
    }

    func actOnDigests() {
        for finding in digests.takeFindings() {
            switch finding {
            case .confirmed(let index): context.log(.debug, "a majority has this node's digest at entry \(index)")
            case .peerDiverged(let peer, let index):
                context.log(.error, "node \(peer) has diverged from the majority at entry \(index); it resyncs by itself")
            case .conflict(let text):
                context.log(.error, "\(text). No data is discarded unless the remaining voters make a majority")
            case .diverged(let index, let own, let majority):
                digests.lastDivergence = (context.now.instant, index)
                markDiverged("its digest at entry \(index) is \(own.shortText), the majority has \(majority.shortText)")
            }
        }
    }

    /// Stops serving until a state file of another node is installed. The mark is in the log, so it survives a restart.
    func markDiverged(_ reason: String) {
        context.log(
            .error,
            "this node's data has diverged: \(reason). It refuses commands until it has resynced from the leader. "
                + "Check this machine's RAM and disk")
        beginResync()
        replica.noteDivergence(reason)
        disk.log.append(isDiverged: true)
        disk.noteAppend()
    }

    /// Lets the simulator leave a follower as a failed installation does: without a state, until it has the leader's.
    ///
    /// Only one member does so, because a quorum without a state can't always rebuild one (docs/internals/state-files.md). It
    /// keeps its state while the log is idle, so that the cluster can settle.
    func considerRareResync() {
        guard replica.raft.role == .follower, replica.raft.lastIndex > replica.appliedIndex, replica.leader != nil,
            replica.resync == nil, replica.raft.peerIDs.allSatisfy({ $0 < context.id }), context.lifecycle.isActive,
            !context.lifecycle.isStopping, takesRareBranch("followerInstallsStateFile")
        else { return }
        context.log(.info, "dropping this node's state, to install a state file of the leader")
        _ = freeCurrentState()
    }

    /// Stops everything that uses the state machine.
    private func beginResync() {
        verifier.abort("ERR a state file from the leader is replacing this node's state; try again")
        if replica.resync != nil { return }
        replica.beginResync()
        if replica.isSuspended {
            replica.machine.dropSuspended()
            replica.sink.scriptWasDropped()
            snapshots.failDeferredParts()
        }
        saver.cancelForInstall()
        digests.reset()
        context.isTurnWanted = true
    }

    /// During a resync or a long script: turns an append into a heartbeat if the backlog is full. The leader sends the entries
    /// again later.
    func limitBacklog(_ message: inout Message) {
        guard case .append = message.body, !applier.committed.isEmpty,
            replica.resync == nil ? replica.isBacklogFull : replica.raft.log.cachedBytes > Resync.backlogBytesMax
        else { return }
        message.body = .heartbeat(.init(commitIndex: .zero, readRound: 0))
    }

    // MARK: installation

    /// Frees the old keys, in steps, before the new ones are loaded: a node needs memory for one state, not two. True when they are gone.
    ///
    /// The node's own files and log stay until the installation, so a crash in between loses nothing.
    func freeCurrentState() -> Bool {
        // Commands that are known to be committed still get their replies.
        if replica.resync == nil { applier.applyCommitted() }
        beginResync()
        let machine: StateMachine = replica.machine
        // A snapshot part that is being written would keep the keys alive anyway.
        if machine.openViews > 0 { return false }
        replica.freeKeysForResync()
        machine.freePending()
        if machine.hasPendingFrees { context.isTurnWanted = true }
        return !machine.hasPendingFrees
    }

    /// Whether Raft can move its applied index to `index` now. A resyncing node keeps replicating, so its log may have passed the file.
    func canInstall(through index: LogIndex) -> Bool {
        if index > replica.raft.commitIndex { return replica.raft.role != .leader }
        return index <= min(replica.raft.durableIndex, applier.committed.last?.index ?? .zero)
    }

    func install(_ fetching: IncomingStateFile, _ machine: StateMachine) {
        guard let file = fetching.file else { unreachable("an installed file is complete") }
        replica.installed(file, configuration: fetching.writer?.header.configuration)
        // Clear the mark after the log's new base is appended: from then on, no restart can use the diverged files.
        disk.log.append(isDiverged: false)
        disk.noteAppend()
        if replica.isDiverged { context.log(.notice, "this node has resynced and serves clients again") }
        let took: UInt64 = (context.now.instant - fetching.began).rawValue / 1_000_000
        context.log(
            .notice,
            "installed the state file of node \(fetching.from) through entry \(file.index): \(file.byteCount >> 10) KiB, \(took) ms"
        )
        context.statistics.stateFilesInstalled += 1
        replaceState(with: machine)
        store.replaceAll(with: file)
        context.isTurnWanted = true
    }

    // MARK: rebuilding from this node's own files

    /// Returns false if those files can't give a correct state now.
    func beginRebuild() -> Bool {
        // The next entry may have been applied in part, so the new state must include it.
        let index: LogIndex = replica.appliedIndex.next
        guard !replica.isDiverged, !verifier.isRunning, index <= replica.raft.commitIndex, canInstall(through: index) else {
            return false
        }
        store.retryUnreadableFile()
        if store.newestIndex < replica.raft.baseIndex { return false }
        context.log(.notice, "this node has no state file from a peer; rebuilding its state from its own files")
        verifier.begin(through: index)
        return true
    }

    /// Returns true if the rebuilt state is complete and in use.
    func finishRebuild() -> Bool {
        guard let machine = verifier.takeState() else { return false }
        context.log(.notice, "rebuilt this node's state through entry \(machine.appliedIndex)")
        context.statistics.entriesApplied += machine.appliedIndex.rawValue - replica.appliedIndex.rawValue
        replica.applied(through: machine.appliedIndex)
        replaceState(with: machine)
        // A state file may be due, and should cover the backlog.
        applier.applyCommitted()
        context.isTurnWanted = true
        return true
    }

    // MARK: switching

    /// Switches to a new state machine. This node's proposals keep their numbers, and the new state records how many of them were
    /// executed.
    private func replaceState(with machine: StateMachine) {
        let old: StateMachine = replica.machine
        check(machine.appliedIndex == replica.raft.appliedIndex, "the state machine is at Raft's applied index")
        applier.skip(through: machine.appliedIndex)
        let error: String = "ERR a state file from the leader replaced this node's state; try again"
        verifier.abort(error)
        saver.stateWasReplaced(error: error)
        context.statistics.keepCounts(ofReplaced: old)
        machine.takeLocalWatches(of: old, isTrusted: !replica.isDiverged)
        replica.replaceMachine(with: machine)
        // A diverged node has no leader. This turn's proposal round may be over, and the next turn may lose the leader.
        replica.trackLeader()
        adoptStateMachine()
        entries.stateFileInstalled(through: machine.appliedIndex)
        replica.sink.stateMachineReplaced(old)
        old.abandon()
        retired.append(old)
        proposer.followStateMachine()
    }

    func freeRetiredState() {
        guard let machine = retired.first else { return }
        if machine.hasPendingFrees {
            machine.freePending()
            context.isTurnWanted = true
        } else {
            retired.removeFirst()
        }
    }

    var leak: String? { retired.isEmpty ? nil : "a replaced state that is not freed" }
}
