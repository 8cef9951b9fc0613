import Client
import Database
import RESP

extension PlacementRules {
    /// The rules in a reply to KV.SHARD RULES; nil if it is malformed or an error.
    package init?(reply: Reply) {
        guard let list = reply.value(named: "rules")?.elements else { return nil }
        let onHashTags: [Reply] = reply.value(named: "hash-tag-patterns")?.elements ?? []
        var rules: [PlacementRule] = []
        for element in list {
            guard let pair = element.elements, pair.count == 2, case .bulk(let pattern) = pair[0] else { return nil }
            var tag: [UInt8]?
            if case .bulk(let bytes) = pair[1] { tag = bytes }
            rules.append(PlacementRule(pattern: pattern, tag: tag, matchesWholeKey: !onHashTags.contains(pair[0])))
        }
        self.init(rules)
    }
}
