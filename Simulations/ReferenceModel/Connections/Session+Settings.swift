/// The commands that act on the connection itself.
extension Session {
    /// Stands for bytes that are not valid RESP.
    package static let protocolError: Words = ["(protocol error)"]

    /// The error for an unknown command or a wrong number of arguments; nil if the command is well-formed.
    package static func syntaxError(_ words: Words) -> Answer? {
        switch (words[0], words.count) {
        case ("NOSUCH", _): .error("ERR unknown command 'NOSUCH'")
        case ("CLIENT", 2...) where words[1] == "NOSUCH": .error("ERR unknown subcommand 'NOSUCH'")
        case ("GET", 1), ("GET", 3...), ("SET", ...2), ("LPUSH", ...2), ("ECHO", 1), ("SELECT", 1), ("MULTI", 2...):
            .error("ERR wrong number of arguments for '\(words[0].lowercased())' command")
        default: nil
        }
    }

    /// Whether CLIENT REPLY suppresses the reply to the next command.
    package func isSilent(_ words: Words) -> Bool {
        if words.starts(with: ["CLIENT", "REPLY"]) { return words[2] != "ON" }
        return replyMode != "ON" && words != ["RESET"]
    }

    /// Answers the commands that are never queued in a transaction; nil for other commands.
    mutating func answerAtOnce(_ words: Words) -> Answer? {
        if replyMode == "SKIP" { replyMode = "ON" }
        if let error = Session.syntaxError(words) ?? Users.invalidRule(in: words) {
            refuse(words)
            return error
        }
        switch words {
        case ["RESET"]:
            self = Session()
            return .status("RESET")
        case ["QUIT"], Session.protocolError:
            isClosed = true
            return words == ["QUIT"] ? .ok : .error("ERR Protocol error")
        default: return nil
        }
    }

    /// Answers a command about the connection outside a transaction; nil for other commands.
    mutating func answerSetting(_ words: Words) -> Answer? {
        switch words[0] {
        case "SELECT":
            guard let index = Int(words[1]) else { return .error("ERR value is not an integer") }
            guard (0...15).contains(index) else { return .error("ERR DB index is out of range") }
            database = index
            return .ok
        case "HELLO": return hello(words)
        case "ECHO": return .text(words[1])
        case "PING": return words.count == 1 ? .status("PONG") : .text(words[1])
        // The simulator checks the counts against the disks.
        case "WAIT": return .between(0...Int.max)
        case "WAITAOF": return .array([.integer(1), .between(0...Int.max)])
        case "AUTH": return words.count == 3 ? .ok : .error("ERR AUTH <password> called without any password configured")
        case "ACL": return words[1] == "WHOAMI" ? .text(userName) : words[1] == "LOG" ? .any : nil
        case "CLIENT": return client(words)
        default: return nil
        }
    }

    private mutating func client(_ words: Words) -> Answer? {
        switch words[1] {
        case "GETNAME": return name.isEmpty ? .null : .text(name)
        case "SETNAME":
            if words[2].contains(" ") { return .error("ERR Client names cannot contain spaces") }
            name = words[2]
        case "REPLY": if words[2] != "SKIP" || replyMode != "OFF" { replyMode = words[2] }
        case "PAUSE", "UNPAUSE": break
        default: return nil
        }
        return .ok
    }

    /// HELLO [version [AUTH user password] [SETNAME name]]
    private mutating func hello(_ words: Words) -> Answer {
        if words.count > 1 {
            guard words[1] == "2" || words[1] == "3" else { return .error("NOPROTO") }
            usesRESP3 = words[1] == "3"
        }
        if let place = words.firstIndex(of: "SETNAME") { name = words[place + 1] }
        return .map([
            .text("server"), .text("redis"), .text("version"), .any, .text("proto"), .integer(usesRESP3 ? 3 : 2),
            .text("id"), .between(1...Int.max), .text("mode"), .text("standalone"), .text("role"), .text("master"),
            .text("modules"), .array([]),
        ])
    }
}
