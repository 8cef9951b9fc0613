import Base
import Database
import RESP

/// Tries every logged request as a poll first. If the read path would have answered it, the log must give the same reply, count the
/// same hits and misses, and change nothing (docs/internals/read-path.md, "Polls").
final class PollAudit: Component {
    /// What a run of a request has done, apart from its reply.
    private struct Counters: Equatable {
        var hits: UInt64
        var misses: UInt64

        init(_ state: StateMachine) {
            hits = state.internals.local.statistics.hits
            misses = state.internals.local.statistics.misses
        }
    }

    /// Their replies are random, or depend on the node.
    private static let unrepeatable: Set<String> = [
        "srandmember", "hrandfield", "zrandmember", "randomkey", "object", "memory", "scan", "hscan", "sscan", "zscan",
    ]
    /// In the log they always update their consumer's seen time.
    private static let groupReads: Set<String> = ["xreadgroup", "xautoclaim"]
    /// A script that needs more instructions misses.
    private static let scriptSlice: Int = 20_000
    /// How far the log's time lags in a quiet cluster, in microseconds.
    private static let quietLag: Int64 = 1_000_000

    private let state: StateMachine
    private let reply: ByteBuffer = ByteBuffer()
    private let inner: Arguments = Arguments()
    /// Set if the current item was answered as a poll.
    private var answered: (counters: Counters, changes: UInt64, keys: KeyContents.Snapshot?)?
    /// Set if that item has one of `groupReads`.
    private var exceptSeenTimes: KeyContents.Snapshot?
    private lazy var contents: KeyContents = KeyContents(state)

    init(_ world: World, _ state: StateMachine) {
        self.state = state
        super.init(world)
    }

    func skipItem() { (answered, exceptSeenTimes) = (nil, nil) }

    /// - Parameter logTime: the time of the state that a node would poll.
    func willExecute(_ words: [[UInt8]], logTime: WallTime) {
        skipItem()
        let item: StateMachine.Item = state.current
        var command: Command?
        if case .command(let found) = state.resolution { command = found }
        let hasPollForm: Bool =
            command.map {
                $0.runsScript || state.arguments.count >= $0.pollArgumentsMin && $0.scope(of: state.arguments) == .write
            } ?? false
        guard hasPollForm || item.kind == .transaction, !state.isResumed else { return }
        let context: StateMachine.PollContext = StateMachine.PollContext(
            database: item.database, time: state.time, user: item.user)
        let time: WallTime = state.time
        reply.truncate(to: 0)
        state.resetStatistics()
        // A poll function must go by the leader's time alone. Entries follow each other too closely here to show that.
        let lags: [Int64] = command?.runsScript == false ? [Self.quietLag, 0] : [0]
        let isAnswered: Bool = lags.contains { (lag: Int64) in
            state.withEntrySetAside(logTime: WallTime(microseconds: max(logTime.microseconds - lag, 0))) {
                if state.shard != nil && state.isLocked(command, state.arguments) { return false }
                return poll(command, item, context, at: time)
            }
        }
        if isAnswered && names(in: words).contains(where: Self.groupReads.contains) {
            exceptSeenTimes = contents.exceptSeenTimes(of: words, in: command?.runsScript == true ? nil : item.database)
        }
        if isAnswered { answered = (Counters(state), state.changes, command?.runsScript == true ? contents.ofAllKeys() : nil) }
        state.resetStatistics()
    }

    private func names(in words: [[UInt8]]) -> [String] {
        words.filter { $0.count < 12 }.map { String(decoding: $0, as: UTF8.self).lowercased() }
    }

    /// As `ReadServer` does.
    private func poll(_ command: Command?, _ item: StateMachine.Item, _ context: StateMachine.PollContext, at time: WallTime)
        -> Bool
    {
        let arguments: Arguments = state.arguments
        let writer: ReplyWriter = ReplyWriter(reply, version: item.version)
        func read(_ command: Command, _ arguments: Arguments, _ nesting: Denial.Context) {
            state.read(
                command, arguments: arguments, database: item.database, readTime: time, random: state.changes, reply: writer,
                user: item.user, context: nesting)
        }
        if let command, command.runsScript {
            let slice: Int = exchange(&state.scriptSlice, with: Self.scriptSlice)
            defer { state.scriptSlice = slice }
            return state.pollScript(command, arguments, context) { read(command, arguments, .toplevel) }
        }
        guard state.changesNothing(command, arguments, context) else { return false }
        if let command {
            state.answerPoll(command, arguments, context, tracksAccess: true, reply: writer)
            return true
        }
        let ranges: [Range<Int>] = TransactionItem.Reader(arguments)?.ranges ?? []
        writer.array(ranges.count)
        for range in ranges {
            inner.replace(with: range.map { arguments[$0].array })
            guard case .command(let queued) = state.internals.table.resolve(inner) else { return false }
            if queued.scope(of: inner) == .write {
                state.answerPoll(queued, inner, context, tracksAccess: true, reply: writer)
            } else {
                read(state.internals.variant(of: queued), inner, .multi)
            }
        }
        return true
    }

    func didExecute(_ words: [[UInt8]], reply logged: ByteView) throws(Violation) {
        // A request that waits for memory, or whose script has met a key of another shard, is sent again.
        guard let answered, !state.hasBouncedItem else { return }
        // SCRIPT KILL is another request, which a poll would have preceded.
        if logged.text.hasPrefix("-ERR Script killed by user") { return }
        let isStopped: Bool = ["OOM ", "the script was stopped"].contains(where: logged.text.has) && !reply.view.equals(logged)
        if isStopped && world.toleratesRareRefusal(in: state.current.database) { return }
        world.statistics.auditedPolls += 1
        if !reply.view.equals(logged) && !names(in: words).contains(where: Self.unrepeatable.contains) {
            throw Violation(.poll, "gets \(abbreviated(reply.view.array)) as a poll, but \(abbreviated(logged.array)) in the log")
        }
        if answered.counters != Counters(state) {
            throw Violation(.poll, "counts \(answered.counters) as a poll, but \(Counters(state)) in the log")
        }
        // A script's place in the script cache may change.
        let change: String? =
            answered.keys.map { contents.difference(from: $0) } ?? (state.changes == answered.changes ? nil : "the state")
        guard let change else { return }
        if world.tolerates(.pollSkipsSeenTime, if: exceptSeenTimes.map { contents.difference(from: $0) == nil } ?? false) {
            return
        }
        throw Violation(.poll, "is answered as a poll, but changes \(change) in the log")
    }
}

extension Tolerance {
    static let pollSkipsSeenTime: Tolerance = Tolerance(
        "pollSkipsSeenTime",
        when: "As a poll, XREADGROUP or XAUTOCLAIM doesn't update its consumer's seen time, which is less than a second old.",
        page: "guides/read-consistency.md", says: "there is nothing to deliver, except once a second")
}
