import Base
import Database
import RESP

/// Sends the reads of a `CommandRun` to all their shards at once (docs/internals/cross-shard-commands.md).
///
/// Each shard gets a `ReadMark` that it gave before the round began, and reports whether a read's keys have changed since. If they
/// have not, and are not locked, the reply was valid when the round began. So all unchanged replies describe the same moment.
final class ReadRounds: NodeComponent {
    /// Why some reads have no answer.
    enum Failure {
        /// A shard has met a lock, a moved key or the limit for replies.
        case incomplete
        /// The encoded error.
        case error([UInt8])
    }

    typealias Completion = (ClientConnection, Failure?) -> Void

    private final class Round {
        let run: CommandRun
        let positions: Range<Int>
        let skippedShards: [Bool]
        let options: GuestReadOptions
        let connection: ConnectionID
        /// Nil once it has been called. The run may then belong to another request.
        var completion: Completion?
        var missing: Int = 0
        var failure: Failure?

        init(
            _ run: CommandRun, _ positions: Range<Int>, skipping: [Bool], _ options: GuestReadOptions, _ connection: ConnectionID,
            _ completion: @escaping Completion
        ) {
            self.run = run
            self.positions = positions
            skippedShards = skipping
            self.options = options
            self.connection = connection
            self.completion = completion
        }
    }

    /// How long rounds wait after a busy turn. It bounds what a distant or failed shard adds to the latency of other reads.
    private static let holdMax: Nanoseconds = .milliseconds(1)

    private let context: NodeContext
    private let clients: ClientTable
    private let shards: ShardEndpoints
    private let ownReads: GuestReads
    /// By shard, the mark from its last reply.
    private var marks: [ReadMark] = Array(repeating: ReadMark(), count: ShardID.countMax)
    private var roundsInTurn: Int = 0
    private var listsInFlight: Int = 0
    private var holdsUntil: Instant?
    private var held: [Round] = []
    /// By shard, the first read of the list that is being built; otherwise nil.
    private var firstReads: [Int?] = Array(repeating: nil, count: ShardID.countMax)
    private let list: ByteBuffer = ByteBuffer()
    private let arguments: Arguments = Arguments()

    init(_ context: NodeContext, _ clients: ClientComponents) {
        self.context = context
        self.clients = clients.table
        shards = clients.endpoints
        ownReads = clients.guestReads
    }

    /// Stores the answers in the run, and calls `completion` in a later event, unless the connection has closed. None of the shards
    /// may be refusing reads. With `atomic`, the round ends at its first failure.
    ///
    /// - Parameter skipping: by shard, whether its reads are left out.
    func read(
        _ positions: Range<Int>, of run: CommandRun, skipping: [Bool] = [], _ options: GuestReadOptions,
        for connection: ClientConnection, then completion: @escaping Completion
    ) {
        let round: Round = Round(run, positions, skipping: skipping, options.union(.list), connection.id, completion)
        if holdsUntil == nil { send(round, for: connection) } else { held.append(round) }
    }

    // MARK: sending

    private func send(_ round: Round, for connection: ClientConnection) {
        let run: CommandRun = round.run
        for position in round.positions.reversed() {
            let shard: Int = run.entries[position].shard.rawValue
            if !round.skippedShards.isEmpty && round.skippedShards[shard] { continue }
            run.link(position, to: firstReads[shard])
            firstReads[shard] = position
        }
        for shard in run.shards {
            if let first = firstReads[shard.rawValue].take() { send(listFrom: first, of: round, to: shard, for: connection) }
        }
        check(round.missing > 0, "a round has a read")
        roundsInTurn += 1
    }

    private func send(listFrom first: Int, of round: Round, to shard: ShardID, for connection: ClientConnection) {
        let run: CommandRun = round.run
        let ownMark: ReadMark? = shard.rawValue == context.id.shard.rawValue ? ownReads.currentMark() : nil
        (ownMark ?? marks[shard.rawValue]).append(to: list)
        var next: Int? = first
        while let position = next {
            list.append(byte: run.entries[position].wasExecuted ? 1 : 0)
            list.append(run.encodedCommand(at: position))
            next = run.entries[position].nextInList
        }
        arguments.removeAll(over: list.view)
        arguments.append(offset: 0, count: list.count)
        round.missing += 1
        listsInFlight += 1
        let request: Request = Request(command: run.entries[first].command, arguments: arguments, item: run.item)
        shards[shard].read(request, of: connection, options: round.options) { [unowned self] reply in
            take(reply, toListFrom: first, of: round, from: shard)
        }
        list.removeAll()
    }

    func beforeProposing() {
        guard let until = holdsUntil, listsInFlight == 0 || until <= context.now.instant else { return }
        holdsUntil = nil
        for round in exchange(&held, with: []) {
            guard let connection = clients.open(round.connection.rawValue) else { continue }
            // A session answers its reads only once when it gives up, and may have done that meanwhile.
            if let error = round.run.shards.lazy.compactMap({ self.shards.session(of: $0)?.outage }).first {
                round.completion.take()?(connection, .error(encodedError(error)))
            } else {
                send(round, for: connection)
            }
        }
    }

    func afterProposing() {
        if roundsInTurn >= context.options.limits.busyTurnRoundsMin { holdsUntil = context.now.instant + ReadRounds.holdMax }
        roundsInTurn = 0
    }

    var activeDeadline: Instant {
        guard let until = holdsUntil, !held.isEmpty else { return .never }
        return listsInFlight == 0 ? context.now.instant : max(until, context.now.instant)
    }

    var leak: String? { held.isEmpty && listsInFlight == 0 ? nil : "reads across shards" }

    // MARK: answers

    private func take(_ reply: ShardReply, toListFrom first: Int, of round: Round, from shard: ShardID) {
        check(round.missing > 0 && listsInFlight >= round.missing, "a list of reads is answered once")
        listsInFlight -= 1
        round.missing -= 1
        if round.completion == nil { return }
        if let failure = store(reply, toListFrom: first, of: round.run, from: shard) { round.failure = failure }
        // After a lock the reads are repeated, so the other answers must tell which of them have counted their hits and misses.
        let isFinal: Bool = if case .error = round.failure { round.options.contains(.atomic) } else { false }
        guard round.missing == 0 || isFinal,
            let completion = round.completion.take(), let connection = clients.open(round.connection.rawValue)
        else { return }
        completion(connection, round.failure)
    }

    private func store(_ reply: ShardReply, toListFrom first: Int, of run: CommandRun, from shard: ShardID) -> Failure? {
        guard case .reply(let bytes) = reply else { return .incomplete }
        if bytes[0] == UInt8(ascii: "-") { return .error(bytes.array) }
        var reader: ByteReader = ByteReader(bytes)
        guard reader.integer(UInt8.self) == ReadList.tag, let mark = ReadMark(&reader) else { return .incomplete }
        marks[shard.rawValue] = mark
        // The replies of all shards together have one share of the account.
        if bytes.count > MemoryAccount.shareBytesMin {
            let limit: Int = context.account.shareBytes(holding: run.replyBytes)
            if run.replyBytes + bytes.count > limit {
                return .error(encodedError(ErrorText.replyTooLarge(limit: limit, wasExecuted: false)))
            }
        }
        var next: Int? = first
        while let position = next {
            guard let hasChanged = reader.integer(UInt8.self), let length = reader.integer(UInt32.self),
                let reply = reader.bytes(Int(length))
            else { return .incomplete }
            run.setAnswer(reply, isUnchanged: hasChanged == 0, at: position)
            next = run.entries[position].nextInList
        }
        return nil
    }
}
