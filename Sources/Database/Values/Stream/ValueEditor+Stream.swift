import Base
import RESP
import Structures

extension ValueEditor {
    func apply(_ edit: ValueEdit, to stream: StreamValue) throws(Failure) {
        if (ValueEdit.Kind.consumer.rawValue...ValueEdit.Kind.dropPending.rawValue).contains(edit.kind.rawValue) {
            guard let group = group?.group else { throw .malformed }
            return try apply(edit, to: group)
        }
        closeGroup(of: stream)
        switch edit.kind {
        case .node: try addNode(edit, to: stream)
        case .entry: try addEntry(edit, to: stream)
        case .dropEntry: _ = stream.remove(edit.id)
        case .cut: _ = stream.trim(.count(max(0, stream.count - Int(clamping: edit.numbers[1]))), isApproximate: false, limit: 0)
        case .position where edit.id >= stream.entries.lastStoredID ?? .zero:
            let deleted: StreamID = StreamID(milliseconds: edit.numbers[2], sequence: edit.numbers[3])
            stream.setPosition(lastID: edit.id, entriesAdded: edit.numbers[4], maxDeletedID: deleted)
        case .group where edit.numbers[3] < StateLoader.counterLimit:
            stream.addGroup(edit.first, lastID: .zero, entriesRead: 0)
            guard let opened = stream.edit(edit.first) else { unreachable("a group that was added exists") }
            opened.group.lastID = edit.id
            opened.group.entriesRead = StateFormat.unzigzag(edit.numbers[2])
            opened.group.nextConsumer = max(opened.group.nextConsumer, edit.numbers[3])
            group = opened
        case .dropGroup: if let remains = stream.removeGroup(edit.first) { execution.lazyFreeQueue.enqueueForFreeing(remains) }
        default: try applyToProducers(edit, of: stream)
        }
    }

    private func applyToProducers(_ edit: ValueEdit, of stream: StreamValue) throws(Failure) {
        let numbers: ValueEdit.Numbers = edit.numbers
        let record: StreamProducers.Record = StreamProducers.Record(producer: edit.first, name: edit.second, id: edit.id)
        if execution.clusterVersion < .streamsOfRedis88 || !record.isValid { throw .malformed }
        switch edit.kind {
        case .producers:
            guard
                let summary = StreamProducers.Summary(
                    seconds: numbers[0], idsMax: numbers[1], added: numbers[2], duplicates: numbers[3])
            else { throw .malformed }
            if numbers[4] == 0 { return stream.setProducerSummary(summary) }
            execution.lazyFreeQueue.enqueueForFreeing(stream.resetProducers(summary))
        case .idempotentID: stream.put(record, seed: execution.seed)
        case .dropIdempotentID:
            if let stored = stream.producers?.find(producer: edit.first, name: edit.second) { stream.forget(stored) }
        default: throw .malformed
        }
    }

    func closeGroup(of stream: StreamValue) { if let group = exchange(&group, with: nil) { stream.finish(group) } }

    private func addNode(_ edit: ValueEdit, to stream: StreamValue) throws(Failure) {
        let counts: [Int] = (2..<5).map { Int(clamping: edit.numbers[$0]) }
        guard counts.allSatisfy({ $0 <= UInt32.max }),
            let node = try? StreamBuilder.node(edit.first, base: edit.id, counts: counts, after: stream.entries.lastStoredID)
        else { throw .malformed }
        stream.setPosition(lastID: max(stream.position.lastID, node.lastID), entriesAdded: nil, maxDeletedID: nil)
        stream.add(node)
        stream.findFirst()
    }

    /// The source decides where nodes begin, because approximate trimming depends on it.
    private func addEntry(_ edit: ValueEdit, to stream: StreamValue) throws(Failure) {
        var (reader, limits): (ByteReader, CollectionLimits) = (ByteReader(edit.first), ValueEditor.noLimits)
        let (arguments, last): (Arguments, StreamID) = (execution.indexes.storedArguments, stream.entries.lastStoredID ?? .zero)
        guard StoredArguments.read(&reader, into: arguments), arguments.count % 2 == 0, edit.id > last else { throw .malformed }
        if edit.numbers[2] == 1 { limits.streamNodeEntries = 1 }
        // XSETID may have lowered the last id since the previous message.
        stream.setPosition(lastID: last, entriesAdded: nil, maxDeletedID: nil)
        stream.append(edit.id, arguments.views, from: 0, limits: limits)
    }

    private func apply(_ edit: ValueEdit, to group: StreamGroup) throws(Failure) {
        let numbers: ValueEdit.Numbers = edit.numbers
        switch edit.kind {
        case .consumer where numbers[0] != StreamPending.noConsumer && numbers[0] < StateLoader.counterLimit:
            let consumer: StreamConsumer = StreamConsumer(
                number: numbers[0], seenTime: StateFormat.unzigzag(numbers[1]), activeTime: StateFormat.unzigzag(numbers[2]))
            let known: UInt64? = group.consumer(named: edit.first)?.number
            if known == consumer.number { return group.put(consumer, named: edit.first) }
            if known != nil || group.hasConsumer(consumer.number) { throw .malformed }
            group.nextConsumer = max(group.nextConsumer, consumer.number + 1)
            group.add(consumer, named: edit.first)
        case .dropConsumer: _ = group.removeConsumer(named: edit.first)
        case .pending
        where numbers[2] == StreamPending.noConsumer
            ? execution.clusterVersion >= .streamsOfRedis88 : group.hasConsumer(numbers[2]):
            let pending: StreamPending = StreamPending(
                consumer: numbers[2], deliveryTime: StateFormat.unzigzag(numbers[3]),
                deliveryCount: StateFormat.unzigzag(numbers[4]))
            group.put(edit.id, pending, old: group.pending(edit.id))
        case .dropPending: _ = group.removePending(edit.id)
        default: throw .malformed
        }
    }
}
