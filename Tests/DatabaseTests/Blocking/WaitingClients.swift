import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import TestSupport

/// Simulates clients of several nodes on one state machine, and collects each client's replies.
final class WaitingClients {
    /// Clients 1 to 99 belong to the local node (node 1), clients 100 to 199 to node 2, and so on.
    private static let perNode: UInt64 = 100

    private(set) var machine: StateMachine
    var now = WallTime(microseconds: 1_700_000_000_000_000)
    var version = RESPVersion.two
    private var numbers: [UInt32: UInt64] = [:]
    private var runs: [UInt32: UInt64] = [:]
    private var answers: [UInt64: String] = [:]
    /// Unconfirmed deliveries to clients of node 1.
    var pendingDeliveries: [UInt64] = []

    init(version: ClusterVersion = .newest) {
        machine = StateMachine(seed: 5, version: version)
        listen()
    }

    /// Continues from an existing state whose clients are unknown.
    init(_ machine: StateMachine) {
        self.machine = machine
        for session in machine.sessions.sessions {
            runs[session.node.rawValue] = session.incarnation.rawValue
            numbers[session.node.rawValue] = session.lastApplied
        }
        now = machine.time
        listen()
    }

    private func listen() { machine.execution.deliveries.localIncarnation = (NodeID(1), Incarnation(1)) }

    private func take(_ text: String, _ client: UInt64) {
        answers[client, default: ""] += text.split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(
            separator: "|")
    }

    /// Returns the client's replies since the last call.
    func read(_ client: UInt64) -> String { answers.removeValue(forKey: client) ?? "" }

    /// Executes a client's command and returns the immediate reply, which is empty if the command blocks.
    @discardableResult
    func run(_ client: UInt64, _ words: String, database: Int = 0) -> String {
        apply(
            client, .command, database: database,
            words.split(separator: " ").map { $0 == "\"\"" ? [] : Array(String($0).utf8) })
        return read(client)
    }

    /// Applies an internal command from a node.
    func tell(_ internalCommand: InternalCommand, node: UInt32 = 1, _ numbers: UInt64...) {
        tell(
            internalCommand, node: node, words: numbers.map { number in withUnsafeBytes(of: number.littleEndian) { [UInt8]($0) } }
        )
    }

    func tell(_ internalCommand: InternalCommand, node: UInt32 = 1, words: [[UInt8]]) {
        apply(UInt64(node - 1) * WaitingClients.perNode, .internalCommand, database: 0, [[internalCommand.rawValue]] + words)
    }

    /// Node 1 reports that it has no link to another node.
    ///
    /// - Parameter last: the last item of that node that node 1 has seen; nil for its latest item.
    func absent(_ node: UInt32, through entry: UInt64, last: UInt64? = nil) {
        tell(.nodeAbsent, UInt64(node), runs[node] ?? 1, last ?? numbers[node] ?? 0, entry)
    }

    func close(_ client: UInt64) { tell(.clientDisconnected, node: node(of: client), client) }

    /// Starts a new incarnation of a node.
    func restart(_ node: UInt32) {
        runs[node, default: 1] += 1
        numbers[node] = 0
    }

    private func node(of client: UInt64) -> UInt32 { UInt32(client / WaitingClients.perNode) + 1 }

    private func apply(_ client: UInt64, _ kind: CommandBatch.ItemKind, database: Int, _ words: [[UInt8]]) {
        let node = node(of: client)
        numbers[node, default: 0] += 1
        let (items, payload) = (ByteBuffer(), ByteBuffer())
        withArguments(words) {
            CommandBatch.appendItem(kind, database: database, connection: client, version: version, arguments: $0, to: items)
        }
        CommandBatch.beginPayload(time: now, seed: machine.appliedIndex.rawValue, to: payload)
        CommandBatch.appendBatchHeader(
            owner: NodeID(node), incarnation: Incarnation(runs[node, default: 1]), first: numbers[node, default: 0], count: 1,
            byteCount: items.count, to: payload)
        payload.append(items.view)
        apply(payload, client)
    }

    /// Applies an empty entry that only advances the time.
    func advance(milliseconds: Int64) {
        now.microseconds += milliseconds * 1000
        let payload = ByteBuffer()
        CommandBatch.beginPayload(time: now, seed: 1, to: payload)
        apply(payload, 0)
    }

    private func apply(_ payload: ByteBuffer, _ client: UInt64) {
        let output = ByteBuffer()
        machine.begin(payload: payload.view, index: machine.appliedIndex.next, term: max(Term(1), machine.appliedTerm))
        while machine.nextItem() {
            machine.execute(reply: ReplyWriter(output, version: version))
            if machine.pendingDelivery != 0 && client < WaitingClients.perNode {
                pendingDeliveries.append(machine.pendingDelivery)
            }
            drain()
        }
        machine.end()
        drain()
        take(output.view.text, client)
    }

    private func drain() {
        let deliveries = machine.execution.deliveries
        for delivery in deliveries.list {
            switch delivery {
            case .reply(let connection, let range, let pendingDelivery):
                take(deliveries.bytes.view.slice(range.lowerBound, range.count).text, connection)
                if pendingDelivery != 0 { pendingDeliveries.append(pendingDelivery) }
            case .claimed(let connection, let isItsOwn): take(isItsOwn ? "own\r\n" : "gone\r\n", connection)
            default: break
            }
        }
        deliveries.removeAll()
    }

    /// Returns the encoded state.
    func recorded() throws -> ByteBuffer {
        let record = try #require(machine.openView())
        let output = ByteBuffer()
        while !record.encode(into: output, budgetBytes: 10_000) {}
        return output
    }

    /// Encodes the state, loads it, and continues with the loaded copy.
    func reload() throws {
        let loader = StateLoader()
        let recorded = try recorded()
        try withExtendedLifetime(recorded) { try loader.load(recorded.view) }
        let loaded = try loader.finish()
        #expect(loaded.digest() == machine.digest())
        machine = loaded
        listen()
    }
}
