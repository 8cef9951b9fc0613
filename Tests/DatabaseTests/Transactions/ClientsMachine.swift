import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import TestSupport

/// A state machine with several client connections. It builds transactions as nodes propose them.
final class ClientsMachine {
    private(set) var machine: StateMachine
    var now = WallTime(microseconds: 1_700_000_000_000_000)
    var database = 0
    /// `User.id` of the sender of the next items.
    var user: UInt64 = 0
    /// The item counter of each node's current incarnation.
    private var numbers: [UInt64] = [0, 0, 0, 0]
    private var incarnations: [UInt64] = [1, 1, 1, 1]

    init(version: ClusterVersion = .newest) { machine = StateMachine(seed: 7, version: version) }

    func advance(milliseconds: Int64) { now.microseconds += milliseconds * 1000 }

    /// Starts a new incarnation of a node.
    func restart(_ node: Int) {
        incarnations[node] += 1
        numbers[node] = 0
        _ = run("PING", 99, node: node)
    }

    /// Executes a client's command. The lines of the reply are joined with `|`.
    @discardableResult
    func run(_ text: String, _ connection: UInt64 = 1, node: Int = 1, version: RESPVersion = .two) -> String {
        apply(.command, ClientsMachine.words(text), connection, node, version)
    }

    /// MULTI, the commands, EXEC.
    @discardableResult
    func exec(
        _ commands: [String], _ connection: UInt64 = 1, node: Int = 1, watches: Bool = false, once id: String? = nil
    ) -> String {
        let all = commands.map(ClientsMachine.words)
        let table = ByteBuffer()
        TransactionItem.beginTable(flags: (watches ? 1 : 0) | (id == nil ? 0 : 2), commands: all.count, to: table)
        for words in all { table.append(variable: UInt64(words.count)) }
        table.append(text: id ?? "")
        return apply(.transaction, all.flatMap { $0 } + [table.view.array], connection, node, .two)
    }

    /// Applies a node's internal command about one of its connections.
    func tell(_ internalCommand: InternalCommand, _ connection: UInt64, node: Int = 1) {
        let number = ByteBuffer()
        number.append(integer: connection)
        _ = apply(.internalCommand, [[internalCommand.rawValue], number.view.array], 0, node, .two)
    }

    /// Encodes the state, loads it as another node would, and continues with the copy.
    func reload() throws {
        let record = try #require(machine.openView())
        let bytes = ByteBuffer()
        while !record.encode(into: bytes, budgetBytes: 1 << 20) {}
        let loaded = try EncodedState.load(bytes.view.array).get()
        #expect(loaded.digest() == machine.digest())
        machine = loaded
    }

    private static func words(_ text: String) -> [[UInt8]] { text.split(separator: " ").map { Array($0.utf8) } }

    private func apply(
        _ kind: CommandBatch.ItemKind, _ words: [[UInt8]], _ connection: UInt64, _ node: Int, _ version: RESPVersion
    ) -> String {
        let items = ByteBuffer()
        withArguments(words) {
            CommandBatch.appendItem(
                kind, database: database, connection: connection, version: version, user: user, arguments: $0, to: items)
        }
        numbers[node] += 1
        let payload = ByteBuffer()
        CommandBatch.beginPayload(time: now, seed: numbers[node], to: payload)
        CommandBatch.appendBatchHeader(
            owner: NodeID(UInt32(node)), incarnation: Incarnation(incarnations[node]), first: numbers[node], count: 1,
            byteCount: items.count, to: payload)
        payload.append(items.view)
        let output = ByteBuffer()
        machine.begin(payload: payload.view, index: machine.appliedIndex.next, term: Term(1))
        while machine.nextItem() { machine.execute(reply: ReplyWriter(output, version: version)) }
        machine.end()
        for keyspace in machine.execution.keyspaces { keyspace.checkInvariants() }
        return output.view.text.split(separator: "\r\n").joined(separator: "|")
    }
}
