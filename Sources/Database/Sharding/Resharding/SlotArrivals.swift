import Base

/// The last moves into this shard. A subscriber that follows a slot gets the messages that were published since its arrival.
///
/// They are one system key of kind `slotMove`. Each is its epoch and sequence number (UInt64 each) and its `SlotSet`, newest first.
struct SlotArrivals {
    static let key: StaticString = "arrivals"
    static let countMax: Int = 16

    private var moves: [(epoch: UInt64, sequence: UInt64, slots: SlotSet)] = []

    init(of execution: Execution) {
        moves = execution.systemValue(.slotMove, ByteView(SlotArrivals.key)).flatMap { SlotArrivals($0) }?.moves ?? []
    }

    init?(_ encoded: ByteView) {
        var reader: ByteReader = ByteReader(encoded)
        while reader.remaining > 0 {
            guard let epoch = reader.integer(UInt64.self), let sequence = reader.integer(UInt64.self),
                let slots = SlotSet(&reader), moves.count < SlotArrivals.countMax
            else { return nil }
            moves.append((epoch, sequence, slots))
        }
    }

    /// Nil if the slot's last arrival is forgotten or had another epoch. Another shard may have published messages then.
    func sequence(of slot: Int, epoch: UInt64) -> UInt64? {
        // A change of the rules names all slots of the shard, but leaves most of their channels in place.
        moves.first { $0.slots.contains(slot) && ($0.epoch == epoch || $0.epoch & RuleMove.flag == 0) }
            .flatMap { $0.epoch == epoch ? $0.sequence : nil }
    }

    func checkInvariants(_ execution: Execution) {
        let sequences: [UInt64] = [execution.changes] + moves.map(\.sequence)
        check(zip(sequences, sequences.dropFirst()).allSatisfy { $0 >= $1 }, "the arrivals are in the past, newest first")
    }

    /// Call on the target, before it serves the slots.
    static func add(_ slots: SlotSet, epoch: UInt64, to execution: Execution) {
        var arrivals: SlotArrivals = SlotArrivals(of: execution)
        arrivals.moves.insert((epoch, execution.changes, slots), at: 0)
        let encoded: [UInt8] = ByteBuffer.bytes { buffer in
            for move in arrivals.moves.prefix(countMax) {
                buffer.append(integer: move.epoch)
                buffer.append(integer: move.sequence)
                move.slots.append(to: buffer)
            }
        }
        encoded.withView { execution.setSystemKey(.slotMove, ByteView(key), $0) }
    }
}
