/// A readable view of the end of a run: a space-time diagram, and the last events of each node.
///
/// It is built from trace lines, because nothing else is left of a run in which a failed assertion stopped the process.
package struct Timeline {
    private static let rowsMax = 40
    private static let eventsMax = 6

    /// For each node: the symbol for its current state, and its last trace lines.
    private var lanes: [Character] = []
    private var events: [[String]] = []
    private var ofClients: [String] = []
    private var rows: [Row] = []
    /// The timeline of the cluster started from a snapshot, while one is running.
    private var inner: [Timeline] = []
    /// The number of faults injected.
    package private(set) var faults = 0

    private struct Row {
        var time: Substring
        var lanes: [Character]
        var text: String
        /// The columns that an arrow connects.
        var arrow: (from: Int, to: Int)?
    }

    package init() {}

    /// Adds a trace line. The lines of clusters started from a snapshot are indented.
    package mutating func add(_ line: String) {
        if line.first == " " {
            if inner.isEmpty { inner = [Timeline()] }
            return inner[0].add(String(line.drop { $0 == " " }))
        }
        let words = line.split(separator: " ")
        guard words.count > 3, words[1] == "s" else { return }
        let text = words.dropFirst(2).joined(separator: " ")
        if text == ContinuationRunner.endOfContinuation { inner = [] }
        if words[2] == "fault:" { faults += 1 }
        guard words[2] == "node", words.count > 4, let node = Int(words[3]), (1...64).contains(node) else {
            if words[2] == "client" { ofClients = ofClients.suffix(2 * Timeline.eventsMax - 1) + [line] }
            if words[2] == "violation:" { addRow(words[0], lanes, String(text.prefix(110))) }
            if ["fault:", "blocked:", "phase:", "members", "the"].contains(words[2]) { addRow(words[0], lanes, text) }
            return
        }
        // The other node involved, as in "votes for node 2".
        let other = words.dropFirst(4).firstIndex(of: "node").flatMap { words.dropFirst($0 + 1).first }.flatMap { Int($0) }
        while lanes.count < min(max(node, other ?? 0), 64) {
            lanes.append(" ")
            events.append([])
        }
        if words[4] != "reads" { events[node - 1] = events[node - 1].suffix(Timeline.eventsMax - 1) + [line] }
        var row = lanes
        switch (words[4], words.count > 5 ? words[5] : "") {
        case ("starts", _): (row[node - 1], lanes[node - 1]) = ("o", "|")
        case ("crashes", _): (row[node - 1], lanes[node - 1]) = ("X", " ")
        case ("is", "leader"): (row[node - 1], lanes[node - 1]) = ("L", "#")
        case ("is", "follower"): (row[node - 1], lanes[node - 1]) = ("F", "|")
        case ("is", "candidate"), ("is", "preCandidate"): (row[node - 1], lanes[node - 1]) = ("C", ":")
        case ("votes", _): return addRow(words[0], row, text, arrow: other.map { (node - 1, $0 - 1) })
        case ("loses", _), ("installs", _): return addRow(words[0], row, text, arrow: other.map { ($0 - 1, node - 1) })
        default: return
        }
        addRow(words[0], row, text)
    }

    private mutating func addRow(_ time: Substring, _ lanes: [Character], _ text: String, arrow: (from: Int, to: Int)? = nil) {
        rows.append(Row(time: time, lanes: lanes, text: text, arrow: arrow))
        if rows.count > Timeline.rowsMax { rows.removeFirst() }
    }

    /// The rendered timeline. Time runs downwards, and each node has a column.
    package var lines: [String] {
        if let inner = inner.first {
            return ["a cluster started from a snapshot of this run, with its own faults:"] + inner.lines
        }
        func pad(_ text: some StringProtocol, _ width: Int) -> String {
            String(repeating: " ", count: max(0, width - text.count)) + text
        }
        var lines = [
            pad("seconds", 10) + lanes.indices.map { pad("\($0 + 1)", 3) }.joined()
                + "   # leader, | follower, : candidate (L, F, C mark the change); o start, X crash"
        ]
        for row in rows {
            var marks = lanes.indices.map { pad($0 < row.lanes.count ? String(row.lanes[$0]) : "", 3) }
            if let (from, to) = row.arrow, marks.indices.contains(from), marks.indices.contains(to), from != to {
                for lane in min(from, to) + 1...max(from, to) {
                    marks[lane] = "--" + (lane < max(from, to) ? "-" : marks[lane].suffix(1))
                }
                if from < to { marks[to] = "->" + marks[to].suffix(1) } else { marks[to + 1] = "<" + marks[to + 1].dropFirst() }
            }
            lines.append(pad(row.time, 10) + marks.joined() + "   " + row.text)
        }
        for (node, last) in events.enumerated() { lines += ["", "last events of node \(node + 1):"] + last.map { "  " + $0 } }
        if !ofClients.isEmpty { lines += ["", "last events of clients:"] + ofClients.map { "  " + $0 } }
        return lines
    }
}
