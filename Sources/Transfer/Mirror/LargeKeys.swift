import Base

/// Decides when and how a mirror updates the large keys that it has copied before, so that busy ones can't occupy the source.
///
/// A list or stream gets steps of its `QueueEnds`, and any other value is copied whole. Whatever reads much more than has changed
/// waits for a `TimeShare`, the least recently served key first.
package struct LargeKeys {
    package struct Key: Hashable {
        package let database: Int
        package let name: [UInt8]

        package init(_ name: [UInt8], in database: Int) { (self.name, self.database) = (name, database) }
    }

    /// The result of a step of `QueueEnds`.
    package struct Step {
        let outcome: QueuePatch.Outcome
        let valueBytes: Int
        let readBytes: Int
        let sentBytes: Int

        /// As with many pending entries, or a search for the ends of a list.
        var isCostly: Bool { readBytes > 2 * LargeKeys.bytesMin + 8 * sentBytes }
    }

    package enum Job {
        /// A step that reads about as much as has changed.
        case patch
        /// A step that also compares a page. It follows a costly patch too, so that those wait for the share.
        case check
        case copy
    }

    /// What the target may lack.
    package struct Backlog {
        package var keys: Int = 0
        package var oldest: (key: Key, changedAt: Instant)?
        /// The oldest change of a list or stream that has not been patched or copied.
        package var oldestAtEnds: Instant = .never
    }

    /// Limits work to a twentieth of the time.
    private struct TimeShare {
        private static let divisor: UInt64 = 20
        /// Unused time counts for this long, which bridges the pauses between rounds.
        private static let credit: Nanoseconds = .milliseconds(100)

        private var paidUntil: Instant = Instant(nanoseconds: 0)

        func allows(at now: Instant) -> Bool { paidUntil <= now + TimeShare.credit }

        mutating func charge(_ time: Nanoseconds, from start: Instant) {
            paidUntil = max(paidUntil, start) + Nanoseconds(time.rawValue * TimeShare.divisor)
        }
    }

    private final class Entry {
        var bytes: Int
        /// Nil unless it is a list or stream.
        let ends: (any QueueEnds)?
        /// The job that a change needs.
        var job: Job
        var servedAt: Instant
        var restsUntil: Instant
        var nextCheck: Instant = Instant(nanoseconds: 0)
        /// The oldest change that has not been sent, that no check has begun for, and that the running check covers.
        var unsentSince: Instant?
        var uncheckedSince: Instant?
        var checkingSince: Instant?

        init(bytes: Int, ends: (any QueueEnds)?, now: Instant) {
            self.bytes = bytes
            self.ends = ends
            job = ends == nil ? .copy : .patch
            servedAt = now
            restsUntil = now
        }

        var changedAt: Instant { min(unsentSince ?? .never, uncheckedSince ?? .never, checkingSince ?? .never) }
    }

    /// A value of at most this size is copied whole after every change.
    package static let bytesMin: Int = 32 << 10
    /// The average rates for one key.
    private static let copiedBytesPerSecond: Int = 8 << 20
    private static let checkedBytesPerSecond: Int = 2 << 20
    private static let patchInterval: Nanoseconds = .milliseconds(10)

    /// Beyond this number, an idle key is forgotten. Its next change then costs one whole copy.
    private let keysMax: Int
    /// The keys whose copy is known to be exact, and the others.
    private var idle: [Key: Entry] = [:]
    private var waiting: [Key: Entry] = [:]
    /// There are two, so that the queues don't wait for the pause after a long copy.
    private var copyShare: TimeShare = TimeShare()
    private var queueShare: TimeShare = TimeShare()

    package init(keysMax: Int = 200_000) { self.keysMax = keysMax }

    /// Call when a key is read whole, to be written to the target or found equal there.
    ///
    /// - Parameter ends: nil unless it is a list or stream.
    package mutating func copied(_ key: Key, bytes: Int, ends: (any QueueEnds)?, now: Instant) {
        if bytes <= LargeKeys.bytesMin && idle.isEmpty && waiting.isEmpty { return }
        let old: Entry? = waiting.removeValue(forKey: key) ?? idle.removeValue(forKey: key)
        if bytes <= LargeKeys.bytesMin { return }
        if old == nil && idle.count + waiting.count >= keysMax {
            if idle.count <= keysMax / 10 { return }
            for forgotten in Array(idle.keys.prefix(max(1, keysMax / 10))) { idle[forgotten] = nil }
        }
        let entry: Entry = Entry(bytes: bytes, ends: ends, now: now)
        if ends == nil { entry.restsUntil = now + LargeKeys.time(for: bytes, at: LargeKeys.copiedBytesPerSecond) }
        entry.nextCheck = old?.nextCheck ?? now
        idle[key] = entry
    }

    /// Notes a change that is no older than `time`. Returns false if the key is not known to be large, and must be copied now.
    package mutating func holdsBack(_ key: Key, changedAt time: Instant) -> Bool {
        guard let entry = waiting[key] ?? idle.removeValue(forKey: key) else { return false }
        waiting[key] = entry
        entry.unsentSince = entry.unsentSince ?? time
        if entry.ends != nil { entry.uncheckedSince = entry.uncheckedSince ?? time }
        return true
    }

    /// The keys that need a job now, if the share allows it.
    package func due(_ job: Job, now: Instant) -> [Key] {
        waiting.filter { _, entry in
            if entry.job == job && entry.unsentSince != nil && entry.restsUntil <= now { return true }
            if job != .check || entry.job == .copy { return false }
            return entry.checkingSince != nil || entry.uncheckedSince != nil && entry.nextCheck <= now
        }.ordered { $0.value.servedAt < $1.value.servedAt }.map(\.key)
    }

    package func allows(_ job: Job, now: Instant) -> Bool {
        job == .patch || (job == .copy ? copyShare : queueShare).allows(at: now)
    }

    /// - Parameter time: how long the source took to answer.
    package mutating func charge(_ job: Job, _ time: Nanoseconds, from start: Instant) {
        if job == .copy { copyShare.charge(time, from: start) } else { queueShare.charge(time, from: start) }
    }

    /// About how much a job reads.
    func bytes(of key: Key, _ job: Job) -> Int {
        let bytes: Int = waiting[key]?.bytes ?? 0
        return job == .patch ? LargeKeys.bytesMin / 2 : job == .check ? min(bytes, QueuePatch.pageBytes) : bytes
    }

    /// Call before a step.
    package func ends(of key: Key, for job: Job, now: Instant) -> (any QueueEnds)? {
        guard let entry = waiting[key] else { return nil }
        if job == .check && entry.checkingSince == nil {
            entry.checkingSince = exchange(&entry.uncheckedSince, with: nil) ?? now
            entry.nextCheck = now + LargeKeys.time(for: entry.bytes, at: LargeKeys.checkedBytesPerSecond)
            entry.ends?.beginCheck()
        }
        return entry.ends
    }

    /// Call after a step that began at `start`. Returns false if the key is no longer large, and must be copied now.
    package mutating func finish(_ step: Step, of key: Key, _ job: Job, from start: Instant) -> Bool {
        guard let entry = waiting[key] else { return false }
        if step.outcome == .needsCopy && step.valueBytes <= LargeKeys.bytesMin { return false }
        entry.bytes = step.valueBytes
        // A patch must not keep a key at the end of the line for checks.
        if job != .patch { entry.servedAt = start }
        if job == .patch && step.outcome == .current { entry.restsUntil = start + LargeKeys.patchInterval }
        if job == .patch && step.isCostly { entry.job = .check }
        if job == .check && step.outcome == .current { entry.job = .patch }
        if step.outcome == .needsCopy { entry.job = .copy }
        entry.unsentSince = step.outcome == .current ? nil : entry.unsentSince ?? start
        if step.sentBytes > 0 || step.outcome != .current { entry.uncheckedSince = entry.uncheckedSince ?? start }
        if step.outcome == .current && entry.ends?.isChecking == false { entry.checkingSince = nil }
        if entry.changedAt == .never { idle[key] = waiting.removeValue(forKey: key) }
        return true
    }

    /// All keys that wait, with the job that their changes need; nil if only a check remains.
    var all: [(key: Key, job: Job?)] { waiting.map { ($0.key, $0.value.unsentSince == nil ? nil : $0.value.job) } }

    package var backlog: Backlog {
        var backlog: Backlog = Backlog(keys: waiting.count)
        for (key, entry) in waiting {
            if entry.changedAt < backlog.oldest?.changedAt ?? .never { backlog.oldest = (key, entry.changedAt) }
            if entry.ends != nil { backlog.oldestAtEnds = min(backlog.oldestAtEnds, entry.unsentSince ?? .never) }
        }
        return backlog
    }

    private static func time(for bytes: Int, at bytesPerSecond: Int) -> Nanoseconds {
        .milliseconds(UInt64(min(bytes, 1 << 40) * 1000 / bytesPerSecond))
    }
}
