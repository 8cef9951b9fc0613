import Base
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct KeyspaceTests {
    /// Compares one database with a simple model after random changes.
    @Test(arguments: [1, 2, 3] as [UInt64])
    func agreesWithADictionary(seed: UInt64) {
        let machine = LogDriver(seed: seed)
        var random = RandomGenerator(seed: seed)
        var model: [String: String] = [:]
        for step in 0..<12_000 {
            // Phases of growth and of shrinking, so that subtables split and merge.
            let grows = (step / 3000) % 2 == 0
            let key = "key:\(random.index(below: 4000))"
            if random.chance(grows ? 9 : 2, in: 10) {
                let value =
                    random.chance(1, in: 4)
                    ? "\(random.index(below: 100))" : String(repeating: "v", count: random.index(below: 90))
                machine.call(["SET", key, value])
                model[key] = value
            } else {
                let reply = machine.call(["DEL", key])
                expectEqual(reply, model.removeValue(forKey: key) == nil ? ":0\r\n" : ":1\r\n")
            }
            if step % 997 == 0 { machine.checkInvariants() }
        }
        machine.checkInvariants()
        expectEqual(machine.machine.keyCount(0), model.count)
        for number in 0..<4000 {
            let key = "key:\(number)"
            let expected = model[key].map { "$\($0.utf8.count)\r\n\($0)\r\n" } ?? "$-1\r\n"
            expectEqual(machine.call(["GET", key]), expected)
        }
    }

    /// A SCAN-based cleanup or a mass expiry leaves keys with clustered hashes. Such a state must load at any stage of the
    /// cleanup, and new keys must still fit.
    @Test(.long, arguments: [500, 3_000, 20_000])
    func stateLoadsAfterDeletingKeysInHashOrder(count: Int) throws {
        let machine = LogDriver()
        for number in 0..<count { machine.call(["SET", "k:\(number)", "x"]) }
        var cursor = "0"
        repeat {
            let reply = machine.call(["SCAN", cursor, "COUNT", "\(count / 12)"]).split(separator: "\r\n")
            cursor = String(reply[2])
            machine.call(["UNLINK"] + reply[4...].enumerated().filter { $0.offset % 2 == 1 }.map { String($0.element) })
            machine.checkInvariants()
            let loaded = try EncodedState.load(try EncodedState.bytes(of: machine.machine)).get()
            for keyspace in loaded.internals.keyspaces { keyspace.checkInvariants() }
            expectEqual(loaded.digest(), machine.machine.digest())
        } while cursor != "0"
        expectEqual(machine.machine.keyCount(0), 0)
    }

    @Test func deletingKeysReleasesMemory() {
        let machine = LogDriver()
        let empty = machine.machine.usedMemory
        for number in 0..<5000 { machine.call(["SET", "key:\(number)", String(repeating: "x", count: number % 200)]) }
        #expect(machine.machine.usedMemory > empty + 5000 * 60)
        for number in 0..<5000 { machine.call(["DEL", "key:\(number)"]) }
        machine.checkInvariants()
        #expect(machine.machine.usedMemory < empty + 20_000)
    }

    @Test func flushedMemoryIsFreedInSteps() {
        let machine = LogDriver()
        let empty = machine.machine.usedMemory
        for number in 0..<9000 { machine.call(["SET", "key:\(number)", "value", "EX", "100"]) }
        machine.call("FLUSHALL")
        #expect(machine.machine.keyCount(0) == 0 && machine.machine.expiringKeyCount(0) == 0)
        #expect(machine.machine.hasPendingFrees)
        var entries = 0
        while machine.machine.hasPendingFrees {
            machine.tick()
            entries += 1
            #expect(entries < 20)
        }
        #expect(machine.machine.usedMemory < empty + 20_000)
    }

    @Test func usedMemoryFallsWhileAFlushedTableIsFreed() {
        let driver: LogDriver = LogDriver()
        driver.call(["MSET"] + (0..<9000).flatMap { ["key:\($0)", "value"] })
        let full: Int = driver.machine.usedMemory
        driver.call("FLUSHALL")
        driver.machine.freePending(budget: 4500 - StateMachine.freedPerEntry)
        #expect((full / 4..<full / 4 * 3).contains(driver.machine.usedMemory))
        while driver.machine.hasPendingFrees { driver.machine.freePending() }
        expectEqual(driver.machine.usedMemory, driver.machine.dataBytes)
    }

    @Test(arguments: [false, true]) func aValueOfTwoTreesIsFreedInTheSmallestSteps(isStream: Bool) {
        let driver = LogDriver()
        if isStream { driver.call("XGROUP CREATE k g 0 MKSTREAM") }
        for number in 0..<8000 { driver.call(isStream ? "XADD k * f v" : "ZADD k 1 m\(number)") }
        driver.call("DEL k")
        expectEqual(driver.machine.hasPendingFrees, true)
        for _ in 0..<8000 { driver.machine.freePending(budget: 1) }
        expectEqual(driver.machine.hasPendingFrees, false)
    }

    @Test func aStreamWithAGroupAndALargeNodeIsFreed() {
        let driver: LogDriver = LogDriver("kv.set-parameter stream-node-max-entries 5000 stream-node-max-bytes 1000000")
        driver.call("XGROUP CREATE s g 0 MKSTREAM")
        for _ in 0..<3000 { driver.call("XADD s * f v") }
        driver.call("DEL s")
        for _ in 0..<10 { driver.machine.freePending() }
        expectEqual(driver.machine.hasPendingFrees, false)
    }

    @Test func longStringsGrowInLinearTime() {
        let machine = LogDriver()
        let piece = String(repeating: "p", count: 1000)
        for _ in 0..<2000 { machine.call(["APPEND", "long", piece]) }
        expectEqual(machine.call("STRLEN long"), ":2000000\r\n")
        expectEqual(machine.call("GETRANGE long 1999999 -1"), "$1\r\np\r\n")
        machine.checkInvariants()
    }

    @Test func sameLogGivesTheSameDigest() {
        let first = LogDriver(seed: 5)
        var random = RandomGenerator(seed: 99)
        for _ in 0..<4000 {
            let key = "k\(random.index(below: 300))"
            switch random.index(below: 9) {
            case 0: first.call(["SET", key, "v\(random.next())", "PX", "\(1 + random.index(below: 5000))"])
            case 1: first.call(["INCR", "n\(random.index(below: 50))"])
            case 2: first.call(["APPEND", key, "x"])
            case 3: first.call(["RENAME", key, "k\(random.index(below: 300))"])
            case 4: first.call(["DEL", key])
            case 5: first.call(["MOVE", key, "\(random.index(below: 3))"])
            case 6: first.call(["PEXPIRE", key, "\(random.index(below: 3000))"])
            case 7: first.call(["COPY", key, "c\(random.index(below: 30))", "REPLACE"])
            default: first.call(["SET", key, "\(random.index(below: 1000))"])
            }
            if random.chance(1, in: 100) { first.call("SWAPDB 0 1") }
            first.pass(milliseconds: Int64(random.index(below: 20)))
        }
        first.checkInvariants()
        let second = LogDriver(seed: 5)
        for payload in first.log { second.apply(payload) }
        expectEqual(first.machine.digest(), second.machine.digest())
        second.call("SET one more")
        #expect(first.machine.digest() != second.machine.digest())
    }
}
