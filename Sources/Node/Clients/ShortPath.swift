import Base
import Database
import RESP

/// Takes plain reads and writes without the checks that `Dispatcher` makes for each command.
///
/// Those checks depend on the connection (permissions, MULTI, tracking, subscriptions, CLIENT REPLY), on the node (pause, monitors, a
/// busy script, refusals) or on the kind of command. A plain command changes none of them, so `beginRun` decides once for a run of such
/// commands, and `CommandTraits.Route` has decided for each kind. Only ordering and backpressure remain, in the code that the general
/// path also ends in. A new check in `Dispatcher.dispatch` needs its condition here too.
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
    private let writes: WriteSubmitter
    private let reads: ReadServer

    init(
        _ context: NodeContext, _ replica: Replica, _ queue: ReadIndexQueue, _ scripts: ScriptSupervisor, _ space: DiskSpace,
        _ monitors: MonitorFeed,
        _ pause: ClientPause, _ writes: WriteSubmitter, _ reads: ReadServer
    ) {
        self.context = context
        self.replica = replica
        self.queue = queue
        self.scripts = scripts
        self.space = space
        self.monitors = monitors
        self.pause = pause
        self.writes = writes
        self.reads = reads
    }

    /// Decides for the connection's next commands. The decision holds until one of them takes the general path.
    func beginRun(of connection: ClientConnection) -> Run {
        Run(
            isOpen: connection.isPlain && scripts.runningSince == nil && !pause.isActive && !monitors.isActive
                && space.refused == .nothing && !replica.isRefusingCommands)
    }

    /// Nil if the command must take the general path.
    @inline(__always)
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, in run: inout Run) -> Dispatch? {
        if !run.isOpen { return nil }
        switch context.traits.route(command) {
        case .general: return nil
        case .write: break
        case .writeOfKey: if !staysHere(arguments[1], connection) { return nil }
        case .readOfKey:
            if !staysHere(arguments[1], connection) { return nil }
            fallthrough
        case .read:
            if connection.proposalsInFlight == 0 {
                if reads.hasTooManyReads(connection) { return .mustWait }
                let batch: Unmanaged<ReadQueue.Batch> = run.batch ?? .passUnretained(queue.open(for: connection))
                run.batch = batch
                batch._withUnsafeGuaranteedRef { reads.takePlain(command, arguments, from: connection, into: $0) }
                return .taken
            }
            // A read follows its connection's unanswered writes through the log.
            markCoverage("readBehindWrites")
        }
        // The write may move the reads into the log, which recycles their batch.
        run.batch = nil
        return writes.takePlain(command, arguments, from: connection)
    }

    /// Whether this shard owns the key, and has the connection's last command.
    private func staysHere(_ key: ByteView, _ connection: ClientConnection) -> Bool {
        connection.routing?.session == nil && context.topology.slots.owner(of: key) == context.id.shard
    }
}
