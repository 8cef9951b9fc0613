import Base
import Consensus
import ReferenceModel

/// Compares the replies on one connection with the reference model.
///
/// An operation that went through the log must be the one that the client sent, and must get the model's reply for its place in
/// the log. A read that bypassed the log must get the model's reply for some state that is no older than anything committed
/// when it was sent, and no newer than the connection's next write. So must a write that bypassed the log, and it must
/// change nothing in that state.
final class Conversation {
    struct Request {
        var words: Words
        /// The model's latest version when it was sent.
        var version: Int
        /// Its node's clock and applied index at that time, and whether the node could already ask its peers about their logs.
        var sentAt: Instant
        var applied: LogIndex
    }

    let link: Link
    let conditions: NodeConditions
    let refusals: RefusalCauses
    /// The state after the commands that have replies.
    var session: Session = Session()
    /// The commands without a reply.
    private(set) var requests: RingBuffer<Request> = RingBuffer()
    let timeline: ModelTimeline
    /// The version that the last reply came from.
    private(set) var answeredVersion: Int = 0

    /// A logged operation that a reply has matched, although it may belong to a repetition of that request.
    private var ambiguous: (operation: StoreOperation, answer: Answer)?

    var cache: ClientCache = ClientCache()
    var login: LoginRecord = LoginRecord()
    var wait: ReplyWait = ReplyWait()
    /// The replies no longer tell the connection's state, so the client must close it.
    var isAbandoned: Bool = false

    init(_ link: Link, timeline: ModelTimeline, conditions: NodeConditions, refusals: RefusalCauses) {
        self.refusals = refusals
        (self.link, self.timeline, self.conditions) = (link, timeline, conditions)
    }

    func sent(_ words: Words) {
        conditions.noteSent(words)
        noteSentForPushes(words)
        if Session.closingRequests.contains(words) { link.hasQuit = true }
        if words == Session.httpRequest { link.hasSentHTTP = true }
        if Conversation.credentials(in: words) != nil { link.hasSentLogin = true }
        requests.append(
            Request(
                words: words, version: timeline.latestVersion, sentAt: conditions.now, applied: conditions.applied))
    }

    func dropRequest() { _ = requests.popFirst() }

    /// Whether the connection's next operation in the log is this one.
    func isNextInLog(_ operation: StoreOperation) -> Bool {
        if let client = link.clientID, case .executed(operation, _)? = timeline.inbox(of: client).outputs.first?.output {
            return true
        }
        return false
    }

    /// Checks the reply to the next command. Returns false if the command was refused, and so must have no effect.
    @discardableResult func take(_ received: TypedReply) throws(Violation) -> Bool {
        if login.stale != nil {
            try takeAfterStaleLogin(received.reply)
            return false
        }
        while let request = requests.first, session.isSilent(request.words) {
            _ = requests.popFirst()
            try take(nil, for: request)
        }
        guard !session.isClosed, let request = requests.popFirst() else {
            throw Violation(.reply, "connection \(link.number) gets a reply without a request: \(received.reply)")
        }
        wait.since = nil
        conditions.noteEnded(request.words, sentAt: request.sentAt, hasSucceeded: !received.reply.isError)
        if let error = Conversation.refusal(in: received.reply) {
            try checkRefusal(error, of: request)
            session.refuse(request.words)
            // A refusal doesn't tell whether CLIENT CACHING still applies.
            if session.tracking?.hasOverride == true { isAbandoned = true }
            return false
        }
        if request.words.starts(with: ["CLIENT", "PAUSE"]), received.reply.isError("ERR the pause has begun") {
            let hasWaited: Bool = conditions.lastTurn - request.sentAt >= min(conditions.grace, .milliseconds(1_000))
            if conditions.world.tolerates(.unconfirmedChange, if: hasWaited || conditions.wasWithoutLeader(since: request.sentAt))
            {
                try take(nil, for: request)
                return true
            }
        }
        if !conditions.options.killsScripts, received.reply.isError("ERR Script killed") {
            throw mismatch(request, "is killed, but no client kills scripts")
        }
        if try takeAdmission(received.reply, to: request) { return false }
        try take(received, for: request)
        try checkTiming(of: received.reply, to: request)
        return true
    }

    /// - Parameter received: nil if CLIENT REPLY has suppressed the reply.
    private func take(_ received: TypedReply?, for request: Request) throws(Violation) {
        let before: Session = session
        let read: (operation: StoreOperation, isLogged: Bool)? = try compareWithModel(received, for: request)
        if received != nil { try checkPushes(beforeReplyTo: request, before) }
        if let read, before.tracking?.tracksReads == true {
            noteReads(read.operation, received, to: request, isLogged: read.isLogged)
        }
    }

    /// Returns what the store has executed for the command, if anything.
    private func compareWithModel(_ received: TypedReply?, for request: Request) throws(Violation) -> (StoreOperation, Bool)? {
        guard let client = link.clientID else { unreachable("a node has accepted a connection that it answers") }
        defer { if !session.isWatching { timeline.inbox(of: client).localWatches = [] } }
        switch session.route(request.words) {
        case .local(let answer):
            try compare(received, with: answer, request)
            return nil
        case .store(let operation):
            // Only the KILL commands reach the store without a confirmed login.
            if received != nil && request.words.last != "KILL" { login.isConfirmed = true }
            let inbox: ModelTimeline.Inbox = timeline.inbox(of: client)
            if let received, takeRepeated(received, operation, request, by: client) { return (operation, false) }
            guard case (.executed(operation, let answer), let version)? = inbox.outputs.first else {
                if try takeLocalAbort(received, operation, request, inbox) { return nil }
                if let received {
                    try compareRead(received, operation, request, by: client, before: inbox.outputs.first)
                } else {
                    try checkUnlogged(request)
                }
                noteLocalWatches(operation, request, isCertain: received != nil, inbox)
                return (operation, false)
            }
            inbox.outputs.removeFirst()
            answeredVersion = version
            if ambiguous?.operation != operation { ambiguous = nil }
            try checkLocalWatches(operation, answer, at: version, request, inbox)
            session.noteExecuted(operation, answer)
            if let answer {
                try compare(received, with: firstReply(of: answer, to: request.words), request)
                return (operation, true)
            }
            guard case (.unblocked(let answer), let version)? = inbox.outputs.first else {
                throw mismatch(request, "gets a reply, but it is still blocked in the model")
            }
            inbox.outputs.removeFirst()
            answeredVersion = version
            try compare(received, with: answer, request)
            return (operation, true)
        }
    }

    /// Of equal writes in a pipeline, the first may have bypassed the log and a later one not. The log doesn't tell which one it has.
    /// Returns whether the reply is explained in that way.
    private func takeRepeated(_ received: TypedReply, _ operation: StoreOperation, _ request: Request, by client: ClientID)
        -> Bool
    {
        let inbox: ModelTimeline.Inbox = timeline.inbox(of: client)
        defer { if ambiguous?.operation == operation && !isRepeated(request) { ambiguous = nil } }
        var logged: Answer?
        if case .executed(operation, let answer)? = inbox.outputs.first?.output { logged = answer }
        let isLogged: Bool = logged.map { received.matches($0, usesRESP3: session.usesRESP3) } ?? false
        if !isLogged, let ambiguous, ambiguous.operation == operation,
            received.matches(ambiguous.answer, usesRESP3: session.usesRESP3)
        {
            return true
        }
        guard let logged, isRepeated(request), !isReadOnly(operation),
            (try? compareRead(received, operation, request, by: client, before: inbox.outputs.first)) != nil
        else { return false }
        noteLocalWatches(operation, request, isCertain: false, inbox)
        if isLogged {
            inbox.outputs.removeFirst()
            session.noteExecuted(operation, logged)
            ambiguous = (operation, logged)
        }
        return true
    }

    private func isReadOnly(_ operation: StoreOperation) -> Bool {
        let model: Model = timeline[timeline.latestVersion]
        switch operation.content {
        case .command(let words): return model.isReadOnly(words)
        case .transaction(let commands, _, _): return commands.allSatisfy(model.isReadOnly)
        }
    }

    private func isRepeated(_ request: Request) -> Bool { (0..<requests.count).contains { requests[$0].words == request.words } }

    private func compareRead(
        _ received: TypedReply, _ operation: StoreOperation, _ request: Request, by client: ClientID,
        before next: (output: Output, version: Int)?
    ) throws(Violation) {
        var answers: [Answer] = []
        let last: Int = next.map { $0.version - 1 } ?? timeline.latestVersion
        for version in stride(from: max(request.version, answeredVersion), through: last, by: 1) {
            guard let answer = timeline[version].read(operation, by: client, userID: session.userID) else { continue }
            if received.matches(answer, usesRESP3: session.usesRESP3) {
                answeredVersion = version
                return
            }
            if answer != answers.last { answers.append(answer) }
        }
        if answers.isEmpty {
            let logged: String = next.map { "\($0.output)" } ?? "nothing"
            throw mismatch(request, "gets \(received.reply), but the log has \(logged) in the place of \(operation)")
        }
        throw mismatch(request, "gets \(received), but while it was in flight the model gave only \(answers)")
    }

    private func compare(_ received: TypedReply?, with answer: Answer, _ request: Request) throws(Violation) {
        guard let received, !received.matches(answer, usesRESP3: session.usesRESP3) else { return }
        throw mismatch(request, "gets \(received), but the model gives \(answer)")
    }

    func mismatch(_ request: Request, _ text: String, _ rule: Violation.Kind = .model) -> Violation {
        Violation(
            rule,
            "\(request.words.map { abbreviated(Array($0.utf8)) }.joined(separator: " ")) on connection \(link.number) \(text)")
    }
}
