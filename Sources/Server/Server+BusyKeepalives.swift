import Base
import Node
import Posix

/// Busy keepalives while the node runs commands. The backend is idle while the node executes, so another thread may
/// send.
extension Server {
    /// Ends the node's turn.
    func endTurn() {
        // The process may have been paused since the turn began (`NodeEvent.turnEnded`).
        now = SystemClock.now()
        didSendBusyKeepalives = false
        deliver(.turnEnded)
        if outputAhead.isEmpty && blockedLinks.isEmpty { return }
        for link in outputAhead.keys where !blockedLinks.contains(link) { sendOutput(of: link) }
        for link in outputAhead.keys where peers[link.rawValue] == nil { outputAhead[link] = nil }
        blockedLinks.removeAll { peers[$0.rawValue] == nil }
    }

    /// Reads everything that arrived during a long turn. One wait reports only a few hundred sockets; if the peers' sockets come
    /// last, the peers would seem silent.
    func catchUp() throws(PosixError) {
        for _ in 0..<2 + clients.count / 128 {
            guard try backend.wait(until: now.instant, now: now.instant, sink: self) else { return }
        }
    }

    /// Called by the node.
    func beginBusyKeepalives(_ request: BusyKeepaliveRequest) {
        if request.links.isEmpty { return }
        // If the thread can't be started, a long command causes an election and nothing worse.
        if busyKeepaliveTimer == nil {
            busyKeepaliveTimer = try? BusyKeepaliveTimer(interval: options.busyKeepaliveInterval) { [unowned self] in
                sendBusyKeepalives()
            }
        }
        busyKeepalive = request
        // A keepalive may pass whole frames, but not interrupt one. The node keeps writing to its buffers, so the thread gets a
        // copy.
        for link in blockedLinks where request.links.contains(link) && outputAhead[link] == nil {
            handler.output(of: link)?.take { ahead(of: link).append($0) }
        }
        // Many short commands in a row also keep the node from its sockets.
        busyKeepaliveTimer?.begin(since: polledAt, until: now.instant + options.busyKeepaliveTimeMax + request.extraTime)
    }

    /// Called by the node. Returns whether any keepalive was sent.
    func endBusyKeepalives() -> Bool {
        guard busyKeepaliveTimer?.end() == true else { return false }
        didSendBusyKeepalives = true
        // Otherwise the peers' input in the rest of this poll would seem old.
        let start: Instant = exchange(&now, with: SystemClock.now()).instant
        if now.instant - start > .milliseconds(500) {
            logger.log(
                .notice, "commands blocked the event loop for \((now.instant - start).rawValue / 1_000_000) ms; see SLOWLOG")
        }
        return true
    }

    /// Runs on the timer's thread. Other shards get every tenth round.
    private func sendBusyKeepalives() {
        busyKeepaliveRounds += 1
        let count: Int = busyKeepaliveRounds % 10 == 0 ? busyKeepalive.links.count : busyKeepalive.ownShardCount
        for link in busyKeepalive.links.prefix(count) {
            guard let socket = peers[link.rawValue] else { continue }
            let output: ByteBuffer = ahead(of: link)
            if output.isEmpty { output.append(busyKeepalive.frame) }
            backend.sendImmediately(socket, from: output)
        }
    }

    private func ahead(of link: PeerLinkID) -> ByteBuffer {
        let output = outputAhead[link] ?? ByteBuffer()
        outputAhead[link] = output
        return output
    }
}
