import Base
import Client
import Database
import RESP

/// Makes keys and function libraries in Redis equal to those in Coracle.
final class KeyCopier {
    /// The reply size that a batch aims for.
    private static let batchBytes: Int = 1 << 20
    private static let batchKeysMax: Int = 512
    /// Allows for the error in `clock`.
    private static let expiryMarginMilliseconds: Int64 = 250

    let source: MirrorLink
    let target: MirrorLink
    private let hasFieldTTLs: Bool
    private let progress: MirrorProgress
    private var database: Int = 0
    /// The later of the two servers' clocks, and when it was read.
    private var clock: (milliseconds: Int64, at: Instant) = (0, monotonicNow())
    /// The FUNCTION DUMP payload that Redis is known to match.
    private var libraries: [UInt8]?
    /// The number of keys to pass to the next `copy`, adapted to the size of the values.
    private(set) var batchKeys: Int = 16

    init(source: MirrorLink, target: MirrorLink, progress: MirrorProgress) throws(MirrorError) {
        (self.source, self.target, self.progress) = (source, target, progress)
        hasFieldTTLs = try target.ask("COMMAND", "INFO", "HPEXPIREAT").elements?.first?.elements != nil
        // Keeps these reads from affecting eviction, if the user may.
        try source.attempt("CLIENT", "NO-TOUCH", "ON")
    }

    func readClocks() throws(MirrorError) {
        let started: Instant = monotonicNow()
        let (first, second): (Int64, Int64) = (try source.time(), try target.time())
        clock = (max(first, second), monotonicNow())
        if abs(first - second) > 1000 + (clock.at - started).wholeMilliseconds {
            progress.warnOnce("the clocks of Coracle and Redis differ by more than a second, so keys expire at different times")
        }
    }

    private var horizon: Int64 {
        clock.milliseconds + (monotonicNow() - clock.at).wholeMilliseconds + KeyCopier.expiryMarginMilliseconds
    }

    func select(_ number: Int) throws(MirrorError) {
        if number == database { return }
        for link in [source, target] { try link.ask("SELECT", "\(number)") }
        database = number
    }

    /// Copies the function libraries if they differ, and returns whether they did.
    ///
    /// - Parameter readsTarget: false assumes that Redis still has the libraries of the last call.
    func copyLibraries(readsTarget: Bool) throws(MirrorError) -> Bool {
        guard case .bulk(let payload) = try source.ask("FUNCTION", "DUMP"), let wanted = DumpedKey.libraries(in: payload) else {
            throw .fatal("\(source.name) sent a FUNCTION DUMP payload that is damaged, or has an unknown version")
        }
        if payload == libraries && !readsTarget { return false }
        libraries = payload
        if case .bulk(let present) = try target.ask("FUNCTION", "DUMP"), DumpedKey.libraries(in: present) == wanted {
            return false
        }
        target.writer.command([Array("FUNCTION".utf8), Array("RESTORE".utf8), payload, Array("FLUSH".utf8)])
        try target.result(of: "FUNCTION RESTORE")
        return true
    }

    /// The names that Coracle doesn't have in the selected database.
    func missing(_ names: [[UInt8]]) throws(MirrorError) -> [[UInt8]] {
        for name in names { source.write("EXISTS", key: name) }
        var missing: [[UInt8]] = []
        for name in names where try source.result(of: "EXISTS") == .integer(0) { missing.append(name) }
        return missing
    }

    /// Copies or deletes keys of the selected database, and returns those that it wrote with their sizes.
    ///
    /// A key may change between DUMP and PEXPIRETIME. The feed then reports it again.
    ///
    /// - Parameter skipsEqual: whether to read Redis's keys too, and write only those that differ.
    func copy(_ names: ArraySlice<[UInt8]>, skipsEqual: Bool) throws(MirrorError) -> [(name: [UInt8], bytes: Int)] {
        for link in skipsEqual ? [source, target] : [source] {
            for name in names {
                link.write("DUMP", key: name)
                link.write("PEXPIRETIME", key: name)
            }
            try link.send()
        }
        var written: [(name: [UInt8], bytes: Int, replies: Int)] = []
        var bytes: Int = 0
        for name in names {
            let key: DumpedKey? = try read(name, from: source)
            bytes += key?.payload.count ?? 0
            if skipsEqual {
                let present: DumpedKey? = try read(name, from: target)
                if DumpedKey.areEqual(key, present, horizon: horizon, comparesFieldTTLs: hasFieldTTLs) {
                    if !hasFieldTTLs && key?.payload.first == RDBType.hashExpiries.byte { warnOfFieldTTLs() }
                    continue
                }
            }
            written.append((name, key?.payload.count ?? 0, write(key, as: name)))
            if target.writer.buffer.count >= KeyCopier.batchBytes { try target.send() }
        }
        for key in written { try confirm(key.name, isDeletion: key.bytes == 0, replies: key.replies) }
        batchKeys = bytes > KeyCopier.batchBytes ? max(1, batchKeys / 2) : min(KeyCopier.batchKeysMax, batchKeys * 2)
        return written.map { ($0.name, $0.bytes) }
    }

    func describe(_ name: [UInt8]) -> String {
        "key \(ReplyText.quoted(Array(name.prefix(200))))" + (database == 0 ? "" : " in database \(database)")
    }

    private func read(_ name: [UInt8], from link: MirrorLink) throws(MirrorError) -> DumpedKey? {
        let value: Reply = try link.result(of: "DUMP of \(describe(name))")
        let expiry: Reply = try link.result(of: "PEXPIRETIME of \(describe(name))")
        guard case .bulk(let payload) = value, case .integer(let time) = expiry, time != -2 else { return nil }
        return DumpedKey(payload: payload, expiryTime: time < 0 ? nil : time)
    }

    /// Writes the commands that replace one key atomically, and returns their number.
    private func write(_ key: DumpedKey?, as name: [UInt8]) -> Int {
        guard let key else {
            target.write("UNLINK", key: name)
            return 1
        }
        guard let (payload, fields) = key.splitFieldTTLs() else {
            restore(name, key.payload, key.expiryTime)
            return 1
        }
        if !hasFieldTTLs {
            warnOfFieldTTLs()
            restore(name, payload, key.expiryTime)
            return 1
        }
        // Redis and Valkey have different payloads for field TTLs, but the same command.
        target.writer.command(["MULTI"])
        restore(name, payload, key.expiryTime)
        for field in fields {
            let words: [[UInt8]] = ["HPEXPIREAT", "\(field.expiryTime)", "FIELDS", "1"].map { Array($0.utf8) }
            target.writer.command([words[0], name, words[1], words[2], words[3], field.name])
        }
        target.writer.command(["EXEC"])
        return fields.count + 3
    }

    private func warnOfFieldTTLs() {
        progress.dropsFieldTTLs = true
        progress.warnOnce("\(target.name) can't store the TTLs of hash fields, so those fields are copied without a TTL")
    }

    private func restore(_ name: [UInt8], _ payload: [UInt8], _ expiryTime: Int64?) {
        let writer: CommandWriter = target.writer
        writer.begin(6)
        writer.argument("RESTORE")
        name.withView { writer.argument($0) }
        writer.argument(text: "\(expiryTime ?? 0)")
        payload.withView { writer.argument($0) }
        writer.argument("ABSTTL")
        writer.argument("REPLACE")
    }

    private func confirm(_ name: [UInt8], isDeletion: Bool, replies: Int) throws(MirrorError) {
        for _ in 0..<replies {
            let reply: Reply = try target.reply()
            if let error = reply.isError ? reply : reply.elements?.first(where: \.isError) {
                throw target.refusal(of: "\(isDeletion ? "UNLINK" : "RESTORE") of \(describe(name))", error)
            }
            if reply == .integer(1) { progress.deleted += 1 }
        }
        if !isDeletion { progress.copied += 1 }
    }
}

extension Nanoseconds {
    fileprivate var wholeMilliseconds: Int64 { Int64(rawValue / 1_000_000) }
}
