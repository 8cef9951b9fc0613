import Base
import Consensus
import Node
import ReferenceModel

/// What a conversation knows about its login.
struct LoginRecord {
    /// The node has checked the login against current users. Until then, a node in trouble may answer AUTH from its own copy.
    var isConfirmed: Bool = false
    /// Credentials that only such a stale copy has accepted, and the entry from which on they were invalid.
    var stale: (name: String, password: String, since: UInt64)?
    /// The last wrong password: its user, and when it was sent.
    var failure: (name: String, sentAt: Instant)?
    /// The last denial, as fields of ACL LOG.
    var denial: [(name: String, value: String)] = []
}

/// The checks of what a node decides about logins and permissions before a command reaches the store
/// (docs/internals/access.md). Like a read, a login or a denial must be right for some state while the command was in flight. A
/// local command may be allowed by any state that the node can have had.
extension Conversation {
    /// The user name and password in AUTH or HELLO.
    static func credentials(in words: Words) -> (name: String, password: String)? {
        guard words[0] == "AUTH" || words[0] == "HELLO", let place = words.firstIndex(of: "AUTH"), place + 2 < words.count else {
            return nil
        }
        return (words[place + 1], words[place + 2])
    }

    /// Returns true if the node has denied the command, which then has no other effect.
    func takeAdmission(_ reply: Reply, to request: Request) throws(Violation) -> Bool {
        if request.words == ["RESET"] { login = LoginRecord() }
        try checkReport(reply, to: request)
        if let (name, password) = Conversation.credentials(in: request.words) {
            return try takeLogin(name, password, reply, request)
        }
        if session.userID == 0 { return false }
        var next: Session = session
        var isLocal: Bool = true
        if case .store(let operation) = next.route(request.words) {
            if isNextInLog(operation) { return false }
            isLocal = false
        }
        let prefix: String = session.queued != nil && request.words.last == "EXEC" ? Conversation.abortPrefix : ""
        if reply.isError(prefix + "NOPERM ") {
            try takeDenial(reply, prefix: prefix, request)
            return true
        }
        func isDenied(from index: UInt64) -> Bool {
            timeline.users.states(from: index).allSatisfy { $0[id: session.userID]?.denial(of: request.words) != nil }
        }
        if isLocal, isDenied(from: request.applied.rawValue),
            !conditions.world.tolerates(
                .stalePermissions, if: conditions.wasIsolated(since: request.sentAt) && !isDenied(from: 0))
        {
            throw mismatch(request, "gets \(reply), but \(session.userName) has no permission for it", .access)
        }
        return false
    }

    /// The index of the last entry that a node must have applied before it decides on a request.
    func freshIndex(for request: Request) -> UInt64 { timeline[max(request.version, answeredVersion)].index }

    /// The users by which a node may decide on a request. If a script suspends the entry that has the connection's previous
    /// command, the node continues with the request before the rest of that entry.
    private func freshUsers(for request: Request) -> [Users] {
        let later: [Users] = timeline.users.states(from: freshIndex(for: request))
        guard answeredVersion > request.version, let client = link.clientID else { return later }
        return timeline[answeredVersion].usersInEntry(since: client) + later
    }

    private func takeDenial(_ reply: Reply, prefix: String, _ request: Request) throws(Violation) {
        let states: [Users] =
            conditions.wasIsolated(since: request.sentAt) ? timeline.users.states(from: 0) : freshUsers(for: request)
        let denials: [User.Denial] = states.compactMap { $0.denial(of: request.words, by: session.userID) }
        guard let denial = denials.first(where: { reply.isError("\(prefix)NOPERM \($0.message)") }) else {
            throw mismatch(
                request, "gets \(reply), but while it was in flight the model gave only \(denials.map(\.message))", .access)
        }
        let fresh: [User.Denial] = freshUsers(for: request).compactMap { $0.denial(of: request.words, by: session.userID) }
        conditions.world.tolerates(.stalePermissions, if: !fresh.contains { $0.message == denial.message })
        login.denial = [("reason", denial.reason), ("context", session.queued == nil ? "toplevel" : "multi")]
        if denials.allSatisfy({ $0.object == denial.object }) { login.denial.append(("object", denial.object)) }
        session.refuse(request.words)
    }

    private func takeLogin(_ name: String, _ password: String, _ reply: Reply, _ request: Request) throws(Violation) -> Bool {
        let isUnconfirmed: Bool = reply.isError("CLUSTERDOWN the password does not match")
        if reply.isError && !reply.isError("WRONGPASS ") && !isUnconfirmed { return false }
        if let failure = login.failure, failure.name == name, conditions.lastTurn < failure.sentAt + .milliseconds(10) {
            throw mismatch(request, "is answered without the delay after a wrong password", .access)
        }
        let hasWaited: Bool = conditions.lastTurn >= request.sentAt + .milliseconds(750)
        let mayBeStale: Bool = !login.isConfirmed && (hasWaited || conditions.wasIsolated(since: request.sentAt))
        let outcomes: [UInt64?] = logins(name, password, in: freshUsers(for: request))
        if reply.isError {
            if isUnconfirmed && !conditions.world.tolerates(.staleLogin, if: mayBeStale) {
                throw mismatch(request, "gets \(reply), but its node could confirm the users", .access)
            }
            if !isUnconfirmed && !outcomes.contains(nil) {
                throw mismatch(request, "gets \(reply), but the password is right", .access)
            }
            login.failure = (name, request.sentAt)
            login.denial = [("reason", "auth"), ("context", "toplevel"), ("object", "AUTH"), ("username", name)]
            return true
        }
        let ids: [UInt64] = outcomes.compactMap { $0 }
        guard let id = ids.first else {
            if !conditions.world.tolerates(.staleLogin, if: mayBeStale) {
                throw mismatch(request, "succeeds, but the model refuses that login", .access)
            }
            // The node checks it again once it has a read index, which may be older than this connection's last reply.
            login.stale = (name, password, timeline[request.version].index)
            return false
        }
        // The user may have been deleted and created again meanwhile.
        isAbandoned = mayBeStale || ids.last != id || !timeline.users.isKnownInLog(id)
        session.logIn(name, id: id)
        login.isConfirmed = true
        return false
    }

    /// The id of the user that a login gives in each state; nil where it fails.
    private func logins(_ name: String, _ password: String, in states: [Users]) -> [UInt64?] {
        states.map { $0[name: name].flatMap { $0.accepts(password: password) ? $0.id : nil } }
    }

    /// Checks a reply after a login that only stale users have accepted. Such a login must never give access to data.
    func takeAfterStaleLogin(_ reply: Reply) throws(Violation) {
        guard let stale = login.stale, let request = requests.first, Batch.isPlain(request.words),
            logins(stale.name, stale.password, in: timeline.users.states(from: stale.since)).allSatisfy({ $0 == nil })
        else {
            isAbandoned = true
            return
        }
        // Before a login, a command has at most 10 arguments (docs/reference/limits.md).
        if request.words.count > 10 && reply.isError("ERR Protocol error: unauthenticated multibulk length") {
            isAbandoned = true
            return
        }
        if !reply.isError("NOAUTH ") && Conversation.refusal(in: reply) == nil {
            throw mismatch(request, "gets \(reply) after a login as \(stale.name) with a revoked password", .access)
        }
        dropRequest()
    }

    // MARK: closing

    /// Whether the connection's user can change before its node has answered all requests.
    private var isChangingUser: Bool {
        login.stale != nil || pending.contains { $0 == ["RESET"] || Conversation.credentials(in: $0) != nil }
    }

    /// Whether the node may close the connection because of its user.
    var mayBeClosedForUser: Bool {
        // The model may not have applied the deletion yet, so this asks the node. ACL LIST compares the node's users with the model.
        let logged: UInt64? = conditions.machine.node?.machine.users[name: Array(session.userName.utf8)]?.id
        return isChangingUser || logged.flatMap(timeline.users.id(forLogged:)) != session.userID
    }

    /// A node must close the connections of a user in the turn in which it applies the deletion. A strict snapshot may delay that.
    func checkDeletedUser() throws(Violation) {
        guard session.userID != 0, !link.closesAfterOutput, !link.ends[0].isGone, !link.ends[1].isGone,
            conditions.machine.node?.openSnapshots.isEmpty == true, conditions.generation == conditions.machine.generation
        else { return }
        let users: Users = timeline.users.state(at: conditions.applied.rawValue).users
        if users[id: session.userID] != nil || users.changeCount < session.userID || isChangingUser { return }
        throw Violation(.access, "connection \(link.number) stays open after its user \(session.userName) was deleted")
    }
}
