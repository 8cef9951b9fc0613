import Foundation
import Glibc
import RESP
import Testing

extension ClusterTests {
    /// Importing from a real redis-server, and exporting to another one.
    @Suite(.enabled(if: Programs.has("redis-server"), "needs redis-server (Debian: redis-server)"))
    struct Transfer {
        @Test func everyTypeIsImportedAndExported() throws {
            let source = try RedisProcess()
            var client = try source.client()
            for command in Transfer.commands { #expect(!(try client.call(command)).isError, "\(command.prefix(3))") }
            let file = try source.save()
            try TestCluster.run { cluster in
                let node = cluster.nodes[1]
                let imported = try Run([
                    Programs.tool, "--server", "127.0.0.1:\(node.clientPort)", "import", "--json", file,
                ])
                #expect(imported.ending == .exited(0), "\(imported)")
                #expect(imported.output.contains("\"imported\":\(Transfer.keys),\"kept\":0"), "\(imported)")
                let inside = try Client(port: cluster.nodes[2].clientPort)
                try Transfer.expectEqual(client, inside)
                // A second import overwrites nothing, unless --replace is given.
                let again = try Run([Programs.tool, "--server", "127.0.0.1:\(node.clientPort)", "import", file])
                #expect(again.ending == .exited(1) && again.output.contains("\(Transfer.keys) already existed"), "\(again)")
                let over = try Run([Programs.tool, "--server", "127.0.0.1:\(node.clientPort)", "import", "--replace", file])
                #expect(over.ending == .exited(0), "\(over)")
                try Transfer.expectEqual(client, inside)

                // The exported RDB version can't store field TTLs, so the fields are exported without them.
                #expect(try inside.call("HEXPIRE", "hash", "100000", "FIELDS", "1", "f").elements == [.integer(1)])
                let target = try RedisProcess(prepare: { path in
                    let exported = try Run([Programs.tool, "--server", "127.0.0.1:\(node.clientPort)", "export", path])
                    #expect(exported.ending == .exited(0), "\(exported)")
                    #expect(exported.output.contains("1 hashes had fields with a TTL"), "\(exported)")
                    let refused = try Run([Programs.tool, "--server", "127.0.0.1:\(node.clientPort)", "export", path])
                    #expect(refused.ending == .exited(1) && refused.errors.contains("already exists"), "\(refused)")
                })
                try Transfer.expectEqual(client, try target.client())
                client = try source.client()

                let directory = try TemporaryDirectory()
                let tool = [Programs.tool, "--server", "127.0.0.1:\(node.clientPort)"]
                let expiry = try inside.call("HPEXPIRETIME", "hash", "FIELDS", "1", "f")
                #expect(try Run(tool + ["export", "--rdb-version", "12", "\(directory.path)/12.rdb"]).ending == .exited(0))
                _ = try inside.call("FLUSHALL")
                #expect(try Run(tool + ["import", "\(directory.path)/12.rdb"]).ending == .exited(0))
                #expect(try inside.call("HPEXPIRETIME", "hash", "FIELDS", "1", "f") == expiry)
                try Transfer.expectEqual(client, inside)
            }
        }

        @Test func functionsAreImportedAndExported() throws {
            let source = try RedisProcess()
            let client = try source.client()
            for name in ["one", "two"] {
                let code = "#!lua name=\(name)\nredis.register_function('\(name)', function() return '\(name)' end)"
                #expect(try client.call("FUNCTION", "LOAD", code).text == name)
            }
            _ = try client.call("SET", "k", "v")
            let file = try source.save()
            try TestCluster.run { cluster in
                let server = [Programs.tool, "--server", "127.0.0.1:\(cluster.nodes[0].clientPort)"]
                let other = try Client(port: cluster.nodes[1].clientPort)
                let alone = try Run(server + ["import", "--database", "0", file])
                #expect(alone.ending == .exited(0) && !alone.output.contains("libraries"), "\(alone)")
                #expect(try other.call("FUNCTION", "LIST").elements == [])
                let first = try Run(server + ["import", "--replace", file])
                #expect(
                    first.ending == .exited(0) && first.output.contains("2 of 2 function libraries were loaded"), "\(first)")
                #expect(try other.call("FCALL", "two", "0").text == "two")
                let again = try Run(server + ["import", file])
                #expect(again.ending == .exited(1) && again.output.contains("  2 libraries already existed"), "\(again)")
                // A function of the same name in another library is refused, not replaced.
                _ = try other.call("FUNCTION", "FLUSH")
                _ = try other.call(
                    "FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('one', function() return 'own' end)")
                let refused = try Run(server + ["import", "--replace", file])
                #expect(
                    refused.ending == .exited(1) && refused.output.contains("first error: ERR Function one already exists"),
                    "\(refused)")

                let target = try RedisProcess(prepare: { path in
                    let exported = try Run(server + ["export", path])
                    #expect(exported.ending == .exited(0) && exported.output.contains("2 function libraries"), "\(exported)")
                })
                let copy = try target.client()
                #expect(try copy.call("FCALL", "one", "0").text == "own")
                #expect(try copy.call("FCALL", "two", "0").text == "two")
                #expect(try copy.call("GET", "k").text == "v")
            }
        }

        @Test func aDamagedFileChangesNothing() throws {
            let source = try RedisProcess()
            let client = try source.client()
            for number in 0..<100 { _ = try client.call("SET", "k\(number)", "value \(number)") }
            let file = try source.save()
            var bytes = try Data(contentsOf: URL(filePath: file))
            bytes[bytes.count / 2] ^= 1
            try bytes.write(to: URL(filePath: file))
            let other = try RedisProcess()
            let words = [Programs.tool, "--server", "127.0.0.1:\(other.port)", "import", file]
            let result = try Run(words)
            #expect(result.ending == .exited(1) && result.errors.contains("can't import"), "\(result)")
            #expect(try other.client().call("DBSIZE") == .integer(0))
            try Data("something else".utf8).write(to: URL(filePath: file))
            #expect(try Run(words).errors.contains("it is not an RDB file"))
            try Data("REDIS0099".utf8).write(to: URL(filePath: file))
            #expect(try Run(words).errors.contains("it has RDB version 99"))
        }

        /// From a file with many problems, every supported key is imported and the rest is reported. Terminal escape sequences in
        /// the file are neutralized.
        @Test func supportedKeysAreImportedAndTheRestIsReported() throws {
            func text(_ text: String) -> [UInt8] { [UInt8(text.utf8.count)] + Array(text.utf8) }
            func string(_ name: String, _ value: String) -> [UInt8] { [0] + text(name) + text(value) }
            let records: [[UInt8]] = [
                [250] + text("redis-ver") + text("8.2.\u{1B}[31m3"), [246] + text("lib") + text("LUA") + [0] + text("code"),
                [254, 0, 251, 6, 0, 244, 1, 6, 0], string("a", "1"),
                // An empty list, a damaged list, an array, and a hash with a field TTL.
                [1] + text("empty") + [0], [10] + text("bad\u{1B}[2J") + text("no list"),
                [28] + text("array") + [1, 0, 0, 0, 1, 0x61],
                [22] + text("hash") + [1, 0x81, 0, 0, 3, 0xBB, 0x2C, 0xC3, 0xD8, 0] + text("f") + text("v"),
                [254, 17], string("far", "away"), [254, 3], string("b", "2"),
            ]
            let directory = try TemporaryDirectory()
            let file = "\(directory.path)/dump.rdb"
            let bytes = Array("REDIS0014".utf8) + records.flatMap { $0 } + [255] + [UInt8](repeating: 0, count: 8)
            try Data(bytes).write(to: URL(filePath: file))
            try TestCluster.run { cluster in
                let words = [Programs.tool, "--server", "127.0.0.1:\(cluster.nodes[0].clientPort)", "import", file]
                let result = try Run(words)
                #expect(result.ending == .exited(1), "\(result)")
                let lines = result.output.split(separator: "\n").map(String.init)
                #expect(
                    lines.first?.hasPrefix("imported 3 of 7 keys from '\(file)' (RDB version 14, redis 8.2.31m3) in ") == true)
                #expect(
                    Array(lines.dropFirst()) == [
                        "  1 were empty collections and were skipped",
                        "  1 were refused; the first, \"bad\\x1b[2J\": ERR Bad data format: a packed collection is damaged",
                        "  skipped 1 as unsupported: function libraries in the Redis 7.0 release candidate format",
                        "  skipped 1 as unsupported: arrays",
                        "  skipped 1 as unsupported: keys of database 17 (a cluster has 0 to 15)",
                    ])
                // A smaller file with one unsupported record, which --skip-unsupported allows.
                let part = Array("REDIS0014".utf8) + records[1] + string("c", "3") + [255] + [UInt8](repeating: 0, count: 8)
                try Data(part).write(to: URL(filePath: file))
                #expect(try Run(words).ending == .exited(1))
                #expect(try Run(words + ["--replace", "--skip-unsupported"]).ending == .exited(0))
                let client = try Client(port: cluster.nodes[1].clientPort)
                #expect(try client.call("DEL", "c") == .integer(1))
                #expect(try client.call("GET", "a").text == "1")
                #expect(try client.call("HPEXPIRETIME", "hash", "FIELDS", "1", "f").elements == [.integer(4_102_444_800_000)])
                #expect(try client.call("DBSIZE") == .integer(2))
                #expect(try client.call("SELECT", "3").text == "OK")
                #expect(try client.call("GET", "b").text == "2")
            }
        }

        // MARK: data

        private static func numbers(_ range: Range<Int>) -> [String] { range.map { "\($0)" } }

        /// All types in all encodings, in two databases, some with TTLs.
        private static let commands: [[String]] = [
            ["SET", "integer", "-123"], ["SET", "text", "hello"], ["SET", "long", String(repeating: "abc", count: 5000)],
            ["SET", "expires", "x", "PXAT", "4102444800123"], ["SETRANGE", "zeros", "100000", "end"],
            ["RPUSH", "list", "a", "1", "-5", "100000", "5000000000", ""],
            ["RPUSH", "longlist"] + (0..<5000).map { "element \($0)" }, ["RPUSH", "wide", String(repeating: "w", count: 30_000)],
            ["SADD", "integers"] + numbers(0..<100), ["SADD", "manyintegers"] + numbers(-300..<1000),
            ["SADD", "words", "x", "y", "17"], ["SADD", "manywords"] + (0..<1000).map { "w\($0)" },
            ["ZADD", "ranking", "1", "a", "2.5", "b", "-inf", "c", "inf", "d", "1e-10", "e"],
            ["ZADD", "manyranks"] + (0..<1000).flatMap { ["\(Double($0) / 7)", "m\($0)"] },
            ["HSET", "hash", "f", "v", "1", "2"], ["HSET", "manyfields"] + (0..<1000).flatMap { ["f\($0)", "v\($0)"] },
            ["SELECT", "3"], ["SET", "elsewhere", "y"], ["PEXPIREAT", "elsewhere", "4102444800456"], ["SELECT", "0"],
        ]

        /// The number of keys that the commands create.
        private static let keys = 17

        /// Reads every key from both servers and expects equal data.
        private static func expectEqual(_ first: Client, _ second: Client) throws {
            for database in ["0", "3"] {
                #expect(try first.call("SELECT", database) == second.call("SELECT", database))
                #expect(try first.call("DBSIZE") == second.call("DBSIZE"))
                let names = try first.call("KEYS", "*").elements ?? []
                for name in names.compactMap(\.text) {
                    #expect(try first.call("PEXPIRETIME", name) == second.call("PEXPIRETIME", name), "\(name)")
                    let type = try first.call("TYPE", name)
                    #expect(try second.call("TYPE", name) == type, "\(name)")
                    let read: [String] =
                        switch type.text {
                        case "string": ["GET", name]
                        case "list": ["LRANGE", name, "0", "-1"]
                        case "set": ["SORT", name, "ALPHA"]
                        case "zset": ["ZRANGE", name, "0", "-1", "WITHSCORES"]
                        default: ["HGETALL", name]
                        }
                    let (one, two) = (try first.call(read), try second.call(read))
                    #expect(comparable(one, type.text) == comparable(two, type.text), "\(name)")
                }
            }
            _ = try first.call("SELECT", "0")
            _ = try second.call("SELECT", "0")
        }

        /// Normalizes a reply for comparison: scores as numbers, and hash pairs sorted.
        private static func comparable(_ reply: Reply, _ type: String?) -> [String] {
            let words = reply.elements?.compactMap(\.text) ?? [reply.text ?? "\(reply)"]
            switch type {
            case "zset": return words.enumerated().map { $0 % 2 == 1 ? Double($1).map { "\($0)" } ?? $1 : $1 }
            case "hash":
                return stride(from: 0, to: words.count - 1, by: 2).map { "\(words[$0]) \(words[$0 + 1])" }.sorted()
            default: return words
            }
        }
    }
}

/// A redis-server process for one test.
final class RedisProcess {
    let port: UInt16
    private let ports: Ports
    private let directory: TemporaryDirectory
    private let process: ChildProcess
    private var file: String { "\(directory.path)/dump.rdb" }

    /// Starts the server.
    ///
    /// - Parameter prepare: receives the path of the RDB file that the server loads at start-up.
    init(prepare: (String) throws -> Void = { _ in }) throws {
        directory = try TemporaryDirectory()
        ports = try Ports(1)
        port = ports.numbers[0]
        try prepare("\(directory.path)/dump.rdb")
        let log = "\(directory.path)/log"
        process = try ChildProcess(
            [
                "redis-server", "--port", "\(port)", "--bind", "127.0.0.1", "--save", "", "--dir", directory.path,
                "--dbfilename", "dump.rdb",
            ], output: log, errors: log)
        let port = port
        try eventually("redis-server answers", seen: { TemporaryDirectory.tail(log) }) {
            guard let client = try? Client(port: port) else { return false }
            return (try? client.call("PING")) == .simple(Array("PONG".utf8))
        }
    }

    deinit { process.kill() }

    func client() throws -> Client { try Client(port: port) }

    /// Runs SAVE and returns the path of the RDB file.
    func save() throws -> String {
        let reply = try client().call("SAVE")
        if reply.isError { throw TestFailure("SAVE: \(reply)") }
        return file
    }
}
