import Base
import Node

/// What the server drives: `Node`, or a small stand-in in tests. A generic parameter, never an existential.
package protocol TurnHandler: AnyObject {
    /// Takes one event. What is to be done is complete after `turnEnded`.
    func handle(_ event: NodeEvent, now: Now, into effects: inout NodeEffects)
    /// The turn loop wakes then at the latest.
    var nextDeadline: Instant { get }
    /// Whether clients' input may stay unread for a moment.
    var clientsCanWait: Bool { get }
    /// Whether the free disk space is to be measured before this turn ends.
    var wantsDiskMeasurement: Bool { get }
    /// Set by the server; to be called within `turnEnded`, once at most, before work that may take long.
    var beginPulses: ((Pulse) -> Void)? { get set }
    /// A client's output that has not left; nil when the client is not known.
    func output(of connection: ConnectionID) -> ByteBuffer?
    /// A peer link's output that has not left; nil when the link is not known.
    func output(of link: PeerLinkID) -> ByteBuffer?
}

extension TurnHandler {
    package var wantsDiskMeasurement: Bool { false }
}
