import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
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

    @Test func patternsWithDifferentPrefixesMatchInByteOrder() {
        let (driver, long): (LogDriver, String) = (LogDriver(), String(repeating: "a", count: 70))
        var patterns: [String] = [
            "*", "?b*", "a*", "a?c", "a[b]c", "a\\bc", "ab", "ab*", "abc", "abc*", "abcd", "b*", "[a]*", "",
        ]
        patterns += [long, long + "*", long + "b", long.dropLast(7) + "*", long.dropLast(6) + "?*"]
        driver.run(["psubscribe"] + patterns, client: 2)
        while let last = patterns.last {
            for channel in ["", "a", "ab", "abc", "abcd", "b", long, long + "b", long + "c"] {
                let matching: [String] = patterns.sorted().filter { pattern in
                    Array(pattern.utf8).withView { view in Array(channel.utf8).withView { globMatch(view, $0) } }
                }
                let found: [Topic] = Array(channel.utf8).withView(driver.execution.subscriptions.patterns.matching)
                expectEqual(found.map(\.name.text), matching, "\(channel)")
            }
            driver.run(["punsubscribe", last], client: 2)
            patterns.removeLast()
        }
        #expect(driver.execution.subscriptions.patterns.isEmpty)
    }
}
