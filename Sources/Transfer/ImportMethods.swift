import Base
import Client
import RESP

/// Which kinds of live import a Redis allows. Each field is the reason why one doesn't work, or nil.
///
/// The probes change nothing and start no synchronization: PSYNC and CONFIG SET get an invalid number, which Redis rejects only
/// after it has found the command and checked the permission.
package struct ImportMethods {
    package var psyncRefusal: String?
    /// CONFIG, which only the cut-over of an import by PSYNC needs.
    package var fenceRefusal: String?
    /// The reads with which an import by PSYNC compares keys and copies JSON documents.
    package var readRefusal: String?
    package var scanRefusal: String?
    package var trackingRefusal: String?
    /// The way back, `kvctl export --follow`. Permissions don't count, because it usually has another user.
    package var exportRefusal: String?
    package var hasFunctions: Bool = true

    package init() {}

    package init(_ info: ServerInfo, open: () throws(Failure) -> Connection) throws(Failure) {
        func link() throws(MirrorError) -> MirrorLink {
            try MirrorLink("Redis", timeout: MirrorLink.controlTimeout, stop: nil, open: open)
        }
        do throws(MirrorError) {
            let first: MirrorLink = try link()
            let key: String = "kvctl-check-" + String(UInt64.random(in: 0...UInt64.max), radix: 16)
            let reads: [[String]] = [
                ["SCAN", "0", "COUNT", "1"], ["DBSIZE"], ["TIME"], ["EXISTS", key], ["DUMP", key], ["PTTL", key],
            ]
            for command in reads where scanRefusal == nil {
                scanRefusal = try ImportMethods.refusal(of: command, by: first)
            }
            // Earlier versions answer an invalid offset with a full synchronization.
            if !RedisSource.canFollow(version: info["redis_version"] ?? "") {
                psyncRefusal = "an import by PSYNC needs Redis 7.0 or newer"
                exportRefusal = "it needs Redis 7.0 or newer"
            } else {
                fenceRefusal = try ImportMethods.refusal(of: ["CONFIG", "SET", "min-replicas-to-write", "x"], by: first)
                psyncRefusal = try ImportMethods.refusal(of: ["PSYNC", "?", "x"], by: first)
                if psyncRefusal == nil { psyncRefusal = try ImportMethods.refusal(of: RedisSource.greeting, by: try link()) }
                readRefusal = try ImportMethods.readRefusal(unusedKey: key, by: try link())
            }
            for command in ["RESTORE", "UNLINK", "SCAN", "DUMP", "PEXPIRETIME"] where exportRefusal == nil {
                if try ImportMethods.lacks(command, first) { exportRefusal = "the server has no \(command) command" }
            }
            hasFunctions = try !ImportMethods.lacks("FUNCTION", first)
            trackingRefusal = try RedisEnd.startTracking(try link()).map(printable)
        } catch { throw error.failure }
    }

    /// Each command goes alone, because in Redis Cluster a MOVED would abort the transaction.
    private static func readRefusal(unusedKey: String, by link: MirrorLink) throws(MirrorError) -> String? {
        let transaction: [[[UInt8]]] = StaleKeyCopier.commands(reading: [Array(unusedKey.utf8)])
        link.writer.command(LiveComparison.listLibraries)
        let libraries: [[[UInt8]]] = try link.reply().isRedisError(.unknownCommand) ? [] : [LiveComparison.listLibraries]
        let commands: [[[UInt8]]] =
            KeyScan(database: 0).commands(count: 1) + libraries + transaction.dropFirst().dropLast()
            + transaction.prefix(1) + transaction.suffix(1)
        for command in commands {
            if let refusal = try refusal(of: command.map { String(decoding: $0, as: UTF8.self) }, by: link) { return refusal }
        }
        return nil
    }

    /// Without arguments, a command that exists gets another error.
    private static func lacks(_ command: String, _ link: MirrorLink) throws(MirrorError) -> Bool {
        try link.attempt(command).isRedisError(.unknownCommand)
    }

    /// Nil if the server got as far as executing the command, or its error may pass, like MOVED.
    private static func refusal(of command: [String], by link: MirrorLink) throws(MirrorError) -> String? {
        link.writer.command(command)
        let reply: Reply = try link.reply()
        guard reply.isError, let text = reply.text, case .fatal = link.refusal(of: command[0], reply) else { return nil }
        if reply.isRedisError(.notInteger) { return nil }
        return "\(command[0]) is refused (\(printable(String(text.prefix(100)))))"
    }
}
