import ArgumentParsing
import Base
import Client
import Database
import RESP

/// `kvctl machine drain` and `undrain`.
enum MachineDrain {
    private typealias Node = MachineSurvey.Node
    private typealias Request = (node: Node, words: [String])

    static func drain(_ values: Values) throws(Failure) -> Int32 {
        var watch: MachineWatch = try MachineWatch(values[MachineCommands.name], values)
        try watch.requireQuorumWithout(countsDrained: false, advice: "See 'kvctl machine list'")
        let led: Int = watch.nodes.count(where: \.isLeader)
        let advice: String = "Its nodes stay drained until they restart, or you run 'kvctl machine undrain \(watch.name)'"
        try watch.wait(seconds: values[Tool.wait], advice: advice) { (watch) throws(Failure) in
            let requests: [Request] = watch.nodes.filter { $0.isDrained == false }.map { ($0, ["KV.TRANSFER-LEADER", "DRAIN"]) }
            let failure: String? = try send(requests)?.message
            let shards: [ShardID] = watch.survey.shardsNotLed(outside: watch.nodes)
            // Another machine may have failed, or been drained, since the first check.
            if let problem = watch.survey.quorumProblem(without: watch.nodes, countsDrained: false) {
                return "without it, \(problem)"
            }
            if !shards.isEmpty { return "\(shardList(shards)) still to hand over" + (failure.map { "; \($0)" } ?? "") }
            return watch.unready { node in
                // A node that runs without answering kvctl might become the leader.
                let isSettled: Bool = node.client == nil ? !node.isRunning : node.isDrained == true
                return isSettled ? nil : "is not drained yet" + ((failure ?? node.problem).map { " (\($0))" } ?? "")
            }
        }
        let down: [Int] = watch.nodes.filter { !$0.isRunning }.map(\.id)
        var text: String = "machine \(watch.name) leads no shard now (it led \(led)), and every shard has a quorum without it\n"
        if !down.isEmpty { text += "These nodes are down, and are not drained when they start: \(abridged(down))\n" }
        let drained: [Int] = watch.nodes.filter { $0.isDrained == true }.map(\.id)
        Report(["machine": watch.name, "led": led, "drained": drained, "down": down], text: text).print(
            values)
        return 0
    }

    static func undrain(_ values: Values) throws(Failure) -> Int32 {
        var watch: MachineWatch = try MachineWatch.afterRestart(values[MachineCommands.name], values, seconds: values[Tool.wait])
        try watch.wait(seconds: values[Tool.wait], advice: "See 'kvctl status'") { (watch) throws(Failure) in
            let requests: [Request] = watch.nodes.filter { $0.isDrained == true }.map { ($0, ["KV.TRANSFER-LEADER", "UNDRAIN"]) }
            let failure: String? = try send(requests)?.message
            return watch.unready {
                $0.isDrained == true
                    ? "is still drained" + (failure.map { " (\($0))" } ?? "") : watch.survey.serviceProblem(of: $0)
            }
        }
        let text: String = "machine \(watch.name) is in service: \(counted(watch.nodes.count, "node")) connected and caught up\n"
        Report(["machine": watch.name, "nodes": watch.nodes.map(\.id)], text: text).print(values)
        return 0
    }

    /// Returns the first failure. The next survey shows which requests to repeat.
    ///
    /// - Throws: if the user lacks a permission, which repeating can't fix.
    private static func send(_ requests: [Request]) throws(Failure) -> Failure? {
        let results: [Failure?] = Fanout.map(requests) { request in
            guard let address = request.node.client else { return nil }
            do throws(Failure) {
                let reply: Reply = try Connection(to: address).ask(request.words, deadline: monotonicNow() + .milliseconds(2000))
                return reply.isError ? Failure("\(address)", reply: reply) : nil
            } catch { return error }
        }
        if let denial = results.compactMap({ $0 }).first(where: { $0.code == .noPermission }) { throw denial }
        return results.compactMap { $0 }.first
    }
}
