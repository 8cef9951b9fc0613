import Base
import Client
import RESP
import Structures
import Transfer

/// What `kvctl check-redis` reads from a Redis server. It changes nothing.
package struct RedisSurvey {
    /// The number of keys per database whose type is read.
    static let sampleKeys: Int = 10_000
    /// It reads sampled JSON documents that take this much memory in all, and none that would block the server for long.
    private static let documentBytesMax: Int64 = 64 << 20
    private static let largeDocumentBytes: Int64 = 4 << 20
    private static let documentsPerRequest: Int = 20
    private static let timeout: Nanoseconds = .milliseconds(10_000)

    package var info: ServerInfo
    package var parameters: [(name: String, value: String)] = []
    package var modules: [String] = []
    /// The lines of ACL LIST.
    package var users: [[UInt8]] = []
    package var sample: ImportPlan.Sample = ImportPlan.Sample()
    /// The keywords of each command's options, from COMMAND DOCS. The names are in lower case.
    package var options: [String: Set<String>] = [:]
    /// The commands that the server refused, with its errors.
    package var refusals: [(command: String, error: String)] = []
    package var methods: ImportMethods = ImportMethods()
    private var documentBytes: Int64 = 0

    package init(info: String) { self.info = ServerInfo(info) }

    init(_ connection: Connection) throws(Failure) {
        let reply: Reply = try connection.ask(["INFO", "all"], deadline: monotonicNow() + RedisSurvey.timeout)
        if reply.isError {
            let advice: String = reply.errorCode == .noAuthentication ? " Use --redis-password-file." : ""
            throw Failure("\(connection.address) refused INFO: \(printable(reply.text ?? "error"))\(advice)")
        }
        self.init(info: reply.text ?? "")
        let words: [String] = try ask(connection, "CONFIG", "GET", "*")?.map { $0.text ?? "" } ?? []
        parameters = stride(from: 1, to: words.count, by: 2).map { (words[$0 - 1], words[$0]) }.sorted { $0.name < $1.name }
        modules = try ask(connection, "MODULE", "LIST")?.compactMap { $0.elements?.dropFirst().first?.text }.sorted() ?? []
        for case .bulk(let line) in try ask(connection, "ACL", "LIST") ?? [] { users.append(line) }
        if !isBeforeRedis7 { addOptions(of: try ask(connection, "COMMAND", "DOCS") ?? []) }
        try readModules(connection)
        for database in info.databases { try takeSample(database.number, connection) }
    }

    private mutating func readModules(_ connection: Connection) throws(Failure) {
        let list: IndexList = try IndexList { (command: [[UInt8]]) throws(Failure) in
            try connection.ask(words: command, deadline: monotonicNow() + RedisSurvey.timeout)
        }
        sample.indexes = list.indexes
        if let refusal = list.refusal, !list.lacksSearch { _ = accept(refusal, to: "FT._LIST or FT.INFO") }
        let used: [String] = info.fields.keys.filter { $0.hasPrefix("cmdstat_") && info.number("calls", in: $0) > 0 }
            .map { $0.dropFirst("cmdstat_".count).lowercased() }.sorted()
        if used.isEmpty { return }
        let flags: Reply = try connection.ask(["COMMAND", "INFO"] + used, deadline: monotonicNow() + RedisSurvey.timeout)
        for (name, command) in zip(used, accept(flags, to: "COMMAND") ?? []) {
            let words: [String] = command.elements?.dropFirst(2).first?.elements?.compactMap(\.text) ?? []
            if words.contains("write") { sample.add(write: name, isOfModule: words.contains("module")) }
        }
    }

    /// Such a server has no COMMAND DOCS, and no statistics of subcommands.
    var isBeforeRedis7: Bool { info["redis_version"].flatMap { Int($0.prefix { $0 != "." }) }.map { $0 < 7 } ?? false }

    /// Takes names and descriptions of commands, in turns.
    private mutating func addOptions(of commands: [Reply]) {
        func keywords(_ description: Reply) -> [String] {
            (description.value(named: "arguments")?.elements ?? []).flatMap { (argument: Reply) -> [String] in
                keywords(argument) + (argument.value(named: "token")?.text.map { [$0.uppercased()] } ?? [])
            }
        }
        for index in stride(from: 1, to: commands.count, by: 2) {
            options[(commands[index - 1].text ?? "").lowercased()] = Set(keywords(commands[index]))
            addOptions(of: commands[index].value(named: "subcommands")?.elements ?? [])
        }
    }

    /// The elements of the reply; nil after noting a refusal.
    private mutating func ask(_ connection: Connection, _ command: String...) throws(Failure) -> [Reply]? {
        accept(try connection.ask(command, deadline: monotonicNow() + RedisSurvey.timeout), to: command[0])
    }

    /// The replies that are no errors, with their keys.
    private mutating func ask(_ connection: Connection, _ command: String..., ofEach keys: [[UInt8]]) throws(Failure) -> [(
        [UInt8], Reply
    )] {
        let writer: CommandWriter = CommandWriter(ByteBuffer())
        for key in keys { writer.command(command.map { Array($0.utf8) } + [key]) }
        let deadline: Instant = monotonicNow() + RedisSurvey.timeout
        if !keys.isEmpty { try connection.send(writer.buffer, deadline: deadline) }
        var replies: [([UInt8], Reply)] = []
        for key in keys {
            let reply: Reply = try connection.reply(deadline: deadline)
            if accept(reply, to: command[0]) != nil { replies.append((key, reply)) }
        }
        return replies
    }

    private mutating func accept(_ reply: Reply, to command: String) -> [Reply]? {
        if !reply.isError { return reply.elements ?? [] }
        if !refusals.contains(where: { $0.command == command }) { refusals.append((command, reply.text ?? "error")) }
        return nil
    }

    private mutating func takeSample(_ database: Int, _ connection: Connection) throws(Failure) {
        if database != 0, try ask(connection, "SELECT", "\(database)") == nil { return }
        var cursor: String = "0"
        for _ in 0..<RedisSurvey.sampleKeys / 500 {
            guard let parts = try ask(connection, "SCAN", cursor, "COUNT", "500"), parts.count == 2 else { return }
            let names: [[UInt8]] = (parts[1].elements ?? []).compactMap { if case .bulk(let name) = $0 { name } else { nil } }
            var documents: [[UInt8]] = []
            for (name, reply) in try ask(connection, "TYPE", ofEach: names) {
                guard let type = reply.text else { continue }
                sample.types[type, default: 0] += 1
                if type == "\(ValueType.json.name)" { documents.append(name) }
            }
            try readDocuments(documents, connection)
            cursor = parts[0].text ?? "0"
            if cursor == "0" { return }
        }
    }

    private mutating func readDocuments(_ keys: [[UInt8]], _ connection: Connection) throws(Failure) {
        var rest: ArraySlice<[UInt8]> = keys[...]
        while !rest.isEmpty && documentBytes < RedisSurvey.documentBytesMax {
            let names: [[UInt8]] = Array(rest.prefix(RedisSurvey.documentsPerRequest))
            rest = rest.dropFirst(names.count)
            var small: [[UInt8]] = []
            for case (let name, .integer(let bytes)) in try ask(connection, "MEMORY", "USAGE", ofEach: names) {
                documentBytes += max(0, min(bytes, RedisSurvey.largeDocumentBytes))
                if bytes <= RedisSurvey.largeDocumentBytes { small.append(name) }
            }
            for case (let name, .bulk(let payload)) in try ask(connection, "DUMP", ofEach: small) {
                sample.add(document: payload, key: name)
            }
        }
    }
}
