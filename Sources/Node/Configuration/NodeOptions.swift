import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// A node's start-up settings. They do not change while the node runs.
package struct NodeOptions: Sendable {
    package var id: NodeID
    package var clusterID: ClusterID
    /// All members with the address of their peer port, this node included, in order of id.
    package var members: [Member]
    /// The other nodes in `--peers`, which joined after this node's first start. They provide only addresses.
    package var laterMembers: [Member] = []
    /// The shards of a new cluster; nil if it starts unsharded. If it is set, `id` names this node's shard, and `members` are the
    /// members of that shard. Once the cluster has a log, `Topology` follows that.
    package var slots: SlotMap?
    /// A blank shard does not take its part of `slots`, but waits to be added to a running cluster.
    package var isNewShard: Bool = false
    package var moveStep: MoveBudget = MoveBudget()
    /// The nodes of the other shards. They provide addresses, and the members of a shard that has not reported its own yet.
    package var otherShards: [Member] = []
    package var raft: RaftOptions
    package var log: LogOptions
    package var limits = NodeLimits()
    package var access = AccessOptions()
    /// The first values of node parameters (`NodeParameter`), and the values of read-only ones such as `dir`. They must be valid.
    package var parameters: [(name: String, value: String)] = []
    package var stateFiles = StateFileOptions()
    package var server = ServerInformation()
    package var leaders: LeaderOptions = LeaderOptions()
    /// This build's release. Only tests override it.
    package var release: Release
    /// The commands of all cluster versions.
    package let commands: CommandTable
    /// The delay before redialling a peer. It doubles after each failure, up to the maximum.
    package var dialRetryMin = Nanoseconds.milliseconds(20)
    package var dialRetryMax = Nanoseconds.milliseconds(500)
    /// The least time before a new unsharded cluster elects a leader. Above `dialRetryMax`, every running shard dials it first.
    package var firstElectionDelay: Nanoseconds = Nanoseconds(0)
    /// A command that arrives while no leader has been known for this long is refused (it is definitely not executed).
    package var noLeaderGrace = Nanoseconds.milliseconds(5_000)
    /// If a node has had no link to the leader for this long, its blocked clients are skipped when data arrives. This leaves time
    /// to redial.
    package var absenceTimeout = Nanoseconds.milliseconds(200)
    /// After this long without a link, popped elements whose delivery the node has not confirmed are requeued. This is longer
    /// than any expected pause of a live node.
    package var deliveryRequeueTimeout = Nanoseconds.milliseconds(30_000)
    /// Normally only one node of a pair dials. After this long without a link, the other one dials too (`PeerTransport`).
    package var reverseDialTimeout = Nanoseconds.milliseconds(5_000)
    /// How often the leader makes the replicas compare their digests (`DigestCheck`); nil for never.
    package var digestCheckInterval: Nanoseconds? = .milliseconds(600_000)
    /// Where damaged files were moved, if the node could not start from them. Such a node is not new even without a log, so it
    /// must not start a new cluster.
    package var damagedFiles: String?
    /// The largest difference at which two wall clocks are considered to agree (`ClusterClock`).
    package var clockTolerance = Nanoseconds.milliseconds(100)
    /// How long client-side caches (CLIENT TRACKING) stay valid while no leader is known. The node receives no changes during
    /// that time.
    package var cachesWithoutLeader = Nanoseconds.milliseconds(1_000)
    /// The number of script instructions to run per turn. No result depends on it.
    package var scriptSlice = defaultScriptSlice
    package static let defaultScriptSlice = 1_000_000
    /// The driver's clock, and the only thing that a node queries within a turn. Commands called by a script may take longer than
    /// their instruction count suggests, so a slice also ends after `scriptTime`. It also measures commands, background
    /// work and the cost of a replay. Nil in simulations.
    package var scriptClock: (@Sendable () -> Instant)?
    static let scriptTime = Nanoseconds.milliseconds(20)
    /// The instruction quota after which a logged script waits for a decision to continue or stop (`ScriptQuota`). It must be the
    /// same on all nodes for the cluster's whole life.
    package var scriptQuota = defaultScriptQuota
    package static let defaultScriptQuota = 5_000_000
    /// Options for distributed snapshots. The node fills in its own id and incarnation.
    package var snapshots: SnapshotOptions

    package struct Member: Sendable, Equatable {
        package var id: NodeID
        /// host:port of the peer port.
        package var address: String
        package init(id: NodeID, address: String) {
            self.id = id
            self.address = address
        }
    }

    /// - Parameter release: defaults to this build's release, computed from `commands`.
    package init(id: NodeID, clusterID: ClusterID, members: [Member], commands: CommandTable, release: Release? = nil) {
        self.commands = commands
        self.release = release ?? Release(commands: commands)
        self.id = id
        self.clusterID = clusterID
        self.members = members.ordered { $0.id < $1.id }
        raft = RaftOptions(id: id)
        log = LogOptions()
        snapshots = SnapshotOptions(node: id, incarnation: Incarnation(1))
    }

    /// The peer address of a node that this node was started with; empty if there is none.
    func peerAddress(of node: NodeID) -> String { (members + laterMembers).first { $0.id == node }?.address ?? "" }
}

/// Bounds on a node's queues and buffers (docs/design.md, 4.10). In bytes unless the name says otherwise.
package struct NodeLimits: Sendable {
    package var clientsMax = 10_000
    /// Unsent replies of one client. Above this, its commands wait until it has read; a MONITOR client is closed.
    package var clientOutputBytesMax = 256 << 20
    /// Unsent replies above which a client counts as a slow reader, and its reads and similar commands wait (`ClientTable`).
    package var clientAheadBytesMax = 1 << 20
    /// Input that may wait for earlier commands before the node pauses reading from the client (`ClientTable.regulateReading`).
    package var clientWaitingBytesMax = 1 << 20
    /// Unparsed input of a client that can't be paused (`ClientTable.regulateReading`). Above this, the client is closed.
    package var clientInputBytesMax = 1 << 30
    /// Unsent frames of one peer link; above it the link is closed and opened again.
    package var peerOutputBytesMax = 1 << 30
    /// One command with all its arguments. It is somewhat more than the largest allowed argument.
    package var commandBytesMax = 576 << 20
    /// Commands queued between MULTI and EXEC, summed over all clients of the node.
    package var queuedBytesMax = 1 << 30
    /// A command with more argument bytes than this goes through the log in fragments (`LargeCommands`).
    package var unfragmentedBytesMax = 1 << 20
    /// The size of a fragment while other clients are active. Their commands wait for the disks to write one or two fragments.
    package var fragmentBytesMax = 256 << 10
    /// No further fragment is proposed while this many bytes are in flight.
    package var fragmentWindowBytes = 512 << 10
    /// The number of one client's proposals in flight. Above this, the client waits.
    package var clientProposalsMax = 10_000
    /// After a turn that has sent messages to this many connections, further messages may wait (`MessageBatches`).
    package var batchedSubscribersMin: Int = 32
    /// How long they may wait for each of those connections. It is about half of what a send takes.
    package var pausePerSubscriber: Nanoseconds = .microseconds(4)
    /// Pipelined writes become one transaction if they change shards this often. Each change would cost a log round, and a
    /// transaction that meets a lock wastes four.
    package var writeRunChangesMin: Int = 32
    /// While this many writes across shards are in flight, further ones wait and are sent together (`WriteGroups`).
    package var ungroupedWritesMax: Int = 8
    /// Those writes are sent when they reach this size, counting each argument with `MemoryBudget.overheadBytes`.
    package var groupBytesMax: Int = 512 << 10
    /// A frame and its read index cost a shard more than a dozen reads. So after a turn that has sent this many rounds of reads, new
    /// ones wait until those are answered, and then travel together (`ReadRounds`). A few clients never wait.
    package var busyTurnRoundsMin: Int = 4
    /// How often a read across shards waits for a locked key before it takes locks itself (`LockedReads`).
    package var lockWaitsMax: Int = 3
    /// The origin can't estimate the size of replies, so a shard answers the reads of a pipeline up to this size at a time.
    package var readRunReplyBytesMax: Int = 256 << 10
    /// A guest's reads wait while this much is unsent. Otherwise a pipeline of large reads would fill memory and delay heartbeats.
    package var guestReadWindowBytes: Int = 4 << 20
    /// The frames that carry a guest's reads, and its feed.
    package var readFrameBytesMax: Int = 1 << 20
    package var feedFrameBytesMax: Int = 4 << 20
    /// A guest confirms its feed at once when it has processed this much, and otherwise after a delay.
    package var unconfirmedFeedBytesMax: Int = 64 << 10
    /// How many commands with possibly large replies a connection forwards before the first is answered (`ForwardingWindow`).
    package var forwardingWindowMin: Int = 16
    /// Work that remains after this many rounds of a turn waits for the next turn, so that the sockets are served in between.
    package var proposalRoundsMax: Int = 4
    /// Below this advantage of another shard, the first key's shard stays the home of a transaction (`HomeChooser`).
    package var homeMarginBytes: UInt64 = 4 << 10
    /// All of this node's proposals that are not yet applied. Above this, clients wait.
    package var proposalBytesMax = 64 << 20
    /// Proposals that were sent to the leader and are not yet applied. Above this, the rest stays queued on this node.
    package var proposalWindowBytes = 16 << 20
    /// A batch is sealed when it reaches this size within a turn, so it exceeds this by at most one command.
    package var batchBytesMax = 1 << 20
    /// Batches are combined into one log entry while it stays below this.
    package var entryBytesMax = 4 << 20
    /// From this size on, the log and the links use an entry's payload in place. They copy smaller ones.
    package var sharedPayloadBytesMin: Int = 8 << 10
    /// The `MemoryAccount` of a state that replays the log, at start-up or in a check.
    package var replayBufferBytesMax: Int = MemoryAccount.unlimited
    /// Replies and messages that nodes of other shards have not confirmed (`GuestFeeds`). Above this, the oldest are dropped unless
    /// the node's `MemoryAccount` has room for them.
    package var feedBytesMax: Int = GuestFeeds.defaultBytesMax
    /// The keys tracked for client-side caching (CLIENT TRACKING). Above this, the oldest are invalidated.
    package var trackedKeyBytesMax = 256 << 20
    /// The number of CLIENT TRACKING BCAST prefixes, over all clients of this node.
    package var trackedPrefixesMax = 10_000
    package init() {}
}

/// Facts about the process and the machine for `INFO`. The driver fills them in; the simulator keeps the defaults.
package struct ServerInformation: Sendable {
    package var processID: Int32 = 0
    package var clientPort: UInt16 = 0
    package var clientAddress = ""
    package var listeners: ListenerAddresses = ListenerAddresses()
    /// The bound addresses of `--plain-listen`.
    package var plainAddresses: [ClientAddress] = []
    /// The ordinary port refuses SENTINEL and CLUSTER.
    package var isStandaloneOnly: Bool = false
    /// How many client connections the driver accepts above `maxclients` (`ClientReserve`).
    package var reservedClients: Int = 0
    package var executable = ""
    /// Empty without a configuration file.
    package var configurationPath = ""
    package var operatingSystem = "Linux"
    package var architecture = "64"
    package init() {}

    /// The address of `--listen`.
    var ordinaryAddress: ClientAddress { ClientAddress(host: clientAddress, port: clientPort) }
}
