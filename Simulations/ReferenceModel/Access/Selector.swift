/// One set of permissions. It must allow a command, all its keys and all its channels.
struct Selector: Sendable {
    private var keys: [(pattern: String, reads: Bool, writes: Bool)] = []
    private var channels: [String] = []
    /// The command rules in order. The last one that matches a command decides.
    private var commands: [String] = ["-@all"]

    private var hasAllKeys: Bool { keys.contains { $0 == ("*", true, true) } }

    /// Returns the start of the reason if the rule is invalid.
    mutating func apply(_ rule: String) -> String? {
        let rest: String = String(rule.dropFirst())
        switch (rule, rule.first) {
        case ("allkeys", _), ("~*", _): keys = [("*", true, true)]
        case ("resetkeys", _): keys = []
        case ("allchannels", _), ("&*", _): channels = ["*"]
        case ("resetchannels", _): channels = []
        case ("allcommands", _), ("+@all", _): commands = ["+@all"]
        case ("nocommands", _), ("-@all", _): commands = ["-@all"]
        case (_, "~"), (_, "%"):
            if hasAllKeys { return "Adding a pattern after the * pattern" }
            let letters: Substring = rule.prefix { $0 != "~" }
            let pattern: String = String(rule.dropFirst(letters.count + 1))
            if !keys.contains(where: { $0.pattern == pattern }) { keys.append((pattern, false, false)) }
            for place in keys.indices where keys[place].pattern == pattern {
                if letters != "%W" { keys[place].reads = true }
                if letters != "%R" { keys[place].writes = true }
            }
            if hasAllKeys { keys = [("*", true, true)] }
        case (_, "&"):
            if channels == ["*"] { return "Adding a pattern after the * pattern" }
            if !channels.contains(rest) { channels.append(rest) }
        case (_, "+"), (_, "-"):
            if rest == "nosuch" || rest == "@nosuch" { return "Unknown command or category name in ACL" }
            commands.removeAll { $0.dropFirst() == rest || $0.dropFirst().hasPrefix(rest + "|") }
            commands.append(rule)
        default: return "Syntax error"
        }
        return nil
    }

    func denial(of needs: CommandNeeds, _ words: Words, user: String) -> User.Denial? {
        let names: [String] =
            ["@all", words[0].lowercased(), words.prefix(2).joined(separator: "|").lowercased()]
            + needs.categories.map { "@" + $0 }
        if commands.last(where: { names.contains(String($0.dropFirst())) })?.first != "+" && !needs.isAlwaysAllowed {
            return User.Denial(reason: "command", object: needs.name, user: user, progress: 0)
        }
        for (place, key) in needs.keys.enumerated() {
            let isAllowed: Bool = keys.contains {
                ($0.reads || !key.reads) && ($0.writes || !key.writes) && Glob($0.pattern).matches(key.name)
            }
            if !isAllowed { return User.Denial(reason: "key", object: key.name, user: user, progress: 1 + place) }
        }
        return needs.channels.firstIndex { !allows(channel: $0, isPattern: needs.name == "psubscribe") }.map {
            User.Denial(reason: "channel", object: needs.channels[$0], user: user, progress: 1_000 + $0)
        }
    }

    func allows(channel: String, isPattern: Bool) -> Bool {
        channels.contains { $0 == "*" || (isPattern ? $0 == channel : Glob($0).matches(channel)) }
    }

    // MARK: descriptions

    private var keyRules: [String] { keys.map { ($0.reads == $0.writes ? "~" : $0.reads ? "%R~" : "%W~") + $0.pattern } }
    private var channelRules: [String] { channels.map { "&" + $0 } }

    var text: String {
        (keyRules + (channels == ["*"] ? [] : ["resetchannels"]) + channelRules + commands).joined(separator: " ")
    }

    var fields: [Answer] {
        [("commands", commands), ("keys", keyRules), ("channels", channelRules)].flatMap {
            [.text($0), .text($1.joined(separator: " "))]
        }
    }
}
