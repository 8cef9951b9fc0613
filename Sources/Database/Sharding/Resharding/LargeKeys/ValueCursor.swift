import Base
import Structures

/// How much of a large key the source has sent. It depends on the content alone, so it means the same on every replica.
///
///     UInt8 `Stage` | UInt8 1 with a journal | a UInt64 each: position, rank, id (two), offset | the group's name
struct ValueCursor: Equatable {
    /// Raw values are part of the state file format.
    enum Stage: UInt8 {
        /// The target may still have an earlier copy.
        case start = 0
        /// Bytes, members, list elements or stream nodes.
        case elements = 1
        /// Parts of the consumer group `group`. The groups before it are complete.
        case consumers = 2
        case pending = 3
        case done = 4
        /// A stream's idempotent ids, which follow its groups. Since cluster version 7.
        case producers = 5
    }

    var stage: Stage = .start
    /// Whether the key's collection holds the `EditJournal`. Otherwise the key's version shows whether it has changed.
    var isAttached: Bool = false
    /// What comes next: an offset in a string, a member's hash, a consumer's number, an idempotent id's hash, or else an index.
    var position: UInt64 = 0
    /// How many members with the hash `position` are sent.
    var rank: Int = 0
    /// The stream's nodes or the group's pending entries before this id are sent.
    var id: StreamID = .zero
    /// How many bytes of the next element's edit are sent.
    var offset: Int = 0
    /// In a JSON document, a `JSONCopyCursor`.
    var group: [UInt8] = []

    var encoded: [UInt8] {
        ByteBuffer.bytes { value in
            value.append([stage.rawValue, isAttached ? 1 : 0])
            for number in [position, UInt64(rank), id.milliseconds, id.sequence, UInt64(offset)] { value.append(integer: number) }
            value.append(group)
        }
    }
}

extension ValueCursor {
    init?(_ value: ByteView) {
        guard value.count >= 42, let stage = Stage(rawValue: value[0]), value[1] <= 1 else { return nil }
        let numbers: [UInt64] = (0..<5).map { value.integer(at: 2 + $0 * 8, as: UInt64.self) }
        if max(numbers[1], numbers[4]) > UInt32.max { return nil }
        self.init(
            stage: stage, isAttached: value[1] == 1, position: numbers[0], rank: Int(numbers[1]),
            id: StreamID(milliseconds: numbers[2], sequence: numbers[3]), offset: Int(numbers[4]),
            group: value.dropFirst(42).array)
    }
}
