import Base
import Node
import Posix

/// Outgoing connections to peers that are in progress. One deadline covers both the DNS lookup and the connect.
struct Dialler {
    enum Phase: Equatable {
        case resolving(HostAndPort)
        case connecting
        /// The dial has failed for this reason, which is reported at its deadline.
        case pausing(String)
    }

    struct Dial {
        var phase: Phase
        /// Covers all addresses of the host name.
        var deadline: Instant
        var attempts = Attempts()
    }

    /// The addresses of a host name, tried in turn.
    struct Attempts {
        /// The address being tried; empty before the first attempt.
        var address = ""
        /// The addresses not tried yet.
        var rest: ArraySlice<SocketAddress> = []
        /// Why earlier attempts failed.
        var failures: [(address: String, reason: String)] = []

        /// Describes all failures.
        var text: String {
            if failures.count == 1 { return failures[0].reason }
            return failures.map { "\($0.address): \($0.reason)" }.joined(separator: "; ")
        }
    }

    /// The outcome of earlier connections to a node's addresses.
    private struct DialHistory {
        /// The address and time of the last connection. The next dial shows whether it was stable.
        var last: (address: String, at: Instant)?
        /// The address of the last stable link.
        var good: String?
        /// Addresses where a different node answered or the handshake was rejected, oldest first. A DNS record may be stale, or
        /// may list all nodes.
        var bad: [String] = []
    }

    /// Addresses from `--peers`, plus those learned from the cluster.
    var addresses: [NodeID: HostAndPort]
    private(set) var dials: [NodeID: Dial] = [:]
    /// Answers that arrived between two dials. Without them, a DNS server that is slower than a dial might never be of use.
    private var lateAnswers: [HostAndPort: (addresses: [SocketAddress], until: Instant)] = [:]
    private var history: [NodeID: DialHistory] = [:]
    /// Created for the first DNS lookup; clusters with numeric addresses never need it.
    var resolver: Resolver?

    init(addresses: [NodeID: HostAndPort]) { self.addresses = addresses }

    /// The earliest deadline of a DNS lookup or a pause. The backend tracks the deadlines of connects.
    var nextDeadline: Instant {
        var earliest = Instant.never
        for dial in dials.values where dial.phase != .connecting { earliest = min(earliest, dial.deadline) }
        return earliest
    }

    func isDialling(_ node: NodeID) -> Bool { dials[node] != nil }

    /// Records that a dial waits for a DNS lookup.
    mutating func begin(_ node: NodeID, resolving name: HostAndPort, deadline: Instant) {
        check(dials[node] == nil, "a node has at most one dial in progress")
        dials[node] = Dial(phase: .resolving(name), deadline: deadline)
    }

    mutating func keepLateAnswer(_ found: [SocketAddress], for name: HostAndPort, until: Instant) {
        lateAnswers[name] = (found, until)
        lateAnswers = lateAnswers.filter { addresses.values.contains($0.key) }
    }

    mutating func takeLateAnswer(for name: HostAndPort, _ now: Instant) -> [SocketAddress]? {
        lateAnswers.removeValue(forKey: name).flatMap { now < $0.until ? $0.addresses : nil }
    }

    /// Records a connect to one of the addresses.
    mutating func connecting(_ node: NodeID, _ attempts: Attempts, deadline: Instant) {
        dials[node] = Dial(phase: .connecting, deadline: deadline, attempts: attempts)
    }

    mutating func pause(_ node: NodeID, failure: String, until: Instant) {
        dials[node] = Dial(phase: .pausing(failure), deadline: until)
    }

    /// Records that the connection is established.
    mutating func connected(_ node: NodeID, _ now: Instant) {
        if let dial = dials[node] { history[node, default: DialHistory()].last = (dial.attempts.address, now) }
        finish(node)
    }

    /// The addresses in the order to try them: the last stable one first, the bad ones last.
    mutating func order(_ addresses: [SocketAddress], of node: NodeID, _ now: Instant) -> ArraySlice<SocketAddress> {
        var known = history[node] ?? DialHistory()
        if let last = known.last {
            known.bad.removeAll { $0 == last.address }
            if now - last.at >= Dialler.stableLinkTime {
                known.good = last.address
            } else {
                known.bad.append(last.address)
                if known.good == last.address { known.good = nil }
            }
            known.last = nil
        }
        // Forget addresses that the name no longer resolves to.
        known.bad.removeAll { bad in !addresses.contains { $0.text == bad } }
        history[node] = known
        let first = addresses.filter { $0.text == known.good }
        let middle = addresses.filter { $0.text != known.good && !known.bad.contains($0.text) }
        return (first + middle + known.bad.flatMap { bad in addresses.filter { $0.text == bad } })[...]
    }

    /// A link that is redialled within this time counts as unstable. It is longer than the hello timeout.
    private static let stableLinkTime = Nanoseconds.milliseconds(10_000)

    /// The dials that are waiting for the lookup of this name.
    func dials(resolving name: HostAndPort) -> [(node: NodeID, deadline: Instant)] {
        dials.filter { $0.value.phase == .resolving(name) }.map { ($0.key, $0.value.deadline) }
    }

    /// The dials whose DNS lookup has timed out, or whose pause is over.
    func overdue(_ now: Instant) -> [(node: NodeID, reason: String)] {
        dials.filter { $0.value.phase != .connecting && $0.value.deadline <= now }.keys.ordered().map { node in
            if case .pausing(let failure) = dials[node]?.phase { (node, failure) } else { (node, "the DNS lookup timed out") }
        }
    }

    mutating func finish(_ node: NodeID) { dials[node] = nil }
}

extension Server {
    /// Records an address learned from the cluster. The node decides which address takes precedence (`Membership`).
    func learn(_ address: String, of node: NodeID) {
        do { dialler.addresses[node] = try HostAndPort(address) } catch {
            logger.log(.warning, "the cluster's address for node \(node), '\(address)', is invalid: \(error)")
        }
        secure?.knownNodeCount = dialler.addresses.count
    }

    func dial(_ node: NodeID) {
        if dialler.isDialling(node) { return }
        statistics.dials += 1
        guard let address = dialler.addresses[node] else {
            deferDialFailure(node, "the address of node \(node) is unknown")
            return
        }
        let deadline = now.instant + options.dialTime
        let known: ArraySlice<SocketAddress>? =
            (try? SocketAddress.resolve(address, numericOnly: true)).map { [$0] }
            ?? dialler.takeLateAnswer(for: address, now.instant).map { dialler.order($0, of: node, now.instant) }
        if let known {
            if let reason = connect(node, Dialler.Attempts(rest: known), deadline: deadline) {
                deferDialFailure(node, reason)
            }
            return
        }
        do throws(PosixError) {
            if dialler.resolver == nil {
                let resolver = try Resolver(lookUp: options.lookUp)
                try backend.watch(resolver.descriptor, purpose: Purpose.resolver)
                dialler.resolver = resolver
            }
            if try dialler.resolver?.ask(address) == true {
                dialler.begin(node, resolving: address, deadline: deadline)
            } else {
                deferDialFailure(node, "\(Resolver.pendingMax) DNS lookups are already pending")
            }
        } catch {
            deferDialFailure(node, error.description)
        }
    }

    /// Starts connecting to the next usable address. Each address gets a share of the remaining time, so that an unresponsive one
    /// does not use it all.
    ///
    /// - Returns: nil if a connect has started; otherwise why all addresses failed.
    private func connect(_ node: NodeID, _ attempts: Dialler.Attempts, deadline: Instant) -> String? {
        var attempts = attempts
        while let address = attempts.rest.popFirst() {
            attempts.address = address.text
            let share = min(options.connectTime, Nanoseconds((deadline - now.instant).rawValue / UInt64(attempts.rest.count + 1)))
            do throws(PosixError) {
                let socket = try backend.dial(address, deadline: now.instant + share)
                secure?.expect(node, at: socket, hasAlternative: !attempts.rest.isEmpty)
                dialler.connecting(node, attempts, deadline: deadline)
                setOwner(of: socket, .dial(node))
                return nil
            } catch { attempts.failures.append((attempts.address, error.description)) }
        }
        dialler.finish(node)
        return attempts.text
    }

    /// A connect failed: tries the next address.
    func connectingEnded(_ node: NodeID, at socket: SocketID, _ reason: String) {
        guard let dial = dialler.dials[node] else { unreachable("a connecting socket belongs to a dial") }
        var attempts = dial.attempts
        attempts.failures.append((attempts.address, reason))
        // A handshake that stalls halfway outlasts the dial's deadline.
        let deadline: Instant = now.instant < dial.deadline ? dial.deadline : now.instant + options.connectTime
        guard let failure = connect(node, attempts, deadline: deadline) else { return }
        guard let pause = secure?.pause(afterDial: socket) else { return dialFailed(node, failure) }
        dialler.pause(node, failure: failure, until: now.instant + pause)
    }

    /// Handles the resolver's answers. A lookup may outlast the dial that started it, and then serves the next one.
    func takeResolverResults() {
        for answer in dialler.resolver?.take() ?? [] {
            let waiting: [(node: NodeID, deadline: Instant)] = dialler.dials(resolving: answer.name)
            switch answer.result {
            case .success(let addresses):
                if waiting.isEmpty { dialler.keepLateAnswer(addresses, for: answer.name, until: now.instant + options.dialTime) }
                for (node, deadline) in waiting {
                    let order = dialler.order(addresses, of: node, now.instant)
                    if let reason = connect(node, Dialler.Attempts(rest: order), deadline: deadline) { dialFailed(node, reason) }
                }
            case .failure(let error): for (node, _) in waiting { dialFailed(node, error.description) }
            }
        }
    }

    func expireDials() {
        if dialler.dials.isEmpty { return }
        for (node, reason) in dialler.overdue(now.instant) { dialFailed(node, reason) }
    }

    /// Reports a failed dial while events are being delivered.
    func dialFailed(_ node: NodeID, _ reason: String) {
        dialler.finish(node)
        statistics.dialFailures += 1
        deliver(.peerDialFailed(to: node, reason: reason))
    }

    /// Reports a failed dial while effects are being executed; the node sees it in the next turn.
    private func deferDialFailure(_ node: NodeID, _ reason: String) {
        statistics.dialFailures += 1
        deferredEvents.append(.peerDialFailed(to: node, reason: reason))
    }
}
