import Base
import Database
import RESP

/// The node's state for one client connection: its buffers, its unanswered requests and its settings.
final class ClientConnection {
    let id: ConnectionID
    let address: String
    let localAddress: String
    let openedAt: Instant
    /// Unsent replies. The driver consumes from this buffer.
    let output: ByteBuffer = ByteBuffer(capacity: 512)
    /// Input that could not be parsed or dispatched yet.
    let input: ByteBuffer = ByteBuffer(capacity: 16)
    var parser: RequestParser
    /// How long `input` must be before its incomplete command can be parsed further.
    private var neededInputBytes: Int = 0
    var bytesIn: UInt64 = 0

    let requests: RequestQueue = RequestQueue()
    var recentReply: RecentReplySize = RecentReplySize()

    // MARK: settings

    var listener: ClientListener = .ordinary
    var mode: ConnectionMode = ConnectionMode()
    var version: RESPVersion = .two
    /// The selected database, 0 ... 15.
    var database: Int = 0
    var name: [UInt8] = []
    var libraryName: [UInt8] = []
    var libraryVersion: [UInt8] = []
    var replyMode: ReplyMode = ReplyMode()
    var readMode: ReadMode = ReadMode()
    var isNoEvict: Bool = false
    var isNoTouch: Bool = false
    /// Whether it has sent CLIENT CAPA redirect. As in Valkey, RESET keeps that.
    var acceptsRedirects: Bool = false
    var isMonitor: Bool = false

    // MARK: each feature's state, which is declared beside the component that owns it

    var flow: FlowState = FlowState()
    var activity: CommandActivity
    var idleTimer: IdleTimer = IdleTimer()
    var waitMark: WaitMark?
    /// Equals `activity.lastCommandAt` while its last command is a large one (`LargeCommands`).
    var largeCommandAt: Instant?
    var login: Login = Login()
    var reads: HeldReads = HeldReads()
    var polls: ConnectionPolls = ConnectionPolls()
    var runs: RunState = RunState()
    var deliveries: UnconfirmedDeliveries = UnconfirmedDeliveries()
    var subscriber: SubscriberState = SubscriberState()
    /// Its output waits until the shards have this version of the node's counts (`SubscriberCountSender`).
    var heldForVersion: UInt64?
    var sentinelSubscriptions: SentinelSubscriptions = SentinelSubscriptions()
    var rdbRequest: RDBDownloads.Request = []
    /// The proposal that must be applied before its PUBSUB command is answered (`ClusterPort`).
    var awaitedProposal: UInt64?
    /// The commands queued since MULTI.
    var transaction: QueuedTransaction?
    /// Changes the reply of its only request, which begins at the given offset in the output (`DeferredCommands`).
    var amendReply: ((ClientConnection, Int) -> Void)?
    /// CLIENT TRACKING is on (`KeyTracker`).
    var tracking: ClientTracking?
    /// Its state in other shards; nil until it has any.
    var routing: ConnectionRouting?

    /// This node's shard holds state for it (a blocked command, watched keys, subscriptions), and must be told when it closes.
    var hasReplicatedState: Bool = false
    /// A WATCH is in effect.
    var isWatching: Bool = false
    var watchPlace: WatchPlace = .log
    /// It has sent a command that can subscribe it to channels.
    var maySubscribe: Bool = false

    init(id: ConnectionID, address: String, localAddress: String, openedAt: Instant, parser: RequestParser) {
        self.id = id
        self.address = address
        self.localAddress = localAddress
        self.openedAt = openedAt
        self.parser = parser
        activity = CommandActivity(since: openedAt)
    }

    /// Whether every command dispatched so far is answered.
    @inline(__always) var isIdle: Bool { requests.isEmpty }
    @inline(__always) var isClosing: Bool { flow.isClosing }
    /// Whether a shard has stored its blocking command.
    var isBlocked: Bool { requests.wait == .data }
    /// Whether it has a request that a shard will execute without any action by a client. A poll may turn out to be one.
    var awaitsExecution: Bool { !isClosing && (requests.awaitsExecution || hasPolls) }

    /// The bytes that stay in memory until the client reads or sends more.
    var heldBytes: Int { input.count + output.count + (transaction?.bytes.count ?? 0) + (reads.postponed?.bytes.count ?? 0) }

    /// It may have missed a reply or a push, so it must get no further reply (`ClientTable.closeForUnknownOutcome`).
    var hasOutputGap: Bool { isClosing && replyMode.isOff }

    /// The writer for the next reply.
    var writer: ReplyWriter { ReplyWriter(output.end, version: version, discards: replyMode.discards) }

    /// The writer for output that is no reply, and so is not skipped.
    var unskippedWriter: ReplyWriter { ReplyWriter(output.end, version: version, discards: replyMode.isOff) }

    /// Whether a command's reply is written. Those of SUBSCRIBE and its like are messages, which CLIENT REPLY does not turn off.
    @inline(__always)
    func getsReply(to command: Command) -> Bool { !replyMode.discards || command.changesSubscriptions && !isClosing }

    /// The header of the log item for its next command.
    @inline(__always)
    func item(_ kind: CommandBatch.ItemKind) -> CommandBatch.Item {
        CommandBatch.Item(
            kind: kind, database: database, connection: id.rawValue, version: version, user: login.user, tracksAccess: !isNoTouch)
    }

    /// Whether none of its modes and no unanswered request affects how its next command is taken (`ShortPath`).
    @inline(__always) var isPlain: Bool { !login.needsAccessCheck && hasPlainModes }

    /// The same apart from its login.
    @inline(__always) var hasPlainModes: Bool {
        transaction == nil && tracking == nil && !maySubscribe && !flow.isSlowReader
            && !requests.isHeld && !replyMode.skipsCurrent && !flow.isAbandoned
    }

    /// Returns false if the next command must wait, because its meaning or its place among the replies depends on an unanswered one.
    ///
    /// - Parameter passesHold: called only if the queue is held.
    @inline(__always)
    func prepareForNextCommand(passesHold: @autoclosure () -> Bool = false) -> Bool {
        if !requests.admitsNext() && !passesHold() { return false }
        if replyMode.skipsCurrent { requests.hold() }
        if let tracking, transaction == nil, tracking.caching == .present {
            tracking.endCaching(nextPosition: requests.nextPosition)
        }
        return true
    }

    /// Call for a refused command, which still consumes a preceding CLIENT CACHING NO. CACHING YES stays in effect, because
    /// tracking an extra key is harmless.
    func noteUnexecutedCommand() {
        if let tracking, tracking.options.contains(.optOut), transaction == nil {
            tracking.endCaching(nextPosition: requests.nextPosition)
        }
    }

    /// Notes how many bytes an incomplete command needs at least. Reserves a bounded amount, so that `input` need not grow.
    func expectInput(_ bytes: Int) {
        neededInputBytes = bytes
        if input.isEmpty { _ = input.reserve(min(bytes, 64 << 10)) }
    }

    /// Grows `input` towards the size of its incomplete command in few steps, because each step copies what has arrived. The
    /// announced size alone earns no memory: a step is in proportion to the bytes received.
    @inline(never)
    func growInput(adding bytes: Int, account: MemoryAccount) {
        let received: Int = input.count + bytes
        if received <= input.capacity || account.isTight { return }
        let wanted: Int = min(neededInputBytes, 16 * received, account.shareBytes / 8)
        if wanted > received { _ = input.reserve(wanted - input.count) }
    }

    /// How many of `bytes` the incomplete command in `input` needs, if much more follows. The dispatcher takes them first, so
    /// that it can parse the rest in place instead of copying it to `input`.
    @inline(__always)
    func bytesToComplete(from bytes: ByteView) -> Int? {
        if bytes.count <= 4096 || input.isEmpty || flow.isStalled { return nil }
        let missing: Int = neededInputBytes - input.count
        return missing > 0 && missing < bytes.count - 4096 ? missing : nil
    }

    /// The connection that gets its invalidations, as CLIENT GETREDIR shows it: 0 for itself, -1 without tracking.
    var trackingRedirection: Int64 { tracking.map { Int64($0.redirection) } ?? -1 }
}
