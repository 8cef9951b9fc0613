import Base
import Structures

extension ValueSlicer {
    mutating func send(_ stream: StreamValue) {
        if cursor.stage != .producers {
            if !sendNodesAndGroups(stream) { return }
            cursor = ValueCursor(stage: .producers, isAttached: true)
        }
        if let producers = stream.producers, !send(producers) { return }
        cursor = ValueCursor(stage: .done, isAttached: true)
    }

    private mutating func send(_ producers: StreamProducers) -> Bool {
        var (isComplete, last): (Bool, UInt64?) = (true, nil)
        producers.forEach(fromPosition: cursor.position) { record in
            let position: UInt64 = producers.position(of: record)
            // The cursor can't point between two records with the same hash.
            if position != last && chunk.isFull {
                cursor.position = position
                isComplete = false
                return false
            }
            last = position
            ValueEdit(record).append(to: chunk.edits)
            chunk.noteVisit()
            return true
        }
        return isComplete
    }

    private mutating func sendNodesAndGroups(_ stream: StreamValue) -> Bool {
        if cursor.stage == .elements && !sendNodes(stream.entries) { return false }
        let first: Int = cursor.stage == .elements ? 0 : cursor.group.withView(stream.groups.countBelow)
        for rank in first..<stream.groups.count {
            let group: StreamGroup = stream.groups.group(at: rank)
            if !chunk.admits(name: group.name, of: entry.key) { return false }
            ValueEdit(group).append(to: chunk.edits)
            if cursor.stage == .elements || !cursor.group.withView(group.name.equals) {
                cursor = ValueCursor(stage: .consumers, isAttached: true, group: group.name.array)
                chunk.noteVisit()
            }
            if chunk.isFull || !sendConsumers(group) || !sendPending(group) { return false }
        }
        return true
    }

    private mutating func sendNodes(_ entries: StreamTree) -> Bool {
        while let node = entries.firstNode(from: cursor.id) {
            if node.base != cursor.id { (cursor.id, cursor.offset) = (node.base, 0) }
            if !send(ValueEdit(node)) { return false }
            guard let next = node.base.next else { break }
            cursor.id = next
        }
        return true
    }

    private mutating func sendConsumers(_ group: StreamGroup) -> Bool {
        while cursor.stage == .consumers, let (name, consumer) = group.firstConsumer(from: cursor.position) {
            guard !chunk.isFull, chunk.admits(name: name, of: entry.key) else { return false }
            ValueEdit(consumer, named: name).append(to: chunk.edits)
            chunk.noteVisit()
            cursor.position = consumer.number + 1
        }
        cursor.stage = .pending
        return true
    }

    private mutating func sendPending(_ group: StreamGroup) -> Bool {
        var isComplete: Bool = true
        group.forEachPending(from: cursor.id) { id, pending in
            isComplete = send(ValueEdit(id, pending))
            cursor.id = isComplete ? id.next ?? id : id
            return isComplete
        }
        return isComplete
    }
}
