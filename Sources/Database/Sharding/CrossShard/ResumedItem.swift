import Base
import RESP

/// An item that comes from the state instead of the log: a parked command, a message of the shard to itself, or the reply of a
/// transaction.
struct ResumedItem {
    enum Outcome {
        case execute
        case refuse(String)
        /// It is a `TransactionRequest`, whose transaction has ended.
        case answer(TransactionReply)
    }

    /// The encoded item.
    let bytes: ByteBuffer
    /// Only its node and incarnation are used.
    let sender: ClientReference
    let number: UInt64
    let outcome: Outcome
}

extension ResumedItem {
    /// Copies the item.
    init(_ item: ByteView, of sender: ClientReference, number: UInt64, outcome: Outcome) {
        bytes = ByteBuffer(capacity: item.count)
        bytes.append(item)
        (self.sender, self.number, self.outcome) = (sender, number, outcome)
    }
}

extension StateMachine.Item {
    /// Decodes what `append` wrote. The arguments point into `encoded`.
    init?(_ encoded: ByteView, of sender: ClientReference, number: UInt64, into arguments: Arguments) {
        var reader: ByteReader = ByteReader(encoded)
        guard let item = CommandBatch.item(&reader, end: encoded.count, arguments: arguments), item.kind.isUnfragmented,
            reader.remaining == 0
        else { return nil }
        self.init(
            kind: item.kind, owner: sender.owner, incarnation: sender.incarnation, number: number, connection: item.connection,
            database: item.database, version: item.version, user: item.user, tracksAccess: item.tracksAccess)
    }

    func append(_ arguments: Arguments, to buffer: ByteBuffer) {
        CommandBatch.appendItem(
            kind, database: database, connection: connection, version: version, user: user, tracksAccess: tracksAccess,
            arguments: arguments, to: buffer)
    }
}
