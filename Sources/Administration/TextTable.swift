import Client

/// Cells in columns, each as wide as its widest one.
struct TextTable {
    private let lines: [[String]]
    private let widths: [Int]

    init(_ header: [String], _ rows: [[String]]) {
        let lines = [header] + rows.map { $0.map(printable) }
        self.lines = lines
        widths = header.indices.map { column in lines.map { $0[column].count }.max() ?? 0 }
    }

    /// Everything, the header first.
    var text: String { lines.indices.map { line($0) }.joined() }

    /// One line; 0 is the header.
    ///
    /// - Parameter paint: gets each cell when it is padded, so that codes do not count as width.
    func line(_ number: Int, _ paint: (String) -> String = { $0 }) -> String {
        var text = ""
        for (column, cell) in lines[number].enumerated() {
            let isLast = column == widths.count - 1
            text += paint(isLast ? cell : cell + String(repeating: " ", count: widths[column] - cell.count + 2))
        }
        return text + "\n"
    }
}
