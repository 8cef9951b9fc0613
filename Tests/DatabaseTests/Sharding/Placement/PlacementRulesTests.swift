import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct PlacementRulesTests {
    private let rules = PlacementRules(texts: [
        "*=main", "page:*", "page:home=top", "page:x*=x", "jobs*=q", "jobs=exact", "=none",
    ])

    @Test func ruleOfVersion6WinsOverBraces() {
        let tags = [
            "other": "main", "a{b}": "main", "page:1": "page:1", "page:{u}1": "u", "page:home": "top", "page:home2": "page:home2",
            "page:x{u}": "x", "jobs": "exact", "jobs:1": "q", "job": "main", "": "none",
        ]
        for (key, tag) in tags { expectEqual(Array(key.utf8).withView { rules.tag(of: $0).text }, tag, "\(key)") }
        expectEqual(PlacementRules(texts: ["x*=a"]).slot(of: ByteView("x1")), KeySlot.of(ByteView("{a}")))
    }

    @Test func ruleAppliesToTheHashTag() {
        let current = PlacementRules(texts: ["order:*=o", "deadlines:*=d", "carts=c", "order:big*"], onWholeKeys: false)
        let tags = [
            "order:1": "o", "released:{order:1}": "o", "deadlines:{users}": "users", "deadlines:{carts}": "c", "deadlines:1": "d",
            "x{order:big}": "order:big", "order:{}": "o",
        ]
        for (key, tag) in tags { expectEqual(Array(key.utf8).withView { current.tag(of: $0).text }, tag, "\(key)") }
        let prefixes: [String: String?] = [
            "deadlines:": "d", "deadlines:{carts}": "c", "deadlines:{u}": "u", "deadlines:{": nil, "order:": nil,
            "{order:1}": "o",
        ]
        for (prefix, tag) in prefixes {
            expectEqual(Array(prefix.utf8).withView { current.tag(ofPrefix: $0)?.text }, tag, "\(prefix)")
        }
        let mixed = PlacementRules(current.all + PlacementRules(texts: ["*=main", "old:long:*=old"]).all)
        for (key, tag) in ["x{order:1}": "o", "old:long:{carts}": "old", "x{y}": "main"] {
            expectEqual(Array(key.utf8).withView { mixed.tag(of: $0).text }, tag, "\(key)")
        }
        expectEqual(
            ByteBuffer.bytes(PlacementRules(texts: ["b", "a*=t"], onWholeKeys: false).append),
            [2, 2, 97, 42, 2, 123, 116, 1, 98, 1, 123])
    }

    /// A key that went to another shard than these would be lost.
    @Test func changedTagsStayWithinTheReachedSlots() {
        var random = RandomGenerator(seed: 1)
        func draw() -> [PlacementRule] {
            (0..<random.index(below: 3)).flatMap { _ in
                let text = ["*", "a*", "ab*", "ab", "b*"][random.index(below: 5)] + ["", "=x", "=y"][random.index(below: 3)]
                return PlacementRules(texts: [text], onWholeKeys: random.chance(1, in: 3)).all
            }
        }
        for _ in 0..<500 {
            let old = PlacementRules(draw())
            let new = PlacementRules((random.chance(1, in: 4) ? [] : old.all) + draw())
            let lost = ["a", "ab", "abc", "b{ab}", "a{b}", "c"].filter { key in
                Array(key.utf8).withView { new.differs(from: old, for: $0) && !new.slots(reachedFrom: old).contains($0, new) }
            }
            expectEqual(lost, [])
        }
    }

    @Test func suggestedCommandIsNarrowAndNamesHashTags() {
        func command(_ rules: PlacementRules, _ keys: StaticString...) -> String {
            rules.command(joining: keys.map { ByteView($0) })
        }
        let none = PlacementRules()
        expectEqual(command(none, "shop:bull:a:wait", "shop:bull:b:7"), "kvctl shard pin shopbull 'shop:bull:*'")
        expectEqual(command(none, "audit", "deadlines:{user:7}"), "kvctl shard pin audit audit 'user:*'")
        expectEqual(command(none, "jobs", "celery@web1.example.com"), "kvctl shard pin jobs jobs 'celery@*'")
        expectEqual(command(none, "jobs", "app:workers:web-1.internal:77"), "kvctl shard pin jobs jobs 'app:workers:*'")
        let old = PlacementRules(texts: ["jobs=q", "deadlines:*=d"])
        expectEqual(command(old, "jobs", "deadlines:{carts}"), "kvctl shard pin q carts 'deadlines:*'")
    }

    @Test func prefixFixesATagOnlyIfNoLongerRuleDiffers() {
        let tags: [String: String?] = [
            "": nil, "o": "main", "p": nil, "page:": nil, "page:{u}": "u", "page:{u": nil, "page:x": "x", "page:home": nil,
            "jobs": nil, "jobs:": "q",
        ]
        for (prefix, tag) in tags { expectEqual(Array(prefix.utf8).withView { rules.tag(ofPrefix: $0)?.text }, tag, "\(prefix)") }
        // The tag's bytes belong to the rules.
        expectEqual(withExtendedLifetime(PlacementRules(texts: ["*=m", "a*=m"])) { $0.tag(ofPrefix: .empty)?.text }, "m")
        expectEqual(PlacementRules().tag(ofPrefix: ByteView("x{t}"))?.text, "t")
    }

    @Test func suggestedCommandOfVersion6JoinsTheKeys() {
        func command(_ rules: PlacementRules, _ keys: StaticString...) -> String {
            rules.command(joining: keys.map { ByteView($0) }, at: .sixth)
        }
        expectEqual(command(PlacementRules(), "bull:q:wait", "bull:q:7"), "kvctl shard pin bull 'bull:*'")
        expectEqual(command(PlacementRules(), "unacked", "a'\n"), "kvctl shard pin unacked unacked $'a\\x27\\x0a'")
        expectEqual(command(PlacementRules(), "other:1", "{q}id"), "kvctl shard pin q 'other:*' '{q}*'")
        expectEqual(command(rules, "page:1", "jobs:1"), "kvctl shard pin q 'page:*'")
        expectEqual(command(PlacementRules(texts: ["a:*=t", "a:b:*"]), "a:1", "a:b:1"), "kvctl shard pin t 'a:b:*'")
    }

    @Test func encodingIsStable() {
        let bytes = ByteBuffer.bytes(PlacementRules(texts: ["b", "a*=t"]).append)
        expectEqual(bytes, [2, 2, 97, 42, 1, 116, 1, 98, 0])
        for count in 0...bytes.count {
            let decoded = Array(bytes.prefix(count)).withView { view in
                var reader = ByteReader(view)
                return PlacementRules(&reader)
            }
            expectEqual(decoded?.all.count, count == bytes.count ? 2 : nil)
        }
    }
}
