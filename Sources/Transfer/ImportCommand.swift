import Base
import Client
import Database
import Glibc
import RESP

/// `kvctl import FILE.rdb`: imports the keys of a Redis RDB file into a cluster.
///
/// The first pass validates the whole file, so that a damaged file changes nothing. The second sends the keys with RESTORE.
package enum ImportCommand {
    /// Larger values are rebuilt with many small commands, because one huge RESTORE would stall other clients.
    static let restoreBytesMax = 16 << 20

    /// The number of databases in a cluster.
    static let databases = 16

    /// Imports a file, prints a report and returns the exit code.
    package static func run(_ request: TransferRequest, skipsUnsupported: Bool) throws(Failure) -> Int32 {
        let file: MappedFile =
            request.path == "-" ? try SpoolFile.standardInput(showsProgress: !request.isJSON) : try MappedFile(request.path)
        let started = monotonicNow()
        var report = try scan(file, request.database)
        var run = ImportRun(
            file: file, connection: try request.connect(), replaces: request.replaces, chosen: request.database, report: report,
            bar: ProgressBar("importing", isWanted: !request.isJSON))
        defer { run.bar.clear() }
        try run.send()
        run.bar.clear()
        report = run.report
        report.seconds = Double((monotonicNow() - started).rawValue) / 1e9
        Console.output(request.isJSON ? report.json : report.text)
        return report.exitCode(skipsUnsupported: skipsUnsupported)
    }

    /// The first pass: validates the file and counts its keys and unsupported items.
    static func scan(_ file: MappedFile, _ chosen: Int?) throws(Failure) -> ImportReport {
        var report = ImportReport(path: file.path)
        do throws(RDBFileError) {
            try scan(file.view, chosen, &report)
        } catch {
            throw Failure("can't import '\(file.path)': \(error.text)")
        }
        return report
    }

    private static func scan(_ view: ByteView, _ chosen: Int?, _ report: inout ImportReport) throws(RDBFileError) {
        var reader = try RDBFileReader(view)
        report.version = reader.version
        while true {
            switch try reader.next() {
            case .end:
                if !isTransferMark(view.dropFirst(reader.offset)) {
                    report.skip("commands behind the keys, as an append-only file has them", label: "AOF commands after the keys")
                }
                return
            case .auxiliary(let name, let value):
                // KeyDB stores field TTLs as auxiliary fields after the hash.
                if name.equals(ByteView("keydb-subexpire-key")) {
                    report.skip("deadlines of fields as KeyDB has them", label: "KeyDB field TTLs")
                } else if !name.equals(ByteView("keydb-subexpire-when")) && !name.equals(ByteView("mvcc-tstamp")) {
                    report.facts.append((name.text, value.text))
                }
            case .function(nil):
                report.skip(
                    "libraries of functions as release candidates of Redis 7.0 have them",
                    label: "function libraries in the Redis 7.0 release candidate format")
            // Libraries belong to no database, so `--database` excludes them.
            case .function: if chosen == nil { report.libraries.count += 1 }
            case .moduleData(let name): report.skip("data of module \(name)")
            case .slotImport: report.skip("the rest of slots that were being moved", label: "unfinished slot migrations")
            case .key(let key):
                if let chosen, chosen != key.database { continue }
                report.keys += 1
                if !report.databases.contains(key.database) { report.databases.append(key.database) }
                if let name = unsupported(key) { report.skip(name) }
                if key.attributes.hadMemberExpiries { report.skip("deadlines of members of sets", label: "TTLs of set members") }
                if key.attributes.hasModuleData {
                    report.skip("data that modules keep beside a key", label: "module metadata attached to a key")
                }
            }
        }
    }

    /// Whether the bytes after the end of the RDB data are empty or a replication EOF marker. Before version 7, `redis-cli --rdb`
    /// left this marker of 40 hexadecimal digits in the file.
    private static func isTransferMark(_ rest: ByteView) -> Bool {
        rest.isEmpty || rest.count == 40 && rest.array.allSatisfy { (0x30...0x39).contains($0) || (0x61...0x66).contains($0) }
    }

    /// Writes the RESTORE command for a key.
    static func writeRestore(_ key: RDBFileReader.Key, replaces: Bool, to writer: CommandWriter) {
        let attributes: RDBFileReader.Attributes = key.attributes
        let payload = ByteBuffer(capacity: key.value.count + 16)
        payload.append(byte: key.type.byte)
        payload.append(key.value)
        DumpPayload.appendFooter(to: payload, version: key.type.version)
        let hasUse = attributes.idleSeconds != nil || attributes.frequency != nil
        writer.begin(5 + (replaces ? 1 : 0) + (hasUse ? 2 : 0))
        writer.argument("RESTORE")
        writer.argument(key.name)
        writer.argument(text: "\(attributes.expiryTime.map { max(1, $0) } ?? 0)")
        writer.argument(payload.view)
        writer.argument("ABSTTL")
        if replaces { writer.argument("REPLACE") }
        if let idle = attributes.idleSeconds {
            writer.argument("IDLETIME")
            writer.argument(text: "\(min(idle, 1 << 40))")
        } else if let frequency = attributes.frequency {
            writer.argument("FREQ")
            writer.argument(text: "\(frequency)")
        }
    }

    /// The report's name for an unsupported key; nil if the key can be imported.
    static func unsupported(_ key: RDBFileReader.Key) -> String? {
        if key.database >= databases { return "keys of database \(key.database) (a cluster has 0 to \(databases - 1))" }
        if key.type.valueType != nil { return nil }
        switch key.type {
        case .array: return "arrays"
        case .bitmap: return "compressed bitmaps"
        case .rate: return "rates"
        case .valkeyPathHash: return "hashes of paths"
        case .keyDBSchedule: return "scheduled scripts"
        default: return "values of module \(RDBFileReader.moduleName(of: key.value) ?? "?")"
        }
    }
}

/// The second pass of an import.
struct ImportRun {
    /// Which command a reply belongs to.
    private enum Step {
        /// A key's only or last command. It carries the value if that was sent unchanged, to diagnose a rejection.
        case key([UInt8], RDBType, ByteView?)
        /// Any earlier command of a key that is rebuilt with several commands.
        case part([UInt8])
        /// A function library.
        case library
    }

    /// The results so far. A class, because the pipeline's reply handler shares it.
    private final class Outcome {
        var report: ImportReport
        /// The key whose commands are failing. It is remembered so that the key is counted as failed only once.
        var failedParts: [UInt8]?

        init(_ report: ImportReport) { self.report = report }

        func handle(_ step: Step, _ reply: Reply) {
            let error = reply.isError ? reply.text ?? "error" : nil
            switch step {
            case .library: report.libraries.note(error)
            case .part(let key):
                if let error, failedParts != key {
                    failedParts = key
                    key.withView { report.note(refusal: error, key: $0) }
                }
            case .key(let key, let type, let value):
                if failedParts == key {
                    failedParts = nil
                } else if let error {
                    // The server's error has no details, so decode the value here to find the cause.
                    let problem = error.hasPrefix("ERR Bad data format") ? value.flatMap { Outcome.problem(type, $0) } : nil
                    key.withView { report.note(refusal: error, problem, key: $0) }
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
    private let nowMilliseconds: Int64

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
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        nowMilliseconds = Int64(time.tv_sec) * 1000 + Int64(time.tv_nsec) / 1_000_000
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
        for shard in slots.shards { try send(keysOf: shard, in: slots) }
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
            do throws(Failure) {
                switch record {
                case .function(let source?) where shard == .first: try send(library: source)
                case .key(let key) where slots.shardCount == 1 || slots.owner(of: key.name) == shard: try send(key)
                default: break
                }
            } catch {
                bar.clear()
                throw Failure(
                    "\(error.message); \(report.imported) of \(report.keys) keys were imported. Import again with --replace")
            }
            bar.show(
                (shard.rawValue * file.view.count + reader.offset) / slots.shardCount, of: file.view.count, keys: report.imported)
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

    private func send(library source: ByteView) throws(Failure) {
        pipeline.writer.command(
            ["FUNCTION", "LOAD"].map { Array($0.utf8) } + (replaces ? [Array("REPLACE".utf8)] : []) + [source.array])
        try pipeline.written(.library)
    }

    private mutating func send(_ key: RDBFileReader.Key) throws(Failure) {
        if ImportCommand.unsupported(key) != nil { return }
        let attributes = key.attributes
        if let deadline = attributes.expiryTime, deadline <= nowMilliseconds {
            outcome.report.expired += 1
            return
        }
        if key.database != database {
            try pipeline.drain()
            let reply = try connection.ask(["SELECT", "\(key.database)"])
            if reply.isError { throw Failure("SELECT \(key.database): \(reply.text ?? "error")") }
            database = key.database
        }
        if key.decompressedBytes > ImportCommand.restoreBytesMax && RDBRebuild.canRebuild(key.type) { return try rebuild(key) }
        ImportCommand.writeRestore(key, replaces: replaces, to: pipeline.writer)
        try pipeline.written(.key(key.name.array, key.type, key.isValueInFile ? key.value : nil))
    }

    /// Rebuilds a large value with many commands. Other clients can see it half built, but an import is not atomic anyway.
    private mutating func rebuild(_ key: RDBFileReader.Key) throws(Failure) {
        let name = key.name.array
        let writer = pipeline.writer
        if replaces {
            writer.command([Array("DEL".utf8), name])
            try pipeline.written(.part(name))
        } else if try exists(name) {
            outcome.report.kept += 1
            return
        }
        let reader = RDBReader(key.value, expandedBytesMax: .max)
        let value: RDBValue
        do throws(RDBError) {
            value = try RDBDecoder(reader, seed: 1).value(key.type)
        } catch {
            outcome.report.note(refusal: "its value can't be read", error, key: key.name)
            return
        }
        // The reader owns the bytes of a decompressed string.
        var failure: Failure?
        withExtendedLifetime(reader) {
            RDBRebuild.write(value, key: key.name, to: writer) {
                if failure != nil { return }
                do throws(Failure) { try pipeline.written(.part(name)) } catch { failure = error }
            }
        }
        if let failure { throw failure }
        if let deadline = key.attributes.expiryTime {
            writer.command([Array("PEXPIREAT".utf8), name, Array("\(deadline)".utf8)])
        } else {
            writer.command([Array("PERSIST".utf8), name])
        }
        try pipeline.written(.key(name, key.type, nil))
    }

    private func exists(_ name: [UInt8]) throws(Failure) -> Bool {
        try pipeline.drain()
        pipeline.writer.command([Array("EXISTS".utf8), name])
        let reply = try pipeline.ask()
        if reply.isError { throw Failure("EXISTS: \(reply.text ?? "error")") }
        return reply != .integer(0)
    }
}
