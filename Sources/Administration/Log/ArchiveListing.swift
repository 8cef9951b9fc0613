import ArgumentParsing
import Base
import Client
import Database
import Restoring

/// `kvctl log inspect DIR` for a backup directory: prints the commands in its log archives, one shard after the other. The results
/// of a search in several shards are ordered by causal time.
struct ArchiveListing {
    /// A search with more results prints them in several ordered groups.
    private static let heldLinesMax: Int = 100_000

    private let values: Values
    private let search: CommandSearch?
    private let namesShards: Bool
    /// How many lines are collected before they are printed.
    private let linesMax: Int
    private var lines: [(time: WallTime, text: String)] = []
    private var problems: [String] = []

    /// Fails after the listing if it has gaps, because a search may then have missed a command.
    static func run(_ backup: ClusterBackup, _ values: Values, search: CommandSearch?) throws(Failure) -> Int32 {
        if values[Tool.brief] { return try ArchiveSummary.verify([backup], isJSON: values[Tool.json]) }
        let chosen: ShardID? = values[ifGiven: Tool.shard].map { ShardID($0) }
        if chosen == nil && backup.isSharded && values[ifGiven: Tool.fromIndex] != nil {
            throw .usage("each shard has its own log; name the shard of --from-index with --shard")
        }
        let shards: [ShardID] = chosen.map { [$0] } ?? Set(backup.archives.map(\.shard) + backup.shards).sorted()
        // A search finds little and may take long, so in one shard it prints at once.
        var listing = ArchiveListing(
            values, search, namesShards: backup.isSharded, linesMax: search == nil ? 1_000 : shards.count > 1 ? heldLinesMax : 1)
        for shard in shards {
            let archives: [ArchiveDirectory] = try backup.archives(of: shard)
            if archives.isEmpty { listing.problems.append("shard \(shard) has no log archive") }
            for archive in archives { try listing.list(archive) }
        }
        listing.flush()
        let problems: [String] = listing.problems
        if problems.isEmpty { return 0 }
        let more: String = problems.count > 20 ? "\n  and \(problems.count - 20) more" : ""
        throw Failure("the listing is incomplete:" + problems.prefix(20).map { "\n  \($0)" }.joined() + more)
    }

    private init(_ values: Values, _ search: CommandSearch?, namesShards: Bool, linesMax: Int) {
        self.values = values
        self.search = search
        self.namesShards = namesShards
        self.linesMax = linesMax
    }

    private mutating func list(_ directory: ArchiveDirectory) throws(Failure) {
        let isJSON: Bool = values[Tool.json]
        let firstIndex = LogIndex(values[ifGiven: Tool.fromIndex] ?? 0)
        let shard: ShardID? = namesShards ? directory.shard : nil
        let place: String = shard.map { "shard \($0): " } ?? ""
        // Earlier entries may hold the first fragments of a large command, or the original of a repeated one.
        let start: LogIndex = ArchiveDirectory.contextStart(for: firstIndex)
        var lister = CommandLister(shortens: !values[Tool.full], search: search)
        // A progress bar would run into the listing on a terminal.
        try directory.read(from: start, showsProgress: !isJSON && !Console.isTerminal) { item in
            switch item {
            case .gap(let gap):
                if gap.last ?? firstIndex >= firstIndex { problems.append("\(place)\(gap)") }
            case .entry(let entry) where entry.kind == .command:
                let listed = entry.payload.withView { lister.list($0) }
                if entry.index < firstIndex { return }
                guard let (time, commands) = listed else {
                    return problems.append("\(place)entry \(entry.index) can't be decoded")
                }
                for command in commands {
                    let text: String =
                        isJSON
                        ? CommandText.fields(command, index: entry.index, time: time, shard: shard).line
                        : CommandText.line(command, index: entry.index, time: time, shard: shard)
                    lines.append((time, text))
                    // A whole argument may have hundreds of megabytes.
                    if lines.count >= linesMax || text.utf8.count > 64 << 10 { flush() }
                }
            case .entry: break
            }
        }
    }

    private mutating func flush() {
        if linesMax == Self.heldLinesMax { lines.sort { $0.time < $1.time } }
        Console.output(exchange(&lines, with: []).map(\.text).joined())
    }
}
