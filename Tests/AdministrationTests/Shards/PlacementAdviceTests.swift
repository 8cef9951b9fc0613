import Administration
import Base
import Database
import Testing

@testable import TestSupport

@Suite struct PlacementAdviceTests {
    private func group(_ kind: KeyGroup.Kind, _ keys: String..., prefix: String? = nil, inBlock: Bool = false) -> KeyGroup {
        var group: KeyGroup = KeyGroup(kind, command: inBlock || kind == .transaction ? "multi" : "command")
        group.keys = keys.map { Array($0.utf8) }
        group.prefixes = prefix.map { [Array($0.utf8)] } ?? []
        group.calls = 100
        return group
    }

    private func size(_ pattern: String, bytes: Int = 1000, largest: Int = 100, untagged: Int = 10) -> PrefixSize {
        PrefixSize(pattern: Array(pattern.utf8), keys: 10, bytes: bytes, largestBytes: largest, untaggedKeys: untagged)
    }

    /// Each is `tag=pattern`, or only a pattern if it is spread.
    private func rules(_ texts: [String]) -> PlacementRules {
        PlacementRules(
            texts.map { text in
                let sides: [[UInt8]] = text.split(separator: "=", omittingEmptySubsequences: false).map { Array($0.utf8) }
                return PlacementRule(pattern: sides[sides.count - 1], tag: sides.count == 2 ? sides[0] : nil)
            })
    }

    private func advice(_ groups: [KeyGroup], _ sizes: [PrefixSize] = [], rules: PlacementRules = PlacementRules())
        -> PlacementAdvice
    {
        PlacementAdvice(groups.map { WorkloadReport.Sighting($0) }, sizes: sizes, rules: rules, copiedBytesMax: 8 << 20)
    }

    /// Also checks that the proposal leaves no finding.
    private func proposal(_ groups: [KeyGroup], _ sizes: [PrefixSize] = [], under current: [String] = []) -> PlacementRules {
        let proposed: [PlacementRule] = advice(groups, sizes, rules: rules(current)).proposal
        expectEqual(advice(groups, sizes, rules: PlacementRules(rules(current).all + proposed)).findings.map(\.text), [])
        return PlacementRules(proposed)
    }

    @Test func librariesGetRulesForKeysThatAppearLater() {
        expectEqual(proposal([group(.undeclared, "bull:a:wait", "bull:a:7")]), rules(["bull=bull:*"]))
        expectEqual(proposal([group(.undeclared, "dramatiq", "dramatiq:__heartbeats__")]), rules(["dramatiq=dramatiq*"]))
        expectEqual(proposal([group(.keyless, "asgispecific.x!$inflight", "asgispecific.x!")]), rules(["asgi=asgi*"]))
        expectEqual(
            proposal([group(.undeclared, "", "schemes:item")]),
            rules(["", "as:*", "asp:*", "conj:*", "q:*", "schemes:*"].map { "cacheops=" + $0 }))
        expectEqual(proposal([group(.writes, ":1:a", ":1:b", inBlock: true)]), rules(["django=:1:*"]))
    }

    @Test func rulesNameHashTags() {
        expectEqual(proposal([group(.undeclared, "other:1", "{q}id")]), rules(["other=other:*", "other=q"]))
        expectEqual(
            proposal([group(.transaction, "users", "deadlines:{users}", "audit")]), rules(["users=users", "users=audit"]))
    }

    private func seen(_ keys: String...) -> KeyGroup {
        var group: KeyGroup = KeyGroup(.undeclared, command: "get")
        group.keys = keys.map { Array($0.utf8) }
        for key in group.keys { key.withView { group.stems.add($0, origin: 0) } }
        return group
    }

    @Test func rulesAreAsNarrowAsTheKeysAllow() {
        expectEqual(proposal([seen("shop:bull:mail:id", "shop:bull:mail:7")]), rules(["shopbull=shop:bull:*"]))
        expectEqual(proposal([seen("shop:jobs:waiting", "shop:jobs:data:7")]), rules(["shopjobs=shop:jobs:*"]))
        expectEqual(proposal([seen("shop:orders:1", "shop:stock:7")]), rules(["shop=shop:*"]))
    }

    @Test func noRuleNamesAHost() {
        func patterns(_ group: KeyGroup) -> [String] {
            PlacementAdvice([.init(group)], sizes: [], rules: PlacementRules(), copiedBytesMax: 1, hosts: ["mars"]).proposal.map {
                String(decoding: $0.pattern, as: UTF8.self)
            }
        }
        expectEqual(patterns(seen("jobs", "app:workers:mars:4711")), ["app:workers:*", "jobs"])
        expectEqual(patterns(seen("jobs", "worker-mars")), ["jobs", "worker-*"])
        expectEqual(patterns(seen("jobs", "celery@venus.pidbox")), ["celery@*", "jobs"])
        expectEqual(patterns(seen("jobs", "mars:4711:work")), ["*"])
        expectEqual(patterns(seen("mars:queue", "mars:7")), ["mars:*"])
        // The check has not heard of this host.
        expectEqual(patterns(seen("jobs", "app:workers:venus:4711")), ["app:workers:*", "jobs"])
        expectEqual(patterns(seen("jobs", "consumer-venus")), ["consumer-*", "jobs"])
        expectEqual(patterns(seen("server:bull:mail:id", "server:bull:mail:7")), ["server:bull:*"])
    }

    @Test func hostsOfClientsAreLookedUpOnce() {
        let lists: [String] = [
            "id=1 addr=10.0.0.7:4000 laddr=10.0.0.1:7001 name=\nid=2 addr=[fd00::8]:4001 name=\n",
            "id=1 addr=10.0.0.7:4002 name=\nid=2 addr=10.0.0.9:4003 name=\n",
        ]
        let known: [String: String] = ["10.0.0.7": "venus.example", "fd00::8": "mars.example", "10.0.0.1": "node"]
        expectEqual(ClientHosts.names(in: lists) { known[$0] }, ["venus.example", "venus", "mars.example", "mars"])
    }

    @Test func storedKeysRevealALibraryAfterARestart() {
        expectEqual(proposal([], [size("rq:*"), size("saq:*"), size(":1:*")]), rules(["rq=rq:*", "saq=saq:*"]))
        expectEqual(advice([], [size("rq:*")]).findings.map(\.fails), [true])
        expectEqual(advice([group(.undeclared, "bull:{a}:wait", "bull:{a}:7")], [size("bull:*", untagged: 0)]).findings, [])
    }

    @Test func celeryStaysInTheShardThatPublishes() {
        let groups: [KeyGroup] = [group(.transaction, "unacked_index", "unacked"), group(.elements, "mail", "mail\u{6}\u{16}3")]
        let proposed: PlacementRules = proposal(groups)
        expectEqual(
            proposed.all.map { String(decoding: $0.pattern, as: UTF8.self) }, ["_kombu.*", "celery*", "mail*", "unacked*"])
        let slots: [Int] = ["unacked_mutex", "celery", "celery-task-meta-1", "_kombu.binding.celery"].map {
            Array($0.utf8).withView { proposed.slot(of: $0) }
        }
        #expect(Set(slots).count == 1 && slots[0] < 32)
    }

    @Test func aPlainCacheStaysSpread() {
        let groups: [KeyGroup] = [group(.reads, "page:1", "page:2"), group(.writes, "page:1", "page:2", inBlock: true)]
        let found: PlacementAdvice = advice(groups, [size("page:*")])
        #expect(found.findings.isEmpty && found.proposal.isEmpty)
        #expect(found.spanningCalls(under: PlacementRules()) == (100, 100))
        let large: PlacementAdvice = advice([group(.script, "account:1", "account:2")], [size("account:*", bytes: 1 << 30)])
        #expect(large.proposal.isEmpty && large.notes.count == 1)
        #expect(advice([group(.writes, ":1:a", ":1:b", inBlock: true)], [size(":1:*", bytes: 1 << 30)]).proposal.isEmpty)
    }

    @Test func copyingALargeValueIsSlowButWorks() {
        let pop: KeyGroup = group(.script, "app_queues:default", "app_queues:default:reserved")
        for (largest, waits) in [(1 << 20, false), (9 << 20, true)] {
            let findings = advice([pop], [size("app_queues:*", bytes: 64 << 20, largest: largest)]).findings
            #expect(findings.map(\.fails) == [false] && findings[0].text.contains("wait while it is copied") == waits)
        }
        expectEqual(proposal([pop]), rules(["app_queues=app_queues:*"]))
    }

    @Test func existingRulesAreExtended() {
        expectEqual(proposal([group(.undeclared, "a:1", "b:1")], under: ["x=a:*"]), rules(["x=b:*"]))
        expectEqual(proposal([group(.undeclared, "a:1", "b:1")], under: ["x=a:*", "y=b:*", "y=c"]), rules(["x=b:*", "x=c"]))
        expectEqual(proposal([group(.pattern, "a:1", prefix: "a:")], under: ["x=a:*", "a:big:*"]), rules(["x=a:big:*"]))
    }

    @Test func aNameAndTheKeysTaggedWithItStayTogether() {
        var locks: PrefixSize = size("timeout:*", untagged: 0)
        locks.companions = [Array("timeout:{lock:7}".utf8)]
        expectEqual(advice([], [locks]).findings, [])
        expectEqual(proposal([group(.undeclared, "lock:1", "lock:2")], [locks]), rules(["lock=lock:*"]))
        // Of the rules from cluster version 6, only the one that separates them is replaced.
        let old: PlacementRules = PlacementRules(rules(["x=lock:*", "x=jobs:*", "y=other:*"]).all.map(\.onWholeKey))
        expectEqual(advice([], [locks], rules: old).findings.map(\.kind), ["rule"])
        expectEqual(advice([], [locks], rules: old).proposal, rules(["x=lock:*"]).all)
    }

    @Test func everythingIsPinnedIfNothingLessHelps() {
        let sizes: [PrefixSize] = [size("page:*", bytes: 1 << 30), size("index:*", bytes: 1 << 29)]
        expectEqual(proposal([group(.undeclared, "index:a", "4711")], sizes), rules(["main=*", "page:*"]))
        expectEqual(proposal([group(.pattern, prefix: "")], sizes), rules(["main=*"]))
        expectEqual(advice([group(.elements, "4711.reply", "4712.reply")]).proposal, [])
    }

    @Test func aScriptMayCountTheKeysIfAllArePinned() {
        func count(_ command: String, under current: String...) -> Int {
            advice([KeyGroup(.keyspace, command: command)], rules: rules(current)).findings.count
        }
        expectEqual(count("dbsize", under: "main=*"), 0)
        expectEqual(count("dbsize", under: "main=*", "page:*"), 1)
        expectEqual(count("numsub", under: "main=*"), 1)
    }

    @Test func aPinTakesTheOtherPatternsOfATagAlong() {
        func followers(_ pin: String, _ current: [String], _ groups: [KeyGroup] = []) -> PlacementRules {
            let impact: RuleImpact = RuleImpact(on: rules(current), sightings: groups.map { WorkloadReport.Sighting($0) })
            return PlacementRules(impact.followers(of: rules(["new=" + pin]).all, to: Array("new".utf8)))
        }
        expectEqual(followers("a:*", ["old=a:*", "old=b:*", "new=c:*", "other=d:*", "e:*"]), rules(["new=b:*"]))
        expectEqual(followers("a:*", ["new=a:*", "new=b:*"]), rules([]))
        expectEqual(followers("a:*", ["a:*", "b:*"]), rules([]))
        // A longer pattern takes keys out of a shorter one, unless a script needs both.
        expectEqual(followers("a:x:*", ["old=a:*", "old=b:*"], [group(.reads, "a:x:1", "b:1")]), rules([]))
        expectEqual(
            followers("a:x:*", ["old=a:*", "old=b:*"], [group(.undeclared, "a:x:1", "b:1")]), rules(["new=a:*", "new=b:*"]))
    }

    @Test func aChangeThatSeparatesKeysSaysHowToUndoIt() {
        func warnings(_ changed: [String], _ groups: [KeyGroup] = []) -> [String] {
            RuleImpact(on: rules(["old=a:*", "old=b:*"]), sightings: groups.map { WorkloadReport.Sighting($0) })
                .warnings(for: rules(changed))
        }
        let script: KeyGroup = group(.undeclared, "a:1", "b:1")
        expectEqual(warnings(["new=a:*", "new=b:*"], [script]), [])
        expectEqual(warnings([], [group(.undeclared, "c:1", "d:1")]), [])
        expectEqual(warnings([], [script]).last, "to undo the change, run: kvctl shard pin old 'a:*' 'b:*'")
        expectEqual(warnings(["new=a:*", "old=b:*"]).last, "to undo the change, run: kvctl shard pin old 'a:*' --split")
        expectEqual(warnings(["new=a:x:*", "old=a:*", "old=b:*"]).last, "to undo the change, run: kvctl shard unpin 'a:x:*'")
    }

    @Test func someScriptsNeedAChangeInsteadOfARule() {
        var (inner, outer): (KeyGroup, KeyGroup) = (group(.keyless, "a"), group(.wrappedKeyless, inBlock: true))
        inner.scripts = [Array("EVALSHA 1".utf8)]
        outer.scripts = inner.scripts
        expectEqual(advice([inner]).findings, [])
        for groups in [[inner, outer], [group(.keyspace)]] {
            #expect(advice(groups).findings.map(\.fails) == [true] && advice(groups).proposal.isEmpty)
        }
    }
}
