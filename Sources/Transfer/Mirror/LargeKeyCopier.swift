import Base
import Client
import Structures

/// Does the jobs that `LargeKeys` schedules.
final class LargeKeyCopier {
    /// About how much one batch reads.
    private static let batchBytes: Int = 1 << 20
    /// A kind of job that waits for its share takes no longer in one round, unless one batch does.
    private static let turnMax: Nanoseconds = .milliseconds(50)
    /// How many steps a queue gets to catch up when the mirror finishes.
    private static let lastStepsMax: Int = 16

    private let copier: KeyCopier
    private let patcher: QueuePatcher
    private let progress: MirrorProgress
    private var keys: LargeKeys = LargeKeys()

    init(_ copier: KeyCopier, _ progress: MirrorProgress) {
        (self.copier, self.progress) = (copier, progress)
        patcher = QueuePatcher(source: copier.source, target: copier.target)
        copier.didRead = { [unowned self] in note($0, $1) }
    }

    var isWriting: Bool { patcher.isWriting }
    var backlog: LargeKeys.Backlog { keys.backlog }

    private func note(_ name: [UInt8], _ value: DumpedKey?) {
        let size: (bytes: Int, type: ValueType?) = value?.size(ifAbove: LargeKeys.bytesMin) ?? (0, nil)
        var ends: (any QueueEnds)?
        if size.type == .list { ends = ListEnds(name, bytes: size.bytes) }
        if size.type == .stream { ends = StreamEnds(name, bytes: size.bytes, keepsProducers: copier.keepsProducers) }
        keys.copied(LargeKeys.Key(name, in: copier.database), bytes: size.bytes, ends: ends, now: monotonicNow())
    }

    /// Takes over the large keys among the changed names, and returns the others.
    func holdBack(_ names: [[UInt8]], in database: Int, changedAt time: Instant) -> [[UInt8]] {
        names.filter { !keys.holdsBack(LargeKeys.Key($0, in: database), changedAt: time) }
    }

    /// Does what is due, and returns whether there was anything.
    func work() throws(MirrorError) -> Bool {
        var hasWorked: Bool = false
        for job in [LargeKeys.Job.patch, .check, .copy] where keys.allows(job, now: monotonicNow()) {
            let deadline: Instant = job == .patch ? .never : monotonicNow() + LargeKeyCopier.turnMax
            var due: ArraySlice<LargeKeys.Key> = keys.due(job, now: monotonicNow())[...]
            while !due.isEmpty && keys.allows(job, now: monotonicNow()) {
                try run(job, takeBatch(from: &due, job))
                hasWorked = true
                if monotonicNow() >= deadline { break }
            }
        }
        return hasWorked
    }

    /// Makes all keys exact, whatever that costs. DUMP is the fastest check.
    func flush() throws(MirrorError) {
        for _ in 0..<LargeKeyCopier.lastStepsMax {
            var due: ArraySlice<LargeKeys.Key> = keys.all.filter { $0.job == .patch || $0.job == .check }.map(\.key)[...]
            while !due.isEmpty { try run(.patch, takeBatch(from: &due, .copy)) }
        }
        for isPatched in [false, true] {
            var due: ArraySlice<LargeKeys.Key> = keys.all.filter { ($0.job == nil) == isPatched }.map(\.key)[...]
            while !due.isEmpty { try copy(takeBatch(from: &due, .copy), skipsEqual: isPatched) }
        }
    }

    /// The next keys that are in one database.
    private func takeBatch(from due: inout ArraySlice<LargeKeys.Key>, _ job: LargeKeys.Job) -> [LargeKeys.Key] {
        var batch: [LargeKeys.Key] = [due.removeFirst()]
        var bytes: Int = keys.bytes(of: batch[0], job)
        while let next = due.first, next.database == batch[0].database {
            bytes += keys.bytes(of: next, job)
            if bytes > LargeKeyCopier.batchBytes { break }
            batch.append(due.removeFirst())
        }
        return batch
    }

    private func run(_ job: LargeKeys.Job, _ batch: [LargeKeys.Key]) throws(MirrorError) {
        try copier.select(batch[0].database)
        let (start, waited): (Instant, Nanoseconds) = (monotonicNow(), copier.source.waited)
        func charge() { keys.charge(job, Nanoseconds(copier.source.waited.rawValue - waited.rawValue), from: start) }
        if job == .copy {
            try copy(batch, skipsEqual: false)
            return charge()
        }
        let queues: [(name: [UInt8], ends: any QueueEnds)] = batch.compactMap { (key: LargeKeys.Key) in
            keys.ends(of: key, for: job, now: start).map { (key.name, $0) }
        }
        let steps: [LargeKeys.Step] = try patcher.step(queues, checksPage: job == .check)
        if job != .patch || steps.contains(where: \.isCostly) { charge() }
        progress.patched += steps.count { $0.sentBytes > 0 }
        var small: [LargeKeys.Key] = []
        for (queue, step) in zip(queues, steps) {
            let key: LargeKeys.Key = LargeKeys.Key(queue.name, in: batch[0].database)
            if !keys.finish(step, of: key, job, from: start) { small.append(key) }
        }
        try copy(small, skipsEqual: false)
    }

    private func copy(_ batch: [LargeKeys.Key], skipsEqual: Bool) throws(MirrorError) {
        if let database = batch.first?.database {
            try copier.select(database)
            _ = try copier.copy(batch.map(\.name)[...], skipsEqual: skipsEqual)
        }
        try copier.keepAlive()
    }
}
