import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct TimelineTests {
    /// The rows of the diagram, without its header.
    private func picture(_ trace: [String]) -> [String] {
        var timeline = Timeline()
        for line in trace { timeline.add(line) }
        return Array(timeline.lines.drop { !$0.contains("# leader") }.dropFirst().prefix { !$0.isEmpty })
    }

    @Test func votesAndStateFilesAreDrawnAsArrows() {
        let trace = [
            "1.0 s node 1 starts", "1.0 s node 2 starts", "1.0 s node 3 starts", "1.1 s node 3 is candidate in term 1",
            "1.2 s node 1 votes for node 3 in term 1", "1.3 s node 3 is leader in term 1",
            "1.4 s node 2 installs a state file of node 3 through entry 9", "1.5 s node 1 crashes", "1.5 s node 1 is down",
        ]
        expectEqual(
            picture(trace).suffix(4),
            [
                "       1.2  |---->:   node 1 votes for node 3 in term 1",
                "       1.3  |  |  L   node 3 is leader in term 1",
                "       1.4  |  |<-#   node 2 installs a state file of node 3 through entry 9",
                "       1.5  X  |  #   node 1 crashes",
            ])
    }

    @Test func timelineShowsTheClusterThatFailed() {
        let trace = ["1.0 s node 1 starts", "    1.5 s node 1 crashes"]
        expectEqual(picture(trace), ["       1.5  X   node 1 crashes"])
        expectEqual(picture(trace + ["1.1 s " + ContinuationRunner.endOfContinuation]), ["       1.0  o   node 1 starts"])
    }
}
