import Base
import Consensus
import Database
import RESP

/// Describes this node in the terms of Redis replication.
///
/// Every node accepts every command, so every node reports `master` in ROLE, INFO and HELLO, and has `replica-read-only no`.
/// Client libraries would refuse to write to a server that calls itself a replica. The other nodes are listed as its replicas, at
/// addresses that the client can reach; reads sent to them are still linearizable. The Raft leader is reported separately
/// (`raft_role` and `raft_leader` in the INFO section `coracle`, and KV.STATUS). On the cluster port, the roles are those of CLUSTER NODES.
struct ReplicationCommands: LocalCommandFamily {
    let call: LocalCall
    let waits: ReplicaWaits
    let mayBlock: Bool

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
        if connection.listener == .sentinel {
            writer.array(2)
            writer.bulk("sentinel")
            writer.array(machine.sentinelNames.count)
            for name in machine.sentinelNames { writer.bulk(text: name) }
            return
        }
        if let master = node.master(for: connection) {
            writer.array(5)
            writer.bulk("slave")
            writer.bulk(text: master.host)
            writer.integer(Int64(master.port))
            writer.bulk("connected")
            return writer.integer(Int64(raft.commitIndex.rawValue))
        }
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

    /// WAIT: every acknowledged write is already on a quorum, so only a client that asks for more replicas waits.
    private func wait() {
        guard let wanted = parseInteger(arguments[1]) else {
            return replyError("ERR value is not an integer or out of range")
        }
        guard let timeout = parseInteger(arguments[2]) else {
            return replyError("ERR timeout is not an integer or out of range")
        }
        if timeout < 0 { return replyError("ERR timeout is negative") }
        wait(for: wanted, milliseconds: timeout, reportsLocalDisk: false)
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
        wait(for: wanted, milliseconds: timeout, reportsLocalDisk: true)
    }

    private func wait(for replicas: Int64, milliseconds: Int64, reportsLocalDisk: Bool) {
        // Cap the timeout at a century, so that the deadline can't overflow.
        let timeout: Nanoseconds = .milliseconds(UInt64(min(milliseconds, 100 * 365 * 86_400_000)))
        waits.wait(connection, replicas: Int(replicas), timeout: mayBlock ? timeout : nil, reportsLocalDisk: reportsLocalDisk)
    }

    /// Rejects the commands of Redis's own replication, which has no equivalent here.
    private func refuseReplication(_ local: LocalCommand) {
        let advice =
            switch local {
            case .failover: "KV.TRANSFER-LEADER (or 'kvctl transfer-leader') transfers leadership"
            case .sync, .psync, .replconf:
                "'kvctl export --follow' keeps a Redis up to date, and 'redis-cli --rdb' (7.0 or newer) downloads an RDB file"
            default:
                "to migrate from Redis, use 'kvctl import --follow' (docs/guides/migrating.md); to add a node, 'kvctl member'"
            }
        replyError("ERR \(local.rawValue.uppercased()) is not supported: nodes replicate by Raft; \(advice)")
    }
}
