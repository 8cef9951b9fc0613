import Base

/// An ACL user that is created once and revoked once. So a command with an unknown outcome cannot undo an acknowledged one,
/// however late it takes effect.
struct ACLUser {
    enum Stage { case granting, granted, revoking, revoked }

    /// How the user is revoked: by a rule of ACL SETUSER, or by ACL DELUSER.
    enum Revocation: String, CaseIterable {
        case off, resetpass, resetkeys, nocommands, deletion

        /// Whether the revocation also affects connections that are already logged in.
        var reachesConnections: Bool { self != .off && self != .resetpass }
    }

    let revocation: Revocation
    var stage = Stage.granting
    /// ACL DELUSER was sent, which closes its connections.
    var mayBeDeleted = false
}

/// The step that a reply to an ACL client belongs to. Users are identified by number, and a stage is the one at the time
/// of sending.
enum UserStep {
    case change(Int, to: ACLUser.Stage)
    case login(Int, ACLUser.Stage)
    case access(ACLUser.Stage?)
}

/// The login state of an ACL client's connection.
struct LoginState {
    /// The user in its most recent AUTH.
    var lastUser: Int?
    /// That user's stage when AUTH was sent; nil if the login failed.
    var stageAtLogin: ACLUser.Stage?
}

/// ACL checks. One client creates and revokes users, and other clients log in as them at any node. An
/// acknowledged change must be in effect on every node.
final class ACLWorkload: Component {
    /// The users that were created.
    private var users: [ACLUser] = []

    /// The number of most recent users that are in use. Older ones are deleted.
    private static let usersInUse = 3

    private func userName(_ user: Int) -> String { "\(world.uniqueName("user")).\(user)" }

    func addClients() {
        if options.aclUserCount > 0 { world.addClient(.aclAdmin, waitsForever: false) }
        for index in 0..<options.aclUserCount { world.addClient(.aclUser, waitsForever: index % 2 == 0) }
    }

    func sendUserChanges(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let inUse = users.indices.suffix(Self.usersInUse)
        if let user = inUse.dropLast().first(where: { users[$0].stage == .granted }) {
            users[user].stage = .revoking
            let (name, rule) = (userName(user), users[user].revocation)
            if rule == .deletion { users[user].mayBeDeleted = true }
            return send(
                rule == .deletion ? "ACL DELUSER \(name)" : "ACL SETUSER \(name) \(rule.rawValue)",
                .user(.change(user, to: .revoked)))
        }
        if inUse.count == Self.usersInUse {
            users[inUse.lowerBound].mayBeDeleted = true
            send("ACL DELUSER \(userName(inUse.lowerBound))", .any)
        }
        send("ACL SETUSER \(userName(users.count)) on >secret ~* +@all", .user(.change(users.count, to: .granted)))
        users.append(ACLUser(revocation: client.random.choice(of: ACLUser.Revocation.allCases)))
    }

    func sendAccess(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        if !users.isEmpty, client.random.chance(1, in: client.login.stageAtLogin == nil ? 2 : 8) {
            let user = users.count - 1 - client.random.index(below: min(users.count, Self.usersInUse))
            client.login.lastUser = user
            client.link?.users.append(user)
            send("AUTH \(userName(user)) secret", .user(.login(user, users[user].stage)))
        }
        let command = client.random.choice(of: ["GET", "INCR"])
        send("\(command) \(world.uniqueName("visits"))", .user(.access(client.login.lastUser.map { users[$0].stage })))
    }

    func takeUser(_ step: UserStep, _ reply: Reply, _ client: Client) throws(Violation) {
        note("client \(client.index): \(step) → \(reply), at node \((client.link?.machines[1] ?? -1) + 1)")
        switch step {
        case .change(let user, let stage):
            // A new cluster supports users only after the entry that raises its cluster version.
            if world.isRefusal(reply) || stage == .granted && reply.isError("ERR this command can be used when all nodes") {
                return
            }
            if reply.isError { throw Violation(.reply, "a change of \(userName(user)) is answered with \(reply)") }
            users[user].stage = stage
        case .login(let user, let stage):
            client.login.stageAtLogin = reply == .ok ? stage : nil
            if reply != .ok, !world.isRefusal(reply), client.link?.isAccepted == true, stage == .granted,
                users[user].stage == .granted
            {
                throw Violation(.access, "\(userName(user)) was created, but its login is answered with \(reply)")
            }
        case .access(let stage):
            if !reply.isError { client.link?.isAccepted = true }
            guard !world.isRefusal(reply), let user = client.login.lastUser, let stageAtLogin = client.login.stageAtLogin else {
                return
            }
            let rule = users[user].revocation
            if !reply.isError, stageAtLogin == .revoked || stage == .revoked && rule.reachesConnections {
                throw Violation(
                    .access,
                    "\(userName(user)) was revoked (\(rule)), but client \(client.index) still accesses data as that user")
            }
            if reply.isError, users[user].stage == .granted {
                throw Violation(.access, "\(userName(user)) has all permissions, but client \(client.index) gets \(reply)")
            }
        }
    }

    /// Whether a node may close this connection because of a user that its client logged in as.
    func mayBeClosed(_ link: Link) -> Bool { link.users.contains { users[$0].mayBeDeleted || !link.isAccepted } }
}
