import Base
import Client
import Glibc

/// The output of a live import: a line for each event, and a status. The status is redrawn on a terminal, and otherwise printed
/// every few seconds. With `--json`, every line is an object.
final class LiveImportProgress {
    private static let namedMax: Int = 10

    /// Whether the reader of standard output has gone away. The import then stops at its next safe point.
    private(set) var isClosed: Bool = false
    private let isJSON: Bool
    private let hasBar: Bool
    private var bar: ProgressBar
    private var nextStatus: Instant = Instant(nanoseconds: 0)
    /// The problems that were reported recently, so that a retry loop doesn't repeat them.
    private var problems: [(text: String, until: Instant)] = []
    private var reportedNumbers: [String] = []

    init(isJSON: Bool) {
        self.isJSON = isJSON
        hasBar = !isJSON && isatty(STDERR_FILENO) == 1
        bar = ProgressBar("import:", isWanted: hasBar)
    }

    func clear() { bar.clear() }

    func note(_ message: String, event: String = "note", _ fields: Fields = [:]) {
        bar.clear()
        let object: Fields = ["event": event, "message": message]
        let line: String = isJSON ? (object + fields).line : printable(message) + "\n"
        if Console.tryOutput(line) { return }
        isClosed = true
        Console.error(line)
    }

    /// Prints the documents whose numbers have changed, unless that is the same as the last time.
    func report(_ numbers: ChangedNumbers) {
        let lines: [String] = numbers.lines
        if exchange(&reportedNumbers, with: lines) == lines { return }
        if isJSON { return note(lines.joined(separator: "\n"), event: "changedNumbers", numbers.fields) }
        for line in lines { note(line) }
    }

    /// Names the stale keys when the import stops. If the source is lost, the operator may keep what the cluster has.
    func report(outdated keys: [StaleKeys]) {
        let count: Int = keys.reduce(0) { $0 + $1.names.count }
        if count == 0 { return }
        let first: [StaleKeys.Name] = Array(keys.flatMap { $0.names.prefix(Self.namedMax) }.prefix(Self.namedMax))
        let list: [Fields] = first.map { ["key": String(decoding: $0.key.prefix(200), as: UTF8.self), "database": $0.database] }
        note(
            "warning: Coracle lacks the last changes of \(counted(count, "key")) until the import resumes: "
                + first.map { describe(key: $0.key, in: $0.database) }.joined(separator: ", ")
                + (count > first.count ? " and \(grouped(Double(count - first.count))) more" : ""),
            event: "outdatedKeys", ["count": count, "first": list])
    }

    /// Reports an error that the import will retry.
    func problem(_ message: String) {
        let now: Instant = monotonicNow()
        problems.removeAll { $0.until <= now }
        if problems.contains(where: { $0.text == message }) { return }
        problems.append((message, now + .milliseconds(10_000)))
        note("\(message); retrying", event: "retry")
    }

    func status(_ state: String, _ detail: @autoclosure () -> String, _ fields: @autoclosure () -> Fields) {
        if monotonicNow() < nextStatus { return }
        // Measuring the lag can take long if a master hangs.
        defer { nextStatus = monotonicNow() + .milliseconds(hasBar ? 100 : isJSON ? 1000 : 5000) }
        if hasBar { return bar.show(status: "\(state), \(detail())") }
        note("\(state), \(detail())", event: "status", ["state": state] + fields())
    }
}
