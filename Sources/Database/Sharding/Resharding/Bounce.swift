import Base
import RESP

/// An item that a shard has not executed and never will, on its way back to the client's node.
///
///     UInt8 flag | varint length, error | the item
///
/// The flag is 1 if its client was blocked. Since cluster version 6 it is 2 if a slot (UInt16) follows it.
package struct Bounce {
    package let item: CommandBatch.Item
    package let words: [[UInt8]]
    package var wasBlocked: Bool = false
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
        self.slot = slot
        self.error = error.text
    }

    static func append(
        _ item: StateMachine.Item, _ arguments: Arguments, wasBlocked: Bool, slot: Int? = nil, error: String,
        to buffer: ByteBuffer
    ) {
        buffer.append(byte: slot != nil ? 2 : wasBlocked ? 1 : 0)
        if let slot { buffer.append(integer: UInt16(slot)) }
        Array(error.utf8).withView { StoredArguments.append($0, to: buffer) }
        item.append(arguments, to: buffer)
    }
}
