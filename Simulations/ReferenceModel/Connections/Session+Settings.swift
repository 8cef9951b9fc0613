/// The commands that act on the connection itself.
extension Session {
    /// Stands for bytes that are not valid RESP.
    package static let protocolError: Words = ["(protocol error)"]

    package static let httpRequest: Words = ["POST", "/", "HTTP/1.1"]
    /// After these, a node ignores all input and closes the connection.
    package static let closingRequests: [Words] = [["QUIT"], protocolError, httpRequest]
    package static let sleep: Words = ["DEBUG", "SLEEP", "0.01"]

    /// Commands with invalid arguments, and their errors in Redis.
    package static let invalidCommands: [(words: Words, error: String)] = [
        ("PING a b", "wrong number of arguments for 'ping'"), ("HELLO two", "Protocol version is not an integer"),
        ("HELLO 3 SETNAME", "Syntax error in HELLO option"), ("HELLO 2 AUTH ann", "Syntax error in HELLO option"),
        ("AUTH ann apple pie", "syntax error"), ("CLIENT REPLY MAYBE", "syntax error"),
        ("CLIENT PAUSE -1", "timeout is negative"),
        ("CLIENT PAUSE x", "timeout is not an integer"), ("CLIENT PAUSE 1 READ", "CLIENT PAUSE mode must be"),
        ("WAIT x 1", "value is not an integer"), ("WAIT 1 x", "timeout is not an integer"), ("WAIT 1 -1", "timeout is negative"),
        ("WAITAOF 2 0 1", "value is out of range"), ("WAITAOF -1 0 1", "value is out of range"),
        ("WAITAOF 0 -1 1", "value is out of range"), ("WAITAOF 0 x 1", "value is not an integer"),
        ("WAITAOF 0 0 x", "timeout is not an integer"), ("WAITAOF 0 0 -1", "timeout is negative"),
        ("ACL CAT nosuch", "Unknown category"), ("ACL GENPASS 0", "ACL GENPASS argument"),
        ("ACL GENPASS 4097", "ACL GENPASS argument"),
        ("ACL LOG x", "value is not an integer"),
    ].map { (command: String, error: String) in (command.split(separator: " ").map(String.init), "ERR " + error) }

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
        if words.starts(with: ["CLIENT", "REPLY"]) { return words[2] == "OFF" || words[2] == "SKIP" }
        return replyMode == "SKIP" || replyMode == "OFF" && words != ["RESET"]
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
        case Session.httpRequest:
            isClosed = true
            return .oneOf([])
        default: return nil
        }
    }

    /// Answers a command about the connection outside a transaction; nil for other commands.
    mutating func answerSetting(_ words: Words) -> Answer? {
        if words.count > 1, let invalid = Session.invalidCommands.first(where: { $0.words == words }) {
            return .error(invalid.error)
        }
        switch words[0] {
        case "DEBUG" where words == Session.sleep: return .ok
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
        case "ACL" where words[1] == "WHOAMI": return .text(userName)
        case "ACL": return words[1] == "SAVE" ? .ok : ["LOG", "CAT", "GENPASS"].contains(words[1]) ? .any : nil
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
