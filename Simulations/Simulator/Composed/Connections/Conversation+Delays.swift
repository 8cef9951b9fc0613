import Base
import Node
import ReferenceModel

/// What a conversation knows about the wait for its next reply.
struct ReplyWait {
    /// Since when the node has had all requests, and no reply was on its way.
    var since: Instant?
    /// The turns after the reply was due. A node needs a few to resume a connection.
    var overdueTurns: Int = 0
    /// The first of those turns.
    var overdueSince: Instant = Instant(nanoseconds: 0)
    /// The earliest end of the last DEBUG SLEEP.
    var sleepEnd: Instant?
}

/// The upper bounds on the time that a node takes to answer. They hold during faults too, because they count only from the node's
/// own turns.
extension Conversation {
    /// Call at the end of each turn of the connection's node.
    func checkDelay(_ node: Node) throws(Violation) {
        guard let request = requests.first, case .server(_, _, let id) = link.ends[1],
            link.pipes[0].isOpenAndEmpty, link.pipes[1].isOpenAndEmpty, !link.closesAfterOutput, node.isActive,
            !conditions.machine.isStopping, node.output(of: id)?.isEmpty == true, node.openSnapshots.isEmpty
        else {
            (wait.since, wait.overdueTurns) = (nil, 0)
            return
        }
        let since: Instant = wait.since ?? conditions.lastTurn
        wait.since = since
        if conditions.lastTurn < since + .milliseconds(2) { return }
        // A read-only script that has started needs no leader, but a turn for each slice.
        if node.machine.isScriptSuspended && node.machine.loggedScript == nil && request.words[0].hasSuffix("_RO") { return }
        let isOverdue: Bool =
            dueTime(of: request.words, since: since).map { $0 + .milliseconds(2) < conditions.lastTurn } ?? false
        wait.overdueTurns = isOverdue ? wait.overdueTurns + 1 : 0
        if wait.overdueTurns == 1 { wait.overdueSince = conditions.lastTurn }
        if wait.overdueTurns < 5 { return }
        // A command's own timer starts in the turn that ends the wait for a login or a CLIENT PAUSE. A suspension can delay that
        // turn.
        if let timer = timerMilliseconds(of: request.words), conditions.lastTurn <= wait.overdueSince + .milliseconds(timer + 2) {
            return
        }
        throw mismatch(request, "has had no reply for \((conditions.lastTurn - since).rawValue / 1_000_000) ms", .liveness)
    }

    /// How long the command itself asks the node to wait; nil for commands that don't.
    private func timerMilliseconds(of words: Words) -> UInt64? {
        if let queued = session.queued { return words == ["EXEC"] && queued.contains(Session.sleep) ? 10 : nil }
        if words == Session.sleep { return 10 }
        return words[0].hasPrefix("WAIT") ? words.last.flatMap { UInt64($0) } : nil
    }

    /// When the node must have answered; nil if the reply may depend on other nodes.
    private func dueTime(of words: Words, since: Instant) -> Instant? {
        let isStatus: Bool =
            switch words[0] {
            case "PING", "ECHO", "SELECT", "MULTI", "HELLO", "WAIT", "WAITAOF": true
            default: words.count == 2 && words == ["CLIENT", "GETNAME"]
            }
        if !isStatus && conditions.leaderlessSince == nil { return nil }
        if login.stale != nil || words.contains("AUTH") || session.isSilent(words) { return nil }
        guard session.userID == 0, session.queued == nil, isStatus else {
            // Without a leader, a command is refused or its connection is closed. Logins are retried every 50 ms.
            guard let start = conditions.leaderlessSince, let pauseEnd = conditions.pauseEnd(ofWritesToo: true),
                !words[0].hasPrefix("WAIT")
            else { return nil }
            // A denial waits for confirmed users until the node has had no leader for 1 s (docs/internals/access.md).
            let limit: Nanoseconds = session.userID == 0 ? conditions.grace : max(conditions.grace, .milliseconds(1_000))
            return max(since, start, pauseEnd) + limit + .milliseconds(100)
        }
        let timeout: UInt64 = words[0].hasPrefix("WAIT") ? UInt64(words[words.count - 1]) ?? 1 : 1
        guard timeout > 0, let pauseEnd = words[0] == "CLIENT" ? since : conditions.pauseEnd(ofWritesToo: false) else {
            return nil
        }
        // A status command waits 100 ms for its login to be confirmed (docs/internals/access.md).
        return max(since, pauseEnd) + .milliseconds(timeout + (login.isConfirmed ? 0 : 150))
    }

    /// DEBUG SLEEP delays its own reply, or that of its transaction.
    func checkSleep(_ reply: Reply, to request: Request) throws(Violation) {
        if request.words == ["MULTI"] { wait.sleepEnd = nil }
        if request.words == Session.sleep { wait.sleepEnd = request.sentAt + .milliseconds(10) }
        guard request.words == ["EXEC"] || request.words == Session.sleep && reply == .ok, let end = wait.sleepEnd else { return }
        if conditions.lastTurn < end { throw mismatch(request, "is answered before the end of DEBUG SLEEP") }
    }
}
