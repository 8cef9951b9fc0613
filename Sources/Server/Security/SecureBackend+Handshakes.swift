import Base
import Database
import Node
import Posix

/// Connections whose handshake is in progress. They have not been reported to the owner yet.
extension SecureBackend {
    func expect(_ node: NodeID, at socket: SocketID, hasAlternative: Bool) {
        handshakes[socket]?.origin = .dialled(node)
        handshakes[socket]?.hasAlternative = hasAlternative
    }

    func pause(afterDial socket: SocketID) -> Nanoseconds? {
        guard let rejected, rejected.socket == socket, !dialsOwnShard(rejected) else { return nil }
        return options.rejectionPause
    }

    func authenticatedPeer(at socket: SocketID) -> (node: NodeID, by: PeerProof)? {
        guard let opening, opening.socket == socket, let node = opening.admission?.peer else { return nil }
        return (node, opening.session == nil ? .secret : .certificate)
    }

    func handshakeCount(on purpose: SocketPurpose) -> Int { handshakeCounts[purpose.counted] ?? 0 }

    var hasQueuedHandshakes: Bool { !clientQueue.isEmpty || !peerQueue.isEmpty }

    /// Starts the handshake on an established TCP connection.
    func begin<Sink: NetworkSink>(_ handshake: Handshake, sink: Sink) {
        lastHandshakeNumber += 1
        handshake.number = lastHandshakeNumber
        limit(handshake, to: firstTimeLimit(of: handshake), from: SystemClock.instant())
        if handshake.isDialled { return advance(handshake, sink: sink) }
        if handshake.purpose == Purpose.peers {
            if handshakeCount(on: Purpose.peers) >= peerHandshakesMax { evictOldestHandshake() }
            acceptedPeers[handshake.host, default: []].append(handshake)
        }
        handshakes[handshake.socket] = handshake
        handshakeCounts[handshake.purpose.counted, default: 0] += 1
    }

    /// Removes a handshake that has ended from its queue and from the counts.
    func unlist(_ handshake: Handshake) {
        withQueue(of: handshake) { $0.remove(handshake) }
        if handshake.isDialled { return }
        handshakeCounts[handshake.purpose.counted, default: 0] -= 1
        if handshake.purpose != Purpose.peers { return }
        acceptedPeers[handshake.host]?.removeAll { $0 === handshake }
        if acceptedPeers[handshake.host]?.isEmpty == true { acceptedPeers[handshake.host] = nil }
    }

    private func firstTimeLimit(of handshake: Handshake) -> Nanoseconds {
        if handshake.isDialled { return options.dialledHandshakeTime }
        return handshake.purpose.isForClients ? options.clientHandshakeTime : options.handshakeTime
    }

    private func limit(_ handshake: Handshake, to time: Nanoseconds, from start: Instant) {
        handshake.limit(to: time, from: start)
        nextDeadline = min(nextDeadline, handshake.deadline)
    }

    /// All nodes dial one that has restarted, and must not evict each other.
    private var peerHandshakesMax: Int { options.peerHandshakesMax + knownNodeCount }

    /// Closes the oldest handshake of the host that has the most. Refusing the newest would let silent unauthenticated
    /// connections lock members out.
    private func evictOldestHandshake() {
        let busiest: [Handshake]? = acceptedPeers.values.max { ($0.count, $1[0].number) < ($1.count, $0[0].number) }
        guard let oldest = busiest?.first else { return }
        close(oldest.socket)
        note(oldest, "the limit of \(peerHandshakesMax) concurrent handshakes is reached")
    }

    private func dialsOwnShard(_ handshake: Handshake) -> Bool {
        if case .dialled(let node) = handshake.origin { node?.shard == options.node.shard } else { false }
    }

    private func withQueue<Result>(of handshake: Handshake, _ body: (inout HandshakeQueue) -> Result) -> Result {
        handshake.purpose == Purpose.peers ? body(&peerQueue) : body(&clientQueue)
    }

    /// Handles new input now, or in a turn that has handshake time left. Only TLS takes long enough to be queued.
    func schedule<Sink: NetworkSink>(_ handshake: Handshake, sink: Sink) {
        let isPlain: Bool = handshake.session == nil && !handshake.beginsTLS
        if isPlain || dialsOwnShard(handshake) || withQueue(of: handshake, { $0.isEmpty && $0.hasTime }) {
            return advance(handshake, sink: sink)
        }
        withQueue(of: handshake) { $0.add(handshake) }
        if handshake.input.count > tlsRecordBytesMax { setPaused(handshake, true) }
    }

    func advanceQueued<Sink: NetworkSink>(sink: Sink) {
        while let handshake = peerQueue.takeNext() ?? clientQueue.takeNext() { advance(handshake, sink: sink) }
    }

    private func setPaused(_ handshake: Handshake, _ isPaused: Bool) {
        if handshake.isPaused == isPaused || handshake.hasInputEnded { return }
        handshake.isPaused = isPaused
        lower.setReading(handshake.socket, enabled: !isPaused)
    }

    private func advance<Sink: NetworkSink>(_ handshake: Handshake, sink: Sink) {
        let start = SystemClock.instant()
        defer { withQueue(of: handshake) { $0.spend(SystemClock.instant() - start) } }
        // Answering connections that gave up while they waited would make the later ones give up too.
        if handshake.beginsTLS && lower.hasEnded(handshake.socket) {
            lower.close(handshake.socket)
            return ended(handshake, reason: nil, sink: sink)
        }
        let unsentBytes: Int = handshake.output.count
        do throws(SecurityError) { try handshake.advance(options, credentials) } catch {
            switch lower.send(handshake.socket, from: handshake.output) {
            case .broken: break
            case .sent, .blocked: lower.closeGracefully(handshake.socket, deadline: start + .milliseconds(250))
            }
            rejected = handshake
            failed(handshake, error.description, sink: sink)
            rejected = nil
            return
        }
        // A handshake has only a few answered steps, so trickling bytes does not prolong it.
        if handshake.purpose == Purpose.peers && !handshake.isSilent && handshake.output.count > unsentBytes {
            limit(handshake, to: options.handshakeTime, from: SystemClock.instant())
        }
        switch lower.send(handshake.socket, from: handshake.output) {
        case .broken(let reason): ended(handshake, reason: reason, sink: sink)
        case .blocked: setPaused(handshake, true)
        case .sent:
            setPaused(handshake, false)
            if handshake.isDone { return open(handshake, sink: sink) }
            if !handshake.hasInputEnded { return }
            lower.close(handshake.socket)
            ended(handshake, reason: nil, sink: sink)
        }
    }

    /// Reports the connection and the bytes that followed its handshake.
    private func open<Sink: NetworkSink>(_ handshake: Handshake, sink: Sink) {
        let socket = handshake.socket
        forget(socket)
        if let session = handshake.session {
            while streams.count <= Int(socket.index) { streams.append(nil) }
            streams[Int(socket.index)] = (socket, TLSStream(session, output: handshake.output))
            statistics.tlsConnections += 1
        } else if handshake.purpose.isForClients {
            statistics.connectionsWithoutTLS += 1
        }
        opening = handshake
        switch handshake.origin {
        case .accepted(let local): sink.accepted(socket, on: handshake.purpose, address: handshake.address, local: local)
        case .dialled: sink.connected(socket)
        }
        opening = nil
        if !handshake.plaintext.isEmpty { sink.received(socket, handshake.plaintext.view) }
        if handshake.hasInputEnded || handshake.session?.hasInputEnded == true { reportInputEnd(socket, sink: sink) }
    }

    /// - Parameter now: a time before the last poll. After a long turn, answers that arrived in time may still be unread.
    func expireHandshakes<Sink: NetworkSink>(polledAfter now: Instant, sink: Sink) {
        for handshake in handshakes.values.filter({ $0.deadline <= now }) {
            // The other node has done its part, and waits for this one.
            if handshake.isQueued && handshake.purpose == Purpose.peers { continue }
            if awaitsBusyNode(handshake) {
                handshake.extendLimit(to: options.handshakeTime)
                continue
            }
            // Connection pools connect long before their first command, whereas a TLS client sends immediately.
            if handshake.isSilent && handshake.purpose.isForClients && options.clientTLS == .optional {
                open(handshake, sink: sink)
                continue
            }
            lower.close(handshake.socket)
            failed(handshake, "the handshake took more than \(handshake.timeLimit.rawValue / 1_000_000) ms", sink: sink)
        }
        // This scans all handshakes, so run it at most every 50 ms.
        nextDeadline = max(handshakes.values.map(\.deadline).min() ?? .never, now + .milliseconds(50))
    }

    /// Whether the first message of a dial has reached the other machine. A new connection would only queue behind this one.
    private func awaitsBusyNode(_ handshake: Handshake) -> Bool {
        handshake.isDialled && handshake.timeLimit < options.handshakeTime && !handshake.hasAlternative
            && lower.hasArrived(handshake.socket, except: 0)
    }

    /// The socket closed although neither side rejected the handshake.
    func ended<Sink: NetworkSink>(_ handshake: Handshake, reason: String?, sink: Sink) {
        if handshake.deadline == .never {
            forget(handshake.socket)
            return sink.ended(handshake.socket, reason: reason)
        }
        // The remote end sent nothing, so this was only a port check.
        if handshake.isSilent && !handshake.isDialled { return forget(handshake.socket) }
        let hint = handshake.isSilent ? "; it may run a release without TLS and secrets" : ""
        failed(handshake, "it closed the connection during the handshake\(hint)", sink: sink)
    }

    private func failed<Sink: NetworkSink>(_ handshake: Handshake, _ reason: String, sink: Sink) {
        forget(handshake.socket)
        note(handshake, reason)
        if handshake.isDialled { return sink.ended(handshake.socket, reason: reason) }
        if handshake.purpose == Purpose.peers { didRejectPeer(handshake.address.text, reason) }
    }

    private func note(_ handshake: Handshake, _ reason: String) {
        statistics.handshakeFailures += 1
        if !failureLog.admits("\(handshake.host) \(reason)", on: handshake.purpose, now: SystemClock.instant()) { return }
        let kind = handshake.purpose == Purpose.peers ? "peer" : handshake.purpose == Purpose.web ? "HTTP client" : "client"
        warn("handshake with the \(kind) at \(handshake.address.text) failed: \(reason)")
    }
}

/// Rate-limits logged failures: each distinct one once a minute, and at most 32 per port.
struct FailureLog {
    private var seen: [SocketPurpose: Set<String>] = [:]
    private var until = Instant(nanoseconds: 0)

    mutating func admits(_ failure: String, on purpose: SocketPurpose, now: Instant) -> Bool {
        if now >= until {
            seen.removeAll()
            until = now + .milliseconds(60_000)
        }
        return seen[purpose, default: []].count < 32 && seen[purpose, default: []].insert(failure).inserted
    }
}
