import Base
import Client
import Database

/// Prints the commands of log entries.
enum CommandText {
    /// One line, which names the entry and its time, so that it can be found with grep.
    static func line(_ command: LoggedCommand, index: LogIndex, time: WallTime, shard: ShardID? = nil) -> String {
        let notes = (command.kind == .command ? "" : "[\(command.kind.rawValue)] ") + (command.isRepeat ? "[repeat] " : "")
        let place: String = shard.map { "shard \($0)  " } ?? ""
        return "entry \(index)  \(text(time))  \(place)node \(command.node)  db \(command.database)  \(notes)\(command.text)\n"
    }

    static func fields(_ command: LoggedCommand, index: LogIndex, time: WallTime, shard: ShardID? = nil) -> Fields {
        var fields: Fields = [
            "index": index, "time": time, "node": command.node, "connection": command.connection, "database": command.database,
            "kind": command.kind.rawValue, "arguments": command.arguments, "truncated": command.isTruncated,
            "repeat": command.isRepeat,
        ]
        if let shard { fields += ["shard": shard] }
        return fields
    }

    static func text(_ time: WallTime) -> String { Timestamp(milliseconds: time.milliseconds).argumentText }
}
