import Base
import Client

/// Keeps Redis up to date for as long as one set of connections lasts.
///
/// The feed is on before the first resync starts, and a key's name leaves `PendingChanges` before the key is read. So every change
/// is either in a value that was copied, or is reported afterwards. Nothing is known about changes between two sessions, so each
/// begins with a resync.
final class MirrorSession {
    /// The result of `finish`.
    struct Outcome {
        /// Keys and libraries that were written after the lag was zero, and a description of the first.
        var differences: Int = 0
        var first: String?
        /// Whether Coracle reported one of them as changed, which means that a client still writes.
        var hasWriters: Bool = false
    }

    private static let pollInterval: Nanoseconds = .milliseconds(1000)
    private static let drainInterval: Nanoseconds = .milliseconds(100)

    private let feed: ChangeFeed
    private let copier: KeyCopier
    private let progress: MirrorProgress
    private var scan: ResyncScan?
    /// The databases in which either server has had keys. A changed name is copied in each of them.
    private var databases: Set<Int> = []
    private var roundStartedAt: Instant = monotonicNow()
    private var nextPoll: Instant = Instant(nanoseconds: 0)
    private var nextDrain: Instant = Instant(nanoseconds: 0)
    /// Set once the lag was zero for `finish`. From then on, every write counts as a difference.
    private var outcome: Outcome?

    init(_ feed: ChangeFeed, _ copier: KeyCopier, _ progress: MirrorProgress) {
        (self.feed, self.copier, self.progress) = (feed, copier, progress)
    }

    var isResyncing: Bool { scan != nil || feed.changes.needsResync }

    /// Copies the keys that have changed, and continues a resync. Returns whether there was anything to do.
    ///
    /// - Parameter isThorough: also copies the libraries and the large keys, which are otherwise copied less often.
    @discardableResult func round(isThorough: Bool = false) throws(MirrorError) -> Bool {
        let started: Instant = monotonicNow()
        let source: ServerInfo = try feed.catchUp()
        let names: [[UInt8]] = feed.changes.take(since: roundStartedAt, now: isThorough ? .never : started)
        roundStartedAt = started
        databases.formUnion(source.databases.map(\.number))
        progress.keys = source.keyCount
        // A resync that is under way is finished first, so that frequent flushes can't keep it from the later keys.
        if feed.changes.needsResync && scan == nil { try beginResync(source) }
        if isThorough || started >= nextPoll {
            nextPoll = started + MirrorSession.pollInterval
            try copier.readClocks()
            if try copier.copyLibraries(readsTarget: false) { noteDifference("the function libraries", isChange: true) }
        }
        for database in names.isEmpty ? [] : databases.sorted() {
            try copier.select(database)
            try copy(names, skipsEqual: outcome != nil, areChanges: true)
        }
        if scan != nil {
            let now: Instant = monotonicNow()
            try continueResync(until: now + max(now - started, .milliseconds(50)))
            return true
        }
        if !isResyncing { progress.isCurrent(asOf: min(started, feed.changes.oldestHeldBack ?? .never)) }
        return !names.isEmpty
    }

    private func beginResync(_ source: ServerInfo) throws(MirrorError) {
        feed.changes.needsResync = false
        let target: ServerInfo = try copier.target.info("keyspace")
        if let extra = target.databases.first(where: { $0.number >= ImportCommand.databases }) {
            throw .fatal("\(copier.target.name) has keys in database \(extra.number), which Coracle lacks; delete them first")
        }
        databases.formUnion(target.databases.map(\.number))
        scan = ResyncScan(source: source, target: target)
        progress.beginResync(isComparison: outcome != nil)
        if try copier.copyLibraries(readsTarget: true) { noteDifference("the function libraries", isChange: false) }
    }

    private func continueResync(until deadline: Instant) throws(MirrorError) {
        repeat {
            guard let (names, targetHasKeys) = try scan?.next(copier), let scan else {
                scan = nil
                return
            }
            try copy(names, skipsEqual: targetHasKeys || outcome != nil, areChanges: false)
            progress.scanned = (scan.done, scan.total)
        } while monotonicNow() < deadline
    }

    private func copy(_ names: [[UInt8]], skipsEqual: Bool, areChanges: Bool) throws(MirrorError) {
        var rest: ArraySlice<[UInt8]> = names[...]
        while !rest.isEmpty {
            let batch: ArraySlice<[UInt8]> = rest.prefix(copier.batchKeys)
            rest = rest.dropFirst(batch.count)
            let written: [(name: [UInt8], bytes: Int)] = try copier.copy(batch, skipsEqual: skipsEqual)
            let now: Instant = monotonicNow()
            if !areChanges { progress.equal += batch.count - written.count }
            for key in written {
                if areChanges { feed.changes.copied(key.name, bytes: key.bytes, now: now) }
                noteDifference(copier.describe(key.name), isChange: areChanges)
            }
            progress.show()
            if now < nextDrain { continue }
            nextDrain = now + MirrorSession.drainInterval
            try feed.drain()
        }
    }

    private func noteDifference(_ what: @autoclosure () -> String, isChange: Bool) {
        guard var found = outcome else { return }
        found.differences += 1
        found.first = found.first ?? what()
        found.hasWriters = found.hasWriters || isChange
        outcome = found
    }

    /// Copies every write that was acknowledged before the call, and then checks that nothing else differs.
    ///
    /// Expiring keys still change, so the test is not that the feed is silent, but that no change needs a write.
    ///
    /// - Parameter compares: false checks only the keys that change meanwhile.
    func finish(compares: Bool) throws(MirrorError) -> Outcome {
        repeat { try round() } while isResyncing
        try round(isThorough: true)
        outcome = Outcome()
        if !isResyncing {
            progress.reachedZeroLag()
            feed.changes.needsResync = compares
        }
        repeat { try round() } while isResyncing && outcome?.hasWriters == false
        try round(isThorough: true)
        if isResyncing && outcome?.hasWriters == false { noteDifference("a flushed or swapped database", isChange: true) }
        return outcome ?? Outcome()
    }
}
