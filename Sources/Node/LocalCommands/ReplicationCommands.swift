import Base
import Consensus
import Database
import RESP

/// What a node says of itself in the words of Redis's replication.
///
/// Every node takes every command, so every node says `master`, everywhere: ROLE, INFO, HELLO, and `replica-read-only no`. Client libraries
/// refuse by themselves to write through what calls itself a replica. The other nodes are named as its replicas, with addresses
/// at which the asking client reaches them; who spreads reads over them gets linearizable ones. Who leads is Raft's business and has
/// fields of its own (`raft_role` and `raft_leader` in the section `coracle`, KV.STATUS).
struct ReplicationCommands: LocalCommandFamily {
    let call: LocalCall

    func run(_ local: LocalCommand) {
        switch local {
        case .role: role()
        case .wait: wait()
        case .waitaof: waitForDisks()
        case .failover, .psync, .replconf, .replicaof, .slaveof, .sync: refuseReplication(local)
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func role() {
        let writer = connection.writer
        let others = node.otherNodes(for: connection)
        writer.array(3)
        writer.bulk("master")
        writer.integer(Int64(raft.commitIndex.rawValue))
        writer.array(others.count)
        for other in others {
            writer.array(3)
            writer.bulk(text: other.address.host)
            writer.bulk(text: "\(other.address.port)")
            writer.bulk(text: "\(other.offset ?? .zero)")
        }
    }

    // MARK: WAIT

    /// WAIT: every write that was answered is on a majority already. The number is of the other nodes known to have
    /// everything committed; a node that does not lead knows of a majority.
    private func wait() {
        if parseInteger(arguments[1]) == nil {
            return replyError("ERR value is not an integer or out of range")
        }
        guard let timeout = parseInteger(arguments[2]) else {
            return replyError("ERR timeout is not an integer or out of range")
        }
        if timeout < 0 { return replyError("ERR timeout is negative") }
        connection.writer.integer(followersReached)
    }

    /// WAITAOF: what WAIT says, of disks: an acknowledged write is on those of a majority, which counts as one disk here and the rest
    /// elsewhere.
    private func waitForDisks() {
        guard let local = parseInteger(arguments[1]), let wanted = parseInteger(arguments[2]) else {
            return replyError("ERR value is not an integer or out of range")
        }
        if local < 0 || local > 1 {
            return replyError("ERR value is out of range, value must between 0 and 1")
        }
        if wanted < 0 { return replyError("ERR value is out of range, must be positive") }
        guard let timeout = parseInteger(arguments[3]) else {
            return replyError("ERR timeout is not an integer or out of range")
        }
        if timeout < 0 { return replyError("ERR timeout is negative") }
        connection.writer.array(2)
        connection.writer.integer(1)
        connection.writer.integer(followersReached)
    }

    /// Nodes besides one that are known to have everything that is committed on their disks.
    private var followersReached: Int {
        let majority = raft.configuration.voters.count / 2
        if raft.role != .leader { return majority }
        return max(majority, raft.peers.filter { $0.matchIndex >= raft.commitIndex }.count)
    }

    /// What Redis's own replication is asked for: there is nothing here that would answer to it.
    private func refuseReplication(_ local: LocalCommand) {
        let advice =
            switch local {
            case .failover: "KV.TRANSFER-LEADER (or 'kvctl transfer-leader') transfers leadership"
            case .sync, .psync, .replconf: "'kvctl export' writes the data into an RDB file, 'kvctl snapshot take' a backup"
            default: "use 'kvctl member' to add or remove nodes"
            }
        replyError("ERR \(local.rawValue.uppercased()) is not supported: nodes replicate by Raft; \(advice)")
    }
}
