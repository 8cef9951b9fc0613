import Administration
import Testing

@Suite struct RetentionTests {
    /// Minutes since Monday, 5 January 1970. Retention runs after each snapshot, as in a schedule.
    private func survivors(_ minutes: [Int64], _ retention: Retention) -> [Int64] {
        var kept: [Int64] = []
        for minute in minutes {
            kept.append(minute)
            let times: [Int64] = kept.map { ($0 + 5760) * 60_000 }
            kept = retention.kept(of: times).sorted().map { kept[$0] }
        }
        return kept
    }

    @Test func theLastSnapshotOfEachPeriodStays() {
        let end: Int64 = 4 * 7 * 1440
        let kept = survivors(Array(stride(from: 0, to: end, by: 30)), Retention(last: 2, hourly: 3, daily: 2, weekly: 3))
        let ages: [Int64] = kept.map { end - 30 - $0 }
        #expect(ages == [20_160, 10_080, 1440, 120, 60, 30, 0])
    }

    @Test func periodsWithoutASnapshotDoNotCount() {
        #expect(survivors([0, 1440, 2880, 900_000], Retention(last: 1, daily: 3)) == [1440, 2880, 900_000])
    }
}
