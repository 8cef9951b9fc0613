import Base
import Client
import RESP

/// Asks the masters which keys `--skip-unsupported` leaves out, and reports them. Without that flag it does nothing.
struct SkippedKeyCheck {
    /// How often an import that only follows settles its uncertain names.
    static let interval: Nanoseconds = .milliseconds(10_000)
    private static let pageKeys: Int = 1000

    private let live: LiveImport

    init(_ live: LiveImport) { self.live = live }

    /// Repeats `attempt` until it succeeds.
    func run() throws(Failure) { while try !attempt() { try live.catchUp() } }

    /// Settles the names that are uncertain now. Only the first check after a resume has to scan the source.
    ///
    /// - Returns: false if a connection broke or a master changed.
    func attempt() throws(Failure) -> Bool {
        for link in live.links {
            guard let skipped = link.skipped else { continue }
            let (resets, swaps): (Int, Int) = (link.resets, skipped.swaps)
            guard let info = try advance(link) else { return false }
            if !skipped.isComplete, try !scan(link, info, skipped) { return false }
            var answers: [(names: [[UInt8]], types: [String])] = []
            for database in 0..<ImportCommand.databases {
                let names: [[UInt8]] = skipped.beginCheck(of: database)
                guard let types = try types(of: names, in: database, link) else { return false }
                answers.append((names, types))
            }
            guard try advance(link) != nil, link.resets == resets, skipped.isComplete || skipped.swaps == swaps else {
                return false
            }
            for (database, answer) in answers.enumerated() {
                for (name, type) in zip(answer.names, answer.types) { skipped.settle(name, type: type, in: database) }
            }
            skipped.isComplete = true
        }
        return true
    }

    func report() {
        if live.links[0].skipped == nil { return }
        var types: [String: (count: Int, example: [UInt8])] = [:]
        for link in live.links { link.skipped?.summarize(into: &types) }
        let total: Int = types.values.reduce(0) { $0 + $1.count }
        var (parts, fields): ([String], [(String, Int)]) = ([], [])
        for (type, found) in types.ordered(by: { $0.key < $1.key }) {
            parts.append("\(grouped(Double(found.count))) \(type), such as \(ReplyText.quoted(Array(found.example.prefix(100))))")
            fields.append((type, found.count))
        }
        live.progress.note(
            "skipped \(counted(total, "key")) of unsupported types" + (parts.isEmpty ? "" : ": " + parts.joined(separator: "; ")),
            event: "skipped", ["keys": total, "types": Fields(fields)])
    }

    /// The master's replies to TYPE; nil if it can't answer now.
    func types(of names: [[UInt8]], in database: Int, _ link: SourceLink) throws(Failure) -> [String]? {
        var types: [String] = []
        for start in stride(from: 0, to: names.count, by: SkippedKeyCheck.pageKeys) {
            let commands: [[[UInt8]]] = names[start...].prefix(SkippedKeyCheck.pageKeys).map { [Array("TYPE".utf8), $0] }
            guard let replies = try ask(link, [[Array("SELECT".utf8), Array("\(database)".utf8)]] + commands) else { return nil }
            types += replies.dropFirst().map { $0.text ?? "" }
        }
        return types
    }

    /// Applies the stream up to the master's current offset.
    private func advance(_ link: SourceLink) throws(Failure) -> SourceInfo? {
        let info: SourceInfo
        do throws(Failure) { info = try link.info() } catch {
            live.progress.problem(error.message)
            return nil
        }
        return try live.advance(to: [(link, info)]) ? info : nil
    }

    /// A key that the scan misses was created or renamed meanwhile, so the stream names it.
    private func scan(_ link: SourceLink, _ info: SourceInfo, _ skipped: SkippedKeys) throws(Failure) -> Bool {
        for database in 0..<ImportCommand.databases where info.keys(in: database) > 0 {
            var scan: KeyScan = KeyScan(database: database)
            while !scan.isDone {
                guard let page = try ask(link, scan.commands(count: SkippedKeyCheck.pageKeys)) else { return false }
                let names: [[UInt8]] = try scan.take(page)
                guard let types = try types(of: names, in: database, link) else { return false }
                for (name, type) in zip(names, types) where UnsupportedTypes.includes(type) {
                    try skipped.suspect(name, in: database)
                }
                live.progress.status("scanning", "looking for unsupported keys in \(link.address)", [:])
                if live.links.contains(where: \.hasWork) { try live.step() }
            }
        }
        return true
    }

    private func ask(_ link: SourceLink, _ commands: [[[UInt8]]]) throws(Failure) -> [Reply]? {
        try live.keepAlive()
        if monotonicNow() >= live.target.deadline { return nil }
        let replies: [Reply]
        do throws(Failure) { replies = try link.ask(commands) } catch {
            live.progress.problem(error.message)
            return nil
        }
        guard let refusal = replies.first(where: \.isError), let error = refusal.text else { return replies }
        if !refusal.isTemporaryError && !refusal.isRedirection {
            throw Failure("--skip-unsupported needs SCAN and TYPE, but \(link.address) answered: \(error)")
        }
        live.progress.problem("\(link.address) answered: \(error)")
        return nil
    }
}
