import Testing

/// Commands and their expected replies, one on each line:
///
///     SET k v => +OK
///     2> BLPOP l 1 =>
///     # Client 2 has no reply yet. A line without a command only reads, and `…` stands for any text.
///     wait 1000
///     2> => n…
struct Transcript {
    struct Exchange {
        /// The number in the line's prefix, or 1.
        let client: Int
        let command: String
        let reply: String
    }

    enum Line {
        case exchange(Exchange)
        case wait(milliseconds: UInt64)
    }

    private let lines: [Line]
    private let location: SourceLocation

    init(_ text: String, at location: SourceLocation) {
        self.location = location
        lines = text.split(separator: "\n").filter { !$0.hasPrefix("# ") }.compactMap { Transcript.parse($0, at: location) }
    }

    private static func parse(_ line: Substring, at location: SourceLocation) -> Line? {
        if line.hasPrefix("wait "), let milliseconds = UInt64(line.dropFirst(5)) { return .wait(milliseconds: milliseconds) }
        let client: Int? = line.dropFirst().hasPrefix(">") ? Int(line.prefix(1)) : nil
        let rest: Substring = line.dropFirst(client == nil ? 0 : 3)
        guard let arrow = rest.firstRange(of: "=>") else {
            Issue.record("the line has no '=>': \(line.prefix(200))", sourceLocation: location)
            return nil
        }
        let (command, reply) = (rest[..<arrow.lowerBound].dropLast(), rest[arrow.upperBound...].dropFirst())
        return .exchange(Exchange(client: client ?? 1, command: String(command), reply: String(reply)))
    }

    var exchanges: [Exchange] { lines.compactMap { if case .exchange(let exchange) = $0 { exchange } else { nil } } }

    /// Plays the lines in order, and records an issue for each reply of `ask` that differs.
    func play(wait: (UInt64) -> Void, ask: (Exchange) -> String) {
        for line in lines {
            switch line {
            case .wait(let milliseconds): wait(milliseconds)
            case .exchange(let exchange): expect(ask(exchange), answers: exchange)
            }
        }
    }

    func expect(_ reply: String, answers exchange: Exchange) {
        if reply.fits(exchange.reply) { return }
        Issue.record("\(exchange.command.prefix(200)) answers \(reply), not \(exchange.reply)", sourceLocation: location)
    }
}
