import Base
import Database
import Node

/// The object that the server drives: `Node`, or a small substitute in tests. A generic parameter, never an existential.
package protocol TurnHandler: AnyObject {
    /// Handles one event. The effects are complete after `turnEnded`.
    func handle(_ event: NodeEvent, now: Now, into effects: inout NodeEffects)
    /// The latest time at which the next turn must start.
    var nextDeadline: Instant { get }
    /// Whether client polling may be deferred for a moment.
    var canDeferClientPolling: Bool { get }
    /// Whether another `turnEnded` would apply committed entries.
    var hasEntriesToApply: Bool { get }
    /// Whether the free disk space must be measured before this turn ends.
    var wantsDiskMeasurement: Bool { get }
    /// The memory in use at the last `NodeEvent.memory`, and the state whose allocations may be moved between turns.
    var heapUsage: HeapUsage { get }
    var movableState: StateMachine? { get }
    /// The number of shards in the cluster, which raises the limit for peer connections.
    var shardCount: Int { get }
    /// When work that must precede the exit last advanced. The shutdown's timeout then counts from there.
    var shutdownAdvancedAt: Instant? { get }
    /// Set by the server. The handler calls these in pairs within one event, around work that may take long. The second returns
    /// whether any busy keepalive was sent.
    var beginBusyKeepalives: ((BusyKeepaliveRequest) -> Void)? { get set }
    var endBusyKeepalives: (() -> Bool)? { get set }
    /// A client's unsent output; nil for an unknown client.
    func output(of connection: ConnectionID) -> ByteBuffer?
    /// A peer link's unsent output; nil for an unknown link.
    func output(of link: PeerLinkID) -> PeerOutput?
}

extension TurnHandler {
    package var hasEntriesToApply: Bool { false }
    package var wantsDiskMeasurement: Bool { false }
    package var heapUsage: HeapUsage { HeapUsage() }
    package var movableState: StateMachine? { nil }
    package var shardCount: Int { 1 }
}
