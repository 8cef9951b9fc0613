import Base
import Consensus

/// Decodes a single log write, for the simulator's durability checks.
package struct FrameContents {
    private let secret: LogSecret

    package init(of identity: NodeIdentity) { secret = LogSecret(salt: identity.salt) }

    /// Reports the entries, hard states and peer states in `block`, in order. Reports nothing if it is not a frame of this log.
    package func read(
        _ block: ByteView, entry: (LogIndex, Term) -> Void, hardState: (HardState) -> Void, knownState: (KnownPeerState) -> Void
    ) {
        guard let frame = FrameHeader.decode(block, secret: secret), frame.totalBytes <= block.count else { return }
        var offset = LogFormat.frameHeaderBytes
        let end = offset + frame.byteCount
        while offset < end, case .good(let record, _) = RecordHeader.decode(block.slice(offset, end - offset), secret: secret) {
            if record.type == .entry { entry(LogIndex(record.index), Term(record.term)) }
            if record.type == .hardState {
                hardState(
                    HardState(term: Term(record.term), vote: record.index == 0 ? nil : NodeID(UInt32(clamping: record.index))))
            }
            if record.type == .peer {
                let payload = block.slice(offset + LogFormat.recordHeaderBytes, record.payloadBytes)
                KnownPeerState(incarnation: record.index, term: record.term, payload: payload).map(knownState)
            }
            offset += record.totalBytes
        }
    }
}
