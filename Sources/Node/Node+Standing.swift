import Base
import Consensus
import Storage

/// Whether this node still knows what it promised (docs/design.md, 10.3).
///
/// Each node remembers the others: their last run, and what they acknowledged (`PeerMemory`). Its hello says what it remembers of the
/// receiver. A node that is told more than its disk held when it started came back with less than it had: its directory was emptied,
/// or replaced by an older copy, or the end of its log was damaged. Then it has no vote and answers nobody until the others have given it
/// back its state (`Raft+Returning`). That it is so is on its disk before it speaks again.
extension Node {
    /// What is to be compared with what others remember.
    struct Recollection {
        var hardState: HardState
        var lastIndex: LogIndex
    }

    /// A number for a run that none before had, even if the disk forgot them all: by the clock, in milliseconds, or one more than the last.
    static func newRun(after last: Incarnation, wall: WallTime) -> Incarnation {
        Incarnation(max(last.rawValue + 1, isPlanted("runComesTwice") ? 0 : UInt64(clamping: wall.milliseconds)))
    }

    /// What `peer` remembers of this node and its disk did not hold, in words; nil when nothing is missing.
    private func loss(by hello: PeerHello) -> String? {
        let memory = hello.memory
        if memory.run == incarnation { return nil }
        let state = recollection.hardState
        let known = log.memory(of: hello.sender).knownIn
        let isEmpty = group.raft.lastIndex == .zero && group.raft.term == .zero
        if isPast(memory) { return nil }
        if memory.run > known {
            return isEmpty
                ? "its directory was empty, and this node has been a member before"
                : "its directory knows nothing of run \(memory.run), in which it spoke with that node"
        }
        // It may be new, or emptied before that node ever met it: who can't tell has no vote either.
        if isEmpty, known == Incarnation(0), hello.lastIndex > .zero {
            return "its directory was empty, and the cluster has a log"
        }
        if state.term < max(memory.term, memory.votedIn) {
            return "it had been in term \(max(memory.term, memory.votedIn)), and its directory ends in term \(state.term)"
        }
        if state.term == memory.term, recollection.lastIndex < memory.index {
            return "it had acknowledged entry \(memory.index), and its log ends with entry \(recollection.lastIndex)"
        }
        return nil
    }

    /// Whether a newer term has committed something in this run and with this node's knowledge: then it misleads nobody any more by what it forgot of older ones.
    /// Whatever was lost by that is lost, and without its vote the others might stand still for good. What its disk said at the start proves nothing: it may be an
    /// older copy.
    private func isPast(_ memory: PeerMemory) -> Bool {
        if group.raft.commitIndex <= committedAtStart { return false }
        let settled = group.raft.term(at: group.raft.commitIndex) ?? .zero
        return memory.run <= incarnation && settled > max(memory.term, memory.votedIn)
    }

    /// There is no log. A restored state begins without one, and without sessions of nodes; with them it is the state file of a node whose log was
    /// removed, and with it everything that came after the file, and what the node had promised.
    func requireNewState() {
        if let place = options.damagedFiles {
            return comeBackWithLess("its files were damaged, and are kept in '\(place)'", .error, vote: nil)
        }
        if group.machine.nodesWithRuns.isEmpty { return }
        let loss = "its log is missing, and with it what came after entry \(group.machine.appliedIndex)"
        if peers.isEmpty { return log(.error, "\(loss): this node goes on without that") }
        comeBackWithLess(loss, .error, vote: nil)
    }

    /// The node has no vote from now on. Nothing is said before that is on disk.
    private func comeBackWithLess(_ reason: String, _ level: LogLine.Level, vote: (candidate: NodeID, term: Term)?) {
        standingReason = reason
        log(
            level,
            "\(reason). It has no vote and answers no client until the others have given it the cluster's state, which they do by themselves as long as a majority of the members is whole and there"
        )
        group.raft.cameBackWithLess(vote: vote, now: now)
        if log.isReturning { return }
        log.append(isReturning: true)
        awaitedStandings += 1
        restsSince = now.instant
    }

    /// The leader's log and this one differ in what was committed: one side has lost something, and whichever gave way, it would be gone.
    func endForContradiction(at index: LogIndex) {
        log(
            .error,
            "entry \(index) is committed here, and the leader, node \(group.raft.leader ?? id), has another one or none: the disks of other nodes have lost acknowledged writes, or this node began a cluster of its own before it was added to this one (a new node starts with an empty directory). This node ends, and its data stays as it is; docs/guides/backup.md, \"A node that lost its disk\", says how to rescue it"
        )
        effects.exit = 1
    }

    /// Compares what the other side of a new link remembers with what this node knows of itself. False when the link is closed, because the
    /// node has to write down first that it lacks something.
    func remembersAll(_ hello: PeerHello) -> Bool {
        if isPlanted("trustForgetful") { return true }
        let memory = hello.memory
        var loss = loss(by: hello)
        let isVoteLost =
            memory.run != incarnation && !isPast(memory) && memory.votedIn > .zero
            && memory.votedIn == recollection.hardState.term
            && recollection.hardState.vote != hello.sender
        if isVoteLost { loss = loss ?? "it had voted for node \(hello.sender) in term \(memory.votedIn)" }
        guard let loss else { return true }
        if memory.run > incarnation, !endsForNewRun { endForNewRun(above: memory.run) }
        let vote = memory.votedIn > .zero ? (candidate: hello.sender, term: memory.votedIn) : nil
        if group.raft.isReturning {
            group.raft.cameBackWithLess(vote: vote, now: now)
            return true
        }
        let isNew = memory.run == Incarnation(0)
        comeBackWithLess(
            isNew ? loss : "node \(hello.sender) remembers more of this node than it does itself: \(loss)",
            isNew ? .notice : .error, vote: vote)
        for link in links.values.ordered(by: { $0.id < $1.id }) { closeLink(link) }
        return false
    }

    /// Another run had a higher number than this one: the clock was set back, and the disk forgot it. Commands of this run would be taken for old
    /// ones, so it says nothing more, and the next run gets a number above.
    private func endForNewRun(above run: Incarnation) {
        let reason = "run \(incarnation) is older by its number than run \(run), as the clock was set back"
        log(.error, "\(reason): the node ends, start it again")
        log.append(incarnation: Incarnation(run.rawValue + 1))
        endsForNewRun = true
        awaitedStandings += 1
    }

    /// After a start the others are heard first: they may remember what this node forgot, and it must not have voted by then. A node with an
    /// empty directory can't tell a new cluster from one that has lost other directories, too: it waits until all members have met.
    func reserveVote() {
        if isPlanted("trustForgetful") { return }
        // A new cluster does it, too: then the log of a node that began by itself is never taken for that of a cluster that it is added to.
        group.raft.termsPassedOver = random.next() & 0xFFFF
        if peers.isEmpty { return }
        let isNew = group.raft.lastIndex == .zero && group.raft.term == .zero
        // Whoever waits to dial this node has dialled by then, and said hello.
        let end = now.instant + options.dialRetryMax + options.raft.electionTimeoutMax
        group.raft.reserve(votesUntil: isNew ? .never : end, acknowledgementsUntil: end)
        if isNew && options.damagedFiles == nil {
            log(.notice, "the directory is new: a new cluster begins when all of its \(peers.count + 1) nodes have met")
        }
    }

    /// Another member was heard, and it remembers nothing that this node forgot.
    func met(_ index: Int) {
        peers[index].wasMet = true
        if peers.allSatisfy(\.wasMet) { group.raft.endReserve() }
    }

    /// Before this node speaks with another one for the first time in its run, it writes that down: what the other one remembers of it is then
    /// never more than what is on this disk. True when the hello has to wait for that.
    func notesRun(before hello: PeerHello, on link: PeerLink) -> Bool {
        guard objection(to: hello, on: link) == nil, let index = peerPosition(hello.sender),
            peers[index].memory.knownIn != incarnation, loss(by: hello) == nil || group.raft.isReturning
        else { return false }
        peers[index].memory.knownIn = incarnation
        log.append(memory: peers[index].memory, isAwaited: true)
        restsSince = now.instant
        awaitedStandings += 1
        return true
    }

    /// What had to be on disk is there: the node may speak again, unless it ends.
    func standingIsDurable() {
        check(awaitedStandings > 0, "only what is waited for is reported")
        awaitedStandings -= 1
        if endsForNewRun || awaitedStandings > 0 { return }
        isTurnWanted = true
        resumeAllClients()
        resumeLinks()
    }

    /// The others have given this node back its state.
    func becameWhole() {
        // Also those that it has not met yet may remember runs that this disk forgot: they are made good.
        for index in peers.indices {
            peers[index].memory.knownIn = incarnation
            keepMemory(index)
        }
        log.append(isReturning: false)
        group.raft.endReserve()
        restsSince = now.instant
        standingReason = ""
        let raft = group.raft
        recollection = Recollection(hardState: HardState(term: raft.term, vote: raft.vote), lastIndex: raft.durableIndex)
        log(.notice, "this node has its state back: it votes and answers again")
    }

    /// Whether its next start would find this node whole, too.
    package var isWholeOnDisk: Bool { !log.isReturning && log.isIdle }

    /// The error for clients of a node that can't be believed yet.
    static let returningError: StaticString =
        "LOADING this node came back with less than it had and gets its state from the others; the command was not executed"

    // MARK: what is remembered of others

    /// A peer has said more than hello in its run: it took in what is remembered of it.
    func noteRun(of peer: NodeID) {
        guard let index = peerPosition(peer), peers[index].memory.run != peers[index].incarnation else { return }
        peers[index].memory.run = peers[index].incarnation
        keepMemory(index)
    }

    /// Puts what is remembered of a peer into the log: when it begins a run, and when the link to it ends.
    func keepMemory(_ index: Int) {
        let memory = peers[index].memory
        if memory == log.memory(of: memory.node) { return }
        log.append(memory: memory)
        restsSince = now.instant
    }

    /// Takes note of what a peer promises with a message.
    func notePromise(_ message: Message) {
        guard let index = peerPosition(message.from) else { return }
        switch message.body {
        case .appendResponse(let response):
            guard case .accepted(let matchIndex) = response.outcome else { return }
            peers[index].memory.has(through: matchIndex, in: message.term)
        case .installStateFileResponse(let matchIndex, succeeded: true):
            peers[index].memory.has(through: matchIndex, in: message.term)
        case .voteResponse(granted: true):
            peers[index].memory.votedIn = max(peers[index].memory.votedIn, message.term)
        default: return
        }
    }
}
