import Glibc

/// Formats a Unix time in UTC with `strftime`. `showsFraction` appends the milliseconds, as in ".678".
package func formatUTC(_ format: String, milliseconds: Int64, showsFraction: Bool = false) -> String {
    let fraction: Int64 = (milliseconds % 1000 + 1000) % 1000
    var seconds = time_t(milliseconds / 1000 - (milliseconds % 1000 < 0 ? 1 : 0))
    var fields = tm()
    gmtime_r(&seconds, &fields)
    var text = [UInt8](repeating: 0, count: 64)
    let count: Int = strftime(&text, text.count, format, &fields)
    return String(decoding: text[..<count], as: UTF8.self) + (showsFraction ? ".\(String(1000 + fraction).dropFirst())" : "")
}
