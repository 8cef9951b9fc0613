import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct CommandTimeTests {
    /// Reads advance TIME by more than the clock advances before the next write, so that write's entry has an earlier timestamp.
    @Test func timeIncreasesAcrossReadsWritesAndAFailover() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        cluster.run(milliseconds: 300)
        let machine = cluster.machines[(leader + 1) % 3]
        let client = cluster.connect(machine)
        let script = "\"return redis.call('time')\" 0\r\n"
        let round = ["TIME\r\n", "EVAL " + script, "EVAL_RO " + script, "EVAL " + script]
        for failsOver in [false, true] {
            for command in round {
                cluster.send(String(repeating: command, count: 20), client, machine)
                cluster.settle()
            }
            if !failsOver { cluster.crash(leader) }
            cluster.run(milliseconds: 2000)
        }
        let numbers = cluster.take(client, machine).split(separator: "\r\n").compactMap { Int($0) }
        try #require(numbers.count == 2 * 160)
        let times = stride(from: 0, to: numbers.count, by: 2).map { numbers[$0] * 1_000_000 + numbers[$0 + 1] }
        #expect(zip(times, times.dropFirst()).allSatisfy { $0 < $1 }, "\(times)")
    }
}
