import Base
import RESP

/// The kind of Redis server that a connection sees (docs/decisions/0053-one-mode-a-connection.md).
///
/// Most listeners have a fixed mode. The ordinary port also answers SENTINEL and CLUSTER, except to a client library that probes
/// the server type. Such a library would treat the node only as a Sentinel or a cluster. It is recognized by the order of its
/// commands.
struct ConnectionMode {
    /// The mode names that INFO and HELLO report.
    enum Kind: String {
        case standalone, sentinel, cluster
    }

    private enum Evidence {
        case none
        /// INFO without arguments. ioredis sends it on every connection, including those to a cluster.
        case readinessCheck
        case probe
        case sentinelQuery
    }

    /// Nil if the mode is inferred from the client's commands.
    let fixed: Kind?
    private var evidence: Evidence = .none

    init(fixed: Kind? = nil) { self.fixed = fixed }

    init(of listener: ClientListener, _ server: ServerInformation) {
        switch listener {
        case .ordinary: fixed = server.isStandaloneOnly ? .standalone : nil
        case .cluster: fixed = .cluster
        case .sentinel: fixed = .sentinel
        case .unix: fixed = .standalone
        }
    }

    /// The mode that INFO reports.
    var reported: Kind { fixed ?? (evidence == .sentinelQuery ? .sentinel : .standalone) }

    /// Whether CLUSTER NODES and CLUSTER INFO must be refused, although the listener supports CLUSTER.
    var isProbing: Bool { fixed == nil && evidence == .probe }

    /// Call for INFO and CONFIG GET, and for every command that the user may not run.
    mutating func note(_ command: LocalCommand?, _ arguments: Arguments) {
        guard evidence == .none || evidence == .readinessCheck else { return }
        switch command {
        case .info where arguments.count == 1: evidence = .readinessCheck
        case .info where evidence == .none && arguments.count == 2 && arguments[1].equalsIgnoringCase("sentinel"):
            evidence = .sentinelQuery
        case .info, .configGet: evidence = .probe
        case .sentinelMasters where evidence == .readinessCheck: evidence = .probe
        default: break
        }
    }

    /// Call for a SENTINEL query. Returns whether it is answered.
    mutating func admitSentinelQuery() -> Bool {
        if let fixed { return fixed == .sentinel }
        evidence = evidence == .none || evidence == .sentinelQuery ? .sentinelQuery : .probe
        return evidence == .sentinelQuery
    }

    mutating func reset() { evidence = .none }
}
