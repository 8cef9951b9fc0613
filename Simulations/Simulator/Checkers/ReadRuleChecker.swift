import Base
import Consensus
import Database
import Node

/// Checks the rules for reads and leases (docs/internals/read-path.md) in one incarnation of a node, from the messages that it sends
/// and receives. A broken rule gives a stale read only if an election or an outage falls into the same moment.
final class ReadRuleChecker {
    private struct Request {
        let origin: NodeID
        let id: UInt64
        let acceptsLease: Bool
        let arrivedAt: Instant
        /// The newest round that the node had sent by then. Only the answer to a later one was given after the request arrived.
        let sentRound: UInt64
        var isGrantedByLeader: Bool = false
    }

    /// How long after its expiry time a read may still return a key, in microseconds.
    private static let expiryTolerance: Int64 = 100_000

    private unowned let world: World
    private unowned let machine: Machine
    private let log: ReadEventLog = ReadEventLog()
    private var requests: [Request] = []
    /// The start of each of its own requests without a lease, with the granted index.
    private var confirmations: [(requestedAt: Instant, index: LogIndex)] = []
    /// The node after its previous turn.
    private var earlier: (configuration: Configuration, lastIndex: LogIndex)

    // As a leader.
    private var sent: (term: Term, round: UInt64) = (.zero, 0)
    private var answeredRounds: [NodeID: UInt64] = [:]
    private var leaseExpiries: [NodeID: Instant] = [:]
    /// The log was at least this long when it told a voter to campaign.
    private var transfer: (term: Term, lastIndex: LogIndex)?

    // As a voter.
    private var promisedUntil: Instant
    private let startedAt: Instant
    /// The term of the leader that it has last made a promise to, and the newest term of a leadership transfer.
    private var promiseTerm: Term = .zero
    private var transferTerm: Term = .zero

    init(_ world: World, _ machine: Machine, _ node: Node) {
        self.world = world
        self.machine = machine
        earlier = (node.raft.configuration, node.lastIndex)
        promisedUntil = node.raft.lease.promisedUntil
        startedAt = machine.clock.now(at: world.time).instant
        node.readEvents = log
    }

    private var now: Instant { machine.clock.now(at: world.time).instant }

    func checkTurn(_ node: Node, _ raft: Raft) throws(Violation) {
        for event in log.events {
            switch event {
            case .received(let message): noteReceived(message)
            case .sent(let message): try checkSent(message, raft)
            case .requested(let id, let acceptsLease): noteRequest(id, of: machine.id, acceptsLease: acceptsLease)
            case .granted(let grant): try checkGrant(grant.id, of: machine.id, index: grant.index, raft)
            case .failed(let id): requests.removeAll { $0.id == id && $0.origin == machine.id }
            case .grantedLocally(let index, let bound): try checkLocalGrant(index, bound: bound)
            case .served(let service): try check(service)
            }
        }
        log.events.removeAll(keepingCapacity: true)
        if raft.role != .leader && !requests.isEmpty { requests.removeAll { $0.origin != machine.id } }
        promisedUntil = raft.lease.promisedUntil
        if promisedUntil < startedAt + Lease.promiseMax, !world.options.changesMembers, raft.configuration.voters.count > 1 {
            throw Violation(.lease, "node \(machine.id) has started without assuming that it had just made a promise")
        }
        earlier = (raft.configuration, raft.lastIndex)
        if !leaseExpiries.isEmpty && raft.holdsLease(at: now) { try checkLease(raft) }
    }

    // MARK: messages

    private func noteRequest(_ id: UInt64, of origin: NodeID, acceptsLease: Bool) {
        requests.append(Request(origin: origin, id: id, acceptsLease: acceptsLease, arrivedAt: now, sentRound: sent.round))
    }

    private func noteReceived(_ message: Message) {
        switch message.body {
        case .heartbeatResponse(let round): noteAnswer(round, in: message)
        case .appendResponse(let response): noteAnswer(response.readRound, in: message)
        case .readIndexRequest(let id): noteRequest(id, of: message.from, acceptsLease: false)
        case .leaseReadRequest(let id): noteRequest(id, of: message.from, acceptsLease: true)
        case .readIndexResponse(let id, _, _):
            if let place = requests.firstIndex(where: { $0.id == id && $0.origin == machine.id }) {
                requests[place].isGrantedByLeader = true
            }
        case .leaseResponse(let expiry): leaseExpiries[message.from] = max(leaseExpiries[message.from] ?? expiry, expiry)
        case .voteRequest(let request) where request.isTransfer: transferTerm = max(transferTerm, message.term)
        default: break
        }
    }

    private func noteAnswer(_ round: UInt64, in message: Message) {
        if round > 0 && message.term == sent.term { answeredRounds[message.from] = max(answeredRounds[message.from] ?? 0, round) }
    }

    private func checkSent(_ message: Message, _ raft: Raft) throws(Violation) {
        switch message.body {
        case .heartbeat(let heartbeat): sent = (message.term, max(sent.round, heartbeat.readRound))
        case .append(let append): sent = (message.term, max(sent.round, append.readRound))
        case .readIndexResponse(let id, let index, _): try checkGrant(id, of: message.to, index: index, raft)
        case .timeoutNow: transfer = (message.term, earlier.lastIndex)
        case .leaseResponse: promiseTerm = message.term
        case .preVoteResponse(granted: true), .voteResponse(granted: true), .preVoteRequest:
            // A vote in the promise's own term was cast before it, and has waited for the disk.
            guard promiseTerm > .zero, message.term > max(promiseTerm, transferTerm), now < promisedUntil else { break }
            throw Violation(
                .lease, "node \(machine.id) sends \(message.body) before its promise of term \(promiseTerm) has ended")
        default: break
        }
    }

    // MARK: read indexes

    /// A quorum must have answered after the request arrived, unless the request accepts a lease and the leader has one.
    private func checkGrant(_ id: UInt64, of origin: NodeID, index: LogIndex, _ raft: Raft) throws(Violation) {
        // A restarted peer uses its ids again, so several requests may match.
        let places: [Int] = requests.indices.filter { requests[$0].id == id && requests[$0].origin == origin }
        guard let place = places.last(where: { isConfirmed(requests[$0], raft) }) else {
            throw Violation(
                .readIndex, "node \(machine.id) grants read \(id) of node \(origin), but no quorum has answered since it arrived")
        }
        let request: Request = requests.remove(at: place)
        if origin == machine.id && !request.acceptsLease { confirmations.append((request.arrivedAt, index)) }
    }

    private func isConfirmed(_ request: Request, _ raft: Raft) -> Bool {
        /// The membership may have changed in this turn, before or after the grant.
        func isQuorum(_ holds: (NodeID) -> Bool) -> Bool {
            world.isMajority(of: raft.configuration) { $0 == machine.id || holds($0) }
                || world.isMajority(of: earlier.configuration) { $0 == machine.id || holds($0) }
        }
        if request.isGrantedByLeader || isQuorum({ answeredRounds[$0] ?? 0 > request.sentRound }) { return true }
        return request.acceptsLease && isQuorum { peer in leaseExpiries[peer].map { now < $0 } ?? false }
    }

    private func checkLocalGrant(_ index: LogIndex, bound: Nanoseconds) throws(Violation) {
        if confirmations.last(where: { $0.index <= index && now - $0.requestedAt < bound }) != nil { return }
        throw Violation(
            .staleness,
            "node \(machine.id) grants local reads at index \(index), which no quorum has confirmed in \(bound.rawValue / 1000) µs"
        )
    }

    private func check(_ service: ReadEvent.Service) throws(Violation) {
        if let known = machine.whiteBox.commits.last(where: { $0.at <= service.since }), service.appliedIndex < known.index {
            throw Violation(
                .readIndex,
                "node \(machine.id) serves reads at index \(service.appliedIndex), but \(known.index) was committed when they arrived"
            )
        }
        guard service.readsKeys, let due = service.nextExpiryTime else { return }
        try check(service, after: due, tolerance: Self.expiryTolerance)
        // While the leader batches expiries, a read must wait for its own key.
        guard service.expiryObservedUntil <= service.wall, let own = service.keyExpiryTime,
            own >= due.milliseconds, own <= service.wall.milliseconds
        else { return }
        try check(service, after: WallTime(microseconds: own * 1000), tolerance: 0)
    }

    private func check(_ service: ReadEvent.Service, after due: WallTime, tolerance: Int64) throws(Violation) {
        guard service.logTime < due, due.microseconds < service.wall.microseconds - tolerance, let slack = world.wallSlack else {
            return
        }
        // The monotonic clock may be 5 % slow.
        let age: Int64 = Int64(((now - service.since).rawValue / 19 * 20 + slack.rawValue) / 1000)
        let lateness: Int64 = machine.clock.now(at: world.time).wall.microseconds - age - due.microseconds
        if lateness <= tolerance + 2_000 { return }
        throw Violation(
            .expiry, "node \(machine.id) serves reads that arrived \(lateness) µs after an expiry which its log has not reached")
    }

    // MARK: leases

    /// The lease must end before the promises of a quorum do, even if the voters' clocks run 25 % faster from now on.
    private func checkLease(_ raft: Raft) throws(Violation) {
        if let transfer, transfer.term == raft.term, raft.commitIndex <= transfer.lastIndex {
            throw Violation(.lease, "node \(machine.id) holds a lease, although it has told a voter to campaign")
        }
        let ends: [Instant] = raft.configuration.voters.map { id in
            // A node that is down is checked when it has started.
            guard id != machine.id, let other = world.machine(id), other.isUp, let voter = other.whiteBox.readRules else {
                return .never
            }
            let left: Nanoseconds = max(voter.promisedUntil, voter.now) - voter.now
            return now + Nanoseconds(left.rawValue / 5 * 4 + 10)
        }
        let end: Instant = ends.sorted()[(ends.count - 1) / 2]
        guard end != .never, raft.holdsLease(at: end) else { return }
        throw Violation(
            .lease, "the promises to node \(machine.id) may end in \((end - now).rawValue / 1000) µs, but its lease lasts longer")
    }
}
