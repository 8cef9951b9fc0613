import Base
import Testing

@testable import Structures
@testable import TestSupport

/// The operations on whole values give the same results as those on single elements.
@Suite struct BulkOperationTests {
    private let seed: UInt64 = 7
    private let limits = CollectionLimits()

    /// Integers, short strings, and strings that need a blob.
    private func member(_ number: Int) -> [UInt8] {
        Array((number % 3 == 0 ? "\(number - 9)" : String(repeating: "m", count: number % 50) + ":\(number)").utf8)
    }

    private func score(spread: Int, _ random: inout RandomGenerator) -> Double {
        let edges: [Double] = [-.infinity, -0.0, 0, .leastNonzeroMagnitude, 1, .infinity]
        switch spread {
        case 0: return 1
        case 1: return edges[random.index(below: edges.count)]
        case 2: return Double(random.index(below: 300))
        default: return Double(bitPattern: random.next() & ~(1 << 52))
        }
    }

    private func expectSame(_ collector: SortedSetCollector, _ expected: SortedSetValue) {
        var rank: Int = 0
        collector.forEach { member, score in
            let entry = expected.entry(at: rank)
            expectEqual(member.array, entry.member.array)
            expectEqual(score.bitPattern, entry.score.bitPattern)
            rank += 1
        }
        expectEqual([rank, collector.count], [expected.count, expected.count])
        let built: SortedSetValue = collector.finish()
        built._checkInvariants(seed: seed)
        expectEqual(built.isPacked, expected.isPacked)
        #expect(built.digest(seed: seed) == expected.digest(seed: seed))
        if built.isPacked && expected.isPacked {
            expectEqual(built.list.entries.array, expected.list.entries.array)
        } else {
            expectEqual(built.memoryBytes, expected.memoryBytes)
        }
    }

    @Test(arguments: [0, 1, 2, 25, 128, 129, 1500], 0..<4) func aCollectedSetEqualsOneThatWasPut(count: Int, spread: Int) {
        var random = RandomGenerator(seed: UInt64(count))
        let expected = SortedSetValue()
        var copied = SortedSetCollector(sizeHint: 0, seed: seed, limits: limits, batchMax: spread == 2 ? 100 : 1 << 20)
        for number in 0..<count {
            let score: Double = score(spread: spread, &random)
            member(number).withView { expected.put($0, score: score, old: nil, seed: seed, limits: limits) }
            expectEqual(member(number).withView { copied.insert($0, score: score) }, true)
            expectEqual(member(number / 2).withView { copied.insert($0, score: 5) }, false)
        }
        expectSame(copied, expected)
        for batchMax in [20, 1 << 20] {
            var reversed = SortedSetCollector(sizeHint: count, seed: seed, limits: limits, batchMax: batchMax)
            expected.forEachReversed(from: count - 1) { member, score in
                reversed.add(member, score: score)
                return true
            }
            expectSame(reversed, expected)
        }
    }

    @Test(arguments: [64, 65]) func oneLongMemberDecidesTheEncoding(length: Int) {
        var collector = SortedSetCollector(sizeHint: 1, seed: seed, limits: limits)
        _ = [UInt8](repeating: 0x78, count: length).withView { collector.insert($0, score: 1) }
        expectEqual(collector.finish().isPacked, length == 64)
    }

    @Test(arguments: [30, 900]) func mergedScoresAreCombinedInOrder(count: Int) {
        var random = RandomGenerator(seed: 2)
        let members: [ByteBuffer] = (0..<count).map { number in
            let buffer = ByteBuffer()
            member(number).withView { buffer.append($0) }
            return buffer
        }
        let expected = SortedSetValue()
        var collector = SortedSetCollector(sizeHint: 0, seed: seed, limits: limits, batchMax: 10)
        for _ in 0..<3 * count {
            let (bytes, score): (ByteView, Double) = (members[random.index(below: count)].view, score(spread: 2, &random))
            let old: Double? = expected.score(of: bytes, seed: seed)
            expected.put(bytes, score: old.map { $0 / 2 - score } ?? score, old: old, seed: seed, limits: limits)
            // An integer is the same member as its text.
            collector.merge(random.chance(1, in: 2) ? PackedElement(bytes) : PackedElement(raw: bytes), score: score) {
                $0 / 2 - $1
            }
        }
        withExtendedLifetime(members) { expectSame(collector, expected) }
    }

    @Test func setsAreIntersectedAndSubtractedInTheirOwnOrder() {
        let sets: [SetValue] = [(40, 3), (40, 1), (200, 5), (2000, 1), (900, 2)].map { count, step in
            let set = SetValue(.intset)
            for index in 0..<count {
                member(index * step).withView { _ = set.add(PackedElement($0), seed: seed, limits: limits) }
            }
            return set
        }
        for (first, others) in sets.flatMap({ first in [[], [0], [1], [2], [3], [3, 4], [4, 1]].map { (first, $0) } }) {
            let contents: [SetContent] = others.map { sets[$0].content }
            for membership in [SetContent.Membership.all, .none] {
                var (found, expected): ([[UInt8]], [[UInt8]]) = ([], [])
                first.content.forEach { member in
                    let isWanted: Bool = contents.allSatisfy { $0.contains(member, seed: seed) == (membership == .all) }
                    if isWanted { expected.append(member.array) }
                    return true
                }
                first.content.forEach(in: membership, of: contents, seed: seed) { member in
                    found.append(member.array)
                    return true
                }
                expectEqual(found, expected)
            }
        }
    }

    @Test(arguments: [false, true]) func equalElementsOfAListAreFound(isPlain: Bool) {
        var random = RandomGenerator(seed: 3)
        let list = ListValue()
        func text(_ number: Int) -> [UInt8] { member(isPlain ? number + 9 : 7 * number) }
        let model: [Int] = (0..<1500).map { _ in random.index(below: 1 + random.index(below: 120)) }
        for number in model {
            list.prepare(forElements: 1, bytes: 60, limits: limits)
            text(number).withView { list.push(PackedElement($0), .tail, limits: limits) }
        }
        for number in 0...120 {
            let end: Int = number % 2 == 0 ? .max : random.index(below: 1500)
            var found: [Int] = []
            text(number).withView {
                list.forEachIndex(of: PackedElement($0), below: end) { index in
                    found.append(index)
                    return found.count < 30
                }
            }
            expectEqual(found, Array(model.indices.filter { $0 < end && model[$0] == number }.prefix(30)))
        }
    }
}
