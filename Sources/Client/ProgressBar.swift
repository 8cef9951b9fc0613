import Base
import Glibc

/// A progress line for a long operation, redrawn at most ten times per second. It is shown only if standard error is a terminal.
package struct ProgressBar {
    private let title: String
    private let isShown: Bool
    private var next = Instant(nanoseconds: 0)
    private var isDrawn = false

    private static let width = 30
    private static let interval = Nanoseconds.milliseconds(100)

    package init(_ title: String, isWanted: Bool = true) {
        self.title = title
        isShown = isWanted && isatty(STDERR_FILENO) == 1
    }

    /// Shows the fraction done and a key count.
    package mutating func show(_ done: Int, of total: Int, keys: Int) {
        if isDue() { draw(ProgressBar.line(title, done, of: total, keys: keys)) }
    }

    /// Shows the bytes done.
    package mutating func show(bytes done: Int, of total: Int) {
        if isDue() { draw(ProgressBar.line(title, bytes: done, of: total)) }
    }

    /// Shows the elapsed time, for an operation whose progress is unknown.
    package mutating func show(elapsed: Nanoseconds) {
        if isDue() { draw("\(title)  \(fixed(Double(elapsed.rawValue) / 1e9, 1)) s") }
    }

    /// Shows a status text.
    package mutating func show(status: String) {
        if isDue() { draw("\(title) \(status)") }
    }

    private mutating func isDue() -> Bool {
        if !isShown { return false }
        let now = monotonicNow()
        if now < next { return false }
        next = now + ProgressBar.interval
        return true
    }

    private mutating func draw(_ line: String) {
        isDrawn = true
        Console.error("\r" + line + "\u{1B}[K")
    }

    /// Erases the line.
    package mutating func clear() {
        if isDrawn { Console.error("\r\u{1B}[K") }
        isDrawn = false
    }

    /// The line's text.
    package static func line(_ title: String, _ done: Int, of total: Int, keys: Int) -> String {
        bar(title, done, of: total) + "\(grouped(Double(keys))) keys"
    }

    /// The line's text for a byte count: "fetching [###---]  50 %  1.0 MiB of 2.0 MiB".
    package static func line(_ title: String, bytes done: Int, of total: Int) -> String {
        bar(title, done, of: total) + "\(byteSize(Int64(done))) of \(byteSize(Int64(total)))"
    }

    private static func bar(_ title: String, _ done: Int, of total: Int) -> String {
        let share = total <= 0 ? 1 : min(1, Double(max(done, 0)) / Double(total))
        let filled = Int(share * Double(width))
        let bar = String(repeating: "#", count: filled) + String(repeating: "-", count: width - filled)
        let percent = String(Int(share * 100))
        return "\(title) [\(bar)] \(String(repeating: " ", count: 3 - percent.count))\(percent) %  "
    }
}
