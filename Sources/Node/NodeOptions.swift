import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// Everything a node is told at its start. Nothing here changes in a run.
package struct NodeOptions: Sendable {
    package var id: NodeID
    package var clusterID: ClusterID
    /// All members with the address of their peer port, this node included, in order of id.
    package var members: [Member]
    package var raft: RaftOptions
    package var log: LogOptions
    package var limits = NodeLimits()
    package var access = AccessOptions()
    package var stateFiles = StateFileOptions()
    package var server = ServerInformation()
    /// What this build is; only tests say something else.
    package var release: Release
    /// The commands of all versions.
    package let commands: CommandTable
    /// How long to wait before dialling a peer again; doubles up to the maximum while it fails.
    package var dialRetryMin = Nanoseconds.milliseconds(20)
    package var dialRetryMax = Nanoseconds.milliseconds(500)
    /// A command that arrives while no leader has been known for this long is refused (it is definitely not executed).
    package var noLeaderGrace = Nanoseconds.milliseconds(5_000)
    /// A node that has had no link with the leader for this long is passed over when clients that wait for data are served. Long enough to
    /// dial again.
    package var absentAfter = Nanoseconds.milliseconds(200)
    /// After this long, what it may have handed to its clients without saying so goes back. Longer than a living node stands still.
    package var goneAfter = Nanoseconds.milliseconds(30_000)
    /// Without a link with another node for this long, also the one of the two dials that is dialled else (`PeerTransport`).
    package var reverseDialTimeout = Nanoseconds.milliseconds(5_000)
    /// How often the leader has the replicas compare their digests (`DigestCheck`); nil for never.
    package var digestCheckInterval: Nanoseconds? = .milliseconds(600_000)
    /// Where files were set aside that the node could not start from. Without a log it is then no new node, and begins no new cluster.
    package var damagedFiles: String?
    /// Wall clocks that differ by no more than this agree (`ClusterClock`).
    package var clockTolerance = Nanoseconds.milliseconds(100)
    /// How long clients may use what they keep (CLIENT TRACKING) while no leader is known, and so no changes.
    package var cachesWithoutLeader = Nanoseconds.milliseconds(1_000)
    /// Instructions that scripts go on for in one turn. No result depends on it.
    package var scriptSlice = defaultScriptSlice
    package static let defaultScriptSlice = 1_000_000
    /// The driver's clock, the one thing that a node asks for within a turn: commands that a script calls may take longer than they count,
    /// so its slice also ends after `scriptTime`. Nil in simulations.
    package var scriptClock: (@Sendable () -> Instant)?
    static let scriptTime = Nanoseconds.milliseconds(20)
    /// Instructions after which a script in the log waits for an order (`ScriptOrders`). The same on all nodes of a cluster, in all its life.
    package var scriptQuota = defaultScriptQuota
    package static let defaultScriptQuota = 5_000_000
    /// Of distributed snapshots; the node fills itself and its run in.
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

    /// - Parameter release: by default this build, worked out from `commands`.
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
}

/// Limits at a node's doors (docs/design.md, 4.10). Bytes unless named otherwise.
package struct NodeLimits: Sendable {
    package var clientsMax = 10_000
    /// Unsent replies of one client; above it none of its commands is taken until it has read. Who watches (MONITOR) is closed.
    package var clientOutputBytesMax = 256 << 20
    /// Replies that may wait for a client before it counts as behind, and reads and the like wait for it (`ClientTable`).
    package var clientAheadBytesMax = 1 << 20
    /// Input that may wait for earlier commands before a client is not read from for a while (`ClientTable.regulateReading`).
    package var clientWaitingBytesMax = 1 << 20
    /// Unparsed input of one client that only itself can shorten (`ClientTable.regulateReading`); above it the client is closed.
    package var clientInputBytesMax = 1 << 30
    /// Unsent frames of one peer link; above it the link is closed and opened again.
    package var peerOutputBytesMax = 1 << 30
    /// One command with all its arguments: the largest argument and some more.
    package var commandBytesMax = 576 << 20
    /// Commands between MULTI and EXEC, of all clients of the node.
    package var queuedBytesMax = 1 << 30
    /// A command that has more bytes of arguments than this goes through the log in pieces.
    package var unfragmentedBytesMax = 1 << 20
    /// Bytes of a piece. Other clients' commands wait for the disks to write one or two.
    package var pieceBytesMax = 256 << 10
    /// Bytes that are on their way when no further piece is added.
    package var pieceWindowBytes = 512 << 10
    /// Commands of one client that are on their way through the log; above it the client has to wait.
    package var clientProposalsMax = 10_000
    /// Bytes of all commands of this node that are on their way through the log; above it clients have to wait.
    package var proposalBytesMax = 64 << 20
    /// Bytes of them that are with the leader and not yet applied; above it the rest waits here.
    package var proposalWindowBytes = 16 << 20
    /// A batch is closed when it reaches this size within a turn; so a batch is at most this and one command.
    package var batchBytesMax = 1 << 20
    /// Batches are put together into one log entry while it stays below this.
    package var entryBytesMax = 4 << 20
    /// Bytes of the keys that are remembered for clients that keep them (CLIENT TRACKING); above it the oldest are invalidated.
    package var trackedKeyBytesMax = 256 << 20
    /// Prefixes that all clients of this node are told of (CLIENT TRACKING with BCAST).
    package var trackedPrefixesMax = 10_000
    package init() {}
}

/// What `INFO` tells of the process and the machine. The driver fills it in; the simulator leaves it.
package struct ServerInformation: Sendable {
    package var processID: Int32 = 0
    package var clientPort: UInt16 = 0
    package var clientAddress = ""
    package var executable = ""
    /// Empty without a configuration file.
    package var configurationPath = ""
    package var operatingSystem = "Linux"
    package var architecture = "64"
    package init() {}
}
