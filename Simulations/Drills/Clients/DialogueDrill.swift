import Base
import Node

@testable import Simulator

/// A drill that is written as a dialogue between one node and its clients. `a` to `d` start with the ids 1 to 4.
///
///     a: SET k v & 2× GET k -> +OK & 2× v   commands and their replies; either part may be missing
///     a: SET k v | INFO                     the node takes the commands before the bar at once, and the others wait
///     a types PING⏎                         raw input
///     a -> (nothing), a -> (close)          no reply for now; the node closes the connection
///     a after 50 -> +OK                     the output leaves exactly 50 ms after the last `mark`
///     a has db=1                            fields of CLIENT LIST
///     a stops, reads, half-closes, leaves   what the client does with its socket
///     a is throttled, a is read             whether the node has paused reading from it
///     info stats name=1 row.column=2        fields of INFO
///     entries 2                             the log's growth since the last `mark` or `entries`
///     warning text                          a log line
///     wait 5, skip 5000, script runs        time passes: milliseconds, or until a script is suspended
///     hold, release                         stops and resumes the delivery of peer frames to the node
///
/// `<100>` is a word of 100 bytes. Input bypasses the network, so all input up to the next reply or wait arrives in one turn.
class DialogueDrill: Drill {
    private typealias Words = ArraySlice<String>

    /// The node that the clients use: a follower, if there is one.
    private(set) lazy var server: Machine = followers.first ?? leader
    private var named: [String: Terminal] = [:]
    private var markedAt: Instant = .never
    private var markedIndex: UInt64 = 0
    /// The turns since the last `mark`, each with the clients that got output.
    private var turns: [(at: Instant, clients: [ConnectionID])] = []

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.nodeCount = 1 }

    override func begin() throws(Violation) {
        try super.begin()
        server.harness.log = []
        server.harness.observe = { [unowned self] in turns.append((world.time, $0.clientOutput)) }
        for name in ["a", "b", "c", "d", "admin"] { _ = try client(name) }
        try play("admin: CONFIG SET tracking-table-max-keys 0 & CONFIG RESETSTAT -> 2× +OK\nmark")
    }

    override func finish() throws(Violation) {
        try wait(promptly)
        for line in server.harness.log where line.level >= .warning && machines.count == 1 {
            throw Violation(.drill, "an unexpected warning: \(line.message)")
        }
        try super.finish()
    }

    /// Connects if the client is new, or its last connection has ended.
    func client(_ name: String) throws(Violation) -> Terminal {
        if let terminal = named[name] { return terminal }
        let terminal: Terminal = try open(server)
        named[name] = terminal
        try wait(.microseconds(100))
        if world.options.isSharded { try terminal.check(["PING": "+PONG"]) }
        return terminal
    }

    func id(_ terminal: Terminal) -> ConnectionID { ConnectionID(terminal.link.clientID?.connection ?? 0) }

    func feed(_ bytes: [UInt8], from terminal: Terminal) {
        let now: Now = server.clock.now(at: world.time)
        bytes.withView { server.node?.handle(.clientBytes(id(terminal), $0), now: now, into: &server.effects) }
        world.requestTurn(server, at: world.time)
    }

    func holdFrames(from peers: [Machine], _ isHeld: Bool) {
        for link in peers.flatMap({ $0 === server ? [] : links(server, $0) }) {
            if link.machines[1] == server.index {
                simulation.network.setReading(link, enabled: !isHeld)
            } else if isHeld {
                link.pipes[1].isHeld = true
            } else {
                simulation.network.release(link.number)
            }
        }
    }

    func play(_ dialogue: String) throws(Violation) {
        for line in dialogue.split(separator: "\n" as Character) {
            world.note("step: \(line)")
            do throws(Violation) {
                try step(line.split(separator: " " as Character).map(String.init))
            } catch {
                throw Violation(error.kind, "at '\(line)': \(error.message)")
            }
        }
    }

    private func step(_ words: [String]) throws(Violation) {
        let number: UInt64 = words.last.flatMap { UInt64($0) } ?? 0
        var lastIndex: UInt64 { server.node?.lastIndex.rawValue ?? 0 }
        switch words[0] {
        case "mark": (markedAt, markedIndex, turns) = (world.time, lastIndex, [])
        case "wait": try wait(.milliseconds(number))
        case "skip": world.skip(.milliseconds(number), suspends: true)
        case "hold", "release": holdFrames(from: machines, words[0] == "hold")
        case "script": try expect("a suspended script", within: promptly) { server.node?.machine.isSuspended == true }
        case "warning": try expectLog(server, .warning, words[1...].joined(separator: " "))
        case "info": try compare(Fields(try client("admin").ask("INFO \(words[1])").plain, items: "\n", sides: ":"), words[2...])
        case "entries":
            try wait(.milliseconds(1))
            let added: UInt64 = lastIndex - exchange(&markedIndex, with: lastIndex)
            try require(added == number, "the log has \(added) new entries")
        default:
            let arrow: Int = words.firstIndex(of: "->") ?? words.count
            let name: String = words[0].hasSuffix(":") ? String(words[0].dropLast()) : words[0]
            let terminal: Terminal = try client(name)
            if name != words[0] { try submit(words[1..<arrow], terminal) } else if arrow > 1 { try act(words[1..<arrow], name) }
            for pattern in items(words.dropFirst(arrow + 1)) {
                switch pattern {
                case "(nothing)": try terminal.expectNothing(for: .milliseconds(1))
                case "(close)": try named.removeValue(forKey: name)?.expectClose()
                default: try terminal.expect(pattern)
                }
            }
        }
    }

    private func act(_ words: Words, _ name: String) throws(Violation) {
        let (terminal, rest): (Terminal, String) = (try client(name), words.dropFirst().joined(separator: " "))
        switch words.first {
        case "has": try compare(try describe(terminal), words.dropFirst())
        case "types": feed(bytes(of: String(rest.map { $0 == "⏎" ? "\r\n" : $0 })[...]), from: terminal)
        case "stops": terminal.stopReading(bytes: 0)
        case "reads": terminal.resumeReading()
        case "half-closes": terminal.endInput()
        case "leaves":
            named.removeValue(forKey: name)?.close()
            try wait(.microseconds(200))
        case "is":
            try wait(.microseconds(50))
            try require(terminal.link.pipes[0].isHeld == (rest == "throttled"), "it is not")
        case "after":
            let due: Instant = markedAt + .milliseconds(UInt64(rest) ?? 0)
            try terminal.expectNothing(for: due - world.time)
            try wait(world.options.turn.upperBound)
            try require(turns.first { $0.at >= due }?.clients.contains(id(terminal)) == true, "the output is not on time")
        default: unreachable("a dialogue has only known steps")
        }
    }

    private func submit(_ words: Words, _ terminal: Terminal) throws(Violation) {
        guard let bar = words.firstIndex(of: "|") else { return feed(encode(items(words)), from: terminal) }
        let waiting: [UInt8] = encode(items(words[(bar + 1)...]))
        feed(encode(items(words[..<bar])) + waiting, from: terminal)
        try require(try describe(terminal), ["qbuf": waiting.count])
    }

    /// Asks for the client's line of CLIENT LIST within the current turn.
    private func describe(_ terminal: Terminal) throws(Violation) -> Fields {
        let admin: Terminal = try client("admin")
        feed(Array("CLIENT LIST ID \(id(terminal).rawValue)\r\n".utf8), from: admin)
        guard let output = server.node?.output(of: id(admin)) else { return Fields() }
        defer { output.consume(output.count) }
        return Fields(output.view.text, items: " ", sides: "=")
    }

    private func compare(_ fields: Fields, _ expected: Words) throws(Violation) {
        for word in expected {
            let name: Substring = word.prefix { $0 != "=" }
            let path: [String] = name.split(separator: "." as Character).map(String.init)
            let found: String = path.count == 1 ? fields[path[0]] : fields.row(path[0])[path[1]]
            try require("\(name)=\(found)", matches: word, "a field")
        }
    }

    private func items(_ words: Words) -> [String] {
        words.split(separator: "&").flatMap { item -> [String] in
            let count: Int? = item.first.flatMap { $0.hasSuffix("×") ? Int($0.dropLast()) : nil }
            return Array(repeating: item.dropFirst(count == nil ? 0 : 1).joined(separator: " "), count: count ?? 1)
        }
    }

    private func bytes(of word: Substring) -> [UInt8] {
        guard word.first == "<", let count = Int(word.dropFirst().dropLast()) else { return Array(word.utf8) }
        return [UInt8](repeating: UInt8(ascii: "x"), count: count)
    }

    private func encode(_ commands: [String]) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        for command in commands {
            let words: [Substring] = command.split(separator: "'" as Character, omittingEmptySubsequences: false).enumerated()
                .flatMap { $0 % 2 == 1 ? [$1] : $1.split(separator: " " as Character) }
            appendRequest(words.map(bytes), to: buffer)
        }
        return buffer.view.array
    }
}
