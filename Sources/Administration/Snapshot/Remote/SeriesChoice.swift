import ArgumentParsing
import Base
import Client
import Database
import Restoring
import Transfer

/// Decides which of several series a restore may use (docs/internals/log-archive.md, "Choosing a series").
///
/// Their names tell only when a schedule began them. The one that began last may have ended first, or hold an empty cluster.
struct SeriesChoice {
    private typealias Candidate = (series: RemoteSeries, survey: SeriesSurvey)

    /// The operator may not want to wait for the key counts of a larger download.
    private static let quickBytesMax: Int = 256 << 20

    /// Ordered by name.
    private let all: [RemoteSeries]
    private let surveys: [Result<SeriesSurvey, Failure>]
    /// Those with a survey. The one that reaches furthest comes first.
    private let candidates: [Candidate]

    /// The series to try, in order.
    ///
    /// - Throws: with a list of the series, unless they are of one history.
    static func series(among all: [RemoteSeries], for point: PointInTimeRecovery.Target, isJSON: Bool) throws(Failure)
        -> [RemoteSeries]
    {
        if all.count == 1 { return all }
        Console.error("comparing \(all.count) series\n")
        let choice: SeriesChoice = SeriesChoice(all)
        if let doubt = try choice.doubt(isQuiet: isJSON) { throw choice.refusal(because: doubt, isJSON: isJSON) }
        let best: Candidate = choice.candidates[0]
        Console.error(
            "they are of one history; '\(best.series.name)' reaches furthest, to "
                + "\(CommandText.text(best.survey.end))\n")
        let others: [Candidate] = choice.candidates.dropFirst().filter {
            switch point {
            // Another series would lack the last writes.
            case .endOfLog: false
            case .time(let time): $0.survey.end.milliseconds >= time.milliseconds
            case .index: true
            }
        }
        return [best.series] + others.map(\.series)
    }

    private init(_ all: [RemoteSeries]) {
        self.all = all
        surveys = all.map { series in Result { () throws(Failure) in try SeriesSurvey(series) } }
        let surveyed: [Candidate] = zip(all, surveys).compactMap { series, survey in (try? survey.get()).map { (series, $0) } }
        candidates = surveyed.sorted { ($0.survey.end, $0.series.name) > ($1.survey.end, $1.series.name) }
    }

    /// Why the series may belong to different histories; nil if they belong to one.
    private func doubt(isQuiet: Bool) throws(Failure) -> String? {
        for case (let series, .failure(let failure)) in zip(all, surveys) {
            return "'\(series.name)' can't be compared with the others: \(failure.message)"
        }
        for (earlier, one) in candidates {
            for (later, other) in candidates where earlier.name < later.name {
                if one.clusterID != other.clusterID { return "they are of different clusters" }
                if !other.history.mayContinue(one.history) || one.contradicts(other) || BackupSeries.followsDataLoss(later.name) {
                    return "the cluster lost data, or started again empty, before '\(later.name)'"
                }
            }
        }
        if candidates.allSatisfy(\.survey.history.isNamed) { return nil }
        // Without history IDs, a cluster that started again empty may have outgrown the old log. But it did not exist yet when the old
        // one ended.
        let best: Candidate = candidates[0]
        guard let end = candidates.dropFirst().map({ $0.survey.positions.last?.time ?? $0.survey.end }).min(),
            end < best.survey.begin
        else { return nil }
        if let first = try best.series.firstReport(isQuiet: isQuiet), first <= end { return nil }
        return "the cluster may have started again empty before '\(best.series.name)'"
    }

    private func refusal(because doubt: String, isJSON: Bool) -> Failure {
        let bytes: Int = all.reduce(0) { $0 + $1.newestSnapshotBytes }
        if bytes > Self.quickBytesMax {
            Console.error(
                "you must choose a series, because \(doubt). Counting their keys downloads at least \(byteSize(Int64(bytes))). "
                    + "If you know which one you need, press Ctrl-C and name it:\n"
                    + TextTable(rows(keys: all.map { _ in nil })).text)
        }
        let keys: [Int?] = all.map { series in
            do throws(Failure) { return try series.keyCount(isQuiet: isJSON) } catch {
                Console.error("can't count the keys of '\(series.name)': \(error.message)\n")
                return nil
            }
        }
        if isJSON { Console.output((["series": rows(keys: keys)] as Fields).line) }
        return Failure(
            "nothing was restored, because the series may belong to different histories: \(doubt). Choose one, and run the "
                + "command again with its path:\n" + TextTable(rows(keys: keys)).text.dropLast())
    }

    private func rows(keys: [Int?]) -> [Fields] {
        all.enumerated().map { number, series in
            let end: WallTime? = try? surveys[number].get().end
            return [
                "path": Column("SERIES", series.remote.path, text: shellWord(series.remote.path)),
                "firstTime": Column("FROM", series.begin, text: CommandText.text(series.begin)),
                "lastTime": Column("TO", end, text: end.map(CommandText.text)),
                "keys": Column("KEYS", keys[number], text: keys[number].map { grouped(Double($0)) }),
            ]
        }
    }
}
