import Base
import Consensus
import Database
import RESP

/// Commands for operators: DEBUG, and the KV commands that `kvctl` uses.
struct AdministrationCommands: LocalCommandFamily {
    let call: LocalCall
    let replica: Replica
    let pause: ClientPause
    let verifier: ReloadVerifier
    let disk: DiskWatch
    let spreader: LeaderSpreader

    func run(_ local: LocalCommand) {
        switch local {
        case .kvStatus: kvStatus()
        case .kvTransferLeader: kvTransferLeader()
        case .debugSleep: debugSleep()
        case .debugReload: debugReload(saves: true)
        case .debugLoadAOF: debugReload(saves: false)
        case .debugError: connection.writer.error(arguments[2])
        case .debugLog:
            context.log(.notice, "DEBUG LOG: \(arguments[2].slice(0, min(arguments[2].count, Self.logBytesMax)).text)")
            connection.writer.ok()
        // These tune internals of Redis that have no counterpart here. Test suites send them.
        case .debugChangeReplicationID, .debugDictResizing, .debugPackedThreshold, .debugReplyBuffer, .debugDenyScripts:
            connection.writer.ok()
        case .debugHelp: CommandHelp.reply("DEBUG", Self.debugHelp, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    // MARK: KV

    /// The next KV.STATUS shows whether the probe has finished.
    private func kvStatus() {
        disk.sample()
        MetricReply.status.write(MetricSource(node, for: connection), to: connection.writer)
        disk.probe()
    }

    /// KV.TRANSFER-LEADER [node]: replies once the transfer has started. KV.STATUS shows the new leader.
    private func kvTransferLeader() {
        var target: NodeID?
        if arguments.count > 1 {
            let word: String = arguments[1].slice(0, min(arguments[1].count, 8)).text.uppercased()
            if arguments.count == 2 && (word == "DRAIN" || word == "UNDRAIN") { return setDrained(word == "DRAIN") }
            guard let number = parseInteger(arguments[1]), number > 0, number <= Int64(UInt32.max),
                raft.configuration.voters.contains(NodeID(UInt32(number)))
            else { return replyError("ERR no such node in this cluster") }
            target = NodeID(UInt32(number))
        }
        if let target, target == raft.leader {
            spreader.keepLeader()
            return connection.writer.ok()
        }
        switch replica.transferLeadership(to: target) {
        case .started(let successor):
            context.log(.notice, "transferring leadership to node \(successor), requested by \(connection.address)")
            spreader.keepNextLeader(successor)
            context.isTurnWanted = true
            connection.writer.ok()
        case .notLeader(let hint):
            replyError(ErrorText.notLeader(hint: hint))
        case .noCandidate:
            replyError("ERR no other node is connected and up to date: leadership was not transferred")
        case .alreadyInProgress:
            replyError("ERR a leadership transfer is already in progress")
        }
    }

    /// These are arguments and not a new command, because a held upgrade refuses new commands, and needs drains.
    private func setDrained(_ isDrained: Bool) {
        if spreader.isDrained != isDrained {
            context.log(.notice, "this node is \(isDrained ? "" : "no longer ")drained, requested by \(connection.address)")
        }
        spreader.isDrained = isDrained
        connection.writer.ok()
    }

    // MARK: DEBUG

    private static let logBytesMax: Int = 1024

    private func debugSleep() {
        guard let duration = ClientPause.sleepDuration(arguments) else {
            return replyError("ERR DEBUG SLEEP takes 0 to 3600 seconds")
        }
        pause.sleep(connection, until: context.now.instant + duration)
    }

    private func debugReload(saves savesByDefault: Bool) {
        var saves: Bool = savesByDefault
        for index in 2..<arguments.count {
            // The reloaded state is only compared with the live one, so NOFLUSH and MERGE have no effect.
            if arguments[index].equalsIgnoringCase("nosave") {
                saves = false
            } else if !arguments[index].equalsIgnoringCase("merge") && !arguments[index].equalsIgnoringCase("noflush") {
                return replyError("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
            }
        }
        if verifier.isRunning || verifier.awaitsStateFile { return replyError("ERR another DEBUG RELOAD is in progress") }
        if machine.appliedIndex == .zero { return connection.writer.ok() }
        connection.requests.beginWait(for: .node)
        verifier.request(for: connection.id, saves: saves)
    }

    private static let debugHelp = [
        "DIGEST", "    Return a digest of all keys and values.",
        "DIGEST-VALUE <key> [<key> ...]", "    Return a digest of each key's value.",
        "ERROR <message>", "    Reply with the given error.",
        "LOADAOF", "    The same as RELOAD NOSAVE.",
        "LOG <message>", "    Write a line to this node's log.",
        "OBJECT <key>", "    Show how a value is stored.",
        "POPULATE <count> [<prefix>] [<size>]", "    Create string keys named <prefix>:<number>, unless they exist.",
        "PROTOCOL <type>", "    Reply with a test value of the given RESP type.",
        "RELOAD", "    Read this node's log back from disk, replay it and compare the states.",
        "SET-ACTIVE-EXPIRE <0|1>", "    Turn active expiry off or on for the whole cluster.",
        "SLEEP <seconds>", "    Delay this connection (the node keeps running).",
        "CHANGE-REPL-ID, DICT-RESIZING, QUICKLIST-PACKED-THRESHOLD, REPLYBUFFER, SET-DISABLE-DENY-SCRIPTS",
        "    Accepted for Redis's test suites, without effect.",
    ]
}
