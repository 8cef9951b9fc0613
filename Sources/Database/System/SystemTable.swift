import Base
import RESP

/// A table of the replicated state besides the data of users: the system records of one kind.
///
/// They are written with `Execution.setRecord`. That every record of the state has them, that they have digests, deadlines and a share of the memory, comes with
/// the keyspace that they lie in. The rest is here: a new table is a `SystemRecordKind`, a type with these functions, and a line in `SystemTables.all`.
protocol SystemTable: SendableMetatype {
    static var kind: SystemRecordKind { get }
    /// Which of its records have a deadline.
    static var deadlines: SystemTables.Deadlines { get }

    // MARK: a state that was loaded

    /// Begins to look at the records of a state. Whoever wrote its bytes, and reckoned their digest right, gets an error or a machine that works.
    init()
    /// Whether a record is whole: what `index` and the commands can rely on.
    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool
    /// Whether the records that were accepted fit each other.
    var fits: Bool { get }
    /// Makes anew what is kept beside the records to find them fast.
    static func index(_ execution: Execution)

    // MARK: forgetting

    /// A record's deadline has come, and it is gone.
    ///
    /// - Parameter bytes: of its value.
    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution)
    /// A connection is closed, or wants to be forgotten: nothing is kept for it any more.
    ///
    /// - Parameter sequence: of one that is closed: up to where it has been given all messages.
    static func clientGone(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution)
    /// A node's runs before one are over, and with them all their connections.
    static func runsOver(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution)
    /// Whether anything is kept for clients of such runs.
    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool
}

extension SystemTable {
    static var deadlines: SystemTables.Deadlines { .none }
    var fits: Bool { true }
    static func index(_ execution: Execution) {}
    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {}
    static func clientGone(_ client: ClientReference, after sequence: UInt64?, _ execution: Execution) {}
    static func runsOver(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) {}
    static func hasClients(of owner: NodeID, before incarnation: Incarnation, _ execution: Execution) -> Bool { false }
}

enum SystemTables {
    /// All tables. What is forgotten changes the state, so it is the same order on all nodes: an order that changes needs another `ClusterVersion`.
    static let all: [any SystemTable.Type] = [
        SubscriptionRecords.self,
        HistoryRecords.self,
        ListenerNameRecords.self,
        DepartureRecords.self,
        ListeningRunRecords.self,
        VolatileChannelRecords.self,
        AbsentNodeRecords.self,
        WaiterRecords.self,
        HandoverRecords.self,
        WatchRecords.self,
        OnceRecords.self,
        UserOnceRecords.self,
        ScriptRecords.self,
        SentinelNameRecords.self,
        UserRecords.self,
    ]

    /// The table of a kind.
    static func of(_ kind: SystemRecordKind) -> any SystemTable.Type {
        guard let table = all.first(where: { $0.kind == kind }) else {
            unreachable("every kind of system record has a table")
        }
        return table
    }

    enum Deadlines {
        case none, some, all

        func allows(_ deadline: Int64?) -> Bool {
            switch self {
            case .none: deadline == nil
            case .some: true
            case .all: deadline != nil
            }
        }
    }

    /// What the records of a loaded state are proved with.
    struct LoadedState {
        /// No record is younger than the last change.
        let changes: UInt64
        let table: CommandTable
        /// For the words of commands.
        let words = Arguments()

        /// The number in a key that `Execution.sequenceKey` has made of a count of changes.
        func sequence(_ key: ByteView) -> UInt64? {
            if key.count != 8 { return nil }
            let number = key.integer(at: 0, as: UInt64.self).bigEndian
            return number <= changes ? number : nil
        }

        /// Whether such a key is a node's number.
        func isNode(_ key: ByteView) -> Bool {
            key.count == 8 && UInt32(exactly: key.integer(at: 0, as: UInt64.self).bigEndian) != nil
        }
    }
}

extension Execution {
    /// Whether all system records of a loaded state are whole and fit each other.
    func provesSystemRecords() -> Bool {
        if system.count == 0 { return true }
        let state = SystemTables.LoadedState(changes: changes, table: table)
        var tables = SystemTables.all.map { $0.init() }
        var isSound = true
        system.forEachSubtable { subtable in
            for index in 0..<Subtable.slots {
                guard isSound, let entry = subtable.entry(at: index) else { continue }
                guard entry.isString, entry.integer == nil, !entry.key.isEmpty,
                    let kind = SystemRecordKind(rawValue: entry.key[0]),
                    let place = SystemTables.all.firstIndex(where: { $0.kind == kind }),
                    SystemTables.all[place].deadlines.allows(entry.deadline)
                else {
                    isSound = false
                    continue
                }
                isSound = tables[place].accepts(entry.key.dropFirst(1), entry.bytes, state)
            }
        }
        return isSound && tables.allSatisfy(\.fits)
    }

    /// Removes a record whose deadline has come, and does what that means.
    func systemRecordExpired(_ entry: StoredKey) {
        let (key, bytes) = (entry.key.array, entry.bytes.count)
        guard let kind = SystemRecordKind(rawValue: key[0]) else { unreachable("a system record has a kind") }
        changes += 1
        let removed = system.remove(entry.key)
        check(removed, "only a record that is there expires")
        key.withView { SystemTables.of(kind).expired($0.dropFirst(1), bytes: bytes, self) }
    }
}

extension StateMachine {
    /// Makes the indexes of the system records anew, after a state was loaded.
    func indexSystemRecords() {
        check(open == nil, "indexes are made between two entries")
        for table in SystemTables.all { table.index(execution) }
    }

    /// Forgets what a connection had in the state: it waits for nothing any more, watches and listens to nothing.
    ///
    /// - Parameter sequence: of one that is closed: up to where it has been given all messages.
    func clientGone(_ client: ClientReference, after sequence: UInt64? = nil) {
        for table in SystemTables.all { table.clientGone(client, after: sequence, execution) }
    }

    /// Forgets what all connections of a node's earlier runs had in the state.
    func runsOver(of owner: NodeID, before incarnation: Incarnation) {
        for table in SystemTables.all { table.runsOver(of: owner, before: incarnation, execution) }
        execution.deliveries.note(owner, keepsCopies: false)
    }

    /// Whether the state keeps anything for clients of a node's runs before one.
    package func hasClients(of owner: NodeID, before incarnation: Incarnation) -> Bool {
        SystemTables.all.contains { $0.hasClients(of: owner, before: incarnation, execution) }
    }
}
