import Base
import Consensus
import Database
import Node
import ReferenceModel

/// All past states of the model's users. A lagging node checks local commands against an old one.
struct UserHistory {
    /// A user whose id in the log is not known yet.
    private struct Unseen {
        var name: [UInt8]
        var id: UInt64
        /// The entries after which it exists.
        var lifetime: Range<UInt64>
    }

    /// Each state with the index of the entry that produced it.
    private var states: [(index: UInt64, users: ReferenceModel.Users)] = [(0, ReferenceModel.Users())]
    private var unseen: [Unseen] = []
    /// The model's user ids by the ids in the log. The latter are opaque, so they are read from a node that has the user.
    private var ids: [UInt64: UInt64] = [0: 0]

    /// Call after each entry.
    mutating func record(_ model: Model) {
        let (before, after) = (states[states.count - 1].users, model.users)
        if after.changeCount == before.changeCount { return }
        states.append((model.index, after))
        for place in unseen.indices where after[id: unseen[place].id] == nil {
            unseen[place].lifetime = unseen[place].lifetime.clamped(to: 0..<model.index)
        }
        for user in after.all where before[id: user.id] == nil {
            unseen.append(Unseen(name: Array(user.name.utf8), id: user.id, lifetime: model.index..<UInt64.max))
        }
    }

    /// Call after each turn of a node, once the model has applied what is committed.
    mutating func learnIDs(from node: Node) {
        if unseen.isEmpty || node.machine.isSuspended { return }
        let applied: UInt64 = node.machine.appliedIndex.rawValue
        for user in unseen where user.lifetime.contains(applied) {
            guard let logged = node.machine.users[name: user.name]?.id, ids[logged] == nil else { continue }
            ids[logged] = user.id
            unseen.removeAll { $0.id == user.id }
        }
    }

    func id(forLogged id: UInt64) -> UInt64? { ids[id] }

    func isKnownInLog(_ id: UInt64) -> Bool { ids.values.contains(id) }

    /// Replaces the user ids in an entry by the model's. No node has ended a turn with an unknown user, so that one was deleted.
    func translate(_ entry: inout LogEntry) {
        for place in entry.items.indices {
            guard case .operation(var operation, let logged) = entry.items[place].content, logged != 0 else { continue }
            operation.userID = ids[logged] ?? .max
            entry.items[place].content = .operation(operation, userID: operation.userID)
        }
    }

    /// The state after the entry at `index`, and all later ones.
    func states(from index: UInt64) -> [ReferenceModel.Users] {
        states[(states.lastIndex { $0.index <= index } ?? 0)...].map(\.users)
    }

    /// The state after the entry at `index`, and the entry that produced it.
    func state(at index: UInt64) -> (index: UInt64, users: ReferenceModel.Users) {
        states.last { $0.index <= index } ?? states[0]
    }
}
