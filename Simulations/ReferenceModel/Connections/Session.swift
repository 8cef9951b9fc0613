/// The state that a node keeps for a connection, and the commands that it answers without the store.
package struct Session: Sendable {
    /// What becomes of a command.
    package enum Route: Sendable {
        /// The node answers it.
        case local(Answer)
        /// The store executes this operation, through the log or as a read.
        case store(StoreOperation)
    }

    package internal(set) var database: Int = 0
    package internal(set) var usesRESP3: Bool = false
    package internal(set) var name: String = ""
    /// The mode of CLIENT REPLY.
    var replyMode: String = "ON"
    /// After QUIT or a protocol error, the node ignores all input and closes the connection.
    package internal(set) var isClosed: Bool = false
    package private(set) var userID: UInt64 = 0
    /// The commands since MULTI; nil outside a transaction.
    package private(set) var queued: [Words]?
    private var isTransactionFailed: Bool = false

    package init() {}

    /// Takes the connection's next command.
    package mutating func route(_ words: Words) -> Route {
        if let answer = answerAtOnce(words) { return .local(answer) }
        if let commands = queued { return route(words, after: commands) }
        if let answer = answerSetting(words) { return .local(answer) }
        switch words[0] {
        case "MULTI":
            (queued, isTransactionFailed) = ([], false)
            return .local(.ok)
        case "EXEC", "DISCARD": return .local(.error("ERR \(words[0]) without MULTI"))
        default: return store(.command(words))
        }
    }

    /// The node has refused the connection's next command without executing it.
    package mutating func refuse(_ words: Words) {
        if words.last == "EXEC" { queued = nil } else { isTransactionFailed = true }
    }

    private mutating func route(_ words: Words, after commands: [Words]) -> Route {
        switch words[0] {
        case "MULTI": return .local(.error("ERR MULTI calls can not be nested"))
        case "DISCARD":
            queued = nil
            return .local(.ok)
        case "EXEC":
            queued = nil
            if isTransactionFailed { return .local(.error("EXECABORT Transaction discarded because of previous errors")) }
            return commands.isEmpty ? .local(.array([])) : store(.transaction(commands, watches: false, onceID: nil))
        default:
            queued = commands + [words]
            return .local(.status("QUEUED"))
        }
    }

    private func store(_ content: StoreOperation.Content) -> Route {
        .store(StoreOperation(content: content, database: database, usesRESP3: usesRESP3))
    }
}
