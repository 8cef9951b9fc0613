import ArgumentParsing
import Base
import Client
import Storage

/// `kvctl log inspect DIR`: prints a stopped node's write-ahead log and checks whether the node could start from it.
enum LogCommand {
    /// Totals for the summary line.
    private struct Counts {
        var frames = 0
        var records = 0
        var entries = 0
        var bad = 0
        var firstIndex: UInt64?
        var lastIndex: UInt64?
    }

    /// Prints the log. Fails if the node's recovery would reject the log.
    static func run(_ values: Values) throws(Failure) -> Int32 {
        if values[Tool.brief] && values[Tool.commandsOnly] { throw .usage("give either --brief or --commands, not both") }
        let search = try LogSearch.chosen(values)
        if values[Tool.brief] && search != nil { throw .usage("--brief prints no commands, so it can't search for one") }
        if let backup = try ClusterBackup.chosen(at: values[Tool.directory]) {
            return try ArchiveListing.run(backup, values, search: search)
        }
        if values[ifGiven: Tool.shard] != nil { throw .usage("a node's directory has the log of one shard; omit --shard") }
        let directory = try LogDirectory(values[Tool.directory])
        if !fileExists("\(directory.path)/\(NodeIdentity.fileName.text)") {
            let names: [String] = (try? directoryEntries(directory.path)) ?? []
            if names.contains(where: { BackupName($0)?.isStored == true }) {
                throw Failure(
                    "'\(directory.path)' has snapshots, but no log archive. If you copied it, include the 0-log-* or .log-* "
                        + "directories. Otherwise restore a snapshot, or run 'kvctl recover' on the nodes' directories")
            }
            throw Failure(
                "can't read the log in '\(directory.path)': it has no identity file; pass one node's own directory, such as data/node-1, or a backup directory with a log archive"
            )
        }
        let isJSON = values[Tool.json]
        let isTable = !isJSON && !values[Tool.commandsOnly] && search == nil
        var listing = LogListing(values, search: search)
        var counts = Counts()
        // Buffer the output, because a log can have millions of lines.
        var pending = isTable ? Colour.faint.paint(LogText.heading) : ""
        let refusal: StorageError?
        do {
            let identity = try directory.identity()
            if isTable { Console.output("node \(identity.nodeID) of cluster \(identity.clusterID), in '\(directory.path)'\n") }
            refusal = try LogInspector.inspect(directory.files, identity: identity) { record in
                count(record, &counts)
                pending += listing.lines(for: record)
                if pending.utf8.count > 64 << 10 {
                    Console.output(pending)
                    pending = ""
                }
            }
        } catch {
            throw Failure("can't read the log in '\(directory.path)': \(error)")
        }
        Console.output(pending)
        if isTable { Console.output(summary(counts)) }
        if let refusal { throw Failure("a node would refuse to start with this log: \(refusal)") }
        return 0
    }

    private static func count(_ record: InspectedRecord, _ counts: inout Counts) {
        if case .bad = record.verdict { counts.bad += 1 }
        if record.verdict != .good { return }
        switch record.kind {
        case .segment, .unreadable: break
        case .frame: counts.frames += 1
        case .entry:
            counts.records += 1
            counts.entries += 1
            if let index = record.index?.rawValue {
                counts.firstIndex = counts.firstIndex.map { min($0, index) } ?? index
                counts.lastIndex = index
            }
        default: counts.records += 1
        }
    }

    private static func summary(_ counts: Counts) -> String {
        var text = "\(counts.frames) frames with \(counts.records) records, including \(counts.entries) log entries"
        if let first = counts.firstIndex, let last = counts.lastIndex { text += " (index \(first) to \(last))" }
        return text + (counts.bad == 0 ? ", all checksums good\n" : ", \(Colour.red.paint("\(counts.bad) bad"))\n")
    }
}
