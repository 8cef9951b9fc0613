import Base
import Client
import Database
import Glibc
import RESP

/// The second pass of an import.
struct ImportRun {
    /// Which command a reply belongs to.
    private enum Step {
        /// A key's SET or RESTORE. It carries the value if that was sent unchanged, to diagnose a rejection.
        case key(Name, RDBType, ByteView?)
        /// A command that builds a `StagedValue`.
        case part
        /// A command that must find the temporary key of a `StagedValue` intact.
        case lease
        /// A command whose reply the run waits for.
        case question
    }

    private enum Name {
        case inFile(ByteView)
        /// It is compressed or an integer in the file.
        case decoded([UInt8])
    }

    /// The results so far. A class, because the pipeline's reply handler shares it.
    private final class Outcome {
        var report: ImportReport
        /// The first problem with the current `StagedValue`.
        var stagingError: String?
        /// The reply to the last question.
        var answer: Reply?

        init(_ report: ImportReport) { self.report = report }

        func handle(_ step: Step, _ reply: Reply) {
            let error = reply.isError ? reply.text ?? "error" : nil
            switch step {
            case .part: stagingError = stagingError ?? error
            case .lease: stagingError = stagingError ?? error ?? (reply == .integer(1) ? nil : StagedValue.lostError)
            case .question: answer = reply
            case .key(let key, let type, let value):
                if let error {
                    // The server's error has no details, so decode the value here to find the cause.
                    let problem = reply.errorCode == .generic ? value.flatMap { Outcome.problem(type, $0) } : nil
                    switch key {
                    case .inFile(let name): report.note(refusal: error, problem, key: name)
                    case .decoded(let name): name.withView { report.note(refusal: error, problem, key: $0) }
                    }
                } else if case .null = reply {
                    report.kept += 1
                } else {
                    report.imported += 1
                }
            }
        }

        /// Decodes a value and returns the error, if any.
        private static func problem(_ type: RDBType, _ value: ByteView) -> RDBError? {
            let reader = RDBReader(value)
            return withExtendedLifetime(reader) {
                do throws(RDBError) {
                    _ = try RDBDecoder(reader, seed: 1).value(type)
                    return nil
                } catch {
                    return error
                }
            }
        }
    }

    let file: MappedFile
    let connection: Connection
    let replaces: Bool
    /// The only database to import, or nil for all of them.
    let chosen: Int?
    var bar: ProgressBar
    private let outcome: Outcome
    private let pipeline: Pipeline<Step>
    private var database = 0
    private let nowMilliseconds: Int64 = wallMilliseconds()
    /// The value whose temporary key may exist.
    private var staged: StagedValue?
    private var rules: PlacementRules = PlacementRules()

    var report: ImportReport { outcome.report }

    init(file: MappedFile, connection: Connection, replaces: Bool, chosen: Int?, report: ImportReport, bar: ProgressBar) {
        self.file = file
        self.connection = connection
        self.replaces = replaces
        self.chosen = chosen
        self.bar = bar
        let outcome = Outcome(report)
        self.outcome = outcome
        pipeline = Pipeline(connection) { outcome.handle($0, $1) }
        connection.stop = StopSignals()
    }

    /// Sends the functions and all keys.
    ///
    /// A node waits for the replies of one shard before it sends to the next, so a pipeline is fast only within a shard. If slots
    /// move meanwhile, the import only gets slower.
    mutating func send() throws(Failure) {
        let shards: [Reply] = Array((try connection.askForShards()?.elements ?? []).prefix(ShardID.countMax))
        var slots: SlotMap = SlotMap(shardCount: max(1, shards.count))
        for (shard, element) in zip(slots.shards, shards) {
            slots = slots.assigning(SlotSet(ofShard: element) ?? SlotSet(), to: shard, epoch: 0)
        }
        if slots.shardCount > 1 {
            // A user who may not ask imports more slowly.
            let reply: Reply = try connection.ask(["KV.SHARD", "RULES"], deadline: monotonicNow() + .milliseconds(10_000))
            rules = PlacementRules(reply: reply) ?? PlacementRules()
        }
        for shard in slots.shards { try send(keysOf: shard, in: slots) }
    }

    /// After an error or a signal: collects the outstanding replies, removes a temporary key, and describes what remains.
    mutating func abandon() -> String {
        bar.clear()
        connection.stop = nil
        pipeline.deadline = monotonicNow() + .milliseconds(10_000)
        // On another connection, the DEL could overtake commands that create the key again.
        let isSettled: Bool = (try? pipeline.drain()) != nil
        if isSettled { try? discardStaged() }
        var text: String =
            "kvctl imported \(isSettled ? "" : "at least ")\(grouped(Double(report.imported))) of \(counted(report.keys, "key")), "
            + "each with its whole value. Run the import again to add the others; --replace also overwrites existing keys."
        if let staged {
            text += "\nThe temporary key \(ReplyText.quoted(staged.name)) may remain in database \(database); delete it."
        }
        return text
    }

    /// Reads the file once, and sends one shard's keys. The functions go with the first shard.
    private mutating func send(keysOf shard: ShardID, in slots: SlotMap) throws(Failure) {
        var reader: RDBFileReader
        do throws(RDBFileError) {
            reader = try RDBFileReader(file.view, comparesChecksum: false)
            reader.now = nowMilliseconds
        } catch {
            throw Failure("can't import '\(file.path)': \(error.text)")
        }
        while let record = try next(&reader) {
            switch record {
            case .function(let source?) where shard == .first: try send(library: source)
            case .key(let key) where slots.shardCount == 1 || slots.owner(of: key.name, rules) == shard: try send(key)
            default: break
            }
            let done: Int = (shard.rawValue * file.view.count + reader.offset) / slots.shardCount
            bar.show(done, of: file.view.count, keys: outcome.report.imported)
        }
        try pipeline.drain()
    }

    private func next(_ reader: inout RDBFileReader) throws(Failure) -> RDBFileReader.Record? {
        do throws(RDBFileError) {
            while true {
                let record = try reader.next()
                switch record {
                case .end: return nil
                case .function: if chosen == nil { return record }
                case .key(let key): if chosen.map({ $0 == key.database }) ?? true { return record }
                default: break
                }
            }
        } catch {
            throw Failure("'\(file.path)' changed during the import: \(error.text)")
        }
    }

    /// The masters of a Redis Cluster usually have the same libraries, so an identical one is no conflict.
    private func send(library source: ByteView) throws(Failure) {
        let load: [String] = ["FUNCTION", "LOAD"] + (replaces ? ["REPLACE"] : [])
        let reply: Reply = try ask(load.map { Array($0.utf8) } + [source.array])
        if reply.isRedisError(.libraryExists) {
            let existing: [Reply] = try ask(["FUNCTION", "LIST", "WITHCODE"].map { Array($0.utf8) }).elements ?? []
            if existing.contains(where: { $0.value(named: "library_code") == .bulk(source.array) }) {
                outcome.report.libraries.identical += 1
                return
            }
        }
        outcome.report.libraries.note(reply)
    }

    private mutating func send(_ key: RDBFileReader.Key) throws(Failure) {
        if ImportCommand.unsupported(key) != nil { return }
        let attributes = key.attributes
        if let deadline = attributes.expiryTime, deadline <= nowMilliseconds {
            outcome.report.expired += 1
            return
        }
        if key.database != database {
            let reply: Reply = try ask([Array("SELECT".utf8), Array("\(key.database)".utf8)])
            if reply.isError { throw Failure("SELECT \(key.database): \(reply.text ?? "error")") }
            database = key.database
        }
        if key.decompressedBytes > ImportCommand.restoreBytesMax && RDBRebuild.canRebuild(key.type) { return try rebuild(key) }
        if !ImportCommand.writeSet(key, replaces: replaces, to: pipeline.writer) {
            ImportCommand.writeRestore(key, replaces: replaces, to: pipeline.writer)
        }
        let isNameInFile: Bool = (0..<file.view.count).contains(key.name.start - file.view.start)
        let name: Name = isNameInFile ? .inFile(key.name) : .decoded(key.name.array)
        try pipeline.written(.key(name, key.type, key.isValueInFile ? key.value : nil))
    }

    /// Imports a large value as a `StagedValue`.
    private mutating func rebuild(_ key: RDBFileReader.Key) throws(Failure) {
        if !replaces {
            let reply: Reply = try ask([Array("EXISTS".utf8), key.name.array])
            if reply.isError { throw Failure("EXISTS: \(reply.text ?? "error")") }
            if reply != .integer(0) {
                outcome.report.kept += 1
                return
            }
        }
        let value: StagedValue
        do throws(RDBError) { value = try StagedValue(key, rules: rules) } catch {
            return outcome.report.note(refusal: "its value can't be read", error, key: key.name)
        }
        staged = value
        var error: String? = try build(value, expiryTime: key.attributes.expiryTime)
        if error == nil {
            let reply: Reply = try ask(value.command(replaces ? "RENAME" : "RENAMENX", key.name.array))
            if reply.isError {
                error = reply.text ?? "error"
            } else if reply == .integer(0) {
                outcome.report.kept += 1
            } else {
                outcome.report.imported += 1
                staged = nil
            }
        }
        if let error {
            let now: Int64 = wallMilliseconds()
            if key.attributes.expiryTime ?? .max <= now || value.hasOnlyExpiredFields(at: now) {
                outcome.report.expired += 1
            } else {
                outcome.report.note(refusal: error, key: key.name)
            }
        }
        try discardStaged()
    }

    /// Returns the server's error, or nil if the temporary key has the whole value and its expiry time.
    private func build(_ value: StagedValue, expiryTime: Int64?) throws(Failure) -> String? {
        outcome.stagingError = nil
        var renewal: Instant?
        try value.build { (command: ByteView) throws(Failure) -> Bool in
            pipeline.writer.buffer.append(command)
            // The first command and the lease leave together, so that the key is never left without a TTL.
            pipeline.register(.part)
            let now: Instant = monotonicNow()
            if now >= renewal ?? now {
                pipeline.writer.command(value.lease(renews: renewal != nil))
                pipeline.register(.lease)
                renewal = now + .milliseconds(1000)
            }
            try pipeline.proceed()
            return outcome.stagingError == nil
        }
        try pipeline.drain()
        if let error = outcome.stagingError { return error }
        pipeline.writer.command(value.expiry(expiryTime))
        try pipeline.written(.lease)
        try pipeline.drain()
        return outcome.stagingError
    }

    private mutating func discardStaged() throws(Failure) {
        guard let value = staged else { return }
        let reply: Reply = try ask(value.command("DEL"))
        // A user who may not write the key has not created it either.
        if reply.isError, let error = reply.text, !(reply.errorCode == .noPermission && error == outcome.stagingError) {
            throw Failure("can't delete a temporary key: \(error)")
        }
        staged = nil
    }

    /// Sends a command after all others, and returns its reply.
    private func ask(_ command: [[UInt8]]) throws(Failure) -> Reply {
        pipeline.writer.command(command)
        try pipeline.written(.question)
        try pipeline.drain()
        guard let answer = outcome.answer.take() else { unreachable("a drained pipeline has delivered every reply") }
        return answer
    }
}
