import Database
import Differential
import Forms

/// The summary printed at the end of a run.
struct Summary {
    let text: String
    /// False if a long run has missed one of the stored encodings.
    let coversAllEncodings: Bool

    /// This many sequences of all families reach every encoding many times.
    private static let longRun = 5000

    init(_ request: Request, _ outcome: Workers.Outcome, seconds: Double) {
        var forms = FormCounts(without: UnreachableForms.of(request.options))
        for form in StoredForm.allCases { forms.add(form, outcome.counters["form \(form)"] ?? 0) }
        let checksCoverage = request.mode == .direct && request.options.family == nil && !request.isSelfTest
        coversAllEncodings = !checksCoverage || outcome.sequences < Summary.longRun || forms.missing.isEmpty
        text =
            request.isJSON
            ? Summary.json(request, outcome, seconds)
            : Summary.plainText(request, outcome, seconds)
                + (request.mode == .direct ? "  \(forms.summary)\n" : "")
    }

    /// A line for each count.
    static func lines(_ label: String, _ counts: [String: Int]) -> String {
        counts.sorted { $0.key < $1.key }.map { "  \(label) \($0.key): \($0.value)\n" }.joined()
    }

    private static func plainText(_ request: Request, _ outcome: Workers.Outcome, _ seconds: Double) -> String {
        let commands = outcome.counters["commands"] ?? 0
        var text = "kvdiff: \(outcome.sequences) sequences of seed \(request.options.seed), mode \(request.mode.rawValue): "
        text += "\(commands) replies compared in \(seconds) s, "
        text += outcome.failures.isEmpty ? "no unexpected differences\n" : "\(outcome.failures.count) sequences failed\n"
        let early = outcome.counters["ended early"] ?? 0
        if early > 0 { text += "  ended early by a known difference: \(early) sequences\n" }
        let restarts = outcome.counters["restarts from a state file"] ?? 0
        if restarts > 0 { text += "  node restarts from a state file: \(restarts)\n" }
        text += lines("known difference", outcome.counts(of: "difference")) + lines("tolerated", outcome.counts(of: "tolerance"))
        if !outcome.failures.isEmpty {
            text += "  failed sequences:\(outcome.failures.sorted().prefix(30).map(String.init).joined(separator: " "))\n"
        }
        return text
    }

    private static func json(_ request: Request, _ outcome: Workers.Outcome, _ seconds: Double) -> String {
        func object(_ counts: [String: Int]) -> String {
            "{" + counts.sorted { $0.key < $1.key }.map { "\"\($0.key)\":\($0.value)" }.joined(separator: ",") + "}"
        }
        let failures = outcome.failures.sorted().map(String.init).joined(separator: ",")
        return "{\"mode\":\"\(request.mode.rawValue)\",\"seed\":\(request.options.seed),\"sequences\":\(outcome.sequences),"
            + "\"commands\":\(outcome.counters["commands"] ?? 0),\"seconds\":\(seconds),"
            + "\"endedEarly\":\(outcome.counters["ended early"] ?? 0),\"differences\":\(object(outcome.counts(of: "difference"))),"
            + "\"tolerances\":\(object(outcome.counts(of: "tolerance"))),"
            + "\"failures\":[\(failures)]}\n"
    }
}
