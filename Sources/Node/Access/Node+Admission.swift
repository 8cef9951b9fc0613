import Base
import Consensus
import Database
import RESP

/// The look at a command before it is taken: is its client logged in, and may it run it? (docs/internals/access.md)
extension Node {
    /// How long a question about the node waits for the present users before the known ones decide.
    private static let patience = Nanoseconds.milliseconds(100)
    /// How long it waits where those would refuse it.
    private static let patienceBeforeRefusal = Nanoseconds.milliseconds(750)
    /// Without a leader for this long, the node is not merely starting, or between two leaders.
    private static let cutOffAfter = Nanoseconds.milliseconds(1000)

    private static let protectedError =
        "DENIED this node runs in protected mode: the user 'default' has no password, so only clients on the loopback interface are served. From "
        + "there, set a password (CONFIG SET requirepass), or let everybody in (CONFIG SET protected-mode no); or start kvd with --requirepass-file or --aclfile"

    /// What becomes of the command in `arguments`, which begins `rest` bytes before the end of the input. Nil where it goes its usual way.
    func admit(_ connection: ClientConnection, _ resolution: CommandResolution, rest: Int) -> Taken? {
        // Nobody who still has to log in has replies or input heaped up.
        if !connection.login.isAccepted && connection.isBehind && claimedUser(connection, in: knownUsers) == nil {
            connection.isClosing = true
            effects.closeClients.append((connection.id, afterOutput: false))
            return .taken
        }
        if connection.isBehind && mustWaitForReader(connection, resolution) { return .mustRead }
        let command: Command
        switch resolution {
        case .command(let found): command = found
        case .unknownSubcommand(let container) where container.definition.hidesSubcommands: command = container
        default: return nil
        }
        noteInHand(connection, rest: rest)
        let local = localCommands[command.index]
        if local == .quit || local == .reset { return nil }
        if isConfirmed(connection) { settleLogin(connection) }
        let credentials = connection.transaction == nil ? credentials(of: local) : nil
        if let credentials, let next = access.throttle.nextAttempt(of: source(of: credentials, connection)), now.instant < next {
            // Clients that gave up would heap up in front of the right password.
            guard connection.hasInputEnded && connection.isIdle else { return lookAgain(at: connection, next) }
            replyError(connection, "ERR too many wrong passwords from this host, try again")
            closeAfterOutput(connection)
            return .taken
        }
        if !connection.login.isAccepted { return admitNewcomer(connection, command, credentials) }
        if (credentials != nil || local == .aclSave) && !isConfirmed(connection) { return awaitOrGiveUp(connection, command) }
        if connection.login.isGuarded,
            let denial = group.machine.users[id: connection.login.user]?.denial(of: command, arguments, table)
        {
            // The right may have been given through another node just now.
            if !isConfirmed(connection) && !isCutOff { return awaitConfirmation(connection) }
            return deny(connection, command, denial)
        }
        return concealPasswords(connection, command)
    }

    private func admitNewcomer(_ connection: ClientConnection, _ command: Command, _ credentials: Credentials?) -> Taken? {
        let users = knownUsers
        let user = claimedUser(connection, in: users)
        let denial = user?.denial(of: command, arguments, table)
        let isStranger = isStranger(connection, to: users)
        if !isConfirmed(connection) {
            // A password waits equally long, right or wrong: the time would tell it before the attempt is counted.
            let passes = credentials == nil && user != nil && denial == nil
            if !goesByKnownUsers(connection, command, passes: passes) { return awaitOrGiveUp(connection, command) }
            if !passes && !hasUsers && users.standard.isOpen {
                // Closed, or what follows a refused MULTI or SELECT could be carried out without it.
                replyError(connection, loadingError)
                closeAfterOutput(connection)
                return .taken
            }
        }
        if isStranger {
            logRefusal(connection, "protected mode is on, and the user 'default' has no password")
            statistics.connectionsRejected += 1
            replyError(connection, Node.protectedError)
            closeAfterOutput(connection)
            return .taken
        }
        if let denial { return deny(connection, command, denial) }
        if user != nil || command.flags.contains(.noAuth) && connection.transaction == nil { return nil }
        return refuse(connection, command, "NOAUTH Authentication required.")
    }

    // MARK: without the present users

    private var isCutOff: Bool {
        if isStuckWithoutRoom || group.isDiverged { return true }
        return group.raft.leader == nil && group.leaderlessSince.map { now.instant - $0 >= Node.cutOffAfter } ?? false
    }

    /// Whether the command in hand has no more reason to wait for the present users.
    func isHopeless(_ connection: ClientConnection) -> Bool {
        isRefusingCommands || awaitsFirstUsers && now.instant - connection.login.command.seenAt > options.noLeaderGrace
    }

    /// Whether the users that the node knows decide now. That is for what an operator needs of a cluster in trouble, and never for a command on data.
    ///
    /// - Parameter passes: whether they would let it pass.
    private func goesByKnownUsers(_ connection: ClientConnection, _ command: Command, passes: Bool) -> Bool {
        let local = localCommands[command.index]
        if connection.transaction != nil { return local == .discard }
        let hasWaited =
            isRefusingCommands
            || now.instant - connection.login.command.seenAt >= (passes ? Node.patience : Node.patienceBeforeRefusal)
        if group.machine.isSuspended && hasWaited && hasUsers && (local == .shutdown || isAnsweredBesideScript(command)) {
            return true
        }
        switch local {
        case nil, .monitor, .clientTracking, .configSet, .aclLoad, .aclSave: return false
        case .memberAdd, .memberRemove: return isCutOff && group.raft.leader == nil
        case .memberList: return hasWaited || isCutOff
        case .snapshotTake, .snapshotStatus, .snapshotList, .snapshotFetch, .snapshotAbort, .snapshotRemove: return isCutOff
        default: return command.flags.contains(.admin) ? isCutOff && hasUsers : hasWaited || isCutOff
        }
    }

    private func awaitOrGiveUp(_ connection: ClientConnection, _ command: Command) -> Taken {
        if !isHopeless(connection) { return awaitConfirmation(connection) }
        return refuse(connection, command, isRefusingCommands ? group.refusal.description : loadingError)
    }

    private var loadingError: String {
        let isTooOld = awaitsFirstUsers && !group.machine.isBlank && group.machine.clusterVersion < .third
        return "LOADING this node does not have the cluster's users yet, the command was not executed"
            + (isTooOld ? "; there are users when all nodes run a release that has them" : "")
    }

    // MARK: refusals

    private func deny(_ connection: ClientConnection, _ command: Command, _ denial: Denial) -> Taken {
        if !connection.isIdle { return .mustWait }
        connection.lastCommandName = command.fullName
        note(denial, connection.transaction == nil ? .toplevel : .multi, connection)
        return refuse(connection, command, "NOPERM \(denial.message)")
    }

    /// Answers the command in `arguments` with an error in its turn. A transaction that it stands in fails.
    func refuse(_ connection: ClientConnection, _ command: Command, _ text: String) -> Taken {
        if !connection.isIdle { return .mustWait }
        statistics.commandCounts[command.index].rejected += 1
        guard let transaction = connection.transaction else {
            beginReply(connection)
            connection.lastCommandAt = now.instant
            replyError(connection, text)
            return .taken
        }
        let isOnce = command.access == .once && arguments.count == 3 && arguments[2].equalsIgnoringCase("exec")
        if isOnce || localCommands[command.index] == .exec {
            abortExec(connection, command, "EXECABORT Transaction discarded because of: \(text)")
        } else {
            refuseQueued(connection, transaction, text)
        }
        return .taken
    }

    /// Counts a denial, and keeps it for ACL LOG.
    func note(_ denial: Denial, _ context: Denial.Context, _ connection: ClientConnection?) {
        statistics.denials[denial.reason.rawValue] += 1
        access.log.note(
            denial, context, client: connection.map { describe($0) } ?? "", now: now.wall.milliseconds,
            limit: configuration.denialLogMax)
    }

    /// The state machine has refused a command of this node's client.
    func noteDenied(at place: Int) {
        let (denial, command, context, connection) = group.machine.execution.deliveries.denials[place]
        note(denial, context, clients[connection])
        statistics.commandCounts[command.index].rejected += 1
        // It was counted as a call when it was taken, and as a failure by its reply.
        let counts = statistics.commandCounts[command.index]
        if context == .toplevel && counts.calls > 0 && counts.failed > 0 {
            statistics.commandCounts[command.index].calls -= 1
            statistics.commandCounts[command.index].failed -= 1
        }
    }
}
