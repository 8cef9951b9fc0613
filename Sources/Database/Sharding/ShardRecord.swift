import Base

/// A shard's replicated description of itself. An unsharded cluster has none.
///
///     UInt8 format | UInt8 shard | UInt8 initial shard count | UInt64 identity | UInt64 settings version | UInt64 last user id
///     since format 2: UInt64 generation | UInt8 `Status` | UInt8 greetings | `SlotMap`
package struct ShardRecord: Equatable, Sendable {
    /// Raw values are part of the state file format.
    package enum Status: UInt8, Sendable {
        case member = 0
        /// It has been started for an existing cluster, and waits to be added.
        case candidate = 1
        /// It is being removed, and finishes what it has begun.
        case leaving = 2
        /// It has asked shard 0 to remove it.
        case left = 3
    }

    private static let format: UInt8 = 2

    package let shard: ShardID
    /// The number of shards that the cluster was created with; 0 in a shard that was added later.
    package let initialCount: Int
    /// A random number other than 0. A shard that starts again from empty disks gets another one, and so is recognized.
    package let identity: UInt64
    /// It decides which slots this shard owns. The other owners may be out of date.
    package var slots: SlotMap
    /// How many changes of users, functions, scripts, parameters and shards it has applied. All shards apply them in the same order.
    package var settingsVersion: UInt64 = 0
    /// Users are numbered by this counter, so that a user has the same id in all shards.
    var lastUserID: UInt64 = 0
    /// The incarnation under which its messages are numbered. A removed shard's number may be used again.
    package var generation: UInt64 = 1
    package var status: Status = .member
    /// In an added shard: how many of the earlier shards have said that they know it.
    var greetings: Int = 0

    /// - Parameter count: 0 for a candidate.
    init?(shard: UInt64, count: UInt64, identity: UInt64) {
        guard count <= ShardID.countMax, count == 0 ? (1..<UInt64(ShardID.countMax)).contains(shard) : shard < count,
            identity != 0, let map = SlotMap(shardCount: max(1, Int(count))).resized(to: Int(max(count, shard + 1)))
        else { return nil }
        (self.shard, initialCount, self.identity, slots) = (ShardID(Int(shard)), Int(count), identity, map)
        if count == 0 { status = .candidate }
    }

    init?(_ value: ByteView) {
        guard value.count >= 27, value[0] == 1 && value.count == 27 || value[0] == ShardRecord.format && value.count > 37 else {
            return nil
        }
        self.init(shard: UInt64(value[1]), count: UInt64(value[2]), identity: value.integer(at: 3, as: UInt64.self))
        settingsVersion = value.integer(at: 11, as: UInt64.self)
        lastUserID = value.integer(at: 19, as: UInt64.self)
        if value[0] == 1 { return }
        guard let status = Status(rawValue: value[35]), let slots = SlotMap(value.dropFirst(37)),
            shard.rawValue < slots.shardCount
        else { return nil }
        (generation, greetings) = (value.integer(at: 27, as: UInt64.self), Int(value[36]))
        (self.status, self.slots) = (status, slots)
    }

    var encoded: [UInt8] {
        ByteBuffer.bytes { value in
            value.append([ShardRecord.format, UInt8(shard.rawValue), UInt8(initialCount)])
            for number in [identity, settingsVersion, lastUserID, generation] { value.append(integer: number) }
            value.append([status.rawValue, UInt8(clamping: greetings)])
            slots.append(to: value)
        }
    }

    /// Whether every shard knows this one, so that a slot map may name it anywhere.
    package var acceptsSlots: Bool { status == .member && (initialCount > 0 || greetings >= shard.rawValue) }

    func isOther(_ other: ShardID) -> Bool { other != shard && other.rawValue < slots.shardCount }
}
