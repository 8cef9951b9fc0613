import Base
import Structures

/// What a tool learns about a serialized state that may not fit into its RAM. `StateLoader` fills it in while it verifies the state.
///
/// With a survey, the loader's result has the system keys that relate a shard to the others, and no other keys. No entry may be
/// applied to it.
package final class StateSurvey {
    private static let keptKinds: [SystemKeyKind] = [.shard, .placement, .outbox, .share, .transaction, .slotMove]

    private var counts: [Int] = Array(repeating: 0, count: Execution.databases)
    private var sums: [Digest] = Array(repeating: Digest(), count: Execution.databases)

    package init() {}

    /// Equals `StateMachine.storedKeyCount` of the whole state.
    package var keyCount: Int { counts.reduce(0, +) }

    /// Equals `StateMachine.contentDigest()` of the whole state.
    package var contentDigest: Digest {
        var digest: Digest = Digest()
        for (var sum, count) in zip(sums, counts) {
            sum.append(UInt64(count))
            digest.append(sum)
        }
        return digest
    }

    func keeps(_ key: ByteView, in database: Int) -> Bool {
        database == Execution.databases && !key.isEmpty && Self.keptKinds.contains { $0.rawValue == key[0] }
    }

    func add(_ key: ByteView, _ head: StateLoader.Head, value: Digest, in database: Int, seed: UInt64) {
        if database == Execution.databases { return }
        var digest: Digest = Digest(key, seed: seed)
        digest.append(UInt64(head.type.rawValue))
        digest.append(UInt64(bitPattern: head.expiryTime ?? -1))
        digest.append(value)
        sums[database].add(digest)
        counts[database] += 1
    }
}
