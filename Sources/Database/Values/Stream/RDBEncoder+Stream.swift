import Base
import Structures

extension RDBEncoder {
    /// Appends a stream in the Redis 7.0 format, which does not store when a consumer was last active.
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
            append(stream.groups.group(at: done))
            done += 1
        }
        cursor.groups = done
        return done == stream.groups.count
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

    func append(_ group: StreamGroup) {
        writer.string(group.name)
        append(group.lastID)
        writer.number(UInt64(bitPattern: group.entriesRead))
        writer.length(group.pendingCount)
        group.forEachPending { id, pending in
            id.withBytes { writer.buffer.append($0) }
            writer.buffer.append(integer: pending.deliveryTime)
            writer.number(UInt64(bitPattern: pending.deliveryCount))
            return true
        }
        writer.length(group.consumerCount)
        group.forEachConsumer { name, consumer in
            writer.string(name)
            writer.buffer.append(integer: consumer.seenTime)
            writer.length(group.pendingCount(of: consumer))
            group.forEachOwned(consumer) { id in
                id.withBytes { writer.buffer.append($0) }
                return true
            }
        }
    }
}
