/// A value of any type.
package enum Value: Equatable, Sendable {
    case string(String)
    /// From head to tail.
    case list([String])
}

/// A change of a key, for the features that react to changes.
package struct Change: Sendable {
    package var database: Int
    package var key: String
    /// The name of the keyspace event, such as `set`, `del` or `expired`.
    package var event: String
}

/// The keys of the model's databases.
package struct Databases: Sendable {
    package struct Stored: Equatable, Sendable {
        package var value: Value
        /// In milliseconds.
        package var expiryTime: Int?
    }

    /// By database and key.
    package internal(set) var keys: [Int: [String: Stored]] = [:]
    /// The log's time in milliseconds.
    package internal(set) var now: Int = 0
    /// The changes that have not been acted on yet, in order.
    var changes: [Change] = []

    /// Executes a data command.
    mutating func execute(_ words: Words, in database: Int) -> Answer {
        guard let command = DataCommand.named(words[0]) else { return .error("ERR unknown command") }
        for key in command.keys(words) { expireIfDue(key, in: database) }
        return command.body(&self, database, words)
    }

    /// Removes the keys that have expired, as the end of each entry does.
    mutating func removeExpired() {
        for database in Model.databases {
            let due: [String] = keys[database, default: [:]].filter { $0.value.expiryTime ?? .max <= now }.map(\.key)
            for key in due.sorted() { expireIfDue(key, in: database) }
        }
    }

    private mutating func expireIfDue(_ key: String, in database: Int) {
        if keys[database]?[key]?.expiryTime ?? .max <= now { set(key, in: database, to: nil, event: "expired") }
    }

    mutating func set(_ key: String, in database: Int, to stored: Stored?, event: String) {
        keys[database, default: [:]][key] = stored
        changes.append(Change(database: database, key: key, event: event))
    }
}
