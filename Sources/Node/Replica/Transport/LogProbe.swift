import Base

/// Asks a peer to confirm when it has a committed entry on disk, or gives that confirmation (`ReplicaWaits`).
package struct LogProbe: Equatable {
    var isConfirmation: Bool
    let index: LogIndex
    let term: Term

    init(isConfirmation: Bool, index: LogIndex, term: Term) {
        self.isConfirmation = isConfirmation
        self.index = index
        self.term = term
    }

    package init?(_ payload: ByteView) {
        var reader = ByteReader(payload)
        guard let kind = reader.integer(UInt8.self), kind <= 1, let index = reader.integer(UInt64.self),
            let term = reader.integer(UInt64.self), reader.remaining == 0, max(index, term) <= 1 << 62
        else { return nil }
        self.init(isConfirmation: kind == 1, index: LogIndex(index), term: Term(term))
    }

    package func encode(into output: ByteBuffer) {
        output.append(byte: isConfirmation ? 1 : 0)
        output.append(integer: index.rawValue)
        output.append(integer: term.rawValue)
    }
}
