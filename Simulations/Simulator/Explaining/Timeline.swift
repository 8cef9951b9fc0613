/// The end of a run for people: a space-time picture, and the last events of each node.
///
/// It is made of the lines of the trace, as nothing else is left of a run in which a node has stopped the process.
package struct Timeline {
    private static let rowsMax = 40
    private static let eventsMax = 6

    /// By node, from 1: what it is now, and its last lines.
    private var lanes: [Character] = []
    private var events: [[String]] = []
    private var ofClients: [String] = []
    private var rows: [Row] = []
    /// That of the cluster which goes on from a cut, while there is one.
    private var inner: [Timeline] = []
    /// Faults that have struck.
    package private(set) var faults = 0

    private struct Row {
        var time: Substring
        var lanes: [Character]
        var text: String
        /// The lanes between which something goes.
        var arrow: (from: Int, to: Int)?
    }

    package init() {}

    /// Takes a line of the trace. Those of clusters that go on from a cut are indented.
    package mutating func add(_ line: String) {
        if line.first == " " {
            if inner.isEmpty { inner = [Timeline()] }
            return inner[0].add(String(line.drop { $0 == " " }))
        }
        let words = line.split(separator: " ")
        guard words.count > 3, words[1] == "s" else { return }
        let text = words.dropFirst(2).joined(separator: " ")
        if text == Simulation.endOfContinuation { inner = [] }
        if words[2] == "fault:" { faults += 1 }
        guard words[2] == "node", words.count > 4, let node = Int(words[3]), (1...64).contains(node) else {
            if words[2] == "client" { ofClients = ofClients.suffix(2 * Timeline.eventsMax - 1) + [line] }
            if words[2] == "violation:" { addRow(words[0], lanes, String(text.prefix(110))) }
            if ["fault:", "blocked:", "phase:", "members", "the"].contains(words[2]) { addRow(words[0], lanes, text) }
            return
        }
        // Who else takes part, as in "votes for node 2".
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

    /// Time goes down, and each node has a column.
    package var lines: [String] {
        if let inner = inner.first {
            return ["a cluster that goes on from a cut of this run, with faults of its own:"] + inner.lines
        }
        func pad(_ text: some StringProtocol, _ width: Int) -> String {
            String(repeating: " ", count: max(0, width - text.count)) + text
        }
        var lines = [
            pad("seconds", 10) + lanes.indices.map { pad("\($0 + 1)", 3) }.joined()
                + "   # leads, | follows, : campaigns (from L, F, C on); o starts, X crashes"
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
