import Base
import Node
import Posix

/// Pulses during a turn with scripts. The node is at work and the back end at rest, so another thread may send.
extension Server {
    /// Ends the node's turn, and with it the pulses.
    func endTurn() {
        deliver(.turnEnded)
        wasHeldUp = pacemaker?.end() ?? false
        if wasHeldUp, case let time = SystemClock.instant() - now.instant, time > .milliseconds(500) {
            logger.log(.notice, "a script blocked the event loop for \(time.rawValue / 1_000_000) ms")
        }
        if outputAhead.isEmpty { return }
        for link in outputAhead.keys { sendOutput(of: link) }
        outputAhead = outputAhead.filter { peers[$0.key] != nil && !$0.value.isEmpty }
    }

    /// Reads all that has come during a long turn. One wait reports a few hundred sockets, and the peers' may be the last: they would seem silent.
    func catchUp() throws(PosixError) {
        for _ in 0..<2 + clients.count / 128 {
            guard try backend.wait(until: now.instant, now: now.instant, sink: self) else { return }
        }
    }

    /// Called by the node, within `turnEnded`.
    func beginPulses(_ pulse: Pulse) {
        if pulse.links.isEmpty { return }
        // Without a thread a long step costs an election, and nothing else.
        if pacemaker == nil { pacemaker = try? Pacemaker(interval: options.pulseInterval, timeMax: options.pulseTimeMax) }
        // A pulse can only follow whole frames, and the node goes on writing into its buffers: the thread gets what they hold now.
        for link in pulse.links where outputAhead[link]?.isEmpty ?? true {
            guard let output = handler.output(of: link), !output.isEmpty else { continue }
            ahead(of: link).append(output.view)
            output.consume(output.count)
        }
        pacemaker?.begin(since: now.instant) { [self] in
            for link in pulse.links {
                guard let socket = peers[link] else { continue }
                let output = ahead(of: link)
                if output.isEmpty { output.append(pulse.frame) }
                backend.interject(socket, from: output)
            }
        }
    }

    private func ahead(of link: PeerLinkID) -> ByteBuffer {
        let output = outputAhead[link] ?? ByteBuffer()
        outputAhead[link] = output
        return output
    }
}
