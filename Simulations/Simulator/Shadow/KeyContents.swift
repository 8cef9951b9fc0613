import Base
import Database
import Structures

/// Finds the keys whose content or expiry time differs between two moments of one entry. Versions don't count, because a
/// rollback gives a restored key a new one.
final class KeyContents {
    struct Key: Hashable {
        let database: Int
        let hash: UInt64

        init(_ entry: StoredKey, in database: Int) {
            self.database = database
            hash = Base.hash(entry.key, seed: 0)
        }
    }

    struct Snapshot {
        /// Nil for all keys.
        fileprivate let scope: (database: Int, names: [[UInt8]])?
        /// Keys and stream consumers. The recent seen times of these consumers in these keys don't count.
        fileprivate var readers: [[UInt8]] = []
        /// Nil for a key that any command may change, because it or one of its fields has expired.
        fileprivate var digests: [Key: Digest?] = [:]

        /// The same, except that these keys may change.
        func ignoring(_ keys: [Key]) -> Snapshot {
            var snapshot: Snapshot = self
            for key in keys { snapshot.digests[key] = .some(nil) }
            return snapshot
        }
    }

    private let state: StateMachine
    /// Rereading all values for each script would take most of a run.
    private var cache: [Key: (version: UInt64, digest: Digest)] = [:]

    init(_ state: StateMachine) { self.state = state }

    func ofAllKeys() -> Snapshot { take(Snapshot(scope: nil)) }

    func of(_ names: [[UInt8]], in database: Int) -> Snapshot { take(Snapshot(scope: (database, names))) }

    /// Ignores the seen time of the consumers that a request names, while it is less than a second old.
    func exceptSeenTimes(of words: [[UInt8]], in database: Int?) -> Snapshot {
        take(Snapshot(scope: database.map { ($0, words) }, readers: words))
    }

    /// Describes a key that has changed; nil if there is none.
    func difference(from before: Snapshot) -> String? {
        var (changed, found): (String?, Int) = (nil, 0)
        forEachEntry(in: before) { (key: Key, entry: StoredKey) in
            let old: Digest?? = before.digests[key]
            if old == .some(nil) { return }
            found += 1
            if old == .some(digest(of: entry, key, for: before)) { return }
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
            snapshot.digests[key] = .some(isDue ? nil : digest(of: entry, key, for: empty))
        }
        return snapshot
    }

    private func forEachEntry(in snapshot: Snapshot, _ body: (Key, StoredKey) -> Void) {
        func visit(_ entry: StoredKey, _ database: Int) { body(Key(entry, in: database), entry) }
        guard let scope = snapshot.scope else {
            for (database, keyspace) in state.internals.databases.enumerated() where keyspace.count > 0 {
                keyspace.forEachEntry { visit($0, database) }
            }
            return
        }
        for (place, name) in scope.names.enumerated() where !scope.names[..<place].contains(name) {
            if let entry = name.withView({ state.entry(of: $0, scope.database) }) { visit(entry, scope.database) }
        }
    }

    private func digest(of entry: StoredKey, _ key: Key, for snapshot: Snapshot) -> Digest {
        if entry.type == .stream, snapshot.readers.contains(entry.key.array), let stream = entry.collection as? StreamValue {
            var digest: Digest = digest(of: stream, readers: snapshot.readers)
            digest.append(UInt64(bitPattern: entry.expiryTime ?? -1))
            return digest
        }
        let mayUseCache: Bool = snapshot.scope == nil
        let version: UInt64 = max(
            entry.version, entry.type == .stream ? (entry.collection as? StreamValue)?.metadataVersion ?? 0 : 0)
        if mayUseCache || entry.memoryBytes > 16 << 10, let known = cache[key], known.version == version { return known.digest }
        let digest: Digest = state.digest(of: entry, seed: 0)
        cache[key] = (version, digest)
        return digest
    }

    private func digest(of stream: StreamValue, readers: [[UInt8]]) -> Digest {
        var digest: Digest = stream.positionDigest
        stream.forEachNode { digest.append($0, elements: Digest($0.elements, seed: 0)) }
        stream.forEachGroup { (group: StreamGroup) in
            digest.append(Digest(group.name, seed: 0))
            digest.append(positionOf: group)
            group.forEachConsumer { (name: ByteView, consumer: StreamConsumer) in
                var shown: StreamConsumer = consumer
                if readers.contains(name.array) && shown.seenTime > state.time.milliseconds - 1_000 { shown.seenTime = .max }
                digest.append(shown, name: Digest(name, seed: 0))
            }
            group.forEachPending { (id: StreamID, pending: StreamPending) in
                digest.append(id, pending, consumer: group.digest(ofConsumer: pending.consumer, seed: 0))
                return true
            }
        }
        if let producers = stream.producers { digest.append(producers.summary) }
        return digest
    }
}
