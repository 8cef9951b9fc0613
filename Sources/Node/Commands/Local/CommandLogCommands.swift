import Base
import Database
import RESP

/// COMMANDLOG, and SLOWLOG, which is its log `slow`.
struct CommandLogCommands: LocalCommandFamily {
    let call: LocalCall
    let log: CommandLog

    func run(_ local: LocalCommand) {
        switch local {
        case .slowLogGet: if let count = arguments.count == 2 ? 10 : count(ifArgumentsAre: 3) { list(.slow, count: count) }
        case .slowLogLength: connection.writer.integer(log[.slow].count)
        case .slowLogReset: reset(.slow)
        case .slowLogHelp: CommandHelp.reply("SLOWLOG", Self.slowLogHelp, connection.writer)
        case .commandLogGet: if let count = count(ifArgumentsAre: 4), let kind = kind(at: 3) { list(kind, count: count) }
        case .commandLogLength: if let kind = kind(at: 2) { connection.writer.integer(log[kind].count) }
        case .commandLogReset: if let kind = kind(at: 2) { reset(kind) }
        case .commandLogHelp: CommandHelp.reply("COMMANDLOG", Self.commandLogHelp, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    /// Nil after an error.
    private func count(ifArgumentsAre expected: Int) -> Int? {
        guard arguments.count == expected, let count = parseInteger(arguments[2]), count >= -1 else {
            replyError("ERR count should be greater than or equal to -1")
            return nil
        }
        return count == -1 ? .max : Int(count)
    }

    /// Nil after an error.
    private func kind(at index: Int) -> CommandLog.Kind? {
        let kind: CommandLog.Kind? = CommandLog.Kind.allCases.first { arguments[index].equalsIgnoringCase($0.name) }
        if kind == nil { replyError("ERR type should be one of the following: slow, large-request, large-reply") }
        return kind
    }

    private func reset(_ kind: CommandLog.Kind) {
        log.reset(kind)
        connection.writer.ok()
    }

    private func list(_ kind: CommandLog.Kind, count: Int) {
        let (entries, writer): (RingBuffer<CommandLog.Entry>, ReplyWriter) = (log[kind], connection.writer)
        writer.array(min(count, entries.count))
        for position in (0..<entries.count).suffix(min(count, entries.count)).reversed() {
            let entry: CommandLog.Entry = entries[position]
            writer.array(6)
            writer.integer(entry.id)
            writer.integer(entry.time.wall.milliseconds / 1000)
            writer.integer(entry.value)
            writer.array(entry.words.count)
            for word in entry.words { word.withView { writer.bulk($0) } }
            writer.bulk(text: entry.client.address)
            entry.client.name.withView { writer.bulk($0) }
        }
    }

    private static let slowLogHelp: [String] = [
        "GET [<count>]", "    Return the latest <count> entries (default: 10; -1 for all).",
        "    Each entry contains:", "    id, timestamp, execution time in microseconds, arguments array,",
        "    client IP and port, client name",
        "LEN", "    Count the entries in this node's slow log.",
        "RESET", "    Clear this node's slow log.",
    ]

    private static let commandLogHelp: [String] = [
        "GET <count> <type>", "    Return the latest <count> entries (-1 for all) of the log slow, large-request or large-reply.",
        "    Each entry contains:", "    id, timestamp, execution time in microseconds or size in bytes, arguments array,",
        "    client IP and port, client name",
        "LEN <type>", "    Count the entries in one of this node's logs.",
        "RESET <type>", "    Clear one of this node's logs.",
    ]
}
