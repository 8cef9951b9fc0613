import Client
import Database
import Health

/// An assessment as text and as JSON, for `status`, `health` and `top`.
enum FindingText {
    static let columnsMax: Int = 100

    static func colour(_ severity: Severity) -> Colour {
        switch severity {
        case .notice: .green
        case .unknown, .warning: .yellow
        case .critical: .red
        }
    }

    /// The verdict, the nodes that serve clients, and the leaders.
    static func headline(_ assessment: HealthAssessment) -> String {
        // For example, after a failed login. "0 available" would claim an outage that nothing shows.
        if assessment.severity == .unknown && assessment.nodes.allSatisfy({ $0.state == .unknown }) {
            return "\(colour(assessment.severity).paint(assessment.verdict)): no node can be assessed\n"
        }
        let serving: Int = assessment.nodes.count { $0.state == .serving }
        return
            "\(colour(assessment.severity).paint(assessment.verdict)): \(serving) of \(counted(assessment.nodes.count, "node")) "
            + "available; \(leadership(assessment))\n"
    }

    static func leadership(_ assessment: HealthAssessment) -> String {
        let shards: [ShardHealth] = assessment.shards
        if shards.count == 1 { return shards[0].leader.map { "node \($0) is the leader" } ?? "no leader is known" }
        let count: Int = shards.count { $0.state == .available }
        return count == shards.count ? "all \(count) shards have a leader" : "\(count) of \(shards.count) shards are available"
    }

    /// The `shard pin` command that a finding suggests.
    private static func command(of finding: HealthFinding) -> String? {
        finding.kind == .scriptRefused ? finding.privateDetail : nil
    }

    /// The advice of the finding's kind is for the dashboard, which hides the command.
    private static func advice(forSuggested command: String) -> String {
        let cost: String =
            command.split(separator: " ").contains("'*'")
            ? "Its pattern '*' puts all keys that no other rule matches into one shard. " : ""
        return
            "Change the script, or run the suggested command. \(cost)The finding ends with a change of the rules, or after an hour."
    }

    /// A loading node sends no report, so the assessment takes it for down. A restart would only make it load again.
    private static func wording(of finding: HealthFinding, _ status: ClusterStatus) -> (detail: String, advice: String) {
        if let command = command(of: finding) { return (finding.detail, advice(forSuggested: command)) }
        let loading: [NodeStatus] = status.nodes.filter { node in
            node.isLoading
                && (finding.kind == .noQuorum && finding.shard != nil
                    ? status.shard(of: node).rawValue == finding.shard : finding.nodes.contains(node.id))
        }
        guard let first = loading.first, let progress = first.loadingProgress else {
            return (finding.detail, finding.kind.advice)
        }
        if let machine = finding.machine, finding.kind == .machineDown || finding.kind == .notVisible {
            return (
                "machine \(machine) is starting, with \(loading.count) of its \(finding.nodes.count) nodes still loading",
                "Wait for the loading to finish, and start any stopped nodes. Don't restart a running node."
            )
        }
        if finding.kind == .nodeDown || finding.kind == .notVisible {
            return ("node \(first.id) \(progress)", "Wait until it has loaded its data. A restart would begin the loading again.")
        }
        guard finding.kind == .noQuorum || finding.kind == .noRedundancy else { return (finding.detail, finding.kind.advice) }
        return (
            "\(finding.detail), with \(counted(loading.count, "node")) still loading",
            "Wait for the loading to finish, and start any stopped nodes. Don't restart a running node."
        )
    }

    /// Each finding, and the impact and advice once after the findings that share them.
    static func lines(_ findings: [HealthFinding], _ status: ClusterStatus) -> [TopView.Line] {
        var lines: [TopView.Line] = []
        let words: [(detail: String, advice: String)] = findings.map { wording(of: $0, status) }
        for (index, finding) in findings.enumerated() {
            let kind: FindingKind = finding.kind
            let paint: Colour? = kind.severity == .notice ? nil : colour(kind.severity)
            let command: String? = command(of: finding)
            let detail: String = command == nil ? words[index].detail : finding.publicDetail
            lines += wrapped("\(kind.severity.name): \(detail) [\(kind.name)]", first: "", rest: "  ").map {
                TopView.Line(text: $0, colour: paint)
            }
            // It is never wrapped, so that it can be copied.
            if let command { lines.append(TopView.Line(text: "    " + printable(command), colour: paint)) }
            if index + 1 < findings.count && findings[index + 1].kind == kind && words[index + 1].advice == words[index].advice {
                continue
            }
            lines += wrapped("\(kind.impact) \(words[index].advice)", first: "  ", rest: "  ").map {
                TopView.Line(text: $0, colour: .faint)
            }
        }
        return lines
    }

    static func text(_ findings: [HealthFinding], _ status: ClusterStatus) -> String {
        lines(findings, status).map { ($0.colour?.paint($0.text) ?? $0.text) + "\n" }.joined()
    }

    /// Breaks a text at spaces, and escapes its control characters.
    static func wrapped(_ text: String, first: String, rest: String) -> [String] {
        var lines: [String] = []
        for word in printable(text).split(separator: " ") {
            if let last = lines.last, last.count + 1 + word.count <= columnsMax {
                lines[lines.count - 1] += " \(word)"
            } else {
                lines.append((lines.isEmpty ? first : rest) + word)
            }
        }
        return lines
    }

    static func fields(_ assessment: HealthAssessment, _ status: ClusterStatus) -> Fields {
        func row(_ finding: HealthFinding) -> Fields {
            let (detail, advice): (String, String) = wording(of: finding, status)
            return [
                "name": finding.kind.name, "severity": finding.kind.severity.name, "shard": finding.shard, "nodes": finding.nodes,
                "detail": detail, "impact": finding.kind.impact, "advice": advice, "machine": finding.machine,
            ]
        }
        let findings: [Fields] = assessment.findings.map(row)
        let grouped: [Fields] = assessment.groupedFindings.map(row)
        return ["verdict": assessment.verdict, "findings": findings, "groupedFindings": grouped]
    }
}
