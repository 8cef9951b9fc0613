import ArgumentParsing
import Base
import Client
import Database
import Glibc

/// Adds and removes the last shard of a cluster. Both can be repeated after an interruption.
struct ShardResize {
    let service: ShardService
    let values: Values

    /// Checks that the shard is the next one and, if it is the second, the applications. Returns false if it has been added.
    func check(_ shard: ShardID) throws(Failure) -> Bool {
        let first: ShardProgress = try service.progress(of: .first)
        if shard.rawValue > first.shardCount { throw .usage("the next shard has the number \(first.shardCount), not \(shard)") }
        if shard.rawValue < first.shardCount { return false }
        if first.shardCount == 1 { try ShardCheck.require(service, values) }
        // ENABLE is permanent, so don't begin what a missing node would keep from finishing.
        if !first.isSharded { try waitForMembers(isSharded: false) }
        return true
    }

    /// Waits until the new shard's nodes reach shard 0, without changing anything.
    ///
    /// - Parameter newNode: one of them, to ask for its side if they don't.
    func reach(_ shard: ShardID, asking newNode: Address?) throws(Failure) {
        let (began, isForced): (Instant, Bool) = (monotonicNow(), values[ShardOptions.force])
        var isExplained: Bool = false
        while true {
            let report: ShardLinkReport = try ShardLinkReport.ask(.first, about: shard, service)
            if report.isComplete || report.hasLeader && isForced { return }
            let (text, elapsed): (String, Nanoseconds) = (report.text(of: shard, seenFrom: .first), monotonicNow() - began)
            if elapsed >= service.patience {
                let view: String? = newNode.map {
                    "\n  " + ShardLinkReport.view(ofNewNode: $0, clusterID: service.cluster.clusterID)
                }
                throw Failure("\(text)\(view ?? "")\nNothing was changed. \(advice(for: report, hasAsked: view != nil))")
            }
            if elapsed > .milliseconds(5000) && !isExplained {
                isExplained = true
                Console.error("waiting up to \(values[Tool.wait]) s (--wait), because \(text)\n")
            }
            poll(nil, 0, 100)
        }
    }

    private func advice(for report: ShardLinkReport, hasAsked: Bool) -> String {
        if report.hasLeader { return "Start the missing nodes, or add the shard without them with --force" }
        return "Start the new nodes with --new-shard, and with shard 0's nodes in --peers"
            + (hasAsked ? "" : ". If they are running, pass the client address of one as --new-node to see its errors")
    }

    /// Makes the cluster sharded, unless it has several shards.
    private func enable() throws(Failure) {
        let first: ShardProgress = try service.progress(of: .first)
        if first.shardCount > 1 { return }
        try service.ask(.first, ["KV.SHARD", "ENABLE"])
        if !first.isSharded && !values[Tool.json] { Console.output("the cluster is sharded now; this is permanent\n") }
        try waitForMembers(isSharded: true)
    }

    /// A node that has not applied ENABLE would answer SCAN and FLUSHALL for shard 0 alone.
    private func waitForMembers(isSharded: Bool) throws(Failure) {
        var problem: String = ""
        _ = try service.wait(orFail: "every node must take part when the second shard is added, but \(problem)") {
            () throws(Failure) -> Bool? in
            for member in try service.listings()[0].members {
                problem = "node \(member.id) has not applied KV.SHARD ENABLE"
                do throws(Failure) {
                    if try service.progress(ofNode: member.id).isSharded || !isSharded { continue }
                } catch {
                    problem = "node \(member.id) does not: \(error.message)"
                    service.rediscover()
                }
                return nil
            }
            return true
        }
    }

    /// Names the first shard whose leader lacks links to an added one.
    private func missingLinks(to shard: ShardID) -> String {
        for other in (0..<shard.rawValue).map({ ShardID($0) }) {
            guard let report = try? ShardLinkReport.ask(other, about: shard, service), !report.isComplete else { continue }
            return "\n" + report.text(of: shard, seenFrom: other)
        }
        return ""
    }

    /// Adds a shard whose nodes are running, and waits until it accepts slots.
    func add(_ shard: ShardID) throws(Failure) {
        try enable()
        try service.ask(.first, ["KV.SHARD", "ADD", "\(shard)"])
        service.rediscover()
        _ = try service.wait(
            orFail:
                "shard \(shard) was added, but not all other shards have confirmed it; see 'kvctl status'\(missingLinks(to: shard))"
        ) {
            () throws(Failure) -> Bool? in
            let progress: ShardProgress = try service.progress(of: shard)
            if progress.isLeaving { throw Failure("shard \(shard) is being removed; finish that first") }
            return progress.acceptsSlots ? true : nil
        }
    }

    /// Empties and removes the last shard. Returns the JSON fields of the result.
    ///
    /// - Parameter willLeave: called when the shard is empty.
    func remove(_ shard: ShardID, willLeave: () throws(Failure) -> Void = {}) throws(Failure) -> Fields {
        let count: Int = try service.progress(of: .first).shardCount
        if shard.rawValue > count { throw .usage("there is no shard \(shard): the last one is \(count - 1)") }
        if shard.rawValue < count - 1 { throw .usage("only the last shard can be removed, which is shard \(count - 1)") }
        let lost: LostShard = LostShard(shard, count: count, service)
        if shard.rawValue < count, try lost.isRemovable() {
            let isDryRun: Bool = values[ShardOptions.dryRun]
            let fields: Fields = try lost.drop(isDryRun: isDryRun, isShown: !values[Tool.json], willLeave: willLeave)
            if !isDryRun {
                try waitForRemoval(of: shard, orFail: "not all other shards have applied the removal; run the command again")
            }
            return ["shard": shard] + fields
        }
        let runner: MoveRunner = MoveRunner(service, values)
        // A shard that is leaving may stop responding at any moment.
        let isMember: Bool = shard.rawValue < count ? try !service.progress(of: shard).isLeaving : false
        let all: [ShardProgress] = isMember ? try runner.settled() : []
        let needsMoves: Bool = all.count == shard.rawValue + 1 && !all[shard.rawValue].slots.isEmpty
        let sizes: SlotSizes = try SlotSizes(of: needsMoves ? all : [], service, isShown: runner.isShown)
        let moves: [PlannedMove] =
            needsMoves ? RebalancePlanner(slots: all.map(\.slots), bytes: sizes.bytes).emptyLastShard() : []
        let fields: Fields = ["shard": shard] + (try runner.run(moves, sizes: sizes))
        if values[ShardOptions.dryRun] { return fields }
        try willLeave()
        if isMember { try service.ask(shard, ["KV.SHARD", "REMOVE"]) }
        try waitForRemoval(
            of: shard,
            orFail: "shard \(shard) is empty, but still finishes transactions or waits for clients to confirm popped elements; "
                + "keep its nodes running, and run the command again")
        return fields
    }

    private func waitForRemoval(of shard: ShardID, orFail message: String) throws(Failure) {
        _ = try service.wait(orFail: message) { () throws(Failure) -> Bool? in
            for other in 0..<shard.rawValue where try service.progress(of: ShardID(other)).shardCount > shard.rawValue {
                return nil
            }
            return true
        }
    }
}
