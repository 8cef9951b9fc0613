import Base
import Database
import HTTP
import Testing

@testable import Node

/// Numbered clients of one node, for tests that are written as transcripts. Client `n` has the id `n` and the address 10.9.9.9:n.
final class Console {
    let cluster: MiniCluster
    let machine: MiniCluster.Machine
    private var clients: [ConnectionID] = []
    private var reportedClosed: Set<Int> = []

    /// Starts a cluster and attaches to its leader.
    init(nodes: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws {
        cluster = try MiniCluster(nodes, configure: configure)
        let leader: Int = cluster.elect()
        try #require(leader >= 0)
        machine = cluster.machines[leader]
        for _ in 0..<1000 where node.machine.clusterVersion != .newest { cluster.run(milliseconds: 1) }
        machine.lines = []
    }

    var node: Node {
        guard let node = machine.node else { unreachable("the console's node is running") }
        return node
    }

    /// Sends an inline command and returns everything that the client has received, as `rendered` shows it.
    @discardableResult func ask(_ command: String, as number: Int = 1, expectsReply: Bool = true) -> String {
        while clients.count < number { clients.append(cluster.connect(machine)) }
        let client: ConnectionID = clients[number - 1]
        if !command.isEmpty { cluster.send(command + "\r\n", client, machine) }
        cluster.settle()
        for _ in 0..<20 where expectsReply && machine.received[client.rawValue] == nil { cluster.run(milliseconds: 1) }
        let reply: String = rendered(machine.received.removeValue(forKey: client.rawValue) ?? [])
        guard machine.closed.contains(client.rawValue), reportedClosed.insert(number).inserted else { return reply }
        return reply.isEmpty ? "(closed)" : reply + " (closed)"
    }

    /// Advances the clocks in one step.
    func wait(_ milliseconds: UInt64) {
        cluster.now.instant = cluster.now.instant + .milliseconds(milliseconds)
        cluster.now.wall.microseconds += Int64(milliseconds) * 1000
        cluster.settle()
    }

    func report(_ event: NodeEvent) {
        node.handle(event, now: cluster.now, into: &machine.effects)
        cluster.settle()
    }

    /// The node's log lines since the last call.
    @discardableResult func takeLog() -> [String] {
        defer { machine.lines = [] }
        return machine.lines
    }

    func info(_ section: String = "all") -> [String: String] { infoFields(ask("INFO \(section)")) }

    func get(_ path: String) -> String {
        report(.httpRequest(HTTPRequestID(1), path: path))
        return machine.answers.removeValue(forKey: HTTPRequestID(1))?.body ?? ""
    }

    /// Runs a transcript. A line is `COMMAND => REPLY` or `wait MILLISECONDS`. The prefix `2> ` selects client 2, an empty command only
    /// reads, and `…` in a reply stands for any text.
    func expect(_ transcript: String, sourceLocation: SourceLocation = #_sourceLocation) {
        for var line in transcript.split(separator: "\n") {
            if line.hasPrefix("wait "), let milliseconds = UInt64(line.dropFirst(5)) {
                wait(milliseconds)
                continue
            }
            var number: Int = 1
            if line.dropFirst().hasPrefix(">"), let prefix = Int(line.prefix(1)) { (number, line) = (prefix, line.dropFirst(3)) }
            let sides: [Substring] = line.split(separator: "=>", maxSplits: 1, omittingEmptySubsequences: false)
            let (command, expected) = (String(sides[0].dropLast()), String(sides[1].dropFirst()))
            let reply: String = ask(command, as: number, expectsReply: !expected.isEmpty && expected != "(closed)")
            if reply.fits(expected) { continue }
            Issue.record("\(command.prefix(200)) answers \(reply), not \(expected)", sourceLocation: sourceLocation)
        }
    }
}

/// RESP values on one line: `+OK`, `-ERR x`, `:1`, `nil`, `[array]`, `{map}`, `~[set]`, `>[push]`, and strings without a mark.
func rendered(_ bytes: [UInt8]) -> String {
    var rest: ArraySlice<UInt8> = bytes[...]
    func next() -> String {
        guard let type = rest.first, let end = rest.firstIndex(of: 13) else {
            rest = []
            return "(missing)"
        }
        let (mark, head) = (Character(Unicode.Scalar(type)), String(decoding: rest[..<end].dropFirst(), as: UTF8.self))
        rest = rest[end...].dropFirst(2)
        if mark == "_" || "$*".contains(mark) && head == "-1" { return "nil" }
        guard "$=*%~>".contains(mark), let count = Int(head) else { return "\(mark)\(head)" }
        if "$=".contains(mark) {
            defer { rest = rest.dropFirst(count + 2) }
            return count == 0 ? "''" : String(decoding: rest.prefix(count), as: UTF8.self)
        }
        let elements: String = (0..<(mark == "%" ? 2 * count : count)).map { _ in next() }.joined(separator: " ")
        return mark == "%" ? "{\(elements)}" : mark == "*" ? "[\(elements)]" : "\(mark)[\(elements)]"
    }
    var values: [String] = []
    while !rest.isEmpty { values.append(next()) }
    return values.joined(separator: " ")
}

func infoFields(_ text: String) -> [String: String] {
    var fields: [String: String] = [:]
    for line in text.utf8.split(whereSeparator: { $0 == 13 || $0 == 10 }) {
        guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
        fields[String(decoding: line[..<colon], as: UTF8.self)] = String(decoding: line[colon...].dropFirst(), as: UTF8.self)
    }
    return fields
}

/// Expects each `name:value` of `expected`, which are separated by white space, among the fields.
func expectFields(_ fields: [String: String], _ expected: String, sourceLocation: SourceLocation = #_sourceLocation) {
    for (name, value) in infoFields(expected.split(whereSeparator: \.isWhitespace).joined(separator: "\n")) {
        #expect(fields[name] == value, "\(name)", sourceLocation: sourceLocation)
    }
}

/// Compares a value with a list of literals. `#expect` with `==` takes much longer to compile for that.
func expectEqual<Value: Equatable>(
    _ value: Value, _ expected: Value, _ comment: Comment? = nil, sourceLocation: SourceLocation = #_sourceLocation
) {
    #expect(value == expected, comment, sourceLocation: sourceLocation)
}

/// Expects these lines and no others. `…` stands for any text.
func expectLines(_ lines: [String], _ patterns: String..., sourceLocation: SourceLocation = #_sourceLocation) {
    if lines.count == patterns.count && zip(lines, patterns).allSatisfy({ $0.fits($1) }) { return }
    Issue.record("the lines are \(lines), not \(patterns)", sourceLocation: sourceLocation)
}

extension String {
    /// Whether the text equals `pattern`, in which `…` stands for any text.
    func fits(_ pattern: String) -> Bool {
        let parts: [[UInt8]] = pattern.split(separator: "…", omittingEmptySubsequences: false).map { Array($0.utf8) }
        var rest: ArraySlice<UInt8> = Array(utf8)[...]
        guard parts.count > 1, let first = parts.first, let last = parts.last else { return self == pattern }
        guard rest.starts(with: first) else { return false }
        rest = rest.dropFirst(first.count)
        for part in parts.dropFirst().dropLast() {
            guard let found = rest.firstRange(of: part) else { return false }
            rest = rest[found.upperBound...]
        }
        return rest.suffix(last.count).elementsEqual(last)
    }
}
