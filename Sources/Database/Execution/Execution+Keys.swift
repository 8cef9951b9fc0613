import Base
import RESP

// Helpers shared by the key and database commands.
extension Execution {
    /// The argument at `index` as a 32-bit integer (a C `int`). Returns nil after replying with an error.
    package func intArgument(_ index: Int, error: StaticString? = nil) -> Int64? {
        let value = parseInteger(arguments[index])
        if let value, value >= Int64(Int32.min), value <= Int64(Int32.max) { return value }
        if let error {
            reply.error(error)
        } else if value == nil {
            notInteger()
        } else {
            reply.error("ERR value is out of range, value must between -2147483648 and 2147483647")
        }
        return nil
    }

    /// Moves an existing key, with its value and expiry time, to another name or database. Replaces any value there.
    package func move(_ key: ByteView, to destination: ByteView, in other: Keyspace) {
        if savepoint.isOpen { savepoint.cover(other) }
        noteChange(key)
        keyspace.move(key, to: destination, in: other, stamp: stamp())
        notify(.new, "new", destination, in: other)
        noteChange(destination, in: other)
    }

    /// Copies an existing key, with its value and expiry time, to another name or database. Replaces any value there.
    package func copy(_ key: ByteView, to destination: ByteView, in other: Keyspace) {
        guard let entry = keyspace.find(key) else {
            unreachable("the key to copy exists")
        }
        if savepoint.isOpen { savepoint.cover(other) }
        let expiryTime: ExpiryChange = entry.expiryTime.map { .at($0) } ?? .none
        if let integer = entry.integer {
            other.setInteger(destination, integer, expiryTime: expiryTime, stamp: stamp())
        } else if entry.isString {
            let form: StringForm = entry.flags.contains(.raw) ? .raw : .plain
            other.setString(destination, entry.bytes, form: form, expiryTime: expiryTime, stamp: stamp())
        } else {
            other.setCollection(destination, entry.collection.copy(), expiryTime: expiryTime, stamp: stamp())
        }
        noteChange(destination, in: other)
        notify(.new, "new", destination, in: other)
        notify(.generic, "copy_to", destination, in: other)
    }

    /// Whether an argument is ASYNC or SYNC.
    package static func isFlushMode(_ word: ByteView) -> Bool {
        word.equalsIgnoringCase("async") || word.equalsIgnoringCase("sync")
    }

    /// Removes all keys of a database.
    package func flush(_ keyspace: Keyspace) {
        // A client-side cache may also hold the fact that a key is absent.
        if changeTracker.observers.contains(.caches) { deliveries.changedAll() }
        if keyspace.count == 0 { return }
        _ = stamp()
        noteChange(ofAll: keyspace)
        if savepoint.isOpen { savepoint.cover(keyspace) }
        keyspace.removeAll()
        if memory.limit > 0 && databases.allSatisfy({ $0.count == 0 }) { assumeNoData() }
    }

    /// Swaps two databases for all clients.
    package func swapDatabases(_ first: Int, _ second: Int) {
        exchangeDatabases(first, second)
        if first == second { return }
        if !savepoint.isOpen { return swapPendingDeliveries(first, second) }
        savepoint.didSwap(first, second)
        savepoint.atCommit { [unowned self] in swapPendingDeliveries(first, second) }
    }

    /// The part of SWAPDB that a `Rollback` repeats.
    func exchangeDatabases(_ first: Int, _ second: Int) {
        _ = stamp()
        if first == second { return }
        if changeTracker.observers.contains(.watches) {
            breakWatches(ofAll: first, replacedBy: second)
            breakWatches(ofAll: second, replacedBy: first)
        }
        noteChange(ofAll: keyspaces[first])
        noteChange(ofAll: keyspaces[second])
        databaseSet.swap(first, second)
        for number in [first, second] { raiseVersionBarrier(of: number, to: changes) }
    }

    /// Seconds since the key was last accessed, according to this node's usage data.
    package func idleSeconds(_ entry: StoredKey) -> Int64 { Int64(usage.idleSeconds(of: entry, at: observedTime)) }

    /// Replies to a HELP subcommand, adding Redis's usual first and last lines.
    package func replyHelp(_ name: String, _ lines: [String]) { CommandHelp.reply(name, lines, reply) }
}
