import Base
import Database

/// In a run with an `AvailabilityCheck`: a command must succeed in time, unless its shard or its node's shard was away just then.
final class ProbeApplication: Application {
    override class var name: String { "probes" }

    /// The rules leave these tags in their shards.
    static let tagNumber: Int = 5

    /// An election or two, and the time to attach to the new leader.
    private static let latencyMax: Nanoseconds = .milliseconds(2_500)
    /// After an outage, links time out and are dialled again, and the shard elects a leader.
    private static let recoveryMax: Nanoseconds = .milliseconds(4_000)

    /// By client: its command that has no reply yet. It stays if the connection ends.
    private var pending: [Int: (shard: ShardID, origin: Machine, generation: UInt64, sentAt: Instant)] = [:]
    /// A violation that was found where it could not be thrown.
    private var failure: Violation?

    override func addClients() { for _ in 0..<(options.availabilityCheck == nil ? 0 : 3) { addClients(1) } }
    override func pause(of client: Client) -> Nanoseconds { .milliseconds(40) }

    private func wasAway(_ shard: ShardID, since: Instant) -> Bool {
        activeFaults.outageEnds[shard].map { $0 + Self.recoveryMax > since } ?? false
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if pending[client.index] != nil { failure = failure ?? judge(client, "a closed connection") }
        let origin: Machine = machines[link.machines[1] ?? 0]
        let available: [ShardID] = options.shards.filter { !wasAway($0, since: time) }
        // A new cluster refuses commands until its shards have met.
        guard !available.isEmpty, machines.allSatisfy({ $0.generation > 1 || $0.node?.machine.shard?.knowsAllShards == true }),
            case .server(_, let generation, _) = link.ends[1]
        else { return client.send("PING", .any, to: buffer) }
        let shard: ShardID = client.random.choice(of: available)
        // No transaction locks this tag.
        let key: String = "probe" + world.tag(in: shard, number: Self.tagNumber)
        pending[client.index] = (shard, origin, generation, time)
        send([client.random.choice(of: ["INCR", "STRLEN"]), key], from: client, to: buffer) {
            [unowned self, unowned client] reply throws(Violation) in
            let isLate: Bool = pending[client.index].map { time - $0.sentAt > Self.latencyMax } ?? false
            if isLate || reply?.wholeNumber == nil, let violation = judge(client, isLate ? "a late reply" : "an error") {
                throw violation
            }
            pending[client.index] = nil
        }
    }

    /// Ends a client's failed command. Returns nil if a fault explains the failure.
    private func judge(_ client: Client, _ outcome: String) -> Violation? {
        guard let (shard, origin, generation, sentAt) = pending.removeValue(forKey: client.index),
            origin.generation == generation, !origin.isStopping, !wasAway(shard, since: sentAt),
            !wasAway(origin.shard, since: sentAt)
        else { return nil }
        return Violation(
            .availability,
            "client \(client.index) sent a command for shard \(shard) to node \(origin.id) at \(seconds(sentAt)), and got \(outcome)"
        )
    }

    override func checkFinalState() throws(Violation) { if let failure { throw failure } }
}
