import Base
import Client
import Database
import RESP

/// Copies the commands of one master's replication stream into batches, and tracks the position. A transaction reaches the batch
/// only when it is complete, or up to a `CrossShardWrite`. So `position` and `leads` always describe exactly what the batches contain.
struct StreamTranslator {
    enum Outcome {
        case taken
        /// Only a full sync can reproduce the command's effect.
        case needsFullSync
        case pending(PendingWrite)
    }

    /// A write that the caller must execute, and then report with `finish`.
    struct PendingWrite {
        let write: CrossShardWrite
        let database: Int
        /// The position of a shard that has its part.
        let end: SourcePosition
    }

    /// The largest transaction. A batch is one argument, which is limited to 512 MiB.
    static let transactionBytesMax: Int = 500 << 20

    private(set) var position: SourcePosition
    var leads: ShardLeads
    /// Nil for a master whose indexes are not imported. As with functions, one master of a Redis Cluster provides them.
    var indexes: ReplicatedIndexes?
    /// The position after the last command, which may be inside a transaction.
    private var current: SourcePosition
    private var transaction: ImportBatch?
    private let shard: SourceShard
    /// Nil without `--skip-unsupported`.
    private let skipped: SkippedKeys?
    private let stale: StaleKeys

    init(
        at position: SourcePosition, leads: ShardLeads = ShardLeads(), of shard: SourceShard, skipped: SkippedKeys? = nil,
        stale: StaleKeys = StaleKeys()
    ) {
        self.stale = stale
        self.skipped = skipped
        (self.position, current, self.shard) = (position, position, shard)
        self.leads = leads
    }

    /// Takes a command of `byteCount` stream bytes.
    mutating func take(_ arguments: Arguments, byteCount: Int, into batch: ImportBatch, _ layout: TargetLayout) throws(Failure)
        -> Outcome
    {
        let name: ByteView = arguments[0]
        if name.equalsIgnoringCase("select") {
            guard arguments.count == 2, let number = parseInteger(arguments[1]), number >= 0 else {
                throw Failure("the replication stream has a malformed SELECT")
            }
            current.database = Int(number)
        } else if name.equalsIgnoringCase("multi") {
            if transaction != nil { throw Failure("the replication stream has MULTI inside a transaction") }
            transaction = ImportBatch(shardCount: batch.shards.count)
        } else if name.equalsIgnoringCase("exec") {
            guard let complete = transaction.take() else { throw Failure("the replication stream has EXEC without MULTI") }
            batch.append(complete)
        } else if shard.slots != nil && (name.equalsIgnoringCase("flushall") || name.equalsIgnoringCase("flushdb")) {
            // Here it would remove the keys of the other shards too.
            return .needsFullSync
        } else if let change = ReplicatedIndexes.Change(command: name) {
            let words: [[UInt8]] = (0..<arguments.count).map { arguments[$0].array }
            if change == .drop && ReplicatedIndexes.deletesDocuments(words) { return .needsFullSync }
            for command in try unappliedIndexes?.translate(change, words) ?? [] {
                (transaction ?? batch).writer(in: 0, of: 0).command(command)
            }
        } else if UnsupportedTypes.areWritten(by: arguments, layout.table) {
            try skip(arguments, transaction ?? batch, layout)
        } else if try stale.take(arguments, in: current.database, at: position, layout.table) {
            if let skipped, case .command(let command) = layout.table.resolve(arguments) {
                try skipped.note(command, arguments, in: current.database)
            }
        } else if changesData(name) && !StreamTranslator.isSentinelHello(arguments) && !StreamTranslator.isRepeat(arguments) {
            let target: ImportBatch = transaction ?? batch
            if name.equalsIgnoringCase("flushall") || name.equalsIgnoringCase("flushdb") {
                for command in unappliedIndexes?.flush() ?? [] { target.writer(in: 0, of: 0).command(command) }
            }
            let mayLackSource: Bool = try prepareForSkippedKeys(arguments, target, layout)
            switch try layout.route(arguments) {
            case .one(let number) where mayLackSource:
                writer(for: number, of: target)?.command([Array("COPY".utf8), arguments[1].array, arguments[2].array])
                writer(for: number, of: target)?.command([Array("UNLINK".utf8), arguments[1].array])
            case .one(let number): copy(arguments, to: number, of: target)
            case .all: for number in target.shards { copy(arguments, to: number, of: target) }
            case .parts(let parts): for part in parts { writer(for: part.shard, of: target)?.command(part.command) }
            case .dependent(var write):
                write.mayLackSource = mayLackSource
                if !leads.has(commandAt: current.offset, in: write.destination) { return begin(write, byteCount, batch) }
                if let removal = write.removal { writer(for: write.sources[0], of: target)?.command(removal) }
            }
            if target.largestByteCount > StreamTranslator.transactionBytesMax {
                throw Failure(
                    "a command or transaction of the source is larger than \(StreamTranslator.transactionBytesMax) bytes")
            }
        }
        current.offset += Int64(byteCount)
        settle()
        return .taken
    }

    /// Nil if shard 0, which passes the indexes on, has the current command already.
    private var unappliedIndexes: ReplicatedIndexes? { leads.has(commandAt: current.offset, in: 0) ? nil : indexes }

    /// Drops a command of an unsupported type.
    private func skip(_ arguments: Arguments, _ batch: ImportBatch, _ layout: TargetLayout) throws(Failure) {
        guard let skipped else {
            let words: [String] = (0..<min(2, arguments.count)).map { ReplyText.quoted(Array(arguments[$0].array.prefix(100))) }
            throw Failure(
                "can't import \(words.joined(separator: " ")): Coracle does not have that data type. To leave out such keys, "
                    + "run the command again with --skip-unsupported")
        }
        skipped.noteDropped(command: arguments[0])
        guard arguments.count > 1, shard.owns(arguments[1]) else { return }
        try skipped.suspect(arguments[1].array, in: current.database)
        if arguments[0].equalsIgnoringCase("restore") {
            writer(for: layout.shard(of: arguments[1]), of: batch)?.command([Array("UNLINK".utf8), arguments[1].array])
        }
    }

    /// Writes what a command needs in order to have the source's effect, although the cluster may lack its key. A master replicates
    /// a command only if it took effect, so none of this changes the result if the cluster has the key.
    ///
    /// - Returns: whether it is a RENAME or RENAMENX, which must not fail without its source.
    private func prepareForSkippedKeys(_ arguments: Arguments, _ batch: ImportBatch, _ layout: TargetLayout) throws(Failure)
        -> Bool
    {
        guard let skipped, case .command(let command) = layout.table.resolve(arguments) else { return false }
        try skipped.note(command, arguments, in: current.database)
        if command.name == "set" || command.name == "msetex" {
            let keys: [Int] = command.routingKeys(in: arguments)
            guard let last = keys.last,
                (0..<arguments.count).dropFirst(last + 2).contains(where: { arguments[$0].equalsIgnoringCase("xx") })
            else { return false }
            for index in keys where skipped.mayInclude(arguments[index], in: current.database) {
                writer(for: layout.shard(of: arguments[index]), of: batch)?.command([
                    Array("SETNX".utf8), arguments[index].array, [],
                ])
            }
        }
        guard let transfer = KeyTransfer(command, arguments, in: current.database) else { return false }
        guard skipped.mayInclude(arguments[1], in: current.database) else {
            try skipped.suspectIfKnown(transfer.destination, in: transfer.database)
            return false
        }
        try skipped.suspect(transfer.destination, in: transfer.database)
        let number: Int = transfer.destination.withView(layout.shard(of:))
        if !leads.has(commandAt: current.offset, in: number) {
            batch.writer(in: transfer.database, of: number).command([Array("UNLINK".utf8), transfer.destination])
        }
        return transfer.isRename
    }

    private mutating func settle() {
        if transaction != nil { return }
        position = current
        leads.drop(upTo: position.offset)
    }

    /// Nil if the shard has the current command already.
    private func writer(for number: Int, of batch: ImportBatch) -> CommandWriter? {
        leads.has(commandAt: current.offset, in: number) ? nil : batch.writer(in: current.database, of: number)
    }

    private func copy(_ arguments: Arguments, to number: Int, of batch: ImportBatch) {
        if let writer = writer(for: number, of: batch) { StreamTranslator.write(arguments, to: writer) }
    }

    /// `current`, as a shard stores it. The stream can resume only between transactions.
    private var partialPosition: SourcePosition {
        var partial: SourcePosition = position
        partial.extraBytes = current.offset - position.offset
        return partial
    }

    private mutating func begin(_ write: CrossShardWrite, _ byteCount: Int, _ batch: ImportBatch) -> Outcome {
        // The destination has lost writes, as after a restore, and the values that it needs are gone.
        if write.sources.contains(where: { leads.has(commandAt: current.offset, in: $0) }) { return .needsFullSync }
        if let transaction {
            batch.append(transaction)
            transaction.removeAll()
            leads.raise(batch.shards, to: partialPosition)
        }
        current.offset += Int64(byteCount)
        return .pending(PendingWrite(write: write, database: current.database, end: partialPosition))
    }

    /// Call it once the destination has committed its part.
    mutating func finish(_ pending: PendingWrite, into batch: ImportBatch) {
        if let removal = pending.write.removal {
            batch.writer(in: pending.database, of: pending.write.sources[0]).command(removal)
        }
        leads.raise(batch.shards, to: pending.end)
        settle()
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
        // Redis also replicates an add that a full filter has refused. BF.MADD has that error inside its reply, where it fails no batch.
        if let first = ExactFilters.firstItem(in: arguments) {
            writer.begin(2 + arguments.count - first)
            writer.argument("BF.MADD")
            for index in [1] + Array(first..<arguments.count) { writer.argument(arguments[index]) }
            return
        }
        guard let limit = streamOptions(arguments).limit else { return writer.command(arguments) }
        writer.begin(arguments.count - 2)
        for index in 0..<arguments.count where index != limit && index != limit + 1 { writer.argument(arguments[index]) }
    }

    /// Redis replicates a repeated idempotent XADD although it has added nothing. Only then does the ID stay `*`.
    private static func isRepeat(_ arguments: Arguments) -> Bool {
        let (_, isIdempotent, end): (Int?, Bool, Int) = streamOptions(arguments)
        return isIdempotent && end < arguments.count && arguments[end].equals(ByteView("*"))
    }

    /// Parses the options of XADD or XTRIM, which end at index `end`.
    ///
    /// `limit` is the index of LIMIT. Redis replicates an approximate trim as an exact one but keeps its LIMIT, which replicas ignore
    /// and which is an error from anyone else.
    private static func streamOptions(_ arguments: Arguments) -> (limit: Int?, isIdempotent: Bool, end: Int) {
        var (limit, isIdempotent, index): (Int?, Bool, Int) = (nil, false, 2)
        guard arguments[0].equalsIgnoringCase("xadd") || arguments[0].equalsIgnoringCase("xtrim") else { return (nil, false, 0) }
        while index + 1 < arguments.count {
            let word: ByteView = arguments[index]
            if word.equalsIgnoringCase("limit") {
                limit = limit ?? index
                index += 2
            } else if word.equalsIgnoringCase("maxlen") || word.equalsIgnoringCase("minid") {
                index += ["=", "~"].contains(where: arguments[index + 1].equalsIgnoringCase) ? 3 : 2
            } else if word.equalsIgnoringCase("idmp") || word.equalsIgnoringCase("idmpauto") {
                isIdempotent = true
                index += word.equalsIgnoringCase("idmp") ? 3 : 2
            } else if ["nomkstream", "keepref", "delref", "acked"].contains(where: word.equalsIgnoringCase) {
                index += 1
            } else {
                break
            }
        }
        return (limit, isIdempotent, index)
    }
}
