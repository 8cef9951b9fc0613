import Client
import RESP

/// A cluster member, as reported by KV.MEMBER LIST.
package struct ClusterMember: Equatable, Sendable {
    /// The member's role in the Raft configuration. The raw values are part of the protocol.
    package enum State: String, Sendable {
        /// The entry that adds the member is not committed yet.
        case joining
        /// A learner: it receives the log but does not vote.
        case learning
        case voting
        /// The member lost data and does not vote until it has resynced.
        case returning
        /// The entry that removes the member is not committed yet.
        case leaving
    }

    package var id: Int
    package var state: State
    /// The peer address; empty if unknown.
    package var peer: String
    /// The client address; nil if the queried node does not know it.
    package var client: Address?
    /// The software version; nil if the queried node does not know it.
    package var release: String?
    /// The highest cluster version that the member supports.
    package var clusterVersionMax: Int?
    package var isLeader: Bool
    /// Whether the queried node is connected to this member.
    package var isLinked: Bool
    /// The number of log entries that the member still needs; nil unless the queried node is the leader.
    package var lag: Int?
    /// Empty if the queried node does not know it.
    package var machine: String = ""
    package var zone: String?

    /// Parses one element of the reply.
    ///
    /// - Throws: if a required field is missing.
    init(_ reply: Reply) throws(Failure) {
        guard let id = reply.number(named: "id"), let state = reply.value(named: "state")?.text.flatMap({ State(rawValue: $0) }),
            let peer = reply.value(named: "address")?.text, let isLeader = reply.number(named: "leads"),
            let linked = reply.number(named: "linked"),
            let lag = reply.number(named: "lacks")
        else { throw Failure("unexpected reply to KV.MEMBER LIST; the server may run another kvd version") }
        self.id = id
        self.state = state
        self.peer = peer
        machine = reply.value(named: "machine")?.text ?? ""
        zone = reply.value(named: "zone")?.text
        client = reply.value(named: "client")?.text.flatMap { Address(argument: $0) }
        release = reply.value(named: "release")?.text.flatMap { $0.isEmpty ? nil : $0 }
        clusterVersionMax = release == nil ? nil : reply.number(named: "knows")
        self.isLeader = isLeader == 1
        isLinked = linked == 1
        self.lag = lag < 0 ? nil : lag
    }

    var row: Fields {
        [
            "id": Column("NODE", id),
            "state": Column("STATE", state.rawValue, text: isLeader ? "\(state.rawValue), leader" : nil),
            "leads": isLeader,
            "peer": Column("PEER ADDRESS", peer, text: peer.isEmpty ? "-" : nil),
            "client": Column("CLIENT ADDRESS", client),
            "release": Column("RELEASE", release, text: release.map { "\($0), cluster version up to \(clusterVersionMax ?? 1)" }),
            "knows": clusterVersionMax,
            "linked": Column("CONNECTED", isLinked),
            "lacks": Column("LAG", lag),
            "machine": machine.nilIfEmpty,
            "zone": zone,
        ]
    }
}
