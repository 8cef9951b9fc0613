import Base
import ReferenceModel

/// Checks the invalidations on one connection: a cached key gets one when it changes, and no other key does.
struct ClientCache {
    static let channel: String = "__redis__:invalidate"

    /// The keys that the client caches, each with the last entry that its value may reflect.
    private var cached: [String: UInt64] = [:]
    /// The keys that the node may track for it: how many invalidations may come, and the first entry that may cause one.
    private var tracked: [String: (count: Int, since: UInt64)] = [:]
    /// For BCAST: the entries that the node had applied before and after CLIENT TRACKING.
    private var broadcastsSince: (earliest: UInt64, latest: UInt64) = (0, 0)
    /// The entry that the node had applied before the connection's first CLIENT TRACKING.
    private(set) var firstIndex: UInt64?
    private(set) var restartedAt: Instant?

    /// Call after a reply that has changed the tracking options, or the way in which invalidations arrive.
    mutating func restart(sentAfter earliest: UInt64, answeredBy latest: UInt64, at time: Instant) {
        (firstIndex, restartedAt) = (min(firstIndex ?? earliest, earliest), time)
        (cached, broadcastsSince) = ([:], (firstIndex ?? earliest, latest))
    }

    /// - Parameter entries: the read has seen the entries before this range, and none after it.
    mutating func noteRead(of key: String, at entries: ClosedRange<UInt64>, isCertain: Bool, isNested: Bool) {
        if isCertain { cached[key] = min(cached[key] ?? .max, entries.upperBound) }
        // A transaction or script gets its reply before the invalidations of its own writes, which may alternate with reads.
        let earlier: (count: Int, since: UInt64) = tracked[key] ?? (0, entries.lowerBound)
        tracked[key] = (isNested ? earlier.count + 1 : max(earlier.count, 1), earlier.since)
    }

    /// A key that has changed by entry `index` and has not been invalidated.
    func staleKey(at index: UInt64, _ tracking: Tracking, of client: ClientID?, _ log: PushLog) -> String? {
        var copies: [String: UInt64] = cached
        for key in log.writes.keys where tracking.prefixes.contains(where: key.hasPrefix) {
            copies[key] = cached[key] ?? broadcastsSince.latest
        }
        let ignored: ClientID? = tracking.flags.contains("NOLOOP") ? client : nil
        return copies.filter { key, since in
            if since >= index { return false }
            if since < log.lastFlush && log.lastFlush <= index { return true }
            return log.writes[key, default: []].reversed().lazy.prefix { $0.index > since }.contains {
                $0.index <= index && (ignored == nil || $0.writer != ignored)
            }
        }.keys.min()
    }

    /// Takes the invalidation of the whole cache.
    mutating func takeFlush(applied: UInt64) { (cached, broadcastsSince.latest) = ([:], applied) }

    /// Takes the invalidation of a key. Returns false if there is no reason for it.
    mutating func take(_ key: String, _ tracking: Tracking, in conversation: Conversation) -> Bool {
        let broadcasts: Bool = tracking.flags.contains("BCAST")
        cached[key] = broadcasts ? conversation.conditions.lastStarted : nil
        var since: UInt64 = broadcastsSince.earliest
        if broadcasts {
            if !tracking.prefixes.contains(where: key.hasPrefix) { return false }
        } else if let entry = tracked[key] {
            (since, tracked[key]) = (entry.since, entry.count > 1 ? (entry.count - 1, entry.since) : nil)
        } else if !conversation.pending.contains(where: { $0.contains(key) }) {
            // Only a blocked or silent read tracks a key before its reply.
            return false
        }
        let ignored: ClientID? = tracking.flags.contains("NOLOOP") ? conversation.link.clientID : nil
        let hasChanged: Bool = conversation.timeline.pushLog.writes[key, default: []].reversed().lazy.prefix { $0.index >= since }
            .contains {
                ignored == nil || $0.writer != ignored
            }
        let conditions: NodeConditions = conversation.conditions
        return hasChanged || conditions.world.tolerates(.evictedTrackedKey, if: !broadcasts && conditions.mayEvictTrackedKeys)
    }
}
