import Base
import Consensus
import Database
import RESP

/// Authenticates clients (docs/internals/access.md).
///
/// A node's copy of the users may be stale, so a login is treated as a linearizable read. The users are *confirmed* for a command
/// once the node has applied a read index that it requested after the command arrived. This also applies to a client that sends
/// no password and becomes the user `default`.
final class Authenticator: NodeComponent {
    private static let retryInterval: Nanoseconds = .milliseconds(50)
    /// The leader may have no memory limit, so `awaitsNewCluster` needs a time limit.
    private static let newClusterWaitMax: Nanoseconds = .milliseconds(1000)
    private static let wrongPassword: String = "WRONGPASS invalid username-password pair or user is disabled."

    private let context: NodeContext
    private let replica: Replica
    private let reads: ReadIndexQueue
    private let clients: ClientTable
    private let subscribers: Subscribers
    private let users: UserDirectory
    private let denials: DenialRecorder
    /// Connections whose next command is retried, at `activeDeadline` at the latest.
    private var waiting: [ConnectionID] = []
    private(set) var activeDeadline: Instant = .never
    /// A waiting connection could not request a read index, because there was no leader.
    private var awaitsLeader: Bool = false
    private var throttle: LoginThrottle = LoginThrottle()

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, clients: ClientTable, subscribers: Subscribers,
        users: UserDirectory, denials: DenialRecorder
    ) {
        self.context = context
        replica = replication.replica
        reads = replication.readIndex
        self.clients = clients
        self.subscribers = subscribers
        self.users = users
        self.denials = denials
    }

    // MARK: confirming the users

    /// Makes the command that begins `rest` bytes before the end of the input the current one.
    func noteCommand(of connection: ClientConnection, rest: Int) {
        let place: UInt64 = connection.bytesIn - UInt64(rest)
        if place != connection.login.command.place { connection.login.command = (place, context.now.instant) }
    }

    /// Whether this node's users are up to date for the connection's current command.
    func isConfirmed(_ connection: ClientConnection) -> Bool {
        connection.login.command.place < connection.login.confirmed
            && !users.awaitsFirstUsers
    }

    /// Whether the current command should stop waiting for the users to be confirmed.
    func cannotConfirm(_ connection: ClientConnection) -> Bool {
        replica.isRefusingCommands || users.awaitsFirstUsers && hasWaitedTooLong(connection)
    }

    private func hasWaitedTooLong(_ connection: ClientConnection) -> Bool {
        context.now.instant - connection.login.command.seenAt > context.options.noLeaderGrace
    }

    /// Retries the current command when the users are confirmed, and periodically until then.
    func awaitConfirmation(_ connection: ClientConnection) -> Dispatch {
        if replica.leader == nil {
            awaitsLeader = true
            if hasWaitedTooLong(connection) { connection.login.overdue = connection.bytesIn }
        } else if connection.login.requestedThrough == nil && connection.login.confirmed <= connection.login.command.place {
            connection.login.requestedThrough = connection.bytesIn
            reads.open().logins.append(connection.id)
        }
        return retry(connection, at: context.now.instant + Authenticator.retryInterval)
    }

    func retry(_ connection: ClientConnection, at instant: Instant) -> Dispatch {
        if !connection.login.isWaiting { waiting.append(connection.id) }
        connection.login.isWaiting = true
        activeDeadline = min(activeDeadline, instant)
        return .mustWait
    }

    func beforeProposing() {
        guard activeDeadline <= context.now.instant || awaitsLeader && replica.leader != nil else { return }
        for id in waiting {
            guard let connection = clients[id], connection.login.isWaiting else { continue }
            connection.login.isWaiting = false
            clients.resume(id)
        }
        waiting.removeAll(keepingCapacity: true)
        activeDeadline = .never
        awaitsLeader = false
    }

    /// The read index of these connections is applied, or could not be obtained.
    func readIndexResolved(for ids: [ConnectionID], isConfirmed: Bool, by confirmation: ReadQueue.Confirmation? = nil) {
        for id in ids {
            guard let connection = clients[id], let requestedThrough = connection.login.requestedThrough.take(), isConfirmed,
                !awaitsNewCluster(connection)
            else { continue }
            connection.login.confirmed = requestedThrough
            // A connection that is not logged in has no earlier requests, which its reads would have to follow.
            connection.login.confirmation = connection.login.isAccepted ? nil : confirmation
            if connection.login.since < requestedThrough && !users.awaitsFirstUsers { resolveLogin(connection) }
            if connection.login.isWaiting { clients.resume(id) }
            connection.login.isWaiting = false
        }
    }

    /// Whether a new cluster's first memory budget is still on its way. Until then, nothing would stop a command that exhausts the
    /// memory of every node.
    private func awaitsNewCluster(_ connection: ClientConnection) -> Bool {
        guard replica.changes == 0 else { return false }
        let lacksBudget: Bool = context.account.limitBytes != MemoryAccount.unlimited && replica.budget.nodeLimitBytes == 0
        return lacksBudget && context.now.instant - connection.login.command.seenAt < Authenticator.newClusterWaitMax
    }

    /// Call when a command exceeds the parser's limits for unauthenticated clients. Returns true if stale users may be the cause;
    /// the command is then parsed again later.
    func retriesParsing(_ connection: ClientConnection, after error: ProtocolError, rest: Int) -> Bool {
        guard error == .unauthenticatedBulkLength || error == .unauthenticatedMultibulkLength else { return false }
        noteCommand(of: connection, rest: rest)
        if isConfirmed(connection) || cannotConfirm(connection) { return false }
        restrictParser(connection)
        _ = awaitConfirmation(connection)
        return true
    }

    // MARK: a connection's user

    /// Whether the connection is authenticated, or would be according to this node's unconfirmed copy of the users.
    func isOrWouldBeAccepted(_ connection: ClientConnection) -> Bool {
        connection.login.isAccepted || users.claimedUser(connection, in: users.known) != nil
    }

    /// Authenticates the connection if the current users accept its login. The users must be confirmed.
    func resolveLogin(_ connection: ClientConnection) {
        if connection.login.isAccepted { return }
        if let user = users.claimedUser(connection, in: replica.users) { return accept(connection, as: user) }
        restrictParser(connection)
    }

    private func accept(_ connection: ClientConnection, as user: User) {
        connection.login.isAccepted = true
        connection.login.needsAccessCheck = needsAccessCheck(connection, as: user)
        connection.login.user = user.id
        connection.login.claim = nil
        connection.parser.isAuthenticated = true
    }

    private func needsAccessCheck(_ connection: ClientConnection, as user: User) -> Bool {
        user.isRestricted || connection.listener == .sentinel || connection.login.isOverLimit
    }

    /// Resets the login state of a new connection, or of one that sent RESET.
    func logOut(_ connection: ClientConnection) {
        if connection.bytesIn > 0 { connection.login.since = connection.login.command.place }
        connection.login.isAccepted = false
        connection.login.needsAccessCheck = true
        connection.login.user = 0
        connection.login.claim = nil
        connection.parser.isAuthenticated = isOrWouldBeAccepted(connection)
    }

    /// Parses the next command again from its start, with the limits for unauthenticated clients.
    private func restrictParser(_ connection: ClientConnection) {
        connection.parser = RequestParser(limits: context.configuration.requestLimits)
        connection.parser.isAuthenticated = false
    }

    /// Call when the users have changed. Closes each connection whose user was deleted, or may no longer use the connection's
    /// subscriptions or MONITOR.
    func applyUserChanges() {
        let current: Users = replica.users
        var closing: [ClientConnection] = []
        for connection in clients.all where connection.login.isAccepted && !connection.isClosing {
            if let user = current[id: connection.login.user], !user.isRestricted || mayRemainLoggedIn(connection, as: user) {
                connection.login.needsAccessCheck = needsAccessCheck(connection, as: user)
            } else {
                closing.append(connection)
            }
        }
        for connection in closing.ordered(by: { $0.id < $1.id }) {
            // The client may have made this change itself. It runs no other command while it waits, but it could get messages.
            if connection.requests.wait?.mayChangeUsers == true && !connection.maySubscribe && !connection.isMonitor {
                connection.login.isRevoked = true
            } else {
                clients.closeAfterReply(connection)
            }
        }
        users.usersChanged()
    }

    private func mayRemainLoggedIn(_ connection: ClientConnection, as user: User) -> Bool {
        if connection.isMonitor, let monitor = replica.table.find(ByteView("monitor")), !user.mayRun(monitor) { return false }
        if connection.listener == .sentinel { return connection.sentinelSubscriptions.areAllowed(for: user) }
        if connection.routing?.channels?.areAllowed(for: user) == false { return false }
        if connection.maySubscribeInOtherShards, let routing = connection.routing, routing.subscriberRules != user.line {
            // This node doesn't know the channels and patterns of a command in flight, so any change of the rules ends them.
            guard connection.requests.answeredCount >= routing.subscribesThrough, routing.knownSubscriptionsAreAllowed(for: user)
            else { return false }
            routing.subscriberRules = user.line
        }
        return !subscribers.isSubscribed(connection)
            || replica.machine.allows(user, subscriptionsOf: context.reference(to: connection))
    }

    // MARK: passwords

    /// If not, no login is delayed.
    var hasSeenWrongPassword: Bool { !throttle.isEmpty }

    /// When this host may try a password for this user name again; nil if it has not failed recently.
    func nextAttempt(with credentials: Credentials, from connection: ClientConnection) -> Instant? {
        throttle.nextAttempt(of: throttleKey(credentials, connection))
    }

    private func throttleKey(_ credentials: Credentials, _ connection: ClientConnection) -> UInt64 {
        (Array(ClientAddress.host(of: connection.address).utf8) + [0] + credentials.name).withView {
            hash($0, seed: replica.machine.seed)
        }
    }

    /// Checks the credentials. On failure it replies with an error and returns false, and the connection keeps its user.
    func logIn(_ connection: ClientConnection, with credentials: Credentials) -> Bool {
        guard let user = users.known[name: credentials.name], user.accepts(credentials.hash) else {
            throttle.failed(throttleKey(credentials, connection), at: context.now.instant)
            denials.note(Denial(.auth, ByteView("AUTH"), user: credentials.name), .toplevel, connection)
            denials.logRefusedLogin(connection, "wrong name or password; see ACL LOG")
            // The password may have been set since this node last heard from a leader, and clients don't retry WRONGPASS.
            clients.replyError(connection, isConfirmed(connection) ? Authenticator.wrongPassword : ErrorText.unknownPassword)
            return false
        }
        if isConfirmed(connection) {
            accept(connection, as: user)
        } else {
            check(!connection.login.isAccepted, "a logged-in client changes user only after a confirmed read")
            connection.login.claim = credentials
            connection.login.since = connection.login.command.place
            connection.parser.isAuthenticated = true
        }
        return true
    }
}
