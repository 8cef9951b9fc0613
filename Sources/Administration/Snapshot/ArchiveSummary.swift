import Base
import Client
import Restoring

/// The result of checking a whole log archive: its gaps, and the points that can be restored.
struct ArchiveSummary {
    private typealias Point = (index: LogIndex, time: WallTime)

    private let directory: ArchiveDirectory
    private var entryCount: Int = 0
    private var gaps: [LogArchive.Gap] = []
    /// Each range starts at a snapshot and ends at a gap or at the end of the archive.
    private var ranges: [(first: Point, last: Point)] = []

    /// `kvctl snapshot verify DIR` for a backup directory.
    static func verify(_ directories: [ArchiveDirectory], isJSON: Bool) throws(Failure) -> Int32 {
        var summaries: [ArchiveSummary] = []
        for directory in directories { summaries.append(try ArchiveSummary(directory, showsProgress: !isJSON)) }
        let holds: Bool = summaries.allSatisfy(\.problems.isEmpty)
        let json: String = JSON.object([("holds", "\(holds)"), ("archives", JSON.list(summaries.map(\.json)))]) + "\n"
        Console.output(isJSON ? json : summaries.map(\.text).joined())
        return holds ? 0 : 1
    }

    init(_ directory: ArchiveDirectory, showsProgress: Bool) throws(Failure) {
        self.directory = directory
        let bases: [ArchiveRecovery.Base] = try directory.snapshots().map(\.base).sorted { $0.index < $1.index }
        var unused: ArraySlice<ArchiveRecovery.Base> = bases[...]
        var (entryCount, gaps, ranges) = (entryCount, gaps, ranges)
        func add(_ base: ArchiveRecovery.Base) {
            if base.index <= ranges.last?.last.index ?? .zero && !ranges.isEmpty { return }
            ranges.append(((base.index, base.time), (base.index, base.time)))
        }
        try directory.read(from: .zero, showsProgress: showsProgress) { item in
            switch item {
            case .gap(let gap): gaps.append(gap)
            case .entry(let entry):
                entryCount += 1
                while let base = unused.first, base.index < entry.index { add(unused.removeFirst()) }
                guard let last = ranges.last?.last, last.index.next == entry.index else { return }
                ranges[ranges.count - 1].last = (entry.index, max(last.time, entry.time ?? last.time))
            }
        }
        unused.forEach(add)
        (self.entryCount, self.gaps, self.ranges) = (entryCount, gaps, ranges)
    }

    private var problems: [String] {
        gaps.map { "\($0)" } + (ranges.isEmpty ? ["there is no snapshot of this cluster to start from"] : [])
    }

    var text: String {
        var text: String = "\(problems.isEmpty ? "ok    " : "FAILED") log archive '\(directory.path)' "
        text += "(\(counted(entryCount, "entry", "entries")))\n" + problems.map { "       \($0)\n" }.joined()
        var previous: LogIndex?
        for (first, last) in ranges {
            // This alone is no failure: snapshots may be older than the archive, or newer than its end.
            if let previous, previous.next < first.index {
                text += "can't restore entry \(previous.next) to entry \(first.index.previous)\n"
            }
            previous = last.index
            text += "can restore entry \(first.index) (\(CommandText.text(first.time)))"
            text += first.index == last.index ? "\n" : " to entry \(last.index) (\(CommandText.text(last.time)))\n"
        }
        return text
    }

    private var json: String {
        let gaps: [String] = gaps.map { gap in
            JSON.object([
                ("firstIndex", "\(gap.first)"), ("lastIndex", gap.last.map { "\($0)" } ?? "null"),
                ("damage", gap.damage.map { JSON.string("\($0)") } ?? "null"),
            ])
        }
        let ranges: [String] = ranges.map { first, last in
            JSON.object([
                ("firstIndex", "\(first.index)"), ("firstTime", "\(first.time.milliseconds)"), ("lastIndex", "\(last.index)"),
                ("lastTime", "\(last.time.milliseconds)"),
            ])
        }
        return JSON.object([
            ("directory", JSON.string(directory.path)), ("cluster", JSON.string("\(directory.clusterID)")),
            ("entries", "\(entryCount)"), ("gaps", JSON.list(gaps)), ("restorable", JSON.list(ranges)),
        ])
    }
}
