import Base

/// Messages: terms first (paper, Figure 2, "rules for servers"), then by kind.
extension Raft {
    /// A message has come from a peer. One that no `Raft` can have sent (`isWellFormed`) is passed over; one that breaks
    /// the protocol (a second leader in a term, a committed entry replaced) stops the process: going on would lose data.
    package mutating func receive(_ message: Message, now: Now, random: UInt64) {
        advance(now, random: random)
        check(message.to == options.id, "a message reaches whom it is for")
        guard message.from != options.id, Self.isWellFormed(message) else { return }
        if case .standing(let isReturning) = message.body {
            if let position = position(of: message.from) { receiveStanding(isReturning: isReturning, from: position) }
            return
        }
        if message.term > term {
            // Whoever is in the group says so too; a member that was removed must not end a leadership.
            if message.body.isAnswer, position(of: message.from) == nil { return }
            guard enter(message) else { return }
        } else if message.term < term {
            if message.body.isAnswer { meets("answerOfOlderTerm") }
            answerStale(message)
            return
        }
        if role == .leader, message.term == term, let position = position(of: message.from) {
            progress[position].lastHeard = clock
        }
        switch message.body {
        case .preVoteRequest, .preVoteResponse, .voteRequest, .voteResponse, .timeoutNow: receiveElection(message)
        case .append, .heartbeat, .installStateFile, .readmission: receiveAsFollower(message)
        case .appendResponse, .heartbeatResponse, .installStateFileResponse: receiveAsLeader(message)
        case .readIndexRequest(let id): receiveReadIndexRequest(id, from: message.from)
        case .readIndexResponse(let id, let index, let wall): receiveReadGrant(id, index: index, wall: wall)
        case .standing: unreachable("a member's standing is no matter of terms")
        }
    }

    /// Terms and indexes beyond this are never reached, and would overflow what is added to them.
    static let numberMax: UInt64 = 1 << 62

    /// Whether a message can have been sent by a member at all, whatever the state of the group.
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
        default:
            return true
        }
    }

    /// Takes a newer term from a message, where its kind allows it. False when the message is to be passed over.
    private mutating func enter(_ message: Message) -> Bool {
        check(message.term > term, "only a newer term is entered")
        switch message.body {
        case .preVoteRequest, .preVoteResponse(granted: true):
            // A term that somebody would campaign in, and perhaps never will.
            return true
        case .voteRequest(let request) where ignores(request, from: message.from):
            meets("voteRequestIgnored")
            return false
        case .append, .heartbeat, .installStateFile, .readmission:
            becomeFollower(term: message.term, leader: message.from)
        default:
            becomeFollower(term: message.term, leader: nil)
        }
        check(term == message.term, "the newer term was entered")
        return true
    }

    /// Answers a message of an older term, where its sender has to learn of this one. A leader that is answered so steps
    /// down; without that, a member whose term ran ahead could never come back under PreVote and CheckQuorum.
    private mutating func answerStale(_ message: Message) {
        switch message.body {
        case .preVoteRequest:
            send(.preVoteResponse(granted: false), to: message.from)
        case .voteRequest:
            send(.voteResponse(granted: false), to: message.from)
        case .append(let append):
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
            unreachable("an election message is received as one")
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
        default:
            unreachable("a leader's message is received as one")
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
        default:
            unreachable("a follower's answer is received as one")
        }
    }

    /// The leader of this term speaks: follow it. False when that can't be.
    private mutating func follow(_ peer: NodeID) -> Bool {
        checkSafety(role != .leader, "a term has one leader")
        checkSafety(leader == nil || leader == peer, "the leader of a term does not change")
        if role == .leader { return false }
        become(.follower, leader: peer)
        leaderHeard = clock
        leaderChannelLost = false
        urgency = 0
        electionDeadline = clock + electionDelay()
        return true
    }
}
