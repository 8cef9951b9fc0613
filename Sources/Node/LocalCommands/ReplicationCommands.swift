import Base
import Consensus
import Database
import RESP

/// Describes this node in the terms of Redis replication.
///
/// Every node accepts every command, so every node reports `master` in ROLE, INFO and HELLO, and has `replica-read-only no`.
/// Client libraries would refuse to write to a server that calls itself a replica. The other nodes are listed as its replicas, at
/// addresses that the client can reach; reads sent to them are still linearizable. The Raft leader is reported separately
/// (`raft_role` and `raft_leader` in the INFO section `coracle`, and KV.STATUS).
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

    /// WAIT: every acknowledged write is already on a majority. Returns the number of other nodes known to have all committed
    /// entries. A follower knows this only of a majority.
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

    /// WAITAOF: like WAIT, but counts disks. An acknowledged write is on the disks of a majority, which is reported as one local
    /// disk and the rest as replicas.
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

    /// The number of nodes known to have all committed entries on disk, minus one.
    private var followersReached: Int {
        let majority = raft.configuration.voters.count / 2
        if raft.role != .leader { return majority }
        return max(majority, raft.peers.filter { $0.matchIndex >= raft.commitIndex }.count)
    }

    /// Rejects the commands of Redis's own replication, which has no equivalent here.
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
