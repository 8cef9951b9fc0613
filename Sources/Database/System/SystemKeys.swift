import Base

/// The kinds of system keys. Raw values are part of the state file format.
package enum SystemKeyKind: UInt8, CaseIterable {
    /// A blocked command.
    case waiter = 1
    /// A pending delivery: a popped element that its client has not confirmed.
    case pendingDelivery = 2
    /// A key that a client watches.
    case watch = 3
    /// A client's subscription to a channel or pattern.
    case subscription = 4
    /// A message in a channel's history.
    case history = 5
    /// A KV.ONCE reply stored before cluster version 4.
    case onceReply = 6
    /// A script, or a library of functions.
    case script = 7
    /// An unreachable node, whose blocked clients are skipped.
    case absentNode = 8
    /// The name of a subscriber.
    case subscriberName = 9
    /// The position of a disconnected named subscriber in a channel or pattern.
    case departure = 10
    /// How far a node's named subscribers have received all messages, and whether a peer has lost contact with the node.
    case deliveryProgress = 11
    /// The patterns of volatile channels, whose messages bypass the log.
    case volatileChannels = 12
    /// The master names under which Sentinel clients find the cluster.
    case sentinelNames = 13
    /// A user with its rules.
    case user = 14
    /// A node's request to reset the users, or the fact that it was used. Since cluster version 6.
    case userReset = 56
    /// A KV.ONCE reply, keyed by user and id. Since cluster version 4.
    case userOnceReply = 17
    /// KV.ONCE ids without their replies (`CompactIDStore`). Since cluster version 7, like the next case.
    case onceIDPage = 18
    /// The age of the newest KV.ONCE id or reply that was given up early (`OnceRetention`).
    case onceLoss = 19
    /// The memory that KV.ONCE ids from other shards may take beyond the share (`OnceLoan`). Since cluster version 8.
    case onceLoan = 57
    /// What the backup schedule has reported. Since cluster version 6.
    case backup = 55
    /// The state of a live import. Since cluster version 5.
    case importState = 20
    /// A shard's description of itself, or of another shard. Since cluster version 5, like the following cases.
    case shard = 21
    /// A message for another shard.
    case outbox = 22
    /// A command that waits for a lock.
    case parkedCommand = 23
    /// This shard's share of a transaction across shards, with its locks.
    case share = 24
    /// A transaction that this shard coordinates.
    case transaction = 25
    /// A key whose blocked clients were skipped because of a lock.
    case skippedKey = 26
    /// The shard's current or last move of slots.
    case slotMove = 27
    /// A key that a move must send again.
    case changedKey = 28
    /// A connection whose commands are sent back to its node.
    case bouncedClient = 29
    /// How many clients of a node subscribe to a channel or pattern in shard 0. Since cluster version 7.
    case subscriberCount = 31
    /// A key that a move sends in fragments. Since cluster version 6, like the next case.
    case largeKey = 34
    /// What the target of a move keeps about such a key until the seal.
    case arrivingKey = 35
    /// The beginning of a transaction's large message. Since cluster version 6.
    case messagePart = 36
    /// A value that a transaction sends in fragments. Since cluster version 7, like the next case.
    case outgoingValue = 40
    /// A value of any type that a transaction holds outside the databases (`StagedValues`). `forEachSystemKey` can't read it.
    case stagedValue = 41
    /// The stored data that one entry may return to the clients of a node. Since cluster version 6.
    case replyAllowance = 42
    /// The placement rules, and their current or last change. Since cluster version 6.
    case placement = 43
    /// The large replies that a node has not confirmed yet. Since cluster version 7.
    case unconfirmedReplies = 44
    /// The pinned prefixes under which a shard has keys with other tags (`StrayKeys`). Since cluster version 7.
    case strayKeys = 45
    /// When a blocked XREADGROUP can next claim an entry of a stream. Since cluster version 7.
    case claimTimer = 46
    /// Why a shard serves no clients (`RepairState`).
    case shardRepair = 48
    /// A rule of KV.CHANGES. Since cluster version 8, like the next case.
    case changeRule = 61
    /// Entries that wait for their change stream (`ChangeQueue`).
    case changeQueue = 62
    /// The definition of a search index, or an alias (`SearchCatalog`). Since cluster version 8.
    case searchIndex = 70
    /// Another shard's entries that wait for a lock on their stream (`HeldChanges`). Since cluster version 9, like the next cases.
    case heldChanges = 63
    /// Present while the shard is low on disk space (`InternalCommand.diskLevel`).
    case lowDisk = 64
    /// What a share will do at its commit (`Rehearsal`).
    case rehearsal = 65
    /// The patterns of `ResumeNames`.
    case resumeNames = 66
    /// The `HistoryID`.
    case historyID = 67
    /// The latest CLIENT KILL, PAUSE and UNPAUSE commands, and the pause (`ClientOrder`).
    case clientOrder = 68
}

/// System keys: replicated state other than user data, such as blocked commands and subscriptions.
///
/// They live in an extra keyspace, after the numbered databases, that no command can reach. So they are part of every serialized
/// state, and have digests and expiry times like other keys. In-memory indexes give fast lookups and are rebuilt when a state is
/// loaded. Each kind of system key has a `SystemTable`.
extension Execution {
    /// Sets or overwrites a system key.
    ///
    /// - Parameter expiryTime: its expiry time, in milliseconds since 1970 (`systemKeyExpired`).
    package func setSystemKey(_ kind: SystemKeyKind, _ key: ByteView, _ value: ByteView, expiryTime: Int64? = nil) {
        let stamp = stamp()
        let name: ByteView = systemKeys.key(kind, key)
        let replaced: Int = system.setString(
            name, value, form: .plain, expiryTime: expiryTime.map { .at($0) } ?? .none, stamp: stamp)
        indexes.sizes.added(kind, bytes: 1 + key.count + value.count, replaced: replaced)
        if replaced == 0 { indexes.directory.added(kind, name, self) }
    }

    /// The value of a system key, valid until the next change; nil if it does not exist.
    package func systemValue(_ kind: SystemKeyKind, _ key: ByteView) -> ByteView? { systemEntry(kind, key)?.bytes }

    /// A system key with its expiry time, even if that has passed.
    func systemEntry(_ kind: SystemKeyKind, _ key: ByteView) -> StoredKey? { system.find(systemKeys.key(kind, key)) }

    /// Removes a system key; false if it does not exist.
    @discardableResult
    package func removeSystemKey(_ kind: SystemKeyKind, _ key: ByteView) -> Bool {
        let key = systemKeys.key(kind, key)
        guard let entry = system.find(key) else { return false }
        indexes.sizes.removed(kind, entry)
        _ = stamp()
        defer { indexes.directory.removed(kind, key, self) }
        return system.remove(key)
    }

    /// Calls `body` with the key, value and expiry time of every system key of a kind, in no particular order.
    package func forEachSystemKey(_ kind: SystemKeyKind, _ body: (ByteView, ByteView, Int64?) -> Void) {
        if system.count == 0 { return }
        indexes.directory.forEach(kind, in: system) { body($0.key.dropFirst(1), $0.bytes, $0.expiryTime) }
    }

    /// Encodes a number as the name of a system key.
    func sequenceKey(_ number: UInt64) -> ByteView { systemKeys.number(number) }
}
