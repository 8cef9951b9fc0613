import Base
import RESP

/// Handles the system keys of one kind: validates and indexes them, and cleans them up.
///
/// They are written with `Execution.setSystemKey`. Their keyspace provides serialization, digests, expiry and memory accounting. To
/// add a table, add a `SystemKeyKind`, a type that conforms to this protocol, and a line in `SystemTables.all`.
protocol SystemTable: SendableMetatype {
    static var kind: SystemKeyKind { get }
    /// Which of its keys have an expiry time.
    static var expiryRule: SystemTables.ExpiryRule { get }

    // MARK: loading

    /// Creates a validator for one loaded state. Even crafted input with a correct digest must give either an error or a working
    /// state machine.
    init()
    /// Whether a key is well-formed, so that `index` and the commands can rely on it.
    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool
    /// Whether the accepted keys are consistent with each other.
    var fits: Bool { get }
    /// Rebuilds the in-memory index.
    static func index(_ execution: Execution)

    // MARK: cleanup

    /// Called after a key has expired and been removed.
    ///
    /// - Parameter bytes: the size of its value.
    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution)
    /// Removes the state of a connection that was closed or reset.
    ///
    /// - Parameter sequence: if it was closed, the sequence number up to which it received all pub/sub messages.
    static func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution)
    /// Removes the state of all connections of a node's incarnations before `incarnation`.
    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution)
    /// Whether the table holds anything for clients of those incarnations.
    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool
}

extension SystemTable {
    static var expiryRule: SystemTables.ExpiryRule { .none }
    var fits: Bool { true }
    static func index(_ execution: Execution) {}
    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {}
    static func clientDisconnected(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {}
    static func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {}
    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool { false }
}

enum SystemTables {
    /// All tables. Cleanup runs in this order and changes replicated state, so changing the order needs a new `ClusterVersion`.
    static let all: [any SystemTable.Type] = [
        SubscriptionSystemTable.self,
        HistorySystemTable.self,
        SubscriberNameSystemTable.self,
        DepartureSystemTable.self,
        DeliveryProgressSystemTable.self,
        SubscriberCountSystemTable.self,
        VolatileChannelSystemTable.self,
        AbsentNodeSystemTable.self,
        WaiterSystemTable.self,
        ClaimTimerSystemTable.self,
        PendingDeliverySystemTable.self,
        WatchSystemTable.self,
        OnceSystemTable.self,
        UserOnceSystemTable.self,
        CompactIDSystemTable.self,
        OnceLossSystemTable.self,
        OnceLoanSystemTable.self,
        ScriptSystemTable.self,
        SentinelNameSystemTable.self,
        UserSystemTable.self,
        UserResetSystemTable.self,
        ImportSystemTable.self,
        BackupSystemTable.self,
        ShardSystemTable.self,
        PlacementSystemTable.self,
        StrayKeySystemTable.self,
        OutboxSystemTable.self,
        ParkedCommandSystemTable.self,
        ShareSystemTable.self,
        TransactionSystemTable.self,
        SkippedKeySystemTable.self,
        MessagePartSystemTable.self,
        OutgoingValueSystemTable.self,
        StagedValueSystemTable.self,
        SlotMoveSystemTable.self,
        ChangedKeySystemTable.self,
        BouncedClientSystemTable.self,
        LargeKeySystemTable.self,
        ArrivingKeySystemTable.self,
        ReplyAllowanceSystemTable.self,
        UnconfirmedReplySystemTable.self,
        RepairSystemTable.self,
        SearchSystemTable.self,
        ChangeRuleSystemTable.self,
        ChangeQueueSystemTable.self,
        HeldChangesSystemTable.self,
        LowDiskSystemTable.self,
        RehearsalSystemTable.self,
        HistoryIDSystemTable.self,
        ResumeNameSystemTable.self,
        ClientOrderSystemTable.self,
    ]

    /// The table of a kind.
    static func of(_ kind: SystemKeyKind) -> any SystemTable.Type {
        guard let table = all.first(where: { $0.kind == kind }) else {
            unreachable("every kind of system key has a table")
        }
        return table
    }

    enum ExpiryRule {
        case none, some, all

        func allows(_ expiryTime: Int64?) -> Bool {
            switch self {
            case .none: expiryTime == nil
            case .some: true
            case .all: expiryTime != nil
            }
        }
    }

    /// The context for validating the system keys of a loaded state.
    struct LoadedState {
        /// The state's change counter, which no sequence number may exceed.
        let changes: UInt64
        let table: CommandTable
        var shard: ShardRecord?
        var rules: PlacementRules = PlacementRules()
        /// Scratch space for the arguments of stored commands.
        let arguments = Arguments()

        /// Decodes a sequence number written by `Execution.sequenceKey`; nil if it is invalid.
        func sequence(_ key: ByteView) -> UInt64? {
            if key.count != 8 { return nil }
            let number = key.integer(at: 0, as: UInt64.self).bigEndian
            return number <= changes ? number : nil
        }

        /// Whether a number can be a log time in microseconds.
        func isTime(_ time: Int64) -> Bool { UInt64(bitPattern: time) < StateLoader.counterLimit }

        /// Whether a key written by `Execution.sequenceKey` holds a node id.
        func isNode(_ key: ByteView) -> Bool {
            key.count == 8 && UInt32(exactly: key.integer(at: 0, as: UInt64.self).bigEndian) != nil
        }
    }
}

extension Execution {
    /// Removes an expired system key and notifies its table.
    func systemKeyExpired(_ entry: StoredKey) {
        let (key, bytes) = (entry.key.array, entry.bytes.count)
        guard let kind = SystemKeyKind(rawValue: key[0]) else { unreachable("a system key has a known kind") }
        changeTracker.countChange()
        indexes.sizes.removed(kind, entry)
        if kind.isNumerous { indexes.onceReplies.willExpire(entry, self) }
        let removed = system.remove(entry.key)
        check(removed, "only an existing system key expires")
        key.withView { indexes.directory.removed(kind, $0, self) }
        key.withView { SystemTables.of(kind).expired($0.dropFirst(1), bytes: bytes, self) }
    }
}

extension StateMachine {
    /// Rebuilds the indexes of the system keys after a state was loaded.
    func indexSystemKeys() {
        check(open == nil, "indexes are rebuilt between entries")
        for table in SystemTables.all { table.index(execution) }
        startFeeds()
    }

    /// Removes a connection's blocked command, watches and subscriptions.
    ///
    /// - Parameter sequence: if it was closed, the sequence number up to which it received all pub/sub messages.
    func clientDisconnected(_ client: ClientReference, after sequence: UInt64? = nil) {
        for table in SystemTables.all { table.clientDisconnected(client, after: sequence, execution) }
    }

    /// Removes the state of all connections of a node's earlier incarnations.
    func incarnationsEnded(of owner: NodeID, before incarnation: Incarnation) {
        execution.shard?.transactions.forgetClients(of: owner, before: incarnation, execution)
        for client in BouncedClientSystemTable.clients(of: owner, before: incarnation, execution) {
            execution.indexes.bounces.resume(client, execution)
        }
        clientsClosing(of: owner, before: incarnation)
    }

    /// The same for a node that is shutting down, and still takes the replies to its commands.
    func clientsClosing(of owner: NodeID, before incarnation: Incarnation) {
        for table in SystemTables.all { table.incarnationsEnded(of: owner, before: incarnation, execution) }
        execution.deliveries.note(owner, hasTrackingClients: false)
    }

    /// Whether the state holds anything for clients of a node's incarnations before `incarnation`.
    package func hasClients(of owner: NodeID, before incarnation: Incarnation) -> Bool {
        SystemTables.all.contains { $0.hasClients(of: owner, before: incarnation, execution) }
    }
}
