import Base
import Testing

@testable import Transfer

@Suite struct LargeKeysTests {
    private func time(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds) * 1_000_000) }
    private func key(_ number: Int) -> LargeKeys.Key { LargeKeys.Key([UInt8(number)], in: 0) }

    @Test func aLargeKeyRestsButIsNotForgotten() {
        var keys = LargeKeys()
        keys.copied(key(1), bytes: 16 << 20, ends: nil, now: time(0))
        keys.copied(key(2), bytes: LargeKeys.bytesMin, ends: nil, now: time(0))
        let areHeld = [key(1), key(2), LargeKeys.Key([1], in: 1)].map { keys.holdsBack($0, changedAt: time(90)) }
        #expect(areHeld == [true, false, false])
        _ = keys.holdsBack(key(1), changedAt: time(1000))
        #expect(keys.due(.copy, now: time(1999)) == [] && keys.due(.copy, now: time(2000)) == [key(1)])
        #expect(keys.backlog.oldest?.changedAt == time(90))
        keys.copied(key(1), bytes: 0, ends: nil, now: time(2000))
        #expect(keys.backlog.keys == 0)
    }

    /// Each copy takes 50 ms, and all keys change all the time.
    @Test(arguments: [1, 20]) func busyKeysShareATwentiethOfTheTime(count: Int) {
        var keys = LargeKeys()
        for number in 0..<count { keys.copied(key(number), bytes: 1 << 20, ends: nil, now: time(0)) }
        var copies: [LargeKeys.Key: Int] = [:]
        for now in stride(from: 0, to: 100_000, by: 50) {
            for number in 0..<count { _ = keys.holdsBack(key(number), changedAt: time(now)) }
            guard keys.allows(.copy, now: time(now)), let next = keys.due(.copy, now: time(now)).first else { continue }
            keys.copied(next, bytes: 1 << 20, ends: nil, now: time(now + 50))
            keys.charge(.copy, .milliseconds(50), from: time(now))
            copies[next, default: 0] += 1
            #expect(keys.allows(.check, now: time(now + 50)))
        }
        #expect(copies.count == count && copies.values.allSatisfy { abs($0 - 100 / count) <= 1 })
    }

    @Test func aPatchedQueueLagsUntilItIsChecked() {
        var keys = LargeKeys()
        keys.copied(key(1), bytes: 1 << 20, ends: ListEnds([1], bytes: 1 << 20), now: time(0))
        _ = keys.holdsBack(key(1), changedAt: time(5))
        #expect(keys.due(.patch, now: time(10)) == [key(1)] && keys.backlog.oldestAtEnds == time(5))
        _ = keys.finish(
            .init(outcome: .current, valueBytes: 1 << 20, readBytes: 900, sentBytes: 90), of: key(1), .patch, from: time(10))
        #expect(keys.backlog.oldestAtEnds == .never && keys.backlog.oldest?.changedAt == time(5))
        #expect(keys.due(.check, now: time(10)) == [key(1)])
    }

    @Test func aCostlyPatchWaitsForTheShare() {
        var keys = LargeKeys()
        keys.copied(key(1), bytes: 1 << 20, ends: ListEnds([1], bytes: 1 << 20), now: time(0))
        _ = keys.holdsBack(key(1), changedAt: time(5))
        _ = keys.finish(
            .init(outcome: .behind, valueBytes: 1 << 20, readBytes: 1 << 19, sentBytes: 0), of: key(1), .patch, from: time(10))
        #expect(keys.due(.patch, now: time(1000)) == [] && keys.due(.check, now: time(1000)) == [key(1)])
    }

    @Test func onlyIdleKeysAreForgotten() {
        var keys = LargeKeys(keysMax: 10)
        for number in 0..<100 {
            keys.copied(key(number), bytes: 1 << 20, ends: nil, now: time(0))
            if number < 3 { _ = keys.holdsBack(key(number), changedAt: time(0)) }
        }
        #expect(keys.backlog.keys == 3)
        for number in 0..<100 { _ = keys.holdsBack(key(number), changedAt: time(0)) }
        #expect(keys.backlog.keys == 10)
    }
}
