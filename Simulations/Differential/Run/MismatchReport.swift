/// The formatted report of a difference.
package struct MismatchReport {
    /// The lines, without line ends.
    package let lines: [String]

    /// - Parameters:
    /// - title: identifies the sequence.
    /// - original: the sequence as generated.
    /// - shortest: the sequence after shrinking.
    package init(title: String, original: CommandSequence, shortest: CommandSequence, mismatch: Mismatch) {
        var lines = [
            "\(title): '\(mismatch.name)' differs (RESP\(shortest.isRESP3 ? 3 : 2), \(shortest.limits.text)); "
                + "\(shortest.steps.count) of \(original.steps.count) commands reproduce it:"
        ]
        lines += shortest.steps.flatMap(\.commands).map { "    " + $0.line }
        lines += ["  Coracle replies:"] + MismatchReport.indented(mismatch.ours)
        lines += ["  Redis replies:"] + MismatchReport.indented(mismatch.theirs)
        if !mismatch.note.isEmpty { lines.append("  \(mismatch.note)") }
        self.lines = lines
    }

    private static func indented(_ text: String) -> [String] {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { "    " + $0 }
    }
}
