import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What a node concludes from its peers' clocks, and what it tells the operator (docs/decisions/0054-majority-time.md).
@Suite struct ClockWarningTests {
    private let bench: Bench
    private let time: ClusterTime
    private let start: Now

    init() throws {
        bench = try Bench()
        (time, start) = (bench.components.replication.time, bench.context.now)
        time.set(start)
    }

    /// Sets the machine's clocks to this many milliseconds after the start, with an error of the wall clock.
    private func setClocks(to milliseconds: Int64, error: Int64 = 0) {
        let wall = WallTime(microseconds: start.wall.microseconds + (milliseconds + error) * 1000)
        time.set(Now(instant: start.instant + .milliseconds(UInt64(milliseconds)), wall: wall))
    }

    /// Both peers have just shown a time that is this many milliseconds ahead.
    private func hearPeers(ahead milliseconds: Int64) {
        let offset: Int64 = ClusterClock.offset(start.wall, at: start.instant) + milliseconds * 1000
        for peer in bench.transport.peers { peer.clock = .init(offsets: offset...offset, takenAt: bench.context.now.instant) }
        time.compareClocks()
    }

    @Test func aClockBeyondTheToleranceIsReportedWithItsError() {
        for (ahead, expected): (Int64, String?) in [
            (100, nil), (-100, nil), (101, "101 ms behind"), (-101, "101 ms ahead of"), (9999, "9999 ms behind"),
            (10_000, "10 s behind"),
        ] {
            hearPeers(ahead: ahead)
            #expect(
                (time.warning ?? "").fits(
                    expected.map { "this node's clock is \($0) the cluster's time, and is not used: …" } ?? ""))
            expectEqual(bench.context.now.wall.milliseconds - start.wall.milliseconds, expected == nil ? 0 : ahead)
        }
    }

    @Test func changesAreLoggedAtMostEveryTenSeconds() {
        func lines(at milliseconds: Int64, peersAhead: Int64) -> [String] {
            setClocks(to: milliseconds)
            hearPeers(ahead: peersAhead)
            return bench.takeLog()
        }
        expectLines(lines(at: 0, peersAhead: 0))
        expectLines(lines(at: 0, peersAhead: 500), "warning: this node's clock is 500 ms behind …")
        expectLines(lines(at: 9999, peersAhead: 0))
        expectLines(lines(at: 10_000, peersAhead: 0), "notice: this node's clock agrees with the cluster's time again")
        expectLines(lines(at: 30_000, peersAhead: 0))
    }

    @Test func aLogThatIsAheadOfTheClocksByOverASecondIsReported() {
        bench.joinCluster()
        setClocks(to: 0, error: -1000)
        #expect(time.warning == nil)
        setClocks(to: 0, error: -1001)
        expectEqual(time.warning?.fits("the cluster's time is 1001 ms ahead of this node's clock: …"), true)
        setClocks(to: 1600, error: -1001)
        expectEqual(bench.context.now.wall.milliseconds - start.wall.milliseconds, 1500)
    }

    @Test func withoutRecentReadingsAJumpIsMeasuredAgainstTheLastAgreedTime() {
        hearPeers(ahead: 0)
        setClocks(to: 2001)
        time.compareClocks()
        // The agreed time may have drifted by 1/16 of the 2001 ms, in addition to the tolerance.
        for (error, used): (Int64, Int64) in [(200, 200), (300, 0), (-300, 0), (0, 0)] {
            setClocks(to: 2001, error: error)
            expectEqual(bench.context.now.wall.milliseconds - start.wall.milliseconds, 2001 + used, "\(error)")
        }
    }

    @Test func aReadingLiesBetweenTheEchoedTimeAndItsArrival() {
        let link: PeerLink = bench.link(to: 1)
        setClocks(to: 1000)
        /// The reading's offsets in milliseconds. The peer's clock shows the start time.
        func offsets(echoed milliseconds: UInt64, keepsLast: Bool = false, wall: Int64? = nil, reported: UInt64 = 1) -> [Int64] {
            if !keepsLast { bench.peer(1).clock = nil }
            let shown = UInt64(bitPattern: wall ?? start.wall.microseconds)
            wireIntegers(shown, reported, milliseconds * 1_000_000).withView { view in
                var reader = ByteReader(view)
                time.receiveClock(&reader, of: bench.peer(1), on: link)
            }
            let range: ClosedRange<Int64>? = bench.peer(1).clock?.offsets
            return range.map { [$0.lowerBound, $0.upperBound].map { ($0 - start.wall.microseconds) / 1000 } } ?? []
        }
        // The link was opened at the instant 1000, and the frame arrives at 2000.
        expectEqual([0, 1900, 2025, 2026].map { offsets(echoed: $0) }, [[-2000, -1000], [-2000, -1900], [-2000, -2000], []])
        expectEqual(offsets(echoed: 1900), offsets(echoed: 1500, keepsLast: true))
        let (wallMax, instantMax): (Int64, UInt64) = (1 << 58, 1 << 62)
        expectEqual([wallMax, wallMax + 1, -wallMax - 1].map { offsets(echoed: 0, wall: $0).isEmpty }, [false, true, true])
        expectEqual([instantMax, instantMax + 1].map { offsets(echoed: 0, reported: $0).isEmpty }, [false, true])
    }
}
