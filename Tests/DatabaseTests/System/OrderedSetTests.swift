import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct OrderedSetTests {
    /// The set grows to many pages and shrinks to empty again.
    @Test(arguments: 1...3) func matchesASortedArray(_ seed: UInt64) {
        var random = RandomGenerator(seed: seed)
        var (set, model) = (OrderedSet<Int>(), Set<Int>())
        for step in 0..<3000 {
            let element = random.index(below: 1000)
            if random.chance(step < 1500 ? 4 : 1, in: 5) {
                expectEqual(set.insert(element), model.insert(element).inserted)
            } else {
                expectEqual(set.remove(element), model.remove(element) != nil)
            }
            if step % 100 != 0 { continue }
            let sorted = model.sorted()
            #expect(Array(set) == sorted && set.count == sorted.count && set.first == sorted.first && set.last == sorted.last)
            expectEqual(Array(set.elements(skipping: { $0 < element })), sorted.filter { $0 >= element })
            expectEqual(set.contains(element), model.contains(element))
        }
        for element in seed == 1 ? model.sorted().reversed() : model.sorted() { expectEqual(set.remove(element), true) }
        #expect(set.isEmpty && set.first == nil && Array(set).isEmpty)
    }

    @Test(.long) func theOrderHoldsWhileThePageSizeChanges() {
        var set = OrderedSet<Int>()
        for number in 0..<200_000 { set.insert(number * 7919 % 200_000 * 2) }
        for number in 1000..<200_000 { set.remove(number * 2) }
        for number in 0..<1000 { set.insert(number * 2 + 1) }
        expectEqual(Array(set), Array(0..<2000))
    }
}
