import Base
import Node

/// Pulses during a turn with scripts. The node is at work and the back end at rest, so another thread may send.
extension Server {
    /// Ends the node's turn; false where that took so long that pulses were sent.
    func endTurn() -> Bool {
        deliver(.turnEnded)
        guard pacemaker?.end() == true else { return true }
        for link in linksCutShort { closePeer(link) }
        linksCutShort.clear()
        return false
    }

    /// Called by the node, within `turnEnded`.
    func beginPulses(_ pulse: Pulse) {
        if pulse.links.isEmpty { return }
        // Without a thread a long step costs an election, and nothing else.
        if pacemaker == nil { pacemaker = try? Pacemaker(interval: options.pulseInterval, timeMax: options.pulseTimeMax) }
        pacemaker?.begin(since: now.instant) { [self] in
            for link in pulse.links where !linksCutShort.contains(link) {
                let frame = ByteBuffer(capacity: pulse.frame.count)
                frame.append(pulse.frame)
                if let socket = peers[link], !backend.interject(socket, frame) { linksCutShort.append(link) }
            }
        }
    }
}
