import Foundation

/// A small tmpfs in a mount namespace that only one test's processes see. It lasts as long as the process that holds the
/// namespace.
final class SmallDisk: Sendable {
    let path: String
    private let holder: ChildProcess
    private let place: TemporaryDirectory

    /// The command prefix that runs a program inside the namespace.
    var wrapper: [String] { ["nsenter", "--target", "\(holder.id)", "--mount"] }

    init(megabytes: Int) throws {
        place = try TemporaryDirectory()
        path = "\(place.path)/disk"
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
        let output = "\(place.path)/output"
        let script = "mount -t tmpfs -o size=\(megabytes)m none '\(path)' && echo ready && exec sleep 3600"
        let holder = try ChildProcess(["unshare", "-m", "sh", "-c", script], output: output, errors: output)
        self.holder = holder
        try eventually("the file system is mounted", seen: { TemporaryDirectory.tail(output) }) {
            if holder.ending != nil { throw TestFailure("can't mount: \(TemporaryDirectory.tail(output))") }
            return TemporaryDirectory.tail(output).contains("ready")
        }
    }

    deinit { holder.kill() }

    /// Runs a shell command inside the namespace.
    func run(_ command: String) throws {
        let result = try Run(wrapper + ["sh", "-c", command])
        if result.ending != .exited(0) { throw TestFailure("\(result)") }
    }

    /// Uses up space with a filler file.
    func occupy(megabytes: Int) throws { try run("head -c \(megabytes << 20) /dev/zero > '\(path)/filler'") }
    /// Uses up all remaining space.
    func fill() throws { try run("cat /dev/zero > '\(path)/filler-rest' 2>/dev/null || true") }
    /// Removes the filler files.
    func free() throws { try run("rm -f '\(path)'/filler*") }

    /// Reduces free space atomically. A node that sees space dwindle writes a state file, which would race with a filler file.
    func shrink(leavingMegabytes left: Int) throws {
        try run("mount -o remount,size=$(($(df -k --output=used '\(path)' | tail -1) + \(left << 10)))k '\(path)'")
    }

    func resize(megabytes: Int) throws { try run("mount -o remount,size=\(megabytes)m '\(path)'") }
}
