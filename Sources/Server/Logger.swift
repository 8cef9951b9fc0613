import Base
import CLinux
import Glibc
import Node
import Posix

/// The node's log: one line per message on a descriptor (stderr), with the time in UTC, the level and the node.
///
/// Logging never blocks the server. If the descriptor is a full pipe, lines are dropped, and their count is logged once it
/// drains.
package final class Logger {
    package enum Format {
        case text
        /// One object per line, with the fields `time`, `level`, `node` and `message`.
        case json(NodeID)
    }

    /// A write to a pipe is atomic up to this size.
    private static let lineBytesMax: Int = 4096

    /// Lines below this level are not written.
    package var level: LogLine.Level
    private let descriptor: Int32
    private let node: String
    private let style: Format
    private let hasColours: Bool
    /// The number of lines dropped since the last successful write.
    private var dropped = 0
    /// The path of the log file; nil if the descriptor is not a file. Read at start-up, because it changes when the file is
    /// renamed.
    package let filePath: String?

    /// Creates a logger whose lines name `node` ("node 1"). Colours are used only on a terminal, and not when `NO_COLOR` is set.
    package init(level: LogLine.Level = .info, node: String, format: Format = .text, descriptor: Int32 = STDERR_FILENO) {
        style = format
        self.level = level
        self.node = node
        self.descriptor = descriptor
        hasColours = isatty(descriptor) == 1 && getenv("NO_COLOR") == nil
        filePath = Logger.filePath(of: descriptor)
    }

    private static func filePath(of descriptor: Int32) -> String? {
        var status = stat()
        if fstat(descriptor, &status) != 0 || status.st_mode & S_IFMT != S_IFREG || status.st_nlink == 0 { return nil }
        var path = [CChar](repeating: 0, count: Int(PATH_MAX))
        let count = readlink("/proc/self/fd/\(descriptor)", &path, path.count)
        return count <= 0 || count == path.count
            ? nil : String(decoding: path[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// Reopens the log file by its path, for log rotation. Standard output is redirected too if it was the same file.
    ///
    /// - Returns: the file's path; nil if the log is not a file.
    /// - Throws: `system` if the file can't be opened. Logging then continues in the old file.
    func reopen() throws(PosixError) -> String? {
        guard let filePath else { return nil }
        let file = open(filePath, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
        if file < 0 { throw .system(operation: "write to \(filePath)", code: coracle_errno()) }
        defer { close(file) }
        var old = stat()
        var output = stat()
        let isShared =
            fstat(descriptor, &old) == 0 && fstat(STDOUT_FILENO, &output) == 0 && old.st_dev == output.st_dev
            && old.st_ino == output.st_ino
        if dup2(file, descriptor) < 0 || (isShared && dup2(file, STDOUT_FILENO) < 0) {
            throw .system(operation: "write to \(filePath)", code: coracle_errno())
        }
        return filePath
    }

    /// Writes a line, if its level is high enough.
    package func log(_ line: LogLine) { log(line.level, line.message) }

    /// Writes a line, if its level is high enough. `message` is evaluated only then.
    package func log(_ level: LogLine.Level, _ message: @autoclosure () -> String) {
        if level < self.level { return }
        guard canWrite() else {
            dropped += 1
            return
        }
        if dropped > 0 {
            write(format(.warning, "\(dropped) log lines were dropped because standard error was not being read"))
            dropped = 0
        }
        write(format(level, message()))
    }

    /// Whether a line can be written without blocking. A pipe that poll reports as writable accepts at least 4096 bytes.
    private func canWrite() -> Bool {
        var request = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
        return poll(&request, 1, 0) == 1 && request.revents & Int16(POLLOUT) != 0
    }

    private func write(_ text: String) {
        let line: [UInt8] = text.utf8.prefix(Logger.lineBytesMax - 1) + [0x0A]
        // A failed write is ignored: there is nowhere to report it.
        _ = Glibc.write(descriptor, line, line.count)
    }

    private func format(_ level: LogLine.Level, _ message: String) -> String {
        let time = timestamp(SystemClock.wall())
        let name = Logger.name(of: level)
        if case .json(let id) = style {
            let head: String = #"{"time":"\#(time)","level":"\#(name)","node":\#(id),"message":"#
            return head + LogLine(level, message).quotedMessage(bytesMax: Logger.lineBytesMax - head.utf8.count - 2) + "}"
        }
        let padded = name + String(repeating: " ", count: 7 - name.utf8.count)
        // Control characters are replaced, so that a client can't inject log lines.
        let flat = String(message.unicodeScalars.map { $0.value < 0x20 || $0.value == 0x7F ? " " : Character($0) })
        if !hasColours { return "\(time) \(padded) \(node): \(flat)" }
        let colour =
            switch level {
            case .debug: "\u{1B}[2m"
            case .info: ""
            case .notice: "\u{1B}[36m"
            case .warning: "\u{1B}[33m"
            case .error: "\u{1B}[31m"
            }
        return "\u{1B}[2m\(time)\u{1B}[0m \(colour)\(padded)\u{1B}[0m \(node): \(flat)"
    }

    /// The level's name, as `--log-level` takes it.
    package static func name(of level: LogLine.Level) -> String {
        switch level {
        case .debug: "debug"
        case .info: "info"
        case .notice: "notice"
        case .warning: "warning"
        case .error: "error"
        }
    }
}

/// UTC in the form 2026-11-21T05:48:57.123Z (RFC 3339).
package func timestamp(_ wall: WallTime) -> String {
    formatUTC("%4Y-%m-%dT%T", milliseconds: wall.milliseconds, showsFraction: true) + "Z"
}
