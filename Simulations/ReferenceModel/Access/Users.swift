/// The cluster's users, and the ACL commands that read or change them. Clients never change the user `default`.
package struct Users: Sendable {
    /// Sorted by name.
    package private(set) var all: [User]
    /// The number of changes so far.
    package private(set) var changeCount: UInt64 = 0

    package init() {
        var standard: User = User(id: 0, name: "default")
        for rule in ["on", "nopass", "~*", "&*", "+@all"] { _ = standard.apply(rule) }
        all = [standard]
    }

    package subscript(name name: String) -> User? { all.first { $0.name == name } }
    package subscript(id id: UInt64) -> User? { all.first { $0.id == id } }

    /// Nil if the user may run the command. A deleted user has no permissions, but its commands may still be in the log.
    package func denial(of words: Words, by id: UInt64) -> User.Denial? {
        id == 0 ? nil : (self[id: id] ?? User(id: id, name: "(deleted)")).denial(of: words)
    }

    /// The form in which a node logs a command. In ACL SETUSER, it replaces passwords by hashes and joins each selector's rules.
    /// For ACL LOAD, the model's form of the command has the file as its argument. The node logs the users that the file defines.
    package static func loggedForm(of words: Words) -> Words {
        if words.starts(with: ["ACL", "LOAD"]) {
            var users: Users = Users()
            users.load(words[2], keepingIDs: false)
            return ["ACL", "LOAD", users.file]
        }
        guard words.starts(with: ["ACL", "SETUSER"]) else { return words }
        var logged: Words = []
        for word in words {
            if let last = logged.last, last.first == "(", last.last != ")" {
                logged[logged.count - 1] += " " + word
            } else if word.first == ">" || word.first == "<" {
                logged.append((word.first == ">" ? "#" : "!") + User.hash(of: word.dropFirst()))
            } else {
                logged.append(word)
            }
        }
        return logged
    }

    /// The error for a rule that is invalid for every user. A node keeps it out of the log, because it may be a mistyped password.
    static func invalidRule(in logged: Words) -> Answer? {
        for rule in logged.starts(with: ["ACL", "SETUSER"]) ? logged.dropFirst(3) : [] where rule.first != "!" {
            var user: User = User(id: 1, name: "")
            if let reason = user.apply(rule) { return error(reason, in: rule) }
        }
        return nil
    }

    private static func error(_ reason: String, in rule: String) -> Answer {
        .error("ERR Error in ACL SETUSER modifier '\(rule)': \(reason)")
    }

    static func isReadOnly(_ words: Words) -> Bool { words[0] == "ACL" && !["SETUSER", "DELUSER", "LOAD"].contains(words[1]) }

    /// The users as an ACL file.
    package var file: String { all.map { $0.line + "\n" }.joined() }

    /// Replaces all users but `default`.
    ///
    /// - Parameter keepingIDs: whether a user that remains is the same one for its connections.
    mutating func load(_ file: String, keepingIDs: Bool) {
        let names: [String] = file.split(separator: "\n").filter { $0.hasPrefix("user ") }.map {
            String($0.split(separator: " ")[1])
        }
        all.removeAll { $0.id != 0 && !(keepingIDs && names.contains($0.name)) }
        all = all.map { $0.id == 0 ? $0 : User(id: $0.id, name: $0.name) }
        changeCount += 1
        for line in file.split(separator: "\n") where line.hasPrefix("user ") && !line.hasPrefix("user default ") {
            _ = execute(Users.loggedForm(of: ["ACL", "SETUSER"] + line.split(separator: " ").dropFirst().map(String.init)))
        }
    }

    mutating func execute(_ words: Words) -> Answer {
        switch words[1] {
        case "SETUSER":
            var user: User = self[name: words[2]] ?? User(id: changeCount + 1, name: words[2])
            for rule in words.dropFirst(3) { if let reason = user.apply(rule) { return Users.error(reason, in: rule) } }
            all = (all.filter { $0.id != user.id } + [user]).sorted { $0.name < $1.name }
            changeCount += 1
            return .ok
        case "DELUSER":
            let (names, before): (ArraySlice<String>, Int) = (words.dropFirst(2), all.count)
            if names.contains("default") { return .error("ERR The 'default' user cannot be removed") }
            all.removeAll { names.contains($0.name) }
            if all.count < before { changeCount += 1 }
            return .integer(before - all.count)
        case "USERS": return .texts(all.map(\.name))
        case "LIST": return .texts(all.map(\.line))
        case "GETUSER": return self[name: words[2]]?.description ?? .null
        default:
            guard let user = self[name: words[2]] else { return .error("ERR User '\(words[2])' not found") }
            return user.denial(of: Array(words.dropFirst(3))).map { .text($0.explanation) } ?? .ok
        }
    }
}

extension Model {
    /// The error if the caller lacks a permission when the command is executed.
    func permissionError(for words: Words, _ caller: Caller) -> Answer? {
        guard let denial = users.denial(of: words, by: caller.userID) else { return nil }
        switch caller.nesting {
        case .toplevel: return .error("NOPERM \(denial.message)")
        case .script: return .error("ERR ACL failure in script: \(denial.message)")
        case .transaction:
            let action: String = ["command": "execute", "key": "touch"][denial.reason] ?? "access"
            return .error(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. "
                    + "This command is no longer allowed for the following reason: no permission to \(action)")
        }
    }
}
