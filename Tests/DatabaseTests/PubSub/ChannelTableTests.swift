import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ChannelTableTests {
    @Test func channelsAreFoundWhileTheyComeAndGo() {
        var (table, random): (ChannelTable, RandomGenerator) = (ChannelTable(seed: 1), RandomGenerator(seed: 1))
        var model: [Int: ChannelHistory] = [:]
        for _ in 0..<5000 {
            let number: Int = random.index(below: 300)
            let kind: TopicKind = number % 2 == 0 ? .channel : .shard
            Array("\(number / 2)\(String(repeating: "x", count: number / 2 % 40))".utf8).withView { name in
                #expect(table.find(kind, name) === model[number])
                if let known = model.removeValue(forKey: number) { return table.remove(known) }
                model[number] = table.findOrAdd(kind, name)
                expectEqual(model[number]?.name, name.array)
            }
        }
        var visited: Int = 0
        table.visit { _ in visited += 1 }
        expectEqual([table.count, visited], [model.count, model.count])
    }
}
