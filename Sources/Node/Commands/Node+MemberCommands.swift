import Base
import Consensus
import Database
import RESP

/// KV.MEMBER: who is in the cluster, and changes of it (`Raft+Membership`).
extension Node {
    /// KV.MEMBER LIST: of each member, in order of id: id, state, peer address, client address, its release and the newest
    /// version of a cluster that this knows, whether it leads, is linked, and how many entries it lacks.
    /// What is not committed yet shows in the state: `joining` and `leaving`.
    func memberList(_ connection: ClientConnection) {
        let raft = group.raft
        let certain = raft.configuration(at: raft.commitIndex)
        let newest = raft.configuration
        let ownHost = ClientAddress.host(of: connection.localAddress)
        let members = Set(certain.members + newest.members).ordered()
        let writer = connection.writer
        writer.array(members.count)
        for member in members {
            let position = peerPosition(member)
            let client = position.flatMap { index in
                peers[index].clientAddress?.reachable(
                    peerHost: ClientAddress.host(of: peers[index].address), ownHost: ownHost)
            }
            let progress = raft.peers.first { $0.peer == member }
            let matched = member == id ? raft.durableIndex : progress?.matchIndex
            writer.map(9)
            write("id", Int64(member.rawValue), writer)
            write("state", Node.state(of: member, certain, newest, isReturning: progress?.isReturning ?? false), writer)
            write("address", address(of: member), writer)
            write("client", member == id ? connection.localAddress : client?.text ?? "", writer)
            let release = member == id ? options.release : position.flatMap { peers[$0].release }
            write("release", release?.name ?? "", writer)
            write("knows", Int64(release?.newest.rawValue ?? 0), writer)
            write("leads", raft.leader == member ? 1 : 0, writer)
            write("linked", member == id || openLink(to: member) != nil ? 1 : 0, writer)
            // Who does not lead can't know it.
            let lacks = matched.map { Int64(raft.lastIndex.rawValue - min(raft.lastIndex, $0).rawValue) }
            write("lacks", raft.role == .leader ? lacks ?? -1 : -1, writer)
        }
    }

    private static func state(
        of member: NodeID, _ certain: Configuration, _ newest: Configuration, isReturning: Bool
    ) -> String {
        if !certain.members.contains(member) { return "joining" }
        if !newest.members.contains(member) { return "leaving" }
        if certain.learners.contains(member) { return "learning" }
        return isReturning ? "returning" : "voting"
    }

    private func write(_ name: String, _ value: String, _ writer: ReplyWriter) {
        writer.bulk(text: name)
        writer.bulk(text: value)
    }

    private func write(_ name: String, _ value: Int64, _ writer: ReplyWriter) {
        writer.bulk(text: name)
        writer.integer(value)
    }

    /// KV.MEMBER ADD address: answered with the new node's id when the change is in the leader's log. It is certain when LIST says `learning`.
    func memberAdd(_ connection: ClientConnection) {
        let address = arguments[2]
        guard isPeerAddress(address) else {
            return replyError(
                connection, "ERR the address of a member is where other nodes reach it, as host:port, and has at most 255 letters"
            )
        }
        if let member = member(takingClientsAt: address.text) {
            return replyError(
                connection,
                "ERR node \(member) takes clients at this address; give the new node's peer address (its --peer-listen)")
        }
        if change(.add(address: address.text), connection) {
            connection.writer.integer(Int64(group.raft.configuration.newestID.rawValue))
        }
    }

    /// KV.MEMBER REMOVE node: answered when the change is in the leader's log. It is certain when LIST does not have the node any more.
    func memberRemove(_ connection: ClientConnection) {
        guard let number = parseInteger(arguments[2]), number > 0, number <= Int64(UInt32.max) else {
            return replyError(connection, "ERR no such node in this cluster")
        }
        if change(.remove(NodeID(UInt32(number))), connection) { connection.writer.ok() }
    }

    /// As far as the texts show it: names are not looked up here.
    private func member(takingClientsAt text: String) -> NodeID? {
        guard let wanted = ClientAddress(text: text) else { return nil }
        let own = ClientAddress(host: options.server.clientAddress, port: options.server.clientPort)
        return group.raft.configuration.members.first { member in
            guard var client = member == id ? own : peerPosition(member).flatMap({ peers[$0].clientAddress }) else {
                return false
            }
            if ClientAddress.isAny(client.host) { client.host = ClientAddress.host(of: address(of: member)) }
            return client == wanted
        }
    }

    private func isPeerAddress(_ text: ByteView) -> Bool {
        let bytes = text.array
        guard bytes.count <= Configuration.addressBytesMax, let colon = bytes.lastIndex(of: UInt8(ascii: ":")), colon > 0,
            !["0.0.0.0", "[::]", "*"].contains(String(decoding: bytes[..<colon], as: UTF8.self)),
            let port = UInt16(String(decoding: bytes[(colon + 1)...], as: UTF8.self)), port > 0
        else { return false }
        return bytes.allSatisfy { $0 > 0x20 && $0 < 0x7F }
    }

    /// Begins a change; false when the client was told why not.
    private func change(_ change: MembershipChange, _ connection: ClientConnection) -> Bool {
        var known: [NodeID: String] = [:]
        for member in group.raft.configuration.members { known[member] = address(of: member) }
        switch group.raft.changeMembers(change, known: known, now: now) {
        case .appended:
            log(.notice, "\(Node.text(change)), as asked by \(connection.address)")
            isTurnWanted = true
            return true
        case .notLeader(let hint):
            replyError(connection, hint.map { "NOTLEADER node \($0) leads: ask it" } ?? "NOTLEADER no leader is known")
        case .busy:
            replyError(connection, "TRYAGAIN an earlier change of the members, or the election, is not finished yet")
        case .leads: handOver(connection)
        case .unknown: replyError(connection, "ERR no such node in this cluster")
        case .taken(let member): replyError(connection, "ERR node \(member) has this address already")
        case .full: replyError(connection, "ERR a cluster has at most \(Configuration.membersMax) members: remove one first")
        case .lastVoter: replyError(connection, "ERR the last node that votes can't be removed")
        case .standstill(let silent):
            let names = silent.map { "node \($0)" }.joined(separator: " and ")
            replyError(
                connection,
                "ERR without \(names), which can't be counted on now, the changed cluster would have no majority: start it, or remove it first"
            )
        }
        return false
    }

    /// A leader does not remove itself: the next one does.
    private func handOver(_ connection: ClientConnection) {
        switch group.raft.transferLeadership(to: nil, now: now) {
        case .started(let successor):
            log(
                .notice, "handing leadership to node \(successor), which is to remove this one, as asked by \(connection.address)"
            )
            isTurnWanted = true
            replyError(connection, "TRYAGAIN the node leads and hands the leadership to node \(successor): ask that one")
        case .alreadyInProgress, .notLeader:
            replyError(connection, "TRYAGAIN the node hands the leadership on: ask the next leader")
        case .noCandidate:
            replyError(connection, "ERR the node leads, and no other one is connected and up to date that could take over")
        }
    }

    private static func text(_ change: MembershipChange) -> String {
        switch change {
        case .add(let address): "a node at \(address) is added"
        case .promote(let node): "node \(node) gets a vote"
        case .remove(let node): "node \(node) is removed"
        }
    }

    static let memberHelp = [
        "ADD <host:port>", "    Add a node that other nodes reach there; returns its id.",
        "LIST", "    Return the members of the cluster.",
        "REMOVE <node>", "    Remove a node for good.",
    ]
}
