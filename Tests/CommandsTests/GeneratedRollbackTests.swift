import Base
import Commands
import Differential
import Forms
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// A rollback undoes every command, on values of every encoding.
@Suite struct GeneratedRollbackTests {
    /// ARGV has each command after its length. If KEYS[1] is given, the script then runs out of memory.
    private static let script = """
        local i = 1
        while i <= #ARGV do
            redis.pcall(unpack(ARGV, i + 1, i + ARGV[i]))
            i = i + ARGV[i] + 1
        end
        if KEYS[1] then redis.call('set', KEYS[1], 1) redis.call('setrange', KEYS[1], 400000000, 'x') end
        """

    private func run(_ steps: ArraySlice<Step>, failing: Bool, _ driver: LogDriver) -> String {
        let words = (["eval", Self.script] + (failing ? ["1", "too-large"] : ["0"])).map { Array($0.utf8) }
        return driver.send(words + steps.flatMap { [Array("\($0.words.count)".utf8)] + $0.words })
    }

    private func encodings(_ driver: LogDriver) -> [String] {
        var all: [String] = []
        for keyspace in driver.execution.databases {
            keyspace.forEachEntry { all.append("\($0.key.array) \($0.encodingName)") }
        }
        return all
    }

    @Test(arguments: 0..<24) func aRolledBackScriptLeavesNoTrace(number: Int) throws {
        var options = SequenceOptions()
        options.includesCoracleOnly = true
        options.includesFieldDeadlines = true
        options.newerPeer = .redis
        let sequence = CommandSequence(options, number: number)
        let driver = LogDriver()
        for (name, value) in (number % 2 == 0 ? .tiny : sequence.limits).parameters(isPeer: false) {
            driver.run("kv.set-parameter \(name) \(value)")
        }
        driver.execution.budget.nodeCeiling = 300 << 20
        var (random, rest) = (RandomGenerator(seed: UInt64(number)), sequence.steps[...])
        while !rest.isEmpty {
            let steps = rest.prefix(1 + random.index(below: 12))
            // The later commands run too, and find the keys that the earlier ones have left.
            let tried = rest.prefix(steps.count + random.index(below: 20))
            rest = rest.dropFirst(steps.count)
            let before = (driver.machine.contentDigest(), encodings(driver), driver.execution.budget.charged)
            let lines = Comment(rawValue: tried.map(\.line).joined(separator: "\n"))
            try #require(run(tried, failing: true, driver).contains("was rolled back"), lines)
            driver.checkValues()
            try #require(before == (driver.machine.contentDigest(), encodings(driver), driver.execution.budget.charged), lines)
            _ = run(steps, failing: false, driver)
        }
        try driver.reload()
    }

    /// Scripts have no way to keep such a command out of their savepoint.
    @Test func everyCommandOfAScriptCanBeUndone() {
        let commands = CommandTable.standard.commands.flatMap { [$0] + $0.subcommands }
        let others = commands.filter { $0.body != nil && !$0.flags.contains(.noScript) && !$0.isRevocable }
        expectEqual(others.map(\.fullName), [])
    }
}
