import Base
import Consensus
import Database
import RESP

/// Checks a command before it is dispatched: is its client authenticated, may it run the command, and does its
/// listener serve it? (docs/internals/access.md)
final class CommandAdmission {
    /// How long a status command waits for confirmed users before it is checked against the node's possibly stale copy. The
    /// longer wait applies if that copy would refuse the command.
    private static let confirmationWait: Nanoseconds = .milliseconds(100)
    private static let confirmationWaitBeforeRefusal: Nanoseconds = .milliseconds(750)
    /// After this long without a leader, the node is not merely starting or between two leaders.
    private static let cutOffAfter: Nanoseconds = .milliseconds(1000)

    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let users: UserDirectory
    private let denials: DenialRecorder
    private let authenticator: Authenticator
    private let reserve: ClientReserve
    private let transactions: Transactions
    private let busyScript: BusyScriptCommands
    private let clusterPort: ClusterPort
    private let sentinelPort: SentinelPort

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, transactions: Transactions,
        busyScript: BusyScriptCommands, clusterPort: ClusterPort, sentinelPort: SentinelPort
    ) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        self.clients = clients.table
        recorder = clients.recorder
        users = clients.users
        denials = clients.denials
        authenticator = clients.authenticator
        reserve = clients.reserve
        self.transactions = transactions
        self.busyScript = busyScript
        self.clusterPort = clusterPort
        self.sentinelPort = sentinelPort
    }

    /// Returns nil if the command may proceed. The command begins `rest` bytes before the end of the input.
    func admit(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, rest: Int) -> Dispatch? {
        if connection.login.isOverLimit, let outcome = reserve.take(command, from: connection) { return outcome }
        if let outcome = authorize(command, arguments, from: connection, rest: rest) { return outcome }
        switch connection.listener {
        case .ordinary, .unix: return nil
        case .sentinel: return sentinelPort.take(command, arguments, from: connection)
        case .cluster:
            if let error = clusterPort.refusal(of: command, arguments) { return refuse(command, arguments, connection, error) }
            return clusterPort.take(command, arguments, from: connection)
        }
    }

    @inline(__always)
    private func authorize(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, rest: Int) -> Dispatch?
    {
        authenticator.noteCommand(of: connection, rest: rest)
        let local: LocalCommand? = context.traits.local(command)
        if local == .quit || local == .reset { return nil }
        let isConfirmed: Bool = authenticator.isConfirmed(connection)
        if isConfirmed { authenticator.resolveLogin(connection) }
        let hasCredentials: Bool = connection.transaction == nil && Credentials.passwordIndex(in: arguments, of: local) != nil
        if hasCredentials, authenticator.hasSeenWrongPassword, let credentials = Credentials(in: arguments, of: local),
            let next = authenticator.nextAttempt(with: credentials, from: connection), context.now.instant < next
        {
            // Drop clients that have closed their sending side, so that their attempts don't delay one with the right password.
            guard connection.flow.hasInputEnded && connection.isIdle else { return authenticator.retry(connection, at: next) }
            return refuseAndClose(connection, "ERR too many wrong passwords from this host, try again")
        }
        if !connection.login.isAccepted {
            return admitUnauthenticated(command, arguments, connection, hasCredentials: hasCredentials)
        }
        if (hasCredentials || local == .aclSave) && !isConfirmed { return awaitOrRefuse(command, arguments, connection) }
        if connection.login.needsAccessCheck,
            let denial = replica.machine.user(connection.login.user)?.denial(of: command, arguments, replica.table)
        {
            // The permission may have been granted through another node just now.
            if !isConfirmed && !isCutOff { return awaitUnlessOverdue(command, arguments, connection) }
            return deny(command, arguments, connection, denial)
        }
        return context.traits.mayHoldSecrets(command.index) ? keepPasswordsOutOfLog(command, arguments, connection) : nil
    }

    private func admitUnauthenticated(
        _ command: Command, _ arguments: Arguments, _ connection: ClientConnection, hasCredentials: Bool
    ) -> Dispatch? {
        let known: Users = users.known
        let user: User? = users.claimedUser(connection, in: known)
        let denial: Denial? = user?.denial(of: command, arguments, replica.table)
        if !authenticator.isConfirmed(connection) {
            // Right and wrong passwords wait equally long. Otherwise the delay would reveal the result before the attempt is
            // counted.
            let passes: Bool = !hasCredentials && user != nil && denial == nil
            if !knownUsersDecide(command, connection, passes: passes) { return awaitOrRefuse(command, arguments, connection) }
            // Close the connection. Otherwise the commands after a refused MULTI or SELECT could run without it.
            if !passes && !users.hasClusterUsers && known.standard.isOpen { return refuseAndClose(connection, loadingError) }
        }
        if users.isDeniedByProtectedMode(connection, known) {
            denials.logRefusedLogin(connection, "protected mode is on, and the user 'default' has no password")
            context.statistics.connectionsRejected += 1
            return refuseAndClose(connection, ErrorText.protectedMode)
        }
        if let denial { return deny(command, arguments, connection, denial) }
        if user != nil || command.flags.contains(.noAuth) && connection.transaction == nil { return nil }
        return refuse(command, arguments, connection, "NOAUTH Authentication required.")
    }

    /// Makes a local command linearizable: it waits until the node has applied a read index that was requested after the command arrived. Nil if
    /// it may proceed.
    func awaitCurrentState(_ command: Command, _ arguments: Arguments, from connection: ClientConnection, rest: Int) -> Dispatch?
    {
        authenticator.noteCommand(of: connection, rest: rest)
        return authenticator.isConfirmed(connection) ? nil : awaitOrRefuse(command, arguments, connection)
    }

    // MARK: without confirmed users

    /// Whether this node can't expect to confirm the users soon: its disk is full, it has diverged, or it has long had no leader.
    private var isCutOff: Bool {
        if disk.isStuck || replica.isDiverged || replica.shardFault != nil { return true }
        return replica.leader == nil
            && replica.leaderlessSince.map { context.now.instant - $0 >= CommandAdmission.cutOffAfter } ?? false
    }

    /// Whether the command may be checked against this node's unconfirmed copy of the users. This is allowed for commands that an
    /// operator needs during an outage, and never for data commands.
    ///
    /// - Parameter passes: whether that copy would admit the command.
    private func knownUsersDecide(_ command: Command, _ connection: ClientConnection, passes: Bool) -> Bool {
        let local: LocalCommand? = context.traits.local(command)
        if connection.transaction != nil { return local == .discard }
        let wait: Nanoseconds = passes ? CommandAdmission.confirmationWait : CommandAdmission.confirmationWaitBeforeRefusal
        let hasWaited: Bool = replica.isRefusingCommands || context.now.instant - connection.login.command.seenAt >= wait
        if replica.isSuspended && hasWaited && users.hasClusterUsers
            && (local == .shutdown || busyScript.answersAtOnce(command))
        {
            return true
        }
        switch local {
        case nil, .monitor, .clientTracking, .configSet, .aclLoad, .aclSave, .snapshotLog: return false
        case .shardAbort, .shardAdd, .shardEnable, .shardMove, .shardPlace, .shardRemove, .shardSizes: return false
        case .shardDescribe, .shardDrop, .shardPrefixes, .shardReplace, .shardWorkload: return false
        case .snapshotRemote, .snapshotReport, .snapshotRetire: return false
        case .memberAdd, .memberRemove: return isCutOff && replica.raft.leader == nil && !users.awaitsReset
        case .memberList: return hasWaited || isCutOff
        case .snapshotTake, .snapshotStatus, .snapshotList, .snapshotFetch, .snapshotAbort, .snapshotRemove:
            return isCutOff && !users.awaitsReset
        default: return command.flags.contains(.admin) ? isCutOff && users.hasClusterUsers : hasWaited || isCutOff
        }
    }

    private func awaitOrRefuse(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection) -> Dispatch {
        // The node keeps losing its leader before it answers. A local command first waits for its own fallback.
        if connection.login.command.place < connection.login.overdue && context.traits.local(command) == nil {
            return refuse(command, arguments, connection, replica.refusal)
        }
        if !authenticator.cannotConfirm(connection) { return awaitUnlessOverdue(command, arguments, connection) }
        return refuse(command, arguments, connection, replica.isRefusingCommands ? replica.refusal : loadingError)
    }

    /// Bounds the wait on a node that finds a leader too often to count as cut off. The waits in `knownUsersDecide` end earlier.
    @inline(never)
    private func awaitUnlessOverdue(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection) -> Dispatch {
        let waitMax: Nanoseconds = max(context.options.noLeaderGrace, CommandAdmission.cutOffAfter)
        if replica.leader != nil || context.now.instant - connection.login.command.seenAt <= waitMax {
            return authenticator.awaitConfirmation(connection)
        }
        connection.login.overdue = connection.bytesIn
        return refuse(command, arguments, connection, replica.refusal)
    }

    private var loadingError: String {
        if users.awaitsOtherShards {
            return ErrorText.newShardNotConnected
        }
        return ErrorText.usersNotLoaded
    }

    // MARK: passwords

    /// Keeps plain-text passwords out of the Raft log, which gets only hashes. Returns nil if the command may proceed.
    private func keepPasswordsOutOfLog(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection) -> Dispatch? {
        switch command.access {
        case .setUser:
            do {
                arguments.replace(with: try Rules.withHashedPasswords(arguments.copies, table: replica.table))
                return nil
            } catch {
                return refuse(command, arguments, connection, "ERR \(error)")
            }
        case .once where context.traits.wrapsSecrets(command, arguments):
            return refuse(
                command, arguments, connection,
                "ERR KV.ONCE only accepts data commands that can't contain a password; nothing was executed")
        case .setParameter where (1..<arguments.count).contains(where: { arguments[$0].equalsIgnoringCase("requirepass") }):
            return refuse(command, arguments, connection, "ERR 'requirepass' is set with CONFIG SET")
        case .dryRun where connection.transaction == nil && context.traits.wrapsSecrets(command, arguments):
            // A read that is pipelined with writes would go through the log, so this command runs alone.
            if !connection.isIdle { return .mustWait }
            connection.requests.hold()
            return nil
        default: return nil
        }
    }

    // MARK: refusals

    private func refuseAndClose(_ connection: ClientConnection, _ text: String) -> Dispatch {
        clients.close(connection, withError: text)
        return .taken
    }

    private func deny(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection, _ denial: Denial) -> Dispatch {
        if !connection.isIdle { return .mustWait }
        recorder.noteSeen(command, from: connection)
        connection.mode.note(context.traits.local(command), arguments)
        denials.note(denial, connection.transaction == nil ? .toplevel : .multi, connection)
        return refuse(command, arguments, connection, "NOPERM \(denial.message)")
    }

    /// Answers with an error once the connection is idle. An open transaction fails.
    private func refuse(_ command: Command, _ arguments: Arguments, _ connection: ClientConnection, _ text: String) -> Dispatch {
        connection.isIdle ? transactions.refuse(command, arguments, of: connection, text) : .mustWait
    }
}
