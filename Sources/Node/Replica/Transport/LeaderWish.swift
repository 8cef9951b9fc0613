import Base

/// What a node tells the others of its shard about who should lead (`LeaderSpreader`).
package struct LeaderWish: Equatable {
    /// Each node states its own, so nodes with different options can't hand the leadership back and forth.
    enum Rank: UInt8, Comparable {
        /// Its log has been waiting for the disk.
        case stalled
        case drained, ordinary, preferred

        static func < (a: Rank, b: Rank) -> Bool { a.rawValue < b.rawValue }
    }

    let rank: Rank
    /// The last term whose leader an operator has chosen, as far as the sender knows.
    let chosenTerm: Term

    package func encode(into output: ByteBuffer) {
        output.append(byte: rank.rawValue)
        output.append(integer: chosenTerm.rawValue)
    }
}

extension LeaderWish {
    /// A later release may append fields.
    package init?(_ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let rank = reader.integer(UInt8.self).flatMap(Rank.init), let term = reader.integer(UInt64.self) else { return nil }
        self.init(rank: rank, chosenTerm: Term(term))
    }
}
