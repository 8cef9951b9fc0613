/// The guarantee that a read gets. Raw values are part of the state file format.
package enum ReadConsistency: Int, CaseIterable, Sendable {
    /// A quorum confirms the leader after the read has arrived. No clock is trusted.
    case linearizable
    /// Linearizable while the nodes' monotonic clocks run at nearly the same rate.
    case lease
    /// The node answers from its own state, which may be stale up to a bound.
    case local

    /// Other modules would call the synthesized operator through a witness table, for every read.
    package static func == (a: ReadConsistency, b: ReadConsistency) -> Bool { a.rawValue == b.rawValue }

    /// The name in `read-consistency` and KV.CONSISTENCY.
    package var name: StaticString {
        switch self {
        case .linearizable: "linearizable"
        case .lease: "lease"
        case .local: "local"
        }
    }
}

/// The cluster parameters for read consistency. The state machine only stores them; the node acts on them.
package struct ReadParameters: Equatable, Sendable {
    package static let leaseMillisecondsRange: ClosedRange<Int64> = 0...200
    package static let stalenessMillisecondsRange: ClosedRange<Int64> = 1...3_600_000

    /// `read-consistency`: the mode of connections that have not chosen one.
    package var consistency: ReadConsistency = .linearizable
    /// `read-lease-ms`: how long a voter promises not to elect another leader. 0 turns leases off.
    package var leaseMilliseconds: Int = 100
    /// `read-max-staleness-ms`: the staleness bound of local reads, for connections that have not chosen one.
    package var stalenessMilliseconds: Int = 1000

    package init() {}

    static let parameters: [ClusterParameter] = [
        ClusterParameter(
            name: "read-consistency", range: 0...Int64(ReadConsistency.allCases.count - 1),
            words: ReadConsistency.allCases.map(\.name), version: .fifth
        ) { values, value in
            if let consistency = value.flatMap(ReadConsistency.init) { values.reads.consistency = consistency }
            return values.reads.consistency.rawValue
        },
        ClusterParameter(name: "read-lease-ms", range: leaseMillisecondsRange, version: .fifth) { values, value in
            if let value { values.reads.leaseMilliseconds = value }
            return values.reads.leaseMilliseconds
        },
        ClusterParameter(name: "read-max-staleness-ms", range: stalenessMillisecondsRange, version: .fifth) { values, value in
            if let value { values.reads.stalenessMilliseconds = value }
            return values.reads.stalenessMilliseconds
        },
    ]
}

extension StateMachine {
    package var readParameters: ReadParameters { execution.configuration.reads }
}
