import Base
import Database
import RESP

/// Logins (docs/internals/access.md). A node may be behind without knowing it, so a login is a read: it counts once the node has applied a read index
/// that was asked for after the login came. That also goes for who sends no password and is `default`.
extension Node {
    private static let lookInterval = Nanoseconds.milliseconds(50)

    /// Whether the node's users are the present ones for the command in hand.
    func isConfirmed(_ connection: ClientConnection) -> Bool {
        (connection.login.command.place < connection.login.confirmed || !options.access.confirmsLogins) && !awaitsFirstUsers
    }

    /// Makes the command that begins `rest` bytes before the end of the input the one in hand.
    func noteInHand(_ connection: ClientConnection, rest: Int) {
        let place = connection.bytesIn - UInt64(rest)
        if place != connection.login.command.place { connection.login.command = (place, now.instant) }
    }

    // MARK: waiting

    /// Has the command in hand looked at again when the users are confirmed, and now and then until they are.
    func awaitConfirmation(_ connection: ClientConnection) -> Taken {
        if group.leader == nil {
            access.awaitsLeader = true
        } else if connection.login.asked == nil && connection.login.confirmed <= connection.login.command.place {
            connection.login.asked = connection.bytesIn
            group.reads.open(now: now.instant).logins.append(connection.id)
        }
        return lookAgain(at: connection, now.instant + Node.lookInterval)
    }

    func lookAgain(at connection: ClientConnection, _ instant: Instant) -> Taken {
        if !connection.login.isWaiting { access.waiting.append(connection.id) }
        connection.login.isWaiting = true
        access.lookAt = min(access.lookAt, instant)
        return .mustWait
    }

    func wakeLogins() {
        guard access.lookAt <= now.instant || access.awaitsLeader && group.leader != nil else { return }
        for id in access.waiting {
            guard let connection = clients[id.rawValue], connection.login.isWaiting else { continue }
            connection.login.isWaiting = false
            resumable.append(id)
        }
        access.waiting.removeAll(keepingCapacity: true)
        access.lookAt = .never
        access.awaitsLeader = false
    }

    /// The read index of some connections is applied, or was not to be had.
    func answerLogins(_ ids: [ConnectionID], isConfirmed: Bool) {
        for id in ids {
            guard let connection = clients[id.rawValue], let asked = connection.login.asked.take(), isConfirmed else { continue }
            connection.login.confirmed = isPlanted("loginConfirmedForGood") ? UInt64.max : asked
            if connection.login.since < asked && !awaitsFirstUsers { settleLogin(connection) }
            if connection.login.isWaiting { resumable.append(id) }
            connection.login.isWaiting = false
        }
    }

    /// A command is over the limits of who has not logged in. True where that may be for users that are out of date: it is parsed again.
    func awaitsLimits(_ connection: ClientConnection, _ error: ProtocolError, rest: Int) -> Bool {
        guard error == .unauthenticatedBulkLength || error == .unauthenticatedMultibulkLength else { return false }
        noteInHand(connection, rest: rest)
        if isConfirmed(connection) || isHopeless(connection) { return false }
        limitParser(connection)
        _ = awaitConfirmation(connection)
        return true
    }

    // MARK: who it is

    /// The user that a connection which is not accepted would be; nil for none.
    func claimedUser(_ connection: ClientConnection, in users: Users) -> User? {
        if isStranger(connection, to: users) { return nil }
        guard let claim = connection.login.claim else { return users.standard.isOpen ? users.standard : nil }
        return users[name: claim.name].flatMap { $0.accepts(claim.hash) ? $0 : nil }
    }

    /// Whether protected mode keeps a connection out.
    func isStranger(_ connection: ClientConnection, to users: Users) -> Bool {
        isProtected && users.standard.isOpen && !ClientAddress.isLoopback(ClientAddress.host(of: connection.address))
    }

    /// Accepts a connection, if the node's users do, which are the present ones.
    func settleLogin(_ connection: ClientConnection) {
        if connection.login.isAccepted { return }
        if let user = claimedUser(connection, in: group.machine.users) { return accept(connection, as: user) }
        limitParser(connection)
    }

    private func accept(_ connection: ClientConnection, as user: User) {
        connection.login.isAccepted = true
        connection.login.isGuarded = user.isRestricted
        connection.login.user = user.id
        connection.login.claim = nil
        connection.parser.isAuthenticated = true
    }

    /// The connection is new, or as if it were (RESET).
    func logOut(_ connection: ClientConnection) {
        if connection.bytesIn > 0 { connection.login.since = connection.login.command.place }
        connection.login.isAccepted = false
        connection.login.isGuarded = true
        connection.login.user = 0
        connection.login.claim = nil
        connection.parser.isAuthenticated = claimedUser(connection, in: knownUsers) != nil
    }

    /// Has the next command parsed from its start, within the limits of who has not logged in.
    private func limitParser(_ connection: ClientConnection) {
        connection.parser = RequestParser(limits: configuration.requestLimits)
        connection.parser.isAuthenticated = false
    }

    func userName(of connection: ClientConnection) -> [UInt8] {
        connection.login.claim?.name ?? group.machine.users[id: connection.login.user]?.name ?? []
    }

    // MARK: passwords

    /// What AUTH or HELLO in `arguments` logs in with; of several the last.
    func credentials(of local: LocalCommand?) -> Credentials? {
        if local == .auth && arguments.count <= 3 {
            return Credentials(
                name: arguments.count == 2 ? User.defaultName : arguments[1].array,
                hash: Rules.hash(arguments[arguments.count - 1]))
        }
        if local != .hello { return nil }
        var (index, last) = (2, 0)
        while index + 2 < arguments.count {
            if arguments[index].equalsIgnoringCase("auth") { last = index }
            index += last == index ? 3 : 2
        }
        return last == 0 ? nil : Credentials(name: arguments[last + 1].array, hash: Rules.hash(arguments[last + 2]))
    }

    /// Whose attempts wait for each other (`LoginThrottle`).
    func source(of credentials: Credentials, _ connection: ClientConnection) -> UInt64 {
        (Array(ClientAddress.host(of: connection.address).utf8) + [0] + credentials.name).withView {
            hash($0, seed: group.machine.seed)
        }
    }

    /// AUTH [username] password
    func authenticate(_ connection: ClientConnection) {
        guard let credentials = credentials(of: .auth) else { return replyError(connection, "ERR syntax error") }
        if arguments.count == 2 && !knownUsers.standard.needsPassword {
            return replyError(
                connection,
                "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
            )
        }
        if logIn(connection, with: credentials) { connection.writer.ok() }
    }

    /// The login of HELLO; false after the error was replied.
    func greet(_ connection: ClientConnection) -> Bool {
        if let credentials = credentials(of: .hello) { return logIn(connection, with: credentials) }
        if connection.login.isAccepted || claimedUser(connection, in: knownUsers) != nil { return true }
        replyError(
            connection,
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be "
                + "used to authenticate the client and select the RESP protocol version at the same time")
        return false
    }

    /// False after the error was replied: the connection stays who it was.
    private func logIn(_ connection: ClientConnection, with credentials: Credentials) -> Bool {
        guard let user = knownUsers[name: credentials.name], user.accepts(credentials.hash) else {
            access.throttle.failed(source(of: credentials, connection), at: now.instant)
            note(Denial(.auth, ByteView("AUTH"), user: credentials.name), .toplevel, connection)
            logRefusal(connection, "wrong name or password; ACL LOG has more")
            replyError(connection, "WRONGPASS invalid username-password pair or user is disabled.")
            return false
        }
        if isConfirmed(connection) {
            accept(connection, as: user)
        } else {
            check(!connection.login.isAccepted, "who is accepted changes its user by the present users alone")
            connection.login.claim = credentials
            connection.login.since = connection.login.command.place
            connection.parser.isAuthenticated = true
        }
        return true
    }

    /// Tells the operator of a refused login, once a minute at most.
    func logRefusal(_ connection: ClientConnection, _ reason: String) {
        if let last = access.loggedAt, now.instant - last < .milliseconds(60_000) { return }
        access.loggedAt = now.instant
        log(.warning, "refused client \(connection.address): \(reason) (logged once a minute)")
    }
}
