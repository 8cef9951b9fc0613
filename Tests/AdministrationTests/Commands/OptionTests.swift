import Administration
import ArgumentParsing
import Foundation
import Synchronization
import Testing

@testable import TestSupport

/// Lists the global options that each command accepts, and checks the list against the parser and the kvctl binary.
@Suite struct OptionTests {
    struct Command: Sendable {
        var words: [String]
        /// A command on the local machine or on files must reject `--server` instead of ignoring it.
        var acceptsServer: Bool
        var acceptsJSON: Bool

        init(_ words: String, server: Bool, json: Bool) {
            self.words = words.split(separator: " ").map(String.init)
            acceptsServer = server
            acceptsJSON = json
        }
    }

    /// A valid command line for each command. DIR is replaced with a temporary directory.
    static let commands: [String: Command] = [
        "cluster up": Command("cluster up --detach", server: false, json: true),
        "cluster status": Command("cluster status", server: true, json: true),
        "cluster down": Command("cluster down", server: false, json: false),
        "cluster kill": Command("cluster kill 2", server: false, json: false),
        "cluster pause": Command("cluster pause 2", server: false, json: false),
        "cluster resume": Command("cluster resume 2", server: false, json: false),
        "cluster start": Command("cluster start 2", server: false, json: false),
        "status": Command("status", server: true, json: true),
        "health": Command("health --all", server: true, json: true),
        "bench": Command("bench --clients 1 --requests 1", server: true, json: true),
        "import": Command("import DIR/one.rdb", server: true, json: true),
        "export": Command("export DIR/new.rdb", server: true, json: true),
        "check-redis": Command("check-redis --config DIR/cluster.json", server: false, json: true),
        "snapshot export": Command("snapshot export DIR DIR/new.rdb", server: false, json: true),
        "transfer-leader": Command("transfer-leader --to 2", server: true, json: false),
        "upgrade finalize": Command("upgrade finalize", server: true, json: true),
        "snapshot take": Command("snapshot take DIR/new", server: true, json: true),
        "snapshot fetch": Command("snapshot fetch 7 DIR/new", server: true, json: true),
        "snapshot list": Command("snapshot list", server: true, json: true),
        "snapshot schedule": Command("snapshot schedule --every 1h DIR/new", server: true, json: true),
        "snapshot restore": Command("snapshot restore DIR/new", server: false, json: true),
        "snapshot show": Command("snapshot show DIR", server: false, json: true),
        "snapshot verify": Command("snapshot verify DIR", server: false, json: true),
        "snapshot diff": Command("snapshot diff DIR DIR", server: false, json: true),
        "snapshot diagram": Command("snapshot diagram DIR", server: false, json: false),
        "cluster add": Command("cluster add", server: false, json: true),
        "cluster remove": Command("cluster remove 2", server: false, json: true),
        "member list": Command("member list", server: true, json: true),
        "cluster add-shard": Command("cluster add-shard", server: false, json: true),
        "cluster remove-shard": Command("cluster remove-shard", server: false, json: true),
        "shard list": Command("shard list", server: true, json: true),
        "shard check": Command("shard check", server: true, json: true),
        "shard pin": Command("shard pin tag a:* b", server: true, json: true),
        "shard spread": Command("shard spread a:*", server: true, json: true),
        "shard unpin": Command("shard unpin a:*", server: true, json: true),
        "shard rules": Command("shard rules", server: true, json: true),
        "shard add": Command("shard add 1", server: true, json: true),
        "shard remove": Command("shard remove 1", server: true, json: true),
        "shard move": Command("shard move 0-9 1", server: true, json: true),
        "shard rebalance": Command("shard rebalance", server: true, json: true),
        "shard replace": Command("shard replace 1 --empty --into DIR/new", server: true, json: true),
        "shard abort": Command("shard abort", server: true, json: true),
        "member add": Command("member add h:1", server: true, json: true),
        "member remove": Command("member remove 2", server: true, json: true),
        "member replace": Command("member replace 2 h:1", server: true, json: true),
        "machine list": Command("machine list", server: true, json: true),
        "machine drain": Command("machine drain db1", server: true, json: true),
        "machine undrain": Command("machine undrain db1", server: true, json: true),
        "machine replace": Command("machine replace db1 h", server: true, json: true),
        "machine show": Command("machine show DIR/cluster.conf", server: false, json: true),
        "machine configure": Command("machine configure --into DIR --units DIR DIR/cluster.conf db1", server: false, json: true),
        "cluster stop": Command("cluster stop 2", server: false, json: false),
        "snapshot retire": Command("snapshot retire", server: true, json: false),
        "snapshot remove": Command("snapshot remove 7", server: true, json: true),
        "top": Command("top --count 1", server: true, json: true),
        "recover": Command("recover DIR", server: false, json: true),
        "log inspect": Command("log inspect DIR", server: false, json: true),
    ]

    /// The parser's error for a command line; nil if it is accepted.
    private func refusal(_ words: [String]) -> String? {
        switch Tool.command.parse(words) {
        case .run: nil
        case .failure(let error): error.message
        case .message(let text): "only a text: \(text.prefix(80))"
        }
    }

    @Test func everyCommandIsListed() {
        expectEqual(Set(Tool.command.actions.map { $0.joined(separator: " ") }), Set(OptionTests.commands.keys))
    }

    @Test(arguments: OptionTests.commands.keys.sorted())
    func globalOptionIsAcceptedOrRejectedWithAReason(_ name: String) throws {
        let command = try #require(OptionTests.commands[name])
        #expect(refusal(command.words) == nil)
        for (option, isAccepted) in [
            (["--server", "h:1"], command.acceptsServer), (["-s", "h:1"], command.acceptsServer),
            (["--json"], command.acceptsJSON),
            (["--data", "d"], true), (["--raw"], true), (["--no-raw"], true), (["-3"], true),
        ] {
            // Before the command, and after its name.
            let depth = name.split(separator: " ").count
            for words in [option + command.words, command.words[..<depth] + option + command.words[depth...]] {
                let said = refusal(Array(words))
                let expected = "'kvctl \(name)' does not take '--\(option[0] == "--json" ? "json" : "server")': it "
                #expect(isAccepted ? said == nil : said?.hasPrefix(expected) == true, "\(words): \(said ?? "taken")")
            }
        }
        // The help text must agree.
        guard case .message(let help) = Tool.command.parse(name.split(separator: " ").map(String.init) + ["--help"]) else {
            Issue.record("\(name) has no help")
            return
        }
        #expect(help.contains("--server <host:port>") == command.acceptsServer && help.contains("--json") == command.acceptsJSON)
        #expect(!help.contains("--resp3"))
    }

    @Test func globalOptionAfterARedisCommandIsFoundInEverySpelling() {
        func found(_ line: String, isQuoted: Bool = false) -> String? {
            MisplacedOption.first(in: line.split(separator: " ").map(String.init), isQuoted: isQuoted)?.spelling
        }
        let valued: [String] = [
            "--server", "-s", "--data", "--user", "--password", "--password-file", "--tls-ca-file", "--tls-cert-file",
            "--tls-key-file", "--tls-server-name",
        ]
        for option in valued {
            for line in ["del k \(option) 1", "del k \(option)=1", "del \(option) 1 k", "del k \(option)"] {
                expectEqual(found(line), option, "\(line)")
                if option != "--server" { #expect(found(line, isQuoted: true) == nil, "\(line)") }
            }
        }
        for flag in ["--json", "--raw", "--no-raw", "--resp3", "--tls", "--help", "-h", "--version"] {
            #expect(found("del k \(flag)") == flag && found("nosuch \(flag)") == flag && found("set k \(flag)") == nil)
        }
        for line in ["del k -sh:1", "del -s h:1", "set k -s=h:1,h:2", "set k --server 1"] {
            #expect(found(line) != nil && found(line, isQuoted: true) != nil, "\(line)")
        }
        for line in [
            "set --data text", "lrange k 0 -3", "rpush k 1 -3", "zadd k -inf -sm", "config set dir --raw", "del k --other",
        ] {
            #expect(found(line) == nil, "\(line)")
        }
    }

    /// With `--server`, kvctl either connects only to that server or fails without side effects.
    @Test(.long, arguments: OptionTests.commands.keys.sorted())
    func serverOptionNeverFallsBackToTheLocalCluster(_ name: String) throws {
        let command = try #require(OptionTests.commands[name])
        let place = FileManager.default.temporaryDirectory.appending(path: "kvctl-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: place, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: place) }
        let named = try Listener()
        let local = try Listener()
        let cluster = """
            {"format": 1, "clusterID": "00000000000000010000000000000002", "logLevel": "info", "options": [], "nodes": [
             {"id": 1, "client": "127.0.0.1:\(local.port)", "peer": "127.0.0.1:1", "directory": "node-1"},
             {"id": 2, "client": "127.0.0.1:\(local.port)", "peer": "127.0.0.1:2", "directory": "node-2"}]}
            """
        try Data(cluster.utf8).write(to: URL(filePath: "\(place)/cluster.json"))
        try Data("REDIS0011\0\u{1}a\u{1}b\u{FF}".unicodeScalars.map { UInt8($0.value) } + [UInt8](repeating: 0, count: 8))
            .write(to: URL(filePath: "\(place)/one.rdb"))
        let before = try FileManager.default.contentsOfDirectory(atPath: place).sorted()
        let process = Process()
        process.executableURL = URL(filePath: try Program.path("kvctl"))
        process.arguments =
            ["--data", place, "--server", "127.0.0.1:\(named.port)"]
            + command.words.map { $0.replacingOccurrences(of: "DIR", with: place) }
        process.standardOutput = FileHandle.nullDevice
        process.standardError = FileHandle.nullDevice
        // Not `waitUntilExit`: it needs a run loop, which a test's thread does not have.
        let ended = DispatchSemaphore(value: 0)
        process.terminationHandler = { _ in ended.signal() }
        try process.run()
        ended.wait()
        // The listeners close each connection at once, so every command fails.
        expectEqual(process.terminationStatus, command.acceptsServer ? 1 : 64)
        expectEqual(named.stop() > 0, command.acceptsServer)
        expectEqual(local.stop(), 0)
        try expectEqual(FileManager.default.contentsOfDirectory(atPath: place).sorted(), before)
    }
}

/// Locates the binaries of this build.
enum Program {
    static func path(_ name: String) throws -> String {
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        let own = String(decoding: buffer[..<max(0, count)].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        let places = [own] + CommandLine.arguments + [Bundle.main.executablePath ?? ""]
        let found = places.map { URL(filePath: $0).deletingLastPathComponent().appending(path: name).path }
            .first { FileManager.default.isExecutableFile(atPath: $0) }
        return try #require(found, "\(name) is built next to the tests")
    }
}

/// Accepts connections on a free port, closes them and counts them.
private final class Listener: Sendable {
    let port: UInt16
    private let descriptor: Int32
    private let count = Counter()
    private let ended = DispatchSemaphore(value: 0)

    private final class Counter: Sendable { let number = Atomic<Int>(0) }

    init() throws {
        let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, size) == 0 && listen(descriptor, 64) == 0 && getsockname(descriptor, $0, &size) == 0
            }
        }
        try #require(isBound)
        port = UInt16(bigEndian: address.sin_port)
        self.descriptor = descriptor
        let (count, ended) = (self.count, self.ended)
        Thread.detachNewThread {
            while true {
                let connection = accept(descriptor, nil, nil)
                if connection < 0 { break }
                close(connection)
                count.number.add(1, ordering: .relaxed)
            }
            ended.signal()
        }
    }

    /// Stops listening and returns the number of accepted connections.
    func stop() -> Int {
        shutdown(descriptor, Int32(SHUT_RDWR))
        ended.wait()
        close(descriptor)
        return count.number.load(ordering: .relaxed)
    }
}
