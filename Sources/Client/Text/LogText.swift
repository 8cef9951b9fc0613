import Base
import Storage

/// Formats the log inspector's records, one per line.
package enum LogText {
    /// The widths are fixed, because the rows are printed as they are read.
    private static let columns: [(heading: String, width: Int)] = [
        ("OFFSET", 12), ("FRAME", 10), ("KIND", 12), ("GROUP", 6), ("INDEX", 12), ("TERM", 8), ("BYTES", 10),
    ]

    /// Formats one record as a table row.
    package static func line(_ record: InspectedRecord) -> String {
        if record.kind == .segment {
            return "\(record.file)  \(byteSize(Int64(record.byteCount)))  \(record.detail)\(verdict(record))\n"
        }
        let cells: [String] = [
            "\(record.offset)", record.sequence == 0 ? "-" : "\(record.sequence)", record.kind.rawValue,
            record.group?.description ?? "", record.index?.description ?? "", record.term?.description ?? "",
            "\(record.byteCount)",
        ]
        var text: String = padded(cells) + "  " + record.detail + verdict(record)
        while text.last == " " { text.removeLast() }
        return text + "\n"
    }

    /// The column headings for the rows from `line`.
    package static var heading: String { padded(columns.map(\.heading)) + "  DETAIL\n" }

    private static func padded(_ cells: [String]) -> String {
        zip(cells, columns).map { String(repeating: " ", count: max(1, $1.width - $0.count)) + $0 }.joined()
    }

    private static func verdict(_ record: InspectedRecord) -> String {
        switch record.verdict {
        case .good: ""
        case .bad(let reason): "  " + Colour.red.paint("BAD: \(reason)")
        case .unused(let reason): "  " + Colour.faint.paint("unused: \(reason)")
        }
    }

    package static func fields(_ record: InspectedRecord) -> Fields {
        let (verdict, reason): (String, String?) =
            switch record.verdict {
            case .good: ("good", nil)
            case .bad(let reason): ("bad", reason)
            case .unused(let reason): ("unused", reason)
            }
        return [
            "file": record.file, "offset": record.offset, "frame": record.sequence, "kind": record.kind.rawValue,
            "group": record.group, "index": record.index, "term": record.term, "bytes": record.byteCount, "detail": record.detail,
            "verdict": verdict, "reason": reason,
        ]
    }
}
