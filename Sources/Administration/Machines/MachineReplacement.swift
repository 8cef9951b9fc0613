import ArgumentParsing
import Client

/// `kvctl machine replace`: checks that empty nodes may take over a machine's ids, and waits until they have resynced.
///
/// No membership changes. A node that starts empty does not vote until a quorum of the others has readmitted it
/// (docs/internals/standing.md), and the others learn its address from `--peer-announce`.
enum MachineReplacement {
    private typealias Node = MachineSurvey.Node

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let host: String = values[MachineCommands.host].text
        var watch: MachineWatch = try MachineWatch(values[MachineCommands.name], values)
        try requireFree(host, watch)
        try watch.requireQuorumWithout(
            countsDrained: true,
            advice: "Empty nodes can resync only from a quorum: start the other nodes, or see 'kvctl shard replace'")
        let old: [Int] = watch.nodes.filter { $0.isRunning && !$0.hosts.contains(host) }.map(\.id)
        if !old.isEmpty {
            throw Failure(
                "these nodes of machine \(watch.name) still run on another host than \(host): \(abridged(old)). Two nodes must never "
                    + "have the same id. Drain the machine, stop and disable its nodes, and run this command again")
        }
        if !watch.nodes.allSatisfy(\.isRunning) {
            Console.error(
                "Every shard has a quorum without machine \(watch.name). Start its nodes on \(host) now, with empty data directories.\n"
            )
        }
        let advice: String = "Check the logs of the nodes on \(host), and run this command again to keep waiting"
        try watch.wait(seconds: values[MachineCommands.replacementWait], advice: advice) { watch in
            watch.unready {
                $0.isRunning && $0.hosts.contains(host) ? watch.survey.serviceProblem(of: $0) : "has not connected from \(host)"
            }
        }
        let text: String =
            "machine \(watch.name) runs on \(host): \(counted(watch.nodes.count, "node")) connected and caught up\n"
        Report(["machine": watch.name, "host": host, "nodes": watch.nodes.map(\.id)], text: text).print(values)
        return 0
    }

    /// Two nodes of a shard on one host would fail together.
    private static func requireFree(_ host: String, _ watch: MachineWatch) throws(Failure) {
        let moving: [Node] = watch.nodes.filter { !$0.hosts.contains(host) }
        for other in watch.survey.nodes where other.hosts.contains(host) {
            guard moving.contains(where: { $0.shard == other.shard }) else { continue }
            throw Failure(
                "\(host) already has node \(other.id) of shard \(other.shard), on machine \(other.machine); choose another host")
        }
    }
}
