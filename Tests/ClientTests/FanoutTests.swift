import Base
import Client
import Foundation
import Synchronization
import Testing

@Suite struct FanoutTests {
    @Test func resultsKeepTheOrderOfTheItems() {
        for count in [0, 1, 2, 1000] { #expect(Fanout.map(Array(0..<count)) { $0 * 2 } == (0..<count).map { $0 * 2 }) }
    }

    /// No request can finish before all have begun.
    @Test func theRequestsToAllNodesOfTheLargestClusterWaitTogether() {
        let begun: DispatchGroup = DispatchGroup()
        for _ in 0..<750 { begun.enter() }
        let deadline: DispatchTime = .now() + 120
        let results: [Bool] = Fanout.map(Array(0..<750)) { _ in
            begun.leave()
            return begun.wait(timeout: deadline) == .success
        }
        #expect(results.allSatisfy { $0 })
    }

    /// Server 0 refuses, 1 hangs, and 2 needs a second.
    @Test func slowServersGetLongerOnlyIfNoneIsFast() {
        func responding(_ servers: [Int]) -> [Int] {
            Fanout.untilSuccess(servers, timeout: .milliseconds(500)) { (server, timeout) throws(Failure) -> Int in
                if server == 0 { throw Failure("refused") }
                if server == 1 { throw Failure("silent", isTimeout: true) }
                if server == 2 && timeout < .milliseconds(1000) { throw Failure("slow", cause: .connectTimeout) }
                return server
            }
            .compactMap { try? $0.result.get() }
        }
        #expect(responding([0, 1, 2]) == [2] && responding([0, 1, 2, 3]) == [3] && responding([0, 1]).isEmpty)
    }

    @Test(arguments: [(0, 1), (2, 3), (3, 10), (9, 10)])
    func aSearchAsksThreeServersInTurnAndThenAll(working: Int, expected: Int) {
        final class Counter: Sendable { let asked: Atomic<Int> = Atomic(0) }
        let counter: Counter = Counter()
        let attempts = Fanout.inTurn(Array(0..<10)) { (item) throws(Failure) -> Int in
            counter.asked.add(1, ordering: .relaxed)
            if item < working { throw Failure("silent") }
            return item
        }
        #expect(attempts.first { (try? $0.result.get()) != nil }?.item == working)
        let asked: Int = counter.asked.load(ordering: .relaxed)
        #expect(asked == expected)
    }
}
