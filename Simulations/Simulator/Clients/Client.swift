import Base

/// A client as applications have them: one connection to one node, a few commands at a time, and when the connection breaks a
/// new one, to the same node or another.
final class Client {
    /// What the next reply on the connection belongs to.
    enum Expectation {
        /// A command of the history.
        case operation(Int)
        /// ECHO, which shows whether replies keep their order.
        case echo([UInt8])
        /// A command of the connection's set-up that answers OK or a map.
        case setup
        /// Setting a key with a time to live, by its number.
        case expirySet(Int)
        case expiryGet(Int, sentAt: Instant)
        /// PTTL of such a key, and how many elections there had been.
        case lifetime(Int, sentAt: Instant, elections: Int)
        /// A command that nobody models: any answer but one that says that there is no such command.
        case drawn([[UInt8]])
        /// EXEC behind so many of them.
        case drawnTogether(Int)
        /// DEBUG RELOAD: the node compares its state with what its log gives.
        case selfCheck
        /// The operator's command: any answer.
        case any
        /// Elements put in, or taken out, by the client that scans; and a page of its scan.
        case scanAdded([Int])
        case scanRemoved([Int])
        case scanPage(sentAt: Instant)
        /// MULTI, or a command behind it.
        case queued
        /// EXEC of a transaction with these commands of the history.
        case together([Int])
        /// Elements that are put in, or that come and go within a transaction.
        case puts([Int], areNone: Bool)
        /// A command that waits for elements for so long, or for ever with 0; and the place from which it moves one.
        case take(milliseconds: Int, sentAt: Instant, source: Int?)
        /// A step of a client that moves amounts between accounts.
        case bank(BankStep)
        /// EXEC of the transaction that publishes a message.
        case published(Int)
        /// PING of a client that listens.
        case pong([UInt8])
        /// A command of a client that keeps what it reads.
        case kept(KeptStep)
        /// A command of a client that streams.
        case streamed(StreamStep)
        /// A command of the warden or a guest.
        case user(UserStep)
        /// A command of a juggler.
        case juggling(JugglingStep)
        /// Behind QUIT: no reply, but the end of the connection.
        case end
        /// KV.SNAPSHOT TAKE: an id, or that too many are open.
        case snapshot
        /// A command of a scenario, which shows the answer.
        case scripted
        /// Planted: the reply of a command that should not have been sent.
        case planted
    }

    enum Role {
        /// Sends commands from the key space and thinks in between.
        case worker
        /// Sets and reads keys with a time to live.
        case expiry
        /// Sends commands of all families, whose effects the replicas must agree on.
        case generator
        /// Scans what it changes.
        case scanner
        /// Puts elements in, for which the next ones wait.
        case producer
        case consumer
        /// Moves amounts between accounts in transactions.
        case banker
        /// Publishes messages, to which the next ones listen.
        case publisher
        case listener
        /// Keeps what it has read until it is told of a change.
        case keeper
        /// Sends on without waiting for replies.
        case streamer
        /// Makes users and shuts them out, as which the next ones log in.
        case warden
        case guest
        /// Uses several features together.
        case juggler
        /// Hands leadership on when told.
        case `operator`
        /// Takes distributed snapshots at any time, on any node.
        case snapshots
        /// Takes one more when nothing fails any more.
        case lastSnapshot
        /// Says what a scenario says.
        case scripted
        /// Reads everything from one node at the end.
        case auditor(machine: Int)
    }

    let index: Int
    let role: Role
    /// What a generator draws from.
    var generator: CommandGenerator
    var random: RandomGenerator
    /// How long it waits for replies; nil for as long as it takes.
    let patience: ClosedRange<Nanoseconds>?

    var link: Link?
    /// Number of the connection over the whole run; each one gets a new one.
    var connection = 0
    var isConnecting = false
    var reader = ReplyReader()
    var waiting = RingBuffer<Expectation>()
    /// A timer that was set for an earlier epoch is void.
    var epoch: UInt64 = 0
    /// For unique values; those of a run that goes on from an earlier one begin with another prefix.
    var tokens = 0
    var tokenPrefix = ""
    /// Replies held back to be swapped (planted).
    var heldReply: Reply?
    /// Batches that were sent and wholly answered since everything healed.
    var batchesSinceHeal = 0
    /// When the last batch was sent.
    var sentAt = Instant(nanoseconds: 0)
    /// How often elements had been put in when it sent its last batch, or when everything healed.
    var putsBefore = 0
    /// What it knows of its transactions.
    var bank = BankState()
    /// What it knows of its counter.
    var stream = StreamState()
    /// The key that it watches, and what it has seen there.
    var watched: (key: String, value: Reply)?
    /// Who it is logged in as.
    var visit = Visit()
    /// What it listens to, by channel, and when it asked to leave last.
    var listening: [Int: Int] = [:]
    var leftAt = Instant(nanoseconds: 0)
    /// The name under which it listens, and goes on after a break; and what it listens to through all its connections.
    var listenerName: String?
    var followed: [Int: Int] = [:]
    /// What it keeps of what it has read.
    var kept = KeptValues()
    var onlyReads = false
    /// What a scenario has it say, and what it heard.
    var script: [[[UInt8]]] = []
    var heard: [Reply] = []
    /// Sends nothing more.
    var isRetired = false

    init(index: Int, role: Role, random: RandomGenerator, patience: ClosedRange<Nanoseconds>?) {
        self.index = index
        self.role = role
        self.random = random
        generator = CommandGenerator(random: RandomGenerator(seed: random.state ^ 0x5851_F42D_4C95_7F2D))
        self.patience = patience
    }

    /// A value that nobody else writes.
    func nextToken() -> String {
        tokens += 1
        return "\(tokenPrefix)\(index).\(tokens)"
    }
}
