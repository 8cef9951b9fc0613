import ArgumentParsing
import Client
import DistributedSnapshot

/// `kvctl snapshot remove ID`: deletes a snapshot from every node. Downloaded copies are not affected.
enum SnapshotRemove {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let cluster = try ClusterFile.chosen(values)
        let id = SnapshotID(values[Tool.snapshotID])
        var removed: [Int] = []
        var failures: [SnapshotInfo.Missing] = []
        var answering: Address?
        let removals = Fanout.attempt(cluster.nodes) { (node) throws(Failure) -> Bool in
            var server = SnapshotServer(node, of: cluster)
            if try server.status(id) == nil { return false }
            _ = try server.ask("REMOVE", "\(id)")
            return true
        }
        for (node, wasStored) in removals {
            do throws(Failure) {
                if try wasStored.get() { removed.append(node.id) }
                answering = node.client
            } catch { failures.append(.init(node: node.id, reason: error.message)) }
        }
        for member in answering.flatMap({ ClusterMember.known(to: $0) }) ?? []
        where !cluster.nodes.contains(where: { $0.id == member.id }) {
            failures.append(.init(node: member.id, reason: "it is unreachable"))
        }
        if removed.isEmpty && failures.isEmpty { throw Failure("no node has snapshot \(id); see 'kvctl snapshot list'") }
        let text: String = removed.map { "node \($0): removed snapshot \(id)\n" }.joined()
        Report(["id": id, "removed": removed, "failed": failures.map(\.fields)], text: text).print(values)
        for failure in failures where !values[Tool.json] {
            Console.error("node \(failure.node) may still have it: \(printable(failure.reason))\n")
        }
        return failures.isEmpty ? 0 : 1
    }
}
