import ArgumentParsing
import Client
import Database
import RESP

/// `kvctl shard …`: grows, shrinks and rebalances a local or remote cluster (docs/guides/scaling.md).
enum ShardCommands {
    static func check(_ values: Values) throws(Failure) -> Int32 {
        let service: ShardService = try ShardService(values)
        var check: ShardCheck = try ShardCheck(service, values)
        var applied: [PlacementRule] = []
        if values[ShardOptions.apply] && !check.advice.proposal.isEmpty {
            applied = check.advice.proposal
            if !values[Tool.json] { Console.output(check.text + "\n") }
            let change: RuleUpdate = RuleUpdate(service: service, stop: StopSignals(), isShown: !values[Tool.json])
            if try service.hasDividedSlots() { check.noteRefusedScripts() }
            check.assess(under: try change.apply(applied.map(RuleEdit.set)))
            if !values[Tool.json] { Console.output("applied \(counted(applied.count, "rule"))\n") }
        }
        let fields: Fields = check.fields + ["applied": applied.map(\.fields)] + (try warnOfSharedHosts(service))
        Report(fields, text: applied.isEmpty ? check.text : check.findingsText).print(values)
        return check.findings.contains(where: \.fails) ? 1 : 0
    }

    static func add(_ values: Values) throws(Failure) -> Int32 {
        let (service, shard): (ShardService, ShardID) = (try ShardService(values), ShardID(values[ShardOptions.number]))
        let resize: ShardResize = ShardResize(service: service, values: values)
        let isNew: Bool = try resize.check(shard)
        if isNew { try resize.reach(shard, asking: values[ifGiven: ShardOptions.newNode]) }
        if values[ShardOptions.dryAdd] {
            let text: String = "shard \(shard) \(isNew ? "can be added" : "is in the cluster"); nothing was changed\n"
            Report(["shard": shard, "dryRun": true], text: text).print(values)
            return 0
        }
        try resize.add(shard)
        let text: String = "shard \(shard) is in the cluster; give it slots with 'kvctl shard rebalance'\n"
        Report(["shard": shard] + (try warnOfSharedHosts(service)), text: text).print(values)
        return 0
    }

    static func remove(_ values: Values) throws(Failure) -> Int32 {
        let (service, shard): (ShardService, ShardID) = (try ShardService(values), ShardID(values[ShardOptions.number]))
        if service.isLocal && service.cluster.shards.last == shard { return try ClusterShardResize.remove(values) }
        let fields: Fields = try ShardResize(service: service, values: values).remove(shard)
        let text: String = "shard \(shard) is no longer in the cluster; stop its nodes and delete their data directories\n"
        Report(fields, text: values[ShardOptions.dryRun] ? "" : text).print(values)
        return 0
    }

    static func move(_ values: Values) throws(Failure) -> Int32 {
        let runner: MoveRunner = MoveRunner(try ShardService(values), values)
        let (slots, target): (SlotSet, ShardID) = (values[ShardOptions.slots].slots, ShardID(values[ShardOptions.target]))
        try runner.service.skipLeaderlessShards(moving: slots, to: target)
        let all: [ShardProgress] = try runner.settled()
        if target.rawValue >= all.count { throw .usage("there is no shard \(target): the last one is \(all.count - 1)") }
        let sources: [ShardProgress] = all.filter { $0.shard != target && !$0.slots.intersection(slots).isEmpty }
        let moves: [PlannedMove] = sources.map {
            PlannedMove(source: $0.shard, target: target, slots: $0.slots.intersection(slots))
        }
        let sizes: SlotSizes = try SlotSizes(of: sources, runner.service, isShown: runner.isShown)
        let warnings: Fields = ShardCheck.warn(before: moves, runner.service, isShown: runner.isShown)
        let fields: Fields = try runner.run(moves, sizes: sizes) + warnings
        Report(fields, text: moves.isEmpty ? "shard \(target) has these slots already\n" : "").print(values)
        return 0
    }

    static func rebalance(_ values: Values) throws(Failure) -> Int32 {
        let runner: MoveRunner = MoveRunner(try ShardService(values), values)
        let all: [ShardProgress]
        do throws(Failure) { all = try runner.settled() } catch {
            if error.cause != .noLeader { throw error }
            throw Failure(
                "\(error.message)\nRebalancing needs all shards. 'kvctl shard move' moves slots between the healthy ones, and "
                    + "'kvctl shard replace' rebuilds a lost one")
        }
        if let leaving = all.first(where: \.isLeaving) {
            throw Failure("shard \(leaving.shard) is being removed; finish that with 'kvctl shard remove \(leaving.shard)'")
        }
        let sizes: SlotSizes = try SlotSizes(of: all.count > 1 ? all : [], runner.service, isShown: runner.isShown)
        let moves: [PlannedMove] = RebalancePlanner(slots: all.map(\.slots), bytes: sizes.bytes).rebalance()
        let warnings: Fields = ShardCheck.warn(before: moves, runner.service, isShown: runner.isShown)
        let fields: Fields = try runner.run(moves, sizes: sizes) + warnings
        // The nodes spread the leaders themselves. The field stays for the scripts that read it.
        Report(fields, text: moves.isEmpty ? "no slots need to move\n" : "").print(values)
        return 0
    }

    static func abort(_ values: Values) throws(Failure) -> Int32 {
        let service: ShardService = try ShardService(values)
        let count: Int = try ShardListing.all(at: try Servers.connect(values).address).count
        let chosen: Int? = values[ifGiven: ShardOptions.abortedShard]
        if let chosen, chosen >= count { throw .usage("there is no shard \(chosen): the last one is \(count - 1)") }
        var aborted: [ShardProgress.Move] = []
        for shard in (chosen.map { [$0] } ?? Array(0..<count)).map({ ShardID($0) }) {
            let progress: ShardProgress = try service.progress(of: shard)
            if progress.isIdle || chosen == nil && progress.move.source != shard.rawValue { continue }
            do throws(Failure) { try service.ask(shard, ["KV.SHARD", "ABORT"]) } catch {
                // The move has passed the point at which it can be aborted.
                if error.code == .generic { continue }
                throw error
            }
            aborted.append(progress.move)
            if !values[Tool.json] { Console.output("aborted the move of \(progress.move.title)\n") }
        }
        var abortsRules: Bool = false
        if chosen ?? 0 == 0, try !service.rules().isIdle {
            abortsRules = try service.send(.first, ["KV.SHARD", "ABORT"])?.isError == false
        }
        let list: [Fields] = aborted.map { ["source": $0.source, "target": $0.target] }
        let text: String =
            abortsRules
            ? "aborted the change of the rules\n" : aborted.isEmpty ? "there is no move that can still be aborted\n" : ""
        Report(["aborted": list, "abortedRuleChange": abortsRules], text: text).print(values)
        return 0
    }

    /// Prints the warnings, and returns their JSON field.
    @discardableResult static func warn(_ warnings: [String], shownAs shown: (String) -> String = { $0 }) -> Fields {
        for warning in warnings { Console.error(Colour.yellow.paint("warning: \(shown(warning))") + "\n") }
        return ["warnings": warnings]
    }

    private static func warnOfSharedHosts(_ service: ShardService) throws(Failure) -> Fields {
        warn(service.isLocal ? [] : ShardPlacement(try service.listings()).warnings, shownAs: printable)
    }

}
