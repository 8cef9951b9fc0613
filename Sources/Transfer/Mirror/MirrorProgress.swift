import Base
import Client
import Database
import Glibc

/// Counts what a mirror does, and prints its state: as a progress line on a terminal, otherwise line by line.
final class MirrorProgress {
    /// Raw values are in the JSON output.
    private enum State: String { case connecting, resyncing, following, comparing, finished }

    /// Keys written to the target, keys deleted there, and keys that a resync found equal.
    var copied: Int = 0
    var deleted: Int = 0
    var equal: Int = 0
    /// Updates of a list or stream that sent only its changes.
    var patched: Int = 0
    /// The number of keys in the source.
    var keys: Int = 0
    var scanned: (done: Int, total: Int) = (0, 0)
    var dropsFieldTTLs: Bool = false
    /// The keys that the source has evicted during the cut-over.
    var evicted: Int = 0
    let numbers: ChangedNumbers

    private let isJSON: Bool
    /// Whether the mirror finishes without a signal.
    private let finishes: Bool
    private let hasBar: Bool
    private var bar: ProgressBar
    private var state: State = .connecting
    private var resyncs: Int = 0
    /// The target has every write that was acknowledged before this time, apart from `backlog`.
    private var currentAsOf: Instant?
    private var backlog: LargeKeys.Backlog = LargeKeys.Backlog()
    private var nextLine: Instant = .never
    private var warnings: Set<String> = []
    /// The reasons that were printed since the last connection. Each node has its own, and they recur with every attempt.
    private var interruptions: [String] = []

    init(_ name: String, isJSON: Bool, finishes: Bool, numbers: ChangedNumbers) {
        self.numbers = numbers
        (self.isJSON, self.finishes) = (isJSON, finishes)
        hasBar = !isJSON && isatty(STDERR_FILENO) == 1
        bar = ProgressBar(name, isWanted: hasBar)
    }

    private var lagMilliseconds: UInt64? { lag(since: backlog.oldest?.changedAt ?? .never) }
    /// The lag of the small keys, and of the ends of lists and streams.
    private var endsLagMilliseconds: UInt64? { lag(since: backlog.oldestAtEnds) }

    private func lag(since time: Instant) -> UInt64? { currentAsOf.map { (monotonicNow() - min($0, time)).rawValue / 1_000_000 } }

    // MARK: events

    func beginResync(isComparison: Bool) {
        scanned = (0, 0)
        interruptions = []
        if isComparison {
            equal = 0
            numbers.removeAll()
            return enter(.comparing, "comparing all keys")
        }
        resyncs += 1
        enter(.resyncing, "\(resyncs == 1 ? "copying" : "resyncing") \(counted(keys, "key"))")
    }

    func isCurrent(asOf time: Instant, except backlog: LargeKeys.Backlog) {
        self.backlog = backlog
        currentAsOf = time
        if state == .resyncing {
            enter(
                .following,
                "in sync (\(counts))" + (finishes ? "" : ". To finish, stop the writers and run: kill -USR1 \(getpid())"))
        }
    }

    func reachedZeroLag() { enter(.comparing, "the lag is zero") }

    func interrupted(_ reason: String) {
        if interruptions.contains(reason) { return show() }
        interruptions = interruptions.suffix(31) + [reason]
        enter(.connecting, "reconnecting: \(reason)")
    }

    func warnOnce(_ text: String) {
        if !warnings.insert(text).inserted { return }
        bar.clear()
        Console.error("warning: \(text)\n")
    }

    func finished(_ text: String, _ account: KeyAccount, differences: Int, compared: Bool) {
        state = .finished
        for line in numbers.lines + [account.text] where !isJSON { print(line) }
        let fields: Fields = [
            "differences": differences, "compared": compared, "droppedFieldTTLs": dropsFieldTTLs, "evicted": evicted,
        ]
        print(text, fields + account.fields + numbers.fields)
    }

    // MARK: output

    func show() {
        if hasBar { return bar.show(status: status) }
        if monotonicNow() >= nextLine { print(nil) }
    }

    func clear() { bar.clear() }

    private func enter(_ next: State, _ message: String) {
        state = next
        print(message)
    }

    private var counts: String {
        "\(grouped(Double(copied))) copied, \(grouped(Double(deleted))) deleted, \(grouped(Double(equal))) already equal"
            + (patched == 0 ? "" : ", \(grouped(Double(patched))) patched")
    }

    private var percent: Int? {
        state == .resyncing || state == .comparing ? min(100, scanned.done * 100 / max(1, scanned.total)) : nil
    }

    private var status: String {
        state.rawValue + (percent.map { " \($0) %" } ?? "") + (lagMilliseconds.map { ", lag \(grouped(Double($0))) ms" } ?? "")
            + backlogNote + ": " + counts
    }

    private var backlogNote: String {
        guard state == .following, let key = backlog.oldest?.key, let lag = endsLagMilliseconds else { return "" }
        let others: String = backlog.keys == 1 ? "" : " and \(counted(backlog.keys - 1, "more large key"))"
        return
            " for \(describe(key: key.name, in: key.database))\(others), \(grouped(Double(lag))) ms for small keys and the ends of queues"
    }

    private func print(_ message: String?, _ more: Fields = [:]) {
        nextLine = monotonicNow() + .milliseconds(isJSON ? 1000 : 10_000)
        bar.clear()
        if !isJSON { return Console.output((message ?? status) + "\n") }
        let fields: Fields = [
            "state": state.rawValue, "message": message, "lagMilliseconds": lagMilliseconds, "percent": percent, "keys": keys,
            "copied": copied, "deleted": deleted, "equal": equal, "resyncs": resyncs, "patched": patched,
            "endsLagMilliseconds": endsLagMilliseconds, "waitingKeys": backlog.keys,
            "slowestKey": backlog.oldest.map { String(decoding: $0.key.name.prefix(200), as: UTF8.self) },
        ]
        Console.output((fields + more).line)
    }
}
