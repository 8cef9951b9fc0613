import Base

/// The undeclared keys that a transaction's scripts have turned out to need from other shards
/// (docs/internals/placement.md#scripts-across-shards). Since cluster version 7.
///
///     UInt8 rounds | varint count | for each key: varint length, bytes
struct FetchedKeys {
    /// A script takes another round whenever a fetched value names a further key.
    static let roundsMax: UInt8 = 64

    private(set) var rounds: UInt8 = 0
    private(set) var names: [[UInt8]] = []

    mutating func addRound(_ keys: [[UInt8]]) {
        check(rounds < FetchedKeys.roundsMax && !keys.isEmpty, "each of a limited number of rounds finds a key")
        rounds += 1
        names += keys
    }

    var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            buffer.append(byte: rounds)
            buffer.append(words: names)
        }
    }
}

extension FetchedKeys {
    init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let rounds = reader.integer(UInt8.self), rounds <= FetchedKeys.roundsMax, let names = reader.words() else {
            return nil
        }
        self.init(rounds: rounds, names: names)
    }
}
