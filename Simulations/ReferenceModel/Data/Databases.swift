/// The keys of the model's databases.
package struct Databases: Sendable {
    package struct Stored: Equatable, Sendable {
        package var value: Value
        /// In milliseconds.
        package var expiryTime: Int?

        /// When the key or the first of its fields expires.
        var firstExpiryTime: Int {
            guard case .hash(let fields) = value else { return expiryTime ?? .max }
            return fields.reduce(expiryTime ?? .max) { min($0, $1.expiryTime ?? .max) }
        }
    }

    /// An error reply.
    struct Failure: Error {
        var text: String

        static let wrongType: Failure = Failure(text: "WRONGTYPE Operation against a key holding the wrong kind of value")
        static let unknownCommand: Failure = Failure(text: "ERR unknown command")
    }

    /// By database and key. Keys and fields that have expired stay until a write or the end of the entry removes them.
    package internal(set) var keys: [Int: [String: Stored]] = [:]
    /// The log's time in milliseconds.
    package internal(set) var now: Int = 0
    /// False if `now` is not the cluster's time. The model has no log then, and doesn't know the cluster's parameters either.
    package internal(set) var hasClock: Bool = true
    var streamSettings: Stream.Settings = Stream.Settings()
    /// Whether commands bypass the log. They then measure durations with their node's clock, which is not behind `now`.
    var bypassesLog: Bool = false
    /// The changes that have not been acted on yet, in order.
    var changes: [Change] = []
    /// The database that the functions without such a parameter use.
    private(set) var selected: Int = 0
    /// Nothing expires before this time.
    private var quietUntil: Int = .max

    /// Executes a data command.
    mutating func execute(_ words: Words, in database: Int) -> Answer {
        selected = database
        do {
            guard let command = DataCommand.named(words[0]) else { throw Failure.unknownCommand }
            return try command.body(&self, database, words)
        } catch {
            return .error((error as? Failure)?.text ?? "")
        }
    }

    // MARK: looking up

    /// What commands see of a key.
    package func live(_ key: String, in database: Int) -> Stored? {
        guard var stored = keys[database]?[key], stored.expiryTime ?? .max > now else { return nil }
        guard stored.firstExpiryTime <= now, case .hash(let fields) = stored.value else { return stored }
        stored.value = .hash(fields.filter { $0.expiryTime ?? .max > now })
        return stored.value.isEmpty ? nil : stored
    }

    package func liveType(of key: String, in database: Int) -> String? { live(key, in: database)?.value.type }

    /// In ascending order.
    package func liveKeys(in database: Int) -> [String] {
        keys[database, default: [:]].keys.filter { live($0, in: database) != nil }.sorted()
    }

    /// Looks up a key for reading.
    mutating func read(_ key: String) -> Stored? {
        if let stored = live(key, in: selected) { return stored }
        note(.event, key, "keymiss", "m")
        return nil
    }

    /// Looks up a key for writing, which removes it if it has expired.
    mutating func open(_ key: String) -> Stored? {
        if let stored = live(key, in: selected) { return stored }
        guard let stored = keys[selected]?.removeValue(forKey: key) else { return nil }
        let events: [(String, Character)] =
            stored.expiryTime ?? .max <= now ? [("expired", "x")] : [("hexpired", "h"), ("del", "g")]
        for (event, eventClass) in events { note(.value, key, event, eventClass, isExpiry: true) }
        return nil
    }

    /// The value for a command on one type; `empty` if the key is absent.
    mutating func value(_ key: String, or empty: Value, writes: Bool) throws -> Value {
        guard let value = (writes ? open(key) : read(key))?.value else { return empty }
        if value.type != empty.type { throw Failure.wrongType }
        return value
    }

    mutating func selecting<Result>(_ database: Int, _ body: (inout Databases) -> Result) -> Result {
        let before: Int = selected
        selected = database
        defer { selected = before }
        return body(&self)
    }

    // MARK: changing

    mutating func note(
        _ kind: Change.Kind, _ key: String, _ event: String = "", _ eventClass: Character = "g", isExpiry: Bool = false
    ) {
        changes.append(Change(kind: kind, database: selected, key: key, event: event, eventClass: eventClass, isExpiry: isExpiry))
    }

    /// Stores a key. The only event is `new`, if the key was absent.
    mutating func put(_ key: String, _ stored: Stored) {
        if open(key) == nil { note(.event, key, "new", "n") }
        keys[selected, default: [:]][key] = stored
        quietUntil = min(quietUntil, stored.firstExpiryTime)
    }

    /// Changes a key's value and keeps its TTL. An empty collection is deleted.
    mutating func update(_ key: String, to value: Value, _ event: String, kind: Change.Kind = .value) {
        if !value.isEmpty { put(key, Stored(value: value, expiryTime: open(key)?.expiryTime)) }
        note(kind, key, event, value.eventClass)
        if value.isEmpty { delete(key) }
    }

    /// Stores the result of a STORE command, without a TTL.
    mutating func replace(_ key: String, with value: Value, _ event: String) {
        if value.isEmpty {
            delete(key)
        } else {
            put(key, Stored(value: value))
            note(.value, key, event, value.eventClass)
        }
    }

    @discardableResult mutating func delete(_ key: String) -> Bool {
        if open(key) == nil { return false }
        keys[selected]?[key] = nil
        note(.value, key, "del")
        return true
    }

    /// Removes what has expired, as the end of each entry does. The product's order for equal times is unspecified.
    mutating func removeExpired() {
        if now < quietUntil { return }
        var due: [(time: Int, database: Int, key: String)] = []
        for (database, stored) in keys {
            due += stored.filter { $0.value.firstExpiryTime <= now }.map { ($0.value.firstExpiryTime, database, $0.key) }
        }
        for (_, database, key) in due.sorted(by: <) {
            selected = database
            guard let rest = open(key) else { continue }
            keys[database]?[key] = rest
            note(.fieldExpiry, key, "hexpired", "h", isExpiry: true)
        }
        quietUntil = keys.values.joined().reduce(.max) { min($0, $1.value.firstExpiryTime) }
    }
}
