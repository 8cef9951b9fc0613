import Base
import RESP

/// A user's settings, as ACL SETUSER changes them.
package struct UserRules: Sendable {
    private(set) var isEnabled = false
    private(set) var needsPassword = true
    /// The `sanitize-payload` flag. It is only stored and shown; RESTORE always checks its payload.
    private var sanitizes = true
    /// The password hashes (`Rules.hash`).
    package private(set) var passwords: [[UInt8]] = []
    /// The first selector holds the rules outside parentheses.
    package fileprivate(set) var selectors: [Selector]

    private static let countMax = 64

    /// The rules of a new user, which has no permissions.
    package init(_ context: Rules.Context) { selectors = [Selector(context)] }

    /// Applies one rule of ACL SETUSER.
    package mutating func apply(_ rule: [UInt8], _ context: Rules.Context) throws(RuleError) {
        guard let sign = rule.first.map({ Unicode.Scalar($0) }) else { return }
        switch (rule.keyword, sign) {
        case ("on", _): isEnabled = true
        case ("off", _): isEnabled = false
        case ("sanitize-payload", _): sanitizes = true
        case ("skip-sanitize-payload", _): sanitizes = false
        case ("nopass", _): require(nil)
        case ("resetpass", _): (needsPassword, passwords) = (true, [])
        case ("clearselectors", _): selectors = [selectors[0]]
        case ("reset", _): self = UserRules(context)
        case (_, ">"), (_, "#"):
            let hash = try UserRules.hash(rule, isPlain: sign == ">")
            if !passwords.contains(hash) { passwords.append(hash) }
            needsPassword = true
        case (_, "<"), (_, "!"):
            guard let position = passwords.firstIndex(of: try UserRules.hash(rule, isPlain: sign == "<")) else {
                throw .noSuchPassword
            }
            passwords.remove(at: position)
        case (_, "(") where rule.last == UInt8(ascii: ")"):
            var selector = Selector(context)
            for word in rule.dropFirst().dropLast().split(separator: 0x20) {
                // In an ACL file, this word would close the selector.
                if word.last == UInt8(ascii: ")") { throw .syntax }
                try selector.apply(Array(word), context)
            }
            selectors.append(selector)
        default: try selectors[0].apply(rule, context)
        }
        if passwords.count > UserRules.countMax || selectors.count > UserRules.countMax + 1 { throw .tooMany }
    }

    /// Sets the only password, by its hash. Nil accepts any password.
    mutating func require(_ hash: [UInt8]?) { (needsPassword, passwords) = (hash != nil, hash.map { [$0] } ?? []) }

    private static func hash(_ rule: [UInt8], isPlain: Bool) throws(RuleError) -> [UInt8] {
        let hash = rule.withView { isPlain ? Rules.hash($0.dropFirst(1)) : $0.dropFirst(1).array }
        if !Rules.isHash(hash) { throw .badHash }
        return hash
    }

    package var flags: [[UInt8]] {
        let words = [
            isEnabled ? "on" : "off", needsPassword ? nil : "nopass", sanitizes ? "sanitize-payload" : "skip-sanitize-payload",
        ]
        return words.compactMap { $0.map { Array($0.utf8) } }
    }

    /// The rules that recreate these settings from a new user. Each extra selector is one rule.
    var words: [[UInt8]] {
        var words = flags + passwords.map { [UInt8(ascii: "#")] + $0 }
        words += selectors[0].rules
        for selector in selectors.dropFirst() {
            let inner = Array(selector.rules.joined(separator: [0x20]))
            words.append([UInt8(ascii: "(")] + inner + [UInt8(ascii: ")")])
        }
        return words
    }
}

/// An immutable user with its permissions. A change creates a new object with the same `id`.
package final class User: Sendable {
    /// Identifies the user in log items. 0 for `default`; never reused after the user is deleted.
    package let id: UInt64
    package let name: [UInt8]
    package let rules: UserRules
    /// Whether the user lacks any permission.
    package let isRestricted: Bool
    /// Its line in ACL LIST and in the ACL file.
    package let line: [UInt8]
    /// The first of the selectors, which is usually the only one.
    private let mainSelector: Selector

    /// The user that new connections start as.
    package static let defaultName = Array("default".utf8)

    init(id: UInt64, name: [UInt8], _ rules: UserRules, _ table: CommandTable) {
        var rules = rules
        for position in rules.selectors.indices { rules.selectors[position].compile(table) }
        self.id = id
        self.name = name
        self.rules = rules
        mainSelector = rules.selectors[0]
        isRestricted = !rules.selectors.contains { $0.allowsEverything }
        line = Array(([Array("user".utf8), name] + rules.words).joined(separator: [0x20]))
    }

    /// False for `nopass`.
    package var needsPassword: Bool { rules.needsPassword }

    /// Whether a client can log in as this user at all.
    package var allowsLogin: Bool { rules.isEnabled && !(rules.needsPassword && rules.passwords.isEmpty) }

    /// Whether a client can log in as this user without a password.
    package var isOpen: Bool { rules.isEnabled && !rules.needsPassword }

    /// Whether the user may log in with the password that has this hash (`Rules.hash`).
    package func accepts(_ hash: [UInt8]) -> Bool {
        isOpen || rules.isEnabled && rules.passwords.contains { SHA256.areEqual($0, hash) }
    }

    /// Whether the user may run a command that has no keys or channels.
    package func mayRun(_ command: Command) -> Bool { rules.selectors.contains { $0.allows(command) } }

    /// Whether one of the user's selectors may read every key.
    package var readsAllKeys: Bool { rules.selectors.contains { $0.readsAllKeys } }

    /// Whether the user may subscribe to a channel or pattern.
    package func maySubscribe(to name: [UInt8], _ kind: TopicKind) -> Bool {
        name.withView { name in rules.selectors.contains { $0.allows(channel: name, isPattern: kind == .pattern) } }
    }

    /// Why the user may not run a command; nil if it is allowed. The arguments must match the command's arity.
    package func denial(of command: Command, _ arguments: Arguments, _ table: CommandTable) -> Denial? {
        clearlyMayRun(command, arguments) ? nil : fullDenial(of: command, arguments, table)
    }

    /// A cheap check for most commands. If it is false, `denial` may still allow the command.
    private func clearlyMayRun(_ command: Command, _ arguments: Arguments) -> Bool {
        !isRestricted || mainSelector.clearlyAllows(command, arguments)
    }

    @inline(never)
    private func fullDenial(of command: Command, _ arguments: Arguments, _ table: CommandTable) -> Denial? {
        if let denial = ownDenial(of: command, arguments, table) { return denial }
        if command.access != .once { return nil }
        let inner = Arguments()
        inner.take(arguments.views, from: 2, count: arguments.count - 2)
        guard case .command(let command) = table.resolve(inner) else { return nil }
        // No need to recurse: a nested KV.ONCE executes nothing.
        return ownDenial(of: command, inner, table)
    }

    private func ownDenial(of given: Command, _ arguments: Arguments, _ table: CommandTable) -> Denial? {
        let command = given.access == .setParameter ? table.find("config", "set") ?? given : given
        var worst = (reason: Denial.Reason.command, index: 0)
        for selector in rules.selectors {
            guard let found = selector.rejectionReason(to: command, arguments) else { return nil }
            if (found.reason.rawValue, found.index) > (worst.reason.rawValue, worst.index) { worst = found }
        }
        if worst.reason != .command { return Denial(worst.reason, arguments[worst.index], user: name) }
        return Array(command.fullName.utf8).withView { Denial(.command, $0, user: name) }
    }
}
