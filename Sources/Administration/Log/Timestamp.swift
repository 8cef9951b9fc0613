import ArgumentParsing
import Base
import Client
import Glibc

/// A UTC time on the command line: "2026-11-21T15:04:05.678Z". The fraction and the Z are optional, and a space may replace the
/// T.
package struct Timestamp: Equatable, Sendable, ArgumentValue {
    /// Unix time.
    package let milliseconds: Int64

    package init(milliseconds: Int64) { self.milliseconds = milliseconds }

    package init?(argument: String) {
        var text = String(argument.map { $0 == "T" ? " " : $0 })
        if text.last == "Z" { text.removeLast() }
        if text.count == 19 { text += ".000" }
        while text.count > 20 && text.count < 23 { text += "0" }
        let numbers = text.split { "- :.".contains($0) }.compactMap { UInt16($0) }.map { Int32($0) }
        guard numbers.count == 7 else { return nil }
        var fields = tm()
        (fields.tm_year, fields.tm_mon, fields.tm_mday) = (numbers[0] - 1900, numbers[1] - 1, numbers[2])
        (fields.tm_hour, fields.tm_min, fields.tm_sec) = (numbers[3], numbers[4], numbers[5])
        milliseconds = Int64(timegm(&fields)) * 1000 + Int64(numbers[6])
        // timegm would accept February 30.
        if UTC.text(milliseconds: milliseconds) != text { return nil }
    }

    /// Times are shown in milliseconds, so a point in the log includes its whole millisecond.
    var endOfMillisecond: WallTime { WallTime(microseconds: milliseconds * 1000 + 999) }

    package static var expectation: String { "a time in UTC, as in 2026-11-21T15:04:05.678Z" }

    package var argumentText: String { String(UTC.text(milliseconds: milliseconds).map { $0 == " " ? "T" : $0 }) + "Z" }
}
