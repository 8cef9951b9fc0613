import Base
import Node

/// A simulated application client. It has one connection to one node and sends a few commands at a time. When the connection
/// breaks, it reconnects to any node.
final class Client {
    /// The command that the next reply belongs to.
    enum Expectation {
        /// An operation in the history, by number.
        case operation(Int)
        /// ECHO, which shows whether replies keep their order.
        case echo([UInt8])
        /// A connection setup command that returns OK or a map.
        case setup
        /// SET with a TTL, by key number.
        case expirySet(Int)
        case expiryGet(Int, sentAt: Instant)
        /// PTTL of such a key, with the number of elections when it was sent.
        case lifetime(Int, sentAt: Instant, elections: Int)
        /// A generated command, which has no model. Any reply but "unknown command" is accepted.
        case generated([[UInt8]])
        /// EXEC after this many generated commands.
        case generatedTransaction(Int)
        /// DEBUG RELOAD: the node compares its state with the state rebuilt from its disk.
        case selfCheck
        /// The function checks the reply.
        case checked((Reply) throws(Violation) -> Void)
        /// Any reply is accepted.
        case any
        /// The scanning client's additions, removals and scan calls.
        case scanAdded([Int])
        case scanRemoved([Int])
        case scanPage(sentAt: Instant)
        /// MULTI, or a command queued after it.
        case queued
        /// EXEC of a transaction with these operations of the history.
        case transaction([Int])
        /// A command of a streaming client.
        case streamed(StreamStep)
        /// A command that is compared with the reference model (`ComposedWorkload`).
        case composed
        /// After QUIT, the connection must close without another reply.
        case end
        /// KV.SNAPSHOT TAKE, which returns an id or says that too many snapshots are open.
        case snapshot
        /// A scenario's command, whose reply goes to the scenario's output.
        case scripted
        /// The reply to the duplicate command of `PlantedFault.executeTwice`.
        case planted
    }

    enum Role {
        /// Sends commands on the modelled keys (`KeySpace`), with pauses in between.
        case worker
        /// Sets and reads keys with a TTL.
        case expiry
        /// Sends commands of all families, whose effects the replicas must agree on.
        case generator
        /// Sets and reads parameters.
        case parameters
        /// Checks eviction and OOM errors at the end.
        case memory
        /// Writes and reads large values, up to the nodes' memory limit.
        case ballast
        /// Copies the committed log.
        case archiver
        /// Scans a collection while changing it.
        case scanner
        /// Resumes its subscription by name (`NamedSubscribers`).
        case subscriber
        /// Sends without waiting for replies.
        case streamer
        /// Reads counters in all consistency modes.
        case readModes
        /// Combines all features, and is compared with the reference model.
        case composed
        /// Belongs to the `Application` with this number, in a sharded run.
        case application(Int)
        /// Requests leadership transfers and membership changes.
        case `operator`
        /// Takes distributed snapshots at any time, on any node.
        case snapshots
        /// Takes the final snapshot after all faults have healed.
        case lastSnapshot
        /// Sends the commands of a `ClusterScenario`.
        case scripted
        /// Reads everything from one node at the end.
        case auditor(machine: Int)
    }

    let index: Int
    let role: Role
    /// The command source for the `generator` role.
    var generator: CommandGenerator
    var random: RandomGenerator
    /// The bounds of its reply timeout; nil if it waits forever.
    let replyTimeout: ClosedRange<Nanoseconds>?

    var link: Link?
    /// The number of its current connection, unique in the run.
    var connection = 0
    var isConnecting = false
    var reader = ReplyReader()
    var waiting = RingBuffer<Expectation>()
    /// Nil without a connection, and for a scripted client.
    var openRequests: OpenRequests?
    /// Whether it has got an error since its last OK, which may have been that of MULTI.
    var hasErrorInBlock: Bool = false
    /// Timers from an earlier epoch are ignored.
    var epoch: UInt64 = 0
    /// The source of unique values. A run that continues an earlier one uses a different prefix.
    var tokens = 0
    var tokenPrefix = ""
    /// Whether the run can afford commands of several KiB.
    var sendsLargeValues: Bool = false
    /// The reply that `PlantedFault.swapReplies` holds back.
    var heldReply: Reply?
    /// The number of batches completed since the faults healed.
    var batchesSinceHeal = 0
    /// When the last batch was sent.
    var sentAt = Instant(nanoseconds: 0)
    /// The same in `World.monotonicTime`.
    var monotonicSentAt: Instant = Instant(nanoseconds: 0)
    /// In a timed run, how long the commands of its last batch may block; nil for no limit.
    var allowedWait: Nanoseconds? = Nanoseconds(0)
    /// The state of a streaming client.
    var stream = StreamState()
    /// The name by which a subscriber resumes.
    var subscriberName: String?
    /// A composed client that only caches and subscribes.
    var onlyReads = false
    /// A scenario's unsent commands, and the replies not shown yet.
    var script: [[[UInt8]]] = []
    var unshownReplies: [Reply] = []
    /// Unless nil, it collects the input without parsing it.
    var download: [UInt8]?
    var listener: ClientListener = .ordinary
    /// Whether it disconnects while the batch that it is sending is in progress.
    var leavesEarly: Bool = false
    /// Whether it reconnects before its next batch.
    var changesNode: Bool = false
    /// The machine that it connects to next; nil for any.
    var nextMachine: Int?
    /// Whether it changes the placement rules, and so connects only to shard 0.
    var setsRules: Bool = false
    /// Whether it has stopped sending.
    var isRetired = false
    /// Whether a node has refused one of its commands on the modelled keys. An auditor resets this for each audit.
    var wasRefused: Bool = false

    init(index: Int, role: Role, random: RandomGenerator, replyTimeout: ClosedRange<Nanoseconds>?) {
        self.index = index
        self.role = role
        self.random = random
        generator = CommandGenerator(random: RandomGenerator(seed: random.state ^ 0x5851_F42D_4C95_7F2D))
        self.replyTimeout = replyTimeout
    }

    /// Returns a value that is unique in the run.
    func nextToken() -> String {
        tokens += 1
        return "\(tokenPrefix)\(index).\(tokens)"
    }

    /// Appends a request to `buffer`, and notes which reply to expect.
    func send(_ words: [String], _ expectation: Expectation, to buffer: ByteBuffer) {
        send(words.map { Array($0.utf8) }, expectation, to: buffer)
    }

    /// - Parameter expectation: nil for a command that is answered by messages.
    func send(_ command: String, _ expectation: Expectation?, to buffer: ByteBuffer) {
        let words = Array(command.utf8).split(separator: UInt8(ascii: " ")).map(Array.init)
        if let expectation { send(words, expectation, to: buffer) } else { appendRequest(words, to: buffer) }
    }

    func send(_ words: [[UInt8]], _ expectation: Expectation, to buffer: ByteBuffer) {
        appendRequest(words, to: buffer)
        waiting.append(expectation)
        openRequests?.commands.append(words)
    }
}
