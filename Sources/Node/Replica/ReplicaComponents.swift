import Base
import Consensus

/// Raft, the state machine, and the ways into them: proposals, read indexes, the disk and the links. It knows no client.
struct ReplicaComponents {
    let disk: Disk
    let transport: PeerTransport
    let replica: Replica
    let digests: DigestCheck
    let budget: BackgroundBudget
    let accountLimit: AccountLimit
    let archive: SnapshotArchive
    let entries: EntryBuilder
    let proposer: Proposer
    let expiry: ExpiryPacer
    let busyKeepalive: BusyKeepalive
    let time: ClusterTime
    let rejoin: RejoinGuard
    let placement: LeaderPlacement
    let spreader: LeaderSpreader
    let scripts: ScriptSupervisor
    let readIndex: ReadIndexQueue
    let upgrader: ClusterUpgrader
    let shardLinks: ShardLinks
    let absentNodes: AbsentNodeTracker
    let membership: Membership
    let store: StateFileStore
    let space: DiskSpace
    let diskWatch: DiskWatch
    let misses: MissedKeys

    init(_ context: NodeContext, _ recovered: RecoveredNode) {
        let options: NodeOptions = context.options
        let consensus = Raft(
            options: options.raft,
            configuration: recovered.states.configuration ?? Configuration(voters: options.members.map(\.id)),
            recovered: recovered.raftState, now: context.now, random: context.random.next())
        disk = Disk(context, log: recovered.log)
        transport = PeerTransport(context)
        replica = Replica(context, disk, raft: consensus, machine: recovered.machine)
        digests = DigestCheck(id: context.id, interval: options.digestCheckInterval, now: context.now.instant)
        budget = BackgroundBudget(context)
        accountLimit = AccountLimit(context, replica)
        archive = SnapshotArchive()
        entries = EntryBuilder(context, transport, replica)
        proposer = Proposer(context, transport, replica, entries)
        expiry = ExpiryPacer(context, replica, entries, proposer, budget)
        time = ClusterTime(context, transport, replica, entries)
        rejoin = RejoinGuard(context, disk, transport, replica, recovered: recovered.raftState)
        shardLinks = ShardLinks(context, replica)
        busyKeepalive = BusyKeepalive(context, transport, replica, otherShards: shardLinks)
        placement = LeaderPlacement(context, transport, replica, shardLinks)
        scripts = ScriptSupervisor(context, replica, proposer, busyKeepalive)
        readIndex = ReadIndexQueue(context, disk, replica, proposer, scripts, busyKeepalive)
        upgrader = ClusterUpgrader(context, transport, replica, proposer, otherShards: shardLinks)
        absentNodes = AbsentNodeTracker(context, transport, replica, proposer, readIndex, guests: shardLinks)
        membership = Membership(context, disk, transport, replica, absentNodes)
        store = StateFileStore(context, disk, replica, proposer)
        space = DiskSpace(context, disk, transport, replica, store, archive, otherShards: shardLinks)
        diskWatch = DiskWatch(context, disk, space)
        spreader = LeaderSpreader(context, transport, replica, shardLinks, placement, diskWatch)
        misses = MissedKeys(context: context, replica: replica, proposer: proposer)
    }
}
