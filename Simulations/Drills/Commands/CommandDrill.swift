import Base
import Consensus
import Database
import Node
import RESP

@testable import Simulator

/// A drill of commands that keep state in system keys. It has one node by default.
class CommandDrill: Drill {
    private var listedThrough: LogIndex = .zero

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.nodeCount = 1 }

    var state: StateMachine { state(of: leader) }

    func state(of machine: Machine) -> StateMachine {
        guard let node = machine.node else { unreachable("only a running node has a state") }
        return node.machine
    }

    /// The state that a node would load from the leader's state file.
    func loadedState() throws(Violation) -> StateMachine {
        do { return try state.readBack().machine } catch { throw Violation(.drill, error.text) }
    }

    func values(of kind: SystemKeyKind, in state: StateMachine) -> [[UInt8]] {
        var found: [[UInt8]] = []
        state.execution.forEachSystemKey(kind) { _, value, _ in found.append(value.array) }
        return found
    }

    func same<Value: Equatable>(_ found: Value, _ expected: Value, _ what: String) throws(Violation) {
        try require(found == expected, "\(what.prefix(200)): found \(found), expected \(expected)")
    }

    /// Compares the numbers of system keys that a state file would have after the commands in flight.
    func expectStored(_ counts: KeyValuePairs<SystemKeyKind, Int>) throws(Violation) {
        try wait(promptly)
        let loaded: StateMachine = try loadedState()
        for (kind, count) in counts { try same(values(of: kind, in: loaded).count, count, "system keys of kind \(kind)") }
    }

    /// The number of log items that the leader has proposed in this incarnation, and applied.
    var itemCount: UInt64 { state.lastApplied(of: leader.id)?.number ?? 0 }

    func check(_ client: Terminal, items: UInt64, _ table: KeyValuePairs<String, String>) throws(Violation) {
        let before: UInt64 = itemCount
        try client.check(table)
        try wait(promptly)
        try same(itemCount - before, items, "log items for \(table.map(\.key))")
    }

    /// The internal commands that were replicated since the last call, each as its code and its numbers.
    @discardableResult
    func takeInternalCommands() -> [[UInt64]] {
        var found: [[UInt64]] = []
        let arguments: Arguments = Arguments()
        for (index, entry) in wire.entries.sorted(by: { $0.key < $1.key }) where index > listedThrough && entry.kind == .command {
            listedThrough = index
            entry.payload.withView { payload in
                var reader: ByteReader = ByteReader(payload.dropFirst(CommandBatch.payloadHeaderBytes))
                while let batch = CommandBatch.batchHeader(&reader) {
                    let end: Int = reader.offset + batch.byteCount
                    for _ in 0..<batch.count
                    where CommandBatch.item(&reader, end: end, arguments: arguments)?.kind == .internalCommand {
                        let numbers: [ByteView] = (1..<arguments.count).map { arguments[$0] }.filter { $0.count == 8 }
                        found.append([UInt64(arguments[0][0])] + numbers.map { $0.integer(at: 0, as: UInt64.self) })
                    }
                }
            }
        }
        return found
    }

    func expectInternal(_ commands: InternalCommand...) throws(Violation) {
        try wait(promptly)
        try same(takeInternalCommands().map { $0[0] }, commands.map { UInt64($0.rawValue) }, "the internal commands")
    }

    /// The condition becomes true within `slack` after the instant, and not before.
    func expect(_ what: String, at due: Instant, slack: Nanoseconds? = nil, _ isDone: () -> Bool) throws(Violation) {
        try expect(what, within: due + (slack ?? promptly) - world.time, isDone)
        try require(world.time >= due, "\(what) comes \((due - world.time).rawValue / 1000) µs early")
    }

    func takeLog(of machine: Machine) -> [String] {
        exchange(&machine.harness.log, with: []).map { "\($0.level) \($0.message)" }
    }

    /// Restarts the only node from a state file.
    func reload() throws(Violation) {
        try ask(leader, "SAVE", gives: .ok, within: keepaliveInterval)
        try crash(leader)
        try simulation.nodeDriver.start(leader)
        try elect()
        try wait(promptly)
    }

    /// A new client that has sent a command and has no reply yet. With `isSlow`, its replies don't leave the node.
    @discardableResult
    func waiter(_ command: String, at machine: Machine? = nil, isSlow: Bool = false) throws(Violation) -> Terminal {
        let client: Terminal = try open(machine ?? leader)
        if isSlow { client.stopReading(bytes: 1) }
        client.send(command)
        try client.expectNothing()
        return client
    }

    /// A new subscriber that is sent exactly these messages of its channel.
    @discardableResult
    func subscriber(_ name: String, to channel: String, at machine: Machine? = nil, gets messages: [String] = [])
        throws(Violation) -> Terminal
    {
        let client: Terminal = try open(machine ?? leader)
        try client.check(["CLIENT SETNAME '\(name)'": "+OK", "SUBSCRIBE \(channel)": "[subscribe \(channel) :1]"])
        for message in messages { try client.expect("[message \(channel) \(message)]") }
        try client.expectNothing()
        return client
    }

    func publish(_ channel: String, _ message: String, to receivers: Terminal...) throws(Violation) {
        _ = try ask(leader, "PUBLISH \(channel) \(message)")
        for client in receivers { try client.expect("[message \(channel) \(message)]") }
    }

    func quit(_ client: Terminal) throws(Violation) {
        try client.check(["QUIT": "+OK"])
        try client.expectClose()
        try wait(promptly)
    }

    /// A number as the stored formats have it.
    func bytes(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.littleEndian) { Array($0) } }
    func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }
    func join(_ parts: [UInt8]...) -> [UInt8] { parts.reduce([], +) }
}
