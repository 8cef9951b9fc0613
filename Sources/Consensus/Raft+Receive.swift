import Base

/// Incoming messages: the term is handled first (paper, Figure 2, "rules for servers"), then the kind of message.
extension Raft {
    /// Handles a message from a peer. A malformed message (`isWellFormed`) is ignored. One that violates the protocol, such as a
    /// second leader in a term or a replaced committed entry, stops the process, because continuing would lose data.
    package mutating func receive(_ message: Message, now: Now, random: UInt64) {
        advance(now, random: random)
        check(message.to == options.id, "a message is addressed to this member")
        guard message.from != options.id, Self.isWellFormed(message) else { return }
        if case .resyncStatus(let isResyncing) = message.body {
            noteResyncReport(isResyncing, from: message.from)
            if let position = position(of: message.from) { receiveResyncStatus(isResyncing: isResyncing, from: position) }
            return
        }
        if message.term > term {
            // A removed member must not depose the leader. If the term is real, a current member will report it too.
            if message.body.isResponse, position(of: message.from) == nil { return }
            guard adoptTerm(message) else { return }
        } else if message.term < term {
            if message.body.isResponse { markCoverage("answerOfOlderTerm") }
            respondToStaleTerm(message)
            return
        }
        if role == .leader, message.term == term, let position = position(of: message.from) {
            progress[position].lastHeard = clock
        }
        switch message.body {
        case .preVoteRequest, .preVoteResponse, .voteRequest, .voteResponse, .timeoutNow: receiveElection(message)
        case .append, .heartbeat, .installStateFile, .readmission, .leaseRequest: receiveAsFollower(message)
        case .appendResponse, .heartbeatResponse, .installStateFileResponse, .leaseResponse: receiveAsLeader(message)
        case .readIndexRequest(let id): receiveReadIndexRequest(id, acceptsLease: false, from: message.from)
        case .leaseReadRequest(let id): receiveReadIndexRequest(id, acceptsLease: true, from: message.from)
        case .readIndexResponse(let id, let index, let wall): receiveReadGrant(id, index: index, wall: wall)
        case .resyncStatus: unreachable("resync messages are handled before the term check")
        }
    }

    /// Real terms and indexes never get this large. Larger values could overflow in later arithmetic.
    package static let numberMax: UInt64 = 1 << 62

    /// Whether a correct member could have sent this message in any state of the group.
    static func isWellFormed(_ message: Message) -> Bool {
        guard message.term.rawValue <= numberMax else { return false }
        switch message.body {
        case .append(let append):
            guard append.previousIndex.rawValue <= numberMax else { return false }
            var (index, term) = (append.previousIndex, append.previousTerm)
            for entry in append.entries {
                guard entry.index == index.next, entry.term >= term else { return false }
                if entry.kind == .configuration, Configuration(payload: entry.payload) == nil { return false }
                (index, term) = (entry.index, entry.term)
            }
            return term <= message.term
        case .appendResponse(let response):
            guard case .rejected(let previousIndex, let hintIndex, _) = response.outcome else { return true }
            return previousIndex.rawValue <= numberMax && hintIndex <= previousIndex
        case .installStateFile(let index, let term):
            return index.rawValue <= numberMax && term <= message.term
        case .readmission(let index):
            return index.rawValue <= numberMax
        case .leaseRequest(let request):
            return request.duration <= Lease.promiseMax
        default:
            return true
        }
    }

    /// Adopts a message's newer term, if its kind allows that. Returns false if the message is to be ignored.
    private mutating func adoptTerm(_ message: Message) -> Bool {
        check(message.term > term, "the message has a newer term")
        switch message.body {
        case .preVoteRequest, .preVoteResponse(granted: true):
            // A pre-vote's term is only hypothetical.
            return true
        case .voteRequest(let request) where ignores(request, from: message.from):
            markCoverage("voteRequestIgnored")
            return false
        case .append, .heartbeat, .installStateFile, .readmission, .leaseRequest:
            becomeFollower(term: message.term, leader: message.from)
        default:
            becomeFollower(term: message.term, leader: nil)
        }
        check(term == message.term, "the member adopted the message's term")
        return true
    }

    /// Responds to a message of an older term, so that its sender learns the current term. A stale leader then steps down.
    /// Without this, a member whose term ran ahead could never rejoin under PreVote and CheckQuorum.
    private mutating func respondToStaleTerm(_ message: Message) {
        switch message.body {
        case .preVoteRequest:
            send(.preVoteResponse(granted: false), to: message.from)
        case .voteRequest:
            send(.voteResponse(granted: false), to: message.from)
        case .append(var append):
            // The response has the current term. The sender may lead that term after a restart, which resets its round numbers.
            append.readRound = 0
            send(reject(append, hintIndex: .zero, hintTerm: .zero), to: message.from)
        case .heartbeat:
            send(.heartbeatResponse(readRound: 0), to: message.from)
        case .installStateFile(let index, _):
            send(.installStateFileResponse(index: index, succeeded: false), to: message.from)
        default:
            break
        }
    }

    private mutating func receiveElection(_ message: Message) {
        switch message.body {
        case .preVoteRequest(let request):
            receivePreVoteRequest(request, from: message.from, campaignTerm: message.term)
        case .preVoteResponse(let granted):
            receivePreVoteResponse(granted: granted, from: message.from, answerTerm: message.term)
        case .voteRequest(let request):
            receiveVoteRequest(request, from: message.from)
        case .voteResponse(let granted):
            receiveVoteResponse(granted: granted, from: message.from)
        case .timeoutNow:
            receiveTimeoutNow()
        default:
            unreachable("only election messages reach this handler")
        }
    }

    private mutating func receiveAsFollower(_ message: Message) {
        guard follow(message.from) else { return }
        switch message.body {
        case .append(let append):
            receiveAppend(append, from: message.from)
        case .heartbeat(let heartbeat):
            commit(through: min(heartbeat.commitIndex, log.lastIndex))
            send(.heartbeatResponse(readRound: mayAcknowledge ? heartbeat.readRound : 0), to: message.from)
        case .installStateFile(let index, let term):
            receiveInstall(index, term, from: message.from)
        case .readmission(let index):
            receiveReadmission(index, from: message.from)
        case .leaseRequest(let request):
            lease.unanswered = (request, term)
        default:
            unreachable("only messages from a leader reach this handler")
        }
    }

    private mutating func receiveAsLeader(_ message: Message) {
        guard role == .leader, let position = position(of: message.from) else { return }
        switch message.body {
        case .appendResponse(let response):
            confirmRound(response.readRound, by: position)
            receiveAppendResponse(response.outcome, from: position)
        case .heartbeatResponse(let round):
            confirmRound(round, by: position)
        case .installStateFileResponse(let index, let succeeded):
            receiveInstallResponse(index: index, succeeded: succeeded, from: position)
        case .leaseResponse(let expiry):
            receiveLeaseResponse(expiry: expiry, from: position)
        default:
            unreachable("only responses from a follower reach this handler")
        }
    }

    /// Follows the leader of the current term. Returns false if this member is itself the leader.
    private mutating func follow(_ peer: NodeID) -> Bool {
        checkSafety(role != .leader, "a term has one leader")
        checkSafety(leader == nil || leader == peer, "the leader of a term does not change")
        if role == .leader { return false }
        become(.follower, leader: peer)
        leaderHeard = clock
        leaderChannelLost = false
        shortDelaysLeft = 0
        electionDeadline = clock + electionDelay()
        return true
    }
}
