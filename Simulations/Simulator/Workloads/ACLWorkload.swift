import Base

/// An ACL user that is created once and revoked once. So a command with an unknown outcome cannot undo an acknowledged one,
/// however late it takes effect.
struct Pass {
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

/// The step that a reply to the warden or a guest belongs to. Users are identified by number, and a stage is the one at the time
/// of sending.
enum UserStep {
    case change(Int, to: Pass.Stage)
    case login(Int, Pass.Stage)
    case access(Pass.Stage?)
}

/// The login state of a guest's connection.
struct Visit {
    /// The user in its most recent AUTH.
    var shown: Int?
    /// That user's stage when AUTH was sent; nil if the login failed.
    var admitted: Pass.Stage?
}

/// ACL checks. One client (the warden) creates and revokes users, and other clients (guests) log in as them at any node. An
/// acknowledged change must be in effect on every node.
final class ACLWorkload: Component {
    /// The users that were created.
    private var passes: [Pass] = []

    /// The number of most recent users that are in use. Older ones are deleted.
    private static let passesInUse = 3

    private func userName(_ pass: Int) -> String { "\(world.ownName("user")).\(pass)" }

    func buildGuests() {
        if options.guestCount > 0 { world.addClient(.warden, isPatient: false) }
        for index in 0..<options.guestCount { world.addClient(.guest, isPatient: index % 2 == 0) }
    }

    func sendUsers(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let inUse = passes.indices.suffix(Self.passesInUse)
        if let pass = inUse.dropLast().first(where: { passes[$0].stage == .granted }) {
            passes[pass].stage = .revoking
            let (name, rule) = (userName(pass), passes[pass].revocation)
            if rule == .deletion { passes[pass].mayBeDeleted = true }
            return send(
                rule == .deletion ? "ACL DELUSER \(name)" : "ACL SETUSER \(name) \(rule.rawValue)",
                .user(.change(pass, to: .revoked)))
        }
        if inUse.count == Self.passesInUse {
            passes[inUse.lowerBound].mayBeDeleted = true
            send("ACL DELUSER \(userName(inUse.lowerBound))", .any)
        }
        send("ACL SETUSER \(userName(passes.count)) on >secret ~* +@all", .user(.change(passes.count, to: .granted)))
        passes.append(Pass(revocation: client.random.choice(of: Pass.Revocation.allCases)))
    }

    func sendVisit(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        if !passes.isEmpty, client.random.chance(1, in: client.visit.admitted == nil ? 2 : 8) {
            let pass = passes.count - 1 - client.random.index(below: min(passes.count, Self.passesInUse))
            client.visit.shown = pass
            client.link?.passes.append(pass)
            send("AUTH \(userName(pass)) secret", .user(.login(pass, passes[pass].stage)))
        }
        let command = client.random.choice(of: ["GET", "INCR"])
        send("\(command) \(world.ownName("visits"))", .user(.access(client.visit.shown.map { passes[$0].stage })))
    }

    func takeUser(_ step: UserStep, _ reply: Reply, _ client: Client) throws(Violation) {
        note("client \(client.index): \(step) → \(reply), at node \((client.link?.machines[1] ?? -1) + 1)")
        switch step {
        case .change(let pass, let stage):
            // A new cluster supports users only after the entry that raises its cluster version.
            if world.isRefusal(reply) || stage == .granted && reply.isError("ERR this command can be used when all nodes") {
                return
            }
            if reply.isError { throw Violation(.reply, "a change of \(userName(pass)) is answered with \(reply)") }
            passes[pass].stage = stage
        case .login(let pass, let stage):
            client.visit.admitted = reply == .ok ? stage : nil
            if reply != .ok, !world.isRefusal(reply), client.link?.isAccepted == true, stage == .granted,
                passes[pass].stage == .granted
            {
                throw Violation(.access, "\(userName(pass)) was made, and its login is answered with \(reply)")
            }
        case .access(let stage):
            if !reply.isError { client.link?.isAccepted = true }
            guard !world.isRefusal(reply), let pass = client.visit.shown, let admitted = client.visit.admitted else { return }
            let rule = passes[pass].revocation
            if !reply.isError, admitted == .revoked || stage == .revoked && rule.reachesConnections {
                throw Violation(
                    .access, "\(userName(pass)) was shut out (\(rule)), and client \(client.index) reaches data as it")
            }
            if reply.isError, passes[pass].stage == .granted {
                throw Violation(.access, "\(userName(pass)) has all rights, and client \(client.index) gets \(reply)")
            }
        }
    }

    /// Whether a node may close this connection because of a user that its client logged in as.
    func mayBeClosed(_ link: Link) -> Bool { link.passes.contains { passes[$0].mayBeDeleted || !link.isAccepted } }
}
