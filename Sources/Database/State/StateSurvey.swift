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

    private let keepsSystemKeys: Bool

    /// - Parameter keepsSystemKeys: false for a node, which has them in its own state.
    package init(keepsSystemKeys: Bool = true) { self.keepsSystemKeys = keepsSystemKeys }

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

    @inline(__always)
    func keeps(_ key: ByteView, in database: Int) -> Bool {
        database == Execution.databases && keepsSystemKeys && !key.isEmpty && Self.keptKinds.contains { $0.rawValue == key[0] }
    }

    /// - Parameter name: the digest of the key, its type and its expiry time.
    func add(name: Digest, value: Digest, in database: Int) {
        if database == Execution.databases { return }
        var digest: Digest = name
        digest.append(value)
        sums[database].add(digest)
        counts[database] += 1
    }
}
