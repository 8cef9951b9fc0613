import Base
import Client

/// A directory that rclone can reach, such as `s3:bucket/coracle`. Paths of files are relative to it.
struct Remote: Sendable {
    /// The caller repeats a failed operation, and must learn of an outage soon.
    private static let flags: [String] = ["--retries=1", "--low-level-retries=3", "--contimeout=10s", "--timeout=2m"]
    private static let directoryNotFound: Int32 = 3

    let path: String
    var isCancelled: @Sendable () -> Bool = { false }

    func appending(_ name: String) -> Remote {
        Remote(path: path + (path.hasSuffix(":") || path.hasSuffix("/") ? "" : "/") + name, isCancelled: isCancelled)
    }

    /// Only a warning, because a directory may have such a name. A time of day in it doesn't count.
    static func warnIfMeant(by path: String, advice: String) {
        let rest: Substring = path.drop { $0 != ":" && $0 != "/" }
        guard rest.first == ":", rest.dropFirst().first?.isNumber != true else { return }
        Console.error("warning: '\(path)' is taken as a local directory, not as an rclone remote. \(advice)\n")
    }

    /// The names of its files and subdirectories, sorted.
    func names() throws(Failure) -> [String] {
        try run(["lsf", "--dir-slash=false"], [path], allowsAbsent: true).sorted()
    }

    /// The sizes of the files in the subdirectories that match a pattern, by directory and name.
    func files(in pattern: String) throws(Failure) -> [String: [String: Int]] {
        let words: [String] = ["lsf", "--recursive", "--files-only", "--format=sp", "--separator=/", "--include=/\(pattern)/*"]
        var files: [String: [String: Int]] = [:]
        for line in try run(words, [path], allowsAbsent: true) {
            let fields: [Substring] = line.split(separator: "/")
            if fields.count == 3 { files[String(fields[1]), default: [:]][String(fields[2])] = Int(fields[0]) }
        }
        return files
    }

    /// rclone compares the size and, where the remote has one, the checksum of each copy. It skips a file that does not exist.
    func upload(_ files: [String], from directory: String) throws(Failure) {
        if !files.isEmpty { try run(["copy", "--no-traverse"], [Self.local(directory), path], files: files) }
    }

    func download(_ files: [String], to directory: String) throws(Failure) {
        if !files.isEmpty { try run(["copy", "--no-traverse", "--retries=3"], [path, Self.local(directory)], files: files) }
        if let lost = files.first(where: { isAbsent("\(directory)/\($0)") }) {
            throw Failure("'\(lost)' was deleted from '\(path)' during the download; stop the schedule, and try again")
        }
    }

    func delete(_ files: [String]) throws(Failure) {
        if !files.isEmpty { try run(["delete", "--no-traverse"], [path], files: files) }
    }

    /// Object stores have no directories, and one with foreign files must stay, so a failure means nothing.
    func removeIfEmpty() { _ = try? run(["rmdir"], [path]) }

    /// rclone would take `a:b` for a remote.
    private static func local(_ path: String) -> String { path.hasPrefix("/") ? path : "./" + path }

    /// Returns the lines of the output.
    @discardableResult
    private func run(_ words: [String], _ paths: [String], files: [String] = [], allowsAbsent: Bool = false) throws(Failure)
        -> [String]
    {
        let selection: [String] = files.isEmpty ? [] : ["--files-from-raw=-"]
        let arguments: [[String]] = [["rclone"], Self.flags, words, selection, ["--"], paths]
        let child: ChildProgram = try ChildProgram(
            arguments.flatMap { $0 }, input: Array(files.joined(separator: "\n").utf8), isCancelled: isCancelled)
        if child.exitCode == 0 { return String(decoding: child.output, as: UTF8.self).split(separator: "\n").map(String.init) }
        if child.exitCode == Self.directoryNotFound && allowsAbsent && child.output.isEmpty { return [] }
        let line: Substring? = String(decoding: child.errors, as: UTF8.self).split(separator: "\n").last
        let reason: String = line.map { printable(String($0.drop { !$0.isLetter })) } ?? "exit code \(child.exitCode)"
        throw Failure("rclone \(words[0]) failed: \(reason)")
    }
}
