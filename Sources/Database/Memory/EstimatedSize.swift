import Base
import Structures

// Sizes for the `MemoryBudget`. They depend on content alone, unlike `memoryBytes`, and so are the same on every replica.

extension PackedElement {
    /// The estimated size of the element in a list, set or hash.
    @inline(__always) package var estimatedBytes: Int { (isInteger ? 8 : bytes.count) + 8 }
    /// A sorted set keeps each member twice, with its score.
    @inline(__always) package var estimatedBytesInSortedSet: Int { 2 * (estimatedBytes + 8) }
}

extension SetContent {
    /// The estimated size of a copy. Visits all members.
    package var estimatedBytes: Int {
        var bytes: Int = 0
        forEach { member in
            bytes += member.estimatedBytes
            return true
        }
        return bytes
    }
}

extension CollectionValue {
    /// Includes expired hash fields. `count` leaves out those that had expired at this replica's last lookup of the key.
    var storedElementCount: Int { (self as? HashValue)?.storedCount ?? count }

    /// The estimated size of a copy. Visits all elements.
    package var estimatedBytes: Int { coding.contentBytes }
}

extension Execution {
    /// The number of elements of a collection that the running command has not looked up.
    package func storedElementCount(of entry: StoredKey) -> Int {
        entry.hasFieldExpiries && clusterVersion >= .historyIndependence
            ? entry.collection.storedElementCount : entry.elementCount
    }
}

extension StoredKey {
    /// The estimated size of a copy of the value.
    package var estimatedBytes: Int { isString ? stringCount : collection.estimatedBytes }

    /// The bytes credited to the budget when the key is overwritten or deleted. For a string, this is what SET or INCR was
    /// charged. For a collection it is 0, because sizing it needs a full scan; the leader's next measurement accounts for it.
    @inline(__always)
    var creditBytes: Int {
        if !isString { return 0 }
        return keyCount &+ MemoryBudget.overheadBytes
            &+ (flags.contains(.integer) ? 0 : lengthField &+ MemoryBudget.overheadBytes)
    }
}
