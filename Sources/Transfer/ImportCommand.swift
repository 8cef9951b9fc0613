import Base
import Client
import Database
import RESP

/// `kvctl import FILE.rdb`: imports the keys of a Redis RDB file into a cluster.
///
/// The first pass validates the whole file, so that a damaged file changes nothing. The second sends the keys with SET or RESTORE.
package enum ImportCommand {
    /// Larger values are rebuilt with many small commands, because one huge RESTORE would stall other clients.
    static let restoreBytesMax = 16 << 20

    /// The number of databases in a cluster.
    static let databases = 16

    /// The report's name for the spell-check dictionaries of Redis's search module.
    static let searchDictionaries: String = "data of module scdtype00"

    /// Imports a file, prints a report and returns the exit code.
    package static func run(_ request: TransferRequest, skipsUnsupported: Bool, allowsShortenedNumbers: Bool) throws(Failure)
        -> Int32
    {
        let file: MappedFile =
            request.path == "-" ? try SpoolFile.standardInput(showsProgress: !request.isJSON) : try MappedFile(request.path)
        let started = monotonicNow()
        var report: ImportReport
        let numbers: ChangedNumbers = ChangedNumbers(allowsShortened: allowsShortenedNumbers)
        do throws(Failure) { report = try scan(file, request.database, numbers) } catch { throw error.beforeImport }
        let connection: Connection = try request.connect()
        do throws(Failure) { try report.numbers.requireConsent() } catch { throw error.beforeImport }
        if !report.indexes.wanted.isEmpty {
            let present: IndexList = try IndexList { (command: [[UInt8]]) throws(Failure) in try connection.ask(words: command) }
            for label in report.admitIndexes(into: present) { Console.error("warning: can't import the \(label)\n") }
            try report.indexes.create(beside: present, replaces: request.replaces) { (command: [[UInt8]]) throws(Failure) in
                try connection.ask(words: command)
            }
        }
        var run = ImportRun(
            file: file, connection: connection, replaces: request.replaces, chosen: request.database, report: report,
            bar: ProgressBar("importing", isWanted: !request.isJSON))
        defer { run.bar.clear() }
        do throws(Failure) { try run.send() } catch { throw Failure("\(error.message)\n\(run.abandon())") }
        run.bar.clear()
        report = run.report
        report.seconds = Double((monotonicNow() - started).rawValue) / 1e9
        Report(report.fields, text: report.text).print(asJSON: request.isJSON)
        try report.account.requireBalance("Check that the file did not change, and import it again with --replace")
        return report.exitCode(skipsUnsupported: skipsUnsupported)
    }

    /// The first pass: validates the file and counts its keys and unsupported items.
    ///
    /// - Parameter keepAlive: is called every few MiB.
    static func scan(
        _ file: MappedFile, _ chosen: Int?, _ numbers: ChangedNumbers,
        keepAlive: () throws(Failure) -> Void = {}
    )
        throws(Failure)
        -> ImportReport
    {
        func reading<Result>(_ body: () throws(RDBFileError) -> Result) throws(Failure) -> Result {
            do throws(RDBFileError) { return try body() } catch {
                let advice: String? = error == .notAnRDBFile ? ArchiveFormat.advice(for: file.view) : nil
                throw Failure("can't import '\(file.path)': \(advice ?? error.text)")
            }
        }
        var report: ImportReport = ImportReport(path: file.path, numbers: numbers)
        var reader: RDBFileReader = try reading { () throws(RDBFileError) in try RDBFileReader(file.view) }
        report.version = reader.version
        while try reading({ () throws(RDBFileError) in try scanStep(&reader, file.view, chosen, &report) }) { try keepAlive() }
        return report
    }

    /// Returns false at the end of the file.
    private static func scanStep(_ reader: inout RDBFileReader, _ view: ByteView, _ chosen: Int?, _ report: inout ImportReport)
        throws(RDBFileError) -> Bool
    {
        let end: Int = reader.offset + 4 << 20
        while reader.offset < end {
            let start: Int = reader.offset
            switch try reader.next() {
            case .end:
                if !isTransferMark(view.dropFirst(reader.offset)) {
                    report.skip("commands behind the keys, as an append-only file has them", label: "AOF commands after the keys")
                }
                return false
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
            // Redis Stack's search module writes its records even if it has no index.
            case .moduleData(_, isEmpty: true): break
            case .moduleData(RDBIndexReader.moduleName, _):
                // Indexes belong to database 0.
                if chosen ?? 0 != 0 { continue }
                if let indexes = RDBIndexReader.indexes(in: view.slice(start, reader.offset - start)) {
                    report.indexes.wanted += indexes
                } else {
                    report.skip("data of module \(RDBIndexReader.moduleName)", label: "search indexes in an unknown format")
                }
            case .moduleData(let module, _):
                let name: String = "data of module \(module)"
                report.skip(name, label: name == searchDictionaries ? "spell-check dictionaries of the search module" : nil)
            case .slotImport: report.skip("the rest of slots that were being moved", label: "unfinished slot migrations")
            case .key(let key):
                report.selection.read += 1
                if let chosen, chosen != key.database {
                    report.selection.leaveOut(as: .otherDatabase)
                    continue
                }
                report.keys += 1
                if !report.databases.contains(key.database) { report.databases.append(key.database) }
                if let name = unsupported(key) {
                    report.skip(name)
                    if key.database >= databases || UnsupportedTypes.name(of: key.type, value: key.value) == nil {
                        report.unskippableKeys = name
                    }
                    report.selection.leaveOut(as: .unsupported)
                } else if key.type == .module2 {
                    report.numbers.note(JSONComparison(storingModuleValue: key.value), key: key.name, database: key.database)
                }
                if key.attributes.hadMemberExpiries { report.skip("deadlines of members of sets", label: "TTLs of set members") }
                if key.attributes.hasModuleData {
                    report.skip("data that modules keep beside a key", label: "module metadata attached to a key")
                }
            }
        }
        return true
    }

    /// Whether the bytes after the end of the RDB data are empty or a replication EOF marker. Before version 7, `redis-cli --rdb`
    /// left this marker of 40 hexadecimal digits in the file.
    private static func isTransferMark(_ rest: ByteView) -> Bool {
        rest.isEmpty || rest.count == 40 && rest.array.allSatisfy { (0x30...0x39).contains($0) || (0x61...0x66).contains($0) }
    }

    /// Writes SET, which costs both sides much less than RESTORE. Returns false for a key that needs RESTORE.
    static func writeSet(_ key: RDBFileReader.Key, replaces: Bool, to writer: CommandWriter) -> Bool {
        let attributes: RDBFileReader.Attributes = key.attributes
        guard key.type == .string, attributes.idleSeconds == nil, attributes.frequency == nil, let value = plainString(key.value)
        else { return false }
        writer.begin((replaces ? 3 : 4) + (attributes.expiryTime == nil ? 0 : 2))
        writer.argument("SET")
        writer.argument(key.name)
        writer.argument(value)
        if !replaces { writer.argument("NX") }
        if let time = attributes.expiryTime {
            writer.argument("PXAT")
            writer.argument(text: String(max(1, time)))
        }
        return true
    }

    /// The bytes of an RDB string with a length of 6 or 14 bits. Nil if it is longer, compressed or an integer.
    private static func plainString(_ value: ByteView) -> ByteView? {
        value[0] < 0x80 ? value.dropFirst(value[0] < 0x40 ? 1 : 2) : nil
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

    private static func unreadableFilter(_ value: ByteView) -> String? {
        let reader: RDBReader = RDBReader(value)
        do throws(RDBError) {
            _ = try FilterModule.read(reader) { (_: Int) throws(RDBError) in try reader.skipString() }
            return nil
        } catch {
            return "Bloom filters that Coracle can't read (\(error.filterProblem))"
        }
    }

    /// The report's name for an unsupported key; nil if the key can be imported.
    static func unsupported(_ key: RDBFileReader.Key) -> String? {
        if key.database >= databases { return "keys of database \(key.database) (a cluster has 0 to \(databases - 1))" }
        if key.isFilter { return unreadableFilter(key.value) }
        if let version = key.jsonVersion {
            return JSONModule.versionsRead.contains(version) ? nil : "JSON documents of encoding version \(version)"
        }
        if key.type.valueType != nil && !key.type.isModule { return nil }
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

extension Failure {
    fileprivate var beforeImport: Failure { Failure("\(message)\nNothing was imported.") }
}

extension Connection {
    /// Like `ask`, for arguments that may not be text.
    package func ask(words: [[UInt8]], deadline: Instant = .never) throws(Failure) -> Reply {
        let writer: CommandWriter = CommandWriter(ByteBuffer())
        writer.command(words)
        try send(writer.buffer, deadline: deadline)
        return try reply(deadline: deadline)
    }
}

extension RDBFileReader.Key {
    var isFilter: Bool { type == .module2 && FilterModule.isNext(in: RDBReader(value)) }
}

extension FilterModule {
    /// Whether a DUMP payload holds a Bloom filter.
    static func isFilter(_ payload: ByteView) -> Bool {
        !payload.isEmpty && payload[0] == RDBType.module2.byte && isNext(in: RDBReader(payload.dropFirst(1)))
    }
}

extension RDBError {
    fileprivate var filterProblem: String { if case .invalidFilter(let problem) = self { problem } else { text } }
}
