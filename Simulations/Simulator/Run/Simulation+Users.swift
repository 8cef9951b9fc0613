import Base

/// A user that is made once and shut out once: whenever a command of unknown outcome takes effect, it undoes nothing that was acknowledged.
struct Pass {
    enum Stage { case granting, granted, revoking, revoked }

    /// How it is shut out: a rule of ACL SETUSER, or ACL DELUSER.
    enum Revocation: String, CaseIterable {
        case off, resetpass, resetkeys, nocommands, deletion

        /// Whether it also reaches who has logged in before.
        var reachesConnections: Bool { self != .off && self != .resetpass }
    }

    let revocation: Revocation
    var stage = Stage.granting
    /// ACL DELUSER was sent, which closes its connections.
    var mayBeDeleted = false
}

/// What a reply to the warden or to a guest belongs to. Passes go by number; a stage is that of the moment of sending.
enum UserStep {
    case change(Int, to: Pass.Stage)
    case login(Int, Pass.Stage)
    case access(Pass.Stage?)
}

/// What a guest knows of its connection.
struct Visit {
    /// The pass that it has sent last.
    var shown: Int?
    /// The stage of that pass when it was sent; nil where it was not taken.
    var admitted: Pass.Stage?
}

/// A warden makes users and shuts them out, and guests log in as them at any node. What was acknowledged holds everywhere at once.
extension Simulation {
    /// So many of the newest passes are in use; older users are deleted.
    private static let passesInUse = 3

    private func userName(_ pass: Int) -> String { "\(ownName("user")).\(pass)" }

    func buildGuests() {
        if options.guestCount > 0 { addClient(.warden, isPatient: false) }
        for index in 0..<options.guestCount { addClient(.guest, isPatient: index % 2 == 0) }
    }

    func sendUsers(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let inUse = passes.indices.suffix(Simulation.passesInUse)
        if let pass = inUse.dropLast().first(where: { passes[$0].stage == .granted }) {
            passes[pass].stage = .revoking
            let (name, rule) = (userName(pass), passes[pass].revocation)
            if rule == .deletion { passes[pass].mayBeDeleted = true }
            return send(
                rule == .deletion ? "ACL DELUSER \(name)" : "ACL SETUSER \(name) \(rule.rawValue)",
                .user(.change(pass, to: .revoked)))
        }
        if inUse.count == Simulation.passesInUse {
            passes[inUse.lowerBound].mayBeDeleted = true
            send("ACL DELUSER \(userName(inUse.lowerBound))", .any)
        }
        send("ACL SETUSER \(userName(passes.count)) on >secret ~* +@all", .user(.change(passes.count, to: .granted)))
        passes.append(Pass(revocation: client.random.choice(of: Pass.Revocation.allCases)))
    }

    func sendVisit(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        if !passes.isEmpty, client.random.chance(1, in: client.visit.admitted == nil ? 2 : 8) {
            let pass = passes.count - 1 - client.random.index(below: min(passes.count, Simulation.passesInUse))
            client.visit.shown = pass
            client.link?.passes.append(pass)
            send("AUTH \(userName(pass)) secret", .user(.login(pass, passes[pass].stage)))
        }
        let command = client.random.choice(of: ["GET", "INCR"])
        send("\(command) \(ownName("visits"))", .user(.access(client.visit.shown.map { passes[$0].stage })))
    }

    func takeUser(_ step: UserStep, _ reply: Reply, _ client: Client) throws(Violation) {
        note("client \(client.index): \(step) → \(reply), at node \((client.link?.machines[1] ?? -1) + 1)")
        switch step {
        case .change(let pass, let stage):
            // A new cluster has users from the entry on that raises its version.
            if isRefusal(reply) || stage == .granted && reply.isError("ERR this command can be used when all nodes") { return }
            if reply.isError { throw Violation(.reply, "a change of \(userName(pass)) is answered with \(reply)") }
            passes[pass].stage = stage
        case .login(let pass, let stage):
            client.visit.admitted = reply == .ok ? stage : nil
            if reply != .ok, !isRefusal(reply), client.link?.isAccepted == true, stage == .granted, passes[pass].stage == .granted
            {
                throw Violation(.access, "\(userName(pass)) was made, and its login is answered with \(reply)")
            }
        case .access(let stage):
            if !reply.isError { client.link?.isAccepted = true }
            guard !isRefusal(reply), let pass = client.visit.shown, let admitted = client.visit.admitted else { return }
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
}
