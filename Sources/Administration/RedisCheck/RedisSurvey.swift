import Base
import Client
import RESP
import Transfer

/// What `kvctl check-redis` reads from a Redis server. It changes nothing.
package struct RedisSurvey {
    /// The number of keys per database whose type is read.
    static let sampleKeys: Int = 10_000
    private static let timeout: Nanoseconds = .milliseconds(10_000)

    package var info: ServerInfo
    package var parameters: [(name: String, value: String)] = []
    package var modules: [String] = []
    /// The lines of ACL LIST.
    package var users: [[UInt8]] = []
    /// How many of the sampled keys have each type.
    package var types: [String: Int] = [:]
    /// The keywords of each command's options, from COMMAND DOCS. The names are in lower case.
    package var options: [String: Set<String>] = [:]
    /// The commands that the server refused, with its errors.
    package var refusals: [(command: String, error: String)] = []
    /// Nil if they were not probed.
    package var methods: ImportMethods?

    package init(info: String) { self.info = ServerInfo(info) }

    init(_ connection: Connection) throws(Failure) {
        let reply: Reply = try connection.ask(["INFO", "all"], deadline: monotonicNow() + RedisSurvey.timeout)
        if reply.isError {
            let advice: String = reply.text?.hasPrefix("NOAUTH") == true ? " Use --redis-password-file." : ""
            throw Failure("\(connection.address) refused INFO: \(printable(reply.text ?? "error"))\(advice)")
        }
        self.init(info: reply.text ?? "")
        let words: [String] = try ask(connection, "CONFIG", "GET", "*")?.map { $0.text ?? "" } ?? []
        parameters = stride(from: 1, to: words.count, by: 2).map { (words[$0 - 1], words[$0]) }.sorted { $0.name < $1.name }
        modules = try ask(connection, "MODULE", "LIST")?.compactMap { $0.elements?.dropFirst().first?.text }.sorted() ?? []
        for case .bulk(let line) in try ask(connection, "ACL", "LIST") ?? [] { users.append(line) }
        if !isBeforeRedis7 { addOptions(of: try ask(connection, "COMMAND", "DOCS") ?? []) }
        for database in info.databases { try sample(database.number, connection) }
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

    private mutating func accept(_ reply: Reply, to command: String) -> [Reply]? {
        if !reply.isError { return reply.elements ?? [] }
        if !refusals.contains(where: { $0.command == command }) { refusals.append((command, reply.text ?? "error")) }
        return nil
    }

    private mutating func sample(_ database: Int, _ connection: Connection) throws(Failure) {
        if database != 0, try ask(connection, "SELECT", "\(database)") == nil { return }
        let writer = CommandWriter(ByteBuffer())
        var cursor: String = "0"
        for _ in 0..<RedisSurvey.sampleKeys / 500 {
            guard let parts = try ask(connection, "SCAN", cursor, "COUNT", "500"), parts.count == 2 else { return }
            var count: Int = 0
            for case .bulk(let name) in parts[1].elements ?? [] {
                writer.command([Array("TYPE".utf8), name])
                count += 1
            }
            let deadline: Instant = monotonicNow() + RedisSurvey.timeout
            if count > 0 { try connection.send(writer.buffer, deadline: deadline) }
            for _ in 0..<count {
                let reply: Reply = try connection.reply(deadline: deadline)
                if accept(reply, to: "TYPE") != nil, let type = reply.text { types[type, default: 0] += 1 }
            }
            cursor = parts[0].text ?? "0"
            if cursor == "0" { return }
        }
    }
}
