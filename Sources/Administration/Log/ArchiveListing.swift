import ArgumentParsing
import Base
import Client
import Database
import Restoring

/// `kvctl log inspect DIR` for a backup directory: prints the commands in its log archive.
enum ArchiveListing {
    /// Fails after the listing if it has gaps, because a search may then have missed a command.
    static func run(_ directory: ArchiveDirectory, _ values: Values, search: CommandSearch?) throws(Failure) -> Int32 {
        let isJSON: Bool = values[Tool.json]
        if values[Tool.brief] { return try ArchiveSummary.verify([directory], isJSON: isJSON) }
        let firstIndex = LogIndex(values[ifGiven: Tool.fromIndex] ?? 0)
        // Start one file earlier: it may hold the first fragments of a large command, or the original of a repeated one.
        let start: LogIndex = try directory.log().files.filter { $0 <= firstIndex }.suffix(2).first ?? .zero
        var lister = CommandLister(shortens: !values[Tool.full], search: search)
        var problems: [String] = []
        var pending: String = ""
        // A progress bar would run into the listing on a terminal.
        try directory.read(from: start, showsProgress: !isJSON && !Console.isTerminal) { item in
            switch item {
            case .gap(let gap):
                if gap.last ?? firstIndex >= firstIndex { problems.append("\(gap)") }
            case .entry(let entry) where entry.kind == .command:
                let listed = entry.payload.withView { lister.list($0) }
                if entry.index < firstIndex { return }
                guard let (time, commands) = listed else { return problems.append("entry \(entry.index) can't be decoded") }
                for command in commands {
                    pending +=
                        isJSON
                        ? CommandText.json(command, index: entry.index, time: time) + "\n"
                        : CommandText.line(command, index: entry.index, time: time)
                }
                // A search finds little and may take long, so it prints at once.
                if pending.utf8.count > (search == nil ? 64 << 10 : 0) { Console.output(exchange(&pending, with: "")) }
            case .entry: break
            }
        }
        Console.output(pending)
        if problems.isEmpty { return 0 }
        let more: String = problems.count > 20 ? "\n  and \(problems.count - 20) more" : ""
        throw Failure("the listing is incomplete:" + problems.prefix(20).map { "\n  \($0)" }.joined() + more)
    }
}
