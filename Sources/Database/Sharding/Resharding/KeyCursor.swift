import Base

/// A place in a walk over all databases and then the system keys. It depends on the keys alone, so every replica stops at the same one.
package struct KeyCursor: Equatable, Sendable {
    static let end: KeyCursor = KeyCursor(database: Execution.databases + 1)

    package private(set) var database: Int = 0
    /// A `Keyspace.position`.
    package private(set) var position: UInt64 = 0

    /// The position up to which a database has been walked.
    func extent(in database: Int) -> UInt64 {
        database < self.database ? Keyspace.positionEnd : database == self.database ? position : 0
    }

    /// Passes keys to `body` until it returns false. It must not change the keyspaces.
    mutating func advance(in execution: Execution, _ body: (StoredKey, _ database: Int) -> Bool) {
        var wantsMore: Bool = true
        while wantsMore && self != .end {
            let current: Int = database
            // Keys with equal positions come together, and none of them may be left out.
            position = execution.keyspaces[current].scan(from: position) { entry in
                if !body(entry, current) { wantsMore = false }
                return wantsMore
            }
            if position == 0 { database += 1 }
        }
        check(database <= KeyCursor.end.database && position < Keyspace.positionEnd, "a walk stays within the keyspaces")
    }
}

extension KeyCursor {
    /// The cursor as one number, which is 0 at the start and at the end.
    package var number: UInt64 { self == .end ? 0 : UInt64(database) * Keyspace.positionEnd + position }

    package init?(number: UInt64) {
        if number / Keyspace.positionEnd >= KeyCursor.end.database { return nil }
        self.init(database: Int(number / Keyspace.positionEnd), position: number % Keyspace.positionEnd)
    }
}
