extension Digest {
    /// Mixes in a node of a stream; `elements` is the digest of its elements.
    package mutating func append(_ node: StreamNode, elements: Digest) {
        append(node.base.milliseconds)
        append(node.base.sequence)
        append(UInt64(node.count))
        append(UInt64(node.deadCount))
        append(elements)
    }

    /// Mixes in a group's position.
    @inlinable package mutating func append(positionOf group: StreamGroup) {
        for value in [group.lastID.milliseconds, group.lastID.sequence, UInt64(bitPattern: group.entriesRead)] { append(value) }
    }

    package mutating func append(_ consumer: StreamConsumer, name: Digest) {
        append(name)
        append(UInt64(bitPattern: consumer.seenTime))
        append(UInt64(bitPattern: consumer.activeTime))
    }

    package mutating func append(_ id: StreamID, _ pending: StreamPending, consumer: Digest) {
        append(id.milliseconds)
        append(id.sequence)
        append(UInt64(bitPattern: pending.deliveryTime))
        append(UInt64(bitPattern: pending.deliveryCount))
        append(consumer)
    }
}

extension Digest {
    package mutating func append(_ summary: StreamProducers.Summary) { for number in summary.numbers { append(number) } }

    package mutating func append(_ record: StreamProducers.Record, seed: UInt64) {
        append(Digest(record.producer, seed: seed))
        append(Digest(record.name, seed: seed))
        append(record.id.milliseconds)
        append(record.id.sequence)
    }
}
