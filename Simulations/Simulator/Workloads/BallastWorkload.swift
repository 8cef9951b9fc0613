import Base
import Database
import Node

/// In a run with a fixed memory limit: clients that try to exceed it, and the check that no node does.
///
/// Short commands create large values, so the log stays small. Pipelines of reads and writes return those values, through any node
/// and across shards. All large keys begin in one shard. The same clients fill and drain a `JobQueue`.
final class BallastWorkload: Component {
    private static let keyCount: Int = 400
    /// These keys are written first and read most.
    private static let hotKeyCount: Int = 4
    private static let valueBytes: Int = 200_000

    private lazy var tag: String = options.isSharded ? world.tag(in: ShardID(Int(options.seed % 2))) : ""

    private lazy var queue: JobQueue = JobQueue(world, tag: tag)

    func addClients() {
        for index in 0..<(options.memoryLimit == nil ? 0 : 6) { world.addClient(.ballast, waitsForever: index % 2 == 0) }
    }

    func sendBatch(_ client: Client, to buffer: ByteBuffer) {
        func key(below count: Int) -> String { "ballast:\(client.random.index(below: count))" + tag }
        func hotKey() -> String { key(below: Self.hotKeyCount) }
        func send(_ words: [String]) {
            client.send(
                words,
                .checked { [unowned self] reply throws(Violation) in
                    note("client \(client.index): \(words[0]) \(words[1]) → \(reply)")
                    if reply.isError && !world.isRefusal(reply) {
                        throw Violation(.reply, "\(words[0]) of a large value is answered with \(reply)")
                    }
                    world.statistics.applicationReplies += 1
                }, to: buffer)
        }
        func fill(_ name: String) { send(["SETRANGE", name, "\(Self.valueBytes - 1)", "x"]) }
        guard phase == .safety else { return send(["STRLEN", hotKey()]) }
        // `maxmemory` is too large for the nodes, so eviction starts shortly before their own limit.
        if client.random.chance(1, in: 60), case let policy = client.random.choice(of: options.evictionPolicies),
            policy.candidates == .allKeys
        {
            queue.mayBeEvicted = true
            client.send("CONFIG SET maxmemory 1gb maxmemory-policy \(policy.name)", .any, to: buffer)
        }
        if queue.isGuaranteed && client.random.chance(1, in: 2) {
            return queue.sendBatch(client, freeing: (0..<4).map { _ in key(below: Self.keyCount) }, to: buffer)
        }
        fill(hotKey())
        let kind: Int = client.random.index(below: 12)
        for _ in 0..<client.random.choice(of: [1, 4, 40]) {
            switch kind {
            case 0: send(["DEL", key(below: Self.keyCount)])
            case 1: send(["GET", hotKey()])
            case 2, 3: send(["GETEX", hotKey(), "PERSIST"])
            case 4: send(["MGET", hotKey(), "absent:\(client.random.index(below: 16))"])
            case 5: send(["COPY", hotKey(), "ballast:copy\(client.random.index(below: Self.keyCount))" + tag])
            default: fill(key(below: Self.keyCount))
            }
        }
    }

    /// The node's state, cached log and unsent output. The simulator adds these up itself, so that something which the node's own
    /// account forgets still counts.
    func usedBytes(of node: Node, on machine: Machine) -> Int {
        var bytes: Int = node.machine.usedMemory + (node.machine.feeds?.byteCount ?? 0) + node.raft.log.cachedBytes
        bytes -= queue.bytesCountedTwice(in: node.machine)
        for link in machine.connections {
            if case .server(_, _, let id) = link.ends[1] { bytes += node.output(of: id)?.count ?? 0 }
        }
        for link in machine.peerLinks {
            for case .peer(machine.index, machine.generation, let id) in link.ends { bytes += node.output(of: id)?.count ?? 0 }
        }
        return bytes
    }

    /// Call at the end of a turn, before its output is sent.
    func checkMemory(of node: Node, on machine: Machine) throws(Violation) {
        guard let limit = options.memoryLimit, phase == .safety else { return }
        let used: Int = usedBytes(of: node, on: machine)
        world.statistics.memoryPercent = max(world.statistics.memoryPercent, used * 100 / limit)
        let data: Int = node.machine.dataBytes
        if used <= limit { return }
        throw Violation(
            .memory,
            "node \(machine.id) holds \(used) bytes, over its limit of \(limit); its state has \(node.machine.usedMemory), "
                + "of which \(data) are data")
    }
}
