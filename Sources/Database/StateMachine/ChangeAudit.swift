import Base
import Structures

/// Checks, for tests, that every changed key was reported with `Execution.noteChange`. WATCH, blocked commands and client
/// tracking rely on those reports. A command that omits one does so on every replica, so comparing digests can't find the bug.
package final class ChangeAudit {
    /// A key, identified by a hash of its name and database.
    private struct Key {
        let id: UInt64
        let version: UInt64
        /// Digest of the value and expiry time. A new version alone is not a change: SETBIT may write the bit that was already
        /// there.
        let content: Digest
        let stream: Stream?
    }

    /// A stream's groups change without a report or a new version, so a later rollback must not look like a change.
    private struct Stream {
        let metadataVersion: UInt64
        /// Covers what every reported change of a stream alters.
        var summary: Digest

        init?(_ entry: StoredKey) {
            guard entry.type == .stream, let value = entry.collection as? StreamValue else { return nil }
            metadataVersion = value.metadataVersion
            // XSETID changes the last ID without a report.
            let newest: StreamID = value.entries.lastID ?? .zero
            summary = Digest(high: newest.milliseconds, low: newest.sequence)
            summary.append(UInt64(value.count))
            summary.append(UInt64(bitPattern: entry.expiryTime ?? -1))
        }
    }

    private let databases: [Int]
    /// The keys of each audited database at the last check. Nil before the first check, and after all of its keys were reported.
    private var known: [[Key]?]
    private var reported: [UInt64] = []
    private let number = ByteBuffer(capacity: 32)

    private init(_ databases: [Int]) {
        self.databases = databases
        known = databases.map { _ in nil }
    }

    /// Describes an unreported change since the last call for this machine; nil if there is none. Pass the same `databases` in
    /// every call.
    package static func unreported(_ machine: StateMachine, in databases: [Int]) -> String? {
        let audit = machine.execution.changeTracker.audit ?? ChangeAudit(databases)
        machine.execution.changeTracker.attach(audit)
        defer { audit.reported.clear() }
        return audit.databases.indices.compactMap { audit.probe($0, machine.execution) }.first
    }

    func changed(_ name: ByteView, _ database: Int) { if databases.contains(database) { reported.append(id(name, database)) } }

    func changedAll(_ database: Int) { if let position = databases.firstIndex(of: database) { known[position] = nil } }

    private func id(_ name: ByteView, _ database: Int) -> UInt64 { hash(name, seed: UInt64(database)) }

    private func probe(_ position: Int, _ execution: Execution) -> String? {
        let (database, before) = (databases[position], known[position])
        let keyspace = execution.keyspaces[database]
        var present: [Key] = []
        var unreported: String?
        keyspace.forEachSubtable { subtable in
            subtable.forEachEntry { entry in
                let id = id(entry.key, database)
                let old = before?.first { $0.id == id }
                let stream: Stream? = Stream(entry)
                let hasSameGroups: Bool = old?.stream?.metadataVersion == stream?.metadataVersion
                if let old, old.version == entry.version, hasSameGroups { return present.append(old) }
                var content = keyspace.content(entry, number)
                content.append(UInt64(bitPattern: entry.expiryTime ?? -1))
                present.append(Key(id: id, version: entry.version, content: content, stream: stream))
                if before == nil || reported.contains(id) || old?.content == content || old?.version == entry.version { return }
                // A restored copy has no `metadataVersion`.
                if let stream, stream.summary == old?.stream?.summary, !hasSameGroups || stream.metadataVersion == 0 { return }
                unreported = "key \(String(decoding: entry.key.rawBuffer, as: UTF8.self)) of database \(database) has changed"
            }
        }
        known[position] = present
        let isMissing = before?.contains { old in !reported.contains(old.id) && !present.contains { $0.id == old.id } } ?? false
        return isMissing ? "a key of database \(database) has gone" : unreported
    }
}
