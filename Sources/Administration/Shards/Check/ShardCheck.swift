import ArgumentParsing
import Base
import Client
import Database
import Glibc
import RESP

/// Looks for data, commands and scripts that don't suit a cluster with several shards.
struct ShardCheck {
    private typealias Finding = PlacementAdvice.Finding

    private static let shownPrefixesMax: Int = 15
    private static let shownFindingsMax: Int = 30
    /// A node that has watched for less may have missed a rare job.
    private static let shortWatchSeconds: Int = 3600

    private var rules: PlacementRules = PlacementRules()
    private var report: WorkloadReport = WorkloadReport()
    private var prefixes: [PrefixSize] = []
    private var copiedBytesMax: Int = 8 << 20
    private var hosts: [String] = RulePatterns.localHosts
    private var slots: SlotSizes?
    /// By large slot: one of its keys.
    private var examples: [Int: [UInt8]] = [:]
    /// What doesn't depend on the rules.
    private var fixedFindings: [Finding] = []
    private var fixedNotes: [String] = []
    private(set) var advice: PlacementAdvice = PlacementAdvice([], sizes: [], rules: PlacementRules(), copiedBytesMax: 0)

    init(_ service: ShardService, _ values: Values) throws(Failure) {
        let (isShown, seconds): (Bool, Int) = (!values[Tool.json], values[ShardOptions.observe])
        if values[ShardOptions.forget] {
            for (_, reply) in service.askAllNodes(["KV.SHARD", "WORKLOAD", "RESET"]) { _ = try reply.get() }
        }
        let deadline: Instant = monotonicNow() + .milliseconds(UInt64(seconds) * 1000)
        let shards: [ShardProgress] = try service.progress()
        try measureSlots(of: shards, service, isShown: isShown)
        try measurePrefixes(of: shards, service, isShown: isShown)
        if isShown && monotonicNow() < deadline { Console.output("watching the clients for \(seconds) s…\n") }
        while monotonicNow() < deadline { poll(nil, 0, 50) }
        askNodes(service, needsAll: seconds > 0)
        try checkPipelineOrder(service)
        assess(under: rules)
    }

    /// Only the commands and scripts, without waiting.
    private init(workloadOf service: ShardService, isShown: Bool) throws(Failure) {
        let shards: [ShardProgress] = try service.progress().filter { !service.skipped.contains($0.shard) }
        try measurePrefixes(of: shards, service, isShown: isShown)
        askNodes(service, needsAll: false)
        assess(under: rules)
    }

    /// Judges what was measured by other rules.
    mutating func assess(under changed: PlacementRules) {
        // The count of untagged keys was taken under the earlier rules.
        for index in prefixes.indices where changed != rules && ShardCheck.tag(of: prefixes[index].pattern, changed) != nil {
            prefixes[index].untaggedKeys = 0
        }
        rules = changed
        advice = PlacementAdvice(
            report.sightings, sizes: prefixes, rules: rules, copiedBytesMax: copiedBytesMax, hosts: hosts)
    }

    // MARK: measuring

    private mutating func measureSlots(of shards: [ShardProgress], _ service: ShardService, isShown: Bool) throws(Failure) {
        let sizes: SlotSizes = try SlotSizes(of: shards, service, isShown: isShown)
        slots = sizes
        let bytesMin: Int = max(PlacementAdvice.muchBytes, sizes.bytes(in: .all) / 10)
        for (slot, bytes) in sizes.bytes.enumerated() where bytes >= bytesMin && sizes.keys[slot] > 1 {
            examples[slot] = []
            let example: Reply? = try service.send(.first, ["CLUSTER", "GETKEYSINSLOT", "\(slot)", "1"])?.elements?.first
            if case .bulk(let key)? = example { examples[slot] = key }
        }
    }

    private mutating func measurePrefixes(of shards: [ShardProgress], _ service: ShardService, isShown: Bool) throws(Failure) {
        rules = try service.rules().rules
        prefixes = try PrefixSize.all(in: shards, service, rules: rules, isShown: isShown)
        let name: String = "cross-shard-max-bytes"
        copiedBytesMax =
            try service.send(service.firstShard, ["CONFIG", "GET", name])?.value(named: name)?.text.flatMap { Int($0) }
            ?? copiedBytesMax
    }

    private mutating func askNodes(_ service: ShardService, needsAll: Bool) {
        for (node, reply) in service.askAllNodes(["KV.SHARD", "WORKLOAD"]) {
            do throws(Failure) { try report.add(try reply.get(), rules: rules) } catch {
                let text: String = "the commands and scripts on node \(node) were not checked: \(error.message)"
                if needsAll {
                    fixedFindings.append(Finding(kind: "node", text: text, fails: true))
                } else {
                    fixedNotes.append(text)
                }
            }
        }
        if !report.sightings.isEmpty { hosts += ClientHosts.names(service) }
        if let (node, seconds) = report.seconds.min(by: { ($0.value, $0.key) < ($1.value, $1.key) }),
            seconds < ShardCheck.shortWatchSeconds
        {
            fixedNotes.append(
                "node \(node) has watched for only \(PlacementAdvice.duration(seconds: seconds)), because a node forgets when it "
                    + "restarts; rarer jobs may be missing")
        }
        if report.dropped > 0 {
            fixedNotes.append(
                "scripts use more combinations of prefixes than the \(Workload.groupsMax) that a node remembers; check again after "
                    + "applying the rules")
        }
    }

    /// Only the operator knows whether an application relies on the order of a pipeline, so this is a note and is never applied.
    private mutating func checkPipelineOrder(_ service: ShardService) throws(Failure) {
        let name: String = "pipeline-order"
        guard report.hasMixedPipelines,
            try service.send(service.firstShard, ["CONFIG", "GET", name])?.value(named: name)?.text == "strict"
        else { return }
        fixedNotes.append(
            "clients mix reads and writes in their pipelines, as those do that share one connection among requests. That is slower "
                + "on several shards. If they don't rely on the order of pipelined commands on different keys, run "
                + "'CONFIG SET \(name) per-slot'")
    }

    // MARK: results

    /// Call before `assess(under:)`, while the advice still knows the refused scripts.
    mutating func noteRefusedScripts() {
        guard advice.hasRefusedScript else { return }
        fixedNotes.append(
            "a script stops at its first refused key, so it may need more rules; run it again, and repeat "
                + "'kvctl shard check --apply' if it is still refused")
    }

    /// The slots that are too large to balance. It is the operator's choice if a rule has made one so.
    private var largeSlots: [(text: String, isPinned: Bool)] {
        guard let sizes = slots else { return [] }
        return examples.sorted { $0.key < $1.key }.map { slot, key in
            let keys: String =
                counted(sizes.keys[slot], "key")
                + (key.isEmpty ? "" : ", such as '\(printable(String(decoding: key, as: UTF8.self)))'")
            let share: Int = 100 * sizes.bytes[slot] / sizes.bytes(in: .all)
            let text: String = "slot \(slot) has \(byteSize(Int64(sizes.bytes[slot]))), \(share) % of the data (\(keys))"
            let isPinned: Bool =
                rules.all.contains { $0.tag?.withView { KeySlot.of(tag: $0) } == slot }
                || !key.isEmpty && key.withView { rules.pinnedTag(of: $0) != nil }
            let remedy: String = isPinned ? "its pinned keys must fit one shard" : "if its keys share a hash tag, use finer tags"
            return ("\(text). A slot can't be divided; \(remedy)", isPinned)
        }
    }

    /// What would fail comes first.
    var findings: [PlacementAdvice.Finding] {
        let large: [Finding] = largeSlots.filter { !$0.isPinned }.map { Finding(kind: "slot", text: $0.text, fails: true) }
        let all: [Finding] = fixedFindings + large + advice.findings
        return all.filter(\.fails) + all.filter { !$0.fails }
    }

    private var notes: [String] { fixedNotes + largeSlots.filter(\.isPinned).map(\.text) + advice.notes }

    private var proposedRules: PlacementRules { PlacementRules(rules.all + advice.proposal) }

    /// The tag to which the rules pin all keys of a pattern.
    private static func tag(of pattern: [UInt8], _ rules: PlacementRules) -> [UInt8]? {
        let isPrefix: Bool = pattern.last == KeyPrefix.any.last
        return (isPrefix ? Array(pattern.dropLast()) : pattern).withView { (name: ByteView) -> [UInt8]? in
            rules.pinnedTag(of: name) == nil ? nil : (isPrefix ? rules.tag(ofPrefix: name) : rules.pinnedTag(of: name))?.array
        }
    }

    private func isPartlyPinned(_ pattern: [UInt8]) -> Bool {
        pattern.last == KeyPrefix.any.last && pattern != KeyPrefix.any
            && rules.all.contains { $0.tag != nil && $0.pattern.starts(with: pattern.dropLast()) }
    }

    /// A warning if the proposal would put most of the data in one slot.
    private var proposalWarning: String {
        let (proposed, total): (PlacementRules, Int) = (proposedRules, prefixes.reduce(0) { $0 + $1.bytes })
        var bytes: [[UInt8]: Int] = [:]
        for size in prefixes { if let tag = ShardCheck.tag(of: size.pattern, proposed) { bytes[tag, default: 0] += size.bytes } }
        guard let (tag, most) = bytes.first(where: { $0.value > total / 2 }) else { return "" }
        return
            "The tag \(PlacementRule.shellWord(tag)) would have \(100 * most / total) % of the data, which more shards can't divide.\n"
    }

    private func spanning(under rules: PlacementRules) -> (commands: Int, transactions: Int) {
        let calls: (commands: Int, transactions: Int) = advice.spanningCalls(under: rules)
        return (min(calls.commands, report.commands), min(calls.transactions, report.transactions))
    }

    private func shares(under rules: PlacementRules) -> String {
        func share(_ part: Int, of whole: Int, _ what: String) -> String {
            "\(fixed(100 * Double(part) / Double(max(1, whole)), 1)) % of \(counted(whole, what))"
        }
        let calls: (commands: Int, transactions: Int) = spanning(under: rules)
        return "\(share(calls.commands, of: report.commands, "command")) and "
            + "\(share(calls.transactions, of: report.transactions, "transaction")) have keys in several slots"
    }

    private var prefixRows: [Fields] {
        let total: Int = max(1, prefixes.reduce(0) { $0 + $1.bytes })
        return prefixes.map { size in
            let name: String = size.pattern == KeyPrefix.any ? "(others)" : PlacementRule.shellWord(size.pattern)
            let tag: String? = ShardCheck.tag(of: size.pattern, rules).map(PlacementRule.shellWord)
            return [
                "pattern": Column("PREFIX", String(decoding: size.pattern, as: UTF8.self), text: name),
                "keys": Column("KEYS", size.keys, text: grouped(Double(size.keys))),
                "bytes": Column("DATA", bytes: size.bytes),
                nil: Column("SHARE", "\(100 * size.bytes / total) %"),
                "largestBytes": Column("LARGEST", bytes: size.largestBytes),
                nil: Column("PINNED TO", tag, absent: isPartlyPinned(size.pattern) ? "(in part)" : "-"),
            ]
        }
    }

    var text: String {
        if prefixes.isEmpty { return findingsText }
        let table: TextTable = TextTable(Array(prefixRows.prefix(ShardCheck.shownPrefixesMax)))
        let rest: Int = prefixes.count - table.rowCount
        return table.text + (rest > 0 ? "… and \(rest) more (--json)\n" : "") + "\n" + findingsText
    }

    var findingsText: String {
        let all: [Finding] = findings
        var text: String = report.seconds.isEmpty ? "" : shares(under: rules) + "\n"
        text += all.prefix(ShardCheck.shownFindingsMax).map { "  \($0.fails ? "fails" : "slower"): \($0.text)\n" }.joined()
        if all.count > ShardCheck.shownFindingsMax {
            text += "  … and \(all.count - ShardCheck.shownFindingsMax) more (--json)\n"
        }
        text += notes.prefix(ShardCheck.shownFindingsMax).map { "  note: \($0)\n" }.joined()
        if !advice.proposal.isEmpty {
            text += "\nThese rules keep the keys together; 'kvctl shard check --apply' applies them:\n"
            text += RuleCommands.commands(for: advice.proposal).map { "    \($0)\n" }.joined()
            text += "With them, \(shares(under: proposedRules)).\n\(proposalWarning)\n"
        }
        let scripts: String =
            report.seconds.isEmpty ? "scripts were not checked" : "clients ran \(counted(report.scripts, "script"))"
        return text + "\(counted(all.count, "finding")); \(scripts)\n"
    }

    var fields: Fields {
        let list: [Fields] = findings.map { ["kind": $0.kind, "text": $0.text, "fails": $0.fails] }
        let calls: (commands: Int, transactions: Int) = spanning(under: rules)
        return [
            "findings": list, "scripts": report.scripts, "notes": notes, "prefixes": prefixRows, "commands": report.commands,
            "spanningCommands": calls.commands, "transactions": report.transactions, "spanningTransactions": calls.transactions,
            "watchedSeconds": report.seconds.values.min() ?? 0, "proposedRules": advice.proposal.map(\.fields),
        ]
    }

    // MARK: other commands

    /// Runs the check before the second shard is added.
    static func require(_ service: ShardService, _ values: Values) throws(Failure) {
        let check: ShardCheck = try ShardCheck(service, values)
        if !values[Tool.json] { Console.output(check.text) } else if !check.findings.isEmpty { Console.error(check.text) }
        if !check.findings.contains(where: \.fails) || values[ShardOptions.force] { return }
        let remedy: String = check.advice.proposal.isEmpty ? "fix what would fail" : "apply the rules, fix what else would fail"
        throw Failure("no shard was added; \(remedy), or accept it with --force")
    }

    /// Prints what moving slots may break. Returns the JSON field with the warnings.
    static func warn(before moves: [PlannedMove], _ service: ShardService, isShown: Bool) -> Fields {
        var warnings: [String] = []
        do throws(Failure) {
            if !moves.isEmpty, case let advice = try ShardCheck(workloadOf: service, isShown: isShown).advice {
                warnings = advice.findings.prefix(shownFindingsMax).map {
                    "\($0.fails ? "fails" : "slower") with several shards: \($0.text)"
                }
                if !advice.proposal.isEmpty {
                    warnings.append(
                        "these rules help, and 'kvctl shard check --apply' applies them: "
                            + RuleCommands.commands(for: advice.proposal).joined(separator: "; "))
                }
            }
        } catch { warnings = ["commands and scripts were not checked: \(error.message)"] }
        return ShardCommands.warn(warnings)
    }
}
