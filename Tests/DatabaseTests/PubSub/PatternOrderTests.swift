import Base
import Testing

@testable import Database
@testable import TestSupport

@Suite struct PatternOrderTests {
    @Test func manyPatternsMatchInByteOrderWhileTheyComeAndGo() {
        let driver: LogDriver = LogDriver()
        var subscribed: Set<Int> = []
        for (command, range) in [("psubscribe", 100..<250), ("punsubscribe", 180..<250), ("punsubscribe", 100..<170)] {
            let numbers: [Int] = range.sorted { $0 * 37 % 251 < $1 * 37 % 251 }  // A fixed shuffle.
            driver.run([command] + numbers.map { "[a\($0)]" }, client: 2)
            subscribed.formSymmetricDifference(numbers)
            driver.expect(
                """
                publish a m => :\(subscribed.count)
                spublish a m => :0
                """, throughLog: true)
            expectEqual(driver.takeDeliveries(), subscribed.sorted().map { "to [2]: pmessage [a\($0)] a m" })
        }
    }
}
