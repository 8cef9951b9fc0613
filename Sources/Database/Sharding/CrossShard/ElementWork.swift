import Base
import RESP

/// What the element commands of a transaction (`ElementCommand`) have resolved to, once all shards have voted.
struct ElementWork {
    /// The commands that each shard executes before those of its share.
    private(set) var calls: [ShardID: [Share.Call]] = [:]
    /// For each element command, after its length (varint): 0 and its reply, or 1 and the shard (UInt8) of each of its calls.
    private(set) var sources: [UInt8] = []

    /// Returns the error if the transaction must be aborted.
    mutating func resolve(_ plan: TransactionPlan, _ votes: [Gathering.Vote], limit: TransactionLimit) -> TransactionRefusal? {
        let voteOf: [ShardID: Gathering.Vote] = Dictionary(uniqueKeysWithValues: votes.map { ($0.shard, $0) })
        var unread: [ShardID: ArraySlice<KeyNeed.Finding>] = voteOf.mapValues { $0.findings[...] }
        var room: Int = limit.bytes
        for step in plan.steps {
            guard case .elements(let command) = step.place else { continue }
            let findings: [KeyNeed.Finding] = command.owners.compactMap { unread[$0]?.popFirst() }
            if findings.count < command.owners.count {
                return TransactionRefusal("ERR a shard's vote can't be read; the command was not executed")
            }
            let resolution: ElementCommand.Resolution = command.resolve(findings)
            // Workers drain a queue by moving its elements, so only the last limit refuses that.
            if let key = resolution.growingKey, let error = voteOf[command.owners[key]]?.memory.refusal(onlyDrains: true) {
                return TransactionRefusal(error)
            }
            for (key, words) in resolution.calls {
                room -= words.reduce(0) { $0 + $1.count }
                calls[command.owners[key], default: []].append(
                    Share.Call(database: step.database, isPart: false, words: words, isSilent: resolution.reply != nil))
            }
            if room < 0 { return limit.refusalOfLargeElements }
            let source: [UInt8] =
                resolution.reply.map { [0] + $0 } ?? [1] + resolution.calls.map { UInt8(command.owners[$0.key].rawValue) }
            sources += ByteBuffer.bytes { buffer in buffer.append(word: source) }
        }
        return nil
    }

    /// The beginning of a shard's `TransactionMessage.Kind.commit`.
    func encodedCalls(of shard: ShardID) -> [UInt8] {
        let encoded: [UInt8] = ByteBuffer.bytes { Share.append(calls[shard] ?? [], to: $0) }
        return ByteBuffer.bytes { buffer in buffer.append(word: encoded) }
    }

    /// The reply of the next element command in `sources`; nil if those are malformed.
    ///
    /// - Parameter next: takes a shard's next reply.
    static func reply(of command: ElementCommand, _ sources: inout ByteReader, next: (UInt8) -> [UInt8]) -> [UInt8]? {
        guard let source = sources.word(), source.count > 1 else { return nil }
        let rest: ByteView = source.dropFirst(1)
        if source[0] == 0 {
            var scanner: ReplyScanner = ReplyScanner()
            guard case .reply(rest.count, _) = scanner.next(in: rest) else { return nil }
            return rest.array
        }
        let replies: [[UInt8]] = rest.array.map(next)
        return ByteBuffer.bytes { command.merge(replies, to: ReplyWriter(versionNeutralIn: $0)) }
    }
}
