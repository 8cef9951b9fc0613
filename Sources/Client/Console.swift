import ArgumentParsing
import Base
import Database
import Glibc

/// An error for the operator: what happened, and what to do next.
package struct Failure: Error, Equatable, Sendable {
    /// The failures of a request that callers treat differently.
    package enum Cause: Sendable {
        /// The TLS settings of kvctl and the server don't fit.
        case tls
        /// No process listens at the address.
        case connectionRefused
        case noLeader
        /// Connecting timed out, so no request was sent.
        case connectTimeout
    }

    /// One or more sentences; the first begins in lower case or with a name.
    package var message: String
    /// 1 if the operation failed, 64 for a usage error.
    package var exitCode: Int32
    /// The server closed the connection instead of replying.
    package var isClosed: Bool
    /// The server did not reply in time, but may still reply.
    package var isTimeout: Bool
    package var cause: Cause?
    /// The code of the error reply that caused it.
    package var code: ErrorCode?

    package init(_ message: String, exitCode: Int32 = 1, isClosed: Bool = false, isTimeout: Bool = false, cause: Cause? = nil) {
        self.message = message
        self.exitCode = exitCode
        self.isClosed = isClosed
        self.isTimeout = isTimeout
        self.cause = cause
    }

    /// Whether another request to this server would probably wait for its whole timeout too.
    package var isSilence: Bool { isTimeout || cause == .connectTimeout }

    /// A usage error.
    package static func usage(_ message: String) -> Failure { Failure(message, exitCode: usageExitCode) }

    /// A system call failed.
    package static func system(_ what: String, _ code: Int32 = errno) -> Failure { Failure("\(what): \(errorText(code))") }
}

/// The `strerror` message for an error number.
func errorText(_ code: Int32) -> String { String(cString: strerror(code)) }

/// Writes all the bytes. Returns false if that fails, and `errno` has the reason.
package func writeAll(_ bytes: ByteView, to descriptor: Int32) -> Bool {
    var offset: Int = 0
    while offset < bytes.count {
        let written: Int = write(descriptor, bytes.start + offset, bytes.count - offset)
        if written < 0 && errno == EINTR { continue }
        if written <= 0 { return false }
        offset += written
    }
    return true
}

/// Unbuffered standard output and standard error.
package enum Console {
    /// Whether standard output is a terminal.
    package static let isTerminal = isatty(STDOUT_FILENO) == 1
    /// Colours are used on a capable terminal, unless NO_COLOR (no-color.org) is set.
    static let hasColours = isTerminal && getenv("NO_COLOR").map { $0.pointee == 0 } ?? true && terminal != "dumb"
    /// The terminal type from TERM.
    package static let terminal = getenv("TERM").map { String(cString: $0) } ?? "dumb"

    package static func output(_ text: String) { output(Array(text.utf8)) }

    /// Exits if the reader has gone away, for example because the pipe was closed.
    package static func output(_ bytes: [UInt8]) { if !write(bytes, to: STDOUT_FILENO) { exit(1) } }

    /// For a command that must clean up before it exits. Returns false if the reader has gone away.
    package static func tryOutput(_ text: String) -> Bool { write(Array(text.utf8), to: STDOUT_FILENO) }

    package static func error(_ text: String) { _ = write(Array(text.utf8), to: STDERR_FILENO) }

    private static func write(_ bytes: [UInt8], to descriptor: Int32) -> Bool { bytes.withView { writeAll($0, to: descriptor) } }

    /// The terminal's width; 80 without a terminal.
    package static var columns: Int {
        var size = winsize()
        if ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0 { return Int(size.ws_col) }
        return 80
    }
}

/// Text styles, as ECMA-48 codes.
package enum Colour: String {
    case red = "31"
    case green = "32"
    case yellow = "33"
    case bold = "1"
    case faint = "2"

    /// Applies the style, or returns `text` unchanged if colours are disabled.
    package func paint(_ text: String) -> String { Console.hasColours ? "\u{1B}[\(rawValue)m\(text)\u{1B}[0m" : text }
}

/// Escapes control characters, so that text from a server can't manipulate the terminal.
package func printable(_ text: String) -> String {
    text.unicodeScalars.map { $0.value < 0x20 || (0x7F...0x9F).contains($0.value) ? $0.escaped(asASCII: true) : String($0) }
        .joined()
}

/// A count with its singular or plural noun: "1 entry", "1,234 entries".
package func counted(_ count: Int, _ one: String, _ many: String) -> String {
    "\(grouped(Double(count))) \(count == 1 ? one : many)"
}

/// A count with a noun whose plural ends in "s": "1 key", "1,234 keys".
package func counted(_ count: Int, _ what: String) -> String { counted(count, what, what + "s") }
