import Base
import ReferenceModel

/// Keeps changing a few users, and logs in as them. A client that is logged in also sends the commands of the other features.
final class AccessFeature: Component, Feature {
    static let name: String = "acl"

    private static let names: [String] = ["ann", "bob", "cat"]

    func drawStep(_ draw: Draw) -> [Words] {
        // Logins wait for a read index and after wrong passwords, which planted faults and timed runs don't expect.
        if options.planted != nil || options.latencyBound != nil { return [] }
        let session: Session = draw.conversation.session
        if phase != .safety { return session.userID == 0 ? [] : [["AUTH", "default", "any"]] }
        let name: String = session.userID != 0 && draw.oneIn(3) ? session.userName : draw.choice(Self.names)
        guard let user = draw.model.users[name: name] else {
            return [draw.oneIn(6) ? logIn(name, nil, draw) : create(name, draw)]
        }
        // Few runs are replayed with the previous release, so each must load the file.
        if options.staysAtPreviousVersion && world.hasUsersFile && draw.oneIn(8) { return [["ACL", "LOAD", drawFile(draw)]] }
        switch draw.number(0...25) {
        case 0...4: return [logIn(name, user, draw)]
        case 5: return [["AUTH", "default", "any"]]
        case 6...11: return [change(name, draw)]
        case 12...13: return [create(name, draw)]
        case 14: return draw.oneIn(2) ? [] : [["ACL", "DELUSER", name] + draw.choice([[], [], [name], ["bob"], ["default"]])]
        case 15...16, 22...23: return session.userID == 0 ? [logIn(name, user, draw)] : revokeInFlight(session.userName, draw)
        case 17: return [change(name, draw), logIn(name, user, draw), ["ACL", "WHOAMI"]]
        case 18: return [["ACL", "WHOAMI"]]
        case 19: return [["ACL"] + draw.choice([["USERS"], ["LIST"], ["LIST"], ["GETUSER", name], ["GETUSER", "nobody"]])]
        case 20: return [["ACL", "LOG"] + draw.choice([[], ["1"], ["128"], ["128"]])]
        case 24: return [["ACL", "DRYRUN", name] + draw.choice(CommandNeeds.dryRuns)]
        case 25:
            let others: [Words] = [
                ["CAT"], ["CAT", draw.choice(CommandNeeds.categories)], ["GENPASS"], ["GENPASS", "\(draw.number(1...4096))"],
            ]
            return [["ACL"] + draw.choice(others + (world.hasUsersFile ? [["SAVE"], ["LOAD", drawFile(draw)]] : []))]
        default:
            let words: Words = draw.anyCommand()
            return CommandNeeds(words) != nil && CommandNeeds.areKnown(words) ? [["ACL", "DRYRUN", name] + words] : []
        }
    }

    /// All loads of a pipeline have the same file. It drops or replaces one user.
    private func drawFile(_ draw: Draw) -> String {
        let lines: [String] = draw.model.users.all.map(\.line).filter { !$0.hasPrefix("user cat ") }
        let extra: String = draw.model.index % 2 == 0 ? "# no more users" : "user cat on >apple ~* +@all (&c* +publish)"
        return (lines + ["", extra]).joined(separator: "\n")
    }

    /// Sends a login or a command that the node would decide differently if it used its own, older copy of the users.
    func drawUrgentStep(_ draw: Draw) -> [Words]? {
        let (users, session): (Users, Session) = (draw.model.users, draw.conversation.session)
        guard users.changeCount > 0, phase == .safety, draw.oneIn(3) else { return nil }
        let known: Users = draw.conversation.timeline.users.state(at: draw.conversation.conditions.applied.rawValue).users
        if known.changeCount == users.changeCount { return nil }
        for _ in 0..<(session.userID == 0 ? 0 : 4) {
            let words: Words = draw.anyCommand()
            guard CommandNeeds.areKnown(words) else { continue }
            if (known.denial(of: words, by: session.userID) == nil) != (users.denial(of: words, by: session.userID) == nil) {
                return [words]
            }
        }
        let logins: [Words] = Self.names.flatMap { name in User.passwords.map { ["AUTH", name, $0.text] } }.filter { words in
            (known[name: words[1]]?.accepts(password: words[2]) == true)
                != (users[name: words[1]]?.accepts(password: words[2]) == true)
        }
        return logins.isEmpty ? nil : [draw.choice(logins)]
    }

    /// Takes a permission away from the client's own user after the node has admitted a command that needs it.
    private func revokeInFlight(_ name: String, _ draw: Draw) -> [Words] {
        let words: Words = draw.anyCommand()
        let rule: String = draw.choice(["-" + (CommandNeeds(words)?.name ?? "get"), "resetkeys", "resetchannels"])
        let step: [Words] = [setUser(name, [rule]), words]
        return (draw.oneIn(2) ? step : [["MULTI"]] + step + [["EXEC"]]) + (draw.oneIn(4) ? [] : [create(name, draw)])
    }

    private func logIn(_ name: String, _ user: User?, _ draw: Draw) -> Words {
        let all: [String] = User.passwords.map(\.text)
        let right: [String] = all.filter { user?.accepts(password: $0) == true }
        let password: String = draw.choice(right.isEmpty || draw.oneIn(4) ? all : right)
        return (draw.oneIn(4) ? ["HELLO", draw.choice(["2", "3"])] : []) + ["AUTH", name, password]
    }

    /// Gives a user nearly all permissions again, so that its clients get some work done.
    private func create(_ name: String, _ draw: Draw) -> Words {
        setUser(name, ["reset", "on", ">" + draw.choice(User.passwords).text, "~*", "&*", "+@all"] + drawRules(draw))
    }

    private func change(_ name: String, _ draw: Draw) -> Words {
        setUser(name, (0..<draw.number(1...2)).flatMap { _ in drawRules(draw) })
    }

    /// The user keeps MULTI and DISCARD, because the other features rely on which commands are queued.
    private func setUser(_ name: String, _ rules: Words) -> Words { ["ACL", "SETUSER", name] + rules + ["+multi", "+discard"] }

    private func drawRules(_ draw: Draw) -> Words {
        let (text, hash): (String, String) = draw.choice(User.passwords)
        switch draw.number(0...15) {
        case 0: return [draw.choice(["on", "on", "off", "nopass", "resetpass", "skip-sanitize-payload"])]
        case 1...2: return draw.choice([[">" + text], ["<" + text], ["#" + hash], ["!" + hash], ["resetpass", ">" + text]])
        case 3...6: return [drawCommandRule(draw)]
        case 7...9: return (draw.oneIn(4) ? [] : ["resetkeys"]) + (0..<draw.number(1...3)).map { _ in drawKeyRule(draw) }
        case 10...11: return (draw.oneIn(4) ? [] : ["resetchannels"]) + [drawChannelRule(draw)]
        case 12...13:
            let rules: Words = ["(" + drawKeyRule(draw), drawChannelRule(draw), "+@all", drawCommandRule(draw) + ")"]
            return (draw.oneIn(2) ? ["clearselectors"] : []) + (draw.oneIn(2) ? rules : [rules.joined(separator: " ")])
        case 14: return [draw.choice(["allkeys", "allchannels", "allcommands", "nocommands", "resetkeys", "reset"])]
        default: return [draw.choice(["+nosuch", "-@nosuch", "#short", text, "(on)", "+select|8", "-exec"])]
        }
    }

    private func drawCommandRule(_ draw: Draw) -> String {
        let others: [String] = ["select", "ping", "acl", "acl|setuser", "acl|whoami", "client", "client|getname", "watch"]
        let subject: String? =
            switch draw.number(0...3) {
            case 0: "@" + draw.choice(CommandNeeds.categories)
            case 1: draw.choice(others)
            default: CommandNeeds(draw.anyCommand())?.name
            }
        return (draw.oneIn(3) ? "+" : "-") + (subject ?? "get")
    }

    private func drawKeyRule(_ draw: Draw) -> String {
        draw.choice(["~", "~", "%R~", "%W~", "%RW~"])
            + draw.choice(["*", "*0", "*1", "s*", "string*", "list*", "list0", "z*", "[hs]*", "*t?"])
    }

    private func drawChannelRule(_ draw: Draw) -> String { "&" + draw.choice(["*0", "*1", "c*", "channel*", "channel0"]) }
}

extension World {
    /// Whether the nodes are started with an ACL file. It defines no users, but a new cluster serves no data before it has applied it.
    var hasUsersFile: Bool {
        options.seed % 2 == 1 && options.composedClientCount > 0 && options.planted == nil && options.latencyBound == nil
            && startingPoint == nil && !options.omittedFeatures.contains(AccessFeature.name)
    }
}
