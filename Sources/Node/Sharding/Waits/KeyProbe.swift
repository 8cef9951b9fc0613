import Base
import Database
import RESP
import Structures

/// What a blocking command needs to know about one key. It is the reply to a guest's read with `GuestReadOptions.probe`.
///
/// No command could fetch it: the user may have no other permission, and a read would count as an access of the key.
///
///     UInt8 0 | UInt8 `ValueType`, or 255 | UInt64 count | two stream IDs
struct KeyProbe {
    private static let byteCount: Int = 42
    private static let absent: UInt8 = 255

    private var type: UInt8 = KeyProbe.absent
    /// The elements of a list or sorted set. For a stream: 1 if XREADGROUP would reply at once.
    private(set) var count: Int = 0
    /// A stream's last generated ID, and the ID of its last entry.
    private(set) var lastID: StreamID = .zero
    private(set) var newestID: StreamID = .zero

    var exists: Bool { type != KeyProbe.absent }
    func holds(_ wanted: ValueType) -> Bool { type == wanted.rawValue }

    /// The arguments of the read.
    static func words(key: [UInt8], group: [UInt8]?) -> [[UInt8]] { [Array("type".utf8), key] + (group.map { [$0] } ?? []) }

    /// Appends the reply. It is empty if the key is locked or in another shard.
    static func answer(_ arguments: Arguments, database: Int, at time: WallTime, _ replica: Replica, to output: ByteBuffer) {
        guard arguments.count >= 2, let command = replica.table.find(ByteView("type")) else { return }
        let typeArguments: Arguments = Arguments()
        typeArguments.take(arguments.views, from: 0, count: 2)
        if replica.machine.isLocked(command, typeArguments) { return }
        var probe: KeyProbe = KeyProbe()
        if let entry = replica.machine.entry(of: arguments[1], database), entry.expiryTime ?? .max > time.milliseconds {
            probe.describe(entry, group: arguments.count > 2 ? arguments[2] : nil)
        }
        output.append([0, probe.type])
        output.append(integer: UInt64(probe.count))
        for id in [probe.lastID, probe.newestID] {
            output.append(integer: id.milliseconds)
            output.append(integer: id.sequence)
        }
    }

    private mutating func describe(_ entry: StoredKey, group: ByteView?) {
        type = entry.type.rawValue
        if entry.holds(.list) || entry.holds(.sortedSet) { count = entry.elementCount }
        guard entry.holds(.stream), let stream = entry.collection as? StreamValue else { return }
        (lastID, newestID) = (stream.position.lastID, stream.entries.lastID ?? .zero)
        // A missing group is an error.
        if let group, stream.group(group).map({ $0.lastID < newestID }) ?? true { count = 1 }
    }
}

extension KeyProbe {
    /// Nil for an error, and for an empty reply.
    init?(_ reply: ByteView) {
        guard reply.count == KeyProbe.byteCount, reply[0] == 0 else { return nil }
        func id(at offset: Int) -> StreamID {
            StreamID(
                milliseconds: reply.integer(at: offset, as: UInt64.self), sequence: reply.integer(at: offset + 8, as: UInt64.self)
            )
        }
        self.init()
        (type, count) = (reply[1], Int(clamping: reply.integer(at: 2, as: UInt64.self)))
        (lastID, newestID) = (id(at: 10), id(at: 26))
    }
}
