import Base
import Client
import Database
import RESP
import Structures

/// A value that is too large for one RESTORE. It is built under a temporary name and then renamed, so that its key arrives whole or
/// not at all.
struct StagedValue {
    /// The TTL of the temporary key, which removes it if the importer is killed.
    static let leaseMinutes: Int = 10
    static let lostError: String = "it was evicted or deleted before it was complete; check maxmemory and maxmemory-policy"
    /// The part of the key that the temporary name repeats.
    private static let prefixBytesMax: Int = 256

    /// The temporary name. It is in the key's hash slot, and begins like the key so that the same ACL patterns match.
    let name: [UInt8]
    private let value: RDBValue
    /// It owns the bytes of a decompressed string.
    private let reader: RDBReader

    init(_ key: RDBFileReader.Key, rules: PlacementRules = PlacementRules()) throws(RDBError) {
        reader = RDBReader(key.value, expandedBytesMax: .max)
        value = try RDBDecoder(reader, seed: 1).value(key.type)
        name = StagedValue.temporaryName(for: key.name, rules: rules)
    }

    /// Nil if the DUMP payload can't be decoded. Its bytes must outlive the value.
    init?(_ key: ByteView, payload: ByteView, rules: PlacementRules) {
        guard let (body, version) = DumpPayload.open(payload) else { return nil }
        reader = RDBReader(body, expandedBytesMax: .max)
        guard let value = try? DumpPayload.value(reader, version: version, seed: 1, limits: CollectionLimits()) else {
            return nil
        }
        self.value = value
        name = StagedValue.temporaryName(for: key, rules: rules)
    }

    static func temporaryName(for key: ByteView, rules: PlacementRules = PlacementRules()) -> [UInt8] {
        let (slot, start): (Int, UInt64) = (rules.slot(of: key), UInt64.random(in: 0...1 << 62))
        func name(_ head: [UInt8], _ number: UInt64) -> [UInt8] {
            head + Array(":kvctl-import:\(String(number, radix: 16))".utf8)
        }
        let own: [UInt8] = key.slice(0, min(key.count, prefixBytesMax)).array
        // A rule for the key's exact name doesn't match a longer one, which may then need another beginning.
        let others: [[UInt8]] = rules.all.filter { $0.pattern.last == UInt8(ascii: "*") }.map { Array($0.pattern.dropLast()) }
        for head in [own] + others + [[]] {
            var number: UInt64 = start
            // If the whole name is hashed, one in 16,384 fits. Otherwise the first decides.
            while true {
                let candidate: [UInt8] = name(head, number)
                if candidate.withView({ rules.slot(of: $0) }) == slot { return candidate }
                if !candidate.withView({ rules.tag(of: $0).equals($0) }) { break }
                number += 1
            }
        }
        // No other name has that slot, so the RENAME may have to copy the value.
        return name(own, start)
    }

    /// Passes each encoded command that builds the value to `send`, until that returns false.
    func build<Problem: Error>(_ send: (ByteView) throws(Problem) -> Bool) throws(Problem) {
        let command: ByteBuffer = ByteBuffer()
        var isWanted: Bool = true
        var failure: Problem?
        withExtendedLifetime(reader) {
            name.withView { (name: ByteView) in
                RDBRebuild.write(value, key: name, to: CommandWriter(command)) {
                    defer { command.truncate(to: 0) }
                    if !isWanted || failure != nil { return }
                    do throws(Problem) { isWanted = try send(command.view) } catch { failure = error }
                }
            }
        }
        if let failure { throw failure }
    }

    /// Whether it is a hash that vanishes when its fields get their TTLs.
    func hasOnlyExpiredFields(at milliseconds: Int64) -> Bool {
        guard case .collection(let collection) = value, let hash = collection as? HashValue else { return false }
        var latest: Int64 = .min
        hash.forEach { field, _ in field.withBytes { latest = max(latest, hash.expiryTime(ofField: $0) ?? .max) } }
        return latest <= milliseconds
    }

    /// A command on the temporary key.
    func command(_ verb: String, _ rest: [UInt8]...) -> [[UInt8]] { [Array(verb.utf8), name] + rest }

    /// Sets or renews the TTL. A renewal answers 0 if the key was evicted or deleted meanwhile, even if a later command has
    /// created it again, because that key has no TTL.
    func lease(renews: Bool) -> [[UInt8]] {
        command("EXPIRE", Array("\(StagedValue.leaseMinutes * 60)".utf8)) + (renews ? [Array("XX".utf8)] : [])
    }

    /// Replaces the lease with the key's own expiry time. It answers 0 like a renewal.
    func expiry(_ time: Int64?) -> [[UInt8]] {
        time.map { command("PEXPIREAT", Array("\(max(1, $0))".utf8), Array("XX".utf8)) } ?? command("PERSIST")
    }
}
