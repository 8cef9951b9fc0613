import Base

/// A shard's part in the current or last change of the placement rules.
///
///     UInt64 id | UInt8 `Phase` | UInt64 cursor | UInt64 held since | UInt8 missing votes | `PlacementRules` | varint length, failure
package struct RuleChange: Equatable {
    /// Raw values are part of the state file format.
    package enum Phase: UInt8 {
        case finished = 0
        /// The shard walks its keys, and watches for writes to the *affected* keys: those whose tag would change.
        case checking = 1
        /// It has found none, and still watches.
        case checked = 2
        /// It bounces commands on affected keys, and waits for its earlier transactions.
        case draining = 3
        /// It has promised that no affected key exists or will be written.
        case holding = 4
    }

    /// Shard 0 assigns it. 0 if there has been no change.
    package var id: UInt64 = 0
    package var phase: Phase = .finished
    var cursor: KeyCursor = KeyCursor()
    /// `Execution.changes` when draining began.
    var heldSince: UInt64 = 0
    /// In shard 0: how many shards have not voted in this round.
    var missingVotes: Int = 0
    var proposed: PlacementRules = PlacementRules()
    /// Empty unless it has failed.
    package var failure: String = ""

    /// Changes while the shard walks its keys.
    package var position: UInt64 { cursor.number }
    var holdsKeys: Bool { phase == .draining || phase == .holding }

    func append(to buffer: ByteBuffer) {
        buffer.append(integer: id)
        buffer.append(byte: phase.rawValue)
        buffer.append(integer: cursor.number)
        buffer.append(integer: heldSince)
        buffer.append(byte: UInt8(missingVotes))
        proposed.append(to: buffer)
        Array(failure.utf8).withView { StoredArguments.append($0, to: buffer) }
    }
}

extension RuleChange {
    init?(_ reader: inout ByteReader) {
        guard let id = reader.integer(UInt64.self), id < StateLoader.counterLimit,
            let phase = reader.integer(UInt8.self).flatMap(Phase.init),
            let cursor = reader.integer(UInt64.self).flatMap(KeyCursor.init(number:)),
            let heldSince = reader.integer(UInt64.self),
            let votes = reader.integer(UInt8.self), let proposed = PlacementRules(&reader), let failure = reader.word()
        else { return nil }
        self.init(
            id: id, phase: phase, cursor: cursor, heldSince: heldSince, missingVotes: Int(votes), proposed: proposed,
            failure: failure.text)
    }
}
