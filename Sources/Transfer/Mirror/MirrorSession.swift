import Base
import Client
import Database
import Glibc

/// Keeps the target up to date for as long as one set of connections lasts.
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
        /// Whether the source reported one of them as changed, which means that a client still writes.
        var hasWriters: Bool = false
        /// Deletions that are no differences, because Redis has evicted at least as many keys.
        var evictions: Int = 0
    }

    private static let pollInterval: Nanoseconds = .milliseconds(1000)
    private static let drainInterval: Nanoseconds = .milliseconds(100)
    /// Without tracking, the pause between two passes over all keys.
    private static let passPause: Nanoseconds = .milliseconds(1000)
    /// How long `finish` waits for the transactions across shards that are under way.
    private static let lockWait: Nanoseconds = .milliseconds(5000)
    /// One comparison to repair what was not reported, one to confirm, and one to spare.
    private static let comparisonsMax: Int = 3
    /// How long the account waits for the source's clock to reach the target's.
    private static let clockWaitMillisecondsMax: Int64 = 10_000
    static let counterHasGrown: String = "rdb_changes_since_last_save has grown"

    private let feed: ChangeFeed
    let copier: KeyCopier
    private let largeKeys: LargeKeyCopier
    private let indexes: IndexCopier
    private let progress: MirrorProgress
    private var scan: ResyncScan?
    /// The databases in which either side has had keys. A changed name is copied in each of them.
    private var databases: Set<Int> = []
    private var roundStartedAt: Instant = monotonicNow()
    private var nextPoll: Instant = Instant(nanoseconds: 0)
    private var nextDrain: Instant = Instant(nanoseconds: 0)
    private var scanStartedAt: Instant = monotonicNow()
    /// Without tracking, when the next pass starts.
    private var nextPass: Instant = .never
    /// Set once the lag was zero for `finish`. From then on, every write counts as a difference.
    private var outcome: Outcome?
    /// Of the last pass over all keys.
    private(set) var account: KeyAccount = KeyAccount()
    private var equalExpiringKeys: Int = 0
    /// Redis's count of evictions when the cut-over began.
    private var earlierEvictions: Int?
    private(set) var targetEvictions: TargetEvictions

    init(_ feed: ChangeFeed, _ copier: KeyCopier, _ indexes: IndexCopier, _ progress: MirrorProgress, targetCluster: CoracleEnd?)
    {
        self.indexes = indexes
        (self.feed, self.copier, self.progress) = (feed, copier, progress)
        targetEvictions = TargetEvictions(of: targetCluster)
        largeKeys = LargeKeyCopier(copier, progress)
        copier.keepAlive = { [unowned self] () throws(MirrorError) in try keepAlive() }
    }

    /// Whether the target may have been sent writes that it has not answered.
    var isWriting: Bool { copier.isWriting || largeKeys.isWriting || indexes.isWriting }
    var isResyncing: Bool { scan != nil || feed.changes.needsResync }

    /// Copies the keys that have changed, and continues a resync. Returns whether there was anything to do.
    ///
    /// - Parameter isThorough: also copies the libraries and the large keys, which are otherwise copied less often.
    @discardableResult func round(isThorough: Bool = false) throws(MirrorError) -> Bool {
        let started: Instant = monotonicNow()
        let source: DatabaseSizes = try feed.catchUp(with: copier.source)
        let names: [[UInt8]] = feed.changes.take()
        let changedAt: Instant = exchange(&roundStartedAt, with: started)
        // A node's counts for other shards lag, so they may name a database that was just flushed, and that the target lacks.
        let mayBeStale: Bool = copier.source.isCoracle && !databases.isSuperset(of: source.keys)
        databases.formUnion(mayBeStale ? try copier.source.sizes(selected: copier.database).keys : source.keys)
        progress.keys = source.keyCount
        // A resync that is under way is finished first, so that frequent flushes can't keep it from the later keys.
        if scan == nil && (feed.changes.needsResync || started >= nextPass) { try beginResync() }
        if isThorough || started >= nextPoll {
            nextPoll = started + MirrorSession.pollInterval
            try copier.readClocks()
            try targetEvictions.update(from: copier.target)
            if targetEvictions.unrepaired > 0 {
                progress.warnOnce(
                    "\(copier.target.name) has evicted keys, so its copy is incomplete whatever the lag. "
                        + "Raise its maxmemory, and run the command again with --replace")
            }
            // A single Redis that is the target refuses the next write if it has become a replica.
            for side in [copier.source, copier.target] where side === copier.source || side.kind != .redis {
                try side.checkMasters()
            }
            if try copier.copyLibraries(readsTarget: false) { noteDifference("the function libraries", isChange: true) }
            if try indexes.copy(copier, readsTarget: false) { noteDifference("the search indexes", isChange: true) }
        }
        for database in names.isEmpty ? [] : databases.ordered() {
            try copier.select(database)
            // While the mirror finishes, each change is compared at once.
            let due: [[UInt8]] = outcome == nil ? largeKeys.holdBack(names, in: database, changedAt: changedAt) : names
            try copy(due, skipsEqual: outcome != nil, areChanges: true)
        }
        if isThorough { try largeKeys.flush() }
        let hasWorked: Bool = try largeKeys.work()
        if scan != nil {
            let now: Instant = monotonicNow()
            try continueResync(until: now + max(now - started, .milliseconds(50)))
            return true
        }
        try requireConsent()
        if !isResyncing { progress.isCurrent(asOf: feed.isTracking ? started : scanStartedAt, except: largeKeys.backlog) }
        return hasWorked || !names.isEmpty
    }

    private func beginResync() throws(MirrorError) {
        let source: DatabaseSizes = try copier.source.probedSizes(selected: copier.database)
        progress.keys = source.keyCount
        // Without tracking, passes are routine.
        if feed.changes.needsResync { progress.beginResync(isComparison: outcome != nil) }
        feed.changes.needsResync = false
        nextPass = .never
        scanStartedAt = monotonicNow()
        account = KeyAccount()
        equalExpiringKeys = 0
        try targetEvictions.update(from: copier.target)
        targetEvictions.unrepaired = 0
        let target: DatabaseSizes = try copier.target.probedSizes(selected: copier.database)
        if let extra = target.keys.filter({ $0 >= ImportCommand.databases }).min() {
            throw .fatal("\(copier.target.name) has keys in database \(extra), which Coracle lacks; delete them first")
        }
        databases.formUnion(source.keys)
        databases.formUnion(target.keys)
        // If a side lacks one of them, this fails before anything is written.
        for database in databases.ordered() { try copier.select(database) }
        scan = ResyncScan(copier, source: source, target: target)
        if try copier.copyLibraries(readsTarget: true) { noteDifference("the function libraries", isChange: false) }
        if try indexes.copy(copier, readsTarget: true) { noteDifference("the search indexes", isChange: false) }
    }

    private func continueResync(until deadline: Instant) throws(MirrorError) {
        repeat {
            guard let (names, targetHasKeys, isOfSource) = try scan?.next(copier), let scan else {
                scan = nil
                try requireConsent()
                if !feed.isTracking && outcome == nil {
                    nextPass = monotonicNow() + MirrorSession.passPause
                    progress.isCurrent(asOf: scanStartedAt, except: largeKeys.backlog)
                }
                return
            }
            copier.account = KeyAccount(read: names.count)
            copier.equalExpiringKeys = 0
            let excluded: Int = names.count(where: feed.filter.excludes)
            copier.account.leaveOut(excluded, as: .excluded)
            let wanted: [[UInt8]] = excluded == 0 ? names : names.filter { !feed.filter.excludes($0) }
            try copy(wanted, skipsEqual: targetHasKeys || outcome != nil, areChanges: false)
            if isOfSource {
                account.add(copier.account)
                equalExpiringKeys += copier.equalExpiringKeys
            }
            progress.scanned = (scan.done, scan.total)
        } while monotonicNow() < deadline
    }

    private func copy(_ names: [[UInt8]], skipsEqual: Bool, areChanges: Bool) throws(MirrorError) {
        var rest: ArraySlice<[UInt8]> = names[...]
        while !rest.isEmpty {
            let batch: ArraySlice<[UInt8]> = rest.prefix(copier.batchKeys)
            rest = rest.dropFirst(batch.count)
            let written: [KeyCopier.Written] = try copier.copy(batch, skipsEqual: skipsEqual)
            if !areChanges { progress.equal += batch.count - written.count }
            for key in written {
                if key.bytes == 0, try countAsEviction() { continue }
                noteDifference(copier.describe(key.name), isChange: areChanges)
            }
            try keepAlive()
        }
    }

    /// A resync finishes first, so that the error counts all documents.
    private func requireConsent() throws(MirrorError) {
        do throws(Failure) { try progress.numbers.requireConsent() } catch {
            throw .fatal("\(error.message)\nThe copy is not complete. To continue it, add --replace.")
        }
    }

    private func keepAlive() throws(MirrorError) {
        progress.show()
        let now: Instant = monotonicNow()
        if now < nextDrain { return }
        nextDrain = now + MirrorSession.drainInterval
        try feed.drain()
    }

    /// Whether an eviction explains one more deleted key. A full cache evicts keys to make room for the replies to the comparison's
    /// own DUMPs, and reports them like any other change. Unlike a client's DEL, they don't raise its count of changes.
    private func countAsEviction() throws(MirrorError) -> Bool {
        guard let earlierEvictions, let counted = outcome?.evictions else { return false }
        if counted >= progress.evicted { progress.evicted = max(0, try copier.source.evictionCount() - earlierEvictions) }
        if counted >= progress.evicted { return false }
        outcome?.evictions += 1
        return true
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
        try reachZeroLag()
        return try verify(compares: compares)
    }

    /// Like `finish`, for a Redis source. That doesn't report every change, so a first comparison may have to repair some. It
    /// succeeds only with a comparison that writes nothing.
    ///
    /// - Parameter checksCounter: whether Redis's count of changes must stand still meanwhile.
    func cutOver(checksCounter: Bool) throws(MirrorError) -> Outcome {
        while feed.isTracking && isResyncing { try round() }
        let evictions: Int = try copier.source.evictionCount()
        earlierEvictions = evictions
        progress.evicted = 0
        if feed.isTracking {
            try reachZeroLag()
        } else {
            // The comparisons do the work of this pass.
            scan = nil
            nextPass = .never
        }
        for _ in 0..<MirrorSession.comparisonsMax {
            let before: [Int] = try copier.source.changeCounts()
            _ = try verify(compares: true)
            // A save resets the count.
            if checksCounter, zip(before, try copier.source.changeCounts()).contains(where: { $0 < $1 }) {
                noteDifference(MirrorSession.counterHasGrown, isChange: true)
            }
            if outcome?.differences == 0 || outcome?.hasWriters == true { break }
        }
        progress.evicted = max(0, try copier.source.evictionCount() - evictions)
        return outcome ?? Outcome()
    }

    private func reachZeroLag() throws(MirrorError) {
        repeat { try round() } while isResyncing
        let deadline: Instant = monotonicNow() + MirrorSession.lockWait
        repeat { try round(isThorough: true) } while feed.hasLocks && monotonicNow() < deadline
    }

    private func verify(compares: Bool) throws(MirrorError) -> Outcome {
        outcome = Outcome()
        feed.excludedChanges = []
        if feed.hasLocks { noteDifference("a shard has locked keys", isChange: true) }
        if !isResyncing && feed.isTracking { progress.reachedZeroLag() }
        // A resync that is under way may have copied keys without comparing them.
        if compares {
            scan = nil
            feed.changes.needsResync = true
        }
        repeat { try round() } while isResyncing && outcome?.hasWriters == false
        try round(isThorough: true)
        if isResyncing && outcome?.hasWriters == false {
            noteDifference("a database was flushed or swapped, or slots have moved", isChange: true)
        }
        // The replies to the comparison's own DUMPs can make a full Redis evict keys that were found equal.
        try targetEvictions.update(from: copier.target, isExact: true)
        if targetEvictions.unrepaired > 0 { noteDifference("evicted keys", isChange: false) }
        progress.keys = try copier.source.sizes(selected: copier.database).keyCount
        if outcome?.differences == 0 { try closeAccount(isCurrent: compares) }
        return outcome ?? Outcome()
    }

    /// The source's own count is the only sign of keys that its SCAN or DUMP omits, because the comparison would omit them too.
    ///
    /// - Parameter isCurrent: false if clients have written since the last pass. Then the two sides' counts make the account.
    private func closeAccount(isCurrent: Bool) throws(MirrorError) {
        if !isCurrent {
            let present: Int = try copier.target.sizes(selected: copier.database).keyCount
            if present < progress.keys { try recountAtTargetTime() }
            // The target may remove expired keys later than the source.
            account = KeyAccount(read: min(present, progress.keys), written: min(present, progress.keys))
        }
        let (pass, total): (KeyAccount, Int) = (account, progress.keys)
        func seen(_ reason: KeyAccount.Reason) -> Int { pass.leftOut.first { $0.reason == reason }?.count ?? 0 }
        progress.keys = pass.written
        // The source counts these after the pass, so they were not deleted.
        if total <= pass.written + seen(.excluded) { return }
        account = KeyAccount(read: total, written: pass.written)
        account.leaveOut(seen(.excluded), as: .excluded)
        account.leaveOut(min(account.unaccounted, seen(.expired)), as: .expired)
        // Clients may still create excluded keys.
        _ = try feed.catchUp(with: copier.source)
        account.leaveOut(min(account.unaccounted, feed.excludedChanges?.count ?? 0), as: .excluded)
        if account.unaccounted == 0 || copier.source.isCoracle || pass.read == 0 { return }
        let unseen: Int = try copier.source.expiringKeyCount() - equalExpiringKeys
        if unseen > 0, try copier.source.isPaused() { account.leaveOut(min(account.unaccounted, unseen), as: .expired) }
    }

    /// Counts the source's keys again, once those have expired that the target has already removed.
    private func recountAtTargetTime() throws(MirrorError) {
        let lead: Int64 = try copier.target.first.time() - copier.source.first.time()
        poll(nil, 0, Int32(max(0, min(lead, MirrorSession.clockWaitMillisecondsMax)) + KeyCopier.expiryMarginMilliseconds))
        progress.keys = try copier.source.sizes(selected: copier.database).keyCount
    }
}
