import Base
import Database

/// What INFO shows about the keys of one database, in one shard or in several.
///
///     UInt8 database | varint keys | varint keys with a TTL | varint average TTL | varint hashes with field TTLs
struct KeyCounts: Equatable {
    /// Another node's numbers are cut to this, so that no sum over all shards overflows, even as a percentage.
    static let numberMax: Int = 1 << 42

    let database: Int
    private(set) var keys: Int
    private(set) var expiring: Int
    /// In milliseconds.
    private(set) var averageTTL: Int
    private(set) var expiringHashes: Int

    /// Those of the databases that have keys.
    static func all(of machine: StateMachine) -> [KeyCounts] {
        (0..<Execution.databases).filter { machine.keyCount($0) > 0 }.map {
            KeyCounts(
                database: $0, keys: machine.keyCount($0), expiring: machine.expiringKeyCount($0),
                averageTTL: Int(machine.averageTTL($0)), expiringHashes: machine.expiringHashCount($0))
        }
    }

    /// Adds up the counts of each database.
    static func sum(_ parts: [KeyCounts]) -> [KeyCounts] {
        var sums: [KeyCounts?] = Array(repeating: nil, count: Execution.databases)
        for part in parts { sums[part.database] = sums[part.database]?.adding(part) ?? part }
        return sums.compactMap { $0 }
    }

    private func adding(_ other: KeyCounts) -> KeyCounts {
        var sum: KeyCounts = self
        sum.keys += other.keys
        sum.expiring += other.expiring
        sum.expiringHashes += other.expiringHashes
        if sum.expiring == 0 { return sum }
        let total: Double = Double(averageTTL) * Double(expiring) + Double(other.averageTTL) * Double(other.expiring)
        sum.averageTTL = Int(exactly: (total / Double(sum.expiring)).rounded(.down)) ?? .max
        return sum
    }

    func append(to output: ByteBuffer) {
        output.append(byte: UInt8(database))
        for number in [keys, expiring, averageTTL, expiringHashes] { output.append(variable: UInt64(clamping: number)) }
    }
}

extension KeyCounts {
    init?(_ reader: inout ByteReader) {
        func number() -> Int? { reader.variable().map { min(Int(clamping: $0), KeyCounts.numberMax) } }
        guard let database = reader.integer(UInt8.self), database < Execution.databases, let keys = number(),
            let expiring = number(), let averageTTL = number(), let hashes = number()
        else { return nil }
        self.init(database: Int(database), keys: keys, expiring: expiring, averageTTL: averageTTL, expiringHashes: hashes)
    }
}
