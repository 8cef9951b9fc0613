import Client

/// A text table whose columns are as wide as their widest cell.
struct TextTable {
    private let lines: [[String]]
    private let widths: [Int]

    init(_ header: [String], _ rows: [[String]]) {
        let lines = [header] + rows.map { $0.map(printable) }
        self.lines = lines
        widths = header.indices.map { column in lines.map { $0[column].count }.max() ?? 0 }
    }

    /// - Parameter headings: the columns to show, in this order; by default those of the first row.
    init(_ rows: [Fields], headings: [String]? = nil) {
        let columns: [[Column]] = rows.map(\.columns)
        let header: [String] = headings ?? columns.first?.map(\.heading) ?? []
        self.init(header, columns.map { row in header.map { heading in row.first { $0.heading == heading }?.text ?? "" } })
    }

    var headings: [String] { lines[0] }
    var rowCount: Int { lines.count - 1 }

    /// The length of the longest line.
    var width: Int { widths.reduce(0, +) + 2 * (widths.count - 1) }

    /// The header and all rows.
    var text: String { lines.indices.map { line($0) }.joined() }

    /// One line; 0 is the header.
    ///
    /// - Parameter paint: colours each cell after padding, so that escape codes don't count towards the width.
    func line(_ number: Int, _ paint: (String) -> String = { $0 }) -> String {
        var text = ""
        for (column, cell) in lines[number].enumerated() {
            let isLast = column == widths.count - 1
            text += paint(isLast ? cell : cell + String(repeating: " ", count: widths[column] - cell.count + 2))
        }
        return text + "\n"
    }
}
