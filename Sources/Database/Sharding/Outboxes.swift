import Base
import RESP

/// The messages that this shard has for each other shard, until that shard has applied them.
///
/// A message is an internal command, encoded as a log item. The messages for one shard are numbered without gaps, like the commands
/// of a node, so the receiver's sessions execute each once and in order.
package final class Outboxes {
    package struct Box {
        /// The receiver has applied the messages up to this number, and they are removed.
        package fileprivate(set) var acknowledged: UInt64 = 0
        /// The number of the last message.
        package fileprivate(set) var last: UInt64 = 0
        package fileprivate(set) var byteCount: Int = 0
    }

    /// The most bytes that may wait for one shard.
    static let bytesMax: Int = 128 << 20
    /// What a message costs besides its own bytes.
    fileprivate static let overheadBytes: Int = 64

    fileprivate var boxes: [Box] = []
    /// Holds a message while it is being added.
    fileprivate let item: ByteBuffer = ByteBuffer()
    /// The messages in all outboxes.
    package fileprivate(set) var messageCount: Int = 0

    func resize(to shardCount: Int) { boxes = (0..<shardCount).map { self[ShardID($0)] } }

    package subscript(shard: ShardID) -> Box { shard.rawValue < boxes.count ? boxes[shard.rawValue] : Box() }

    /// The reason if a message of this size does not fit into an outbox; otherwise nil.
    func excess(ofBytes bytes: Int, to shard: ShardID) -> String? {
        if self[shard].byteCount + bytes <= Outboxes.bytesMax { return nil }
        return
            "\(self[shard].byteCount + bytes) bytes of messages would wait for shard \(shard), and the limit is \(Outboxes.bytesMax)"
    }

    func checkInvariants(_ stored: SystemKeyListing, _ record: ShardRecord) {
        check(boxes.count == record.slots.shardCount && item.isEmpty, "there is an outbox for each shard")
        var found: [(acknowledged: UInt64, count: UInt64, bytes: Int)] = boxes.map { _ in (0, 0, 0) }
        for entry in stored[.outbox] {
            let (target, number): (Int, UInt64) = (Int(entry.key[1]), entry.key.integer(at: 2, as: UInt64.self).bigEndian)
            check(record.isOther(ShardID(target)), "messages wait only for the other shards of the cluster")
            if number == 0 {
                found[target].acknowledged = entry.bytes.integer(at: 0, as: UInt64.self).bigEndian
                continue
            }
            check(number > boxes[target].acknowledged && number <= boxes[target].last, "only unacknowledged messages are stored")
            found[target].count += 1
            found[target].bytes += entry.bytes.count + Outboxes.overheadBytes
        }
        for (box, found) in zip(boxes, found) {
            check(box.acknowledged == found.acknowledged, "an acknowledgement is stored")
            check(box.acknowledged + found.count == box.last, "messages are numbered without gaps")
            check(box.byteCount == found.bytes, "the bytes of an outbox are counted")
        }
        check(messageCount == found.reduce(0) { $0 + Int($1.count) }, "the messages of all outboxes are counted")
    }

    /// A message's system key: the shard, then its number. The key with the number 0 holds `Box.acknowledged`.
    fileprivate static func key(_ shard: ShardID, _ number: UInt64) -> NumberedKey {
        NumberedKey(UInt8(shard.rawValue), then: number)
    }
}

extension Execution {
    /// The reason if an outbox takes no more from clients; otherwise nil. Below its share it takes a message of any size, so that
    /// a small node can still send a large one.
    func outboxExcess(ofBytes bytes: Int, to target: ShardID) -> String? {
        guard let outboxes = shard?.outboxes else { return nil }
        let held: Int = scripting.undo?.messageBytes ?? savepoint.messageBytes
        let (waiting, limit): (Int, Int) = (outboxes[target].byteCount + held, min(share(of: .outboxes), queuedBytesMax))
        if waiting < limit { return outboxes.excess(ofBytes: bytes + held, to: target) }
        return "\(waiting) bytes of messages wait for shard \(target), and the limit with the nodes' memory is \(limit)"
    }

    /// Keyspace events may fill only half of the outbox for shard 0, so that they never keep out a transaction or a PUBLISH.
    func outboxTakesEvent(ofBytes bytes: Int) -> Bool {
        let limit: Int =
            clusterVersion >= .systemMemoryShares ? min(Outboxes.bytesMax, share(of: .outboxes)) / 2 : Outboxes.bytesMax
        return (shard?.outboxes[.first].byteCount ?? 0) + bytes <= limit
    }

    /// Adds an internal command to a shard's outbox, unless that shard has been removed.
    func send(_ message: Arguments, to target: ShardID, database: Int = 0) {
        guard let outboxes = shard?.outboxes else { unreachable("only a shard sends messages") }
        if target.rawValue >= outboxes.boxes.count { return }
        let item: ByteBuffer = outboxes.item
        _ = item.reserve(message.byteCount + 32)
        CommandBatch.appendItem(.internalCommand, database: database, connection: 0, arguments: message, to: item)
        outboxes.boxes[target.rawValue].last += 1
        outboxes.boxes[target.rawValue].byteCount += item.count + Outboxes.overheadBytes
        outboxes.messageCount += 1
        Outboxes.key(target, outboxes[target].last).withView { setSystemKey(.outbox, $0, item.view) }
        item.removeAll()
    }

    /// A message that is not acknowledged, as an encoded item. Valid until the next change.
    package func message(_ number: UInt64, to target: ShardID) -> ByteView {
        guard let item = Outboxes.key(target, number).withView({ systemValue(.outbox, $0) }) else {
            unreachable("a message is stored until it is acknowledged")
        }
        return item
    }

    func removeOutbox(for target: ShardID) {
        acknowledgeMessages(to: target, through: shard?.outboxes[target].last ?? 0)
        Outboxes.key(target, 0).withView { _ = removeSystemKey(.outbox, $0) }
        shardState.outboxes.boxes[target.rawValue] = Outboxes.Box()
    }

    /// Removes the messages that a shard has applied.
    func acknowledgeMessages(to target: ShardID, through number: UInt64) {
        guard let shard, shard.record.isOther(target) else { return }
        let (outboxes, box): (Outboxes, Outboxes.Box) = (shard.outboxes, shard.outboxes[target])
        guard number > box.acknowledged, number <= box.last else { return }
        for applied in box.acknowledged + 1...number {
            outboxes.boxes[target.rawValue].byteCount -= message(applied, to: target).count + Outboxes.overheadBytes
            Outboxes.key(target, applied).withView { _ = removeSystemKey(.outbox, $0) }
        }
        outboxes.boxes[target.rawValue].acknowledged = number
        outboxes.messageCount -= Int(number - box.acknowledged)
        check((outboxes[target].byteCount == 0) == (number == box.last), "an outbox has bytes exactly while it has messages")
        Outboxes.key(target, 0).withView { setSystemKey(.outbox, $0, sequenceKey(number)) }
    }
}

struct OutboxSystemTable: SystemTable {
    static let kind: SystemKeyKind = .outbox
    /// By shard: the acknowledged number, and the range and count of the stored messages.
    private var seen: [UInt8: (acknowledged: UInt64, first: UInt64, last: UInt64, count: UInt64)] = [:]

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard key.count == 9, state.shard?.isOther(ShardID(Int(key[0]))) == true, let number = state.sequence(key.dropFirst(1))
        else { return false }
        var box = seen[key[0]] ?? (0, .max, 0, 0)
        defer { seen[key[0]] = box }
        if number == 0 {
            guard let acknowledged = state.sequence(value) else { return false }
            box.acknowledged = acknowledged
            return true
        }
        box = (box.acknowledged, min(box.first, number), max(box.last, number), box.count + 1)
        var reader: ByteReader = ByteReader(value)
        return CommandBatch.item(&reader, end: value.count, arguments: state.arguments)?.kind == .internalCommand
            && reader.remaining == 0
    }

    var fits: Bool {
        seen.values.allSatisfy { $0.count == 0 || $0.first == $0.acknowledged + 1 && $0.last == $0.acknowledged + $0.count }
    }

    static func index(_ execution: Execution) {
        guard let outboxes = execution.shard?.outboxes else { return }
        execution.forEachSystemKey(kind) { key, value, _ in
            var box: Outboxes.Box = outboxes.boxes[Int(key[0])]
            let number: UInt64 = key.integer(at: 1, as: UInt64.self).bigEndian
            if number == 0 {
                box.acknowledged = value.integer(at: 0, as: UInt64.self).bigEndian
            } else {
                box.byteCount += value.count + Outboxes.overheadBytes
                outboxes.messageCount += 1
            }
            box.last = max(box.last, box.acknowledged, number)
            outboxes.boxes[Int(key[0])] = box
        }
    }
}
