import Base
import Database
import RESP

/// Answers commands while a script is suspended. It executes SCRIPT KILL, FUNCTION KILL and FUNCTION STATS. After
/// `busy-reply-threshold`, nearly all other commands get a BUSY error.
final class BusyScriptCommands {
    private let context: NodeContext
    private let replica: Replica
    private let scripts: ScriptSupervisor
    private let recorder: CommandRecorder
    private let transactions: Transactions
    private let reads: ReadServer
    private let responder: Responder
    private let router: Router

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ sharding: ShardComponents,
        transactions: Transactions, reads: ReadServer
    ) {
        self.context = context
        replica = replication.replica
        scripts = replication.scripts
        recorder = clients.recorder
        self.transactions = transactions
        self.reads = reads
        responder = clients.responder
        router = sharding.router
    }

    /// Nil if the command takes its usual path.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        guard replica.machine.isScriptSuspended, let since = scripts.runningSince else { return nil }
        if isAboutScript(command) {
            if connection.transaction != nil { return nil }
            if !connection.isIdle { return .mustWait }
            recorder.noteDispatched(command, arguments, from: connection)
            if command.kind == .functionStats { return responder.reply(to: connection) { describeScript($0, since: since) } }
            return kill(connection, isFunction: command.kind == .functionKill)
        }
        if !isBusy(for: command) || isForOtherShard(command, arguments, connection) { return nil }
        // If the script ends now, the commands that are pipelined behind a refused SELECT would change another database.
        if command.kind == .select && connection.transaction == nil { return nil }
        let isSnapshot: Bool = connection.transaction == nil && context.traits.local(command) == .snapshotTake
        let advice: String = isSnapshot ? " A snapshot can't be taken while a script is running." : ""
        return transactions.refuse(command, arguments, of: connection, scripts.busyError + advice)
    }

    /// Whether a command outside of a transaction is answered without waiting for the script.
    func answersAtOnce(_ command: Command) -> Bool {
        if !replica.machine.isScriptSuspended || scripts.runningSince == nil { return false }
        return isAboutScript(command) || isBusy(for: command) || scripts.isOverdue && isStatusCommand(command)
    }

    /// An unconfirmed login was admitted only to get BUSY (`answersAtOnce`).
    private func isForOtherShard(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection) -> Bool {
        if !connection.login.isAccepted { return false }
        if let transaction = connection.transaction, transactions.isExec(command, arguments) {
            return !router.mayStayHere(transaction)
        }
        return router.avoidsOwnShard(command, arguments, from: connection)
    }

    private func isAboutScript(_ command: Command) -> Bool {
        [.scriptKill, .functionKill, .functionStats].contains(command.kind)
    }

    private func isStatusCommand(_ command: Command) -> Bool {
        context.traits.local(command).map { $0.isStatus || $0 == .snapshotList || $0 == .snapshotStatus } ?? false
    }

    private func isBusy(for command: Command) -> Bool {
        if !scripts.isOverdue || command.flags.contains(.allowBusy) || isStatusCommand(command) { return false }
        // Without a leader, clients get the no-leader error instead. A snapshot needs no leader, but would wait for the script.
        return replica.leader != nil && !replica.isRefusingCommands || context.traits.local(command) == .snapshotTake
    }

    /// A read-only script runs only here and ends at once. A script in the log must end at the same instruction on every node.
    private func kill(_ connection: ClientConnection, isFunction: Bool) -> Dispatch {
        if let error = scripts.refusalOfKill(isFunction: isFunction) { return responder.reply(to: connection, error: error) }
        guard let script = replica.machine.loggedScript else {
            reads.killScript()
            return responder.reply(to: connection) { $0.ok() }
        }
        connection.requests.beginWait(for: .scriptKill)
        scripts.kill(script, for: connection.id)
        return .taken
    }

    /// FUNCTION STATS
    private func describeScript(_ writer: ReplyWriter, since: Instant) {
        let (counts, script) = (replica.machine.scriptStatistics, replica.machine.runningScript)
        let commandArguments: [[UInt8]] = reads.suspended?.commandArguments ?? script?.arguments ?? []
        writer.map(2)
        writer.bulk("running_script")
        writer.map(3)
        writer.bulk("name")
        (script?.name ?? []).withView { writer.bulk($0) }
        writer.bulk("command")
        writer.array(commandArguments.count)
        for word in commandArguments { word.withView { writer.bulk($0) } }
        writer.bulk("duration_ms")
        writer.integer(Int((context.now.instant - since).rawValue / 1_000_000))
        writer.bulk("engines")
        writer.map(1)
        writer.bulk("LUA")
        writer.map(2)
        writer.bulk("libraries_count")
        writer.integer(counts.libraries)
        writer.bulk("functions_count")
        writer.integer(counts.functions)
    }
}
