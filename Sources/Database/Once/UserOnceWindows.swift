import Base

/// The in-memory index of the system keys of kind `userOnceReply`: each user's stored KV.ONCE replies, oldest first.
struct UserOnceWindows {
    static let windowsMax: Int = 4
    /// The name of a system key is the user's tag (a digest of the name), followed by the id.
    static let tagBytes: Int = 8
    /// In the sequence number of a reply that was stored at cluster version 7 or later. Those are ordered by their expiry time, so
    /// that one from another shard keeps its age. The others precede them.
    static let timeOrderFlag: UInt64 = 1 << 63

    /// It has no copy of the id, which would double the memory of a short reply.
    private struct Place: Comparable {
        let user: UInt64
        let time: Int64
        let sequence: UInt64
        /// The key's `Keyspace.position`.
        let position: UInt64

        init(_ entry: StoredKey, in system: Keyspace) {
            user = entry.key.integer(at: 1, as: UInt64.self)
            sequence = entry.bytes.integer(at: 16, as: UInt64.self)
            time = sequence & UserOnceWindows.timeOrderFlag == 0 ? 0 : entry.expiryField
            position = Keyspace.position(system.hashOf(entry.key))
        }

        static func < (a: Place, b: Place) -> Bool {
            a.user != b.user ? a.user < b.user : a.time != b.time ? a.time < b.time : a.sequence < b.sequence
        }

        static func == (a: Place, b: Place) -> Bool { a.user == b.user && a.time == b.time && a.sequence == b.sequence }
    }

    private var places: OrderedSet<Place> = OrderedSet()
    private(set) var replies: UserTally = UserTally()
    /// The sizes of the ids and values.
    private(set) var bytes: UserTally = UserTally()
    private(set) var oldestHolders: OldestHolders = OldestHolders()
    private(set) var census: OnceCensus = OnceCensus()

    /// What the replies count in their share of the memory.
    var storedBytes: Int { bytes.total + replies.total * (1 + UserOnceWindows.tagBytes + SystemMemory.overheadBytes) }

    /// Returns false if another reply has the same place, which only a corrupt state can cause.
    @discardableResult
    mutating func add(_ entry: StoredKey, in system: Keyspace) -> Bool {
        let place: Place = Place(entry, in: system)
        let isNew: Bool = places.insert(place)
        count(entry, 1, for: place.user)
        return isNew
    }

    mutating func remove(_ entry: StoredKey, in system: Keyspace) {
        let place: Place = Place(entry, in: system)
        let wasIndexed: Bool = places.remove(place)
        check(wasIndexed, "a stored reply is indexed")
        count(entry, -1, for: place.user)
    }

    private mutating func count(_ entry: StoredKey, _ sign: Int, for user: UInt64) {
        replies.add(sign, to: user)
        bytes.add(sign * (entry.key.count - 1 - UserOnceWindows.tagBytes + entry.bytes.count), to: user)
        census.add(
            sign * (entry.key.count + entry.bytes.count + SystemMemory.overheadBytes), slot: OnceReplyStore.slot(in: entry.bytes),
            expiryTime: entry.expiryTime ?? 0)
        oldestHolders.set(places.first(skipping: { $0.user < user }).flatMap { $0.user == user ? $0.time : nil }, of: user)
    }

    /// The oldest reply of a user that has one.
    func oldest(of user: UInt64, in system: Keyspace) -> StoredKey {
        var found: StoredKey?
        if let place = places.first(skipping: { $0.user < user }) {
            system.forEachEntry(.userOnceReply, at: place.position) { if Place($0, in: system) == place { found = $0 } }
        }
        guard let found else { unreachable("an indexed reply is stored") }
        return found
    }

    /// Before cluster version 7: the user that loses its oldest reply after `writer` has added one; nil if no limit is exceeded.
    ///
    /// Each user has a window of the full size, and all together may hold `windowsMax` times as much. So a user below an equal
    /// share of the total never loses a reply to another user.
    func user(over limits: OnceLimits, after writer: UInt64) -> UInt64? {
        func user(in tally: UserTally, over limit: Int) -> UInt64? {
            tally[writer] > limit ? writer : tally.total > limit * UserOnceWindows.windowsMax ? tally.largest : nil
        }
        return user(in: bytes, over: limits.bytes) ?? user(in: replies, over: limits.replies)
    }
}

extension UserOnceWindows {
    /// The index is the one that loading the system keys would give.
    func checkInvariants(in system: Keyspace) {
        var fresh: UserOnceWindows = UserOnceWindows()
        system.forEachEntry { (entry: StoredKey) in
            if entry.key[0] != SystemKeyKind.userOnceReply.rawValue { return }
            check(entry.expiryTime != nil, "a KV.ONCE reply expires")
            check(fresh.add(entry, in: system), "each reply has a place of its own")
        }
        check(places.elementsEqual(fresh.places), "exactly the stored replies are indexed")
        check(replies == fresh.replies && bytes == fresh.bytes, "each user's replies are counted")
        check(oldestHolders == fresh.oldestHolders && census == fresh.census, "the replies' ages and slots are counted")
    }
}

/// The replies of KV.ONCE from cluster version 4 on, when ids belong to a user. Values are those of `OnceSystemTable`.
struct UserOnceSystemTable: SystemTable {
    static let kind: SystemKeyKind = .userOnceReply
    static let expiryRule: SystemTables.ExpiryRule = .all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.count > UserOnceWindows.tagBytes && OnceSystemTable().accepts(key.dropFirst(UserOnceWindows.tagBytes), value, state)
    }
}
