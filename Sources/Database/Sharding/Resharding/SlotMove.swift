import Base

/// The move of slots that a shard takes part in, or its last one (docs/internals/resharding.md). It is the system key of kind `slotMove`:
///
///     UInt8 `Phase` | UInt8 1 in the source | UInt8 the other shard | UInt8 database | UInt8 passes | a UInt64 each: id, position,
///     time, epoch, last message, rate, pause limit, keys, bytes, relayed | `SlotSet` | varint length, last changed key | the failure
///
/// A `RuleMove` keeps its progress here too, with no slots and with the shard itself as the other one. Its phases are `receiving`, the
/// four of a source, `ready` and `cleaning`.
package struct SlotMove: Equatable, Sendable {
    /// Raw values are part of the state file format.
    package enum Phase: UInt8, Sendable {
        case finished = 0

        // In the source.

        /// It walks its keys, and sends those of the slots.
        case copying = 1
        /// It sends the keys that have changed since.
        case catchingUp = 2
        /// It takes no writes for the slots, and waits for the transactions that it has voted for.
        case frozen = 3
        /// It has sent everything, and waits for the target.
        case sealed = 4

        // In the target.

        case receiving = 5
        /// It has everything, and only the source can abort.
        case ready = 6
        /// The source has given up the slots. The target waits until its log time has reached the source's.
        case taking = 7

        /// The shard removes what is left: the source's keys after a move, or the target's after a failure.
        case cleaning = 8

        /// The name in KV.SHARD STATUS.
        package var name: String { self == .catchingUp ? "catching-up" : "\(self)" }
    }

    package var phase: Phase = .finished
    package var isSource: Bool = false
    package var peer: ShardID = .first
    /// Unique among the moves of its source; 0 before a shard's first move.
    package var id: UInt64 = 0
    package var slots: SlotSet = SlotSet()
    /// The walk continues at this keyspace and `Keyspace.position`.
    var cursor: KeyCursor = KeyCursor()
    /// How often catching up has been through all changed keys, and the last key that it has sent. While copying, that is the
    /// last page of compact KV.ONCE ids (`MovingIDs`).
    var passes: Int = 0
    var lastChangedKey: [UInt8] = []
    /// In µs: when the source froze or, in the target, when it gave up the slots.
    var time: Int64 = 0
    /// The slots' epoch after the move. The source resets it when the target has taken them.
    var epoch: UInt64 = 0
    /// The number of the source's last message in its outbox. A `RuleMove` counts its sends instead.
    package var lastMessage: UInt64 = 0
    /// The limit for copying, in bytes per second; 0 for none.
    package var rate: UInt64 = 0
    /// The source aborts if it has been frozen for this many milliseconds.
    package var pauseLimit: UInt64 = 0
    /// What has been sent or received. A key that changes counts each time.
    package var keyCount: UInt64 = 0
    package var byteCount: UInt64 = 0
    /// The first message for shard 0 that the seal need not wait for; 0 until it is known.
    var relayedEnd: UInt64 = 0
    /// Why it was aborted; otherwise empty.
    package var failure: String = ""

    /// What a shard has before its first move.
    package static let none: SlotMove = SlotMove()
    package static let pauseLimits: ClosedRange<UInt64> = 1...3_600_000

    /// The end of `failure` if a large key has failed its `CopyCheck`.
    package static let wrongCopyEnding: String =
        "differs from the original, which stays in its shard; try again, and report a bug"

    /// Whether it belongs to a `RuleMove`.
    package var isForRules: Bool { slots.isEmpty && id != 0 }
    /// Whether the shard of a `RuleMove` takes copies, and can still refuse the change.
    var isOpenForRules: Bool { isOutgoing || phase == .receiving }
    /// Whether the source can still abort it.
    package var isOutgoing: Bool { phase == .copying || phase == .catchingUp || isFrozen }
    /// Whether the source waits until shard 0 has acknowledged its messages.
    package var awaitsRelay: Bool { phase == .frozen && relayedEnd > 0 }
    /// Whether the source has not looked at a key yet.
    package var isAtStart: Bool { phase == .copying && cursor == KeyCursor() }
    var isFrozen: Bool { phase == .frozen || phase == .sealed }
    /// Whether the target must keep the keys, although it doesn't own them yet.
    package var isPromised: Bool { phase == .ready || phase == .taking }

    var encoded: [UInt8] {
        ByteBuffer.bytes { value in
            value.append([phase.rawValue, isSource ? 1 : 0, UInt8(peer.rawValue), UInt8(cursor.database), UInt8(passes)])
            for number in [
                id, cursor.position, UInt64(time), epoch, lastMessage, rate, pauseLimit, keyCount, byteCount, relayedEnd,
            ] {
                value.append(integer: number)
            }
            slots.append(to: value)
            value.append(word: lastChangedKey)
            value.append(text: failure)
        }
    }
}

extension SlotMove {
    init?(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard let head = reader.bytes(5), let phase = Phase(rawValue: head[0]), head[3] <= KeyCursor.end.database,
            head[4] <= MoveSource.passesMax, let words = reader.bytes(80), let slots = SlotSet(&reader),
            !slots.isEmpty || head[1] == 1,
            let key = reader.word()
        else { return nil }
        let numbers: [UInt64] = (0..<10).map { words.integer(at: $0 * 8, as: UInt64.self) }
        guard numbers.allSatisfy({ $0 < StateLoader.counterLimit }), numbers[1] < Keyspace.positionEnd,
            numbers[6] <= SlotMove.pauseLimits.upperBound, head[3] < KeyCursor.end.database || numbers[1] == 0
        else { return nil }
        self.init(
            phase: phase, isSource: head[1] == 1, peer: ShardID(Int(head[2])), id: numbers[0], slots: slots,
            cursor: KeyCursor(database: Int(head[3]), position: numbers[1]), passes: Int(head[4]), lastChangedKey: key.array,
            time: Int64(numbers[2]), epoch: numbers[3], lastMessage: numbers[4], rate: numbers[5], pauseLimit: numbers[6],
            keyCount: numbers[7], byteCount: numbers[8], relayedEnd: numbers[9], failure: value.dropFirst(reader.offset).text)
    }
}

struct SlotMoveSystemTable: SystemTable {
    static let kind: SystemKeyKind = .slotMove

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        if key.equals(ByteView(SlotArrivals.key)) { return state.shard != nil && SlotArrivals(value) != nil }
        guard key.isEmpty, let record = state.shard, let move = SlotMove(value) else { return false }
        if move.slots.isEmpty { return move.isForRules && move.peer == record.shard && move.phase != .taking }
        if move.phase == .finished || move.phase == .cleaning { return true }
        let own: SlotSet = record.slots.slots(of: record.shard)
        let shared: Int = own.count + move.slots.count - SlotSet(own.ranges + move.slots.ranges).count
        return record.isOther(move.peer) && move.isSource == move.isOutgoing && shared == (move.isSource ? move.slots.count : 0)
    }

    static func index(_ execution: Execution) { execution.shard?.moves.store.load(execution) }
}
