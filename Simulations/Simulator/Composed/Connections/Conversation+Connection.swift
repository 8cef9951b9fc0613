import Base
import Consensus
import ReferenceModel

/// The checks of a conversation that depend on its node: refusals, suppressed replies, delays and the end of the connection.
extension Conversation {
    static let abortPrefix: String = "EXECABORT Transaction discarded because of: "

    /// The number of replies that the client waits for. The end of the connection counts as one if the client has asked for it.
    var awaitedCount: Int { requests.count + (link.hasQuit ? 1 : 0) }

    /// Whether CLIENT REPLY may have been refused. The client then can't tell which commands the replies belong to.
    var hasLostTrack: Bool {
        guard let first = requests.first, conditions.wasBusy(since: first.sentAt) else { return false }
        return session.isSilent(["PING"]) || pending.contains { $0.starts(with: ["CLIENT", "REPLY"]) }
    }

    var pending: [Words] { (0..<requests.count).map { requests[$0].words } }

    /// The temporary error in a reply; nil if there is none.
    static func refusal(in reply: Reply) -> String? {
        guard case .error(let bytes) = reply else { return nil }
        let prefix: String.UTF8View = abortPrefix.utf8
        let text: String = String(decoding: bytes.dropFirst(bytes.starts(with: prefix) ? prefix.count : 0), as: UTF8.self)
        // SCRIPT KILL gets this while a function runs, and FUNCTION KILL while a script runs.
        if text.hasPrefix("BUSY"), text.hasSuffix(" KILL.") { return nil }
        // This answers a login, and `takeLogin` checks its cause.
        if text.hasPrefix("CLUSTERDOWN the password does not match") { return nil }
        return ["CLUSTERDOWN ", "LOADING ", "DISKFULL ", "BUSY ", "OOM "].contains(where: text.hasPrefix) ? text : nil
    }

    /// A command may be refused only if it needs what is missing. `RefusalCauses` has checked that it was missing.
    func checkRefusal(_ error: String, of request: Request) throws(Violation) {
        let name: String = request.words[0]
        let isServed: Bool =
            if ["QUIT", "RESET"].contains(name) || Session.syntaxError(request.words) != nil {
                true
            } else if error.hasPrefix("BUSY") || error.hasPrefix("LOADING") {
                false
            } else if error.hasPrefix("CLUSTERDOWN") || error.hasPrefix("DISKFULL this node") {
                session.queued == nil && ["PING", "ECHO", "SELECT", "MULTI"].contains(name)
                    // A denial needs confirmed users.
                    && timeline.users.states(from: request.applied.rawValue).allSatisfy {
                        $0[id: session.userID]?.denial(of: request.words) == nil
                    }
            } else {
                // XREAD BLOCK goes through the log, which takes nothing while the disks are exhausted.
                error.hasPrefix("DISKFULL") && DataCommand.named(name)?.isWrite == false && !request.words.contains("BLOCK")
            }
        if isServed { throw mismatch(request, "gets \(error), but that cause does not prevent this command") }
    }

    /// Checks an operation whose reply is suppressed and that is not in the log.
    func checkUnlogged(_ request: Request) throws(Violation) {
        guard DataCommand.named(request.words[0])?.isWrite == true else { return }
        let mayBeRefused: Bool = conditions.mayHaveRefused(since: request.sentAt) || refusals.hasRecentFullDisk
        if !conditions.world.tolerates(.unseenRefusal, if: mayBeRefused) {
            throw mismatch(request, "was sent without a reply, and is missing in the log")
        }
    }

    /// Checks when a reply was written: after a pause, and for WAIT after the replicas had the data or the timeout was over.
    func checkTiming(of reply: Reply, to request: Request) throws(Violation) {
        if reply.isError { return }
        try checkSleep(reply, to: request)
        if conditions.isHolding(request.words, sentAt: request.sentAt) {
            throw mismatch(request, "is answered during a CLIENT PAUSE")
        }
        guard request.words[0].hasPrefix("WAIT") else { return }
        var last: Reply? = reply
        if case .array(let parts) = reply { last = parts.last }
        guard let count = last?.wholeNumber, let wanted = Int(request.words[request.words.count - 2]),
            let timeout = UInt64(request.words[request.words.count - 1])
        else { return }
        // A node answers at once if it stops, if the client has half-closed, or if the cluster version has no probes.
        let isCutShort: Bool = conditions.machine.isStopping || conditions.machine.generation != conditions.generation
        if count < wanted, timeout == 0 || conditions.lastTurn < request.sentAt + .milliseconds(timeout),
            !conditions.world.tolerates(.earlyWait, if: isCutShort || link.hasQuit)
        {
            throw mismatch(request, "gets \(count) before its timeout")
        }
        let answered: UInt64 = answeredVersion >= request.version ? timeline[answeredVersion].index : 0
        let index: LogIndex = max(request.applied, LogIndex(answered))
        // A state file stands for the entries before it. A quorum of an earlier configuration may be smaller than today's.
        let holders: Int = conditions.machines.count { $0.disk.durable?.reached(index) != false || $0.furthest.commit >= index }
        if count >= (conditions.options.changesMembers || index == .zero ? conditions.machines.count : holders) {
            throw mismatch(request, "gets \(count), but only \(holders) nodes have entry \(index)")
        }
    }

    /// The client has read to the end of the connection. A close that it asked for must follow the replies to its commands.
    func checkEnd() throws(Violation) {
        guard link.owesAllReplies, !session.isClosed, let request = requests.first else { return }
        throw mismatch(request, "gets no reply before the connection is closed")
    }

    /// The connection has ended, so the log may only execute some of its unanswered commands, in order.
    func end() throws(Violation) {
        guard let client = link.clientID, timeline.inbox(of: client).linkNumber == link.number else { return }
        let sent: [Words] = session.isClosed ? [] : (session.queued ?? []) + pending.map(Users.loggedForm)
        let inbox: ModelTimeline.Inbox = timeline.inbox(of: client)
        inbox.localWatches = []
        inbox.remainder = sent.prefix { !Session.closingRequests.contains($0) }
        for (output, _) in inbox.outputs { try inbox.checkAfterEnd(output, of: client) }
    }
}

extension ModelTimeline.Inbox {
    func checkAfterEnd(_ output: Output, of client: ClientID) throws(Violation) {
        guard var sent = remainder, case .executed(let operation, _) = output else { return }
        let commands: [Words] =
            switch operation.content {
            case .command(let words): [words]
            case .transaction(let commands, _, _): commands
            }
        for words in commands {
            guard let place = sent.firstIndex(of: words) else {
                throw Violation(.model, "the log has \(operation) for \(client), but its last unanswered commands were \(sent)")
            }
            sent = sent[(place + 1)...]
        }
        remainder = sent
    }
}
