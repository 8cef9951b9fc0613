import Base
import Database

/// What a node reports about itself to a node of another shard. It is also the keepalive of their link.
package struct ShardStatus: Equatable {
    /// The part that is sent at once when it changes: `settingsVersion` to the nodes that wait for it, and the rest to all.
    struct Role: Equatable {
        var term: Term = .zero
        /// It leads its shard, and has applied the entries of all earlier terms.
        var leads: Bool = false
        /// It takes clients' commands.
        var serves: Bool = false
        /// `ShardRecord.identity`; 0 while it is unknown.
        var identity: UInt64 = 0
        var status: ShardRecord.Status = .member
        /// Only a leader reports these six.
        var settingsVersion: UInt64 = 0
        var refusedWrites: RefusedWrites = .nothing
        /// The data has reached `maxmemory`, and the policy is not to evict.
        var isOutOfMemory: Bool = false
        /// A script has run for longer than `busy-reply-threshold`.
        var isBusy: Bool = false
        /// The size of the shard's quorum, less one: a committed entry is on at least this many replicas.
        var quorumReplicas: Int = 0
        var clusterVersion: ClusterVersion = .floor

        var withoutSettings: Role {
            var role: Role = self
            role.settingsVersion = 0
            return role
        }
    }

    /// The node's own memory and disk. Nodes of several shards may share a machine.
    struct Resources: Equatable {
        /// `MemoryReport.pool`; 0 if unknown.
        var memoryPool: UInt64 = 0
        /// The largest reply that it has memory for.
        var replyBytes: Int = MemoryBudget.unlimited
        var disk: DiskSpaceReport = DiskSpaceReport()
    }

    private static let refusals: [RefusedWrites] = [.nothing, .growing, .all]
    private static let errorBytesMax: Int = 4096

    var role: Role = Role()
    /// `ShardRecord.initialCount`; 0 while it is unknown.
    var shardCount: Int = 0
    /// The cluster's hash seed, for a new shard. Meaningless while `role.identity` is 0.
    var seed: UInt64 = 0
    /// The identity that the sender has stored for the receiver's shard; 0 for none.
    var receiverIdentity: UInt64 = 0
    var appliedIndex: LogIndex = .zero
    /// `StateMachine.usedMemory`.
    var stateBytes: Int = 0
    /// `MemoryBudget.workBytes`.
    var workBytes: Int = MemoryBudget.unlimited
    /// The error for refused writes.
    var diskError: String = ""
    /// Only a leader reports them.
    var members: ShardMembers?
    var resources: Resources = Resources()
    /// Only a leader reports these two.
    var keyCounts: [KeyCounts] = []
    var onceLoad: OnceLoad?

    init() {}

    package init?(_ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let head = reader.bytes(3), head[2] < ShardStatus.refusals.count, let term = reader.integer(UInt64.self),
            let identity = reader.integer(UInt64.self), let settingsVersion = reader.integer(UInt64.self),
            let receiverIdentity = reader.integer(UInt64.self), let applied = reader.integer(UInt64.self),
            let workBytes = reader.integer(UInt64.self), let error = ShardStatus.field(&reader),
            let members = ShardStatus.field(&reader), let pool = reader.integer(UInt64.self),
            let replyBytes = reader.integer(UInt64.self), let disk = DiskSpaceReport(&reader),
            let stateBytes = reader.integer(UInt64.self), let seed = reader.integer(UInt64.self),
            let status = reader.integer(UInt8.self).flatMap(ShardRecord.Status.init)
        else { return nil }
        (self.stateBytes, self.seed) = (Int(clamping: stateBytes), seed)
        resources = Resources(memoryPool: pool, replyBytes: Int(clamping: replyBytes), disk: disk)
        role = Role(
            term: Term(term), leads: head[0] & 1 != 0, serves: head[0] & 2 != 0, identity: identity, status: status,
            settingsVersion: settingsVersion, refusedWrites: ShardStatus.refusals[Int(head[2])], isOutOfMemory: head[0] & 4 != 0,
            isBusy: head[0] & 8 != 0, quorumReplicas: Int(head[0] >> 4))
        if role.leads {
            // A leader at the first version with shards ends its status here.
            role.clusterVersion = reader.integer(UInt8.self).map(ClusterVersion.init) ?? .shards
            let databases: Int = min(Int(reader.integer(UInt8.self) ?? 0), Execution.databases)
            keyCounts = (0..<databases).compactMap { _ in KeyCounts(&reader) }
            if keyCounts.count == databases { onceLoad = OnceLoad(&reader) }
        }
        (shardCount, self.receiverIdentity, appliedIndex) = (Int(head[1]), receiverIdentity, LogIndex(applied))
        (self.workBytes, diskError, self.members) = (Int(clamping: workBytes), error.text, ShardMembers(members))
        if error.count > ShardStatus.errorBytesMax || !members.isEmpty && self.members?.identity != identity { return nil }
    }

    func onceShard(_ shard: ShardID) -> OnceLoad.Shard? {
        onceLoad.map { OnceLoad.Shard(shard, load: $0) }
    }

    private static func field(_ reader: inout ByteReader) -> ByteView? {
        reader.integer(UInt32.self).flatMap { reader.bytes(Int($0)) }
    }

    /// A later release may append fields.
    package func encode(into output: ByteBuffer) {
        let flags: UInt8 = (role.leads ? 1 : 0) | (role.serves ? 2 : 0) | (role.isOutOfMemory ? 4 : 0) | (role.isBusy ? 8 : 0)
        output.append(byte: flags | UInt8(min(role.quorumReplicas, 15)) << 4)
        output.append(byte: UInt8(shardCount))
        output.append(byte: UInt8(ShardStatus.refusals.firstIndex(of: role.refusedWrites) ?? 0))
        for number in [role.term.rawValue, role.identity, role.settingsVersion, receiverIdentity, appliedIndex.rawValue] {
            output.append(integer: number)
        }
        output.append(integer: UInt64(clamping: workBytes))
        output.appendWithLength { output.append(Array(diskError.utf8.prefix(ShardStatus.errorBytesMax))) }
        output.appendWithLength { members?.encode(into: output) }
        output.append(integer: resources.memoryPool)
        output.append(integer: UInt64(clamping: resources.replyBytes))
        resources.disk.encode(into: output)
        output.append(integer: UInt64(clamping: stateBytes))
        output.append(integer: seed)
        output.append(byte: role.status.rawValue)
        if !role.leads { return }
        output.append(byte: role.clusterVersion.rawValue)
        output.append(byte: UInt8(keyCounts.count))
        for counts in keyCounts { counts.append(to: output) }
        onceLoad?.append(to: output)
    }
}

/// A guest's request that a shard's leader take its commands and continue its feed.
package struct GuestAttach {
    /// Tells the feed's frames from those for earlier requests.
    let id: UInt64
    let term: Term
    /// The guest has the feed's records of the entries up to this index.
    let position: LogIndex

    init(id: UInt64, term: Term, position: LogIndex) { (self.id, self.term, self.position) = (id, term, position) }

    package init?(_ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let id = reader.integer(UInt64.self), let term = reader.integer(UInt64.self),
            let index = reader.integer(UInt64.self)
        else { return nil }
        self.init(id: id, term: Term(term), position: LogIndex(index))
    }

    package func encode(into output: ByteBuffer) {
        for number in [id, term.rawValue, position.rawValue] { output.append(integer: number) }
    }
}

/// The start of a frame with records of a feed (`FeedRecord`).
package struct FeedHeader {
    let attachID: UInt64
    /// The frame ends with the records of this entry.
    let through: LogIndex
    /// The guest's commands are applied at least up to this number.
    let appliedNumber: UInt64
    /// The messages from the guest's shard are applied up to this number.
    let appliedMessages: UInt64
    /// Records before this frame's may be lost.
    var followsGap: Bool = false
    /// The records continue in the next frame, whose header applies to all of them.
    var continues: Bool = false

    init(attachID: UInt64, through: LogIndex, appliedNumber: UInt64, appliedMessages: UInt64) {
        (self.attachID, self.through) = (attachID, through)
        (self.appliedNumber, self.appliedMessages) = (appliedNumber, appliedMessages)
    }

    package init?(_ reader: inout ByteReader) {
        guard let id = reader.integer(UInt64.self), let through = reader.integer(UInt64.self),
            let number = reader.integer(UInt64.self), let messages = reader.integer(UInt64.self),
            let flags = reader.integer(UInt8.self)
        else { return nil }
        self.init(attachID: id, through: LogIndex(through), appliedNumber: number, appliedMessages: messages)
        (followsGap, continues) = (flags & 1 != 0, flags & 2 != 0)
    }

    func encode(into output: ByteBuffer) {
        output.append(integer: attachID)
        output.append(integer: through.rawValue)
        output.append(integer: appliedNumber)
        output.append(integer: appliedMessages)
        output.append(byte: (followsGap ? 1 : 0) | (continues ? 2 : 0))
    }
}

/// How a guest's read is executed. A read is encoded as a log item, with these options in place of the connection.
struct GuestReadOptions: OptionSet {
    let rawValue: UInt64

    /// CLIENT NO-TOUCH.
    static let noTouch: GuestReadOptions = GuestReadOptions(rawValue: 1)
    /// PUBSUB counts only the guest's own subscribers, as on its cluster port.
    static let ownSubscribers: GuestReadOptions = GuestReadOptions(rawValue: 2)
    /// The read needs no read index, because its reply is only an estimate.
    static let unconfirmed: GuestReadOptions = GuestReadOptions(rawValue: 8)
    /// The reply begins with a stamp that holds the `SlotSet.coverage` of the shard's slots, and its `rulesGeneration`.
    static let covered: GuestReadOptions = GuestReadOptions(rawValue: 16)
    /// The reply is a `KeyProbe`.
    static let probe: GuestReadOptions = GuestReadOptions(rawValue: 32)
    /// The leader may serve it under its lease.
    static let acceptsLease: GuestReadOptions = GuestReadOptions(rawValue: 64)
    /// The only argument is a `ReadList`, and the other options apply to each of its reads.
    static let list: GuestReadOptions = GuestReadOptions(rawValue: 128)
    /// The reply is a stamp that holds the memory that the keys take (`HomeChooser`).
    static let sizes: GuestReadOptions = GuestReadOptions(rawValue: 1 << 8)
    /// With `list`: the reads are those of a MULTI block.
    static let inTransaction: GuestReadOptions = GuestReadOptions(rawValue: 1 << 9)
    /// With `list`: the replies end at `NodeLimits.readRunReplyBytesMax`.
    static let limited: GuestReadOptions = GuestReadOptions(rawValue: 1 << 10)
    /// With `list`: only unchanged reads are of use, so the others are not executed.
    static let atomic: GuestReadOptions = GuestReadOptions(rawValue: 1 << 11)
    /// It is a write, a script or a MULTI block. The reply is "locked" unless it changes nothing (`Polls`).
    static let poll: GuestReadOptions = GuestReadOptions(rawValue: 1 << 16)
    /// The arguments are an `OnceQuery`.
    static let onceQuery: GuestReadOptions = GuestReadOptions(rawValue: 1 << 20)

    /// Adds `acceptsLease` if that is the connection's read consistency.
    func union(leaseOf connection: ClientConnection, _ replica: Replica) -> GuestReadOptions {
        let isLease: Bool = connection.readMode.consistency ?? replica.readParameters.consistency == .lease
        return isLease ? GuestReadOptions(rawValue: rawValue | GuestReadOptions.acceptsLease.rawValue) : self
    }
}

extension ByteBuffer {
    /// Appends what `body` appends, after its length as a UInt32.
    func appendWithLength(_ body: () -> Void) {
        let start: Int = count
        append(integer: UInt32(0))
        body()
        overwrite(at: start, integer: UInt32(count - start - 4))
    }
}
