import Base
import Database
import RESP

/// KV.SHARD LINKS: which nodes of another shard reach this node, and why others don't. It also works before the cluster is sharded,
/// so that `kvctl` can look for a new shard without changing anything.
struct ShardLinkCommand: LocalCommandFamily {
    private struct Report {
        var nodes: [NodeID] = []
        var leader: NodeID?
        /// As its leader reports; 0 if that is unknown.
        var memberCount: Int = 0
        var problems: [String] = []
    }

    /// A running node dials several times within this time.
    private static let waitingTime: Nanoseconds = .milliseconds(2_000)

    let call: LocalCall

    func run() {
        guard let number = parseInteger(arguments[2]), (0..<Int64(ShardID.countMax)).contains(number),
            Int(number) != node.ownShard.rawValue
        else { return replyError("ERR the argument is the number of another shard") }
        var report: Report = Report()
        addLinks(to: ShardID(Int(number)), &report)
        addRejections(of: ShardID(Int(number)), &report)
        let writer: ReplyWriter = connection.writer
        writer.map(4)
        writer.bulk("leader")
        writer.integer(Int64(report.leader?.rawValue ?? 0))
        writer.bulk("members")
        writer.integer(report.memberCount)
        writer.bulk("nodes")
        writer.array(report.nodes.count)
        for id in report.nodes.ordered() { writer.integer(Int64(id.rawValue)) }
        writer.bulk("problems")
        writer.array(report.problems.count)
        for problem in report.problems { writer.bulk(text: problem) }
    }

    private func notNew(_ id: NodeID) -> String { "node \(id) was not started with --new-shard and an empty data directory" }

    private func addLinks(to shard: ShardID, _ report: inout Report) {
        guard let shards = node.shardLinks?.shards, shard.rawValue < shards.count else { return }
        let (known, isNew): (ShardLinks.Shard, Bool) = (
            shards[shard.rawValue], shard.rawValue >= context.topology.slots.shardCount
        )
        report.problems = (known.problem.map { [$0] } ?? []) + known.failures
        for remote in known.nodes {
            guard let status = remote.status else { continue }
            if isNew && status.role.identity != 0 && status.role.status != .candidate {
                report.problems.append(notNew(remote.id))
                continue
            }
            report.nodes.append(remote.id)
            if remote !== known.leader { continue }
            report.leader = remote.id
            report.memberCount = status.members?.members.count ?? 0
        }
    }

    /// An unsharded cluster refuses the new nodes, and knows them from their hellos.
    private func addRejections(of shard: ShardID, _ report: inout Report) {
        for entry in context.peerRejections.recent(at: context.now.instant) {
            guard let hello = entry.hello else {
                report.problems.append("a connection from \(entry.host) failed: \(entry.reason)")
                continue
            }
            if report.nodes.contains(hello.sender) { continue }
            if context.topology.hasLinks || hello.sender.shard != shard || hello.mismatch(with: context.options) != nil {
                report.problems.append("node \(hello.sender) at \(entry.host) was refused: \(entry.reason)")
            } else if hello.shard?.flags.contains(.candidate) == false {
                report.problems.append(notNew(hello.sender))
            } else if context.now.instant - entry.time < ShardLinkCommand.waitingTime {
                report.nodes.append(hello.sender)
                if hello.shard?.flags.contains(.leads) != true { continue }
                report.leader = hello.sender
                report.memberCount = Int(hello.shard?.memberCount ?? 0)
            }
        }
    }
}
