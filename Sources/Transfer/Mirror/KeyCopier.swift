import Base
import Client
import Database
import RESP

/// Makes keys and function libraries in the target equal to those in the source.
final class KeyCopier {
    /// The reply size that a batch aims for.
    private static let batchBytes: Int = 1 << 20
    private static let batchKeysMax: Int = 512
    /// Allows for the error in `clock`.
    private static let expiryMarginMilliseconds: Int64 = 250
    /// An expiry time that was computed from a TTL may be off by this much.
    private static let ttlErrorMilliseconds: Int64 = 1000

    let source: MirrorSide
    let target: MirrorSide
    private let hasFieldTTLs: Bool
    /// False for a source without PEXPIRETIME, which came with Redis 7.0.
    private let hasExpiryTimes: Bool
    private let progress: MirrorProgress
    private(set) var database: Int = 0
    /// The later of the two sides' clocks, and when it was read.
    private var clock: (milliseconds: Int64, at: Instant) = (0, monotonicNow())
    /// The FUNCTION DUMP payload that the target is known to match.
    private var libraries: [UInt8]?
    /// False once a Redis source has refused FUNCTION DUMP.
    private(set) var copiesLibraries: Bool = true
    /// The number of keys to pass to the next `copy`, adapted to the size of the values.
    private(set) var batchKeys: Int = 16
    /// Whether the target may have been sent writes that it has not answered.
    private(set) var isWriting: Bool = false
    /// What became of the names that `copy` was given, by the replies. A key that the target already had counts as written.
    var account: KeyAccount = KeyAccount()
    /// How many of those keys were equal and have a TTL.
    var equalExpiringKeys: Int = 0

    init(source: MirrorSide, target: MirrorSide, unusedKey: String, progress: MirrorProgress) throws(MirrorError) {
        (self.source, self.target, self.progress) = (source, target, progress)
        let link: MirrorLink = source.link(for: Array(unusedKey.utf8))
        // SCAN hides the keys that a user may not read, so the comparison would not miss them.
        link.writer.command(["EXISTS", unusedKey])
        try link.result(of: "a read, but kvctl must be able to read all keys")
        if source.isCoracle {
            hasExpiryTimes = true
            hasFieldTTLs = try target.first.ask("COMMAND", "INFO", "HPEXPIREAT").elements?.first?.elements != nil
        } else {
            hasExpiryTimes = try !link.attempt("PEXPIRETIME", unusedKey).isError
            hasFieldTTLs = true
        }
        // Keeps these reads from affecting eviction, if the user may.
        for link in source.links { try link.attempt("CLIENT", "NO-TOUCH", "ON") }
    }

    func readClocks() throws(MirrorError) {
        let started: Instant = monotonicNow()
        let (first, second): (Int64, Int64) = (try source.first.time(), try target.first.time())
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
        for side in [source, target] { try side.select(number) }
        database = number
    }

    /// Copies the function libraries if they differ, and returns whether they did.
    ///
    /// - Parameter readsTarget: false assumes that the target still has the libraries of the last call.
    func copyLibraries(readsTarget: Bool) throws(MirrorError) -> Bool {
        if !copiesLibraries { return false }
        let reply: Reply = try source.first.attempt("FUNCTION", "DUMP")
        if reply.isError {
            let refusal: MirrorError = source.first.refusal(of: "FUNCTION DUMP", reply)
            guard !source.isCoracle, case .fatal(let failure) = refusal else { throw refusal }
            progress.warnOnce("function libraries are not copied, because \(failure.message)")
            copiesLibraries = false
            return false
        }
        guard case .bulk(let payload) = reply, let wanted = DumpedKey.libraries(in: payload) else {
            throw .fatal("\(source.name) sent a FUNCTION DUMP payload that is damaged, or has an unknown version")
        }
        if payload == libraries && !readsTarget { return false }
        libraries = payload
        var differs: Bool = false
        for link in target.links {
            if case .bulk(let present) = try link.ask("FUNCTION", "DUMP"), DumpedKey.libraries(in: present) == wanted { continue }
            isWriting = true
            link.writer.command([Array("FUNCTION".utf8), Array("RESTORE".utf8), payload, Array("FLUSH".utf8)])
            try link.result(of: "FUNCTION RESTORE")
            isWriting = false
            differs = true
        }
        return differs
    }

    /// The names that the source doesn't have in the selected database.
    func missing(_ names: [[UInt8]]) throws(MirrorError) -> [[UInt8]] {
        for name in names { source.link(for: name).write("EXISTS", key: name) }
        try source.send()
        var missing: [[UInt8]] = []
        for name in names where try source.link(for: name).result(of: "EXISTS") == .integer(0) { missing.append(name) }
        return missing
    }

    /// Copies or deletes keys of the selected database, and returns those that it wrote with their sizes.
    ///
    /// A key may change between DUMP and PEXPIRETIME. The feed then reports it again.
    ///
    /// - Parameter skipsEqual: whether to read the target's keys too, and write only those that differ.
    func copy(_ batch: ArraySlice<[UInt8]>, skipsEqual: Bool) throws(MirrorError) -> [(name: [UInt8], bytes: Int)] {
        var bytes: Int = 0
        // The comparison is a step of its own, because Coracle takes no writes from a client that has large replies to read.
        let names: ArraySlice<[UInt8]> = skipsEqual ? try differing(batch, bytes: &bytes)[...] : batch
        try request(names, from: source)
        var written: [(name: [UInt8], bytes: Int, replies: Int)] = []
        for name in names {
            let (key, link): (DumpedKey?, MirrorLink) = (try read(name, from: source), target.link(for: name))
            if !skipsEqual { bytes += key?.payload.count ?? 0 }
            isWriting = true
            written.append((name, key?.payload.count ?? 0, write(key, as: name, to: link)))
            if link.writer.buffer.count >= KeyCopier.batchBytes { try link.send() }
        }
        try target.send()
        for key in written { try confirm(key.name, isDeletion: key.bytes == 0, replies: key.replies) }
        isWriting = false
        batchKeys = bytes > KeyCopier.batchBytes ? max(1, batchKeys / 2) : min(KeyCopier.batchKeysMax, batchKeys * 2)
        return written.map { ($0.name, $0.bytes) }
    }

    private func differing(_ names: ArraySlice<[UInt8]>, bytes: inout Int) throws(MirrorError) -> [[UInt8]] {
        for side in [source, target] { try request(names, from: side) }
        var differing: [[UInt8]] = []
        for name in names {
            var key: DumpedKey? = try read(name, from: source)
            let present: DumpedKey? = try read(name, from: target)
            bytes += key?.payload.count ?? 0
            if !hasExpiryTimes, let read = key, let time = read.expiryTime, let other = present?.expiryTime,
                abs(time - other) <= KeyCopier.ttlErrorMilliseconds
            {
                key = DumpedKey(payload: read.payload, expiryTime: other)
            }
            if !DumpedKey.areEqual(key, present, horizon: horizon, comparesFieldTTLs: hasFieldTTLs) {
                differing.append(name)
                continue
            }
            if !hasFieldTTLs && key?.payload.first == RDBType.hashExpiries.byte { warnOfFieldTTLs() }
            if key?.expiryTime != nil && present != nil { equalExpiringKeys += 1 }
            if key != nil && present != nil {
                account.written += 1
            } else {
                // A key without a TTL equals a missing one only if it is a hash whose fields have all expired.
                account.leaveOut(as: key != nil && key?.expiryTime == nil ? .expired : .deleted)
            }
        }
        return differing
    }

    func describe(_ name: [UInt8]) -> String {
        "key \(ReplyText.quoted(Array(name.prefix(200))))" + (database == 0 ? "" : " in database \(database)")
    }

    private func readsTTLs(of side: MirrorSide) -> Bool { !hasExpiryTimes && side === source }

    private func request(_ names: ArraySlice<[UInt8]>, from side: MirrorSide) throws(MirrorError) {
        for name in names {
            let link: MirrorLink = side.link(for: name)
            link.write("DUMP", key: name)
            link.write(readsTTLs(of: side) ? "PTTL" : "PEXPIRETIME", key: name)
            if readsTTLs(of: side) { link.writer.command(["TIME"]) }
        }
        try side.send()
    }

    private func read(_ name: [UInt8], from side: MirrorSide) throws(MirrorError) -> DumpedKey? {
        let link: MirrorLink = side.link(for: name)
        let value: Reply = try link.result(of: "DUMP of \(describe(name))")
        let expiry: Reply = try link.result(of: "\(readsTTLs(of: side) ? "PTTL" : "PEXPIRETIME") of \(describe(name))")
        let start: Int64 = readsTTLs(of: side) ? try link.timeReply() : 0
        if value == .null || expiry == .integer(-2) { return nil }
        guard case .bulk(let payload) = value, case .integer(let time) = expiry else {
            throw .fatal("\(link.name) sent an unexpected reply for the value or the expiry time of \(describe(name))")
        }
        return DumpedKey(payload: payload, expiryTime: time < 0 ? nil : min(time, .max - start) + start)
    }

    /// Writes the commands that replace one key atomically, and returns their number.
    private func write(_ key: DumpedKey?, as name: [UInt8], to link: MirrorLink) -> Int {
        guard let key else {
            link.write("UNLINK", key: name)
            return 1
        }
        guard !target.isCoracle, let (payload, fields) = key.splitFieldTTLs() else {
            restore(name, key.payload, key.expiryTime, link.writer)
            return 1
        }
        if !hasFieldTTLs {
            warnOfFieldTTLs()
            restore(name, payload, key.expiryTime, link.writer)
            return 1
        }
        // Redis and Valkey have different payloads for field TTLs, but the same command.
        link.writer.command(["MULTI"])
        restore(name, payload, key.expiryTime, link.writer)
        for field in fields {
            let words: [[UInt8]] = ["HPEXPIREAT", "\(field.expiryTime)", "FIELDS", "1"].map { Array($0.utf8) }
            link.writer.command([words[0], name, words[1], words[2], words[3], field.name])
        }
        link.writer.command(["EXEC"])
        return fields.count + 3
    }

    private func warnOfFieldTTLs() {
        progress.dropsFieldTTLs = true
        progress.warnOnce("\(target.name) can't store the TTLs of hash fields, so those fields are copied without a TTL")
    }

    private func restore(_ name: [UInt8], _ payload: [UInt8], _ expiryTime: Int64?, _ writer: CommandWriter) {
        writer.begin(6)
        writer.argument("RESTORE")
        name.withView { writer.argument($0) }
        writer.argument(text: "\(expiryTime ?? 0)")
        payload.withView { writer.argument($0) }
        writer.argument("ABSTTL")
        writer.argument("REPLACE")
    }

    private func confirm(_ name: [UInt8], isDeletion: Bool, replies: Int) throws(MirrorError) {
        let link: MirrorLink = target.link(for: name)
        for _ in 0..<replies {
            let reply: Reply = try link.reply()
            if let error = reply.isError ? reply : reply.elements?.first(where: \.isError) {
                throw link.refusal(of: "\(isDeletion ? "UNLINK" : "RESTORE") of \(describe(name))", error)
            }
            if reply == .integer(1) { progress.deleted += 1 }
        }
        if isDeletion { return account.leaveOut(as: .deleted) }
        progress.copied += 1
        account.written += 1
    }
}

extension Nanoseconds {
    fileprivate var wholeMilliseconds: Int64 { Int64(rawValue / 1_000_000) }
}
