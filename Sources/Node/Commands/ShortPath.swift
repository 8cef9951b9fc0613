import Base
import Database
import RESP

/// Takes plain reads and writes without the checks that `Dispatcher` makes for each command.
///
/// Those checks depend on the connection (permissions, MULTI, tracking, subscriptions, CLIENT REPLY), on the node (pause, monitors, a
/// busy script, refusals) or on the kind of command. A plain command changes none of them, so `beginRun` decides once for a run of such
/// commands, and `CommandTraits.Route` has decided for each kind. A restricted user's permissions are checked for each command.
/// Only backpressure remains, in the methods of the endpoints that the general path also ends in.
/// A new check in `Dispatcher.dispatch` or `Router.submit` needs its condition here too, and in `RunCollector`.
final class ShortPath {
    /// Consecutive commands from one connection's input.
    struct Run {
        fileprivate let isOpen: Bool
        /// The batch that its reads go into. `ReadIndexQueue` keeps it alive.
        fileprivate var batch: Unmanaged<ReadQueue.Batch>?
    }

    private let context: NodeContext
    private let replica: Replica
    private let queue: ReadIndexQueue
    private let scripts: ScriptSupervisor
    private let space: DiskSpace
    private let monitors: MonitorFeed
    private let pause: ClientPause
    private let recorder: CommandRecorder
    private let own: OwnShard
    private let shards: ShardEndpoints

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents) {
        self.context = context
        replica = replication.replica
        queue = replication.readIndex
        scripts = replication.scripts
        space = replication.space
        monitors = clients.monitors
        pause = clients.pause
        recorder = clients.recorder
        own = clients.own
        shards = clients.endpoints
    }

    /// Decides for the connection's next commands. The decision holds until one of them takes the general path.
    func beginRun(of connection: ClientConnection) -> Run {
        Run(isOpen: connection.isPlain && isNodePlain)
    }

    @inline(__always) private var isNodePlain: Bool {
        scripts.runningSince == nil && !pause.isActive && !monitors.isActive && space.refused == .nothing
            && !replica.isRefusingCommands
    }

    /// Whether only the user's permissions keep the run closed, and they allow this command. The general path handles denials.
    @inline(never)
    private func isPermitted(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Bool {
        guard connection.login.isAccepted, !connection.login.isOverLimit, connection.listener != .sentinel,
            connection.hasPlainModes, isNodePlain, context.traits.route(command) != .general,
            let user = replica.machine.user(connection.login.user)
        else { return false }
        return user.denial(of: command, arguments, replica.table) == nil
    }

    /// Nil if the command must take the general path.
    @inline(__always)
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, in run: inout Run) -> Dispatch? {
        if !run.isOpen && !isPermitted(command, arguments, from: connection) { return nil }
        switch context.traits.route(command) {
        case .general: return nil
        case .write: break
        case .message: if replica.machine.hasVolatileChannels { return nil }
        case .writeOfKey: if !staysHere(arguments[1], connection) { return forward(command, arguments, from: connection) }
        case .writeOfKeys: if arguments.count > 2 { replica.noteKeys(of: command, arguments) }
        case .readOfKeys:
            if arguments.count > 2 { replica.noteKeys(of: command, arguments) }
            if connection.requests.hasOnly(.read) { return read(command, arguments, from: connection, in: &run) }
        case .readOfKey:
            if !staysHere(arguments[1], connection) { return forward(command, arguments, from: connection) }
            fallthrough
        case .read:
            if connection.requests.hasOnly(.read) { return read(command, arguments, from: connection, in: &run) }
            // A read follows its connection's unanswered writes through the log.
            markCoverage("readBehindWrites")
            replica.noteMixedPipeline(reads: 1)
        }
        return write(command, arguments, from: connection)
    }

    @inline(__always)
    private func read(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, in run: inout Run)
        -> Dispatch
    {
        if own.hasTooManyReads(connection) { return .mustWait }
        let batch: Unmanaged<ReadQueue.Batch> = run.batch ?? .passUnretained(queue.open(for: connection))
        run.batch = batch
        recorder.notePlainDispatched(command, from: connection)
        recorder.noteBypassedLog()
        batch._withUnsafeGuaranteedRef { own.read(.passUnretained(command), arguments, of: connection, into: $0) }
        return .taken
    }

    @inline(__always)
    private func write(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        if !connection.requests.hasOnly(.logged) || arguments.byteCountBound > context.options.limits.unfragmentedBytesMax {
            return nil
        }
        if arguments.count >= command.pollArgumentsMin && connection.isIdle && poll(command, arguments, from: connection) {
            return .taken
        }
        let database: Int = connection.database
        if let wait = own.backpressure(on: connection, expecting: own.expectedReplyBytes(command, arguments, database: database))
        {
            return wait
        }
        recorder.notePlainDispatched(command, from: connection)
        own.write(connection.item(.command), arguments, of: connection, from: nil)
        return .taken
    }

    /// Returns whether the write is taken as a poll.
    @inline(never)
    private func poll(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Bool {
        if !own.polls.shouldTry(command, arguments, of: connection) { return false }
        recorder.notePlainDispatched(command, from: connection)
        recorder.noteBypassedLog()
        own.poll(Request(command: command, arguments: arguments, item: connection.item(.command)), of: connection)
        return true
    }

    /// Sends a command to another shard. The general path redirects it, refuses it, or makes it wait for a different shard.
    @inline(never)
    private func forward(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        guard connection.listener != .cluster, let session = shards.session(of: context.topology.owner(of: arguments[1])),
            connection.isIdle || connection.requests.shard.rawValue == session.shard.rawValue
        else { return nil }
        let request: Request = Request(command: command, arguments: arguments, item: connection.item(.command))
        switch try? session.admit(request, of: connection) {
        case nil: return nil
        case .wait(let wait): return wait
        case .read: session.read(request, of: connection, options: [], then: nil)
        case .poll: session.poll(request, of: connection)
        case .write: session.write(request, of: connection, then: nil)
        }
        recorder.notePlainDispatched(command, from: connection)
        recorder.noteForwarded()
        return .taken
    }

    /// Whether this shard owns the key, and has the connection's unanswered requests.
    private func staysHere(_ key: ByteView, _ connection: ClientConnection) -> Bool {
        let shard: Int = own.shard.rawValue
        return (connection.isIdle || connection.requests.shard.rawValue == shard)
            && context.topology.owner(of: key).rawValue == shard
    }
}
