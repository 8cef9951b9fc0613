import Base
import Consensus
import Database
import RESP
import Storage

/// Calls a method on a large struct in place. For a plain call into another module the compiler would copy it, and retain every reference in it.
@inline(never)
func inPlace<Value, Answer>(_ value: inout Value, _ question: (inout Value) -> Answer) -> Answer { question(&value) }

/// This node's Raft instance and state machine. Other components can read both, but Raft and the state machine's local settings
/// change only through the methods here.
final class Replica: NodeComponent {
    let id: GroupID = .first
    /// The receiver of replies. Set once during start-up; `NodeComponents` owns it.
    unowned(unsafe) var sink: (any ReplySink)!
    private let context: NodeContext
    private let disk: Disk
    private(set) var raft: Raft
    private(set) var machine: StateMachine
    /// Counts the replacements of `machine`.
    private(set) var generation: UInt64 = 0
    /// This node's settings for the state machine. Kept here so that they survive when a state file replaces the machine.
    private var localSettings: LocalSettings
    /// The commands of `servedVersion`.
    private(set) var table: CommandTable
    /// The state machine's version, as of the last `followClusterVersion`.
    private(set) var followedVersion: ClusterVersion = .first
    /// The cluster has a version that this release does not support, or another number of shards.
    private(set) var isOutdated: Bool = false
    /// Set while `machine` must not be used.
    private(set) var resync: Resync?
    /// The state machine's `RepairState.fault`. `RollbackDetector` sets it.
    var shardFault: RepairState.Fault?
    /// The peers that are drained, or whose disks are stalled. `LeaderSpreader` sets it.
    var unwillingLeaders: [NodeID] = []
    /// A shard of the cluster that the state lacks. `ForgottenShardDetector` sets it, together with `shardFault`.
    var forgottenShard: ShardID?
    /// Nil while a leader is known.
    private(set) var leaderlessSince: Instant?
    /// Counts the proposal rounds in which a leader was known.
    private(set) var roundsWithLeader: UInt64 = 0
    /// The term of the last entry with a timestamp that this incarnation has applied.
    var stampedTerm: Term = .zero
    /// When this node last became the leader.
    private(set) var leadsSince: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ disk: Disk, raft: Raft, machine: StateMachine) {
        self.context = context
        self.disk = disk
        self.raft = raft
        self.machine = machine
        localSettings = LocalSettings(owner: context.id, incarnation: context.incarnation)
        localSettings.feedBytesMax = context.options.limits.feedBytesMax
        localSettings.account = context.account
        table = context.options.commands.at(.floor)
    }

    // MARK: status

    /// Whether the state is empty, or from a release whose rules this one only replays. The node then serves no client or guest.
    var isBelowFloor: Bool { followedVersion < .floor }
    /// Nil if no leader is known, or while this node has lost data or diverged.
    var knownLeader: NodeID? { raft.isResyncing || isDiverged ? nil : raft.leader }
    /// The leader that clients' commands can be sent to.
    var leader: NodeID? { isBelowFloor ? nil : knownLeader }
    /// Whether this node leads, has committed an entry of its term, and has a usable state machine.
    var isEstablishedLeader: Bool { inPlace(&raft) { $0.canServe } && resync == nil }
    var canServe: Bool { isEstablishedLeader && !isBelowFloor }
    var leadsWithNewCommits: Bool { raft.role == .leader && inPlace(&raft) { $0.hasNewCommits } }
    var isRolledBack: Bool { shardFault == .rolledBack }
    var shardFaultText: String? { forgottenShard.map(ForgottenShardDetector.text) ?? shardFault?.text(for: context.id.shard) }
    var isDiverged: Bool { resync?.divergence != nil }
    /// Whether reads must wait, because a script is suspended or the state machine is being replaced.
    var holdsBackReads: Bool { machine.isSuspended || resync != nil }
    /// Whether the Raft log is empty and no term has begun.
    var isBlank: Bool { raft.lastIndex == .zero && raft.term == .zero }
    /// Whether a new entry would have to wait for a follower's answer or, on a single node, for the disk.
    var isWindowFull: Bool { inPlace(&raft) { $0.isWindowFull } ?? disk.log.isWriting }
    var needsDistantVoter: Bool { inPlace(&raft) { $0.needsDistantVoter } }
    var activeDeadline: Instant { inPlace(&raft) { $0.nextDeadline } }

    /// Whether new commands are refused. A refused command is certainly not executed.
    @inline(__always) var isRefusingCommands: Bool {
        if disk.isStuck || isDiverged || shardFault != nil { return true }
        // `leaderlessSince` is cleared only at the end of the turn in which a leader became known.
        guard let since = leaderlessSince, leader == nil else { return false }
        return context.now.instant - since > context.options.noLeaderGrace
    }

    /// The error for a refused command.
    var refusal: String {
        if let shardFaultText { return ErrorText.shardOutOfService(shardFaultText) }
        if isDiverged {
            return ErrorText.diverged
        }
        if raft.isResyncing {
            return ErrorText.resyncing
        }
        if disk.isStuck {
            return ErrorText.ownDiskFull
        }
        return isBelowFloor && raft.leader != nil ? ErrorText.belowFloor : ErrorText.noLeader
    }

    func trackLeader() {
        if leader != nil {
            leaderlessSince = nil
            roundsWithLeader &+= 1
        } else if leaderlessSince == nil {
            leaderlessSince = context.now.instant
        }
    }

    var leak: String? {
        let cacheBytesMax: Int = raft.role == .leader ? raft.options.cacheBytesMax : raft.options.spareCacheBytesMax
        return raft.log.cachedBytes > cacheBytesMax ? "more entries in memory than its limit" : nil
    }

    // MARK: the applied state

    // Most components need only these values. `machine` is for those that execute commands, or that read or write its files.
    var appliedIndex: LogIndex { machine.appliedIndex }
    var clusterVersion: ClusterVersion { machine.clusterVersion }
    /// The version by which this node answers its clients.
    var servedVersion: ClusterVersion { max(followedVersion, .floor) }
    var time: WallTime { machine.time }
    var changes: UInt64 { machine.changes }
    var isSuspended: Bool { machine.isSuspended }
    /// Whether too many entries wait in memory for a script to end. A script that awaits a decision needs later entries.
    var isBacklogFull: Bool {
        machine.isSuspended && !machine.awaitsScriptDecision && raft.firstCachedIndex > machine.appliedIndex
            && raft.log.cachedBytes > max(Resync.backlogBytesMax, context.options.raft.cacheBytesMax)
    }
    var usedMemory: Int { machine.usedMemory }
    var users: Users { machine.users }
    var budget: MemoryBudget { machine.memory.budget }
    var readParameters: ReadParameters { machine.readParameters }
    var crossShard: CrossShardParameters { machine.sharding.parameters }

    /// Tells the node's `Workload` about a client's command that may have several keys.
    @inline(never)
    func noteKeys(of command: Command, _ arguments: Arguments) {
        machine.noteKeys(of: command, arguments, at: context.now.wall)
    }

    @inline(never)
    func noteMixedPipeline(reads: Int) { machine.local.workload.mixedReadCount &+= reads }

    func noteKeys(ofTransaction arguments: Arguments) { machine.noteKeys(of: nil, arguments, at: context.now.wall) }

    // MARK: the state machine

    func replaceMachine(with new: StateMachine) {
        new.clock.continueReads(of: machine.clock)
        new.local.workload = machine.local.workload
        machine = new
        generation += 1
        resync = nil
    }

    /// Applies this node's local settings to a newly loaded state machine.
    func configureNewMachine() { machine.configure(localSettings) }

    /// Turns the state machine's reports of changed keys on or off, for client-side caching.
    func reportChanges(_ isOn: Bool) {
        localSettings.reportsChanges = isOn
        machine.configure(localSettings)
    }

    /// Includes changes to consumer groups in those reports, or excludes them.
    func reportGroupChanges(_ isOn: Bool) {
        localSettings.reportsGroupChanges = isOn
        machine.configure(localSettings)
    }

    /// Turns the state machine's reports of the commands that scripts call on or off, for MONITOR.
    func reportScriptCalls(_ isOn: Bool) {
        localSettings.isMonitored = isOn
        machine.configure(localSettings)
    }

    /// Switches to the state machine's cluster version. Returns false, and makes the node exit, if this release does not support it,
    /// or if the state belongs to another shard than the node.
    @discardableResult func followClusterVersion() -> Bool {
        let own: ShardID = context.options.slots == nil ? .first : context.id.shard
        if machine.shard?.record.shard ?? .first != own && !machine.isBlank { return exitForOtherShard() }
        followTopology()
        let version: ClusterVersion = machine.clusterVersion
        if version == followedVersion { return true }
        followedVersion = version
        table = context.options.commands.at(servedVersion)
        if isBelowFloor { return true }
        let release: Release = context.options.release
        if version <= release.newest {
            context.log(.notice, "the cluster has version \(version)")
            if let held = release.heldVersion, held < version {
                let advice: String = version < release.newest ? "set it to \(version) for a way back" : "you can remove it"
                context.log(.notice, "--hold-version \(held) has no effect at this version; \(advice)")
            } else if release.heldVersion == release.newest, version < release.newest {
                context.log(
                    .warning,
                    "--hold-version \(release.newest) does not hold this upgrade; to keep a way back, restart with "
                        + "--hold-version \(version) before you upgrade the last node")
            }
            return true
        }
        context.log(
            .error,
            "the cluster has version \(version), but release \(release.name) only supports versions up to "
                + "\(release.newest): exiting; start the newer release again. No data is lost")
        isOutdated = true
        context.effects.exit = 1
        return false
    }

    /// Nil once the node must exit, because the state may be another shard's and the turn still runs to its end.
    var shardState: ShardState? { isOutdated ? nil : machine.shard }

    /// Call after applying an entry.
    @inline(__always) func followTopology() { context.topology.follow(machine, generation: generation) }

    private func exitForOtherShard() -> Bool {
        let advice: String = machine.shard.map { "with --shards \($0.record.slots.shardCount)" } ?? "without --shards"
        let owner: String = machine.shard.map { "shard \($0.record.shard)" } ?? "an unsharded cluster"
        context.log(.error, "this node's data belongs to \(owner): exiting; start it \(advice). No data is lost")
        isOutdated = true
        context.effects.exit = 1
        return false
    }

    // MARK: resyncing (`StateInstaller`)

    /// Takes the state machine out of service until `replaceMachine`.
    func beginResync() { resync = Resync() }
    func noteDivergence(_ reason: String) { resync?.markDiverged(reason) }
    func freeKeysForResync() { resync?.freeKeys(of: machine) }
    /// Whether to ask the leader for a state file now.
    func takeDueResyncRequest() -> Bool { resync?.takeDueRequest(now: context.now.instant) ?? false }

    // MARK: Raft's inputs

    func tickIfDue() {
        if activeDeadline <= context.now.instant { raft.tick(now: context.now, random: context.random.next()) }
    }

    func receive(_ message: Message) {
        context.readEvents?.note(received: message)
        raft.receive(message, now: context.now, random: context.random.next())
    }

    /// Treats other evidence that the leader is alive as a heartbeat that commits nothing.
    func receiveHeartbeat(from leader: NodeID) {
        receive(Message(from: leader, to: context.id, term: raft.term, body: .heartbeat(.init(commitIndex: .zero, readRound: 0))))
    }

    func linkChanged(to peer: NodeID, isConnected: Bool) {
        raft.peerReset(peer, isConnected: isConnected, now: context.now, random: context.random.next())
    }

    func drain(into effects: inout RaftEffects) {
        raft.drain(into: &effects)
        context.readEvents?.note(drained: effects)
        if effects.statusChanged && effects.becameLeader { leadsSince = context.now.instant }
    }

    func noteLinked(_ peer: NodeID) { raft.noteLinked(peer) }
    func noteRoundTrip(_ sample: Nanoseconds, to peer: NodeID) { raft.noteRoundTrip(sample, to: peer) }
    func settleRoundTrips() { raft.settleRoundTrips(now: context.now) }
    func noteBusy(_ peer: NodeID) { raft.noteBusy(peer, now: context.now) }
    func propose(byteCount: Int, _ build: () -> Payload) -> ProposeOutcome {
        if isBacklogFull && raft.role == .leader { return .overloaded }
        return raft.propose(byteCount: byteCount, now: context.now, build)
    }
    func requestRead(id: UInt64, acceptsLease: Bool) {
        context.readEvents?.note(.requested(id: id, acceptsLease: acceptsLease))
        raft.requestRead(id: id, acceptsLease: acceptsLease, now: context.now)
    }
    func setLeaseMilliseconds(_ milliseconds: Int) { raft.setLeaseDuration(.milliseconds(UInt64(milliseconds))) }
    func settleLeases() { raft.settleLeases(now: context.now) }
    func persisted(_ sequence: UInt64) { raft.persisted(sequence, now: context.now) }
    func applied(through index: LogIndex) { raft.applied(through: index) }
    func announceCommit(to peer: NodeID) { raft.announceCommit(to: peer) }

    /// Without a target, one of `unwillingLeaders` is chosen only if no other voter can take over.
    func transferLeadership(to peer: NodeID?) -> TransferOutcome {
        if peer == nil && !unwillingLeaders.isEmpty {
            let others: [PeerStatus] = raft.peers.filter { !unwillingLeaders.contains($0.peer) }
            for other in others.ordered(by: { ($1.matchIndex, $0.peer) < ($0.matchIndex, $1.peer) }) {
                if case .started(let target) = raft.transferLeadership(to: other.peer, now: context.now) {
                    return .started(target)
                }
            }
        }
        return raft.transferLeadership(to: peer, now: context.now)
    }

    func installFailed(index: LogIndex) { raft.installFailed(index: index) }

    func changeMembers(_ change: MembershipChange, addresses: [NodeID: String]) -> Raft.ChangeOutcome {
        raft.changeMembers(change, known: addresses, now: context.now)
    }

    /// Passes Raft the entries that were read from disk for a lagging peer. `entries` is empty if the read failed.
    func loaded(_ entries: [Entry], for peer: NodeID) {
        if entries.isEmpty { raft.loadFailed(for: peer) } else { raft.loaded(for: peer, entries: entries, now: context.now) }
    }

    /// Drops a prefix of the log, in memory and on disk.
    func compact(through index: LogIndex, term: Term) {
        raft.compact(through: index)
        disk.log.compact(group: id, through: index, term: term)
    }

    /// Moves the log's base to a state file of another node.
    func installed(_ file: StateFile, configuration: Configuration?) {
        switch raft.installed(index: file.index, term: file.term, configuration: configuration, now: context.now) {
        case .notNeeded:
            // The log already has the file's entries, but the old state machine is gone, so the file's state is used.
            raft.applied(through: file.index)
            compact(through: file.index, term: file.term)
        case .kept: disk.log.compact(group: id, through: file.index, term: file.term)
        case .restarted: disk.log.restart(group: id, after: file.index, term: file.term)
        }
    }

    // MARK: Raft's inputs after a start (`RejoinGuard`)

    func skipTerms(_ count: UInt64) { raft.termsToSkip = count }
    func noteDataLoss(vote: (candidate: NodeID, term: Term)?) { raft.noteDataLoss(vote: vote, now: context.now) }
    func assumeForgottenPromise() { raft.assumeForgottenPromise(now: context.now) }
    func endResync() { raft.endResync(now: context.now) }
    func endWithholding() { raft.endWithholding() }
    func restartElectionTimer(at start: Instant) { raft.restartElectionTimer(at: start) }

    func withhold(votesUntil: Instant, acknowledgementsUntil: Instant) {
        raft.withhold(votesUntil: votesUntil, acknowledgementsUntil: acknowledgementsUntil)
    }
}
