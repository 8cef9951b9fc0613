import Base
import Database
import RESP

/// Lets the writes of all clients test their own rollback. If a request has changed something, its writes are repeated on a copy of
/// their keys, in a script that a limit stops. That must change nothing (docs/internals/memory.md, "Savepoints").
///
/// A savepoint treats the first change of a key differently from later ones, so the writes of a transaction are tried together and alone.
final class RollbackAudit: Component {
    private typealias Words = [[UInt8]]

    /// Frequent commands would take most of the time, and rare options are what matters.
    private struct Form: Hashable {
        let command: Int
        let wordCount: Int
    }

    private struct Request {
        let changes: UInt64
        var writes: [Words] = []
        var forms: [Form] = []
        var keys: Words = []
        /// A RESTORE for each key that exists.
        var copies: [Words] = []
    }

    private static let trialsPerForm: Int = 12
    private static let wordsMax: Int = 200
    private static let valueBytesMax: Int = 64 << 10
    private static let script: [UInt8] = Array(RollbackWorkload.script.utf8)

    private let state: StateMachine
    private let inner: Arguments = Arguments()
    private var request: Request?
    private var trials: [Form: Int] = [:]
    private var requestCount: Int = 0
    /// They take turns. In the second, even small collections have their large encodings.
    private lazy var scratches: [ScratchState] = [
        ScratchState(seed: state.seed, parameters: [:]),
        ScratchState(
            seed: state.seed,
            parameters: [
                "list-max-listpack-size": 2, "hash-max-listpack-entries": 0,
                "set-max-listpack-entries": 0, "set-max-intset-entries": 0, "zset-max-listpack-entries": 0,
                "stream-node-max-entries": 3,
            ]),
    ]

    init(_ world: World, _ state: StateMachine) {
        self.state = state
        super.init(world)
    }

    // MARK: copying

    func willExecute() {
        request = nil
        if state.isResumed { return }
        let all: Arguments = state.arguments
        var found: Request = Request(changes: state.changes)
        for var range in state.current.kind == .transaction ? TransactionItem.Reader(all)?.ranges ?? [] : [0..<all.count] {
            if range.count > 2 && all[range.lowerBound].equalsIgnoringCase("kv.once") { range = range.dropFirst(2) }
            inner.take(all.views, from: range.lowerBound, count: range.count)
            guard range.count <= Self.wordsMax, case .command(let command) = state.internals.table.resolve(inner),
                command.flags.contains(.write), !command.runsScript
            else { continue }
            found.writes.append(range.map { all[$0].array })
            found.forms.append(Form(command: command.index, wordCount: range.count))
            for key in command.keys(in: inner) ?? [] where key.index < inner.count {
                if !found.keys.contains(inner[key.index].array) { found.keys.append(inner[key.index].array) }
            }
        }
        guard found.forms.contains(where: isDue) else { return }
        found.copies = found.keys.compactMap(restoration)
        request = found
    }

    private func isDue(_ form: Form) -> Bool { trials[form, default: 0] < Self.trialsPerForm }

    private func restoration(of key: [UInt8]) -> Words? {
        guard let entry = key.withView({ state.entry(of: $0, state.current.database) }), entry.memoryBytes <= Self.valueBytesMax
        else { return nil }
        let payload: ByteBuffer = ByteBuffer()
        RDBEncoder(payload).append(entry)
        DumpPayload.appendFooterForType(to: payload)
        return [Array("RESTORE".utf8), key, Array("\(entry.expiryTime ?? 0)".utf8), payload.view.array, Array("ABSTTL".utf8)]
    }

    // MARK: trying

    func didExecute(reply: ByteView) throws(Violation) {
        // A scratch state has no memory limit that would refuse a huge value.
        guard let request, state.changes != request.changes, !reply.text.has("OOM ") else { return }
        requestCount += 1
        let scratch: ScratchState = scratches[requestCount % scratches.count]
        for copy in request.copies { scratch.run(copy, at: state.time) }
        if request.writes.count > 1 { try rollBack(request.writes, in: scratch) }
        for (place, form) in request.forms.enumerated() {
            if isDue(form) {
                trials[form, default: 0] += 1
                try rollBack([request.writes[place]], in: scratch)
            }
            // In a script, no command blocks.
            if place + 1 < request.writes.count { evaluate([request.writes[place]], ending: "return", in: scratch) }
        }
        scratch.machine.checkInvariants()
        scratch.run([Array("FLUSHALL".utf8)], at: state.time)
    }

    private func rollBack(_ writes: [Words], in scratch: ScratchState) throws(Violation) {
        let contents: KeyContents = KeyContents(scratch.machine)
        let before: KeyContents.Snapshot = contents.ofAllKeys()
        let reply: String = evaluate(writes, ending: "stop", in: scratch).text
        world.statistics.auditedRollbacks += 1
        guard let change = contents.difference(from: before) else { return }
        let commands: String = writes.map { $0.prefix(24).map(abbreviated).joined(separator: " ") }.joined(separator: "; ")
        throw Violation(
            .transaction, "is repeated on a copy, where a stopped script with \(commands) changes \(change): \(reply)")
    }

    @discardableResult
    private func evaluate(_ writes: [Words], ending: String, in scratch: ScratchState) -> ByteView {
        let start: Words = [Array("EVAL".utf8), Self.script, Array("0".utf8), Array(ending.utf8)]
        return scratch.run(start + writes.flatMap { [Array("\($0.count)".utf8)] + $0 }, at: state.time)
    }
}
