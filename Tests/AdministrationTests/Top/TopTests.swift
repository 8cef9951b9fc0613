import Base
import RESP
import Testing
import Administration
import Client

@testable import TestSupport

/// The rates that `kvctl top` computes from two samples of the counters.
@Suite struct TopTests {
    private func view(_ later: String) -> TopView {
        let first = "run_id:a\r\nused_cpu_user:1.0\r\ncmdstat_set:calls=100,usec=900,failed_calls=0\r\n"
        let node = NodeStatus(id: 1, client: Address(port: 7001), peer: nil, process: nil, state: .running)
        return TopView(
            ClusterStatus([node]), before: [1: NodeCounters(info: first, at: Instant(nanoseconds: 0))],
            now: [1: NodeCounters(info: later, at: Instant(nanoseconds: 2_000_000_000))])
    }

    @Test func ratesCoverTheLastInterval() {
        let view = view("run_id:a\nused_cpu_user:2\ncmdstat_set:calls=300,usec=100900,failed_calls=4\ncmdstat_info:calls=9")
        expectEqual(view.lines.last?.text, "set      100    0.50 ms  2")
        #expect(view.json.contains(#""commandsPerSecond":100.00,"meanMicroseconds":500.00,"errorsPerSecond":2.00,"cores":0.50"#))
    }

    @Test(arguments: ["run_id:b\ncmdstat_set:calls=300", "run_id:a\ncmdstat_set:calls=3", "run_id:a\ncmdstat_set:calls=inf", ":"])
    func resetCountersGiveNoRate(_ info: String) {
        #expect(view(info).json.contains(#""commandsPerSecond":null"#))
    }

    @Test func controlCharactersFromAServerAreEscaped() {
        let text = view("run_id:a\ncmdstat_set:calls=100\ncmdstat_\u{1B}[2J\u{9B}:calls=1e19").lines.map(\.text).joined()
        #expect(text.contains("[2J") && text.utf8.allSatisfy { (0x20..<0x7F).contains($0) })
    }
}
