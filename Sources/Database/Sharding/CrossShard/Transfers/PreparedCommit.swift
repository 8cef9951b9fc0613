import Base

/// What the gathered commands have done, while the home sends their large results. None of it has taken effect yet.
///
///     varint length, the replies | a count and that many words: UInt8 shard, its changes |
///     a count and that many words, two for each message: UInt8 1 for a keyspace event, the channel; the text
struct PreparedCommit {
    typealias Message = (channel: [UInt8], text: [UInt8], isEvent: Bool)

    let replies: [UInt8]
    /// As in `Gathering.Outcome.executed`, but also for the home.
    let changes: [ShardID: [UInt8]]
    let messages: [Message]

    var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            buffer.append(word: replies)
            buffer.append(words: changes.ordered { $0.key < $1.key }.map { [UInt8($0.key.rawValue)] + $0.value })
            buffer.append(
                words: messages.flatMap { (one: Message) -> [[UInt8]] in [[one.isEvent ? 1 : 0] + one.channel, one.text] })
        }
    }

    static func publish(_ messages: [Message], by client: ClientReference, _ execution: Execution) {
        for (channel, text, isEvent) in messages {
            channel.withView { channel in text.withView { _ = execution.publish(channel, $0, isEvent: isEvent, by: client) } }
        }
        execution.endCommand()
    }
}

extension PreparedCommit {
    init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let replies = reader.word(), let shards = reader.words(), let words = reader.words(), words.count % 2 == 0 else {
            return nil
        }
        var (changes, messages): ([ShardID: [UInt8]], [Message]) = ([:], [])
        for word in shards {
            guard let shard = word.first else { return nil }
            changes[ShardID(Int(shard))] = Array(word.dropFirst())
        }
        for index in stride(from: 0, to: words.count, by: 2) {
            guard let flag = words[index].first else { return nil }
            messages.append((Array(words[index].dropFirst()), words[index + 1], flag == 1))
        }
        self.init(replies: replies.array, changes: changes, messages: messages)
    }
}
