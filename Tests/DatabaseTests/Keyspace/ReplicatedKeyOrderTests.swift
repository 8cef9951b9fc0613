import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Scripts see the order of SCAN, RANDOMKEY and expiry, so every node of every release must give the same one.
@Suite struct ReplicatedKeyOrderTests {
    private func position(_ key: String, in driver: LogDriver) -> UInt64 {
        Array(key.utf8).withView { hash($0, seed: driver.machine.seed) }
    }

    private func fill(_ driver: LogDriver, _ keys: [String]) -> [String] {
        driver.run(["MSET"] + keys.flatMap { [$0, "v"] })
        return keys.map { (position($0, in: driver), $0) }.sorted { $0 < $1 }.map(\.1)
    }

    private func scan(_ driver: LogDriver, from cursor: String, count: Int) -> (cursor: String, keys: [String]) {
        let lines: [Substring] = driver.read("SCAN \(cursor) COUNT \(count)").split(separator: "|")
        return (String(lines[2]), lines.dropFirst(4).filter { $0.first != "$" }.map(String.init))
    }

    private func reply(_ machine: LogDriver, _ command: String) -> String {
        rendered(machine.call(bytes: LogDriver.words(command)))
    }

    @Test(arguments: [ClusterVersion.fourth, .fifth]) func aPageHasItsKeysInHashOrderAndEndsRightAfterThem(
        version: ClusterVersion
    ) {
        let driver: LogDriver = LogDriver(version: version)
        let ordered: [String] = fill(driver, (0..<450).map { "k\($0)" })
        let (base, shift): (UInt64, UInt64) = version == .fourth ? (0, 16) : (90_000_000_000_000, 36)
        var cursor: String = "0"
        for start in stride(from: 0, to: 450, by: 100) {
            let expected: [String] = Array(ordered[start...].prefix(100))
            let next: UInt64 = expected.count < 100 ? 0 : base + position(expected[99], in: driver) >> shift + 1
            let page = scan(driver, from: cursor, count: 100)
            expectEqual(page.keys, expected)
            expectEqual(page.cursor, "\(next)")
            cursor = page.cursor
        }
        expectEqual(scan(driver, from: "0", count: .max).keys, ordered)
    }

    /// With this seed the hashes of these keys begin with 14 one bits, so most of the table that they fill is empty.
    @Test func aScanOfASparseTableReturnsAnEmptyPageAndThenEveryKey() {
        let machine: LogDriver = LogDriver(seed: 2_903)
        let keys: [Int] = [
            36_668, 68_783, 74_935, 93_762, 115_934, 117_349, 137_008, 144_084, 150_027, 150_138, 150_504, 153_315, 170_644,
            178_481, 178_495, 198_943, 210_930, 211_709, 214_976, 250_059, 250_591, 272_199, 283_160, 290_948, 299_486, 306_397,
            360_876, 374_384, 378_068, 380_276, 381_478, 383_414, 422_784, 438_402, 449_799, 469_597, 477_369, 481_114, 506_972,
            514_132, 536_570, 550_438, 574_128, 591_948, 599_568, 622_293, 624_120, 626_271, 627_651, 637_359, 657_809, 657_963,
            666_772, 687_152, 687_231, 701_903, 721_076, 741_019, 744_544, 786_243, 808_555, 811_520, 824_117, 846_219, 852_565,
            855_448, 905_612, 919_489, 929_694, 934_349, 936_489, 937_289, 975_399, 980_838, 1_009_554, 1_013_065, 1_037_592,
            1_044_002, 1_050_337, 1_083_491, 1_089_182, 1_110_814,
        ]
        machine.call(["MSET"] + keys.flatMap { ["\($0)", "v"] })
        let cursor: Int = 90_000_000_000_000 + 1 << 28 - 1 << 18
        expectEqual(reply(machine, "SCAN 0 COUNT 1"), "[\(cursor) []]")
        let numbers: [Int] = reply(machine, "SCAN \(cursor) COUNT 100").split { !$0.isNumber }.compactMap { Int($0) }
        expectEqual(numbers.sorted(), [0] + keys)
    }

    @Test(arguments: [false, true]) func keysWithTheSameHashShareAPageAndExpireInTheOrderOfTheirNames(reversed: Bool) {
        let machine: LogDriver = LogDriver(seed: 2_903)
        let twins: [String] = ["uGMsucsCuGMsucsC", "zzzzzzwyzzzzzzwy"]
        for key in reversed ? twins.reversed() : twins { machine.call("SET \(key) v PX 2") }
        expectLines([reply(machine, "SCAN 0 COUNT 1")], "[… [\(twins[0]) \(twins[1])]]")
        for number in 0..<127 { machine.call("SET \(number) v PX 1") }
        machine.pass(milliseconds: 2)
        machine.tick()
        expectEqual(twins.filter { Array($0.utf8).withView(machine.machine.execution.keyspaces[0].find) != nil }, [twins[1]])
    }

    @Test func aRandomKeyIsOneOfTheSixteenAfterARandomPosition() {
        let driver: LogDriver = LogDriver()
        let ordered: [String] = fill(driver, (0..<20).map { "k\($0)" })
        for seed: UInt64 in 0..<40 {
            var (random, expected) = (RandomGenerator(seed: seed), RandomGenerator(seed: seed))
            let start: UInt64 = expected.next()
            let rank: Int = ordered.count { position($0, in: driver) < start } + expected.index(below: 16)
            expectEqual(driver.execution.keyspaces[0].randomEntry(&random) { _ in true }?.key.text, ordered[rank % 20])
        }
    }

    @Test func anEntryRemovesTheFirst128ExpiredKeysByTimeDatabaseAndHash() {
        let driver: LogDriver = LogDriver()
        let ordered: [String] = fill(driver, (0..<130).map { "k\($0)" })
        for key in ordered { driver.run("PEXPIRE \(key) 2") }
        driver.database = 1
        driver.run("SET earlier v PX 1")
        driver.run("SET same v PX 2")
        driver.advance(milliseconds: 2)
        let stored: [String] = ordered.filter { Array($0.utf8).withView(driver.execution.keyspaces[0].find) != nil }
        expectEqual(stored, Array(ordered.suffix(3)))
        expectEqual(driver.execution.keyspaces[1].find(ByteView("same"))?.key.text, "same")
    }
}
