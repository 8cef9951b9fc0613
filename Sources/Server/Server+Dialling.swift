import Base
import Node
import Posix

/// Peers that are being dialled: first the name, then the connection, with one deadline for both.
struct Dialler {
    enum Phase: Equatable {
        case resolving(question: UInt64)
        case connecting
    }

    struct Dial {
        var phase: Phase
        /// For all addresses of its name together.
        var deadline: Instant
        var attempts = Attempts()
    }

    /// The addresses of a name, tried one after the other.
    struct Attempts {
        /// Where the connection is being made; empty before the first.
        var address = ""
        /// Those that come after it.
        var rest: ArraySlice<SocketAddress> = []
        /// Why others failed.
        var failures: [(address: String, reason: String)] = []

        /// Says what became of all of them.
        var text: String {
            if failures.count == 1 { return failures[0].reason }
            return failures.map { "\($0.address): \($0.reason)" }.joined(separator: "; ")
        }
    }

    /// What is known of a node's addresses.
    private struct Experience {
        /// Where it was reached last, and when, until the next dial shows whether that lasted.
        var last: (address: String, at: Instant)?
        /// Where the last link that lasted was.
        var good: String?
        /// Where somebody answered who was not the node, or would not have us: another machine may have got a number that the name still
        /// has, or the name may stand for all nodes. The oldest first.
        var bad: [String] = []
    }

    /// Those that the operator gave, and those that the cluster knows beside them.
    var addresses: [NodeID: HostAndPort]
    private(set) var dials: [NodeID: Dial] = [:]
    private var lastQuestion: UInt64 = 0
    private var experience: [NodeID: Experience] = [:]
    /// Made when the first name has to be resolved; clusters on numeric addresses never need it.
    var resolver: Resolver?

    init(addresses: [NodeID: HostAndPort]) { self.addresses = addresses }

    /// Deadlines of dials that wait for a name. (The back end keeps those of connections.)
    var nextDeadline: Instant {
        var earliest = Instant.never
        for dial in dials.values where dial.phase != .connecting { earliest = min(earliest, dial.deadline) }
        return earliest
    }

    /// Whether a node is being dialled.
    func isDialling(_ node: NodeID) -> Bool { dials[node] != nil }

    /// Begins to wait for a name; the question's number.
    mutating func begin(_ node: NodeID, deadline: Instant) -> UInt64 {
        check(dials[node] == nil, "a node is dialled once at a time")
        lastQuestion += 1
        dials[node] = Dial(phase: .resolving(question: lastQuestion), deadline: deadline)
        return lastQuestion
    }

    /// A connection is being made to one of the addresses.
    mutating func connecting(_ node: NodeID, _ attempts: Attempts, deadline: Instant) {
        dials[node] = Dial(phase: .connecting, deadline: deadline, attempts: attempts)
    }

    /// The connection is open.
    mutating func connected(_ node: NodeID, _ now: Instant) {
        if let dial = dials[node] { experience[node, default: Experience()].last = (dial.attempts.address, now) }
        finish(node)
    }

    /// The addresses in the order in which they are tried: the good one first, the bad ones last.
    mutating func order(_ addresses: [SocketAddress], of node: NodeID, _ now: Instant) -> ArraySlice<SocketAddress> {
        var known = experience[node] ?? Experience()
        if let last = known.last {
            known.bad.removeAll { $0 == last.address }
            if now - last.at >= Dialler.lastingTime {
                known.good = last.address
            } else {
                known.bad.append(last.address)
                if known.good == last.address { known.good = nil }
            }
            known.last = nil
        }
        // Names get new addresses over the years.
        known.bad.removeAll { bad in !addresses.contains { $0.text == bad } }
        experience[node] = known
        let first = addresses.filter { $0.text == known.good }
        let middle = addresses.filter { $0.text != known.good && !known.bad.contains($0.text) }
        return (first + middle + known.bad.flatMap { bad in addresses.filter { $0.text == bad } })[...]
    }

    /// A link that is dialled again sooner did not last: longer than a node waits for a hello.
    private static let lastingTime = Nanoseconds.milliseconds(10_000)

    /// Who waits for an answer, if still somebody does.
    func asker(of question: UInt64) -> (node: NodeID, deadline: Instant)? {
        for (node, dial) in dials where dial.phase == .resolving(question: question) { return (node, dial.deadline) }
        return nil
    }

    /// Nodes whose name did not come in time.
    func overdue(_ now: Instant) -> [NodeID] {
        dials.filter { $0.value.phase != .connecting && $0.value.deadline <= now }.map(\.key).ordered()
    }

    /// The dial is over.
    mutating func finish(_ node: NodeID) { dials[node] = nil }
}

extension Server {
    /// Takes an address that the cluster knows. What this node was started with goes before it.
    func learn(_ address: String, of node: NodeID) {
        if options.peers[node] != nil { return }
        do { dialler.addresses[node] = try HostAndPort(address) } catch {
            logger.log(.warning, "the cluster's address for node \(node), '\(address)', is invalid: \(error)")
        }
    }

    func dial(_ node: NodeID) {
        if dialler.isDialling(node) { return }
        statistics.dials += 1
        guard let address = dialler.addresses[node] else {
            carryDialFailure(node, "the address of node \(node) is unknown")
            return
        }
        let deadline = now.instant + options.dialTime
        if let numeric = try? SocketAddress.resolve(address, numericOnly: true) {
            if let reason = connect(node, Dialler.Attempts(rest: [numeric]), deadline: deadline) {
                carryDialFailure(node, reason)
            }
            return
        }
        do throws(PosixError) {
            if dialler.resolver == nil {
                let resolver = try Resolver(lookUp: options.lookUp)
                try backend.watch(resolver.descriptor, purpose: Purpose.resolver)
                dialler.resolver = resolver
            }
            let question = dialler.begin(node, deadline: deadline)
            if dialler.resolver?.ask(question, address) != true {
                dialler.finish(node)
                carryDialFailure(node, "too many DNS lookups are pending")
            }
        } catch {
            carryDialFailure(node, error.description)
        }
    }

    /// Begins to connect to the next of the addresses that can be dialled at all. Each has its share of the time that is left, so that
    /// one that does not answer leaves some for the others.
    ///
    /// - Returns: why there is none, or nil.
    private func connect(_ node: NodeID, _ attempts: Dialler.Attempts, deadline: Instant) -> String? {
        var attempts = attempts
        while let address = attempts.rest.popFirst() {
            attempts.address = address.text
            let share = min(options.connectTime, Nanoseconds((deadline - now.instant).rawValue / UInt64(attempts.rest.count + 1)))
            do throws(PosixError) {
                let socket = try backend.dial(address, deadline: now.instant + share)
                secure?.expect(node, at: socket)
                dialler.connecting(node, attempts, deadline: deadline)
                setOwner(of: socket, .dial(node))
                return nil
            } catch { attempts.failures.append((attempts.address, error.description)) }
        }
        dialler.finish(node)
        return attempts.text
    }

    /// A connection was not made: the next address has its turn.
    func connectingEnded(_ node: NodeID, _ reason: String) {
        guard let dial = dialler.dials[node] else { unreachable("who is being connected to is being dialled") }
        var attempts = dial.attempts
        attempts.failures.append((attempts.address, reason))
        if let reason = connect(node, attempts, deadline: dial.deadline) { dialFailed(node, reason) }
    }

    /// Takes the resolver's answers. An answer that nobody waits for any more is forgotten.
    func takeAnswers() {
        for answer in dialler.resolver?.take() ?? [] {
            guard let (node, deadline) = dialler.asker(of: answer.number) else { continue }
            switch answer.result {
            case .success(let addresses):
                let order = dialler.order(addresses, of: node, now.instant)
                if let reason = connect(node, Dialler.Attempts(rest: order), deadline: deadline) { dialFailed(node, reason) }
            case .failure(let error): dialFailed(node, error.description)
            }
        }
    }

    func expireDials() {
        if dialler.dials.isEmpty { return }
        for node in dialler.overdue(now.instant) { dialFailed(node, "the DNS lookup timed out") }
    }

    /// A dial failed while events are delivered.
    func dialFailed(_ node: NodeID, _ reason: String) {
        dialler.finish(node)
        statistics.dialFailures += 1
        deliver(.peerDialFailed(to: node, reason: reason))
    }

    /// A dial failed while effects are carried out.
    private func carryDialFailure(_ node: NodeID, _ reason: String) {
        statistics.dialFailures += 1
        carried.append(.peerDialFailed(to: node, reason: reason))
    }
}
