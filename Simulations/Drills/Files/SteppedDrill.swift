import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// A drill that drives one node by itself, so it can start the node from any files, and delay or fail any disk operation. The
/// clock moves only when the drill says so. Mismatches are collected, and fail the drill at its end.
///
/// A disk operation reads like `write log-2 1+3`, with offset and size in blocks.
class SteppedDrill: Drill {
    typealias Directory = [String: StoredBytes]

    lazy var identity: NodeIdentity = machines[0].identity
    lazy var options: NodeOptions = world.options.node
    /// Peers never connect, so a node that has some stays as it has recovered.
    var peers: [NodeID] = []
    var marker: ApplyMarker?
    /// The operations that match these patterns wait for `release`, or fail.
    var holds: String = ""
    var refuses: String = ""
    private(set) var node: Node!
    private(set) var progress: [String] = []
    private(set) var exitCode: Int32?
    private var effects: NodeEffects = NodeEffects()
    private var held: [DiskOperation] = []
    private var operations: [String] = []
    private var lines: [String] = []
    private var page: String = ""
    private var readers: [ReplyReader] = []
    private var mismatches: [String] = []

    var disk: SimulatedDisk { machines[0].disk }
    var now: Now { machines[0].clock.now(at: world.time) }
    var applied: Int { Int(node.machine.appliedIndex.rawValue) }
    var directory: Directory { Directory(uniqueKeysWithValues: disk.contents.map { ($0.text, StoredBytes($1)) }) }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.nodeCount, options.log.segmentBytes, options.stateFiles.tailBytes) = (1, 8 * 4096, 0)
    }

    override func begin() throws(Violation) { disk.durable = nil }
    override func finish() throws(Violation) { try require(mismatches.isEmpty, mismatches.prefix(20).joined(separator: "\n")) }

    func logName(_ number: Int) -> String { "log-" + (filler("0", count: 16) + String(number, radix: 16)).suffix(16) }
    func stateName(_ index: Int) -> String { "state-00000000-" + logName(index).suffix(16) }

    // MARK: driving

    /// Starts a node without completing any disk operation. Returns the reason if it refuses.
    func recover(_ files: Directory) -> String? {
        disk.restore(Dictionary(uniqueKeysWithValues: files.map { (FileName($0), $1.bytes) }))
        (options.id, options.raft.id, options.clusterID) = (identity.nodeID, identity.nodeID, identity.clusterID)
        options.members = ([options.id] + peers).map { NodeOptions.Member(id: $0, address: "machine\($0):7100") }
        (effects, held, operations, lines, readers, progress, exitCode) = (NodeEffects(), [], [], [], [], [], nil)
        do {
            node = try Node(
                options: options, identity: identity, recovering: disk, now: now, entropy: world.options.seed, into: &effects,
                applyMarker: marker
            ) {
                [unowned self] in progress.append("\($0 / 4096)/\($1 / 4096)")
            }
            return nil
        } catch { return error.description }
    }

    /// Starts a node, lets it become the leader, and connects two clients.
    func start(_ files: Directory = [:]) throws(Violation) {
        if let refusal = recover(files) { throw Violation(.drill, "the node does not start: \(refusal)") }
        pass(raft.electionTimeoutMax * 2) { node.raftRole == .leader && node.machine.clusterVersion == .newest }
        readers = [ReplyReader(), ReplyReader()]
        for number in 1...2 {
            run(.clientOpened(ConnectionID(UInt64(number)), address: "127.0.0.1:\(number)", local: "127.0.0.1:7000"))
        }
        forget()
    }

    /// Runs turns until the node waits for the clock.
    func run(_ event: NodeEvent? = nil) {
        if let event { handle(event) }
        for _ in 0..<1_000 {
            handle(.turnEnded)
            let emitted: [DiskOperation] = effects.disk
            (lines, exitCode) = (lines + effects.log.map { "\($0.level): \($0.message)" }, exitCode ?? effects.exit)
            for line in effects.log { world.note("the node logs: \(line.message)") }
            page = effects.answers.last?.response.body ?? page
            effects.removeAll()
            for operation in emitted {
                let text: String = describe(operation)
                world.note(text)
                operations.append(text)
                if text.matches(holds) { held.append(operation) } else { complete(operation) }
            }
            if emitted.isEmpty && node.nextDeadline > now.instant { return }
        }
        mismatches.append("the node never becomes idle")
    }

    /// Lets time pass, with a turn at each of the node's deadlines.
    func pass(_ span: Nanoseconds, until isDone: () -> Bool = { false }) {
        let end: Instant = now.instant + span
        run()
        while !isDone(), node.nextDeadline > now.instant, now.instant < end {
            let step: Nanoseconds = node.nextDeadline - now.instant
            if step > end - now.instant { world.skip(end - now.instant, suspends: true) } else { skip(step) }
        }
    }

    /// Moves the clock in one step.
    func skip(_ span: Nanoseconds, less: UInt64 = 0) {
        world.skip(Nanoseconds(span.rawValue - less), suspends: true)
        run()
    }

    func release(only pattern: String = "…", holding next: String = "") {
        for operation in held where describe(operation).matches(pattern) { complete(operation) }
        (held, holds) = (held.filter { !describe($0).matches(pattern) }, next)
        pass(promptly)
    }

    private func handle(_ event: NodeEvent) { node.handle(event, now: now, into: &effects) }

    private func complete(_ operation: DiskOperation) {
        let number: UInt64 = operation.number
        if !refuses.isEmpty, describe(operation).matches(refuses) { return handle(.diskRefused(number: number, reason: "EIO")) }
        do {
            _ = try disk.submit(operation, at: world.time)
            switch try disk.complete(number: number) {
            case .done: handle(.diskCompleted(number: number))
            case .read(_, let bytes): bytes.withView { handle(.diskRead(number: number, $0)) }
            case .refused, .unreadable: handle(.diskRefused(number: number, reason: "EIO"))
            }
        } catch { mismatches.append(error.message) }
    }

    private func describe(_ operation: DiskOperation) -> String {
        func short(_ name: FileName) -> String {
            Int(name.text.suffix(16), radix: 16).map { "\(name.text.prefix { $0 != "-" })-\($0)" } ?? name.text
        }
        return switch operation.action {
        case .create(let name, let count): "create \(short(name)) \(count / 4096)"
        case .write(let name, let offset, let block): "write \(short(name)) \(offset / 4096)+\(block.buffer.count / 4096)"
        case .extend(let name, let offset, let block): "extend \(short(name)) \(offset / 4096)+\(block.buffer.count / 4096)"
        case .read(let name, let offset, let count): "read \(short(name)) \(offset / 4096)+\(count / 4096)"
        case .rename(let from, let to): "rename \(short(from)) \(short(to))"
        case .remove(let name): "remove \(short(name))"
        case .publish(let name): "publish \(short(name))"
        case .discard(let name): "discard \(short(name))"
        }
    }

    // MARK: clients

    func submit(_ words: [String], client: Int = 1) {
        let buffer: ByteBuffer = ByteBuffer()
        appendRequest(words.map { Array($0.utf8) }, to: buffer)
        withExtendedLifetime(buffer) { run(.clientBytes(ConnectionID(UInt64(client)), buffer.view)) }
    }

    /// The client's next reply, if it has arrived.
    func take(client: Int = 1) -> Reply? {
        if let output = node.output(of: ConnectionID(UInt64(client))) {
            readers[client - 1].append(output.view)
            output.consume(output.count)
        }
        return if case .reply(let reply) = readers[client - 1].next() { reply } else { nil }
    }

    @discardableResult func call(_ command: String) -> Reply {
        submit(command.split(separator: " ").map(String.init))
        var reply: Reply? = take()
        if let reply { return reply }
        pass(.milliseconds(100)) {
            reply = take()
            return reply != nil
        }
        return reply ?? .text("no reply")
    }

    /// A write that adds no data, in a frame of this size.
    func append(blocks: Int = 1, line: Int = #line) {
        submit(["DEL", filler("k", count: blocks * 4096 - 4_000)])
        same(take()?.plain, "0", line: line)
    }

    /// Writes up to the last block of a segment of eight.
    func fillSegment() {
        for _ in 0..<7 where operations.last?.hasSuffix(" 7+1") != true { append() }
        forget()
    }

    /// Writes an entry and a state file, and returns their index.
    @discardableResult func save(line: Int = #line) -> Int {
        replies(["INCR saves": "…", "SAVE": "OK"], line: line)
        return applied
    }

    // MARK: checking

    /// `…` in the expected value matches any text.
    func same<Value>(_ found: Value?, _ expected: Value?, line: Int = #line) {
        let texts: [String] = [found, expected].map { $0.map { "\($0)" } ?? "nothing" }
        if !texts[0].matches(texts[1]) { mismatches.append("line \(line): found '\(texts[0])', expected '\(texts[1])'") }
    }

    func replies(_ table: KeyValuePairs<String, String>, line: Int = #line) {
        for (command, pattern) in table { same("\(command): \(call(command).plain)", "\(command): \(pattern)", line: line) }
    }

    func shows(_ table: KeyValuePairs<String, Any>, line: Int = #line) {
        let fields: Fields = Fields(call("INFO persistence").plain, items: "\n", sides: ":")
        for (name, value) in table { same("\(name):\(fields[name])", "\(name):\(value)", line: line) }
    }

    func metric(_ name: String) -> Int {
        run(.httpRequest(HTTPRequestID(1), path: "/metrics"))
        return Fields(page, items: "\n", sides: " ").number("coracle_" + name)
    }

    func forget() { (operations, lines) = ([], []) }

    func takeOperations(_ pattern: String) -> [String] {
        defer { operations = [] }
        return operations.filter { $0.matches(pattern) }
    }

    /// Compares the disk operations since the last call.
    func did(_ expected: String, only pattern: String = "…", line: Int = #line) {
        same(takeOperations(pattern).joined(separator: ", "), expected, line: line)
    }

    /// Compares the log lines since the last call.
    func logged(_ expected: String..., only pattern: String = "…", line: Int = #line) {
        let found: [String] = lines.filter { $0.matches(pattern) }
        for place in 0..<max(found.count, expected.count) {
            same(found.dropFirst(place).first, expected.dropFirst(place).first, line: line)
        }
        lines = []
    }

    /// What `kvctl log inspect` finds.
    func inspect() -> (records: [InspectedRecord], refusal: String?) {
        var records: [InspectedRecord] = []
        let refusal: StorageError? = try? LogInspector.inspect(disk, identity: identity) { records.append($0) }
        return (records, refusal?.description)
    }

    func describe(_ record: InspectedRecord) -> String {
        let parts: [String?] = [record.kind.rawValue, record.index.map { "i\($0)" }, record.term.map { "t\($0)" }, record.detail]
        return parts.compactMap { $0 == "" ? nil : $0 }.joined(separator: " ")
    }

    /// The records of the log's last frame.
    var lastFrame: String {
        inspect().records.filter { $0.kind != .segment }.reversed().prefix { $0.kind != .frame }.reversed().map(describe).joined(
            separator: "; ")
    }

    /// The base, the last entry and the hard state as `index/term` or `vote/term`.
    var position: String {
        let raft: Raft = node.raft
        return "base \(raft.baseIndex)/\(raft.term(at: raft.baseIndex) ?? .zero), last \(raft.lastIndex)/\(raft.lastTerm), "
            + "vote \(raft.vote?.rawValue ?? 0)/\(raft.term), committed \(raft.commitIndex), applied \(applied)"
    }
}
