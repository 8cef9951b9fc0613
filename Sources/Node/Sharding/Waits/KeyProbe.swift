import Base
import Database
import RESP
import Structures

/// What a blocking command needs to know about one key. It is the reply to a guest's read with `GuestReadOptions.probe`.
///
/// No command could fetch it: the user may have no other permission, and a read would count as an access of the key.
///
///     UInt8 0 | UInt8 `ValueType`, or 255 | UInt64 count | two stream IDs
///
/// If XREADGROUP CLAIM has to wait for a pending entry, a UInt64 follows: for how many milliseconds.
struct KeyProbe {
    private static let byteCount: Int = 42
    private static let absent: UInt8 = 255

    private var type: UInt8 = KeyProbe.absent
    /// The elements of a list or sorted set. For a stream: 1 if XREADGROUP would reply at once.
    private(set) var count: Int = 0
    /// A stream's last generated ID, and the ID of its last entry.
    private(set) var lastID: StreamID = .zero
    private(set) var newestID: StreamID = .zero
    private(set) var claimDelay: UInt64?

    var exists: Bool { type != KeyProbe.absent }
    func holds(_ wanted: ValueType) -> Bool { type == wanted.rawValue }

    /// The arguments of the read.
    static func words(key: [UInt8], group: GroupRead?) -> [[UInt8]] {
        var words: [[UInt8]] = [Array("type".utf8), key]
        if let group { words.append(group.name) }
        if let idleMin = group?.idleMin { words.append(Array("\(idleMin)".utf8)) }
        return words
    }

    /// Appends the reply. It is empty if the key is locked or in another shard.
    static func answer(_ arguments: Arguments, database: Int, at time: WallTime, _ replica: Replica, to output: ByteBuffer) {
        guard arguments.count >= 2, let command = replica.table.find(ByteView("type")) else { return }
        let typeArguments: Arguments = Arguments()
        typeArguments.take(arguments.views, from: 0, count: 2)
        if replica.machine.isLocked(command, typeArguments) || takesRareBranch("probeMeetsLock") { return }
        var probe: KeyProbe = KeyProbe()
        if let entry = replica.machine.entry(of: arguments[1], database), entry.expiryTime ?? .max > time.milliseconds {
            let idleMin: Int64? = arguments.count > 3 ? parseInteger(arguments[3]).map { max($0, 0) } : nil
            probe.describe(entry, group: arguments.count > 2 ? arguments[2] : nil, idleMin: idleMin, now: time.milliseconds)
        }
        output.append([0, probe.type])
        output.append(integer: UInt64(probe.count))
        for id in [probe.lastID, probe.newestID] {
            output.append(integer: id.milliseconds)
            output.append(integer: id.sequence)
        }
        if let delay = probe.claimDelay { output.append(integer: delay) }
    }

    private mutating func describe(_ entry: StoredKey, group: ByteView?, idleMin: Int64?, now: Int64) {
        type = entry.type.rawValue
        if entry.holds(.list) || entry.holds(.sortedSet) { count = entry.elementCount }
        guard entry.holds(.stream), let stream = entry.collection as? StreamValue else { return }
        (lastID, newestID) = (stream.position.lastID, stream.entries.lastID ?? .zero)
        // A missing group is an error.
        if let group, stream.group(group).map({ $0.lastID < newestID }) ?? true { count = 1 }
        guard count == 0, let idleMin, let found = group.flatMap(stream.group),
            let time = stream.firstClaimTime(in: found, idleMin: idleMin)
        else { return }
        if time <= now { count = 1 } else { claimDelay = UInt64(time - max(now, 0)) }
    }
}

extension KeyProbe {
    /// Nil for an error, and for an empty reply.
    init?(_ reply: ByteView) {
        guard reply.count == KeyProbe.byteCount || reply.count == KeyProbe.byteCount + 8, reply[0] == 0 else { return nil }
        func id(at offset: Int) -> StreamID {
            StreamID(
                milliseconds: reply.integer(at: offset, as: UInt64.self), sequence: reply.integer(at: offset + 8, as: UInt64.self)
            )
        }
        self.init()
        (type, count) = (reply[1], Int(clamping: reply.integer(at: 2, as: UInt64.self)))
        (lastID, newestID) = (id(at: 10), id(at: 26))
        if reply.count > KeyProbe.byteCount { claimDelay = reply.integer(at: KeyProbe.byteCount, as: UInt64.self) }
    }
}
