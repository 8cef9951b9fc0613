import Base
import Consensus
import Node

// What a node says about the other nodes, as docs/guides/sentinel-and-cluster.md describes it.
extension Visit {
    func side(of link: Link) -> Int { link.machines[0] == machine.index ? 0 : 1 }

    /// The peers that the node is connected to, in order of id; nil during a handshake, if one is not a member, or if
    /// the membership has just been replaced.
    var linked: [NodeID]? {
        if record.hasJustInstalled { return nil }
        var peers: [NodeID] = []
        for (link, frames) in zip(machine.peerLinks, record.links) where !link.ends[side(of: link)].isGone {
            guard frames.received.hasKeepalive, let peer = link.machines[1 - side(of: link)].map({ world.machines[$0].id }),
                raft.configuration.members.contains(peer)
            else { return nil }
            peers.append(peer)
        }
        return peers.sorted()
    }

    private var reachable: [NodeID]? { linked?.filter { addressing($0).isReachableFromOtherMachines } }
    private var leader: NodeID? { raft.isResyncing || node.isDiverged ? nil : raft.leader }

    /// The node that clients are told is the master, and then the others.
    private func serving(_ others: [NodeID]) -> [NodeID] {
        let master: NodeID = others.first { $0 == leader } ?? machine.id
        return [master] + (others + [machine.id]).sorted().filter { $0 != master }
    }

    /// The last index that this node knows another to have.
    private func offset(_ id: NodeID) -> LogIndex {
        id == machine.id || id == raft.leader ? raft.commitIndex : raft.peers.first { $0.peer == id }?.matchIndex ?? .zero
    }

    private func name(_ id: NodeID) -> String {
        "\(machine.identity.clusterID)" + ("0000000" + String(id.rawValue, radix: 16)).suffix(8)
    }

    private func hostAndPort(_ id: NodeID, _ listener: ClientListener) -> String {
        "\(addressing(id).host) \(addressing(id).port(listener))"
    }

    func checkMembers() {
        let (committed, newest) = (raft.configuration(at: raft.commitIndex), raft.configuration)
        let members: [NodeID] = Set(committed.members + newest.members).sorted()
        let rows: [Fields] = ask(open(), "KV.MEMBER LIST").items.map { Fields($0) }
        require(rows.count == members.count, "\(rows.count) members are listed instead of \(members)")
        for (row, id) in zip(rows, members) {
            let progress = raft.peers.first { $0.peer == id }
            var state: String = committed.isVoter(id) ? progress?.isResyncing == true ? "returning" : "voting" : "learning"
            if !committed.members.contains(id) { state = "joining" } else if !newest.members.contains(id) { state = "leaving" }
            let held: LogIndex? = raft.role != .leader ? nil : id == machine.id ? raft.durableIndex : progress?.matchIndex
            let lag: Int = held.map { max(0, Int(raft.lastIndex.rawValue) - Int($0.rawValue)) } ?? -1
            expect(row, ["id": id, "state": state, "leads": raft.leader == id, "lacks": lag])
            guard let linked else { continue }
            expect(row, ["linked": id == machine.id || linked.contains(id)])
            if id == machine.id {
                expect(row, ["release": node.options.release.name])
            }
            guard id == machine.id || linked.contains(id) else { continue }
            let isReachable: Bool = id == machine.id || addressing(id).isReachableFromOtherMachines
            expect(row, ["client": isReachable ? addressing(id).text(.ordinary) : "", "knows": Between(1)])
        }
    }

    /// ROLE and the INFO fields that depend on the listener.
    func checkRole() {
        guard let others = reachable else { return }
        let listener: ClientListener = random.choice(of: [.ordinary, .cluster, .cluster, .unix])
        let (wire, master) = (open(listener), listener == .cluster ? serving(others)[0] : machine.id)
        let data: ClientListener = listener == .cluster ? .cluster : .ordinary
        let replicas: [NodeID] = master == machine.id ? others : []
        let list: String = replicas.map { "[\(hostAndPort($0, data)) \(offset($0))]" }.joined(separator: " ")
        let asReplica: String = "[slave \(hostAndPort(master, data)) connected \(raft.commitIndex)]"
        converse(wire, ["ROLE": master == machine.id ? "[master \(raft.commitIndex) [\(list)]]" : asReplica])
        let info: Fields = askInfo(wire, "server replication cluster")
        expect(
            info,
            [
                "role": master == machine.id ? "master" : "slave", "connected_slaves": replicas.count, "used_memory": "",
                "cluster_enabled": listener == .cluster, "redis_mode": listener == .cluster ? "cluster" : "standalone",
                "tcp_port": Addressing.boundPort(listener), "master_host": master == machine.id ? "" : addressing(master).host,
            ])
        for (index, id) in replicas.enumerated() {
            let known: String = raft.role == .leader || id == raft.leader ? "\(offset(id))" : ""
            expect(info.row("slave\(index)"), ["ip": addressing(id).host, "port": addressing(id).port(data), "offset": known])
        }
    }

    func checkSentinel() {
        guard let others = reachable, let master = node.machine.sentinelNames.first else { return }
        let listener: ClientListener = random.choice(of: [.ordinary, .sentinel])
        let (wire, nodes, isDown) = (open(listener), serving(others), node.isRefusingCommands)
        let voters: [NodeID] = raft.configuration.voters
        let usable: Int = voters.count { $0 == machine.id || linked?.contains($0) == true }
        converse(
            wire,
            [
                "SENTINEL GET-MASTER-ADDR-BY-NAME \(master)": isDown ? "null" : "[\(hostAndPort(nodes[0], .ordinary))]",
                "SENTINEL MYID": name(machine.id), "SENTINEL MASTER nobody": "-ERR No such master",
            ])
        let quorum: String = ask(wire, "SENTINEL CKQUORUM \(master)").plain
        require(quorum.hasPrefix(usable * 2 > voters.count ? "OK \(usable) " : "-NOQUORUM \(usable) "), "the reply is \(quorum)")
        expect(
            Fields(ask(wire, "SENTINEL MASTERS").items.first ?? .null),
            [
                "name": master, "ip": addressing(nodes[0]).host, "runid": name(nodes[0]), "config-epoch": raft.term,
                "flags": isDown ? "master,s_down,o_down" : "master", "num-slaves": others.count,
                "num-other-sentinels": others.count, "quorum": voters.count / 2 + 1,
                "down-after-milliseconds": Int(node.options.raft.electionTimeoutMax.rawValue / 1_000_000),
            ])
        for (query, ids, port) in [("REPLICAS", Array(nodes.dropFirst()), .ordinary), ("SENTINELS", others, listener)] {
            let rows: [Fields] = ask(wire, "SENTINEL \(query) \(master)").items.map { Fields($0) }
            require(rows.count == ids.count, "\(rows.count) nodes are listed instead of \(ids)")
            for (row, id) in zip(rows, ids) {
                expect(row, ["ip": addressing(id).host, "port": addressing(id).port(port), "runid": name(id)])
                if query == "REPLICAS" {
                    expect(row, ["master-host": addressing(nodes[0]).host, "slave-repl-offset": offset(id)])
                }
            }
        }
        let info: Fields = askInfo(wire, listener == .sentinel ? "" : "server sentinel")
        expect(info, ["redis_mode": "sentinel", "sentinel_masters": node.machine.sentinelNames.count, "used_memory": ""])
        expect(info.row("master0"), ["status": isDown ? "odown" : "ok", "slaves": others.count, "sentinels": others.count + 1])
        if listener != .sentinel { return }
        converse(
            wire,
            [
                "ROLE": "[sentinel [\(node.machine.sentinelNames.joined(separator: " "))]]", "GET a": "-ERR unknown command",
                "PING": "PONG", "SUBSCRIBE a b a": "[[subscribe a 1] [subscribe b 2] [subscribe a 2]]",
                "PSUBSCRIBE a": "[psubscribe a 3]", "UNSUBSCRIBE a": "[unsubscribe a 2]", "PUNSUBSCRIBE": "[punsubscribe a 1]",
                "UNSUBSCRIBE": "[unsubscribe b 0]", "punsubscribe": "[punsubscribe null 0]",
            ])
    }

    func checkCluster() {
        guard let others = reachable else { return }
        let listener: ClientListener = random.choice(of: [.ordinary, .cluster])
        let (wire, nodes, isDown) = (open(listener), serving(others), node.isRefusingCommands)
        expect(
            Fields(ask(wire, "CLUSTER INFO").plain, items: "\n", sides: ":"),
            [
                "cluster_state": isDown ? "fail" : "ok", "cluster_slots_ok": isDown ? 0 : 16_384,
                "cluster_current_epoch": raft.term,
                "cluster_slots_fail": isDown ? 16_384 : 0, "cluster_known_nodes": raft.configuration.members.count,
            ])
        let slots: String = nodes.map { "[\(hostAndPort($0, listener)) \(name($0)) []]" }.joined(separator: " ")
        let shard: [String] = nodes.map { id in
            "[id \(name(id)) ip \(addressing(id).host) endpoint \(addressing(id).host) port \(addressing(id).port(listener)) "
                + "role \(id == nodes[0] ? "master" : "replica") replication-offset \(offset(id)) health online]"
        }
        converse(
            wire,
            [
                "CLUSTER MYID": name(machine.id), "CLUSTER KEYSLOT {foo}bar": "12182", "CLUSTER REPLICAS 00": "-ERR Unknown node",
                "CLUSTER SLOTS": isDown ? "-CLUSTERDOWN" : "[[0 16383 \(slots)]]",
                "CLUSTER SHARDS": isDown ? "-CLUSTERDOWN" : "[[slots [0 16383] nodes [\(shard.joined(separator: " "))]]]",
                "SELECT 1": listener == .cluster ? "-ERR SELECT is not allowed" : "OK",
                "CLUSTER MYID": listener == .cluster ? name(machine.id) : "-ERR This instance has cluster support disabled",
                "SELECT 0": "OK",
            ])
        let links: [Fields] = ask(wire, "CLUSTER LINKS").items.map { Fields($0) }
        require(links.map { $0["node"] }.sorted() == linked?.map(name), "the links are not those to \(linked ?? [])")
        for link in links { expect(link, ["send-buffer-used": Between(0, link.number("send-buffer-allocated"))]) }
        if listener == .cluster { converse(wire, ["MOVE a 1": "-ERR MOVE is not", "COPY a b DB 1": "-ERR Copying to another"]) }
        if isDown || !raft.configuration.members.contains(nodes[0]) { return }
        let lines: [Substring] = ask(wire, "CLUSTER NODES").plain.split(separator: "\n")
        require(lines.count == nodes.count, "\(lines.count) nodes are listed instead of \(nodes)")
        for (line, id) in zip(lines, nodes) {
            let role: String = (id == machine.id ? "myself," : "") + (id == nodes[0] ? "master -" : "slave \(name(nodes[0]))")
            let start: String = "\(name(id)) \(addressing(id).text(listener))@"
            let rest: [Substring] = line.split(separator: " ").dropFirst(2).map { $0 }
            require(
                line.hasPrefix(start) && rest.prefix(2).joined(separator: " ") == role
                    && line.hasSuffix(" \(raft.term) connected" + (id == nodes[0] ? " 0-16383" : "")), "a line is \(line)")
        }
        converse(wire, ["CLUSTER REPLICAS \(name(nodes[0]))": "[\(lines.dropFirst().joined(separator: " "))]"])
    }

    /// The table of docs/decisions/0053-one-mode-a-connection.md.
    func checkModes() {
        let table: [(sent: [String], sentinel: Bool, cluster: Bool)] = [
            ([], true, true), (["SENTINEL MYID", "INFO cpu"], true, true), (["INFO sentinel", "INFO cpu"], true, true),
            (["INFO"], false, true), (["INFO cpu"], false, false), (["CONFIG GET timeout"], false, false),
            (["INFO", "SENTINEL MYID"], false, false),
        ]
        let listener: ClientListener = random.choice(of: [.ordinary, .ordinary, .ordinary, .cluster, .unix])
        let (row, wire) = (random.choice(of: table), open(listener))
        for command in row.sent { ask(wire, command) }
        let answersCluster: Bool = listener == .cluster || listener == .ordinary && row.cluster
        require(ask(wire, "CLUSTER INFO").isError != answersCluster, "a wrong mode on the \(listener) port after \(row.sent)")
        let answersSentinel: Bool = listener == .ordinary && row.sentinel
        require(ask(wire, "SENTINEL MYID").isError != answersSentinel, "a wrong mode on the \(listener) port after \(row.sent)")
    }

    /// Keeps a subscriber on the Sentinel port, from a moment at which the node has certainly announced its leader.
    func watchLeaderChanges() {
        guard let leader, !node.machine.isSuspended, !node.isResyncing, raft.lastTerm == raft.term,
            raft.appliedIndex == raft.lastIndex, leader == machine.id || reachable?.contains(leader) == true
        else { return }
        if let known = record.sentinelSubscriber {
            return require(!isFinal || known.master == leader, "no +switch-master has named node \(leader)")
        }
        // A lasting connection must not take the place of a client.
        guard !isFinal, node.options.limits.clientsMax > 100,
            world.machines.allSatisfy({ addressing($0.id).isReachableFromOtherMachines }), !world.options.changesMembers
        else { return }
        let wire: Wire = open(.sentinel)
        ask(wire, random.choice(of: ["SUBSCRIBE +switch-master other", "PSUBSCRIBE +switch-* other*"]))
        if !isVoid { record.sentinelSubscriber = (wire, leader) }
    }

    func readLeaderChanges() {
        guard let (wire, master) = record.sentinelSubscriber else { return }
        var current: NodeID = master
        for message in read(wire) {
            let words: [Substring] = (message.items.last?.plain ?? "").split(separator: " ")
            if words.first.map(String.init) != node.machine.sentinelNames.first { continue }
            let new: NodeID? = world.machines.first { hostAndPort($0.id, .ordinary) == words.suffix(2).joined(separator: " ") }?
                .id
            let old: String = words.dropFirst().prefix(2).joined(separator: " ")
            require(
                new != nil && new != current && old == hostAndPort(current, .ordinary),
                "the master was node \(current), and the message is \(message.plain)")
            current = new ?? current
        }
        record.sentinelSubscriber = wire.isClosing ? nil : (wire, current)
        if wire.isClosing { close(wire) }
    }
}
