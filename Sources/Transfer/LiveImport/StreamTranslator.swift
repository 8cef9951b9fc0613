import Base
import Client
import RESP

/// Copies the commands of one master's replication stream into batches, and tracks the position. A transaction reaches the batch
/// only when it is complete, so the position always describes exactly what the batches contain.
struct StreamTranslator {
    /// The largest transaction. A batch is one argument, which is limited to 512 MiB.
    static let transactionBytesMax: Int = 500 << 20

    private(set) var position: SourcePosition
    /// The position after the last command, which may be inside a transaction.
    private var current: SourcePosition
    private var transaction: ImportBatch?
    private let shard: SourceShard

    init(at position: SourcePosition, of shard: SourceShard) {
        (self.position, current, self.shard) = (position, position, shard)
    }

    /// Takes a command of `byteCount` stream bytes.
    ///
    /// - Returns: false if only a full sync can reproduce its effect.
    mutating func take(_ arguments: Arguments, byteCount: Int, into batch: ImportBatch) throws(Failure) -> Bool {
        let name: ByteView = arguments[0]
        if name.equalsIgnoringCase("select") {
            guard arguments.count == 2, let number = parseInteger(arguments[1]), number >= 0 else {
                throw Failure("the replication stream has a malformed SELECT")
            }
            current.database = Int(number)
        } else if name.equalsIgnoringCase("multi") {
            if transaction != nil { throw Failure("the replication stream has MULTI inside a transaction") }
            transaction = ImportBatch()
        } else if name.equalsIgnoringCase("exec") {
            guard let complete = transaction.take() else { throw Failure("the replication stream has EXEC without MULTI") }
            batch.append(complete)
        } else if shard.slots != nil && (name.equalsIgnoringCase("flushall") || name.equalsIgnoringCase("flushdb")) {
            // Here it would remove the keys of the other shards too.
            return false
        } else if changesData(name) && !StreamTranslator.isSentinelHello(arguments) {
            let target: ImportBatch = transaction ?? batch
            StreamTranslator.write(arguments, to: target.writer(in: current.database))
            if target.commands.count > StreamTranslator.transactionBytesMax {
                throw Failure(
                    "a command or transaction of the source is larger than \(StreamTranslator.transactionBytesMax) bytes")
            }
        }
        current.offset += Int64(byteCount)
        if transaction == nil { position = current }
        return true
    }

    private func changesData(_ name: ByteView) -> Bool {
        // Redis replicates PFCOUNT only to update a cached count.
        if name.equalsIgnoringCase("ping") || name.equalsIgnoringCase("replconf") || name.equalsIgnoringCase("pfcount") {
            return false
        }
        return shard.providesFunctions || !name.equalsIgnoringCase("function")
    }

    private static func isSentinelHello(_ arguments: Arguments) -> Bool {
        arguments.count == 3 && arguments[0].equalsIgnoringCase("publish") && arguments[1].equals(ByteView("__sentinel__:hello"))
    }

    private static func write(_ arguments: Arguments, to writer: CommandWriter) {
        // Redis 8 accepts the condition of HEXPIRE after the fields, and replicates it there.
        if arguments.count > 6, arguments[0].equalsIgnoringCase("hpexpireat"), arguments[3].equalsIgnoringCase("fields"),
            parseInteger(arguments[4]) == Int64(arguments.count - 6)
        {
            writer.begin(arguments.count)
            for index in [0, 1, 2, arguments.count - 1] + Array(3..<arguments.count - 1) { writer.argument(arguments[index]) }
            return
        }
        guard let limit = trimLimit(arguments) else { return writer.command(arguments) }
        writer.begin(arguments.count - 2)
        for index in 0..<arguments.count where index != limit && index != limit + 1 { writer.argument(arguments[index]) }
    }

    /// The index of LIMIT in XADD or XTRIM. Redis replicates an approximate trim as an exact one but keeps its LIMIT, which
    /// replicas ignore and which is an error from anyone else.
    private static func trimLimit(_ arguments: Arguments) -> Int? {
        guard arguments[0].equalsIgnoringCase("xadd") || arguments[0].equalsIgnoringCase("xtrim") else { return nil }
        var index: Int = 2
        while index + 1 < arguments.count {
            let word: ByteView = arguments[index]
            if word.equalsIgnoringCase("limit") { return index }
            if word.equalsIgnoringCase("maxlen") || word.equalsIgnoringCase("minid") {
                index += arguments[index + 1].equalsIgnoringCase("=") ? 3 : 2
            } else if ["nomkstream", "keepref", "delref", "acked"].contains(where: word.equalsIgnoringCase) {
                index += 1
            } else {
                return nil
            }
        }
        return nil
    }
}
