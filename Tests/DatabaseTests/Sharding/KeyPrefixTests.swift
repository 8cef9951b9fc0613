import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct KeyPrefixTests {
    @Test func aPatternEndsAtTheFirstSeparatorOrID() {
        let cases: [(key: String, pattern: String)] = [
            ("bull:mail:17", "bull:*"), ("", ""), ("unacked_index", "unacked_index"), (":1:page:7", ":1:*"),
            ("queue:", "queue:*"),
            ("_kombu.binding.celery", "_kombu.*"), ("celery\u{6}\u{16}3", "celery*"), ("user123:name", "user*"),
            ("celery-task-meta-0b7c5e1a-93d2-4c6f-8a11-5f0e2d9c7b34", "celery-task-meta-*"), ("e2e:run", "e2e:*"),
            ("fadebeef-93d2.reply", "*"), ("42", "*"), ("{user:7}:cart", "{user:*"), ("a*b:c", "a*"), ("заказ:7", "заказ:*"),
            (String(repeating: "k", count: 200), String(repeating: "k", count: 96) + "*"),
        ]
        for (key, pattern) in cases {
            let found: [UInt8] = Array(key.utf8).withView(KeyPrefix.pattern(of:))
            expectEqual(String(decoding: found, as: UTF8.self), pattern)
            let rule: PlacementRule = PlacementRule(pattern: found, tag: [0x74], matchesWholeKey: true)
            #expect(rule.problem == nil && Array(key.utf8).withView { PlacementRules([rule]).pinnedTag(of: $0) != nil })
        }
    }

    @Test func aShortenedKeyKeepsItsHashTag() {
        let long: String = String(repeating: "k", count: 600)
        for key in ["{t}" + long, long + "{t}"] {
            let short: [UInt8] = Array(key.utf8).withView(KeyGroup.shortened)
            #expect(short.count < 600)
            expectEqual(short.withView { KeySlot.tag(of: $0).text }, "t")
        }
    }

    @Test func aBusyNodeInspectsFewRequestsButEachNewSort() {
        var sampler: WorkloadSampler = WorkloadSampler()
        let time: WallTime = WallTime(microseconds: 0)
        let weights: [Int] = (0..<100_000).map { _ in sampler.weight(of: 1, at: time) }
        #expect(weights.count { $0 > 0 } < 500 && weights.reduce(0, +) > 99_000)
        expectEqual(sampler.weight(of: 2, at: time), 1)
        // Ever new sorts use up the reserve, and are then sampled too.
        let inspected: Int = (UInt64(3)..<100_000).count { sampler.weight(of: $0, at: time) > 0 }
        #expect(inspected < 1_000)
    }
}
