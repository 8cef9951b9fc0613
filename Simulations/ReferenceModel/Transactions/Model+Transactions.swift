/// A use of a KV.ONCE id.
struct Once: Sendable {
    struct ID: Hashable {
        var user: String
        var text: String
    }

    /// What a retry must repeat.
    struct Request: Equatable {
        var commands: [Words]
        var isTransaction: Bool
        var database: Int
    }

    struct Stored {
        var request: Request
        var answer: Answer
        var expiryTime: Int
        var wasAbortedByWatch: Bool
        /// `once-max-replies` has been in force since it was stored. That limit also counts the replies of unmodelled clients.
        var mayBeDropped: Bool
    }

    static let lifetime: Int = 86_400_000

    var id: ID
    var request: Request
}

extension Model {
    /// Whether a node answers the command by itself, so that KV.ONCE can't repeat it.
    static func isLocal(_ words: Words) -> Bool { words[0] == "ECHO" || words[0] == "PING" }

    mutating func executeTransaction(_ commands: [Words], watches isWatching: Bool, onceID: String?, _ caller: inout Caller)
        -> Answer
    {
        // If the connection sent WATCH but has no watches, its WATCH was refused.
        let mayRun: Bool = watches.exist(of: caller.client) ? watches.areIntact(of: caller.client, data) : !isWatching
        watches.remove { [client = caller.client] in $0 == client }
        let once: Once? = onceID.map { self.once($0, commands, isTransaction: true, caller) }
        if let once, let stored = storedReply(for: once.id) {
            let mayReuseID: Bool = stored.wasAbortedByWatch && (isWatching || stored.request != once.request)
            if !mayReuseID, let answer = repeatedAnswer(to: once) { return answer }
        } else if let once, let answer = repeatedAnswer(to: once) {
            return answer
        }
        (caller.nesting, caller.once) = (.transaction, once)
        let answer: Answer = mayRun ? .array(commands.map { call($0, &caller) }) : .nullArray
        if let once { store(answer, for: once, wasAbortedByWatch: !mayRun) }
        return answer
    }

    /// KV.ONCE id command…
    mutating func executeOnce(_ words: Words, _ caller: inout Caller) -> Answer {
        let inner: Words = Array(words.dropFirst(2))
        if caller.once != nil { return .error("ERR KV.ONCE can't stand within another") }
        if let error = Session.syntaxError(inner) { return error }
        if Model.isLocal(inner) || ["KV.ONCE", "WATCH", "UNWATCH", "SELECT"].contains(inner[0]) {
            return .error("ERR KV.ONCE can wrap only a data command")
        }
        let once: Once = once(words[1], [inner], isTransaction: false, caller)
        if let answer = repeatedAnswer(to: once) { return answer }
        // The client will load a missing script and retry.
        if scripts.isMissing(inner) { return call(inner, &caller) }
        caller.once = once
        defer { caller.once = nil }
        let answer: Answer = call(inner, &caller)
        if !caller.isBlocked { store(answer, for: once) }
        return answer
    }

    private func once(_ id: String, _ commands: [Words], isTransaction: Bool, _ caller: Caller) -> Once {
        Once(
            id: Once.ID(user: onceScope(of: caller.userID), text: id),
            request: Once.Request(commands: commands, isTransaction: isTransaction, database: caller.database))
    }

    private func storedReply(for id: Once.ID) -> Once.Stored? { onceReplies[id].flatMap { $0.expiryTime > data.now ? $0 : nil } }

    /// The reply if the id is in use; nil if the request is to be executed.
    private func repeatedAnswer(to once: Once) -> Answer? {
        guard let stored = storedReply(for: once.id) else {
            let blocked: Once? = blocking.waiters.compactMap(\.caller.once).first { $0.id == once.id }
            if blocked == nil || blocked?.request == once.request { return nil }
            return .error("ERR this id was given to another command, which waits for data")
        }
        if stored.request != once.request { return .error("ERR this id was given to another command, which was executed") }
        if !stored.mayBeDropped || stored.wasAbortedByWatch { return stored.answer }
        return .oneOf([stored.answer, .error(Model.droppedReplyError)])
    }

    package static let droppedReplyError: String = "ERR the command with this id was executed before; its reply was not kept"

    private var limitsOnceReplies: Bool { parameters["once-max-replies", default: "0"] != "0" }

    /// Call after parameters were set.
    mutating func followOnceLimit() {
        if limitsOnceReplies { for id in onceReplies.keys { onceReplies[id]?.mayBeDropped = true } }
    }

    /// Stores a reply. Other attempts with the same id that are blocked get it too.
    mutating func store(_ answer: Answer, for once: Once, wasAbortedByWatch: Bool = false) {
        answerWaiters(with: answer) { $0.caller.once?.id == once.id }
        onceReplies[once.id] = Once.Stored(
            request: once.request, answer: answer, expiryTime: data.now + Once.lifetime, wasAbortedByWatch: wasAbortedByWatch,
            mayBeDropped: limitsOnceReplies)
    }
}
