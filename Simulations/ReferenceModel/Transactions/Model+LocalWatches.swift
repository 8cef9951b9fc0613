/// The last entry in which each key was written, and each database was swapped.
package struct KeyWrites: Sendable {
    private var keys: [Int: [String: UInt64]] = [:]
    private var swaps: [Int: UInt64] = [:]

    func lastWrite(of name: String, in database: Int) -> UInt64 { keys[database]?[name] ?? 0 }
    func lastSwap(of database: Int) -> UInt64 { swaps[database] ?? 0 }

    /// Removals need no note: the key is then absent, or has been written again.
    mutating func note(_ change: Change, _ data: Databases, at index: UInt64) {
        if change.kind == .swap { swaps[change.database] = index }
        let names: [String] =
            change.kind == .swap ? data.liveKeys(in: change.database) : change.kind == .value ? [change.key] : []
        for name in names where data.live(name, in: change.database) != nil { keys[change.database, default: [:]][name] = index }
    }
}

/// A key after some entry, as a WATCH outside the log would find it there.
package struct WatchStart: Sendable {
    package var name: String
    package var database: Int
    package var index: UInt64
    /// When the key or the first of its fields expires; nil if it is absent.
    var expiryTime: Int?

    package var mayExpire: Bool { expiryTime ?? .max != .max }
}

extension Model {
    /// Whether a node may answer it without the log.
    package func isLocalWatch(_ operation: StoreOperation) -> Bool {
        guard case .command(let words) = operation.content else { return false }
        return words[0] == "WATCH" || words[0] == "UNWATCH"
    }

    package func watchStart(of name: String, in database: Int) -> WatchStart {
        WatchStart(name: name, database: database, index: index, expiryTime: data.live(name, in: database)?.firstExpiryTime)
    }

    /// Whether a watch that began in an earlier state is broken in this one.
    package func hasChanged(_ start: WatchStart) -> Bool {
        if writes.lastWrite(of: start.name, in: start.database) > start.index { return true }
        guard let expiryTime = start.expiryTime else { return false }
        return expiryTime <= data.now || data.live(start.name, in: start.database) == nil
            || writes.lastSwap(of: start.database) > start.index
    }

    /// A node hands over the watches that it has followed through an entry. The arguments are the connection, that entry, the product's
    /// change counter, and the keys as they were at WATCH.
    mutating func takeWatches(_ arguments: [[UInt8]], from item: LogEntry.Item) {
        takeChanges()
        let client: ClientID = ClientID(
            node: item.client.node, incarnation: item.client.incarnation, connection: arguments[0].number)
        let seen: UInt64 = arguments[1].number
        var (isChanged, isWritten, isUndecided): (Bool, Bool, Bool) = (false, false, false)
        for word in arguments.dropFirst(3) {
            let (database, existed, name): (Int, Bool, String) = (Int(word[0]), word[1] == 1, Array(word.dropFirst(10)).text)
            let fields: Int = Int(truncatingIfNeeded: Array(word[2..<10]).number)
            guard Model.databases.contains(database) else { return }
            let stored: Databases.Stored? = data.live(name, in: database)
            var fieldCount: Int?
            if case .hash(let all)? = stored?.value { fieldCount = all.count }
            if existed != (stored != nil) || fields >= 0 && fields != fieldCount { isChanged = true }
            if writes.lastWrite(of: name, in: database) > seen { isWritten = true }
            if !existed || fields >= 0 || writes.lastSwap(of: database) > seen { isUndecided = true }
            watches.add(name, in: database, of: client, data)
        }
        // The replicas leave the decision to the client's node, unless nothing at all has happened since.
        let isBounced: Bool = isUndecided && !(item.isFirst && item.number > 1 && seen + 1 == index)
        if isBounced { bounced.insert(client) }
        if isChanged || isWritten && !isBounced { watches.break(client) }
    }
}
