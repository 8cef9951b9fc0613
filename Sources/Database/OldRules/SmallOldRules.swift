import Base

// The folder `OldRules` has what only runs while old log entries are replayed, old files are read, or a cluster is still at the
// floor. A rule that differs in a single condition stays in its command, beside a check of the feature's version.

extension Execution {
    /// `removePendingDeliveries` before `deliveriesFollowDatabases`: unconfirmed deliveries are dropped, and so count as lost.
    func dropPendingDeliveries(from database: Int) {
        for (sequence, client) in indexes.pendingDeliveries.newestFirst() {
            guard let record = systemValue(.pendingDelivery, sequenceKey(sequence)) else { continue }
            var reader = ByteReader(record)
            guard ClientReference(&reader) != nil, reader.integer(UInt64.self) != nil,
                reader.integer(UInt8.self) == UInt8(database)
            else { continue }
            indexes.pendingDeliveries.remove(sequence, of: client)
            removeSystemKey(.pendingDelivery, sequenceKey(sequence))
        }
    }
}

extension PlacementRules {
    /// `command(joining:at:)` before `movingRuleChanges`, when a rule applied to the whole key.
    func command(joiningWholeKeys keys: [ByteView], to pinned: [UInt8]?) -> String {
        var patterns: [[UInt8]] = []
        for key in keys where patterns.count < 8 && tag(of: key).array != pinned {
            var pattern: [UInt8] = PlacementRule.widened(PlacementRule.pattern(for: key))
            // A longer rule would win over the usual prefix.
            let rule: PlacementRule? = all.last { $0.isPrefix ? key.array.starts(with: $0.name) : key.array == $0.name }
            if let rule, rule.name.count >= pattern.count { pattern = rule.pattern }
            if !patterns.contains(pattern) { patterns.append(pattern) }
        }
        return PlacementRule.command(pinning: patterns, to: pinned ?? PlacementRule.tag(for: patterns))
    }
}

extension ScriptLimits {
    /// Called when cluster version 3 begins. Scripts can now be killed, and one that hits the limit leaves partial writes, so the
    /// limit becomes a last resort.
    mutating func raiseDefaultLimit() {
        if instructions >= ScriptLimits().instructions { instructions = max(instructions, 2_000_000_000) }
    }
}
