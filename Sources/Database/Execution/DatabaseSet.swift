/// The keyspaces of a state machine, and the one that is selected.
@usableFromInline struct DatabaseSet {
    /// All databases by number, followed by the keyspace of the system keys.
    private(set) var keyspaces: [Keyspace]
    @usableFromInline private(set) var selectedNumber: Int = 0
    /// Always `keyspaces[selectedNumber]`.
    private(set) var selected: Unmanaged<Keyspace>

    init(_ services: KeyspaceServices, seed: UInt64) {
        let keyspaces: [Keyspace] = (0...Execution.databases).map { services.makeKeyspace(identity: $0, seed: seed) }
        self.keyspaces = keyspaces
        selected = Unmanaged.passUnretained(keyspaces[0])
    }

    mutating func select(_ number: Int) {
        selectedNumber = number
        selected = Unmanaged.passUnretained(keyspaces[number])
    }

    /// Swaps two keyspaces (SWAPDB). The selected number is unchanged, so it may refer to the other keyspace afterwards.
    mutating func swap(_ first: Int, _ second: Int) {
        // The indexes belong to the number 0.
        let feed: SearchFeed? = exchange(&keyspaces[0].searchFeed, with: nil)
        keyspaces.swapAt(first, second)
        keyspaces[0].searchFeed = feed
        if first == 0 || second == 0 { feed?.engine.willChangeAllKeys() }
        for number in [first, second] { keyspaces[number].removals.noteRemovalOfAllKeys() }
        select(selectedNumber)
    }
}

extension Execution {
    /// All databases by number, followed by the keyspace of the system keys.
    @inline(__always) package var keyspaces: [Keyspace] { databaseSet.keyspaces }
    /// The numbered databases, without the system keyspace.
    package var databases: ArraySlice<Keyspace> { keyspaces.prefix(Execution.databases) }
    /// The keyspace of the system keys.
    var system: Keyspace { databaseSet.keyspaces[Execution.databases] }
    /// The number of the selected database.
    @inlinable @inline(__always) package var database: Int { databaseSet.selectedNumber }
    /// The selected database.
    @inline(__always) package var keyspace: Keyspace { databaseSet.selected._withUnsafeGuaranteedRef { $0 } }

    @inline(__always)
    package func select(_ number: Int) { if number != database { databaseSet.select(number) } }

    /// The database with this number, or nil.
    package func keyspace(at number: Int64) -> Keyspace? {
        number >= 0 && number < Int64(Execution.databases) ? keyspaces[Int(number)] : nil
    }
}
