import Base

/// The in-memory index of the system keys of kind `userOnceReply`: each user's stored KV.ONCE replies, oldest first.
///
/// Each user has a window of the full size (`OnceLimits`). All windows together may hold `windowsMax` times as much. Beyond that,
/// replies are evicted from the user that holds the most. So a user below an equal share of the total never loses a reply to
/// another user.
struct UserOnceWindows {
    static let windowsMax: Int = 4
    /// The name of a system key is the user's tag (a digest of the name), followed by the id.
    static let tagBytes: Int = 8

    private struct Place: Comparable {
        let user: UInt64
        let sequence: UInt64
        let key: [UInt8]

        static func < (a: Place, b: Place) -> Bool { a.user != b.user ? a.user < b.user : a.sequence < b.sequence }
    }

    /// How much of one resource (replies or bytes) each user holds.
    private struct Tally {
        private struct Holder: Comparable {
            let amount: Int
            let user: UInt64

            static func < (a: Holder, b: Holder) -> Bool { a.amount != b.amount ? a.amount < b.amount : a.user < b.user }
        }

        private var amounts: [UInt64: Int] = [:]
        private var ranking: OrderedSet<Holder> = OrderedSet()
        private var total: Int = 0

        mutating func add(_ change: Int, to user: UInt64) {
            let before = amounts[user] ?? 0
            let after = before + change
            check(after >= 0, "only a stored reply is removed")
            ranking.remove(Holder(amount: before, user: user))
            if after > 0 { ranking.insert(Holder(amount: after, user: user)) }
            amounts[user] = after > 0 ? after : nil
            total += change
        }

        /// The user whose oldest reply must be evicted after `user` has added one; nil if no limit is exceeded.
        func userOverLimit(of limit: Int, after user: UInt64) -> UInt64? {
            if amounts[user] ?? 0 > limit { return user }
            return total > limit * UserOnceWindows.windowsMax ? ranking.last?.user : nil
        }
    }

    private var places: OrderedSet<Place> = OrderedSet()
    private var sequences: [[UInt8]: UInt64] = [:]
    private var replies: Tally = Tally()
    private var bytes: Tally = Tally()

    private static func user(of key: ByteView) -> UInt64 { key.integer(at: 0, as: UInt64.self) }

    mutating func add(_ key: ByteView, sequence: UInt64, valueBytes: Int) {
        let position = Place(user: UserOnceWindows.user(of: key), sequence: sequence, key: key.array)
        places.insert(position)
        sequences[position.key] = sequence
        replies.add(1, to: position.user)
        bytes.add(key.count - UserOnceWindows.tagBytes + valueBytes, to: position.user)
    }

    mutating func remove(_ key: ByteView, valueBytes: Int) {
        let (user, name) = (UserOnceWindows.user(of: key), key.array)
        guard let sequence = sequences.removeValue(forKey: name) else { unreachable("a stored reply is indexed") }
        places.remove(Place(user: user, sequence: sequence, key: name))
        replies.add(-1, to: user)
        bytes.add(-(key.count - UserOnceWindows.tagBytes + valueBytes), to: user)
    }

    /// The next reply to remove after the reply `key` was added; nil if no limit is exceeded.
    func excess(over limits: OnceLimits, after key: ByteView) -> [UInt8]? {
        let writer = UserOnceWindows.user(of: key)
        let user =
            bytes.userOverLimit(of: limits.bytes, after: writer) ?? replies.userOverLimit(of: limits.replies, after: writer)
        return user.flatMap { user in places.first(skipping: { $0.user < user })?.key }
    }
}

/// The replies of KV.ONCE from cluster version 4 on, when ids belong to a user. Values are those of `OnceSystemTable`.
struct UserOnceSystemTable: SystemTable {
    static let kind: SystemKeyKind = .userOnceReply
    static let expiryRule: SystemTables.ExpiryRule = .all

    private var sequences: Set<UInt64> = []

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count > UserOnceWindows.tagBytes && OnceSystemTable().accepts(key.dropFirst(UserOnceWindows.tagBytes), value, state)
            && sequences.insert(value.integer(at: 16, as: UInt64.self)).inserted
    }

    static func index(_ execution: Execution) {
        execution.indexes.onceReplies.load(execution)
    }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {
        execution.indexes.onceReplies.expired(key, valueBytes: bytes)
    }
}
