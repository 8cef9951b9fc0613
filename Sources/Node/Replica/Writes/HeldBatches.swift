import Base
import Database
import RESP

/// On the leader: batches of followers and guests that wait for a new memory budget (`MemoryGovernor.writeWindow`).
///
/// The nodes take turns, so that one node's bulk load doesn't hold up the others. Their own windows bound what is held.
struct HeldBatches {
    private final class Line {
        let owner: NodeID
        /// Each has the header of its remaining items, which are the end of `bytes`.
        var batches: RingBuffer<(header: CommandBatch.BatchHeader, bytes: [UInt8])> = RingBuffer()

        init(_ owner: NodeID) { self.owner = owner }
    }

    private var lines: [Line] = []

    var isEmpty: Bool { lines.isEmpty }

    mutating func append(_ batch: ForwardedBatch) {
        if !lines.contains(where: { $0.owner == batch.header.owner }) { lines.append(Line(batch.header.owner)) }
        lines.first { $0.owner == batch.header.owner }?.batches.append((batch.header, batch.bytes.array))
    }

    /// Removes about `bytes` of the next node's items, at least one, and passes them to `body` as a batch.
    mutating func takeNext(bytes: Int, _ body: (ByteView, NodeID) -> Void) {
        let line: Line = lines.removeFirst()
        let (header, stored): (CommandBatch.BatchHeader, [UInt8]) = line.batches[0]
        let part: ByteBuffer = ByteBuffer()
        stored.withView { all in
            let items: ByteView = all.dropFirst(all.count - header.byteCount)
            let (count, byteCount): (Int, Int) = header.byteCount <= bytes ? (header.count, header.byteCount) : cut(items, bytes)
            CommandBatch.appendBatchHeader(
                owner: header.owner, incarnation: header.incarnation, first: header.first, count: count, byteCount: byteCount,
                to: part)
            part.append(items.slice(0, byteCount))
            line.batches[0].header.first += UInt64(count)
            line.batches[0].header.count -= count
            line.batches[0].header.byteCount -= byteCount
        }
        if line.batches[0].header.count == 0 { _ = line.batches.popFirst() }
        if !line.batches.isEmpty { lines.append(line) }
        withExtendedLifetime(part) { body(part.view, line.owner) }
    }

    /// The items before the first cut at or after `bytes`. An internal command stays with both its neighbours, because some
    /// rely on sharing their entry (`InternalCommand.popFollows`).
    private func cut(_ items: ByteView, _ bytes: Int) -> (count: Int, byteCount: Int) {
        var reader: ByteReader = ByteReader(items)
        let arguments: Arguments = Arguments()
        var count: Int = 0
        var mayCut: Bool = false
        while true {
            let start: Int = reader.offset
            guard let item = CommandBatch.item(&reader, end: items.count, arguments: arguments) else { return (count, start) }
            if mayCut && start >= bytes && item.kind != .internalCommand { return (count, start) }
            mayCut = item.kind != .internalCommand
            count += 1
        }
    }
}
