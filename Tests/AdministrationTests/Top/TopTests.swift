import Base
import RESP
import Testing
import Administration
import Client

@testable import TestSupport

/// The rates that `kvctl top` computes from two samples of the counters.
@Suite struct TopTests {
    private func view(_ later: String, top: Reply? = nil) -> TopView {
        let first =
            "run_id:a\r\nused_cpu_user:1.0\r\ncmdstat_set:calls=100,usec=900,failed_calls=0\r\n"
            + "used_cpu_user_main_thread:0\r\nused_cpu_sys_main_thread:0\r\n"
        let node = NodeStatus(id: 1, client: Address(port: 7001), peer: nil, process: nil, state: .running)
        return TopView(
            ClusterStatus([node]), before: [1: NodeCounters(info: first, at: Instant(nanoseconds: 0))],
            now: [1: NodeCounters(info: later, top: top, at: Instant(nanoseconds: 2_000_000_000))])
    }

    @Test func ratesCoverTheLastInterval() {
        let view = view("run_id:a\nused_cpu_user:2\ncmdstat_set:calls=300,usec=100900,failed_calls=4\ncmdstat_info:calls=9")
        expectEqual(view.lines.last?.text, "set      100    0.50 ms  2")
        #expect(
            view.fields.line.contains(
                #""commandsPerSecond":100.00,"meanMicroseconds":500.00,"errorsPerSecond":2.00,"cores":0.50"#))
    }

    @Test(arguments: [
        (0.2, 1.6, 0, "90% of a core, 88% of it in the kernel; --io-threads would"), (0.2, 1.6, 1, "only cheaper commands"),
        (1.6, 0.2, 0, "only cheaper commands"), (0.2, 1.0, 0, nil),
    ])
    func aBusyMainThreadIsASuspect(user: Double, system: Double, threads: Int, text: String?) {
        let later = "run_id:a\ncmdstat_set:calls=300\nio_threads_active:\(threads)\n"
        let view = view(later + "used_cpu_user_main_thread:\(user)\nused_cpu_sys_main_thread:\(system)")
        let lines = view.lines.map(\.text).filter { $0.hasPrefix("busy thread: node 1") }
        expectEqual(lines.map { $0.contains(text ?? "") }, text == nil ? [] : [true])
    }

    @Test(arguments: ["run_id:b\ncmdstat_set:calls=300", "run_id:a\ncmdstat_set:calls=3", "run_id:a\ncmdstat_set:calls=inf", ":"])
    func resetCountersGiveNoRate(_ info: String) {
        #expect(view(info).fields.line.contains(#""commandsPerSecond":null"#))
    }

    private func row(_ numbers: [String: Int64], _ others: [String: Reply] = [:]) -> Reply {
        .array(numbers.mapValues(Reply.integer).merging(others) { a, _ in a }.flatMap { [.bulk(Array($0.key.utf8)), $0.value] })
    }

    /// Two seconds of a node with every problem, or with none if `scale` is 1.
    private func report(scale: Int64, busy: Int64 = 0) -> Reply {
        let name: Reply = .bulk([0x1B, 0x5B, 0xFF, 0x61])
        let slow: Reply = row(["us": 300_000, "age-ms": 4000], ["command": .array([.bulk(Array("EVAL".utf8)), name])])
        return row(
            [
                "milliseconds": 2000, "requests": 10, "disk-us": 30_000, "other-shards-us": 10_000, "log-writes": 2,
                "log-write-us": 600 * scale, "executed": 2000, "busy-us": busy,
            ],
            [
                "links": .array([row(["node": 2, "round-trip-us": 500 * scale])]), "slow": .array(scale > 1 ? [slow] : []),
                "keys": .array([row(["commands": 10 * scale], ["key": name])]),
                "clients": .array([row(["commands": 10 * scale], ["address": .bulk(Array("h:1".utf8)), "name": name])]),
            ])
    }

    private func lines(_ top: Reply) -> [String] { view("run_id:a\ncmdstat_set:calls=2000", top: top).lines.map(\.text) }

    @Test func suspectsAreNamedWithEscapes() {
        let summary = "a request takes 4.00 ms: queue 0.00, disk 3.00, replication 0.00, execution 0.00, other shards 1.00"
        func suspects(_ top: Reply) -> [String] { Array(lines(top).drop { $0 != summary }.prefix { !$0.isEmpty }) }
        expectEqual(
            suspects(report(scale: 100)),
            [
                summary, "slow disk: node 1 takes 30.00 ms for a log write",
                "slow link: a round trip between nodes 1 and 2 takes 50.00 ms",
                #"slow command: 300 ms, 4 s ago: EVAL \x1b[\xffa"#,
                #"hot key: \x1b[\xffa gets 500 commands/s, 50% of shard 0's"#,
                #"busy client: h:1 (\x1b[\xffa) sends 500 commands/s to node 1"#,
            ])
        expectEqual(suspects(report(scale: 1)), [summary])
        #expect(!suspects(report(scale: 100, busy: 1_500_000)).contains { $0.hasPrefix("slow link") })
        #expect(lines(report(scale: 100)).joined().utf8.allSatisfy { (0x20..<0x7F).contains($0) })
        #expect(view("run_id:a", top: report(scale: 100)).fields.line.contains(#""hotKeys":[{"key":"\\x1b[\\xffa","database":0"#))
    }

    @Test func aNodeWithoutTheCommandIsStillShown() {
        #expect(lines(.error(Array("NOPERM no".utf8))).contains("node 1 refused KV.TOP: NOPERM no"))
        expectEqual(lines(.null).last, "set      950    0.00 ms  0")
    }

    @Test func controlCharactersFromAServerAreEscaped() {
        let text = view("run_id:a\ncmdstat_set:calls=100\ncmdstat_\u{1B}[2J\u{9B}:calls=1e19").lines.map(\.text).joined()
        #expect(text.contains("[2J") && text.utf8.allSatisfy { (0x20..<0x7F).contains($0) })
    }
}
