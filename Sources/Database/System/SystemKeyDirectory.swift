import Base

/// Finds the system keys of a kind without a walk over the records of KV.ONCE, of which there may be millions.
///
/// It is not replicated. It starts only when those records become many, so that other clusters don't pay for it.
final class SystemKeyDirectory {
    private static let onceBytesMin: Int = 1 << 20

    private(set) var isActive: Bool = false
    /// For each key that is not numerous: its kind in the top bits, and its `Keyspace.position`.
    private var places: OrderedSet<UInt64> = OrderedSet()

    private static func place(of name: ByteView, in system: Keyspace) -> UInt64 {
        UInt64(name[0]) * Keyspace.positionEnd + Keyspace.position(system.hashOf(name))
    }

    /// Call with the whole name, after a key was created.
    @inline(__always)
    func added(_ kind: SystemKeyKind, _ name: ByteView, _ execution: Execution) {
        if kind.isNumerous {
            if !isActive { startIfNeeded(after: kind, execution) }
        } else if isActive {
            places.insert(SystemKeyDirectory.place(of: name, in: execution.system))
        }
    }

    /// Call with the whole name, after a key was removed.
    func removed(_ kind: SystemKeyKind, _ name: ByteView, _ execution: Execution) {
        if !isActive || kind.isNumerous { return }
        let place: UInt64 = SystemKeyDirectory.place(of: name, in: execution.system)
        var isShared: Bool = false
        execution.system.forEachEntry(kind, at: place % Keyspace.positionEnd) { _ in isShared = true }
        if !isShared { places.remove(place) }
    }

    private func startIfNeeded(after kind: SystemKeyKind, _ execution: Execution) {
        guard kind == .onceIDPage || execution.storedBytes(of: .onceReplies) > SystemKeyDirectory.onceBytesMin else { return }
        isActive = true
        execution.system.forEachEntry { entry in
            if let kind = SystemKeyKind(rawValue: entry.key[0]) { added(kind, entry.key, execution) }
        }
    }

    func forEach(_ kind: SystemKeyKind, in system: Keyspace, _ body: (StoredKey) -> Void) {
        if !isActive || kind.isNumerous { return system.forEachEntry { if $0.key[0] == kind.rawValue { body($0) } } }
        let first: UInt64 = UInt64(kind.rawValue) * Keyspace.positionEnd
        for place in places.elements(skipping: { $0 < first }) {
            if place - first >= Keyspace.positionEnd { return }
            system.forEachEntry(kind, at: place - first, body)
        }
    }
}

extension SystemKeyKind {
    /// Whether only the nodes' size limits the number of these keys. Nothing may walk them all within one turn.
    var isNumerous: Bool { self == .userOnceReply || self == .onceIDPage }
}

extension Keyspace {
    /// Calls `body` with the system keys of a kind that have this `Keyspace.position`. There is rarely more than one.
    func forEachEntry(_ kind: SystemKeyKind, at position: UInt64, _ body: (StoredKey) -> Void) {
        _ = scan(from: position, subtablesMax: 1) { entry in
            if entry.key[0] == kind.rawValue && Keyspace.position(hashOf(entry.key)) == position { body(entry) }
            return false
        }
    }
}
