import Posix

/// Formats Unix times in UTC.
package enum UTC {
    /// Formats a time as "2026-11-21 15:04:05.678".
    package static func text(milliseconds: Int64) -> String {
        formatUTC("%4Y-%m-%d %T", milliseconds: milliseconds, showsFraction: true)
    }

    /// Formats a time as "20261121T150405Z", which sorts chronologically and is safe in a file name.
    package static func name(milliseconds: Int64) -> String { formatUTC("%4Y%m%dT%H%M%SZ", milliseconds: milliseconds) }
}
