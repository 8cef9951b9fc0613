import Base
import Structures

/// The encoder's position within a stream.
struct StreamCursor {
    /// The number of entries in the nodes encoded so far.
    var entries = 0
    /// Whether the current node's header is written.
    var isInNode = false
    /// The number of groups encoded so far.
    var groups = 0
    enum Part { case beforeGroups, name, consumers, pending }
    var part = Part.beforeGroups
    /// The digest of the current group.
    var group = Digest()
    /// The number of the group's consumers encoded so far.
    var consumers = 0
    /// Where the scan of pending entries continues, and the last pending ID encoded.
    var nextPending: StreamID? = .zero
    var lastPending = StreamID.zero
    /// The number of idempotent ids encoded so far; nil before their summary.
    var records: Int?
}

// The encoding of streams.
//
//     ID       milliseconds, sequence
//     node     base, live entries, tombstones, shared fields, elements as bytes
//     group    name, last ID, signed entries read, next consumer's number;
//              number of consumers, each: name, number, time seen and time active (Int64);
//              number of pending entries, each: milliseconds (delta from the previous one), sequence, consumer's number,
//              signed delivery time, signed delivery count. A released entry has the consumer 0.
//
// With `StateForm.producers`, the groups are followed by the duration, the most ids per producer, the ids added, the duplicates, and
// the number of idempotent ids, each: producer, name, ID.
extension ValueEncoder {
    mutating func stream(_ stream: StreamValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        if !hasBegun {
            hasBegun = true
            let position = stream.position
            ValueEncoder.append(position.lastID, output)
            ValueEncoder.append(position.maxDeletedID, output)
            output.append(variable: position.entriesAdded)
            output.append(variable: UInt64(stream.entries.nodeCount))
            digest = stream.positionDigest
        }
        while place.entries < stream.count {
            if output.count >= limit { return false }
            encode(StreamNode(page: stream.entries.tree.locate(place.entries).leaf), output)
        }
        if place.part == .beforeGroups {
            output.append(variable: UInt64(stream.groups.count))
            place.part = .name
        }
        while place.groups < stream.groups.count {
            if output.count >= limit { return false }
            encode(stream.groups.group(at: place.groups), output, limit)
        }
        guard let producers = stream.producers else { return true }
        return encode(producers, output, limit)
    }

    private mutating func encode(_ producers: StreamProducers, _ output: ByteBuffer, _ limit: Int) -> Bool {
        if place.records == nil {
            for number in producers.summary.numbers + [UInt64(producers.count)] { output.append(variable: number) }
            digest.append(producers.summary)
        }
        var done: Int = place.records ?? 0
        producers.forEach(from: done) { record in
            if output.count >= limit { return false }
            output.append(word: record.producer)
            output.append(word: record.name)
            ValueEncoder.append(record.id, output)
            digest.append(record, seed: seed)
            done += 1
            return true
        }
        place.records = done
        return done == producers.count
    }

    private static func append(_ id: StreamID, _ output: ByteBuffer) {
        output.append(variable: id.milliseconds)
        output.append(variable: id.sequence)
    }

    /// Encodes the next part of a node.
    private mutating func encode(_ node: StreamNode, _ output: ByteBuffer) {
        if !place.isInNode {
            place.isInNode = true
            ValueEncoder.append(node.base, output)
            for number in [node.count, node.deadCount, node.fieldCount] { output.append(variable: UInt64(number)) }
        }
        let elements = node.elements
        guard let part = bytes(elements, head: UInt64(elements.count), output) else { return }
        digest.append(node, elements: part)
        place.isInNode = false
        place.entries += node.count
    }

    /// Encodes the next part of a consumer group.
    private mutating func encode(_ group: StreamGroup, _ output: ByteBuffer, _ limit: Int) {
        switch place.part {
        case .beforeGroups, .name:
            guard let name = bytes(group.name, head: UInt64(group.name.count), output) else { return }
            ValueEncoder.append(group.lastID, output)
            output.append(variable: StateFormat.zigzag(group.entriesRead))
            output.append(variable: group.nextConsumer)
            output.append(variable: UInt64(group.consumerCount))
            place.group = name
            place.group.append(positionOf: group)
            place.consumers = 0
            place.part = .consumers
        case .consumers:
            if !encodeConsumers(group, output, limit) { return }
            output.append(variable: UInt64(group.pendingCount))
            place.nextPending = .zero
            place.lastPending = .zero
            place.part = .pending
        case .pending:
            if !encodePending(group, output, limit) { return }
            digest.append(place.group)
            place.groups += 1
            place.part = .name
        }
    }

    private mutating func encodeConsumers(_ group: StreamGroup, _ output: ByteBuffer, _ limit: Int) -> Bool {
        group.forEachConsumer(from: place.consumers) { name, consumer in
            guard let part = bytes(name, head: UInt64(name.count), output) else { return false }
            output.append(variable: consumer.number)
            output.append(integer: consumer.seenTime)
            output.append(integer: consumer.activeTime)
            place.group.append(consumer, name: part)
            place.consumers += 1
            return output.count < limit
        }
        return place.consumers == group.consumerCount
    }

    private mutating func encodePending(_ group: StreamGroup, _ output: ByteBuffer, _ limit: Int) -> Bool {
        guard let start = place.nextPending else { return true }
        var isCut = false
        group.forEachPending(from: start) { id, pending in
            if output.count >= limit {
                isCut = true
                return false
            }
            output.append(variable: id.milliseconds - place.lastPending.milliseconds)
            output.append(variable: id.sequence)
            output.append(variable: pending.consumer)
            output.append(variable: StateFormat.zigzag(pending.deliveryTime))
            output.append(variable: StateFormat.zigzag(pending.deliveryCount))
            place.group.append(id, pending, consumer: group.digest(ofConsumer: pending.consumer, seed: seed))
            place.lastPending = id
            place.nextPending = id.next
            return true
        }
        return !isCut
    }
}
