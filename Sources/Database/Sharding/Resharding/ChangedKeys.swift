import Base

/// In the source of a move: the keys that have changed since they were sent. Each has a system key of kind `changedKey`, under its
/// `KeyName`.
final class ChangedKeys {
    private var names: OrderedSet<KeyName> = OrderedSet()
    /// A key changes in the middle of a command, which can't write a system key then.
    private var unsaved: [KeyName] = []
    /// What the names take in memory, roughly.
    private(set) var byteCount: Int = 0

    var count: Int { names.count }
    var isEmpty: Bool { names.isEmpty }
    /// Whether there are names, and all belong to replies of KV.ONCE. Those are ordered last.
    var hasOnlyReplies: Bool { names.first?.database == Execution.databases }

    func insert(_ key: ByteView, in database: Int) {
        let name: KeyName = KeyName(key, in: database)
        if index(name) { unsaved.append(name) }
    }

    /// Removes and returns the first name after `previous`; nil if there is none.
    func take(after previous: [UInt8], _ execution: Execution) -> [UInt8]? {
        guard let name = names.first(skipping: { $0 <= KeyName(bytes: previous) }) else { return nil }
        names.remove(name)
        byteCount -= ChangedKeys.cost(of: name)
        check(byteCount >= 0 && names.isEmpty == (byteCount == 0), "each changed key is counted once")
        name.bytes.withView { _ = execution.removeSystemKey(.changedKey, $0) }
        return name.bytes
    }

    /// Call at the end of every entry.
    func save(_ execution: Execution) {
        if unsaved.isEmpty { return }
        for name in exchange(&unsaved, with: []) where names.contains(name) {
            name.bytes.withView { execution.setSystemKey(.changedKey, $0, .empty) }
        }
    }

    func load(_ execution: Execution) {
        execution.forEachSystemKey(.changedKey) { key, _, _ in _ = index(KeyName(bytes: key.array)) }
    }

    private func index(_ name: KeyName) -> Bool {
        if !names.insert(name) { return false }
        byteCount += ChangedKeys.cost(of: name)
        return true
    }

    private static func cost(of name: KeyName) -> Int { 2 * name.bytes.count + 128 }

    /// - Parameter leaving: nil once the move is decided.
    func checkInvariants(leaving: KeySelection?, _ execution: Execution) {
        check(unsaved.isEmpty, "an entry saves the names of its changed keys")
        var (stored, bytes): (Int, Int) = (0, 0)
        execution.forEachSystemKey(.changedKey) { key, _, _ in
            let name: KeyName = KeyName(bytes: key.array)
            check(names.contains(name), "a stored changed key is indexed")
            check(name.database == Execution.databases || leaving?.contains(key.dropFirst(1)) != false, "a changed key leaves")
            stored += 1
            bytes += ChangedKeys.cost(of: name)
        }
        check(stored == count && bytes == byteCount, "the changed keys are stored and counted")
    }
}

struct ChangedKeySystemTable: SystemTable {
    static let kind: SystemKeyKind = .changedKey

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        state.shard != nil && !key.isEmpty && key[0] <= Execution.databases && value.isEmpty
    }

    static func index(_ execution: Execution) { execution.shard?.moves.changed.load(execution) }
}
