import Base
import Database

/// Checks that an eviction takes only keys that the policy allows, and that were not written since the leader chose them.
final class EvictionAudit {
    private struct Key {
        let database: Int
        let name: [UInt8]
    }

    private let state: StateMachine
    /// The keys that must outlast the current item.
    private var spared: [Key] = []

    init(_ state: StateMachine) { self.state = state }

    func willExecute() {
        spared = []
        guard state.current.kind == .internalCommand, state.arguments.count == 3,
            state.arguments[0].array == [InternalCommand.evict.rawValue]
        else { return }
        // Each key is named by its database, its hash and its version.
        let list: ByteView = state.arguments[2]
        let versions: Set<UInt64> = Set(stride(from: 9, to: list.count, by: 17).map { list.integer(at: $0, as: UInt64.self) })
        let memory: MemoryParameters = state.internals.memory
        let policy: CachePolicy? = memory.limit == 0 ? nil : CachePolicy.all.first { $0.name == "\(memory.policy.name)" }
        for (database, keyspace) in state.internals.databases.enumerated() where keyspace.count > 0 {
            keyspace.forEachEntry { (entry: StoredKey) in
                let isCandidate: Bool =
                    policy?.candidates == .allKeys || policy?.candidates == .keysWithTTL && entry.expiryTime != nil
                // Expired keys go first.
                if isCandidate && versions.contains(entry.version) || !state.internals.isAlive(entry) { return }
                spared.append(Key(database: database, name: entry.key.array))
            }
        }
    }

    func didExecute() throws(Violation) {
        for key in spared where key.name.withView({ state.entry(of: $0, key.database) }) == nil {
            let policy: StaticString = state.internals.memory.policy.name
            throw Violation(.memory, "\(policy) evicts \(abbreviated(key.name)) of database \(key.database), which it must spare")
        }
    }
}
