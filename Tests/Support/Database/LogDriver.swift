import Base
import Commands
import RESP
import Testing

@testable import Database

/// Sends items of any kind, user and node through the log, and describes the deliveries that node 1 gets.
///
/// Clients 1 to 99 belong to node 1, clients 100 to 199 to node 2, and so on. The lines of a reply are joined with `|`.
final class LogDriver {
    private(set) var wrapped: TestMachine
    var machine: StateMachine { wrapped.machine }
    var execution: Execution { machine.execution }
    var settings: LocalSettings = LocalSettings(owner: NodeID(1), incarnation: Incarnation(1)) {
        didSet { machine.configure(settings) }
    }
    /// The `User.id` and the database of the next items.
    var user: UInt64 = 0
    var database: Int = 0
    var incarnations: [UInt32: UInt64] = [:]

    init(version: ClusterVersion = .newest, _ commands: String...) {
        wrapped = TestMachine(version: version)
        machine.configure(settings)
        for command in commands { #expect(!run(command).hasPrefix("-"), "\(command)") }
        execution.deliveries.removeAll()
    }

    static func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { $0 == "\"\"" ? [] : Array($0.utf8) } }

    static func client(_ number: UInt64) -> ClientReference {
        ClientReference(owner: NodeID(UInt32(number / 100) + 1), incarnation: Incarnation(1), connection: number)
    }

    /// Resolves a command and calls `body` with it.
    func resolve<Result>(_ words: [[UInt8]], _ body: (Command, Arguments) -> Result) -> Result? {
        var result: Result?
        withArguments(words) { if case .command(let command) = execution.table.resolve($0) { result = body(command, $0) } }
        return result
    }

    @discardableResult func run(_ text: String, client: UInt64 = 1) -> String { send(LogDriver.words(text), client: client) }

    @discardableResult func run(_ words: [String], client: UInt64 = 1) -> String {
        send(words.map { Array($0.utf8) }, client: client)
    }

    /// Executes a command outside the log.
    @discardableResult func read(_ text: String) -> String {
        let output: ByteBuffer = ByteBuffer()
        _ = resolve(LogDriver.words(text)) {
            machine.read(
                $0, arguments: $1, database: database, readTime: wrapped.now, random: 1, reply: ReplyWriter(output), user: user,
                connection: 9)
        }
        return LogDriver.lines(output.view)
    }

    /// MULTI, the commands, EXEC.
    @discardableResult func exec(_ commands: String..., watches: Bool = false, once id: String = "") -> String {
        let all: [[[UInt8]]] = commands.map(LogDriver.words)
        let head: Wire = Wire().byte((watches ? 1 : 0) | (id.isEmpty ? 0 : 2)).number(UInt64(all.count))
        return send(all.flatMap { $0 } + [all.reduce(head) { $0.number(UInt64($1.count)) }.raw(id).bytes], kind: .transaction)
    }

    func tell(_ command: InternalCommand, node: UInt64 = 1, _ numbers: UInt64...) {
        tell(command, node: node, words: numbers.map { Wire().u64($0).bytes })
    }

    @discardableResult func tell(_ command: InternalCommand, node: UInt64 = 1, words: [[UInt8]]) -> String {
        send([[command.rawValue]] + words, kind: .internalCommand, client: (node - 1) * 100)
    }

    @discardableResult func send(_ words: [[UInt8]], kind: CommandBatch.ItemKind = .command, client: UInt64 = 1) -> String {
        let node: NodeID = LogDriver.client(client).owner
        let incarnation: Incarnation = Incarnation(incarnations[node.rawValue] ?? 1)
        let last: UInt64 = machine.lastApplied(of: node).flatMap { $0.incarnation == incarnation ? $0.number : nil } ?? 0
        let (item, batch, output) = (ByteBuffer(), ByteBuffer(), ByteBuffer())
        withArguments(words) {
            CommandBatch.appendItem(kind, database: database, connection: client, user: user, arguments: $0, to: item)
        }
        CommandBatch.appendBatchHeader(
            owner: node, incarnation: incarnation, first: last + 1, count: 1, byteCount: item.count, to: batch)
        batch.append(item.view)
        wrapped.apply(wrapped.payload([batch.view.array]), reply: ReplyWriter(output))
        return LogDriver.lines(output.view)
    }

    /// Applies an empty entry with a later time.
    func advance(milliseconds: Int64) {
        wrapped.advance(milliseconds: milliseconds)
        wrapped.tick()
    }

    /// Continues with a copy of the state that was encoded and loaded again.
    func reload() throws {
        wrapped = TestMachine(try machine.readBack().machine, like: wrapped)
        machine.configure(settings)
    }

    /// Runs each row's command and checks its reply.
    func expect(_ rows: KeyValuePairs<String, String>, sourceLocation: SourceLocation = #_sourceLocation) {
        for (command, reply) in rows { #expect(run(command) == reply, "\(command)", sourceLocation: sourceLocation) }
    }

    /// The deliveries since the last call, one line each.
    @discardableResult func takeDeliveries() -> [String] {
        let deliveries: Deliveries = execution.deliveries
        defer { deliveries.removeAll() }
        func view(_ range: Range<Int>) -> ByteView { deliveries.bytes.view.slice(range.lowerBound, range.count) }
        return deliveries.list.map { delivery -> String in
            switch delivery {
            case .reply(let connection, let range, _): return "reply to \(connection): \(LogDriver.lines(view(range)))"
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
            default: return "\(delivery)"
            }
        }
    }

    private static func lines(_ reply: ByteView) -> String {
        reply.text.split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(separator: "|")
    }
}
