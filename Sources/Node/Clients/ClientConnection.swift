import Base
import Database
import RESP

/// The node's state for one client connection: its buffers, its unanswered commands and its settings.
///
/// Replies are sent in command order. To ensure this, `Dispatcher` takes a command from the input only if its reply is certain to
/// come after all earlier ones. Otherwise the connection is *stalled* and its input waits.
final class ClientConnection {
    /// Why the reply to a node-local command is deferred.
    enum Waiting: Equatable {
        /// DEBUG SLEEP.
        case time(Instant)
        /// CLIENT PAUSE (`PauseBarrier`).
        case commandsInFlight
        /// DEBUG RELOAD.
        case selfCheck
        /// SCRIPT KILL of a script in the log.
        case scriptEnd
        /// SAVE.
        case stateFile
        /// The driver reads or writes a file: KV.SNAPSHOT FETCH and LOG, ACL LOAD and SAVE. Also SYNC.
        case file
        /// WAIT and WAITAOF.
        case replicas
        /// A command for several shards (`ShardRequests`).
        case shards
        /// A blocking command for several shards has found no data (`CrossShardWaits`).
        case keys
    }

    static let largeReplyBytes: Int = 16 << 10

    let id: ConnectionID
    let address: String
    let localAddress: String
    let openedAt: Instant
    /// Unsent replies. The driver consumes from this buffer.
    let output = ByteBuffer(capacity: 512)
    /// Input that could not be parsed or dispatched yet.
    let input = ByteBuffer(capacity: 16)
    var parser: RequestParser
    var version = RESPVersion.two
    var login = Login()
    /// The selected database, 0 ... 15.
    var database = 0
    var name: [UInt8] = []
    var listener: ClientListener = .ordinary
    var mode: ConnectionMode = ConnectionMode()
    var sentinelSubscriptions: SentinelSubscriptions = SentinelSubscriptions()
    /// The proposal that must be applied before its PUBSUB command is answered (`ClusterPort`).
    var awaitedProposal: UInt64?
    var libraryName: [UInt8] = []
    var libraryVersion: [UInt8] = []
    /// Its state in other shards; nil until it has any.
    var routing: ConnectionRouting?
    /// Commands that are proposed and not yet applied, or forwarded to another shard and not yet answered.
    var proposalsInFlight = 0
    /// Reads that wait for a read index.
    var readsInFlight = 0
    /// How many proposals and reads have been answered. This is also the *position* of the next one to be answered.
    var answeredCount: UInt64 = 0
    /// The next command must wait: for earlier replies, for capacity, or for the client to read its output.
    var isStalled = false
    /// It is listed in `ClientPause.paused`.
    var isPaused: Bool = false
    /// The next command waits for the outcome of the last one, which may block, select a database or add lines for monitors.
    var awaitsOutcome = false
    /// The state machine holds state for this connection (a blocked command, watched keys, subscriptions) and must be told when
    /// it closes.
    var hasReplicatedState = false
    /// It has sent a command that can subscribe it to channels (`Subscribers`).
    var maySubscribe = false
    /// After RESET, it receives no messages until this proposal is applied; 0 for none.
    var mutedThrough: UInt64 = 0
    /// The name under which the state machine knows this subscriber, so that it can resume after reconnecting.
    var registeredName: [UInt8] = []
    /// While messages are still in its output: the sequence number up to which all its messages were sent.
    var sentThrough: UInt64?
    /// For a named subscriber: maps output offsets to message sequence numbers.
    var receipts: MessageReceipts?
    /// After an orderly close: the sequence number up to which the client has received all messages.
    var receivedThrough: UInt64?
    /// The sequence number at which it began to close. It may lack any later message.
    var openThrough: UInt64 = .max
    /// When its unsent messages began to exceed the soft output limit.
    var slowSince: Instant?
    /// It was closed with unsent messages.
    var hasLostOutput = false
    /// Its blocking command found no data and is waiting.
    var isBlocked = false
    /// Popped elements whose replies are not sent yet (`BlockedClients`), each with the output offset at which its reply ends.
    var pendingDeliveries: [(number: UInt64, end: Int, host: any DeliveryHost)] = []
    /// The element of a pending delivery exists only in its reply. This does not apply to BLMOVE: its element is in the
    /// destination list, where a reconnecting worker can find it.
    var hasUnrecoverableDelivery = false
    /// A reply that is held until it is known whether its popped element still belongs to this client.
    var claimed: (delivery: UInt64, reply: [UInt8])?
    /// Its commands wait until the client has read its replies (`ClientTable`).
    var awaitsReader = false
    /// Its unsent replies exceeded `clientAheadBytesMax`, and the output has not drained since.
    var isSlowReader = false
    /// Confirmed reads that are served once the client has read its pending output.
    var postponed: ReadQueue.Batch?
    /// The number of the last read batch that contains a script of this connection.
    var scriptBatch: UInt64 = 0
    /// The script source of its next read was already proposed to the log. This is tried only once.
    var hasOfferedScript = false
    /// How long `input` must be before its incomplete command can be parsed further.
    private var neededInputBytes: Int = 0
    /// The expected reply bytes of the commands that it has proposed since it last had to wait.
    var expectedBytes = 0
    /// The largest of its recent replies to logged commands; 0 while they are small.
    var recentReplyBytesMax = 0
    /// The commands queued since MULTI.
    var transaction: QueuedTransaction?
    /// A WATCH is in effect.
    var isWatching = false
    /// Replies that must be sent after those of commands in flight. The object is kept for reuse.
    var queuedReplies: QueuedReplies?
    /// Whether `queuedReplies` holds any.
    var hasQueuedReplies: Bool = false
    /// The next two are set by `CLIENT REPLY OFF` and `CLIENT REPLY SKIP`, which suppress all replies or the next one.
    var repliesAreOff = false
    var skipsNextReply = false
    /// `CLIENT REPLY SKIP` applies to the command that the node is answering now.
    var skipsReply = false
    /// The proposal whose reply is not written (after `CLIENT REPLY SKIP`); 0 for none.
    var skippedProposal: UInt64 = 0
    /// Set while the reply to a node-local command is deferred. No further input is dispatched until then.
    var waiting: Waiting?
    /// Whether it waits in a blocking command or in WAIT, possibly without a time limit.
    var isInBlockingCommand: Bool { isBlocked || waiting == .replicas || waiting == .keys }
    /// The command whose reply is deferred, kept for the statistics: its index in the command table, its arguments, and when it
    /// was dispatched.
    var deferredCommand: (index: Int, commandArguments: [[UInt8]], taken: Instant)?
    /// CLIENT TRACKING is on (`KeyTracker`).
    var tracking: ClientTracking?
    var rdbRequest: RDBDownloads.Request = []
    var isNoEvict = false
    var isNoTouch = false
    var readMode: ReadMode = ReadMode()
    /// It has sent MONITOR.
    var isMonitor = false
    /// The client has closed its sending side, and may be gone entirely.
    var hasInputEnded = false
    /// No more input is read, and the connection closes as soon as its output is sent.
    var isClosing = false
    /// The driver was told to close it after sending its output.
    var isLeaving = false
    /// Whether the connection is already listed in this turn's output effects, or in those that `ReplyGate` holds.
    var isListedForOutput = false
    /// The driver was told to pause reading from it (`ClientTable.regulateReading`).
    var isReadingPaused = false
    var lastCommandAt: Instant
    /// For CLIENT LIST. The command table keeps it alive.
    var lastCommand: Unmanaged<Command>?
    var bytesIn: UInt64 = 0
    /// For the `timeout` parameter: the first check that saw the connection idle, and its byte counts at that time.
    var idleMark: (since: Instant, bytesIn: UInt64, bytesOut: Int)?

    init(id: ConnectionID, address: String, localAddress: String, openedAt: Instant, parser: RequestParser) {
        self.id = id
        self.address = address
        self.localAddress = localAddress
        self.openedAt = openedAt
        self.parser = parser
        lastCommandAt = openedAt
    }

    /// Whether every command dispatched so far is answered.
    var isIdle: Bool { proposalsInFlight == 0 && readsInFlight == 0 && !hasDeferredReply }

    /// The bytes that stay in memory until the client reads or sends more.
    var heldBytes: Int { input.count + output.count + (transaction?.bytes.count ?? 0) + (postponed?.bytes.count ?? 0) }

    /// The position of the next command that is proposed or read. A proposal that only offers a script's source has no reply.
    var nextPosition: UInt64 {
        answeredCount + UInt64(readsInFlight + (hasOfferedScript ? 0 : proposalsInFlight))
    }

    /// Whether the reply to a node-local command is deferred. Later commands wait for it.
    var hasDeferredReply: Bool { if case .none = waiting { false } else { true } }

    /// It may have missed a reply or a push, so it must get no further reply (`ClientTable.closeForUnknownOutcome`).
    var hasOutputGap: Bool { isClosing && repliesAreOff }

    /// The writer for the next reply.
    var writer: ReplyWriter { ReplyWriter(output.end, version: version, discards: repliesAreOff || skipsReply) }

    /// Whether none of its modes and no unanswered command affects how its next command is taken (`ShortPath`).
    @inline(__always) var isPlain: Bool {
        !login.needsAccessCheck && transaction == nil && tracking == nil && !maySubscribe && !isSlowReader && !hasDeferredReply
            && !awaitsOutcome && !skipsReply && !skipsNextReply
    }

    /// Returns false if the next command must wait, because its meaning or its place among the replies depends on an unanswered one.
    @inline(__always)
    func prepareForNextCommand() -> Bool {
        if hasDeferredReply { return false }
        if awaitsOutcome {
            if !isIdle { return false }
            awaitsOutcome = false
        }
        if let tracking, transaction == nil, tracking.caching == .present { tracking.endCaching(nextPosition: nextPosition) }
        if skipsReply { skipsReply = false }
        return true
    }

    /// Call for a refused or skipped command, which still consumes a preceding CLIENT CACHING NO. CACHING YES stays in effect,
    /// because tracking an extra key is harmless.
    func noteUnexecutedCommand() {
        if let tracking, tracking.options.contains(.optOut), transaction == nil {
            tracking.endCaching(nextPosition: nextPosition)
        }
    }

    /// Call before writing a reply that CLIENT REPLY SKIP may apply to.
    func beginReply() {
        if !skipsNextReply { return }
        skipsNextReply = false
        skipsReply = true
    }

    /// Notes how many bytes an incomplete command needs at least. Reserves a bounded amount, so that `input` need not grow.
    func expectInput(_ bytes: Int) {
        neededInputBytes = bytes
        if input.isEmpty { _ = input.reserve(min(bytes, 64 << 10)) }
    }

    /// How many of `bytes` the incomplete command in `input` needs, if much more follows. The dispatcher takes them first, so
    /// that it can parse the rest in place instead of copying it to `input`.
    @inline(__always)
    func bytesToComplete(from bytes: ByteView) -> Int? {
        if bytes.count <= 4096 || input.isEmpty || isStalled { return nil }
        let missing: Int = neededInputBytes - input.count
        return missing > 0 && missing < bytes.count - 4096 ? missing : nil
    }

    /// Updates `recentReplyBytesMax`, which decays with each smaller reply.
    @inline(__always)
    func noteReply(bytes: Int) { ClientConnection.noteReply(bytes: bytes, in: &recentReplyBytesMax) }

    @inline(__always)
    static func noteReply(bytes: Int, in recentReplyBytesMax: inout Int) {
        if bytes < ClientConnection.largeReplyBytes && recentReplyBytesMax == 0 { return }
        recentReplyBytesMax = max(bytes, recentReplyBytesMax - recentReplyBytesMax / 8)
        if recentReplyBytesMax < ClientConnection.largeReplyBytes { recentReplyBytesMax = 0 }
    }

    /// The connection that gets its invalidations, as CLIENT GETREDIR shows it: 0 for itself, -1 without tracking.
    var trackingRedirection: Int64 { tracking.map { Int64($0.redirection) } ?? -1 }
}
