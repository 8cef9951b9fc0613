import Base
import Commands
import Database
import RESP

@testable import Simulator

/// A drill on one node. What no node of this release writes, or what depends on exact entries, goes through an `EntryReplay`.
class StoredDataDrill: Drill {
    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.nodeCount = 1 }

    func require<Value: Equatable>(_ found: Value, equals expected: Value, _ what: @autoclosure () -> String) throws(Violation) {
        try require(found == expected, "\(what()): found \("\(found)".prefix(1_000)), expected \("\(expected)".prefix(1_000))")
    }
}

/// An independent writer of the entries that `CommandBatch` describes. It applies them to a state, as recovery does.
final class EntryReplay {
    let state: StateMachine
    var format: UInt8 = 3
    var milliseconds: Int = Stored.milliseconds
    var database: UInt8 = 0

    init(_ state: StateMachine = StateMachine(seed: Stored.seed, table: .standard)) { self.state = state }

    var keyspace: Keyspace { state.execution.keyspaces[Int(database)] }

    static func words(_ command: String) -> [[UInt8]] {
        Array(command.utf8).withView { view in
            var (rest, words): (ByteView, [[UInt8]]) = (view, [])
            while let end = rest.firstIndex(of: 0x20) {
                words.append(rest.slice(0, end).array)
                rest = rest.dropFirst(end + 1)
            }
            return words + [rest.array]
        }
    }

    /// - Parameter code: RESP3 << 7 | kind << 4 | database.
    static func item(_ words: [[UInt8]], code: UInt8 = 0, connection: [UInt8] = [9]) -> [UInt8] {
        var bytes: [UInt8] = [code] + connection + Stored.number(words.count)
        for word in words { bytes += Stored.number(word.count) }
        for word in words { bytes += word }
        return bytes
    }

    static func item(_ command: String, code: UInt8 = 0) -> [UInt8] { item(words(command), code: code) }

    static func batch(_ items: [[UInt8]], node: UInt32 = 1, incarnation: UInt64 = 1, first: UInt64 = 1) -> [UInt8] {
        let bytes: [UInt8] = items.reduce(into: [], +=)
        return Stored.join(
            Stored.fixed32(node), Stored.fixed(incarnation, first), Stored.fixed32(UInt32(items.count), UInt32(bytes.count)),
            bytes)
    }

    func payload(_ batches: [UInt8]) -> [UInt8] {
        Stored.join([format], Stored.fixed(UInt64(milliseconds * 1_000), state.appliedIndex.rawValue), batches)
    }

    /// Applies one entry. Returns the replies in the notation of `Terminal`, with spaces between them.
    @discardableResult
    func apply(_ batches: [UInt8], discards: Bool = false, afterItem: () -> Void = {}) -> String {
        let (output, reader): (ByteBuffer, ReplyReader) = (ByteBuffer(capacity: 256), ReplyReader())
        payload(batches).withView { payload in
            state.begin(payload: payload, index: state.appliedIndex.next, term: max(Term(2), state.appliedTerm))
            while state.nextItem() {
                state.execute(reply: ReplyWriter(output, version: state.current.version, discards: discards))
                afterItem()
            }
            state.end()
        }
        reader.append(output.view)
        var replies: [String] = []
        while case .reply(let reply) = reader.next() {
            replies.append(TypedReply(reply: reply, types: reader.types.view.array).text)
        }
        return replies.joined(separator: " ")
    }

    /// The next batch of node 1.
    func next(_ items: [[UInt8]]) -> [UInt8] { Self.batch(items, first: (state.lastApplied(of: NodeID(1))?.number ?? 0) + 1) }

    func run(_ commands: [String], afterItem: () -> Void = {}) {
        apply(next(commands.map { Self.item($0, code: database) }), discards: true, afterItem: afterItem)
    }

    /// Applies an entry for each command, and compares its reply.
    func check(_ table: KeyValuePairs<String, String>) throws(Violation) {
        for (command, pattern) in table {
            let reply: String = apply(next([Self.item(command, code: database)]))
            if !reply.matches(pattern) {
                throw Violation(.drill, "the replayed \(command.prefix(100)) gives '\(reply.prefix(500))', expected '\(pattern)'")
            }
        }
    }

    func read(_ command: String) -> Simulator.Reply { StateReader(state).ask(Self.words(command), in: Int(database)) }

    /// A replay that continues from a state file of this one.
    func reloaded(budget: Int = 1 << 20) throws(Violation) -> EntryReplay {
        do { return EntryReplay(try state.readBack(budgetBytes: budget).machine) } catch { throw Violation(.drill, error.text) }
    }
}
