import Base
import Database
import RESP

/// What a client has sent since MULTI: the words of its commands, as the log's item will have them (`TransactionItem`).
final class QueuedTransaction {
    /// The bytes of all words, and at the end the table of the item.
    let bytes = ByteBuffer(capacity: 1000)
    /// Where the words lie in them.
    let words = Arguments()
    /// How many words each command has.
    private let counts = ByteBuffer(capacity: 16)
    private(set) var commands = 0
    /// A command was refused: EXEC carries out nothing.
    private(set) var isFailed = false
    /// One of the commands changes data, or waits for the end of CLIENT PAUSE as if it did.
    private(set) var hasWrites = false
    /// One of them may make the data grow.
    var mayGrow = false
    /// One of them may change what the connection's next commands mean (SELECT, HELLO, CLIENT).
    private(set) var changesConnection = false
    /// One of them is answered by the node itself; SELECT is not.
    var hasLocal = false
    /// What its commands are expected to reply with, where that is stored data (`WriteSubmitter`); nil: none does.
    private(set) var expectedBytes: Int?

    /// Adds a command.
    ///
    /// - Parameter changesNoData: whether it writes nothing though it is of those that may.
    func append(_ arguments: Arguments, _ command: Command, changesNoData: Bool = false) {
        check(!isFailed, "nothing is kept of a transaction that failed")
        for index in 0..<arguments.count {
            words.append(offset: bytes.count, count: arguments[index].count)
            bytes.append(arguments[index])
        }
        counts.append(variable: UInt64(arguments.count))
        commands += 1
        let mayWrite = command.flags.contains(.write) || command.flags.contains(.mayReplicate)
        if mayWrite && !changesNoData && !command.categories.contains(.transaction) { hasWrites = true }
        if command.scope == .local { changesConnection = true }
    }

    /// Notes that a command replies with stored data.
    func expect(bytes: Int) { expectedBytes = (expectedBytes ?? 0) + bytes }

    /// Forgets the commands, whose EXEC is refused.
    func fail() {
        isFailed = true
        bytes.removeAll(keeping: 256)
        words.removeAll(over: .empty)
        counts.removeAll(keeping: 256)
    }

    /// Ends it: afterwards `words` are the item's.
    func close(watches: Bool, once id: ByteView?) {
        check(!isFailed, "only a whole transaction is carried out")
        let start = bytes.count
        let flags = (watches ? TransactionItem.watches : 0) | (id == nil ? 0 : TransactionItem.once)
        TransactionItem.beginTable(flags: flags, commands: commands, to: bytes)
        bytes.append(counts.view)
        if let id { bytes.append(id) }
        words.append(offset: start, count: bytes.count - start)
        words.rebase(bytes.view)
    }
}
