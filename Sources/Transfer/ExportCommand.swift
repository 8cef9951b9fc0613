import Base
import Client
import Database
import RESP
import Structures

/// `kvctl export FILE.rdb`: joins the point-in-time files of a cluster's shards into one that redis-server can load.
package struct ExportCommand {
    /// One shard's keys as an RDB file, and what was left out of it.
    package struct Part {
        let file: MappedFile
        /// Nil if the file is the only source of the number of keys.
        let account: KeyAccount?
    }

    /// Bytes to buffer before writing to the file.
    static let writeBytes: Int = 1 << 20

    private let request: TransferRequest
    private let file: NewFile
    private let stop: StopSignals
    private let dropsNewerData: Bool
    private var version: UInt16 = RDBFormat.versionWritten
    private var bar: ProgressBar
    private var account = KeyAccount()
    private var written = ExportDigest()
    private var databases: Set<Int> = []
    private var withoutFieldTTLs: Int = 0
    /// Streams that lost their idempotent ids, or whose released entries got a consumer.
    private var downgradedStreams: Int = 0
    private var jsonDocuments: Int = 0
    private var bloomFilters: Int = 0
    private let value = ByteBuffer()

    /// Runs the export, prints a summary and returns the exit code.
    ///
    /// - Parameters:
    ///   - version: nil for the lowest that keeps all data.
    ///   - dropsNewerData: whether to leave out what the version can't store, instead of failing.
    ///   - tool: is stored in the file's header.
    ///   - shards: returns the parts of a cluster with several shards.
    package static func run(
        _ request: TransferRequest, version: UInt16?, dropsNewerData: Bool, tool: String,
        shards: (StopSignals) throws(Failure) -> [Part]
    ) throws(Failure) -> Int32 {
        let connection: Connection = try request.connect()
        let started: Instant = monotonicNow()
        var export: ExportCommand = try ExportCommand(request, dropsNewerData: dropsNewerData)
        defer { export.bar.clear() }
        connection.stop = export.stop
        connection.silenceMax = MirrorLink.dataTimeout
        // A user who may not list them gets no note.
        let omitted = OmittedDefinitions(
            changeRules: ServerInfo(try connection.ask(["INFO", "coracle"]).text ?? "").number("change_streams"),
            indexes: request.database ?? 0 == 0 ? try connection.ask(["FT._LIST"]).elements?.compactMap(\.text) ?? [] : [])
        let parts: [Part] = try connection.askForShards() == nil ? [export.download(from: connection)] : shards(export.stop)
        try export.write(parts, version: version, tool: tool)
        export.bar.clear()
        export.report(omitted, seconds: Double((monotonicNow() - started).rawValue) / 1e9).print(asJSON: request.isJSON)
        return 0
    }

    private init(_ request: TransferRequest, dropsNewerData: Bool) throws(Failure) {
        self.request = request
        self.dropsNewerData = dropsNewerData
        // Handle signals, so that the partly written file is deleted.
        stop = StopSignals()
        file = try NewFile(request.path, replaces: request.replaces)
        bar = ProgressBar("exporting", isWanted: !request.isJSON)
    }

    /// Encodes a shard's restored state, so that only one of them need be in memory.
    package static func part(of machine: StateMachine, account: KeyAccount, stop: StopSignals) throws(Failure) -> Part {
        let spool: SpoolFile = try SpoolFile()
        let format = RDBViewFormat(of: machine, auxiliaryFields: [], keepsFieldExpiries: true)
        guard let view = machine.openView(as: format) else { unreachable("a restored state has no open views") }
        let buffer = ByteBuffer(capacity: 2 * writeBytes)
        while !view.isComplete {
            try stop.check()
            _ = view.encode(into: buffer, budgetBytes: writeBytes)
            try spool.write(buffer.view)
            buffer.truncate(to: 0)
        }
        return Part(file: try spool.mapped(as: "a shard's keys"), account: account)
    }

    private mutating func download(from connection: Connection) throws(Failure) -> Part {
        let accepted: Reply = try connection.ask(["REPLCONF", "capa", "eof", "rdb-only", "1"])
        if accepted.isError { throw Failure("can't export; the user needs +sync +replconf %R~*", reply: accepted) }
        try connection.send(["SYNC"])
        let input = ByteBuffer(capacity: 2 * Self.writeBytes)
        let spool: SpoolFile = try SpoolFile()
        var parser = ReplicationParser(beginsWithFile: true)
        while true {
            let (event, consumed): (ReplicationParser.Event, Int) = try parser.next(in: input.view)
            switch event {
            case .refused(let reason): throw Failure("\(connection.address) sent no RDB file: \(printable(reason))")
            case .fileBytes(let bytes): try spool.write(bytes)
            case .fileEnds: return Part(file: try spool.mapped(as: "the node's file"), account: nil)
            case .incomplete:
                bar.show(status: byteSize(Int64(spool.byteCount)))
                try stop.check()
                do throws(Failure) { try connection.receive(into: input) } catch {
                    throw error == .stopped
                        ? error : Failure("the download has failed, and the node's log says why: \(error.message)")
                }
            default: break
            }
            input.consume(consumed)
        }
    }

    private func reading<Value>(_ part: Part, _ body: () throws(RDBFileError) -> Value) throws(Failure) -> Value {
        do throws(RDBFileError) { return try body() } catch { throw Failure("can't read \(part.file.path): \(error.text)") }
    }

    private mutating func write(_ parts: [Part], version wanted: UInt16?, tool: String) throws(Failure) {
        defer { withExtendedLifetime(parts) {} }
        var readers: [RDBFileReader] = []
        for part in parts { readers.append(try reading(part) { () throws(RDBFileError) in try RDBFileReader(part.file.view) }) }
        version = wanted ?? (dropsNewerData ? RDBFormat.versionWritten : UInt16(readers.map(\.version).max() ?? 0))
        let fields: [(name: String, value: String)] = [
            ("redis-ver", RedisVersion.text), ("redis-bits", "64"), ("ctime", "\(wallMilliseconds() / 1000)"),
            ("coracle-tool", tool),
        ]
        var writer = RDBFileWriter(auxiliaryFields: fields, version: version)
        for (number, part) in parts.enumerated() {
            let keys: Int = try copy(
                &readers[number], of: part, withLibraries: number == 0 && request.database == nil, to: &writer)
            account.add(part.account ?? KeyAccount(read: keys))
        }
        try finish(&writer)
    }

    /// Returns the number of keys in the part.
    private mutating func copy(_ reader: inout RDBFileReader, of part: Part, withLibraries: Bool, to writer: inout RDBFileWriter)
        throws(Failure) -> Int
    {
        let file: NewFile = file
        var keys: Int = 0
        while true {
            switch try reading(part, { () throws(RDBFileError) in try reader.next() }) {
            case .end: return keys
            case .function(let source?) where withLibraries:
                writer.append(library: source)
                written.add(library: source)
            case .key(let key):
                keys += 1
                if request.database ?? key.database == key.database {
                    try append(key, to: &writer)
                } else {
                    account.leaveOut(as: .otherDatabase)
                }
            default: break
            }
            if writer.pendingBytes < Self.writeBytes { continue }
            try writer.take { (view) throws(Failure) in try file.write(view) }
            try stop.check()
            bar.show(reader.offset, of: part.file.view.count, keys: written.keys)
        }
    }

    private mutating func append(_ key: RDBFileReader.Key, to writer: inout RDBFileWriter) throws(Failure) {
        value.truncate(to: 0)
        value.append(byte: key.type.byte)
        value.append(key.value)
        if key.type.version > version { try downgrade(key) }
        let view: ByteView = value.view
        writer.append(key.name, value: view, expiryTime: key.attributes.expiryTime, database: key.database)
        written.add(
            key.name, type: UInt16(view[0]), view.dropFirst(1), deadline: key.attributes.expiryTime, database: key.database)
        try written.requireLoadable(file.path)
        databases.insert(key.database)
        if key.jsonVersion != nil { jsonDocuments += 1 }
        if key.isFilter { bloomFilters += 1 }
    }

    /// Replaces `value` with what the file's version can store.
    private mutating func downgrade(_ key: RDBFileReader.Key) throws(Failure) {
        let name: String = describe(key: key.name.array, in: key.database)
        if !dropsNewerData {
            throw Failure(
                "\(name) needs RDB version \(key.type.version). Use that, or accept the loss of "
                    + "\(key.type == .hashExpiries ? "its fields' TTLs" : "its idempotent ids or released entries") with --drop-field-ttls"
            )
        }
        DumpPayload.appendFooterForType(to: value)
        let dumped = DumpedKey(payload: value.view.array, expiryTime: nil)
        let stream: [UInt8]? = dumped.downgradingStream(to: version)?.payload
        guard let payload = stream ?? dumped.splitFieldTTLs()?.payload else {
            throw Failure("can't export \(name) in RDB version \(version)")
        }
        if stream == nil { withoutFieldTTLs += 1 } else { downgradedStreams += 1 }
        value.truncate(to: 0)
        value.append(Array(payload.dropLast(DumpPayload.footerBytes)))
    }

    /// Reads the file back, and publishes it only if it contains what was exported.
    private mutating func finish(_ writer: inout RDBFileWriter) throws(Failure) {
        let file: NewFile = file
        let written: ExportDigest = written
        let stop: StopSignals = stop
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
            try account.requireBalance("'\(file.path)' was not written")
            // A signal during the verification must not publish the file either.
            try stop.check()
        }
    }

    private func report(_ omitted: OmittedDefinitions, seconds: Double) -> Report {
        var text: String =
            "exported \(grouped(Double(written.keys))) keys to '\(file.path)' (\(grouped(Double(file.bytesWritten))) bytes, "
            + "RDB version \(version)) in \(fixed(seconds, 1)) s\n\(account.text)\n"
        if written.libraries > 0 {
            text += "the file includes \(counted(written.libraries, "function library", "function libraries"))\n"
        }
        if version > RDBFormat.versionWritten {
            let redis: String = version == RDBFormat.versionWrittenMax ? "8.8" : version == 13 ? "8.6" : "7.4"
            text += "the file needs Redis \(redis) or newer; for Valkey or an older Redis, use --drop-field-ttls\n"
        }
        if withoutFieldTTLs > 0 { text += "\(counted(withoutFieldTTLs, "hash", "hashes")) lost the TTLs of fields\n" }
        if downgradedStreams > 0 {
            text += "\(counted(downgradedStreams, "stream")) lost idempotent ids, or released entries got a consumer\n"
        }
        if jsonDocuments > 0 {
            text += "the file has \(counted(jsonDocuments, "JSON document")), so Redis needs its JSON module to load it\n"
        }
        if bloomFilters > 0 {
            text += "the file has \(counted(bloomFilters, "Bloom filter")), so Redis needs its Bloom module to load it\n"
        }
        let fields: Fields = [
            "file": file.path, "version": Int(version), "keys": written.keys, "libraries": written.libraries,
            "withoutFieldDeadlines": withoutFieldTTLs, "downgradedStreams": downgradedStreams, "jsonDocuments": jsonDocuments,
            "bloomFilters": bloomFilters, "databases": databases.ordered(), "bytes": file.bytesWritten,
            "seconds": decimal(seconds, 3),
        ]
        return Report(fields + omitted.fields + account.fields, text: text + omitted.text)
    }
}
