import Base
import Commands
import RESP
import Testing

@testable import Database

/// Clients of a few nodes that talk to one state machine, each with what it was answered.
final class WaitingClients {
    /// Clients of the node that the machine writes for are 1 to 99, those of node 2 from 100 on, and so forth.
    private static let perNode: UInt64 = 100

    private(set) var machine: StateMachine
    var now = WallTime(microseconds: 1_700_000_000_000_000)
    var version = RESPVersion.two
    private var numbers: [UInt32: UInt64] = [:]
    private var runs: [UInt32: UInt64] = [:]
    private var answers: [UInt64: String] = [:]
    /// What was handed to clients of node 1 and is not confirmed.
    var handovers: [UInt64] = []

    init(version: ClusterVersion = .newest) {
        machine = StateMachine(seed: 5, version: version)
        listen()
    }

    /// Goes on with a state whose clients are unknown.
    init(_ machine: StateMachine) {
        self.machine = machine
        for session in machine.sessions.sessions {
            runs[session.node.rawValue] = session.incarnation.rawValue
            numbers[session.node.rawValue] = session.lastApplied
        }
        now = machine.time
        listen()
    }

    private func listen() { machine.execution.deliveries.audience = (NodeID(1), Incarnation(1)) }

    private func take(_ text: String, _ client: UInt64) {
        answers[client, default: ""] += text.split(separator: "\r\n", omittingEmptySubsequences: false).dropLast().joined(
            separator: "|")
    }

    /// What a client was answered since the last call.
    func read(_ client: UInt64) -> String { answers.removeValue(forKey: client) ?? "" }

    /// Carries out a client's command and returns what it was answered at once: nothing when it waits.
    @discardableResult
    func run(_ client: UInt64, _ words: String, database: Int = 0) -> String {
        apply(
            client, .command, database: database,
            words.split(separator: " ").map { $0 == "\"\"" ? [] : Array(String($0).utf8) })
        return read(client)
    }

    /// A node says something.
    func tell(_ notice: Notice, node: UInt32 = 1, _ numbers: UInt64...) {
        tell(notice, node: node, words: numbers.map { number in withUnsafeBytes(of: number.littleEndian) { [UInt8]($0) } })
    }

    func tell(_ notice: Notice, node: UInt32 = 1, words: [[UInt8]]) {
        apply(UInt64(node - 1) * WaitingClients.perNode, .notice, database: 0, [[notice.rawValue]] + words)
    }

    /// Node 1 says that it has no link with another one.
    ///
    /// - Parameter last: the other one's last item that it knows; nil: the last there is.
    func absent(_ node: UInt32, through entry: UInt64, last: UInt64? = nil) {
        tell(.nodeAbsent, UInt64(node), runs[node] ?? 1, last ?? numbers[node] ?? 0, entry)
    }

    func close(_ client: UInt64) { tell(.clientGone, node: node(of: client), client) }

    /// A node begins a new run.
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

    /// An entry that only carries the time forward.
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
            if machine.handover != 0 && client < WaitingClients.perNode { handovers.append(machine.handover) }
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
            case .reply(let connection, let range, let handover):
                take(deliveries.bytes.view.slice(range.lowerBound, range.count).text, connection)
                if handover != 0 { handovers.append(handover) }
            case .claimed(let connection, let isItsOwn): take(isItsOwn ? "own\r\n" : "gone\r\n", connection)
            default: break
            }
        }
        deliveries.removeAll()
    }

    /// The state as it is stored.
    func recorded() throws -> ByteBuffer {
        let record = try #require(machine.openView())
        let output = ByteBuffer()
        while !record.encode(into: output, budgetBytes: 10_000) {}
        return output
    }

    /// Stores the state, and goes on with what is loaded of it.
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
