import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import TestSupport

// What clients and nodes send. `call` chooses the path as a node does, and returns the exact reply. `run` always takes the log,
// `read` never does, and both join the lines of the reply with `|`.
extension LogDriver {
    /// The client that `call` uses.
    static let caller: UInt64 = 7

    /// Splits a command at its spaces. `""` stands for an empty argument.
    static func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { $0 == "\"\"" ? [] : Array($0.utf8) } }

    static func lines(_ reply: [UInt8]) -> String {
        String(decoding: reply, as: UTF8.self).split(separator: "\r\n", omittingEmptySubsequences: false).dropLast()
            .joined(separator: "|")
    }

    static func client(_ number: UInt64) -> ClientReference {
        ClientReference(owner: NodeID(UInt32(number / 100) + 1), incarnation: Incarnation(1), connection: number)
    }

    /// The arguments of the item for MULTI, the commands, EXEC.
    static func transaction(_ commands: [String], watches: Bool, once id: String) -> [[UInt8]] {
        let all: [[[UInt8]]] = commands.map(LogDriver.words)
        let head: Wire = Wire().byte((watches ? 1 : 0) | (id.isEmpty ? 0 : 2)).number(UInt64(all.count))
        return all.flatMap { $0 } + [all.reduce(head) { $0.number(UInt64($1.count)) }.raw(id).bytes]
    }

    /// Resolves a command and calls `body` with it.
    func resolve<Result>(_ words: [[UInt8]], _ body: (Command, Arguments) -> Result) -> Result? {
        var result: Result?
        withArguments(words) { if case .command(let command) = execution.table.resolve($0) { result = body(command, $0) } }
        return result
    }

    // MARK: clients

    @discardableResult func call(_ text: String) -> String { String(decoding: call(bytes: LogDriver.words(text)), as: UTF8.self) }

    @discardableResult func call(_ words: [String]) -> String {
        String(decoding: call(bytes: words.map { Array($0.utf8) }), as: UTF8.self)
    }

    @discardableResult func call(bytes words: [[UInt8]]) -> [UInt8] {
        encodedBytes { output in
            let reply = ReplyWriter(output, version: version)
            withArguments(words) { arguments in
                let resolution = CommandTable.standard.resolve(arguments)
                guard case .command(let command) = resolution else {
                    CommandTable.standard.replyError(resolution, arguments, reply)
                    return
                }
                switch command.scope(of: arguments) {
                case .write: output.append(apply(.command, words, of: NodeID(1), connection: LogDriver.caller))
                case .read: read(command, arguments, random: lastNumber(of: NodeID(1)), reply: reply)
                case .local:
                    check(
                        CommandIntrospection.reply(command, arguments, table: .standard, reply),
                        "only COMMAND is answered without a node")
                }
            }
        }
    }

    @discardableResult func run(_ text: String, client: UInt64 = 1) -> String { send(LogDriver.words(text), client: client) }

    @discardableResult func run(_ words: [String], client: UInt64 = 1) -> String {
        send(words.map { Array($0.utf8) }, client: client)
    }

    @discardableResult func read(_ text: String) -> String {
        let reply: [UInt8] = encodedBytes { output in
            _ = resolve(LogDriver.words(text)) { read($0, $1, random: 1, reply: ReplyWriter(output, version: version)) }
        }
        return LogDriver.lines(reply)
    }

    /// MULTI, the commands, EXEC.
    @discardableResult func exec(_ commands: String..., client: UInt64 = 1, watches: Bool = false, once id: String = "") -> String
    {
        exec(commands, client: client, watches: watches, once: id)
    }

    @discardableResult func exec(_ commands: [String], client: UInt64 = 1, watches: Bool = false, once id: String = "") -> String
    {
        defer { checkInvariants() }
        return send(LogDriver.transaction(commands, watches: watches, once: id), kind: .transaction, client: client)
    }

    @discardableResult func send(_ words: [[UInt8]], kind: CommandBatch.ItemKind = .command, client: UInt64 = 1) -> String {
        LogDriver.lines(apply(kind, words, of: LogDriver.client(client).owner, connection: client))
    }

    /// Plays a `Transcript` whose replies are exact, with `|` for CRLF. Commands take the path of `call`, or else that of `run`.
    func expect(_ transcript: String, throughLog: Bool = false, sourceLocation: SourceLocation = #_sourceLocation) {
        Transcript(transcript, at: sourceLocation).play(wait: { advance(milliseconds: Int64($0)) }) { line in
            throughLog ? run(line.command, client: UInt64(line.client)) : Self.lines(call(bytes: Self.words(line.command)))
        }
        checkInvariants()
    }

    // MARK: nodes

    func tell(_ command: InternalCommand, node: UInt64 = 1, _ numbers: UInt64...) {
        tell(command, node: node, words: numbers.map { Wire().u64($0).bytes })
    }

    @discardableResult func tell(_ command: InternalCommand, node: UInt64 = 1, words: [[UInt8]]) -> String {
        send([[command.rawValue]] + words, kind: .internalCommand, client: (node - 1) * 100)
    }

    func disconnect(_ client: UInt64) { tell(.clientDisconnected, node: client / 100 + 1, client) }

    /// A node's next item belongs to a new incarnation.
    func restart(_ node: UInt32) { incarnations[node, default: 1] += 1 }

    /// Node 1 reports that it has no link to another node.
    ///
    /// - Parameter last: the last item of that node that node 1 has seen; nil for its latest item.
    func reportAbsent(_ node: UInt32, through entry: UInt64, last: UInt64? = nil) {
        tell(.nodeAbsent, UInt64(node), incarnation(of: NodeID(node)), last ?? lastNumber(of: NodeID(node)), entry)
    }

    /// The deliveries since the last call, one line each.
    @discardableResult func takeDeliveries() -> [String] {
        let deliveries: Deliveries = execution.deliveries
        defer { deliveries.removeAll() }
        func view(_ range: Range<Int>) -> ByteView { deliveries.bytes.view.slice(range.lowerBound, range.count) }
        return deliveries.list.compactMap { delivery -> String? in
            switch delivery {
            case .reply(let connection, let range, _): return "reply to \(connection): \(LogDriver.lines(view(range).array))"
            case .claimed(let connection, let isValid): return "claim of \(connection): \(isValid)"
            case .log(let level, let range): return "log \(level): \(view(range).text)"
            case .called(let command, let database, let hasFailed, let range):
                return
                    "\(hasFailed ? "failed" : "called") \(command.takeUnretainedValue().fullName) in \(database)\(view(range).text)"
            case .counted(let command, let outcome): return "\(outcome) \(command.takeUnretainedValue().fullName)"
            case .caughtError(let range): return "caught \(view(range).text)"
            case .readKey(let range): return "read \(view(range).text)"
            case .changedKey(let range, let connection):
                return "changed \(view(range).text)\(connection.map { " by \($0)" } ?? "")"
            case .audit(let range, let node, let connection): return "\(view(range).text) at \(node.rawValue):\(connection)"
            case .message(let range, let receivers):
                let parts: [Substring] = view(range).text.split(separator: "\r\n").filter { $0.first != "*" && $0.first != "$" }
                return "to \(Array(deliveries.connections[receivers])): \(parts.joined(separator: " "))"
            case .denied(let index):
                let (denial, _, context, connection) = deliveries.denials[index]
                return "denied \(denial.noun) \(denial.object.text) to \(denial.user.text) at \(connection) in \(context)"
            // `MessageOrderTests` covers these through their effect.
            case .subscriptionEvent(_, let range)
            where [.replayExpected, .replaySettled, .replayBegins, .replayEnds].contains(SubscriptionEvent(view(range))?.kind):
                return nil
            default: return "\(delivery)"
            }
        }
    }
}
