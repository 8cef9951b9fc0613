import Base

/// Holds the keys that have changed against those that were said to (`Execution.noteChange`), for a checker. Who watches a key, waits for it or
/// keeps it hears of nothing else, and a command that forgets to say so does that on every replica alike.
package final class ChangeAudit {
    /// A key of a database, by a hash of both.
    private struct Key {
        let id: UInt64
        let version: UInt64
        /// Of its value and deadline. A new version alone is no change: SETBIT may write the bit that was there.
        let content: Digest
    }

    private let databases: [Int]
    /// Of each of those, at the last look; nil before the first, and where all of its keys were said to change.
    private var known: [[Key]?]
    private var told: [UInt64] = []
    private let number = ByteBuffer(capacity: 32)

    private init(_ databases: [Int]) {
        self.databases = databases
        known = databases.map { _ in nil }
    }

    /// What has changed in these databases since the last call with this machine, and was not said to; nil when nothing has. They are
    /// the same in every call.
    package static func untold(_ machine: StateMachine, in databases: [Int]) -> String? {
        let audit = machine.execution.audit ?? ChangeAudit(databases)
        machine.execution.audit = audit
        machine.execution.observers.insert(.audit)
        defer { audit.told.clear() }
        return audit.databases.indices.compactMap { audit.look($0, machine.execution) }.first
    }

    func changed(_ name: ByteView, _ database: Int) { if databases.contains(database) { told.append(id(name, database)) } }

    func changedAll(_ database: Int) { if let place = databases.firstIndex(of: database) { known[place] = nil } }

    private func id(_ name: ByteView, _ database: Int) -> UInt64 { hash(name, seed: UInt64(database)) }

    private func look(_ place: Int, _ execution: Execution) -> String? {
        let (database, before) = (databases[place], known[place])
        let keyspace = execution.keyspaces[database]
        var present: [Key] = []
        var untold: String?
        keyspace.forEachSubtable { subtable in
            subtable.forEachEntry { entry in
                let id = id(entry.key, database)
                let old = before?.first { $0.id == id }
                if let old, old.version == entry.version { return present.append(old) }
                var content = keyspace.content(entry, number)
                content.append(UInt64(bitPattern: entry.deadline ?? -1))
                present.append(Key(id: id, version: entry.version, content: content))
                if before == nil || told.contains(id) || old?.content == content { return }
                untold = "key \(String(decoding: entry.key.rawBuffer, as: UTF8.self)) of database \(database) has changed"
            }
        }
        known[place] = present
        let hasGone = before?.contains { old in !told.contains(old.id) && !present.contains { $0.id == old.id } } ?? false
        return hasGone ? "a key of database \(database) has gone" : untold
    }
}
