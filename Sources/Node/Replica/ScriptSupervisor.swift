import Base
import Consensus
import Database

/// Supervises a script that runs for longer than one turn (docs/internals/scripting.md). Later entries, reads and point-in-time views wait
/// for it; everything else continues.
///
/// A script in the log runs on every node, so all must stop it at the same instruction. The leader therefore grants it one instruction quota
/// after another through the log, and SCRIPT KILL goes through the log too (`ScriptQuota`).
final class ScriptSupervisor: NodeComponent {
    static let hasWrittenError: String = ErrorText.scriptHasWritten
    static let notBusyError: String = ErrorText.notBusy

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let keepalive: BusyKeepalive
    /// When the suspended script was first seen, and its number.
    private var seenAt: Instant?
    private var runningNumber: UInt64 = 0
    /// The quotas that this node has granted as leader.
    private var granted: (script: StateMachine.LoggedScript, quotas: UInt64)?
    /// Clients that wait for the outcome of SCRIPT KILL.
    private var killRequests: [(client: ConnectionID, script: StateMachine.LoggedScript)] = []
    /// The last script whose kill this node has proposed.
    private var lastKilled: StateMachine.LoggedScript?

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ keepalive: BusyKeepalive) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.keepalive = keepalive
    }

    /// Makes the scripts of a state machine also yield after `NodeOptions.scriptTime`, and start busy keepalives before long
    /// steps.
    func meterScripts(of machine: StateMachine) {
        var isLongRunning: (() -> Bool)?
        if let clock = context.options.scriptClock {
            isLongRunning = { [unowned context] in clock() > context.now.instant + NodeOptions.scriptTime }
        }
        machine.meterScripts(willWork: { [unowned keepalive] in keepalive.startOncePerTurn() }, isLongRunning: isLongRunning)
    }

    /// A read can be suspended after `prepareTurn`, and the next turn's commands must already find it.
    var runningSince: Instant? { seenAt ?? (replica.machine.isScriptSuspended ? context.now.instant : nil) }

    /// Call before entries are applied.
    func forgetFinishedScript() {
        if seenAt != nil && !replica.isSuspended { seenAt = nil }
    }

    func prepareTurn() {
        let machine: StateMachine = replica.machine
        if machine.isSuspended && machine.isScriptSuspended && (seenAt == nil || runningNumber != machine.scriptsStarted) {
            seenAt = context.now.instant
            runningNumber = machine.scriptsStarted
        }
        if !killRequests.isEmpty { answerKillRequests() }
    }

    /// On the leader: grants the next quota when half of the current one is used.
    func beforeProposing() {
        let machine: StateMachine = replica.machine
        guard machine.isSuspended, replica.raft.role == .leader, let script = machine.loggedScript,
            let quotas = machine.quotasWanted
        else { return }
        if let granted, granted.script == script, granted.quotas >= quotas { return }
        granted = (script, quotas)
        proposer.propose(.extendScriptQuota, script.entry.rawValue, script.number, quotas)
        proposer.bypassWindow()
    }

    // MARK: BUSY errors

    /// Whether the script has run for longer than `busy-reply-threshold`.
    var isOverdue: Bool {
        guard let since = runningSince, let threshold = context.configuration.busyTime else { return false }
        return replica.machine.isScriptSuspended && runningNumber == replica.machine.scriptsStarted
            && context.now.instant - since > threshold
    }

    var busyError: String { ErrorText.busy(isFunction: replica.machine.runningScript?.isFunction == true) }

    /// Whether held-back reads stop waiting: the script is overdue, or it needs a quota that no leader can grant.
    var refusesWaitingReads: Bool {
        isOverdue || (replica.machine.awaitsScriptDecision || replica.resync != nil) && replica.isRefusingCommands
    }

    var refusalOfReads: String { replica.isRefusingCommands || replica.leader == nil ? replica.refusal : busyError }

    // MARK: SCRIPT KILL

    /// The error if the suspended script can't be killed; otherwise nil.
    func refusalOfKill(isFunction: Bool) -> String? {
        let machine: StateMachine = replica.machine
        if machine.runningScript?.isFunction != isFunction {
            return ErrorText.wrongKill(isFunctionKill: isFunction)
        }
        if machine.loggedScript == nil { return nil }
        if machine.scriptHasWritten { return ScriptSupervisor.hasWrittenError }
        return replica.isRefusingCommands ? replica.refusal : nil
    }

    func kill(_ script: StateMachine.LoggedScript, for client: ConnectionID) {
        killRequests.append((client, script))
        proposeKill(script)
    }

    func proposeKill(_ script: StateMachine.LoggedScript) {
        if lastKilled == script { return }
        lastKilled = script
        proposer.propose(.killScript, script.entry.rawValue, script.number)
        proposer.bypassWindow()
    }

    private func answerKillRequests() {
        let (machine, waiting) = (replica.machine, killRequests)
        let running: StateMachine.LoggedScript? = machine.loggedScript
        killRequests.removeAll()
        for (client, script) in waiting {
            if script == running && !machine.scriptHasWritten {
                if replica.sink.isConnected(client) { killRequests.append((client, script)) }
            } else if script == running {
                replica.sink.endWait(of: client, error: ScriptSupervisor.hasWrittenError)
            } else {
                replica.sink.endWait(of: client, error: machine.hasEnded(script) ? nil : ScriptSupervisor.notBusyError)
            }
        }
    }
}
