import Base
import Consensus
import Database
import RESP

/// KV.MEMBER: lists and changes the cluster's members (`Raft+Membership`).
struct MemberCommands: LocalCommandFamily {
    let call: LocalCall
    let replica: Replica

    func run(_ local: LocalCommand) {
        switch local {
        case .memberAdd: memberAdd()
        case .memberList: memberList()
        case .memberRemove: memberRemove()
        case .memberHelp: CommandHelp.reply("KV.MEMBER", Self.memberHelp, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    /// KV.MEMBER LIST: for each member, in order of id: its id, state, peer address, client address, release and newest supported
    /// cluster version, whether it leads, whether it is connected, and its lag in entries. An uncommitted change shows as the
    /// state `joining` or `leaving`.
    private func memberList() {
        let certain = raft.configuration(at: raft.commitIndex)
        let newest = raft.configuration
        let members = Set(certain.members + newest.members).ordered()
        let writer = connection.writer
        writer.array(members.count)
        for member in members {
            let peer: Peer? = node.transport[member]
            let client: ClientAddress? = node.addresses.address(of: member, on: .ordinary, for: connection)
            let progress = raft.peers.first { $0.peer == member }
            let matched = member == node.id ? raft.durableIndex : progress?.matchIndex
            let location: [(name: String, value: String)] = node.addresses.statedLocation(of: member).replyFields
            writer.map(9 + location.count)
            write("id", Int64(member.rawValue), writer)
            write("state", Self.state(of: member, certain, newest, isResyncing: progress?.isResyncing ?? false), writer)
            write("address", node.membership.address(of: member), writer)
            write("client", client?.text ?? "", writer)
            let release = member == node.id ? context.options.release : peer?.release
            write("release", release?.name ?? "", writer)
            write("knows", Int64(release?.newest.rawValue ?? 0), writer)
            write("leads", raft.leader == member ? 1 : 0, writer)
            write("linked", member == node.id || node.transport.openLink(to: member) != nil ? 1 : 0, writer)
            // Only the leader knows a member's lag.
            let lag = matched.map { Int64(raft.lastIndex.rawValue - min(raft.lastIndex, $0).rawValue) }
            write("lacks", raft.role == .leader ? lag ?? -1 : -1, writer)
            for (name, value) in location { write(name, value, writer) }
        }
    }

    private static func state(
        of member: NodeID, _ certain: Configuration, _ newest: Configuration, isResyncing: Bool
    ) -> String {
        if !certain.members.contains(member) { return "joining" }
        if !newest.members.contains(member) { return "leaving" }
        if certain.learners.contains(member) { return "learning" }
        return isResyncing ? "returning" : "voting"
    }

    private func write(_ name: String, _ value: String, _ writer: ReplyWriter) {
        writer.bulk(text: name)
        writer.bulk(text: value)
    }

    private func write(_ name: String, _ value: Int64, _ writer: ReplyWriter) {
        writer.bulk(text: name)
        writer.integer(value)
    }

    /// KV.MEMBER ADD address: replies with the new node's id once the change is in the leader's log. The change is committed when
    /// LIST shows `learning`.
    private func memberAdd() {
        let address = arguments[2]
        guard isPeerAddress(address) else {
            return replyError(
                "ERR the address of a member must be its peer address, as host:port, of at most 255 characters"
            )
        }
        if let member = member(takingClientsAt: address.text) {
            return replyError(
                "ERR node \(member) serves clients at this address; give the new node's peer address (its --peer-listen)")
        }
        if context.topology.isSharded {
            let newest: NodeID = raft.configuration.members.reduce(raft.configuration.newestID, max)
            let next: NodeID = NodeID(newest.rawValue &+ 1)
            if !context.topology.slots.admits(next) || next.shard != node.ownShard {
                return replyError("ERR shard \(node.ownShard) has used all its node ids, up to \(newest); no node can be added")
            }
        }
        if change(.add(address: address.text)) {
            connection.writer.integer(Int64(raft.configuration.newestID.rawValue))
        }
    }

    /// KV.MEMBER REMOVE node: replies once the change is in the leader's log. The change is committed when LIST no longer shows
    /// the node.
    private func memberRemove() {
        guard let number = parseInteger(arguments[2]), number > 0, number <= Int64(UInt32.max) else {
            return replyError("ERR no such node in this cluster")
        }
        if change(.remove(NodeID(UInt32(number)))) { connection.writer.ok() }
    }

    /// The member with this client address. Compares the text only, without resolving host names.
    private func member(takingClientsAt text: String) -> NodeID? {
        guard let wanted = ClientAddress(text: text) else { return nil }
        return raft.configuration.members.first { member in
            node.addresses.displayed(of: member, peerAddress: node.membership.address(of: member)).client == wanted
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

    /// Starts a membership change; false after replying with an error.
    private func change(_ change: MembershipChange) -> Bool {
        var known: [NodeID: String] = [:]
        for member in raft.configuration.members {
            let address: String = node.membership.address(of: member)
            // --peers and --peer-announce accept longer ones than the configuration can store.
            if address.utf8.count <= Configuration.addressBytesMax { known[member] = address }
        }
        switch replica.changeMembers(change, addresses: known) {
        case .appended:
            context.log(.notice, "\(Self.text(change)), requested by \(connection.address)")
            context.isTurnWanted = true
            return true
        case .notLeader(let hint):
            replyError(ErrorText.notLeader(hint: hint))
        case .busy:
            replyError(ErrorText.membershipIsChanging)
        case .targetIsLeader: transferLeadershipBeforeRemoval()
        case .unknown: replyError("ERR no such node in this cluster")
        case .addressInUse(let member): replyError("ERR node \(member) has this address already")
        case .full: replyError("ERR a cluster has at most \(Configuration.membersMax) members: remove one first")
        case .lastVoter: replyError("ERR the last voter can't be removed")
        case .wouldLoseQuorum(let silent):
            let names = silent.map { "node \($0)" }.joined(separator: " and ")
            replyError(
                "ERR without \(names) (unavailable now), the changed cluster would have no majority: start it, or remove it first"
            )
        }
        return false
    }

    /// A leader does not remove itself. It transfers leadership, so that the next leader can remove it.
    private func transferLeadershipBeforeRemoval() {
        switch replica.transferLeadership(to: nil) {
        case .started(let successor):
            context.log(
                .notice,
                "transferring leadership to node \(successor) before removing this node, requested by \(connection.address)"
            )
            context.isTurnWanted = true
            replyError(ErrorText.transferringLeadership(to: successor))
        case .alreadyInProgress, .notLeader:
            replyError(ErrorText.transferringLeadership)
        case .noCandidate:
            replyError("ERR this node is the leader, and no other node is connected and up to date to take over")
        }
    }

    private static func text(_ change: MembershipChange) -> String {
        switch change {
        case .add(let address): "a node at \(address) is added"
        case .promote(let node): "node \(node) becomes a voter"
        case .remove(let node): "node \(node) is removed"
        }
    }

    static let memberHelp = [
        "ADD <host:port>", "    Add a node with this peer address and return its ID.",
        "LIST", "    Return the members of the cluster.",
        "REMOVE <node>", "    Remove a node permanently.",
    ]
}
