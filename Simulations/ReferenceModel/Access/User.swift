/// An ACL user (docs/guides/users.md).
package struct User: Sendable {
    /// A missing permission.
    package struct Denial: Sendable {
        /// `command`, `key` or `channel`.
        package let reason: String
        package let object: String
        let user: String
        /// Of the denials of several selectors, the one that got furthest is reported.
        let progress: Int

        var explanation: String {
            "User \(user) has no permissions to \(reason == "command" ? "run" : "access") the '\(object)' \(reason)"
        }

        package var message: String { reason == "command" ? explanation : "No permissions to access a \(reason)" }
    }

    /// The passwords that clients use, and their SHA-256 digests.
    package static let passwords: [(text: String, hash: String)] = [
        ("apple", "3a7bd3e2360a3d29eea436fcfb7e44c735d117c42d1c1835420b6b9942dd4f1b"),
        ("berry", "73cce42f1f0e9099688b8eb6294f7a9963c937a8e47315ccb759f499ada648d9"),
        ("cherry", "2daf0e6c79009f9234ed9baa5bb930898e2847810617e118518d88e4d3140a2e"),
    ]

    /// The model's own number for it, which is never reused; 0 for `default`.
    package let id: UInt64
    package let name: String
    private var isEnabled: Bool = false
    private var needsPassword: Bool = true
    private var payloadFlag: String = "sanitize-payload"
    private var hashes: [String] = []
    /// The main rules first.
    private var selectors: [Selector] = [Selector()]

    init(id: UInt64, name: String) { (self.id, self.name) = (id, name) }

    static func hash(of password: some StringProtocol) -> String { passwords.first { $0.text == password }?.hash ?? "" }

    /// Applies a rule as it is logged. Returns the start of the reason if the rule is invalid.
    mutating func apply(_ rule: String) -> String? {
        let rest: String = String(rule.dropFirst())
        switch (rule, rule.first) {
        case ("on", _), ("off", _): isEnabled = rule == "on"
        case ("nopass", _), ("resetpass", _): (needsPassword, hashes) = (rule == "resetpass", [])
        case ("sanitize-payload", _), ("skip-sanitize-payload", _): payloadFlag = rule
        case ("clearselectors", _): selectors = [selectors[0]]
        case ("reset", _): self = User(id: id, name: name)
        case (_, "#"):
            if rest.count != 64 { return "The password hash must be exactly 64 characters" }
            needsPassword = true
            if !hashes.contains(rest) { hashes.append(rest) }
        case (_, "!"):
            if !hashes.contains(rest) { return "The password you are trying to remove from the user does not exist" }
            hashes.removeAll { $0 == rest }
        case (_, "("):
            var selector: Selector = Selector()
            for word in rest.dropLast().split(separator: " ") { if let error = selector.apply(String(word)) { return error } }
            selectors.append(selector)
        default: return selectors[0].apply(rule)
        }
        return nil
    }

    package func accepts(password: String) -> Bool { isEnabled && (!needsPassword || hashes.contains(User.hash(of: password))) }

    /// Nil if the user may run the command. KV.ONCE also needs the permissions of the command that it wraps.
    package func denial(of words: Words) -> Denial? {
        guard id != 0, let needs = CommandNeeds(words) else { return nil }
        let denials: [Denial] = selectors.compactMap { $0.denial(of: needs, words, user: name) }
        if denials.count == selectors.count { return denials.max { $0.progress < $1.progress } }
        return words[0] == "KV.ONCE" && words[2] != "KV.ONCE" ? denial(of: Array(words.dropFirst(2))) : nil
    }

    package func maySubscribe(to name: String, isPattern: Bool) -> Bool {
        selectors.contains { $0.allows(channel: name, isPattern: isPattern) }
    }

    // MARK: descriptions

    private var flags: [String] { [isEnabled ? "on" : "off"] + (needsPassword ? [] : ["nopass"]) + [payloadFlag] }

    /// Its line in ACL LIST.
    package var line: String {
        let others: [String] = selectors.dropFirst().map { "(\($0.text))" }
        return (["user", name] + flags + hashes.map { "#" + $0 } + [selectors[0].text] + others).joined(separator: " ")
    }

    /// The reply to ACL GETUSER.
    var description: Answer {
        let own: [Answer] = [.text("flags"), .set(flags.map(Answer.text)), .text("passwords"), .texts(hashes)]
        return .map(own + selectors[0].fields + [.text("selectors"), .array(selectors.dropFirst().map { .map($0.fields) })])
    }
}
