import Base
import Testing

@testable import TestSupport

@Suite struct NumberMapTests {
    @Test(arguments: [12, 100, 2000]) func behavesAsADictionary(keyCount: Int) {
        var random = RandomGenerator(seed: UInt64(keyCount))
        let keys = (0..<keyCount).map { _ in random.next() }
        var (map, model) = (NumberMap<Int>(), [UInt64: Int]())
        for step in 0..<20_000 {
            let key = keys[Int(random.next() % UInt64(keyCount))]
            #expect(map[key] == model[key] && map.count == model.count)
            if random.next() % 2 == 0 {
                (map[key], model[key]) = (step, step)
            } else {
                expectEqual(map.removeValue(forKey: key), model.removeValue(forKey: key))
            }
        }
        expectEqual(map.values.sorted(), model.values.sorted())
    }
}
