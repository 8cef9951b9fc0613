import Base
import Database
import RESP

/// Sends the parts of a waiting request to several shards at once, and collects their replies.
final class ShardRounds {
    struct Part {
        let shard: ShardID
        let words: [[UInt8]]
    }

    enum Access {
        /// The replies are in RESP2.
        case read(GuestReadOptions)
        case write
    }

    struct Answer {
        var reply: [UInt8] = []
        /// What the read's options have asked for; nil after an error or a lock.
        var stamp: ReadStamp?
        var isLocked: Bool = false

        var isError: Bool { reply.first == UInt8(ascii: "-") }
    }

    private final class Round {
        var answers: [Answer]
        var missing: Int
        let charge: MemoryCharge

        init(count: Int, _ account: MemoryAccount) {
            answers = Array(repeating: Answer(), count: count)
            missing = count
            charge = MemoryCharge(to: account)
        }
    }

    private let context: NodeContext
    private let clients: ClientTable
    private let responder: Responder
    private let shards: ShardEndpoints
    /// Nil while it is in use. A shard may answer at once, and so begin another round.
    private var spareArguments: Arguments?

    init(_ context: NodeContext, _ clients: ClientTable, _ responder: Responder, _ shards: ShardEndpoints) {
        self.context = context
        self.clients = clients
        self.responder = responder
        self.shards = shards
    }

    /// Calls `finish` with the answer to each part, unless the connection has closed. It is closed if an outcome is unknown.
    ///
    /// - Parameter item: the header of the whole request.
    func ask(
        _ parts: [Part], _ access: Access, of command: Command, item: CommandBatch.Item, for connection: ClientConnection,
        then finish: @escaping ([Answer], ClientConnection) -> Void
    ) {
        let (round, id): (Round, ConnectionID) = (Round(count: parts.count, context.account), connection.id)
        let arguments: Arguments = exchange(&spareArguments, with: nil) ?? Arguments()
        defer {
            // This frees the copy of a large part.
            arguments.replace(with: [])
            spareArguments = arguments
        }
        var request: Request = Request(command: command, arguments: arguments, item: item)
        for (position, part) in parts.enumerated() {
            let completion: ShardEndpoint.Completion = { [unowned self] reply in
                if take(reply, at: position, of: round, id), let connection = clients.open(id.rawValue) {
                    finish(exchange(&round.answers, with: []), connection)
                }
            }
            request.arguments.replace(with: part.words)
            switch access {
            case .read(let options):
                request.item.version = .two
                shards[part.shard].read(request, of: connection, options: options, then: completion)
            case .write: shards[part.shard].write(request, of: connection, then: completion)
            }
        }
    }

    /// Whether the answers to a read with the option `covered` don't cover each slot exactly once, by the same rules, although no
    /// shard has failed. The failure of a shard that has lost its slots since does not count.
    static func mustRepeat(_ parts: [Part], _ answers: [Answer], owners: [ShardID], isMixed isForced: Bool = false) -> Bool {
        let hasFailed: Bool = zip(parts, answers).contains { $1.stamp == nil && owners.contains($0.shard) }
        let isMixed: Bool = isForced || Set(answers.compactMap { $0.stamp?.low }).count > 1
        return !hasFailed && (isMixed || answers.reduce(0, { $0 &+ ($1.stamp?.high ?? 0) }) != SlotSet.all.coverage)
    }

    /// Returns whether the round is complete.
    private func take(_ reply: ShardReply, at position: Int, of round: Round, _ id: ConnectionID) -> Bool {
        check(round.missing > 0, "a part is answered once")
        switch reply {
        case .unknown: responder.giveUp(on: id)
        case .locked: round.answers[position].isLocked = true
        case .reply(var bytes):
            round.answers[position].stamp = ReadStamp(removingFrom: &bytes)
            round.answers[position].reply = copy(bytes, charging: round.charge)
        }
        round.missing -= 1
        // The merged reply takes over the charge.
        if round.missing == 0 { round.charge.bytes = 0 }
        return round.missing == 0
    }

    /// Returns an error instead if the replies together exceed their share of the account. Merging copies them once more.
    private func copy(_ reply: ByteView, charging charge: MemoryCharge) -> [UInt8] {
        let limit: Int = context.account.shareBytes(holding: charge.bytes)
        if reply.count > MemoryAccount.shareBytesMin && charge.bytes + reply.count > limit {
            return encodedError(ErrorText.replyTooLarge(limit: limit, wasExecuted: false))
        }
        charge.bytes += reply.count
        return reply.array
    }
}

func encodedError(_ text: String) -> [UInt8] { Array("-\(text)\r\n".utf8) }

/// Two numbers that precede the reply to a read, if its `GuestReadOptions` ask for them.
///
///     UInt8 0, with which no reply begins | UInt64 high | UInt64 low
struct ReadStamp: Equatable {
    private static let byteCount: Int = 17

    let high: UInt64
    let low: UInt64

    func append(to output: ByteBuffer) {
        output.append(byte: 0)
        output.append(integer: high)
        output.append(integer: low)
    }
}

extension ReadStamp {
    /// Nil if the bytes begin with no stamp.
    init?(removingFrom bytes: inout ByteView) {
        guard bytes.count >= ReadStamp.byteCount, bytes[0] == 0 else { return nil }
        self.init(high: bytes.integer(at: 1, as: UInt64.self), low: bytes.integer(at: 9, as: UInt64.self))
        bytes = bytes.dropFirst(ReadStamp.byteCount)
    }
}
