import Base

/// A shard's replicated description of itself. An unsharded cluster has none.
///
///     UInt8 format | UInt8 shard | UInt8 shard count | UInt64 identity | UInt64 settings version | UInt64 last user id
package struct ShardRecord: Equatable, Sendable {
    private static let format: UInt8 = 1

    package let shard: ShardID
    package let slots: SlotMap
    /// A random number other than 0. A shard that starts again from empty disks gets another one, and so is recognized.
    package let identity: UInt64
    /// How many changes of users, functions, scripts and parameters it has applied. All shards apply them in the same order.
    package var settingsVersion: UInt64 = 0
    /// Users are numbered by this counter, so that a user has the same id in all shards.
    var lastUserID: UInt64 = 0

    init?(shard: UInt64, count: UInt64, identity: UInt64) {
        guard count >= 2, count <= ShardID.countMax, shard < count, identity != 0 else { return nil }
        (self.shard, slots, self.identity) = (ShardID(Int(shard)), SlotMap(shardCount: Int(count)), identity)
    }

    init?(_ value: ByteView) {
        guard value.count == 27, value[0] == ShardRecord.format else { return nil }
        self.init(shard: UInt64(value[1]), count: UInt64(value[2]), identity: value.integer(at: 3, as: UInt64.self))
        settingsVersion = value.integer(at: 11, as: UInt64.self)
        lastUserID = value.integer(at: 19, as: UInt64.self)
    }

    var encoded: [UInt8] {
        let value: ByteBuffer = ByteBuffer(capacity: 32)
        value.append([ShardRecord.format, UInt8(shard.rawValue), UInt8(slots.shardCount)])
        for number in [identity, settingsVersion, lastUserID] { value.append(integer: number) }
        return withExtendedLifetime(value) { value.view.array }
    }

    func isOther(_ other: ShardID) -> Bool { other != shard && other.rawValue < slots.shardCount }
}

/// A shard's identity and members, as its leader has reported them. Every other shard stores a copy.
///
///     UInt8 shard | UInt64 identity | UInt64 index | for each member: UInt32 id | varint length | peer address
package struct ShardMembers: Equatable, Sendable {
    package struct Member: Equatable, Sendable {
        package let id: NodeID
        package let address: String

        package init(id: NodeID, address: String) { (self.id, self.address) = (id, address) }
    }

    private static let membersMax: Int = 32
    private static let addressBytesMax: UInt64 = 512

    package let shard: ShardID
    package let identity: UInt64
    /// The shard's commit index at the time of the report, which orders the reports.
    package let index: LogIndex
    package let members: [Member]

    package init(shard: ShardID, identity: UInt64, index: LogIndex, members: [Member]) {
        (self.shard, self.identity, self.index, self.members) = (shard, identity, index, members)
    }

    package init?(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard let number = reader.integer(UInt8.self), let identity = reader.integer(UInt64.self), identity != 0,
            let index = reader.integer(UInt64.self)
        else { return nil }
        let shard: ShardID = ShardID(Int(number))
        var members: [Member] = []
        while reader.remaining > 0 {
            guard members.count < ShardMembers.membersMax, let id = reader.integer(UInt32.self).map(NodeID.init),
                id.shard == shard, id != shard.sender, id > members.last?.id ?? shard.node(0),
                let length = reader.variable(), length <= ShardMembers.addressBytesMax, let address = reader.bytes(Int(length))
            else { return nil }
            members.append(Member(id: id, address: address.text))
        }
        if members.isEmpty { return nil }
        self.init(shard: shard, identity: identity, index: LogIndex(index), members: members)
    }

    package func encode(into output: ByteBuffer) {
        output.append(byte: UInt8(shard.rawValue))
        output.append(integer: identity)
        output.append(integer: index.rawValue)
        for member in members {
            output.append(integer: member.id.rawValue)
            output.append(variable: UInt64(member.address.utf8.count))
            output.append(text: member.address)
        }
    }
}

/// The in-memory index of a shard's system keys. `Execution.shard` is nil in an unsharded cluster.
package final class ShardState {
    package fileprivate(set) var record: ShardRecord
    /// The other shards, by number.
    private var directory: [ShardMembers?]
    /// How many other shards are known. The shard serves clients once it knows all.
    private var knownCount: Int = 0
    /// Changes with every change of the directory. Not replicated.
    package private(set) var directoryChanges: UInt64 = 0
    /// Counts SCRIPT FLUSH since the state was loaded. Not replicated.
    package internal(set) var scriptFlushes: UInt64 = 0
    package let outboxes: Outboxes
    package let transactions: CrossShardTransactions
    /// The keys that the running script may use.
    var declaredKeys: DeclaredKeys = DeclaredKeys()
    /// Whether the running command belongs to a transaction across shards, whose replies are replicated.
    var isRunningShare: Bool = false
    /// Set while such a transaction's gathered commands run.
    var gathering: Gathering?

    fileprivate init(_ record: ShardRecord, _ execution: Execution) {
        self.record = record
        transactions = CrossShardTransactions(execution, record)
        directory = Array(repeating: nil, count: record.slots.shardCount)
        outboxes = Outboxes(shardCount: record.slots.shardCount)
    }

    package var knowsAllShards: Bool { knownCount == directory.count - 1 }

    package func members(of shard: ShardID) -> ShardMembers? { directory[shard.rawValue] }

    fileprivate func store(_ members: ShardMembers) {
        if directory[members.shard.rawValue] == nil { knownCount += 1 }
        directory[members.shard.rawValue] = members
        directoryChanges += 1
    }
}

extension Execution {
    func setShardRecord(_ record: ShardRecord) {
        record.encoded.withView { setSystemKey(.shard, .empty, $0) }
        if let shard { shard.record = record } else { shard = ShardState(record, self) }
    }

    /// Stores the report in `value`, unless it is older than the stored one or comes from a shard with another identity.
    func storeShardMembers(_ value: ByteView) {
        guard let shard, let members = ShardMembers(value), shard.record.isOther(members.shard) else { return }
        if let known = shard.members(of: members.shard), known.identity != members.identity || known.index >= members.index {
            return
        }
        setSystemKey(.shard, value.slice(0, 1), value)
        shard.store(members)
    }
}

extension StateMachine {
    /// Whether a session with this id numbers another shard's messages, and not a node's commands.
    package func isSenderOfMessages(_ node: NodeID) -> Bool { shard != nil && node == node.shard.sender }

    /// For a restored cluster: gives every other shard the members from 1 to `nodeCount`, without addresses.
    ///
    /// The identities stay, so that a shard whose restored files are missing can't start empty.
    package func resetMembersOfOtherShards(nodeCount: Int) {
        guard let shard else { return }
        for known in shard.record.slots.shards.compactMap(shard.members) {
            let members: ShardMembers = ShardMembers(
                shard: known.shard, identity: known.identity, index: .zero,
                members: (1...nodeCount).map { ShardMembers.Member(id: known.shard.node($0), address: "") })
            let value: ByteBuffer = ByteBuffer()
            members.encode(into: value)
            withExtendedLifetime(value) { execution.setSystemKey(.shard, value.view.slice(0, 1), value.view) }
            shard.store(members)
        }
    }
}

/// The `ShardRecord` under the empty name, and the `ShardMembers` of each other shard under its number.
struct ShardSystemTable: SystemTable {
    static let kind: SystemKeyKind = .shard
    private var record: ShardRecord?
    private var others: [ShardID] = []

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        if key.isEmpty {
            record = ShardRecord(value)
            return record.map { $0.lastUserID <= state.changes && $0.settingsVersion <= state.changes } ?? false
        }
        guard key.count == 1, let members = ShardMembers(value), key[0] == value[0] else { return false }
        others.append(members.shard)
        return true
    }

    var fits: Bool { others.allSatisfy { record?.isOther($0) == true } }

    static func index(_ execution: Execution) {
        guard let record = execution.systemValue(kind, .empty).flatMap(ShardRecord.init) else { return }
        let shard: ShardState = ShardState(record, execution)
        execution.forEachSystemKey(kind) { key, value, _ in
            if !key.isEmpty, let members = ShardMembers(value) { shard.store(members) }
        }
        execution.shard = shard
    }
}
