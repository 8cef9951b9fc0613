import Base
import Consensus
import Database
import RESP

/// The CLUSTER queries that Redis Cluster clients need. One shard has all slots, and every node serves it
/// (`NodeView.servingNodes`). Subcommands that reshard or change the nodes are not supported.
struct RedisClusterCommands: LocalCommandFamily {
    private static let disabled: String = "ERR This instance has cluster support disabled"

    let call: LocalCall

    func run(_ local: LocalCommand) {
        if connection.mode.fixed == .standalone { return replyError(Self.disabled) }
        switch local {
        case .clusterHelp: return CommandHelp.reply("CLUSTER", Self.redisClusterHelp, connection.writer)
        case .clusterKeySlot: return connection.writer.integer(KeySlot.of(arguments[2]))
        default: break
        }
        if let reason = clusterRejectionReason(local) { return replyError(reason) }
        switch local {
        case .clusterInfo: clusterInfo()
        case .clusterMyID: connection.writer.bulk(text: self.node.name(of: self.node.id))
        case .clusterMyShardID: connection.writer.bulk(text: shardName)
        case .clusterLinks: clusterLinks()
        case .clusterFailureReports: countFailureReports()
        case .clusterReplicas, .clusterSlaves: clusterReplicas()
        default:
            // If this node can't serve commands, the client should ask another node.
            let nodes = node.replica.isRefusingCommands ? [] : self.node.servingNodes(for: connection)
            if nodes.isEmpty { return replyError("CLUSTERDOWN this node knows no leader: ask another one") }
            switch local {
            case .clusterSlots: clusterSlots(nodes)
            case .clusterShards: clusterShards(nodes)
            default:
                var text = nodes.indices.map { line(nodes, $0) + "\n" }.joined()
                text.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
            }
        }
    }

    /// The "cluster support disabled" error, or nil. A connection gets it if it has selected a database other than 0, which Redis
    /// Cluster lacks, or if it was already told that this server is standalone. The second case does not apply to slot maps,
    /// because Cluster clients request them on any of their connections.
    private func clusterRejectionReason(_ local: LocalCommand) -> String? {
        if connection.database != 0 { return Self.disabled + " for a connection that selected a database other than 0" }
        if connection.mode.isProbing && (local == .clusterNodes || local == .clusterInfo) {
            return Self.disabled
                + " for a connection that has asked INFO or CONFIG before: open a new one, or use the cluster port (kvd --cluster-listen)"
        }
        return nil
    }

    /// The id of the only shard: 40 hexadecimal digits.
    private var shardName: String { "\(context.options.clusterID)" + String(repeating: "0", count: 8) }

    private func clusterInfo() {
        let slots = node.replica.isRefusingCommands ? 0 : KeySlot.count
        let fields: [(String, String)] = [
            ("cluster_state", node.replica.isRefusingCommands ? "fail" : "ok"), ("cluster_slots_assigned", "\(KeySlot.count)"),
            ("cluster_slots_ok", "\(slots)"), ("cluster_slots_pfail", "0"), ("cluster_slots_fail", "\(KeySlot.count - slots)"),
            ("cluster_known_nodes", "\(raft.configuration.members.count)"), ("cluster_size", "1"),
            ("cluster_current_epoch", "\(raft.term)"), ("cluster_my_epoch", "\(raft.term)"),
            ("cluster_stats_messages_sent", "\(context.statistics.peerFramesOut)"),
            ("cluster_stats_messages_received", "\(context.statistics.peerFramesIn)"),
        ]
        var text = fields.map { "\($0.0):\($0.1)\r\n" }.joined()
        text.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }

    private func clusterSlots(_ nodes: [NodeView.ServingNode]) {
        let writer = connection.writer
        writer.array(1)
        writer.array(2 + nodes.count)
        writer.integer(0)
        writer.integer(KeySlot.count - 1)
        for node in nodes {
            writer.array(4)
            writer.bulk(text: node.address.host)
            writer.integer(Int64(node.address.port))
            writer.bulk(text: self.node.name(of: node.id))
            writer.map(0)
        }
    }

    private func clusterShards(_ nodes: [NodeView.ServingNode]) {
        let writer = connection.writer
        writer.array(1)
        writer.map(2)
        writer.bulk("slots")
        writer.array(2)
        writer.integer(0)
        writer.integer(KeySlot.count - 1)
        writer.bulk("nodes")
        writer.array(nodes.count)
        for (index, node) in nodes.enumerated() {
            writer.map(7)
            for (field, value) in [
                ("id", self.node.name(of: node.id)), ("ip", node.address.host), ("endpoint", node.address.host),
            ] {
                writer.bulk(text: field)
                writer.bulk(text: value)
            }
            writer.bulk("port")
            writer.integer(Int64(node.address.port))
            writer.bulk("role")
            writer.bulk(index == 0 ? "master" : "replica")
            writer.bulk("replication-offset")
            writer.integer(Int64((node.offset ?? .zero).rawValue))
            writer.bulk("health")
            writer.bulk("online")
        }
    }

    /// A line of CLUSTER NODES: name, address@peer port, flags, master, last ping and pong, epoch, link state, slots.
    private func line(_ nodes: [NodeView.ServingNode], _ index: Int) -> String {
        let node = nodes[index]
        let peerPort = ClientAddress(text: self.node.membership.address(of: node.id))?.port ?? 0
        let flags = (node.id == self.node.id ? "myself," : "") + (index == 0 ? "master" : "slave")
        let silence = self.node.transport.openLink(to: node.id).map { (context.now.instant - $0.heardAt).rawValue / 1_000_000 }
        let heard = silence.map { max(0, context.now.wall.milliseconds - Int64($0)) } ?? 0
        return "\(self.node.name(of: node.id)) \(node.address.host):\(node.address.port)@\(peerPort) \(flags) "
            + "\(index == 0 ? "-" : self.node.name(of: nodes[0].id)) 0 \(heard) \(raft.term) connected"
            + (index == 0 ? " 0-\(KeySlot.count - 1)" : "")
    }

    /// The member whose name is the command's argument; nil after replying with an error.
    private func memberNamed() -> NodeID? {
        let wanted = arguments[2].text.lowercased()
        if let node = raft.configuration.members.first(where: { self.node.name(of: $0) == wanted }) { return node }
        replyError("ERR Unknown node \(arguments[2].text.prefix(40))")
        return nil
    }

    private func clusterReplicas() {
        guard let node = memberNamed() else { return }
        let nodes = self.node.servingNodes(for: connection)
        if node != nodes.first?.id { return replyError("ERR The specified node is not a master") }
        connection.writer.array(nodes.count - 1)
        for index in nodes.indices.dropFirst() { connection.writer.bulk(text: line(nodes, index)) }
    }

    /// CLUSTER COUNT-FAILURE-REPORTS: counts the reachable nodes that report having no link to the given node.
    private func countFailureReports() {
        guard let node = memberNamed() else { return }
        let reports = self.node.transport.connectedPeers.count {
            $0.id != node && !$0.connectedTo.contains(node) && node != self.node.id
        }
        connection.writer.integer(reports)
    }

    private func clusterLinks() {
        let open = node.transport.orderedLinks.filter { $0.isOpen && $0.peer != nil }
        let writer = connection.writer
        writer.array(open.count)
        for link in open {
            writer.map(6)
            writer.bulk("direction")
            writer.bulk(link.isDialled ? "to" : "from")
            writer.bulk("node")
            writer.bulk(text: link.peer.map(node.name(of:)) ?? "")
            writer.bulk("create-time")
            writer.integer(context.now.wall.milliseconds - Int64((context.now.instant - link.openedAt).rawValue / 1_000_000))
            writer.bulk("events")
            writer.bulk("rw")
            writer.bulk("send-buffer-allocated")
            writer.integer(Int64(link.output.capacity))
            writer.bulk("send-buffer-used")
            writer.integer(Int64(link.output.count))
        }
    }

    private static let redisClusterHelp = [
        "COUNT-FAILURE-REPORTS <node-id>", "    Count the nodes that are disconnected from <node-id>.",
        "COUNTKEYSINSLOT <slot>", "    Count the keys in <slot>.",
        "GETKEYSINSLOT <slot> <count>", "    Return up to <count> keys in <slot>.",
        "INFO", "    Return the state of the cluster.",
        "KEYSLOT <key>", "    Return the hash slot of <key>.",
        "LINKS", "    List this node's connections to its peers.",
        "MYID", "    Return this node's ID.",
        "MYSHARDID", "    Return the ID of the only shard.",
        "NODES", "    List the nodes that serve clients, one per line.",
        "REPLICAS <node-id>", "    List the replicas of <node-id>, in the format of NODES.",
        "SHARDS", "    List the only shard and its nodes.",
        "SLOTS", "    List the only slot range and its nodes.",
    ]
}
