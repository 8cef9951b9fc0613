import Base
import Commands
import Forms
import RESP
import Testing

@testable import Database
@testable import Structures
@testable import TestSupport

/// The driver of a state machine: it builds log entries as nodes do, and applies them.
///
/// The machine is the replica of node 1. Clients 1 to 99 belong to that node, clients 100 to 199 to node 2, and so on.
final class LogDriver {
    static let start: WallTime = WallTime(microseconds: 1_700_000_000_000_000)

    private(set) var machine: StateMachine
    var execution: Execution { machine.execution }
    var settings: LocalSettings = LocalSettings(owner: NodeID(1), incarnation: Incarnation(1)) {
        didSet { machine.configure(settings) }
    }
    /// The time of the next entries and reads.
    var now: WallTime = LogDriver.start
    /// The `User.id`, the database and the protocol of the next items.
    var user: UInt64 = 0
    var database: Int = 0
    var version: RESPVersion = .two
    /// By node; 1 if absent.
    var incarnations: [UInt32: UInt64] = [:]
    /// The number of instructions after which a script is suspended. The driver resumes it at once.
    var scriptSlice: Int = .max
    private(set) var suspensions: Int = 0
    var didSuspend: () -> Void = {}
    /// Every payload that the driver has applied.
    private(set) var log: [[UInt8]] = []
    /// The ids of all deliveries of popped elements to clients of node 1.
    private(set) var pendingDeliveries: [UInt64] = []
    private var delayedReplies: [UInt64: [String]] = [:]

    /// Starts with an empty state, and runs commands that must succeed.
    init(seed: UInt64 = 1, version: ClusterVersion = .newest, _ commands: String...) {
        machine = StateMachine(seed: seed, version: version)
        machine.configure(settings)
        for command in commands { #expect(!run(command).hasPrefix("-"), "\(command)") }
        execution.deliveries.removeAll()
    }

    /// Drives an existing machine, and leaves its local settings as they are.
    ///
    /// - Parameter other: a driver whose time and protocol to take, so that both can be given the same commands.
    init(_ machine: StateMachine, like other: LogDriver? = nil) {
        self.machine = machine
        now = other?.now ?? machine.time
        version = other?.version ?? .two
        for session in machine.sessions.sessions { incarnations[session.node.rawValue] = session.incarnation.rawValue }
    }

    /// Continues with a copy of the state that was encoded and loaded again.
    func reload() throws { replaceMachine(with: try machine.readBack().machine) }

    func replaceMachine(with other: StateMachine) {
        if execution.deliveries.localIncarnation != nil { other.configure(settings) }
        machine = other
    }

    func checkInvariants() {
        for keyspace in execution.keyspaces { keyspace.checkInvariants() }
    }

    /// Also checks the structure and the byte count of every collection, which no digest covers.
    func checkValues() {
        checkInvariants()
        for keyspace in execution.databases {
            keyspace.forEachEntry { entry in
                if entry.isString { return }
                switch entry.collection.typed {
                case .list(let list): list._checkInvariants(limits: execution.limits)
                case .set(let set): set._checkInvariants()
                case .sortedSet(let set): set._checkInvariants(seed: execution.seed)
                case .hash(let hash): hash._checkInvariants()
                case .stream(let stream): stream._checkInvariants()
                case .json, .filter: break
                }
            }
        }
    }

    // MARK: time

    /// Advances the clock without an entry.
    func pass(milliseconds: Int64) { now.microseconds += milliseconds * 1000 }

    /// Applies an empty entry.
    func tick() { apply(payload([])) }

    /// Applies an empty entry with a later time.
    func advance(milliseconds: Int64) {
        pass(milliseconds: milliseconds)
        tick()
    }

    // MARK: building entries

    static func item(
        _ kind: CommandBatch.ItemKind, _ words: [[UInt8]], database: Int = 0, connection: UInt64,
        version: RESPVersion = .two, user: UInt64 = 0
    ) -> [UInt8] {
        encodedBytes { item in
            withArguments(words) {
                CommandBatch.appendItem(
                    kind, database: database, connection: connection, version: version, user: user, arguments: $0, to: item)
            }
        }
    }

    static func batch(_ items: [[UInt8]], of node: NodeID, incarnation: UInt64 = 1, first: UInt64) -> [UInt8] {
        encodedBytes { batch in
            CommandBatch.appendBatchHeader(
                owner: node, incarnation: Incarnation(incarnation), first: first, count: items.count,
                byteCount: items.reduce(0) { $0 + $1.count }, to: batch)
            for item in items { batch.append(item) }
        }
    }

    /// A batch of commands from the client that `call` uses.
    func segment(
        _ commands: [(database: Int, words: [[UInt8]])], first: UInt64, owner: UInt32 = 1, incarnation: UInt64 = 1
    ) -> [UInt8] {
        let items: [[UInt8]] = commands.map {
            LogDriver.item(.command, $0.words, database: $0.database, connection: LogDriver.caller)
        }
        return LogDriver.batch(items, of: NodeID(owner), incarnation: incarnation, first: first)
    }

    /// The payload of the next entry.
    func payload(_ batches: [[UInt8]]) -> [UInt8] {
        encodedBytes { payload in
            CommandBatch.beginPayload(time: now, seed: machine.appliedIndex.rawValue &* 0x9E37_79B9, to: payload)
            for batch in batches { payload.append(batch) }
        }
    }

    /// The number of a node's last applied item; 0 in a new incarnation.
    func lastNumber(of node: NodeID) -> UInt64 {
        guard let last = machine.lastApplied(of: node), last.incarnation.rawValue == incarnation(of: node) else { return 0 }
        return last.number
    }

    func incarnation(of node: NodeID) -> UInt64 { incarnations[node.rawValue] ?? 1 }

    // MARK: applying and reading

    /// Applies an entry with one item of a node, and returns the reply.
    func apply(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]], of node: NodeID, connection: UInt64) -> [UInt8] {
        let item: [UInt8] = LogDriver.item(kind, words, database: database, connection: connection, version: version, user: user)
        return apply([item], of: node)
    }

    /// Applies an entry with one batch, and returns the replies.
    ///
    /// - Parameter first: the number of the first item; nil for the node's next number.
    func apply(_ items: [[UInt8]], of node: NodeID, first: UInt64? = nil) -> [UInt8] {
        let first: UInt64 = first ?? lastNumber(of: node) + 1
        let batch: [UInt8] = LogDriver.batch(items, of: node, incarnation: incarnation(of: node), first: first)
        return encodedBytes { apply(payload([batch]), reply: ReplyWriter($0, version: version)) }
    }

    /// Applies a payload as the next entry, and returns the numbers of the items that were executed.
    @discardableResult
    func apply(_ payload: [UInt8], reply: ReplyWriter = ReplyWriter(ByteBuffer(), discards: true)) -> [UInt64] {
        log.append(payload)
        var executed: [UInt64] = []
        let deliveredBefore: Int = execution.deliveries.list.count
        payload.withView { view in
            machine.begin(payload: view, index: machine.appliedIndex.next, term: max(Term(1), machine.appliedTerm))
            while machine.nextItem() {
                executed.append(machine.current.number)
                let isLocal: Bool = machine.current.owner == NodeID(1)
                inSlices({ machine.executeForOtherNode(discarding: reply) }, resume: { machine.resumeScript(payload: view) })
                if isLocal && machine.pendingDelivery != 0 { pendingDeliveries.append(machine.pendingDelivery) }
            }
            machine.end()
        }
        for delivery in execution.deliveries.list.dropFirst(deliveredBefore) { note(delivery) }
        return executed
    }

    /// Executes a command outside the log.
    func read(_ command: Command, _ arguments: Arguments, random: UInt64, reply: ReplyWriter) {
        inSlices(
            {
                machine.read(
                    command, arguments: arguments, database: database, readTime: now, random: random, reply: reply, user: user,
                    connection: 9)
            }, resume: { machine.resumeRead {} })
    }

    private func inSlices(_ start: () -> Void, resume: () -> Void) {
        machine.scriptSlice = scriptSlice
        start()
        while machine.isSuspended {
            suspensions += 1
            didSuspend()
            machine.scriptSlice = scriptSlice
            resume()
        }
    }

    private func note(_ delivery: Deliveries.Delivery) {
        switch delivery {
        case .reply(let connection, let range, let pendingDelivery):
            let reply: ByteView = execution.deliveries.bytes.view.slice(range.lowerBound, range.count)
            delayedReplies[connection, default: []].append(LogDriver.lines(reply.array))
            if pendingDelivery != 0 { pendingDeliveries.append(pendingDelivery) }
        case .claimed(let connection, let isValid):
            delayedReplies[connection, default: []].append(isValid ? "valid claim" : "invalid claim")
        default: break
        }
    }

    /// What a blocked client of node 1 has received since the last call, and the outcomes of its claims.
    func takeReplies(of client: UInt64) -> String { delayedReplies.removeValue(forKey: client)?.joined(separator: "|") ?? "" }
}

/// Calls `body` with the byte strings as `Arguments`.
func withArguments(_ words: [[UInt8]], _ body: (Arguments) -> Void) {
    let arguments = Arguments()
    arguments.replace(with: words)
    body(arguments)
}
