import Base
import RESP

/// A client's connection as its node sees it: what it has sent and not yet been answered, and how it wants its answers.
///
/// Replies leave in the order of the commands. The rule that keeps it (see `Dispatcher`): a command is taken from the
/// input only if its reply is certain to come after all earlier ones; otherwise the connection is *stalled* and its input
/// waits.
final class ClientConnection {
    /// Why the reply to a command that the node answers itself comes later.
    enum Waiting: Equatable {
        /// DEBUG SLEEP.
        case time(Instant)
        /// DEBUG RELOAD.
        case selfCheck
        /// SCRIPT KILL of a script in the log.
        case scriptEnd
        /// SAVE.
        case stateFile
        /// The driver reads or writes a file: KV.SNAPSHOT FETCH, ACL LOAD and SAVE.
        case file
    }

    /// What kind of server the client was told that this is. It is told the same for the whole connection: some libraries ask every server whether
    /// it is a Sentinel or part of a Cluster, and then treat it as nothing else (docs/decisions/0053-one-mode-a-connection.md).
    enum Mode: String {
        case standalone, sentinel
    }

    private static let largeReplyBytes: Int = 16 << 10

    let id: ConnectionID
    let address: String
    let localAddress: String
    let openedAt: Instant
    /// Replies on their way out. The driver consumes from it.
    let output = ByteBuffer(capacity: 512)
    /// Input that could not be parsed or taken yet.
    let input = ByteBuffer(capacity: 16)
    var parser: RequestParser
    var version = RESPVersion.two
    var login = Login()
    /// The selected database, 0 ... 15.
    var database = 0
    var name: [UInt8] = []
    /// What it was told that this server is; nil as long as it has not asked.
    var mode: Mode?
    var libraryName: [UInt8] = []
    var libraryVersion: [UInt8] = []
    /// Commands on their way through the log. Their replies are written when they are applied.
    var proposalsInFlight = 0
    /// Reads that wait for a read index.
    var readsInFlight = 0
    /// Whether the next command waits: until earlier ones are answered, there is room, or the client has read.
    var isStalled = false
    /// It is listed in `ClientPause.paused`.
    var isPaused: Bool = false
    /// What its next command means depends on the outcome of the last one: it may wait for data, or select a database.
    var awaitsOutcome = false
    /// The state machine keeps something for it (what it waits for, watches, listens to), and is told when it is closed.
    var hasReplicatedState = false
    /// It has sent a command that lets it listen to channels (`Subscribers`).
    var maySubscribe = false
    /// It is shown no messages before this proposal is applied (after RESET); 0 for none.
    var mutedThrough: UInt64 = 0
    /// The name that the state machine knows it by, so that it can come back.
    var registeredName: [UInt8] = []
    /// What was sent to it has left up to this number of `changes`, while messages still wait for it.
    var leftThrough: UInt64?
    /// Where the messages end in the output of a named subscriber.
    var receipts: MessageReceipts?
    /// After an orderly close: the sequence number up to which the client has received all messages.
    var receivedThrough: UInt64?
    /// Since when more messages wait for it than the soft limit allows.
    var slowSince: Instant?
    /// It was closed with messages waiting for it.
    var hasLostOutput = false
    /// Its command found no data, and waits for it.
    var isBlocked = false
    /// What its replies hand over that have not left yet (`BlockedClients`), each with the place in the output where its reply ends.
    var pendingDeliveries: [(number: UInt64, end: Int)] = []
    /// Something among these is nowhere but in its reply. What BLMOVE moved is in the other list, and a worker that comes back looks there.
    var hasUnrecoverableDelivery = false
    /// A reply that waits until it is known whether what it hands over is still the client's.
    var claimed: (handover: UInt64, reply: [UInt8])?
    /// It waits until the client has read its replies (`ClientTable`).
    var awaitsReader = false
    /// More replies than a client may be ahead by were waiting for it, and they have not all left since.
    var isSlowReader = false
    /// Reads that were confirmed and are served when the client has read what it has.
    var postponed: ReadQueue.Batch?
    /// The number of the last batch of reads in which it has a script.
    var scriptBatch: UInt64 = 0
    /// The source of its next read went through the log, which is tried once.
    var hasOfferedScript = false
    /// Bytes that its commands on their way through the log are expected to reply with, since it last waited.
    var expectedBytes = 0
    /// The largest of its last replies through the log; 0 while they are small.
    var usualReplyBytes = 0
    /// What it has sent since MULTI.
    var transaction: QueuedTransaction?
    /// It has sent WATCH, and nothing since that ends it.
    var isWatching = false
    /// Replies that leave behind those of commands that are on their way; kept for the next ones.
    var owedReplies: OwedReplies?
    /// Whether there are any.
    var owesReplies = false
    /// Replies of `CLIENT REPLY OFF`, or of the one command after `SKIP`, are not written.
    var repliesAreOff = false
    var skipsNextReply = false
    /// The reply of the command that its node answers now is the skipped one.
    var skipsReply = false
    /// The proposal whose reply is not written (after `CLIENT REPLY SKIP`); 0 for none.
    var skippedProposal: UInt64 = 0
    /// What the node waits for before it answers a command of its own. Nothing more is taken from the input until then.
    var waiting: Waiting?
    /// The command whose reply the node owes, to be counted when it is given: its index in the table, its words, when it was taken.
    var owed: (index: Int, words: [[UInt8]], taken: Instant)?
    /// CLIENT TRACKING is on (`KeyTracker`).
    var tracking: ClientTracking?
    var isNoEvict = false
    var isNoTouch = false
    /// It is shown what the other clients send (MONITOR).
    var isMonitor = false
    /// The client sends nothing more; it may be gone.
    var hasInputEnded = false
    /// Closed as soon as the output has left; nothing more is read.
    var isClosing = false
    /// The driver was told to close it behind its output.
    var isLeaving = false
    /// Whether this turn's effects (or the held ones) already name the connection.
    var isListedForOutput = false
    /// The driver was told to read nothing more from it for now (`ClientTable.regulateReading`).
    var isReadingPaused = false
    var lastCommandAt: Instant
    /// Full name of the last command, for CLIENT LIST.
    var lastCommandName = "NULL"
    var bytesIn: UInt64 = 0

    init(id: ConnectionID, address: String, localAddress: String, openedAt: Instant, parser: RequestParser) {
        self.id = id
        self.address = address
        self.localAddress = localAddress
        self.openedAt = openedAt
        self.parser = parser
        lastCommandAt = openedAt
    }

    /// Whether every command taken so far is answered.
    var isIdle: Bool { proposalsInFlight == 0 && readsInFlight == 0 && !owesLocalReply }

    /// Whether a command that its node answers by itself is still to be answered. Whatever follows it waits.
    var owesLocalReply: Bool { waiting != nil }

    /// Where the next reply goes.
    var writer: ReplyWriter { ReplyWriter(output, version: version, discards: repliesAreOff || skipsReply) }

    /// Returns false if the next command must wait, because its meaning or its place among the replies depends on an unanswered one.
    @inline(__always)
    func prepareForNextCommand() -> Bool {
        if owesLocalReply { return false }
        if awaitsOutcome {
            if !isIdle { return false }
            awaitsOutcome = false
        }
        // CLIENT CACHING must stay in effect until the command that it applies to is answered.
        if let tracking, transaction == nil, tracking.caching == .present {
            if !isIdle { return false }
            tracking.caching = .none
        }
        if skipsReply { skipsReply = false }
        return true
    }

    /// Call before writing a reply that CLIENT REPLY SKIP may apply to.
    func beginReply() {
        if !skipsNextReply { return }
        skipsNextReply = false
        skipsReply = true
    }

    /// Updates `usualReplyBytes`. Small replies make a large one fade gradually.
    @inline(__always)
    func noteReply(bytes: Int) {
        if bytes < ClientConnection.largeReplyBytes && usualReplyBytes == 0 { return }
        usualReplyBytes = max(bytes, usualReplyBytes - usualReplyBytes / 8)
        if usualReplyBytes < ClientConnection.largeReplyBytes { usualReplyBytes = 0 }
    }

    /// The connection that gets its invalidations, as CLIENT GETREDIR shows it: 0 for itself, -1 without tracking.
    var trackingRedirection: Int64 { tracking.map { Int64($0.redirection) } ?? -1 }
}
