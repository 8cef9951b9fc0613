import Base
import Client
import Database
import Restoring
import Storage

/// The result of checking a whole log archive: its gaps, and the points that can be restored.
struct ArchiveSummary {
    private typealias Point = (index: LogIndex, time: WallTime)

    private let directory: ArchiveDirectory
    /// False for the archive of a removed or replaced shard, whose snapshots may be gone.
    private let needsSnapshot: Bool
    private var entryCount: Int = 0
    private var gaps: [LogArchive.Gap] = []
    /// The errors of the snapshot parts at which a range would have started.
    private var damagedParts: [String] = []
    /// Each range starts at an intact snapshot part and ends at a gap or at the end of the archive.
    private var ranges: [(first: Point, last: Point)] = []
    /// The last point that the archive reaches, if a later snapshot shows that the log went on.
    private var stoppedAt: Point?

    /// `kvctl snapshot verify DIR` for a backup directory.
    static func verify(_ backups: [ClusterBackup], isJSON: Bool) throws(Failure) -> Int32 {
        var summaries: [ArchiveSummary] = []
        var problems: [String] = []
        var text: String = ""
        for backup in backups {
            if !isJSON { try backup.mentionSetAside() }
            var own: [ArchiveSummary] = []
            for directory in backup.archives { own.append(try ArchiveSummary(directory, in: backup, showsProgress: !isJSON)) }
            let absent: [ShardID] = backup.shards.filter { shard in !backup.archives.contains { $0.shard == shard } }
            problems += absent.map { "'\(backup.path)' has no log archive of shard \($0)" }
            text += own.map(\.text).joined() + commonRange(of: own, in: backup)
            summaries += own
        }
        let holds: Bool = problems.isEmpty && summaries.allSatisfy(\.problems.isEmpty)
        let fields: Fields = ["holds": holds, "archives": summaries.map(\.fields), "problems": problems]
        Report(fields, text: problems.map { "FAILED \($0)\n" }.joined() + text).print(asJSON: isJSON)
        return holds ? 0 : 1
    }

    /// The line with the times that the newest ranges of all shards share; empty for one shard.
    private static func commonRange(of summaries: [ArchiveSummary], in backup: ClusterBackup) -> String {
        let newest: [(first: Point, last: Point)] = backup.shards.compactMap { shard in
            summaries.filter { $0.directory.shard == shard }.flatMap(\.ranges).max { $0.last.time < $1.last.time }
        }
        guard newest.count > 1, newest.count == backup.shards.count, let first = newest.map(\.first.time).max(),
            let end = newest.map(\.last.time).min(), first.milliseconds < end.milliseconds
        else { return "" }
        // --until includes the whole millisecond, and every shard needs a later entry.
        let last: WallTime = WallTime(microseconds: end.microseconds - 1000)
        return "all \(newest.count) shards can be restored from \(CommandText.text(first)) to \(CommandText.text(last))\n"
    }

    init(_ directory: ArchiveDirectory, in backup: ClusterBackup, showsProgress: Bool) throws(Failure) {
        self.directory = directory
        // The header of a part names no identity, so a shard's snapshots are divided among its archives by time.
        let own: [ArchiveDirectory] = try backup.archives(of: directory.shard)
        let start: WallTime? = try own.prefix(while: { $0 !== directory }).last?.endTime()
        let end: WallTime? = own.last === directory ? nil : try directory.endTime() ?? WallTime(microseconds: 0)
        needsSnapshot = own.count == 1 && backup.shards.contains(directory.shard)
        let parts: [ScheduledSnapshot.Part] = backup.snapshots.compactMap { $0.parts(of: directory.shard).first }
            .filter { part in (start.map { part.base.time > $0 } ?? true) && (end.map { part.base.time <= $0 } ?? true) }
            .sorted { $0.base.index < $1.base.index }
        var unused: ArraySlice<ScheduledSnapshot.Part> = parts[...]
        var (entryCount, gaps, ranges, damagedParts) = (entryCount, gaps, ranges, damagedParts)
        func add(_ part: ScheduledSnapshot.Part) {
            let base: ArchiveRecovery.Base = part.base
            if base.index <= ranges.last?.last.index ?? .zero && !ranges.isEmpty { return }
            // A restore falls back to older snapshots, so the whole range depends only on its first one.
            if let damage = part.damage() { return damagedParts.append(damage) }
            ranges.append(((base.index, base.time), (base.index, base.time)))
        }
        try directory.read(from: .zero, showsProgress: showsProgress) { item in
            switch item {
            case .gap(let gap): gaps.append(gap)
            case .entry(let entry):
                entryCount += 1
                while let part = unused.first, part.base.index < entry.index { add(unused.removeFirst()) }
                guard let last = ranges.last?.last, last.index.next == entry.index else { return }
                ranges[ranges.count - 1].last = (entry.index, max(last.time, entry.causalTime ?? last.time))
            }
        }
        let archivedCount: Int = max(1, ranges.count)
        unused.forEach(add)
        if ranges.count > archivedCount, let newest = ranges.last, ranges[archivedCount - 1].last.index.next < newest.first.index
        {
            stoppedAt = ranges[archivedCount - 1].last
        }
        (self.entryCount, self.gaps, self.ranges, self.damagedParts) = (entryCount, gaps, ranges, damagedParts)
    }

    private var problems: [String] {
        let stop: [String] = [stoppedAt].compactMap { $0 }.map {
            "the archive has stopped at entry \($0.index) (\(CommandText.text($0.time))), but a snapshot is newer; check the schedule's log"
        }
        let damage: [String] = gaps.map { "\($0)" } + damagedParts
        return damage + stop
            + (ranges.isEmpty && needsSnapshot ? ["there is no snapshot of this cluster to start from"] : [])
    }

    var text: String {
        var text: String = "\(problems.isEmpty ? "ok    " : "FAILED") log archive '\(directory.path)' "
        text += "(\(counted(entryCount, "entry", "entries")))\n" + problems.map { "       \($0)\n" }.joined()
        var previous: LogIndex?
        for (first, last) in ranges {
            // This alone is no failure: snapshots may be older than the archive.
            if let previous, previous.next < first.index {
                text += "can't restore entry \(previous.next) to entry \(first.index.previous)\n"
            }
            previous = last.index
            text += "can restore entry \(first.index) (\(CommandText.text(first.time)))"
            text += first.index == last.index ? "\n" : " to entry \(last.index) (\(CommandText.text(last.time)))\n"
        }
        return text
    }

    private var fields: Fields {
        let gaps: [Fields] = gaps.map { ["firstIndex": $0.first, "lastIndex": $0.last, "damage": $0.damage?.description] }
        let ranges: [Fields] = ranges.map {
            ["firstIndex": $0.index, "firstTime": $0.time, "lastIndex": $1.index, "lastTime": $1.time]
        }
        return [
            "directory": directory.path, "cluster": directory.clusterID, "shard": directory.shard, "entries": entryCount,
            "gaps": gaps, "restorable": ranges, "damagedParts": damagedParts, "stoppedAtIndex": stoppedAt?.index,
        ]
    }
}
