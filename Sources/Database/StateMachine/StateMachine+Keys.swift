import Base
import Structures

// Access to individual keys, for tools that compare states.
extension StateMachine {
    /// Calls `body` for every key of a database in hash order, including expired keys that are not yet removed. A `StoredKey` is
    /// valid until the state changes.
    package func forEachEntry(_ database: Int, _ body: (StoredKey) -> Void) {
        check(open == nil, "no read runs while an entry is being applied")
        execution.keyspaces[database].forEachEntry(body)
    }

    /// Looks up a key; nil if it does not exist.
    package func entry(of key: ByteView, _ database: Int) -> StoredKey? { execution.keyspaces[database].find(key) }

    /// The memory that a key takes in all databases. It differs between replicas.
    package func memoryBytes(ofKey key: ByteView) -> Int {
        execution.databases.indices.reduce(0) { $0 + (entry(of: key, $1)?.memoryBytes ?? 0) }
    }

    /// The digest of a key's type, value and expiry time. The caller chooses the seed, so keys of clusters with different seeds
    /// can be compared.
    package func digest(of entry: StoredKey, seed: UInt64) -> Digest {
        var digest = Digest()
        digest.append(UInt64(entry.type.rawValue))
        digest.append(UInt64(bitPattern: entry.expiryTime ?? -1))
        if !entry.isString {
            digest.append(entry.collection.digest(seed: seed))
        } else if let integer = entry.integer {
            digest.append(withDecimal(integer) { Digest($0, seed: seed) })
        } else {
            digest.append(Digest(entry.bytes, seed: seed))
        }
        return digest
    }
}
