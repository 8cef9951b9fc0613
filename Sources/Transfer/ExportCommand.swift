import Base
import Client
import Database
import Glibc
import RESP
import Structures

/// `kvctl export FILE.rdb`: writes a cluster's keys to a file that redis-server can load.
///
/// Keys are scanned while clients keep writing, so the file is not a point-in-time view. A key that exists throughout the export
/// is included, with a value that it had at some time during the export.
package enum ExportCommand {
    /// The COUNT of each SCAN.
    static let scanCount = 512
    /// Bytes to buffer before writing to the file.
    static let writeBytes = 1 << 20

    /// Runs the export, prints a summary and returns the exit code. `tool` is stored in the file's header.
    package static func run(_ request: TransferRequest, version: UInt16, tool: String) throws(Failure) -> Int32 {
        let isJSON = request.isJSON
        let connection = try request.connect()
        // Handle signals, so that the partly written file is deleted.
        let link: MirrorLink = MirrorLink("", connection, timeout: MirrorLink.dataTimeout, stop: StopSignals())
        let started = monotonicNow()
        let file = try NewFile(request.path, replaces: request.replaces)
        let fields: [(name: String, value: String)] = [
            ("redis-ver", RedisVersion.text), ("redis-bits", "64"), ("ctime", "\(wallMilliseconds() / 1000)"),
            ("coracle-tool", tool),
        ]
        var run = ExportRun(
            link: link, file: file, writer: RDBFileWriter(auxiliaryFields: fields, version: version),
            version: version, bar: ProgressBar("exporting", isWanted: !isJSON))
        defer { run.bar.clear() }
        if request.database == nil { try run.exportLibraries() }
        if request.database ?? 0 == 0 { try run.listIndexes() }
        if let database = request.database {
            guard try run.export(database) else { throw Failure("there is no database \(database)") }
            try run.countKeys(besides: database)
        } else {
            var database = 0
            while database < ImportCommand.databases, try run.export(database) { database += 1 }
        }
        // The cluster may have got its second shard meanwhile.
        _ = try connection.coveringAllShards()
        try run.finish()
        run.bar.clear()
        let seconds = Double((monotonicNow() - started).rawValue) / 1e9
        run.report(seconds).print(asJSON: isJSON)
        return 0
    }
}

/// The state of an export in progress.
struct ExportRun {
    private let connection: Connection
    private let reader: KeyReader
    let file: NewFile
    var writer: RDBFileWriter
    /// The RDB version of the file.
    let version: UInt16
    var bar: ProgressBar
    private var account: KeyAccount = KeyAccount()
    /// The exported keys of the current database that have a TTL.
    private var expiringKeys: Int = 0
    private var databases: [Int] = []
    /// Hashes whose field TTLs were dropped, because the exported RDB version can't store them.
    private var withoutFieldTTLs = 0
    /// Streams that lost their idempotent ids, or whose released entries got a consumer.
    private var downgradedStreams: Int = 0
    private var jsonDocuments: Int = 0
    private var bloomFilters: Int = 0
    private var indexes: OmittedIndexes = OmittedIndexes(names: [])
    private var written = ExportDigest()

    /// If DBSIZE and SCAN repeat their numbers so often, no writer causes the difference.
    private static let recountsMax: Int32 = 10

    init(link: MirrorLink, file: NewFile, writer: RDBFileWriter, version: UInt16, bar: ProgressBar) {
        connection = link.connection
        reader = KeyReader(MirrorSide(.coracle(isSharded: false), [link]))
        reader.refusal = { .fatal("can't read key '\(String(decoding: $1, as: UTF8.self))': \($2.text ?? "error")") }
        self.file = file
        self.writer = writer
        self.version = version
        self.bar = bar
    }

    private var keys: Int { written.keys }
    private var libraries: Int { written.libraries }

    private func ask(_ arguments: [String]) throws(Failure) -> Reply {
        let reply = try connection.ask(arguments)
        if reply.isError { throw Failure("\(arguments[0]): \(reply.text ?? "error")") }
        return reply
    }

    /// Writes the function libraries. They belong to no database and precede the keys.
    mutating func exportLibraries() throws(Failure) {
        let reply = try connection.ask(["FUNCTION", "DUMP"])
        // The server predates functions.
        if reply.isRedisError(.unknownCommand) { return }
        guard case .bulk(let payload) = reply else { throw Failure("FUNCTION DUMP: \(reply.text ?? "not a payload")") }
        guard let sources = DumpedKey.libraries(in: payload) else {
            throw Failure("FUNCTION DUMP: its payload is damaged, or has an unknown version")
        }
        for source in sources {
            source.withView {
                writer.append(library: $0)
                written.add(library: $0)
            }
        }
    }

    /// A user who may not list them gets no note.
    mutating func listIndexes() throws(Failure) {
        indexes = OmittedIndexes(names: try connection.ask(["FT._LIST"]).elements?.compactMap(\.text) ?? [])
    }

    /// Writes all keys of a database. Returns false if the database does not exist.
    mutating func export(_ database: Int) throws(Failure) -> Bool {
        let selected = try connection.ask(["SELECT", "\(database)"])
        if selected.isError {
            guard try endsDatabases(selected, at: database) else {
                throw Failure(
                    "SELECT \(database): \(selected.text ?? "error"). The file would lack keys; use a node's ordinary port (its "
                        + "--listen), and a user who may select every database")
            }
            return false
        }
        let total: Int = try keyCount()
        expiringKeys = 0
        var (scan, listed): (KeyScan, Int) = (KeyScan(database: database), 0)
        while !scan.isDone {
            let names: [[UInt8]] = try nextPage(of: &scan)
            var first = 0
            while first < names.count {
                let last = min(first + reader.batchKeys, names.count)
                do throws(MirrorError) { try export(names[first..<last], database) } catch { throw error.failure }
                first = last
                bar.show(listed + last, of: max(total, listed + last), keys: keys)
            }
            listed += names.count
        }
        account.read += listed
        if max(total, listed) > 0 { databases.append(database) }
        if listed < total { try countUnlistedKeys(in: database, total: total, listed: listed) }
        return true
    }

    /// Accounts for the other databases, as far as the user may count their keys.
    mutating func countKeys(besides database: Int) throws(Failure) {
        var sizes: DatabaseSizes = DatabaseSizes(ServerInfo(try connection.ask(["INFO", "keyspace"]).text ?? ""))
        // INFO has the counts of other shards only after a delay.
        for other in 0..<ImportCommand.databases where try !connection.ask(["SELECT", "\(other)"]).isError {
            sizes[other] = try keyCount()
        }
        sizes[database] = nil
        account.read += sizes.keyCount
        account.leaveOut(sizes.keyCount, as: .otherDatabase)
    }

    private func keyCount() throws(Failure) -> Int {
        guard case .integer(let count) = try ask(["DBSIZE"]) else { throw Failure("DBSIZE: not a number") }
        return Int(min(count, 1 << 50))
    }

    private func nextPage(of scan: inout KeyScan) throws(Failure) -> [[UInt8]] {
        try scan.take(page: try ask(["SCAN", scan.cursor, "COUNT", "\(ExportCommand.scanCount)"]))
    }

    /// Finds out why SCAN has listed fewer keys than DBSIZE counted. If nothing explains it, they stay unaccounted for.
    private mutating func countUnlistedKeys(in database: Int, total: Int, listed: Int) throws(Failure) {
        account.read += total - listed
        if try keyCount() != total { return account.leaveOut(total - listed, as: .deleted) }
        let expired: Int = try retainedExpiredKeyCount(in: database)
        if expired >= total - listed { return account.leaveOut(total - listed, as: .expired) }
        for attempt in 0..<ExportRun.recountsMax {
            if try keyCount() != total { return account.leaveOut(total - listed, as: .deleted) }
            // The pauses differ, so that a client that sets and deletes a key in a loop can't keep in step.
            poll(nil, 0, attempt)
            var (scan, count): (KeyScan, Int) = (KeyScan(database: database), 0)
            while !scan.isDone { count += try nextPage(of: &scan).count }
            if count != listed { return account.leaveOut(total - listed, as: .deleted) }
        }
        if try keyCount() != total { return account.leaveOut(total - listed, as: .deleted) }
        account.leaveOut(expired, as: .expired)
    }

    /// A Redis that is paused or is a replica counts expired keys, and SCAN doesn't remove them. This is their upper bound.
    private func retainedExpiredKeyCount(in database: Int) throws(Failure) -> Int {
        let info: ServerInfo = ServerInfo(try connection.ask(["INFO"]).text ?? "")
        let count: Int = info.number("expires", in: "db\(database)") - expiringKeys
        if count <= 0 || info["coracle_version"] != nil { return 0 }
        if info["role"] == "slave" { return count }
        return try WritePause.isActive(on: try Connection(to: connection.address)) ? count : 0
    }

    /// Whether no keys lie in a database that SELECT has refused, or in a later one. A cluster port refuses databases that exist.
    private func endsDatabases(_ refusal: Reply, at database: Int) throws(Failure) -> Bool {
        if database == 0 { return false }
        if refusal.isRedisError(.noSuchDatabase) { return true }
        return try !DatabaseSizes(ServerInfo(ask(["INFO", "keyspace"]).text ?? "")).keys.contains { $0 >= database }
    }

    /// Writes one batch of keys.
    private mutating func export(_ names: ArraySlice<[UInt8]>, _ database: Int) throws(MirrorError) {
        let reader: KeyReader = reader
        var bytes: Int = 0
        func take(_ name: [UInt8], _ key: DumpedKey?) throws(MirrorError) {
            // The key was deleted or expired after SCAN returned it.
            guard let key else { return account.leaveOut(as: .deleted) }
            bytes += key.payload.count
            do throws(Failure) { try append(name, key, database) } catch { throw .fatal(error) }
        }
        for name in try reader.read(names, take) {
            try take(name, try reader.alone(name, requiresOneVersion: true) { Console.error("warning: \($0)\n") })
        }
        reader.adapt(toBytes: bytes)
    }

    private mutating func append(_ name: [UInt8], _ key: DumpedKey, _ database: Int) throws(Failure) {
        var payload: [UInt8] = key.payload
        if let older = key.downgradingStream(to: version) {
            downgradedStreams += 1
            payload = older.payload
        } else if version < RDBFormat.versionWithFieldExpiries, let plain = key.splitFieldTTLs() {
            withoutFieldTTLs += 1
            payload = plain.payload
        }
        let problem: String? = payload.withView { (payload: ByteView) -> String? in
            guard let (value, needed) = DumpPayload.open(payload), !value.isEmpty else {
                return "its payload is damaged, or has an unknown version"
            }
            if needed > version { return "its payload has RDB version \(needed), but the file has version \(version)" }
            name.withView { (name: ByteView) in
                writer.append(name, value: value, expiryTime: key.expiryTime, database: database)
                written.add(name, type: UInt16(value[0]), value.dropFirst(1), deadline: key.expiryTime, database: database)
            }
            if value[0] == RDBType.module2.byte && RDBFileReader.moduleName(of: value.dropFirst(1)) == "\(ValueType.json.name)" {
                jsonDocuments += 1
            }
            if FilterModule.isFilter(value) { bloomFilters += 1 }
            return nil
        }
        if let problem { throw Failure("can't export key '\(String(decoding: name, as: UTF8.self))': \(problem)") }
        try written.requireLoadable(file.path)
        if key.expiryTime != nil { expiringKeys += 1 }
        if writer.pendingBytes >= ExportCommand.writeBytes {
            let file = file
            try writer.take { (view) throws(Failure) in try file.write(view) }
        }
    }

    /// Reads the file back, and publishes it only if it contains what was exported.
    mutating func finish() throws(Failure) {
        let (file, written, stop) = (file, written, connection.stop)
        var account: KeyAccount = account
        defer { self.account = account }
        try writer.finish { (view) throws(Failure) in try file.write(view) }
        try file.finish { (view) throws(Failure) in
            let found: ExportDigest
            do throws(RDBFileError) { found = try ExportDigest(reading: view) } catch {
                throw Failure("'\(file.path)' failed verification: \(error.text)")
            }
            if found != written { throw Failure("'\(file.path)' failed verification: its keys differ from the exported ones") }
            account.written = found.keys
            try account.requireBalance(
                "The server counts keys that SCAN and DUMP don't return, so '\(file.path)' was not written")
            // A signal during the last batch or the verification must not publish the file either.
            try stop?.check()
        }
    }

    func report(_ seconds: Double) -> Report {
        var text: String =
            "exported \(grouped(Double(keys))) keys to '\(file.path)' (\(grouped(Double(file.bytesWritten))) bytes, "
            + "RDB version \(version)) in \(fixed(seconds, 1)) s\n\(account.text)\n"
        if libraries > 0 { text += "the file includes \(counted(libraries, "function library", "function libraries"))\n" }
        if withoutFieldTTLs > 0 {
            text += "\(withoutFieldTTLs) hashes had fields with a TTL; the fields were exported without their TTL. "
            text += "--rdb-version \(RDBFormat.versionWithFieldExpiries) keeps it\n"
        }
        if downgradedStreams > 0 {
            text +=
                "\(counted(downgradedStreams, "stream")) had idempotent ids or released entries that this RDB version can't store. "
            text += "--rdb-version \(RDBFormat.versionWrittenMax) keeps them\n"
        }
        if jsonDocuments > 0 {
            text += "the file has \(counted(jsonDocuments, "JSON document")), so Redis needs its JSON module to load it\n"
        }
        if bloomFilters > 0 {
            text += "the file has \(counted(bloomFilters, "Bloom filter")), so Redis needs its Bloom module to load it\n"
        }
        text += indexes.text
        let fields: Fields = [
            "file": file.path, "version": Int(version), "keys": keys, "libraries": libraries,
            "withoutFieldDeadlines": withoutFieldTTLs, "downgradedStreams": downgradedStreams, "jsonDocuments": jsonDocuments,
            "bloomFilters": bloomFilters,
            "databases": databases, "bytes": file.bytesWritten, "seconds": decimal(seconds, 3),
        ]
        return Report(fields + indexes.fields + account.fields, text: text)
    }
}
