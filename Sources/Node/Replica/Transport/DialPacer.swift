import Base

/// Limits the dials to other shards that are in progress. With TLS a dial includes its handshake, and when all nodes start at once,
/// their number grows with the square of the nodes.
///
/// The limit applies to each host, so a machine that is down delays no link to another one.
final class DialPacer {
    static let dialsPerHostMax: Int = 4
    /// A dial that takes longer continues, but no longer counts. A few stopped processes must not block their whole host.
    static let countedTime: Nanoseconds = .milliseconds(1_000)

    /// When `choose` is due next, unless a dial ends or the peers change before that.
    private(set) var deadline: Instant = .never
    private var counted: [(peer: Peer, host: String, until: Instant)] = []
    private let seed: UInt64
    private var random: RandomGenerator
    /// In 1/1024 of a delay. Dials that fail together share it, and so need only one turn to be repeated.
    private var jitter: UInt64 = 0

    init(_ node: NodeID, _ incarnation: Incarnation) {
        seed = UInt64(node.rawValue) << 32 ^ incarnation.rawValue
        random = RandomGenerator(seed: seed)
    }

    /// The peers to dial now. The one that has waited longest goes first, so peers that keep failing don't starve the others.
    ///
    /// - Parameter due: when a peer may be dialled.
    func choose(from peers: [Peer], due: (Peer) -> Instant, now: Instant) -> [Peer] {
        counted.removeAll { !$0.peer.isDialling || $0.until <= now }
        jitter = random.next(below: 256)
        deadline = .never
        var waiting: [(peer: Peer, since: Instant, rank: UInt64)] = []
        for peer in peers {
            let time: Instant = due(peer)
            if time <= now { waiting.append((peer, time, rank(of: peer))) } else { deadline = min(deadline, time) }
        }
        if waiting.isEmpty { return [] }
        var dials: [String: Int] = [:]
        for dial in counted { dials[dial.host, default: 0] += 1 }
        var chosen: [Peer] = []
        for (peer, _, _) in waiting.ordered(by: { ($0.since, $0.rank) < ($1.since, $1.rank) }) {
            let host: String = ClientAddress.host(of: peer.address)
            if dials[host, default: 0] == DialPacer.dialsPerHostMax { continue }
            dials[host, default: 0] += 1
            counted.append((peer, host, now + DialPacer.countedTime))
            chosen.append(peer)
        }
        if chosen.count < waiting.count { deadline = min(deadline, counted[0].until) }
        return chosen
    }

    /// Shortens a delay by up to a quarter, so that nodes that failed together don't retry together.
    func jittered(_ delay: Nanoseconds) -> Nanoseconds { Nanoseconds(delay.rawValue - delay.rawValue / 1_024 * jitter) }

    /// Breaks ties differently on each node. Otherwise all nodes would dial the same one first.
    private func rank(of peer: Peer) -> UInt64 {
        var generator: RandomGenerator = RandomGenerator(seed: seed ^ UInt64(peer.id.rawValue))
        return generator.next()
    }
}
