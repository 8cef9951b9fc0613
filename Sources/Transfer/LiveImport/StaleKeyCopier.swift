import Base
import Client
import Database
import RESP

/// Copies the values of one master's `StaleKeys`. It reads them in a transaction with the master's offset, and writes them when the
/// stream has been applied exactly up to that offset. So a copy is exact, however often its key changes.
struct StaleKeyCopier {
    private struct Copy {
        let name: StaleKeys.Name
        let offset: Int64
        /// Nil if the master has no such key.
        let value: DumpedKey?
    }

    /// The page size adapts so that the values of a page have about this size.
    private static let pageBytes: Int = 4 << 20
    private static let pageKeysMax: Int = 1000
    /// The sizes in one round say nothing about the next, whose documents may all be large.
    private static let firstPageKeysMax: Int = 16
    /// The master serves no other client during a transaction.
    private static let transactionKeysMax: Int = 100
    /// After a larger value it pauses for `pauseFactor` times as long as the read took, so that a busy one can't occupy the master.
    private static let largeBytes: Int = 1 << 20
    private static let pauseFactor: UInt64 = 4
    private static let retryPause: Nanoseconds = .milliseconds(250)

    /// In the order of their offsets.
    private var copies: ArraySlice<Copy> = []
    private var pageKeys: Int = StaleKeyCopier.firstPageKeysMax
    private var pauseEnd: Instant = Instant(nanoseconds: 0)
    private var retryTime: Instant = Instant(nanoseconds: 0)

    /// The transaction that reads keys.
    static func commands(reading keys: [[UInt8]]) -> [[[UInt8]]] {
        [[Array("MULTI".utf8)]] + keys.flatMap { [[Array("DUMP".utf8), $0], [Array("PEXPIRETIME".utf8), $0]] }
            + [[Array("INFO".utf8), Array("replication".utf8)], [Array("EXEC".utf8)]]
    }

    /// - Parameter deadline: that of the cut-over, which doesn't pause.
    func mayRead(deadline: Instant) -> Bool {
        copies.isEmpty && monotonicNow() >= (deadline == .never ? max(pauseEnd, retryTime) : retryTime)
    }

    func isDue(at offset: Int64) -> Bool { copies.first.map { $0.offset <= offset } ?? false }

    /// Reads the next page. A temporary error is only reported.
    func reading(from link: SourceLink, _ live: LiveImport) throws(Failure) -> StaleKeyCopier {
        var next: StaleKeyCopier = self
        let count: Int = link.stale.isBetweenRounds ? min(pageKeys, StaleKeyCopier.firstPageKeysMax) : pageKeys
        let (names, started): ([StaleKeys.Name], Instant) = (link.stale.page(count: count), monotonicNow())
        guard let read = try StaleKeyCopier.read(names, from: link, live) else {
            // The reply may have exceeded the master's `client-output-buffer-limit`.
            next.pageKeys = max(1, names.count / 2)
            next.retryTime = monotonicNow() + StaleKeyCopier.retryPause
            return next
        }
        for copy in read { try StaleKeyCopier.check(copy, of: link, live.numbers) }
        try live.numbers.requireConsent()
        link.stale.advance(by: names.count)
        next.copies = read[...]
        let sizes: [Int] = read.map { $0.value?.payload.count ?? 0 }
        let fitting: Int = names.count * StaleKeyCopier.pageBytes / sizes.reduce(1, +)
        next.pageKeys = max(1, min(2 * count, StaleKeyCopier.pageKeysMax, fitting))
        if sizes.contains(where: { $0 > StaleKeyCopier.largeBytes }) {
            let now: Instant = monotonicNow()
            next.pauseEnd = now + .milliseconds((now - started).rawValue * StaleKeyCopier.pauseFactor / 1_000_000)
        }
        return next
    }

    private static func check(_ copy: Copy, of link: SourceLink, _ numbers: ChangedNumbers) throws(Failure) {
        guard let payload = copy.value?.payload else { return }
        if payload.count > StreamTranslator.transactionBytesMax {
            throw Failure(
                "can't import \(ReplyText.quoted(Array(copy.name.key.prefix(100)))) of \(link.address): a changed JSON document or new Bloom filter is "
                    + "copied whole, and it exceeds the limit of \(byteSize(Int64(StreamTranslator.transactionBytesMax)))")
        }
        numbers.note(JSONComparison(storing: payload), key: copy.name.key, database: copy.name.database)
    }

    /// The keys of one transaction have the same database, and in Redis Cluster the same slot.
    private static func transactions(_ names: [StaleKeys.Name], _ shard: SourceShard) -> [[StaleKeys.Name]] {
        var full: [[StaleKeys.Name]] = []
        var open: [[Int]: [StaleKeys.Name]] = [:]
        for name in names {
            let place: [Int] = [name.database, shard.slots == nil ? 0 : name.key.withView { KeySlot.of($0) }]
            open[place, default: []].append(name)
            if open[place]?.count == transactionKeysMax, let group = open.removeValue(forKey: place) { full.append(group) }
        }
        return full + open.values
    }

    private static func read(_ names: [StaleKeys.Name], from link: SourceLink, _ live: LiveImport) throws(Failure) -> [Copy]? {
        let groups: [[StaleKeys.Name]] = transactions(names, link.shard)
        let requests: [[[[UInt8]]]] = groups.map {
            [[Array("SELECT".utf8), Array("\($0[0].database)".utf8)]] + commands(reading: $0.map(\.key))
        }
        let now: Instant = monotonicNow()
        let silenceMax: Nanoseconds = max(now, min(live.target.deadline, now + MirrorLink.dataTimeout)) - now
        var replies: ArraySlice<Reply>
        do throws(Failure) { replies = try link.ask(requests.flatMap { $0 }, silenceMax: silenceMax)[...] } catch {
            if error == .stopped { throw error }
            live.progress.problem(error.message)
            return nil
        }
        var copies: [Copy] = []
        for (group, request) in zip(groups, requests) {
            let results: [Reply] = replies.prefix(request.count).last?.elements ?? []
            if let refusal = (replies.prefix(request.count) + results).first(where: \.isError), let error = refusal.text {
                let message: String = "can't copy the changed JSON documents and new Bloom filters of \(link.address): \(error)"
                guard refusal.isTemporaryError || refusal.isRedirection else {
                    throw Failure("\(message). kvctl needs SELECT, MULTI, EXEC, DUMP and PEXPIRETIME for that")
                }
                live.progress.problem(message)
                return nil
            }
            replies = replies.dropFirst(request.count)
            guard results.count == 2 * group.count + 1 else { throw Failure("\(link.address) sent an unexpected reply to EXEC") }
            let info: SourceInfo = try SourceInfo(results.last, from: link.address)
            guard info.isMaster, info.id == link.position?.id else { return nil }
            for (index, name) in group.enumerated() {
                var value: DumpedKey?
                if case .bulk(let payload) = results[2 * index], case .integer(let time) = results[2 * index + 1] {
                    value = DumpedKey(payload: payload, expiryTime: time < 0 ? nil : time)
                }
                copies.append(Copy(name: name, offset: info.offset, value: value))
            }
        }
        return copies
    }

    /// Writes the first copy, which must be due.
    mutating func write(
        at offset: Int64, _ stale: StaleKeys, _ skipped: SkippedKeys?, into batch: ImportBatch, _ layout: TargetLayout
    )
        throws(Failure)
    {
        // If the stream has passed the copy's offset, the key stays stale until the next round.
        guard let copy = copies.popFirst(), copy.offset == offset else { return }
        if copies.isEmpty { copies = [] }
        let (key, database): ([UInt8], Int) = (copy.name.key, copy.name.database)
        var value: DumpedKey? = copy.value
        try skipped?.suspectIfKnown(key, in: database)
        if let skipped, value?.payload.withView(UnsupportedTypes.includes(payload:)) == true {
            try skipped.suspect(key, in: database)
            value = nil
        }
        let writer: CommandWriter = batch.writer(in: database, of: key.withView(layout.shard(of:)))
        if let value {
            writer.restore(key, value.payload, expiryTime: value.expiryTime)
        } else {
            writer.command([Array("UNLINK".utf8), key])
        }
        stale.remove(copy.name)
        if value?.payload.withView(FilterModule.isFilter) == true { stale.filters.insert(copy.name) }
    }
}
