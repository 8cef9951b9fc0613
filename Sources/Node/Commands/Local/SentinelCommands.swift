import Base
import Consensus
import Database
import RESP

/// The SENTINEL queries that clients need to find the master and the other nodes (`NodeView.servingNodes`). Subcommands that
/// reconfigure a Sentinel are not supported.
struct SentinelCommands: LocalCommandFamily {
    let call: LocalCall

    func run(_ local: LocalCommand) {
        if connection.mode.fixed != nil && connection.listener != .sentinel {
            return replyError("ERR unknown command 'SENTINEL' on this listener; use the Sentinel port (kvd --sentinel-listen)")
        }
        if local == .sentinelHelp { return CommandHelp.reply("SENTINEL", Self.sentinelHelp, connection.writer) }
        if !connection.mode.admitSentinelQuery() {
            return replyError(
                "ERR unknown command 'SENTINEL' for a connection that has asked INFO or CONFIG before: it was told that this server is not a Sentinel. Open a new one, or use the Sentinel port (kvd --sentinel-listen)"
            )
        }
        if local == .sentinelMyID { return connection.writer.bulk(text: self.node.name(of: self.node.id)) }
        if local == .sentinelMasters {
            let names = machine.sentinelNames
            connection.writer.array(names.count)
            for name in names { describeMaster(name) }
            return
        }
        let name = arguments[2].text
        if !machine.sentinelNames.contains(where: { $0.utf8.elementsEqual(name.utf8) }) {
            let known = machine.sentinelNames.joined(separator: ", ")
            return replyError(
                "ERR No such master with that name: this cluster is known as \(known) (CONFIG SET sentinel-master-names)")
        }
        switch local {
        case .sentinelQuorum: checkQuorum()
        case .sentinelAddress: replyWithMasterAddress()
        case .sentinelMaster: describeMaster(name)
        case .sentinelPeers: describeSentinels()
        default: describeReplicas()
        }
    }

    /// Replies with null if this node refuses commands, so that the client asks another Sentinel.
    private func replyWithMasterAddress() {
        guard !node.replica.isRefusingCommands, let main = node.servingNodes(for: connection).first else {
            return connection.writer.nullArray()
        }
        connection.writer.array(2)
        connection.writer.bulk(text: main.address.host)
        connection.writer.bulk(text: "\(main.address.port)")
    }

    private func checkQuorum() {
        let (usable, needed) = (node.connectedVoterCount, raft.configuration.voters.count / 2 + 1)
        if usable >= needed {
            return Array("OK \(usable) usable Sentinels. Quorum and failover authorization can be reached".utf8).withView {
                connection.writer.simple($0)
            }
        }
        replyError(ErrorText.noQuorum(usable: usable))
    }

    private func describeMaster(_ name: String) {
        let nodes = node.servingNodes(for: connection)
        let main = nodes.first ?? NodeView.ServingNode(id: node.id, address: ClientAddress(host: "", port: 0), offset: nil)
        let voters = raft.configuration.voters.count
        write(
            [
                ("name", name), ("ip", main.address.host), ("port", "\(main.address.port)"),
                ("runid", self.node.name(of: main.id)),
                ("flags", node.replica.isRefusingCommands ? "master,s_down,o_down" : "master"), ("role-reported", "master"),
                ("config-epoch", "\(raft.term)"), ("num-slaves", "\(max(0, nodes.count - 1))"),
                ("num-other-sentinels", "\(node.otherSentinels(for: connection).count)"), ("quorum", "\(voters / 2 + 1)"),
                ("down-after-milliseconds", "\(context.options.raft.electionTimeoutMax.rawValue / 1_000_000)"),
            ], connection.writer)
    }

    private func describeReplicas() {
        let nodes = node.servingNodes(for: connection)
        connection.writer.array(max(0, nodes.count - 1))
        for node in nodes.dropFirst() {
            write(
                [
                    ("name", node.address.text), ("ip", node.address.host), ("port", "\(node.address.port)"),
                    ("runid", self.node.name(of: node.id)), ("flags", "slave"), ("role-reported", "slave"),
                    ("master-link-status", "ok"), ("master-host", nodes[0].address.host),
                    ("master-port", "\(nodes[0].address.port)"), ("slave-priority", "100"),
                    ("slave-repl-offset", "\(node.offset ?? .zero)"),
                ], connection.writer)
        }
    }

    private func describeSentinels() {
        let others = node.otherSentinels(for: connection)
        connection.writer.array(others.count)
        for node in others {
            write(
                [
                    ("name", self.node.name(of: node.id)), ("ip", node.address.host), ("port", "\(node.address.port)"),
                    ("runid", self.node.name(of: node.id)), ("flags", "sentinel"),
                ], connection.writer)
        }
    }

    private func write(_ fields: [(String, String)], _ writer: ReplyWriter) {
        writer.map(fields.count)
        for (name, value) in fields {
            writer.bulk(text: name)
            writer.bulk(text: value)
        }
    }

    private static let sentinelHelp = [
        "CKQUORUM <master-name>", "    Check whether this node can reach a quorum.",
        "GET-MASTER-ADDR-BY-NAME <master-name>",
        "    Return the host and port of the node that clients should use as the master.",
        "MASTER <master-name>", "    Describe the master.",
        "MASTERS", "    Describe the master once for each configured master name.",
        "MYID", "    Return this node's ID.",
        "REPLICAS <master-name>", "    Describe the other nodes that serve clients.",
        "SENTINELS <master-name>", "    Describe the other nodes as Sentinels.",
    ]
}
