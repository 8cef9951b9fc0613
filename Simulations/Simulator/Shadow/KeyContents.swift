import Base
import Database
import Structures

/// Finds the keys whose content or expiry time differs between two moments of one entry. Versions don't count, because a
/// rollback gives a restored key a new one.
final class KeyContents {
    struct Key: Hashable {
        let database: Int
        let hash: UInt64
    }

    struct Snapshot {
        /// Nil for all keys.
        fileprivate let scope: (database: Int, names: [[UInt8]])?
        /// Nil for a key that any command may change, because it or one of its fields has expired.
        fileprivate var digests: [Key: Digest?] = [:]
    }

    private let state: StateMachine
    /// Rereading all values for each script would take most of a run.
    private var cache: [Key: (version: UInt64, digest: Digest)] = [:]

    init(_ state: StateMachine) { self.state = state }

    func ofAllKeys() -> Snapshot { take(Snapshot(scope: nil)) }

    func of(_ names: [[UInt8]], in database: Int) -> Snapshot { take(Snapshot(scope: (database, names))) }

    /// Describes a key that has changed; nil if there is none.
    func difference(from before: Snapshot) -> String? {
        var (changed, found): (String?, Int) = (nil, 0)
        forEachEntry(in: before) { (key: Key, entry: StoredKey) in
            let old: Digest?? = before.digests[key]
            if old == .some(nil) { return }
            found += 1
            if old == .some(digest(of: entry, key, mayUseCache: before.scope == nil)) { return }
            changed = "the key \(abbreviated(entry.key.array)) of database \(key.database)"
        }
        return changed ?? (found < before.digests.values.count { $0 != nil } ? "a key that is gone now" : nil)
    }

    private func take(_ empty: Snapshot) -> Snapshot {
        var snapshot: Snapshot = empty
        let now: Int64 = state.time.milliseconds
        forEachEntry(in: empty) { (key: Key, entry: StoredKey) in
            let field: Int64? = entry.hasFieldExpiries ? (entry.collection as? HashValue)?.earliestFieldExpiryTime : nil
            let isDue: Bool = min(entry.expiryTime ?? .max, field ?? .max) <= now
            snapshot.digests[key] = .some(isDue ? nil : digest(of: entry, key, mayUseCache: empty.scope == nil))
        }
        return snapshot
    }

    private func forEachEntry(in snapshot: Snapshot, _ body: (Key, StoredKey) -> Void) {
        func visit(_ entry: StoredKey, _ database: Int) { body(Key(database: database, hash: hash(entry.key, seed: 0)), entry) }
        guard let scope = snapshot.scope else {
            for (database, keyspace) in state.execution.databases.enumerated() where keyspace.count > 0 {
                keyspace.forEachEntry { visit($0, database) }
            }
            return
        }
        for (place, name) in scope.names.enumerated() where !scope.names[..<place].contains(name) {
            if let entry = name.withView({ state.entry(of: $0, scope.database) }) { visit(entry, scope.database) }
        }
    }

    private func digest(of entry: StoredKey, _ key: Key, mayUseCache: Bool) -> Digest {
        let version: UInt64 = max(
            entry.version, entry.type == .stream ? (entry.collection as? StreamValue)?.metadataVersion ?? 0 : 0)
        if mayUseCache || entry.memoryBytes > 16 << 10, let known = cache[key], known.version == version { return known.digest }
        let digest: Digest = state.digest(of: entry, seed: 0)
        cache[key] = (version, digest)
        return digest
    }
}
