import Base
import Database
import RESP

/// The polls of a connection.
struct ConnectionPolls {
    /// The position in the `RequestQueue` after its last poll. Only polls precede a poll there.
    fileprivate(set) var end: UInt64 = 0
    /// Its requests before this position are no polls.
    fileprivate var suspendedUntil: UInt64 = 0
}

/// Decides which writes are tried as *polls*: on the read path, because they probably change nothing
/// (docs/internals/read-path.md). A poll that *misses* goes through the log after all.
struct Polls {
    /// A poll that misses is sent without backpressure or fragments, so both its size and the number in a pipeline are small.
    private static let bytesMax: Int = 64 << 10
    private static let pipelinedMax: Int = 16
    /// A connection sends this many requests without a poll after one of its writes has waited for a poll.
    private static let suspendedCount: UInt64 = 256

    let context: NodeContext
    let replica: Replica

    private var predictor: PollPredictor { replica.machine.local.polls.predictor }

    /// Rules out most writes in a few instructions.
    @inline(__always)
    func mayTry(_ request: Request) -> Bool {
        if request.command.runsScript { return predictor.knowsScripts || takesRareBranch("pollTriedBlindly") }
        return request.hasPollForm
    }

    /// Whether the connection's next request may be a poll. Later polls wait for a miss, so they must not block.
    private func admits(_ command: Command?, _ arguments: Arguments, of connection: ClientConnection) -> Bool {
        let requests: RequestQueue = connection.requests
        let mayFollow: Bool =
            requests.isEmpty
            || requests.hasOnly(.read) && connection.polls.end == requests.nextPosition && requests.count < Polls.pipelinedMax
                && connection.recentReply.bytes == 0 && command?.mayWait(arguments) != true
        return mayFollow && requests.nextPosition >= connection.polls.suspendedUntil && !connection.replyMode.discards
            && !connection.flow.isSlowReader
            && arguments.byteCount <= min(Polls.bytesMax, context.options.limits.unfragmentedBytesMax)
    }

    // MARK: in this node's shard

    /// Whether to try a write as a poll. The node's own state predicts that for a command, although it may be stale.
    ///
    /// - Parameter command: nil for a MULTI block.
    @inline(never)
    func shouldTry(_ command: Command?, _ arguments: Arguments, of connection: ClientConnection) -> Bool {
        guard admits(command, arguments, of: connection), !replica.holdsBackReads else { return false }
        if command?.runsScript == true { return expectsNoChange(PollPredictor.Key(command, arguments, database: 0)) }
        let client: StateMachine.PollContext = StateMachine.PollContext(
            database: connection.database, time: context.now.wall, user: connection.login.user)
        guard replica.machine.changesNothing(command, arguments, client) else { return false }
        let key: PollPredictor.Key = PollPredictor.Key(command, arguments, database: connection.database)
        if predictor.expectsNoChange(key) || takesRareBranch("pollTriedAtOnce") { return true }
        predictor.noteUnchanged(key)
        return false
    }

    /// Call when a poll has entered its connection's queue.
    func noteSent(_ command: Command?, _ arguments: Arguments, of connection: ClientConnection) {
        check(connection.requests.count <= Polls.pipelinedMax, "a poll follows only a few other polls")
        connection.polls.end = connection.requests.nextPosition
        if command?.mayWait(arguments) == true { connection.requests.hold() }
    }

    func noteOutcome(_ command: Command?, _ arguments: Arguments, database: Int, isHit: Bool) {
        noteOutcome(PollPredictor.Key(command, arguments, database: database), isHit: isHit)
    }

    func noteOutcome(_ key: PollPredictor.Key, isHit: Bool) {
        predictor.notePoll(key, isHit: isHit)
        context.statistics.polls += 1
        if isHit { return markCoverage("pollAnswered") }
        markCoverage("pollMissed")
        context.statistics.pollMisses += 1
    }

    /// Call when a write must wait for its connection's reads. A connection that threads share would do so all the time.
    func noteWriteWaits(on connection: ClientConnection) {
        guard connection.hasPolls, !takesRareBranch("pollsContinueAfterWait") else { return }
        connection.polls.suspendedUntil = connection.requests.nextPosition + Polls.suspendedCount
    }

    // MARK: in another shard

    /// The key under which the outcomes of a forwarded write are remembered; nil if it can't be a poll.
    func key(ofForwarded request: Request, of connection: ClientConnection) -> PollPredictor.Key? {
        let command: Command? = request.isBlock ? nil : request.command
        guard request.isNew, connection.isIdle, connection.tracking == nil, request.suitsPoll(of: connection),
            admits(command, request.arguments, of: connection)
        else { return nil }
        return PollPredictor.Key(command, request.arguments, database: request.item.database)
    }

    func expectsNoChange(_ key: PollPredictor.Key) -> Bool {
        predictor.expectsNoChange(key) || takesRareBranch("pollTriedBlindly")
    }

    /// Learns from the shard's report of a forwarded write, because this node has no state to look at.
    @inline(never)
    func noteLogged(_ key: PollPredictor.Key, _ command: Command, _ record: FeedRecord) {
        let isIdle: Bool =
            record.kind == .reply
            && (record.changedNothing
                || command.definition.group == .stream && Polls.idleGroupReplies.contains { record.bytes.equals(ByteView($0)) })
        if isIdle { predictor.noteUnchanged(key) } else { predictor.noteChanged(key) }
    }

    /// In the log, XREADGROUP and XAUTOCLAIM change their consumer's seen time even if they deliver nothing.
    private static let idleGroupReplies: [StaticString] = ["*-1\r\n", "_\r\n", "*3\r\n$3\r\n0-0\r\n*0\r\n*0\r\n"]
}

extension Request {
    /// Whether a command, or every command of a block, is of a kind that a poll can answer.
    @inline(__always) var hasPollForm: Bool { block?.hasPollForm ?? (arguments.count >= command.pollArgumentsMin) }

    func suitsPoll(of connection: ClientConnection) -> Bool {
        !needsLog && !hasDeferredCommands && !(isBlock && connection.isWatching)
    }
}

extension ClientConnection {
    /// Whether its first unanswered request was taken as a poll. It may have missed since.
    var hasPolls: Bool { requests.answeredCount < polls.end && requests.wait == nil }
}
