import Base
import Node

/// A drill's client connection. Every reply, message and close must be expected, or the drill fails when it ends.
///
/// Commands are words with spaces between them; single quotes group words. Replies are compared as text that shows their RESP
/// types: `+OK`, `-ERR no`, `:1`, `,1.5`, `bulk`, `nil`, `*nil`, `_`, `[a b]`, `%[key value]`, `~[member]` and `>[push]`.
/// In a pattern, `…` matches any text.
final class Terminal {
    let machine: Machine
    let link: Link
    private unowned let drill: Drill
    private let client: Client
    private let generation: UInt64
    private let input: ReplyReader = ReplyReader()
    private var unread: RingBuffer<TypedReply> = RingBuffer()
    private var lastCommand: Substring = ""
    private var isCloseExpected: Bool = false

    init(_ drill: Drill, _ client: Client, _ machine: Machine) {
        guard let link = client.link else { unreachable("a terminal's client is connected") }
        (self.drill, self.client, self.machine, self.link, generation) = (drill, client, machine, link, machine.generation)
        link.terminalInput = input
    }

    var isOpen: Bool { client.link != nil }
    /// Its address, as the node shows it.
    var address: String { "client:\(link.number)" }
    private var context: String { "after '\(lastCommand)' on connection \(link.number) of node \(machine.id)" }

    /// The number of replies and messages that have arrived and were not taken yet.
    var unreadCount: Int {
        while case .reply(let reply) = input.next() { unread.append(TypedReply(reply: reply, types: input.types.view.array)) }
        return unread.count
    }

    // MARK: sending

    /// Sends the commands in one packet, and does not wait.
    func send(_ commands: String...) { send(commands) }

    func send(_ commands: [String]) {
        lastCommand = commands.last?.prefix(100) ?? ""
        drill.world.note("connection \(link.number) sends \(commands.prefix(8).map { $0.prefix(100) })")
        let buffer: ByteBuffer = ByteBuffer()
        for command in commands { appendRequest(Self.words(of: command), to: buffer) }
        send(bytes: buffer.view.array)
    }

    func send(bytes: [UInt8]) { drill.simulation.network.transmit(bytes, on: link, from: 0) }

    private static func words(of command: String) -> [[UInt8]] {
        Array(command.utf8).split(separator: UInt8(ascii: "'"), omittingEmptySubsequences: false).enumerated().flatMap {
            $0 % 2 == 1 ? [Array($1)] : $1.split(separator: UInt8(ascii: " ")).map(Array.init)
        }
    }

    // MARK: receiving

    func next(within span: Nanoseconds? = nil) throws(Violation) -> TypedReply {
        try drill.expect("a reply \(context)", within: span ?? drill.promptly) { unreadCount > 0 || !isOpen }
        guard let reply = unread.popFirst() else { throw Violation(.drill, "the connection closes \(context)") }
        drill.world.note("connection \(link.number) receives \(reply.text.prefix(1_000))")
        return reply
    }

    @discardableResult
    func ask(_ command: String, within span: Nanoseconds? = nil) throws(Violation) -> Reply {
        send(command)
        return try next(within: span).reply
    }

    /// Takes one reply or message for each pattern.
    func expect(_ patterns: String..., within span: Nanoseconds? = nil) throws(Violation) {
        for pattern in patterns { try drill.require(try next(within: span).text, matches: pattern, "the reply \(context)") }
    }

    /// Sends one command after another, and compares each reply.
    func check(_ table: KeyValuePairs<String, String>, within span: Nanoseconds? = nil) throws(Violation) {
        for (command, pattern) in table {
            send(command)
            try expect(pattern, within: span)
        }
    }

    /// Sends all commands at once, and compares each reply.
    func pipeline(_ table: KeyValuePairs<String, String>, within span: Nanoseconds? = nil) throws(Violation) {
        send(table.map(\.key))
        for (command, pattern) in table {
            lastCommand = command.prefix(100)
            try expect(pattern, within: span)
        }
    }

    func expectNothing(for span: Nanoseconds? = nil) throws(Violation) {
        try drill.wait(span ?? drill.promptly)
        try requireNoInput()
        try drill.require(isOpen, "the connection closes \(context)")
    }

    private func requireNoInput() throws(Violation) {
        try drill.require(unreadCount == 0, "unexpected '\(unread.popFirst()?.text.prefix(200) ?? "")' \(context)")
        try drill.require(input.unread == 0 || !isOpen, "a malformed reply \(context)")
    }

    /// The node's output then fills the socket, which holds `bytes`.
    func stopReading(bytes: Int = 64) { (link.pipes[1].isHeld, link.capacity) = (true, bytes) }

    func resumeReading() {
        link.capacity = drill.world.options.capacity
        drill.simulation.network.release(link.number)
        drill.world.post(.writable(link, side: 1), to: machine)
    }

    // MARK: closing

    func expectClose(within span: Nanoseconds? = nil) throws(Violation) {
        try drill.expect("a close \(context)", within: span ?? drill.promptly) { !isOpen }
        try requireNoInput()
        isCloseExpected = true
    }

    /// Closes only the sending side.
    func endInput() {
        link.halfClose = .sent
        drill.simulation.network.endStream(link, from: 0, loses: false)
    }

    /// Closes the connection, and ignores unread replies. The node still receives what was sent.
    func close() {
        isCloseExpected = true
        if !isOpen { return }
        drill.simulation.network.endStream(link, from: 0, loses: false)
        drill.simulation.connections.lost(client, link)
    }

    func finish() throws(Violation) {
        if isCloseExpected { return }
        try requireNoInput()
        try drill.require(isOpen || machine.generation != generation, "the connection closes \(context)")
        close()
    }
}

extension TypedReply {
    /// The notation of `Terminal`.
    var text: String {
        var remaining: ArraySlice<UInt8> = types[...]
        func text(of part: Reply) -> String {
            let type: String = String(Unicode.Scalar(remaining.removeFirst()))
            switch part {
            case .array(let parts): return (type == "*" ? "[" : type + "[") + parts.map(text).joined(separator: " ") + "]"
            case .null: return type == "$" ? "nil" : type == "*" ? "*nil" : type
            case .error: return part.plain
            default: return type == "$" ? part.plain : type + part.plain
            }
        }
        return text(of: reply)
    }
}

extension String {
    /// Whether it equals the pattern, in which `…` stands for any text.
    func matches(_ pattern: String) -> Bool {
        if self == pattern { return true }
        let parts: [[UInt8]] = pattern.unicodeScalars.split(separator: "…", omittingEmptySubsequences: false).map {
            Array(Substring($0).utf8)
        }
        guard parts.count > 1, utf8.starts(with: parts[0]), let last = parts.last else { return false }
        var rest: ArraySlice<UInt8> = Array(utf8).dropFirst(parts[0].count)
        for part in parts.dropFirst().dropLast() where !part.isEmpty {
            guard let start = rest.indices.first(where: { rest[$0] == part[0] && rest[$0...].starts(with: part) }) else {
                return false
            }
            rest = rest[(start + part.count)...]
        }
        return rest.suffix(last.count) == last[...]
    }
}
