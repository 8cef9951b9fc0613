import Base
import Database
import RESP

/// What clients may ask while a script takes longer than a slice (`Group+Scripts`).
extension Node {
    /// Takes a command that is answered at once while a script is at work: those about the script, and after `busy-reply-threshold` all others but
    /// a few, with an error. Nil where the command goes its usual way.
    func takeBesideScript(_ connection: ClientConnection, _ command: Command) -> Taken? {
        guard group.machine.isScriptSuspended, let since = group.scriptSince else { return nil }
        switch command.fullName {
        case "script|kill", "function|kill", "function|stats":
            if connection.transaction != nil { return nil }
            if !connection.isIdle { return .mustWait }
            beginReply(connection)
            noteCommand(connection, command)
            if command.fullName == "function|stats" {
                describeScript(connection, since: since)
            } else {
                endScript(connection, isFunction: command.fullName == "function|kill")
            }
            answered(connection)
            return .taken
        default: break
        }
        if !isBusy(for: command) { return nil }
        statistics.commandCounts[command.index].rejected += 1
        if let transaction = connection.transaction {
            if command.fullName == "exec" {
                abortExec(connection, command, "EXECABORT Transaction discarded because of: \(busyError)")
                return .taken
            }
            refuseQueued(connection, transaction, busyError)
            return .taken
        }
        if !connection.isIdle { return .mustWait }
        beginReply(connection)
        connection.lastCommandAt = now.instant
        let isSnapshot = localCommands[command.index] == .snapshotTake
        replyError(connection, busyError + (isSnapshot ? " No snapshot can record the state in the middle of a script." : ""))
        return .taken
    }

    /// Whether a command that stands in no transaction is answered without waiting for the script at work.
    func isAnsweredBesideScript(_ command: Command) -> Bool {
        if !group.machine.isScriptSuspended || group.scriptSince == nil { return false }
        return ["script|kill", "function|kill", "function|stats"].contains(command.fullName) || isBusy(for: command)
            || isScriptOverdue && reportsToOperators(command)
    }

    private func isBusy(for command: Command) -> Bool {
        if !isScriptOverdue || command.flags.contains(.allowBusy) || reportsToOperators(command) { return false }
        // Without a leader, that is what clients are told. A snapshot needs none, but would wait for the script's end.
        return group.leader != nil && !isRefusingCommands || localCommands[command.index] == .snapshotTake
    }

    private func reportsToOperators(_ command: Command) -> Bool {
        [.info, .kvStatus, .memberList, .snapshotList, .snapshotStatus].contains(localCommands[command.index])
    }

    var busyError: String {
        let (what, command) = group.machine.scriptAtWork?.isFunction == true ? ("function", "FUNCTION") : ("script", "SCRIPT")
        return "BUSY a \(what) is at work, and the command was not executed. \(command) KILL ends it if it has written nothing; "
            + "script-max-instructions does at the latest."
    }

    /// Has the slices of a state machine's scripts end by the driver's clock, too, and pulses sent during their long steps.
    func timeScripts(of machine: StateMachine) {
        machine.execution.scriptMeter.willWork = { [unowned self] in if mayAskForPulses { askForPulses() } }
        guard let clock = options.scriptClock else { return }
        machine.execution.scriptMeter.isTurnLong = { [unowned self] in clock() > now.instant + NodeOptions.scriptTime }
    }

    /// Whether the script at work has taken longer than `busy-reply-threshold`.
    var isScriptOverdue: Bool {
        guard let since = group.scriptSince, let threshold = configuration.busyTime else { return false }
        return group.machine.isScriptSuspended && group.scriptSeen == group.machine.scriptsBegun
            && now.instant - since > threshold
    }

    static let hasWritten =
        "UNKILLABLE the script has written already, and goes on. It ends at the latest with script-max-instructions."

    /// SCRIPT KILL and FUNCTION KILL: a script that only reads runs here alone. Another is carried out by every node, and all have to end it at the
    /// same place.
    private func endScript(_ connection: ClientConnection, isFunction: Bool) {
        let machine = group.machine
        if machine.scriptAtWork?.isFunction != isFunction {
            let other = isFunction ? "a script is at work: SCRIPT KILL ends it" : "a function is at work: FUNCTION KILL ends it"
            return replyError(connection, "BUSY \(other).")
        }
        if let script = machine.scriptInLog {
            if machine.scriptHasWritten { return replyError(connection, Node.hasWritten) }
            if !machine.scriptTakesOrders {
                return replyError(
                    connection,
                    "UNKILLABLE the script began while there were nodes of an earlier release. It ends at the latest with "
                        + "script-max-instructions.")
            }
            if isRefusingCommands { return replyError(connection, group.refusal.description) }
            return group.endScript(script, for: connection)
        }
        guard let read = group.suspendedRead else { unreachable("a script is in the log, or reads") }
        var start = 0
        machine.endReading { start = read.connection.output.count }
        group.endReading(read, from: start)
        connection.writer.ok()
    }

    /// FUNCTION STATS
    private func describeScript(_ connection: ClientConnection, since: Instant) {
        let (writer, figures) = (connection.writer, group.machine.scriptFigures)
        let script = group.machine.scriptAtWork
        let words = group.suspendedRead?.words ?? script?.words ?? []
        writer.map(2)
        writer.bulk("running_script")
        writer.map(3)
        writer.bulk("name")
        (script?.name ?? []).withView { writer.bulk($0) }
        writer.bulk("command")
        writer.array(words.count)
        for word in words { word.withView { writer.bulk($0) } }
        writer.bulk("duration_ms")
        writer.integer(Int((now.instant - since).rawValue / 1_000_000))
        writer.bulk("engines")
        writer.map(1)
        writer.bulk("LUA")
        writer.map(2)
        writer.bulk("libraries_count")
        writer.integer(figures.libraries)
        writer.bulk("functions_count")
        writer.integer(figures.functions)
    }
}
