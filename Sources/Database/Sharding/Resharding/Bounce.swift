import Base
import RESP

/// An item that a shard has not executed and never will, on its way back to the client's node.
///
///     UInt8 flag | varint length, error | the item
///
/// The flag is 1 if its client was blocked. Since cluster version 6 it is 2 if a slot (UInt16) follows it.
/// Since version 7 it is 3 if the item waits for memory, and 4 if its reply alone exceeds its node's allowance. An earlier release
/// takes both for 0.
package struct Bounce {
    enum Reason {
        /// Its slot has moved, or an earlier command of its client was bounced.
        case misrouted
        case wasBlocked
        case needsSlot(Int)
        case otherReplies
        case exceedsAllowance
    }

    package let item: CommandBatch.Item
    package let words: [[UInt8]]
    package var wasBlocked: Bool = false
    /// Other replies have taken the memory for its own.
    package var awaitsMemory: Bool = false
    /// It awaits memory, and will fit only if its node announces a larger allowance.
    package var exceedsAllowance: Bool = false
    /// The slot of the first key that a script without declared keys has tried to use.
    package var slot: Int?
    /// If it is not empty, the client gets this error. The item may then lack all arguments but its first.
    package var error: String = ""

    package init(_ item: CommandBatch.Item, _ words: [[UInt8]]) { (self.item, self.words) = (item, words) }

    package init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        let arguments: Arguments = Arguments()
        let flag: UInt8? = reader.integer(UInt8.self)
        let slot: Int? = flag == 2 ? reader.integer(UInt16.self).map { Int($0) % KeySlot.count } : nil
        guard let error = reader.word(),
            let item = CommandBatch.item(&reader, end: bytes.count, arguments: arguments), item.kind.isUnfragmented,
            error.count > 0 || item.kind != .transaction || TransactionItem.Reader(arguments) != nil
        else { return nil }
        self.init(item, (0..<arguments.count).map { arguments[$0].array })
        wasBlocked = flag == 1
        awaitsMemory = flag == 3 || flag == 4
        exceedsAllowance = flag == 4
        self.slot = slot
        self.error = error.text
    }

    static func append(
        _ item: StateMachine.Item, _ arguments: Arguments, reason: Reason, error: String,
        to buffer: ByteBuffer
    ) {
        switch reason {
        case .misrouted: buffer.append(byte: 0)
        case .wasBlocked: buffer.append(byte: 1)
        case .needsSlot(let slot):
            buffer.append(byte: 2)
            buffer.append(integer: UInt16(slot))
        case .otherReplies: buffer.append(byte: 3)
        case .exceedsAllowance: buffer.append(byte: 4)
        }
        buffer.append(word: Array(error.utf8))
        item.append(arguments, to: buffer)
    }
}
