import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// The JSON for the dashboard (`DashboardPage`): the health of all shards, and this shard's members and snapshots.
struct DashboardData {
    private let node: NodeView
    private let history: DashboardHistory
    private let latencies: LatencyHistory
    private let health: HealthData

    init(_ node: NodeView, _ history: DashboardHistory, _ latencies: LatencyHistory, _ health: HealthData) {
        self.node = node
        self.history = history
        self.latencies = latencies
        self.health = health
    }

    var text: String {
        let raft = node.replica.raft
        return DashboardData.object(
            [
                ("cluster", .text("\(node.options.clusterID)")), ("node", .number(Int64(node.id.rawValue))),
                ("release", .text(Version.coracle)), ("version", .number(Int64(node.replica.clusterVersion.rawValue))),
                ("leader", .number(Int64((node.replica.knownLeader ?? NodeID(0)).rawValue))),
                ("term", .number(Int64(clamping: raft.term.rawValue))),
                ("committed", .number(Int64(clamping: raft.commitIndex.rawValue))),
                ("voters", .number(Int64(raft.configuration.voters.count))), ("atHand", .number(Int64(node.connectedVoterCount))),
                ("warning", .text(node.storageWarning)), ("health", .encoded(health.json)),
                ("latencyHistory", .list(latencies.json)),
                ("nodes", .list(raft.configuration.members.ordered().map(member))),
                ("snapshots", .list(node.archive.items.suffix(10).reversed().map(snapshot))),
            ] + shardFields)
    }

    private var shardFields: [(String, Value)] {
        if node.shardLinks == nil { return [] }
        let shards: [String] = node.shards.map {
            DashboardData.object([
                ("id", .number(Int64($0.shard.rawValue))), ("leader", .number(Int64($0.leader?.rawValue ?? 0))),
                ("available", .number($0.isAvailable ? 1 : 0)),
                ("slots", .list($0.slots.ranges.map { "[\($0.lowerBound),\($0.upperBound - 1)]" })),
            ])
        }
        return [("shard", .number(Int64(node.ownShard.rawValue))), ("shards", .list(shards)), ("moves", .list(moves))]
    }

    /// The move that this shard takes part in, if there is one.
    private var moves: [String] {
        guard let moves = node.replica.machine.shard?.moves, moves.move.phase != .finished else { return [] }
        let move: SlotMove = moves.move
        let (source, target): (ShardID, ShardID) = move.isSource ? (node.ownShard, move.peer) : (move.peer, node.ownShard)
        return [
            DashboardData.object([
                ("from", .number(Int64(source.rawValue))), ("to", .number(Int64(target.rawValue))),
                ("slots", .text(move.slots.description)), ("phase", .text(move.phase.name)),
                ("permille", .number(Int64(node.replica.machine.moveProgress))),
                ("keys", .number(Int64(clamping: move.keyCount))),
                ("bytes", .number(Int64(clamping: move.byteCount))),
                // The reason may name a key, and the HTTP port needs no login.
                ("failure", .text(move.failure.isEmpty ? "" : "'kvctl shard list' shows the reason")),
            ])
        ]
    }

    enum Value {
        case number(Int64)
        case text(String)
        case list([String])
        /// JSON text; nil for null.
        case encoded(String?)
    }

    private func member(_ id: NodeID) -> String {
        let peer: Peer? = node.transport[id]
        let isHere = id == node.id
        let health = isHere ? node.health : peer?.health
        let diskSpace = isHere ? node.space.own : peer?.diskSpace ?? DiskSpaceReport()
        let release = isHere ? node.options.release : peer?.release
        let addresses: (client: ClientAddress?, http: ClientAddress?) = node.addresses.displayed(
            of: id, peerAddress: node.membership.address(of: id))
        let points: [DashboardHistory.Point?] = history.points(of: id)
        var fields: [(String, Value)] = [
            ("id", .number(Int64(id.rawValue))), ("linked", .number(isHere || node.transport.openLink(to: id) != nil ? 1 : 0)),
            ("votes", .number(node.replica.raft.configuration.isVoter(id) ? 1 : 0)),
            ("address", .text(addresses.client?.text ?? "")),
            ("release", .text(release?.name ?? "")), ("diskFree", .number(Int64(clamping: diskSpace.free))),
            ("diskShort", .number(diskSpace.level == .sufficient ? 0 : 1)), ("dashboard", .text(addresses.http?.text ?? "")),
            ("commandsHistory", .list(points.map { $0.map { "\($0.commandsPerSecond)" } ?? "null" })),
            ("slowHistory", .list(points.map { $0.map { "\($0.p99Microseconds)" } ?? "null" })),
        ]
        if let health, isHere || node.transport.openLink(to: id) != nil {
            let committed = (peer?.commitAtHealthReport ?? node.replica.raft.commitIndex).rawValue
            fields += [
                ("lag", .number(Int64(clamping: committed - min(committed, health.appliedIndex)))),
                ("commands", .number(Int64(clamping: health.commandsPerSecond))),
                ("usual", .number(Int64(clamping: health.medianMicroseconds))),
                ("slow", .number(Int64(clamping: health.p99Microseconds))),
                ("clients", .number(Int64(clamping: health.clients))),
                ("keys", .number(Int64(clamping: health.keys))), ("data", .number(Int64(clamping: health.dataBytes))),
                ("resident", .number(Int64(clamping: health.residentBytes))), ("log", .number(Int64(clamping: health.logBytes))),
                ("uptime", .number(Int64(clamping: health.uptimeSeconds))),
            ]
        }
        return DashboardData.object(fields)
    }

    private func snapshot(_ item: SnapshotArchive.Item) -> String {
        DashboardData.object(
            [
                ("id", .text("\(item.id)")), ("at", .number(Int64(clamping: item.id.milliseconds))),
                ("state", .text(item.outcome.map { "\($0)" } ?? (item.isFromEarlierIncarnation ? "stored" : "open"))),
                ("bytes", .number(Int64(item.partBytes ?? 0))), ("initiator", .number(Int64(item.id.initiator.rawValue))),
            ] + cut(of: item))
    }

    /// The data for a snapshot's diagram: its nodes, and the channels with frames in flight. The initiator knows all channels.
    /// Another node knows only its incoming ones, and only until it restarts.
    private func cut(of item: SnapshotArchive.Item) -> [(String, Value)] {
        var nodes: [(id: NodeID, problem: String)] = []
        var channels: [(from: NodeID, to: NodeID, frames: UInt64)] = []
        if let manifest = item.manifest {
            nodes = manifest.parts.map { ($0.nodeIncarnation.node, "") } + manifest.missing.map { ($0.node, "\($0.reason)") }
            channels = manifest.channels.map { ($0.from.node, $0.to, $0.inFlight) }
        } else if let summary = item.summary {
            nodes = [(node.id, "")]
            nodes += summary.sources.map { ($0.from, $0.end == .marker || $0.end == .opening ? "" : "no marker came") }
            channels = summary.incoming.map { ($0.from.node, node.id, $0.inFlight) }
        }
        let lanes = nodes.ordered { $0.id < $1.id }.map {
            DashboardData.object([("id", .number(Int64($0.id.rawValue))), ("problem", .text($0.problem))])
        }
        let flights = channels.filter { $0.frames > 0 }.map {
            DashboardData.object([
                ("from", .number(Int64($0.from.rawValue))), ("to", .number(Int64($0.to.rawValue))),
                ("frames", .number(Int64(clamping: $0.frames))),
            ])
        }
        return [("nodes", .list(lanes)), ("inFlight", .list(flights))]
    }

    static func object(_ fields: [(String, Value)]) -> String {
        let members = fields.map { name, value in
            switch value {
            case .number(let number): "\"\(name)\":\(number)"
            case .text(let text): "\"\(name)\":\(text.quotedAsJSON(inASCII: true))"
            case .encoded(let json): "\"\(name)\":\(json ?? "null")"
            case .list(let elements): "\"\(name)\":[\(elements.joined(separator: ","))]"
            }
        }
        return "{" + members.joined(separator: ",") + "}"
    }

}
