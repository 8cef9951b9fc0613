import Base
import Database
import RESP

/// Several reads that travel to a shard as one (`GuestReadOptions.list`). The request has each as `StoredArguments`. The reply is
/// an error, or:
///
///     UInt8 `mark` | for each read: UInt64 stamp | UInt32 length | its reply
///
/// A stamp or a reply that the options did not ask for is 0 or empty. The list ends before the first read that the shard can't serve.
enum ReadList {
    /// Neither an error nor a `ReadStamp` begins with it.
    static let mark: UInt8 = 1
    /// The origin can't estimate the size of replies, so the shard decides how many reads of a pipeline it answers at a time.
    static let limitedBytesMax: Int = 256 << 10
}

extension ShardRounds {
    /// Sends reads of a run to all their shards at once, and stores their stamps and replies in the run. A read that its shard has
    /// not served gets neither.
    func read(
        _ positions: some Sequence<Int>, of run: CommandRun, _ options: GuestReadOptions, for connection: ClientConnection,
        then finish: @escaping (ClientConnection) -> Void
    ) {
        var byShard: [[Int]] = Array(repeating: [], count: run.shards.reduce(0) { max($0, $1.rawValue + 1) })
        for position in positions { byShard[run.entries[position].shard.rawValue].append(position) }
        let lists: [[Int]] = byShard.filter { !$0.isEmpty }
        check(!lists.isEmpty, "a round has a read")
        let parts: [Part] = lists.map { list in
            var bytes: [UInt8] = []
            for position in list {
                let command: ByteView = run.encodedCommand(at: position)
                bytes += UnsafeRawBufferPointer(start: command.start, count: command.count)
            }
            return Part(shard: run.entries[list[0]].shard, words: [bytes])
        }
        ask(parts, .read(options.union(.list)), of: run.entries[0].command, item: run.item, for: connection) {
            answers, connection in
            for (list, answer) in zip(lists, answers) where answer.reply.first == ReadList.mark {
                answer.reply.withView { run.take($0.dropFirst(1), for: list) }
            }
            finish(connection)
        }
    }
}

extension CommandRun {
    fileprivate func take(_ answers: ByteView, for positions: [Int]) {
        var reader: ByteReader = ByteReader(answers)
        for position in positions {
            guard let stamp = reader.integer(UInt64.self), let length = reader.integer(UInt32.self),
                let reply = reader.bytes(Int(length))
            else { return }
            noteStamp(stamp, at: position)
            if !reply.isEmpty { setReply(reply, at: position) }
        }
    }
}
