import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// From cluster version 5, scripts that EVAL cached are evicted in the order of their last use.
@Suite struct ScriptEvictionTests {
    private func hash(_ number: Int) -> String {
        String(decoding: Array("return(\(number))".utf8).withView { hexadecimalDigits(of: SHA1.hash($0)) }, as: UTF8.self)
    }

    /// The scripts 0 to 3 in the order in which they are evicted, after 0 and 2 were used again.
    @Test(arguments: [ClusterVersion.fourth, .fifth], [false, true])
    func evictionOrder(version: ClusterVersion, reloads: Bool) throws {
        let order: [Int] = version == .fourth ? [0, 1, 2, 3] : [1, 3, 2, 0]
        let clients = LogDriver(version: version)
        for number in 0..<4 { clients.run("EVAL return(\(number)) 0") }
        for command in ["EVALSHA \(hash(0)) 0", "EVAL return(2) 0", "EVALSHA \(hash(0)) 0"] { clients.run(command) }
        for number in 4..<ScriptCache.evaluatedMax { clients.run("EVAL return(\(number)) 0") }
        if reloads { try clients.reload() }
        for (step, number) in order.enumerated() {
            expectEqual(clients.run("SCRIPT EXISTS \(hash(number))"), "*1|:1")
            clients.run("EVAL return(\(1000 + step)) 0")
            expectEqual(clients.run("SCRIPT EXISTS \(hash(number))"), "*1|:0")
        }
        expectEqual(clients.machine.execution.system.count, ScriptCache.evaluatedMax)
    }

    /// A node that has just loaded its state has no compiled scripts, and rebuilds the order from the stored keys.
    @Test func aReloadedNodeStoresTheSameUses() throws {
        let (warm, cold) = (LogDriver(), LogDriver())
        var random = RandomGenerator(seed: 1)
        for _ in 0..<150 {
            let number: Int = random.index(below: 5)
            let commands: [String] = ["EVAL return(\(number)) 0", "EVALSHA \(hash(number)) 0", "SCRIPT LOAD return(\(number))"]
            let command: String = random.chance(1, in: 30) ? "SCRIPT FLUSH" : commands[random.index(below: 9) / 4]
            try cold.reload()
            expectEqual(warm.run(command), cold.run(command))
            try #require(warm.machine.digest() == cold.machine.digest())
        }
        warm.run("SCRIPT FLUSH")
        expectEqual(warm.machine.execution.system.count, 0)
    }
}
