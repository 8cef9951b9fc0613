import Base
import Testing

@testable import Database
@testable import TestSupport

@Suite struct PlacementRulesTests {
    private let rules = PlacementRules(texts: [
        "*=main", "page:*", "page:home=top", "page:x*=x", "jobs*=q", "jobs=exact", "=none",
    ])

    @Test func longestMatchWinsAlsoOverBraces() {
        let tags = [
            "other": "main", "a{b}": "main", "page:1": "page:1", "page:{u}1": "u", "page:home": "top", "page:home2": "page:home2",
            "page:x{u}": "x", "jobs": "exact", "jobs:1": "q", "job": "main", "": "none",
        ]
        for (key, tag) in tags { expectEqual(Array(key.utf8).withView { rules.tag(of: $0).text }, tag, "\(key)") }
        expectEqual(PlacementRules(texts: ["x*=a"]).slot(of: ByteView("x1")), KeySlot.of(ByteView("{a}")))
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

    @Test func suggestedCommandJoinsTheKeys() {
        func command(_ rules: PlacementRules, _ keys: StaticString...) -> String {
            rules.command(joining: keys.map { ByteView($0) })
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
