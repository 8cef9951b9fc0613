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
    static let silenceMax: Nanoseconds = .milliseconds(60_000)

    /// Runs the export, prints a summary and returns the exit code. `tool` is stored in the file's header.
    package static func run(_ request: TransferRequest, version: UInt16, tool: String) throws(Failure) -> Int32 {
        let isJSON = request.isJSON
        let connection = try request.connect()
        // Handle signals, so that the partly written file is deleted.
        connection.stop = StopSignals()
        connection.silenceMax = silenceMax
        let started = monotonicNow()
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        let file = try NewFile(request.path, replaces: request.replaces)
        let fields: [(name: String, value: String)] = [
            ("redis-ver", RedisVersion.text), ("redis-bits", "64"), ("ctime", "\(time.tv_sec)"), ("coracle-tool", tool),
        ]
        var run = ExportRun(
            connection: connection, file: file, writer: RDBFileWriter(auxiliaryFields: fields, version: version),
            version: version, bar: ProgressBar("exporting", isWanted: !isJSON))
        defer { run.bar.clear() }
        if request.database == nil { try run.exportLibraries() }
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
        Console.output(isJSON ? run.json(seconds) : run.text(seconds))
        return 0
    }
}

/// The state of an export in progress.
struct ExportRun {
    let connection: Connection
    let file: NewFile
    var writer: RDBFileWriter
    /// The RDB version of the file.
    let version: UInt16
    var bar: ProgressBar
    private var keys = 0
    private var account: KeyAccount = KeyAccount()
    /// The exported keys of the current database that have a TTL.
    private var expiringKeys: Int = 0
    private var libraries = 0
    private var databases: [Int] = []
    /// Hashes whose field TTLs were dropped, because the exported RDB version can't store them.
    private var withoutFieldTTLs = 0
    /// Streams that lost their idempotent ids, or whose released entries got a consumer.
    private var downgradedStreams: Int = 0
    private var jsonDocuments: Int = 0
    private var written = ExportDigest()
    private let commands = ByteBuffer(capacity: 64 << 10)
    /// The number of keys per pipelined batch, adapted to the size of their values.
    private var batch = 16

    /// The target reply size per batch. The next batch grows below it and shrinks above it.
    private static let batchBytes = 1 << 20
    /// If DBSIZE and SCAN repeat their numbers so often, no writer causes the difference.
    private static let recountsMax: Int32 = 10

    init(connection: Connection, file: NewFile, writer: RDBFileWriter, version: UInt16, bar: ProgressBar) {
        self.connection = connection
        self.file = file
        self.writer = writer
        self.version = version
        self.bar = bar
    }

    private func ask(_ arguments: [String]) throws(Failure) -> Reply {
        let reply = try connection.ask(arguments)
        if reply.isError { throw Failure("\(arguments[0]): \(reply.text ?? "error")") }
        return reply
    }

    /// Writes the function libraries. They belong to no database and precede the keys.
    mutating func exportLibraries() throws(Failure) {
        let reply = try connection.ask(["FUNCTION", "DUMP"])
        // The server predates functions.
        if reply.isError && reply.text?.hasPrefix("ERR unknown command") == true { return }
        guard case .bulk(let payload) = reply else { throw Failure("FUNCTION DUMP: \(reply.text ?? "not a payload")") }
        let isValid = payload.withView { payload in
            guard let (body, _) = DumpPayload.open(payload) else { return false }
            let reader = RDBReader(body)
            return withExtendedLifetime(reader) {
                while reader.remaining > 0 {
                    guard (try? reader.byte()) == RDBFormat.library, let source = try? reader.string() else { return false }
                    writer.append(library: source)
                    written.add(library: source)
                    libraries += 1
                }
                return true
            }
        }
        if !isValid { throw Failure("FUNCTION DUMP: its payload is damaged, or has an unknown version") }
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
                let last = min(first + batch, names.count)
                try export(names[first..<last], database)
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
        if refusal.text == "ERR DB index is out of range" { return true }
        return try !DatabaseSizes(ServerInfo(ask(["INFO", "keyspace"]).text ?? "")).keys.contains { $0 >= database }
    }

    /// Writes one batch of keys.
    private mutating func export(_ names: ArraySlice<[UInt8]>, _ database: Int) throws(Failure) {
        try connection.stop?.check()
        let requests = CommandWriter(commands)
        for name in names {
            requests.command([Array("DUMP".utf8), name])
            requests.command([Array("PEXPIRETIME".utf8), name])
        }
        try connection.send(commands)
        var bytes: Int = 0
        var large: [[UInt8]] = []
        for name in names {
            let (value, expiry): (Reply, Reply) = (try connection.reply(), try connection.reply())
            if PagedValue.isTooLarge(value) {
                large.append(name)
            } else {
                bytes += try take(name, value, expiry, database)
            }
        }
        for name in large {
            let value: Reply = try readUnchanged(name)
            requests.command([Array("PEXPIRETIME".utf8), name])
            try connection.send(commands)
            bytes += try take(name, value, try connection.reply(), database)
        }
        if bytes > ExportRun.batchBytes { batch = max(1, batch / 2) } else { batch = min(256, batch * 2) }
    }

    /// Reads a value that is too large for DUMP. WATCH proves that its pages belong together.
    private func readUnchanged(_ name: [UInt8]) throws(Failure) -> Reply {
        let send: ([[UInt8]]) throws(MirrorError) -> Reply = { [connection, commands] (command: [[UInt8]]) throws(MirrorError) in
            CommandWriter(commands).command(command)
            do throws(Failure) {
                try connection.stop?.check()
                try connection.send(commands)
                return try connection.reply()
            } catch { throw .fatal(error) }
        }
        let payload: [UInt8]?
        do throws(MirrorError) {
            // The other replies of its batch may have taken the memory.
            let alone: Reply = try send([Array("DUMP".utf8), name])
            if !PagedValue.isTooLarge(alone) { return alone }
            let watched: Reply = try send([Array("WATCH".utf8), name])
            if watched.isError { return watched }
            payload = try PagedValue.payload(
                of: name, on: "\(connection.address)", warn: { Console.error("warning: \($0)\n") }, send: send)
        } catch { throw error.failure }
        _ = try ask(["MULTI"])
        if try ask(["EXEC"]).elements == nil {
            throw Failure(
                "key \(ReplyText.quoted(Array(name.prefix(200)))) is too large for DUMP, and changed while kvctl read it in pages. "
                    + "Stop its writers, or use redis-cli --rdb")
        }
        return payload.map(Reply.bulk) ?? .null
    }

    /// Writes a key, given the replies to DUMP and PEXPIRETIME. Returns the size of its value.
    private mutating func take(_ name: [UInt8], _ value: Reply, _ expiry: Reply, _ database: Int) throws(Failure) -> Int {
        if let error = [value, expiry].first(where: { $0.isError }) {
            throw Failure("can't read key '\(String(decoding: name, as: UTF8.self))': \(error.text ?? "error")")
        }
        // The key was deleted or expired after SCAN returned it.
        if expiry == .integer(-2) || value == .null { account.leaveOut(as: .deleted) }
        guard case .bulk(let payload) = value, case .integer(let time) = expiry, time != -2 else { return 0 }
        if time >= 0 { expiringKeys += 1 }
        try append(name, payload, deadline: time < 0 ? nil : time, database)
        return payload.count
    }

    private mutating func append(_ name: [UInt8], _ payload: [UInt8], deadline: Int64?, _ database: Int) throws(Failure) {
        var problem: String?
        let older: DumpedKey? = DumpedKey(payload: payload, expiryTime: nil).downgradingStream(to: version)
        if older != nil { downgradedStreams += 1 }
        (older?.payload ?? payload).withView { payload in
            guard let (body, needed) = DumpPayload.open(payload), !body.isEmpty else {
                problem = "its payload is damaged, or has an unknown version"
                return
            }
            if needed > version, needed == RDBFormat.versionWithFieldExpiries, let value = ExportRun.withoutFieldTTLs(body) {
                withoutFieldTTLs += 1
                name.withView { append($0, value.view, deadline, database) }
                return
            }
            if needed > version {
                problem = "its payload has RDB version \(needed), but the file has version \(version)"
                return
            }
            name.withView { append($0, body, deadline, database) }
        }
        if let problem { throw Failure("can't export key '\(String(decoding: name, as: UTF8.self))': \(problem)") }
        keys += 1
        if writer.pendingBytes >= ExportCommand.writeBytes {
            let file = file
            try writer.take { (view) throws(Failure) in try file.write(view) }
        }
    }

    private mutating func append(_ name: ByteView, _ value: ByteView, _ deadline: Int64?, _ database: Int) {
        writer.append(name, value: value, expiryTime: deadline, database: database)
        if value[0] == RDBType.module2.byte && RDBFileReader.moduleName(of: value.dropFirst(1)) == "\(ValueType.json.name)" {
            jsonDocuments += 1
        }
        written.add(name, type: UInt16(value[0]), value.dropFirst(1), deadline: deadline, database: database)
    }

    /// Re-encodes a hash for older RDB versions, keeping the fields but dropping their TTLs.
    private static func withoutFieldTTLs(_ body: ByteView) -> ByteBuffer? {
        let reader = RDBReader(body)
        return withExtendedLifetime(reader) {
            guard case .collection(let value)? = try? DumpPayload.value(reader, seed: 0, limits: CollectionLimits()) else {
                return nil
            }
            let buffer = ByteBuffer(capacity: body.count)
            RDBEncoder(buffer, versionMax: RDBFormat.versionWritten).append(value)
            return buffer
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

    func text(_ seconds: Double) -> String {
        "exported \(grouped(Double(keys))) keys to '\(file.path)' (\(grouped(Double(file.bytesWritten))) bytes, "
            + "RDB version \(version)) in \(fixed(seconds, 1)) s\n\(account.text)\n"
            + (libraries == 0 ? "" : "the file includes \(counted(libraries, "function library", "function libraries"))\n")
            + (withoutFieldTTLs == 0
                ? ""
                : "\(withoutFieldTTLs) hashes had fields with a TTL; the fields were exported without their TTL. "
                    + "--rdb-version \(RDBFormat.versionWithFieldExpiries) keeps it\n")
            + downgradeNote + jsonNote
    }

    private var jsonNote: String {
        jsonDocuments == 0
            ? "" : "the file has \(counted(jsonDocuments, "JSON document")), so Redis needs its JSON module to load it\n"
    }

    private var downgradeNote: String {
        if downgradedStreams == 0 { return "" }
        return
            "\(counted(downgradedStreams, "stream")) had idempotent ids or released entries that this RDB version can't store. "
            + "--rdb-version \(RDBFormat.versionWrittenMax) keeps them\n"
    }

    func json(_ seconds: Double) -> String {
        JSON.object([
            ("file", JSON.string(file.path)), ("version", "\(version)"), ("keys", "\(keys)"),
            ("libraries", "\(libraries)"),
            ("withoutFieldDeadlines", "\(withoutFieldTTLs)"), ("downgradedStreams", "\(downgradedStreams)"),
            ("jsonDocuments", "\(jsonDocuments)"),
            ("databases", "[" + databases.map { "\($0)" }.joined(separator: ",") + "]"), ("bytes", "\(file.bytesWritten)"),
            ("seconds", fixed(seconds, 3)), account.field,
        ]) + "\n"
    }
}
