import Base
import Structures

extension RDBEncoder {
    /// Appends a stream in the format of `cursor.type`. That of Redis 7.0 does not store when a consumer was last active.
    func append(_ stream: StreamValue, from cursor: inout RDBCursor) -> Bool {
        if !cursor.hasBegun { writer.length(stream.entries.nodeCount) }
        while cursor.rank < stream.count {
            if isFull { return false }
            let node = StreamNode(page: stream.entries.tree.locate(cursor.rank).leaf)
            append(node)
            cursor.rank += node.count
        }
        if cursor.groups == nil { appendCounters(of: stream) }
        var done: Int = cursor.groups ?? 0
        while done < stream.groups.count && !isFull {
            append(stream.groups.group(at: done), as: cursor.type)
            done += 1
        }
        cursor.groups = done
        if done < stream.groups.count { return false }
        return cursor.type == .streamListpacks2 || appendProducers(of: stream, from: &cursor)
    }

    /// Includes the expired ids that are still stored, which a reader expires itself.
    private func appendProducers(of stream: StreamValue, from cursor: inout RDBCursor) -> Bool {
        let summary: StreamProducers.Summary = stream.producerSummary
        if cursor.idempotentIDs == nil {
            for number in [summary.seconds, summary.idsMax, stream.producers?.producerCount ?? 0] { writer.length(number) }
        }
        var done: Int = cursor.idempotentIDs ?? 0
        if let producers = stream.producers {
            var left: Int = 0
            producers.forEach(from: done) { record in
                // A slice ends between two producers.
                if left == 0 {
                    if isFull { return false }
                    left = producers.count(of: record.producer)
                    writer.string(record.producer)
                    writer.length(left)
                }
                writer.string(record.name)
                append(record.id)
                left -= 1
                done += 1
                return true
            }
        }
        cursor.idempotentIDs = done
        if done < stream.producers?.count ?? 0 { return false }
        writer.number(summary.added)
        writer.number(summary.duplicates)
        return true
    }

    /// Appends what lies between a stream's nodes and its groups.
    func appendCounters(of stream: StreamValue) {
        writer.length(stream.count)
        let position = stream.position
        append(position.lastID)
        append(position.firstID)
        append(position.maxDeletedID)
        writer.number(position.entriesAdded)
        writer.length(stream.groups.count)
    }

    private func append(_ id: StreamID) {
        writer.number(id.milliseconds)
        writer.number(id.sequence)
    }

    func append(_ node: StreamNode) {
        node.base.withBytes { writer.string($0) }
        writer.listpack(front: [node.count, node.deadCount, node.fieldCount], elements: node.elements)
    }

    private func append(_ group: StreamGroup, as type: RDBType) {
        writer.string(group.name)
        append(group.lastID)
        writer.number(UInt64(bitPattern: group.entriesRead))
        writer.length(group.pendingCount)
        group.forEachPending { id, pending in
            id.withBytes { writer.buffer.append($0) }
            writer.buffer.append(integer: pending.shownTime)
            writer.number(UInt64(bitPattern: pending.deliveryCount))
            return true
        }
        let released: [StreamID] = group.releasedEntries.map(\.id)
        // An older type needs a consumer for them. It gets the empty name that XPENDING shows.
        let adopted: [StreamID] = type == .streamListpacks5 ? [] : released
        let addsConsumer: Bool = !adopted.isEmpty && group.consumer(named: .empty) == nil
        func appendConsumer(_ name: ByteView, _ consumer: StreamConsumer) {
            let more: [StreamID] = name.isEmpty ? adopted : []
            writer.string(name)
            writer.buffer.append(integer: consumer.seenTime)
            if type != .streamListpacks2 { writer.buffer.append(integer: consumer.activeTime) }
            writer.length(group.pendingCount(of: consumer) + more.count)
            group.forEachOwned(consumer) { id in
                id.withBytes { writer.buffer.append($0) }
                return true
            }
            for id in more { id.withBytes { writer.buffer.append($0) } }
        }
        writer.length(group.consumerCount + (addsConsumer ? 1 : 0))
        if addsConsumer { appendConsumer(.empty, StreamConsumer(number: group.nextConsumer, seenTime: 0, activeTime: -1)) }
        group.forEachConsumer(appendConsumer)
        if type != .streamListpacks5 { return }
        writer.length(released.count)
        for id in released { id.withBytes { writer.buffer.append($0) } }
    }
}
