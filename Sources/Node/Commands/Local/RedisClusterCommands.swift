import Base
import Consensus
import Database
import RESP

/// The CLUSTER queries that Redis Cluster clients need (`ClusterMap`). Subcommands that reshard or change the nodes are not supported.
struct RedisClusterCommands: LocalCommandFamily {
    static let disabled: String = "ERR This instance has cluster support disabled"

    let call: LocalCall

    func run(_ local: LocalCommand) {
        if connection.mode.fixed == .standalone { return replyError(Self.disabled) }
        switch local {
        case .clusterHelp: return CommandHelp.reply("CLUSTER", help, connection.writer)
        case .clusterKeySlot: return connection.writer.integer(machine.sharding.rules.slot(of: arguments[2]))
        default: break
        }
        if let reason = clusterRejectionReason(local) { return replyError(reason) }
        switch local {
        case .clusterInfo: clusterInfo()
        case .clusterMyID: connection.writer.bulk(text: self.node.name(of: self.node.id))
        case .clusterMyShardID: connection.writer.bulk(text: self.node.name(of: self.node.ownShard.node(0)))
        case .clusterLinks: clusterLinks()
        case .clusterFailureReports: countFailureReports()
        case .clusterReplicas, .clusterSlaves: clusterReplicas()
        default:
            let map: ClusterMap = ClusterMap(self.node, for: connection)
            if let refusal = map.refusal { return replyError(refusal) }
            switch local {
            case .clusterSlots: clusterSlots(map.groups)
            case .clusterShards: clusterShards(map.groups)
            default:
                var text: String = map.groups.flatMap { group in group.nodes.map { line($0, of: group) + "\n" } }.joined()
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

    /// The state is `ok` while any shard is available: some libraries don't connect otherwise.
    private func clusterInfo() {
        let shards: [ShardSummary] = node.shards
        let slots: Int = shards.reduce(0) { $0 + ($1.isAvailable ? $1.slots.count : 0) }
        let fields: [(String, String)] = [
            ("cluster_state", slots == 0 ? "fail" : "ok"), ("cluster_slots_assigned", "\(KeySlot.count)"),
            ("cluster_slots_ok", "\(slots)"), ("cluster_slots_pfail", "0"), ("cluster_slots_fail", "\(KeySlot.count - slots)"),
            ("cluster_known_nodes", "\(shards.reduce(0) { $0 + $1.members.count })"),
            ("cluster_size", "\(shards.count { !$0.slots.isEmpty })"),
            ("cluster_current_epoch", "\(shards.reduce(UInt64(0)) { max($0, node.epoch(of: $1.shard)) })"),
            ("cluster_my_epoch", "\(node.epoch(of: node.ownShard))"),
            ("cluster_stats_messages_sent", "\(context.statistics.peerFramesOut)"),
            ("cluster_stats_messages_received", "\(context.statistics.peerFramesIn)"),
        ]
        var text = fields.map { "\($0.0):\($0.1)\r\n" }.joined()
        text.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }

    private func clusterSlots(_ groups: [ClusterMap.Group]) {
        let writer: ReplyWriter = connection.writer
        writer.array(groups.reduce(0) { $0 + $1.slots.count })
        for group in groups {
            for slots in group.slots {
                writer.array(2 + group.nodes.count)
                writer.integer(slots.lowerBound)
                writer.integer(slots.upperBound - 1)
                for node in group.nodes {
                    writer.array(4)
                    writer.bulk(text: node.address.host)
                    writer.integer(Int64(node.address.port))
                    writer.bulk(text: self.node.name(of: node.id))
                    writer.map(0)
                }
            }
        }
    }

    private func clusterShards(_ groups: [ClusterMap.Group]) {
        let writer: ReplyWriter = connection.writer
        writer.array(groups.count)
        for group in groups {
            writer.map(2)
            writer.bulk("slots")
            writer.array(2 * group.slots.count)
            for slots in group.slots {
                writer.integer(slots.lowerBound)
                writer.integer(slots.upperBound - 1)
            }
            writer.bulk("nodes")
            writer.array(group.nodes.count)
            for node in group.nodes { describe(node, of: group, to: writer) }
        }
    }

    private func describe(_ node: NodeView.ServingNode, of group: ClusterMap.Group, to writer: ReplyWriter) {
        writer.map(7)
        for (field, value) in [("id", self.node.name(of: node.id)), ("ip", node.address.host), ("endpoint", node.address.host)] {
            writer.bulk(text: field)
            writer.bulk(text: value)
        }
        writer.bulk("port")
        writer.integer(Int64(node.address.port))
        writer.bulk("role")
        writer.bulk(node.id == group.nodes[0].id ? "master" : "replica")
        writer.bulk("replication-offset")
        writer.integer(Int64(clamping: (node.offset ?? .zero).rawValue))
        writer.bulk("health")
        writer.bulk(group.hasFailed || !group.isAvailable ? "fail" : "online")
    }

    /// A line of CLUSTER NODES: name, address@peer port, flags, master, last ping and pong, epoch, link state, slots.
    private func line(_ member: NodeView.ServingNode, of group: ClusterMap.Group) -> String {
        let (transport, master): (ReadOnly<PeerTransport>, NodeID) = (node.transport(to: group.shard), group.nodes[0].id)
        let peerAddress: String =
            group.shard == node.ownShard ? node.membership.address(of: member.id) : transport[member.id]?.address ?? ""
        let peerPort: UInt16 = ClientAddress(text: peerAddress)?.port ?? 0
        let role: String = member.id != master ? "slave" : group.hasFailed ? "master,fail" : "master"
        let silence = transport.openLink(to: member.id).map { (context.now.instant - $0.heardAt).rawValue / 1_000_000 }
        let heard: Int64 = silence.map { max(0, context.now.wall.milliseconds - Int64($0)) } ?? 0
        let slots: [String] = member.id == master ? group.slots.map { "\(SlotSet([$0]))" } : []
        let fields: [String] = [
            node.name(of: member.id), "\(member.address.host):\(member.address.port)@\(peerPort)",
            member.id == node.id ? "myself," + role : role, member.id == master ? "-" : node.name(of: master), "0", "\(heard)",
            "\(group.epoch)", group.hasFailed ? "disconnected" : "connected",
        ]
        return (fields + slots).joined(separator: " ")
    }

    /// The member whose name is the command's argument; nil after replying with an error.
    private func memberNamed() -> NodeID? {
        let wanted: String = arguments[2].text.lowercased()
        if let member = node.shards.flatMap(\.members).first(where: { node.name(of: $0.id) == wanted }) { return member.id }
        replyError("ERR Unknown node \(arguments[2].text.prefix(40))")
        return nil
    }

    private func clusterReplicas() {
        guard let member = memberNamed() else { return }
        let map: ClusterMap = ClusterMap(node, for: connection)
        guard let group = map.groups.first(where: { $0.nodes[0].id == member }) else {
            let refusal: String? = map.groups.isEmpty && node.shardLinks != nil ? map.refusal : nil
            return replyError(refusal ?? "ERR The specified node is not a master")
        }
        connection.writer.array(group.nodes.count - 1)
        for replica in group.nodes.dropFirst() { connection.writer.bulk(text: line(replica, of: group)) }
    }

    /// CLUSTER COUNT-FAILURE-REPORTS: counts the reachable nodes that report having no link to the given node. Nodes report only on
    /// their own shard, and only to its nodes.
    private func countFailureReports() {
        guard let member = memberNamed() else { return }
        if member == node.id || !raft.configuration.members.contains(member) { return connection.writer.integer(0) }
        connection.writer.integer(node.transport.connectedPeers.count { $0.id != member && !$0.connectedTo.contains(member) })
    }

    private func clusterLinks() {
        let open: [PeerLink] = node.peerLinks.filter { $0.isOpen && $0.peer != nil }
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

    private var help: [String] {
        let isSharded: Bool = node.shardLinks != nil
        return [
            "COUNT-FAILURE-REPORTS <node-id>", "    Count the nodes that are disconnected from <node-id>.",
            "COUNTKEYSINSLOT <slot>", "    Count the keys in <slot>.",
            "GETKEYSINSLOT <slot> <count>", "    Return up to <count> keys in <slot>.",
            "INFO", "    Return the state of the cluster.",
            "KEYSLOT <key>", "    Return the hash slot of <key>.",
            "LINKS", "    List this node's connections to its peers.",
            "MYID", "    Return this node's ID.",
            "MYSHARDID", isSharded ? "    Return the ID of this node's shard." : "    Return the ID of the only shard.",
            "NODES", "    List the nodes that serve clients, one per line.",
            "REPLICAS <node-id>", "    List the replicas of <node-id>, in the format of NODES.",
            "SHARDS", isSharded ? "    List the shards with their slots and nodes." : "    List the only shard and its nodes.",
            "SLOT-STATS SLOTSRANGE <start-slot> <end-slot> | ORDERBY <metric> [LIMIT <limit>] [ASC|DESC]",
            "    Return the statistics of this shard's slots.",
            "SLOTS", isSharded ? "    List the slot ranges with their nodes." : "    List the only slot range and its nodes.",
        ]
    }
}
