import Base
import Database

/// The placement rules of a sharded run.
extension RunOptions {
    var rules: [PlacementRule] { omittedFeatures.contains(RuleApplication.name) ? [] : drawnRules }

    /// The tags that rules use. Some are those of the applications, so pinned keys share their locks and moves.
    var pinTags: [String] { ["main", "other"] + shards.prefix(4).map { bareTag(in: $0) } }

    /// The owner if the slots are divided evenly among all shards of the run.
    func evenOwner(ofSlot slot: Int) -> ShardID { ShardID(slot * shardCount / 16_384) }

    /// A hash tag, without braces, that belongs to the shard until slots move. Each number gives another one.
    func bareTag(in shard: ShardID, number: Int = 0) -> String {
        var (tag, found): (Int, Int) = (-1, 0)
        while found <= number {
            tag += 1
            if evenOwner(ofSlot: World.slot(of: Array("\(tag)".utf8))) == shard { found += 1 }
        }
        return "\(tag)"
    }

    /// Prefixes of the workloads' keys. Some contain others. The many keys with braces match them only at cluster version 6.
    private static let prefixes: [String] = [
        "key:", "key:1", "list", "list:", "list:a", "string", "hash", "set", "zset", "stream", "account:", "account:1", "shared",
        "jobs", "done", "tasks", "taken", "token", "lease:", "lease:user", "same", "news", "local", "cached", "cached1", "event:",
        "counted:", "counted:1", "scan", "modes", "ballast:",
    ]

    /// The patterns that `RuleChangeApplication` may change while the other clients use their keys. A hash tag takes along keys of
    /// all types and databases, with their watches, caches, blocked clients and shard channels, and so is listed more often.
    var changingPatterns: [String] {
        let tags: [String] = [0, 0, 0, 0, 1].flatMap { number in shards.prefix(4).map { bareTag(in: $0, number: number) } }
        let prefixes: [String] = ["key:", "key:", "list", "hash", "s", "counted:", JobApplication.prefix]
        return tags + (prefixes + (evictionPolicies.isEmpty ? ["expiring:"] : [])).map { $0 + "*" }
    }

    /// Either pins some prefixes and names, or pins everything and spreads some.
    mutating func drawRules(_ random: inout RandomGenerator) {
        let (tags, pinsAll): ([String], Bool) = (pinTags, random.chance(1, in: 3))
        let names: [String] =
            ["", "counted:1", "list:0"] + shards.flatMap { shard in (0...1).map { bareTag(in: shard, number: $0) } }
        // `MemoryWorkload` uses this prefix too, and needs its keys in one shard.
        let prefixes: [String] = Self.prefixes + (evictionPolicies.isEmpty ? ["expiring:"] : [])
        drawnRules = [PlacementRule(JobApplication.prefix + "*", tag: random.choice(of: tags))]
        // `ProbeApplication` needs a key in each shard.
        let probes: [String] = ["probe*"] + shards.map { bareTag(in: $0, number: ProbeApplication.tagNumber) }
        if pinsAll {
            drawnRules += [PlacementRule("*", tag: random.choice(of: tags))] + probes.map { PlacementRule($0, tag: nil) }
        }
        let oneIn: UInt64 = random.choice(of: [2, 4, 12])
        for pattern in prefixes.map({ $0 + "*" }) + names where random.chance(1, in: oneIn) {
            let isSpread: Bool = random.chance(pinsAll ? 3 : 1, in: 4)
            drawnRules.append(PlacementRule(pattern, tag: isSpread ? nil : random.choice(of: tags)))
        }
    }
}

extension PlacementRule {
    init(_ pattern: String, tag: String?) { self.init(pattern: Array(pattern.utf8), tag: tag.map { Array($0.utf8) }) }

    /// Its arguments in KV.SHARD PLACE.
    var words: [String] {
        let texts: [String] = [pattern, tag].compactMap { $0.map { String(decoding: $0, as: UTF8.self) } }
        return [tag == nil ? "SPREAD" : "PIN"] + texts
    }
}
