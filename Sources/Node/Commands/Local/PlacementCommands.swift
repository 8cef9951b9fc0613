import Base
import Database
import RESP

/// KV.SHARD PLACE and RULES: change and list the placement rules (docs/guides/scaling.md#placement-rules).
struct PlacementCommands: LocalCommandFamily {
    let call: LocalCall
    let own: OwnShard

    func run(_ command: LocalCommand) {
        switch command {
        case .shardPlace: place()
        case .shardRules: list()
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func place() {
        var (rules, removed, index): ([PlacementRule], [[UInt8]], Int) = ([], [], 2)
        while index < arguments.count {
            let (action, isPin): (ByteView, Bool) = (arguments[index], arguments[index].equalsIgnoringCase("pin"))
            guard index + (isPin ? 2 : 1) < arguments.count,
                isPin || action.equalsIgnoringCase("spread") || action.equalsIgnoringCase("remove")
            else { return replyError("ERR syntax error") }
            let rule: PlacementRule = PlacementRule(
                pattern: arguments[index + 1].array, tag: isPin ? arguments[index + 2].array : nil)
            if let problem = rule.problem { return replyError("ERR \(problem)") }
            rules.removeAll { $0.pattern == rule.pattern }
            if action.equalsIgnoringCase("remove") { removed.append(rule.pattern) } else { rules.append(rule) }
            if max(rules.count, removed.count) > PlacementRules.countMax {
                return replyError("ERR a cluster has at most \(PlacementRules.countMax) placement rules")
            }
            index += isPin ? 3 : 2
        }
        if let error = node.replica.isRefusingCommands ? node.replica.refusal : obstacleInOtherShards { return replyError(error) }
        let shardCount: Int = machine.shard?.record.slots.shardCount ?? 1
        if let reason = onceRefusal(of: machine.sharding.rules.setting(rules, removing: removed, movesKeys: true)) {
            return replyError("ERR \(reason)")
        }
        let request: ShardRequest = .place(PlacementRules(rules), removing: removed, movingAmong: shardCount)
        own.write(.internalCommand, words: request.words, for: connection)
    }

    private func onceRefusal(of proposed: PlacementRules) -> String? {
        let shards: [OnceLoad.Shard] = (machine.shard?.record.slots.shards ?? []).compactMap { shard in
            shard == node.ownShard
                ? OnceLoad.Shard(shard, load: OnceLoad(machine, at: context.now.wall))
                : node.shardLinks?.shards[shard.rawValue].leader?.status?.onceShard(shard)
        }
        return OnceLoad.refusal(ofRules: proposed, among: shards, machine)
    }

    /// Every shard must vote.
    private var obstacleInOtherShards: String? {
        let others: [ShardID] = machine.shard?.record.slots.shards.filter { $0 != node.ownShard } ?? []
        return others.first { node.shardLinks?.shards[$0.rawValue].leader == nil }.map(ErrorText.rulesNeedLeader(of:))
    }

    /// The state that this node has applied, which may lag.
    private func list() {
        let (rules, change): ([PlacementRule], RuleChange) = (machine.sharding.rules.all, machine.sharding.ruleChange.state)
        let writer: ReplyWriter = connection.writer
        writer.map(6)
        writer.bulk(text: "rules")
        writer.array(rules.count)
        for rule in rules {
            writer.array(2)
            rule.pattern.withView { writer.bulk($0) }
            if let tag = rule.tag { tag.withView { writer.bulk($0) } } else { writer.null() }
        }
        writer.bulk(text: "change-id")
        writer.integer(Int(change.id))
        for text in ["change-phase", "\(change.phase)", "change-failure", change.failure] { writer.bulk(text: text) }
        for text in ["change-cursor", "\(machine.sharding.ruleChange.cursor)"] { writer.bulk(text: text) }
        writer.bulk(text: "hash-tag-patterns")
        writer.array(rules.count { !$0.matchesWholeKey })
        for rule in rules where !rule.matchesWholeKey { rule.pattern.withView { writer.bulk($0) } }
    }
}
