import Foundation
import Glibc
import RESP
import Synchronization

/// One `kvd`, which a test can start, stop and restart.
final class TestNode: Sendable {
    let id: Int
    let clientPort: UInt16
    let peerPort: UInt16
    let dataPath: String
    let logPath: String
    private let words: [String]
    private let current = Mutex<ChildProcess?>(nil)
    private let phases = Atomic<Int>(0)
    private let isExitExpected = Atomic<Bool>(false)

    /// - Parameter words: the command line, including any prefix before `kvd`.
    init(id: Int, clientPort: UInt16, peerPort: UInt16, dataPath: String, logPath: String, words: [String]) {
        self.id = id
        self.clientPort = clientPort
        self.peerPort = peerPort
        self.dataPath = dataPath
        self.logPath = logPath
        self.words = words
    }

    /// The current or most recent process.
    var process: ChildProcess? { current.withLock { $0 } }
    /// Whether the process is running.
    var isRunning: Bool { process.map { $0.ending == nil } ?? false }
    /// Odd while the node is expected to serve: it was seen ready, and the test hasn't stopped it since. A failure within one odd
    /// phase is the node's fault.
    var phase: Int { phases.load(ordering: .acquiring) }

    /// Marks the node as expected to serve.
    func expectServing() {
        if phase % 2 == 0 { phases.add(1, ordering: .acquiringAndReleasing) }
    }

    /// Marks the node's connections as allowed to break.
    func allowFailures() {
        if phase % 2 == 1 { phases.add(1, ordering: .acquiringAndReleasing) }
    }

    /// Starts the process without waiting for it.
    func start(_ more: [String] = []) throws {
        try current.withLock { current in
            if let current, current.ending == nil { throw TestFailure("node \(id) is already running") }
            isExitExpected.store(false, ordering: .releasing)
            current = try ChildProcess(words + more, errors: logPath)
        }
    }

    /// Sends SIGKILL.
    func kill() {
        expectEnd()
        process?.kill()
    }

    /// Sends SIGTERM and waits for the process to exit.
    func terminate(within limit: Duration = .seconds(20)) throws -> ChildProcess.Ending {
        expectEnd()
        process?.signal(SIGTERM)
        guard let process else { throw TestFailure("node \(id) was never started") }
        return try process.wait(within: limit)
    }

    /// Sends SIGSTOP and waits until the kernel has stopped the process.
    func pause() throws {
        process?.signal(SIGSTOP)
        try eventually("node \(id) is stopped") { state == "T" }
    }

    /// Sends SIGCONT.
    func resume() { process?.signal(SIGCONT) }

    /// The state letter of the process in /proc: R, S, D, T, Z; nil when it is gone.
    private var state: Character? {
        guard let process, let text = try? String(contentsOfFile: "/proc/\(process.id)/stat", encoding: .utf8),
            let close = text.lastIndex(of: ")")
        else { return nil }
        return text[close...].dropFirst(2).first
    }

    /// Whether the process exited unexpectedly.
    var exitedUnexpectedly: Bool { process?.ending != nil && !isExitExpected.load(ordering: .acquiring) }

    /// Declares that the test is about to stop the process or cause it to exit.
    func expectEnd() {
        isExitExpected.store(true, ordering: .releasing)
        allowFailures()
    }

    /// A connection to its client port.
    func connect(timeout: Duration = .seconds(20), receiveBufferBytes: Int32? = nil) throws(ClientError) -> Client {
        try Client(port: clientPort, timeout: timeout, receiveBufferBytes: receiveBufferBytes)
    }

    /// The node's KV.STATUS, or nil if it doesn't answer promptly.
    func status(timeout: Duration = .milliseconds(500)) -> NodeStatus? {
        guard let client = try? connect(timeout: timeout), let reply = try? client.call("KV.STATUS") else { return nil }
        return NodeStatus(reply)
    }

    /// The node's `INFO coracle` fields on one line, including turn and disk latencies, for failure messages.
    var figures: String {
        guard let client = try? connect(timeout: .milliseconds(500)), let reply = try? client.call("INFO", "coracle") else {
            return "(no answer)"
        }
        return (reply.text ?? "").split(whereSeparator: \.isNewline).joined(separator: " ") + "\n"
    }

    /// The tail of its standard error, across restarts.
    var lastWords: String { TemporaryDirectory.tail(logPath) }
}

/// The part of KV.STATUS that tests look at.
struct NodeStatus: Equatable {
    var role: String
    var term: Int
    /// 0 if no leader is known.
    var leader: Int
    var commitIndex: Int
    var appliedIndex: Int

    init?(_ reply: Reply) {
        guard let elements = reply.elements, elements.count % 2 == 0 else { return nil }
        var values: [String: Reply] = [:]
        for index in stride(from: 0, to: elements.count, by: 2) { values[elements[index].text ?? ""] = elements[index + 1] }
        guard let role = values["role"]?.text, let term = values["term"]?.integer, let leader = values["leader"]?.integer,
            let commit = values["commit-index"]?.integer, let applied = values["applied-index"]?.integer
        else { return nil }
        self.role = role
        self.term = term
        self.leader = leader
        commitIndex = commit
        appliedIndex = applied
    }
}
