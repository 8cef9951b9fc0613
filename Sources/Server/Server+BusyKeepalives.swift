import Base
import Node
import Posix

/// Busy keepalives during a turn that runs scripts. The backend is idle while the node executes, so another thread may
/// send.
extension Server {
    /// Ends the node's turn and stops the keepalives.
    func endTurn() {
        // The process may have been paused since the turn began (`NodeEvent.turnEnded`).
        now = SystemClock.now()
        deliver(.turnEnded)
        didSendBusyKeepalives = busyKeepaliveTimer?.end() ?? false
        if didSendBusyKeepalives, case let time = SystemClock.instant() - now.instant, time > .milliseconds(500) {
            logger.log(.notice, "a script blocked the event loop for \(time.rawValue / 1_000_000) ms")
        }
        if outputAhead.isEmpty { return }
        for link in outputAhead.keys { sendOutput(of: link) }
        outputAhead = outputAhead.filter { peers[$0.key.rawValue] != nil && !$0.value.isEmpty }
    }

    /// Reads everything that arrived during a long turn. One wait reports only a few hundred sockets; if the peers' sockets come
    /// last, the peers would seem silent.
    func catchUp() throws(PosixError) {
        for _ in 0..<2 + clients.count / 128 {
            guard try backend.wait(until: now.instant, now: now.instant, sink: self) else { return }
        }
    }

    /// Called by the node, within `turnEnded`.
    func beginBusyKeepalives(_ request: BusyKeepaliveRequest) {
        if request.links.isEmpty { return }
        // If the thread can't be started, a long script causes an election and nothing worse.
        if busyKeepaliveTimer == nil {
            busyKeepaliveTimer = try? BusyKeepaliveTimer(
                interval: options.busyKeepaliveInterval, timeMax: options.busyKeepaliveTimeMax)
        }
        // A keepalive can only follow complete frames, and the node keeps writing to its buffers, so the thread gets a copy of
        // their current contents.
        for link in request.links where outputAhead[link]?.isEmpty ?? true {
            guard let output = handler.output(of: link), !output.isEmpty else { continue }
            output.take { ahead(of: link).append($0) }
        }
        busyKeepaliveTimer?.begin(since: now.instant) { [self] in
            for link in request.links {
                guard let socket = peers[link.rawValue] else { continue }
                let output = ahead(of: link)
                if output.isEmpty { output.append(request.frame) }
                backend.sendImmediately(socket, from: output)
            }
        }
    }

    private func ahead(of link: PeerLinkID) -> ByteBuffer {
        let output = outputAhead[link] ?? ByteBuffer()
        outputAhead[link] = output
        return output
    }
}
