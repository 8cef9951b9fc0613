import Base
import Structures

/// Appends the next part of a large key to a step's edits, and advances its cursor.
struct ValueSlicer {
    private(set) var cursor: ValueCursor
    private let entry: StoredKey
    private let chunk: MoveChunk

    init(_ entry: StoredKey, from cursor: ValueCursor, into chunk: MoveChunk) {
        self.entry = entry
        self.cursor = cursor
        self.chunk = chunk
    }

    /// Returns when the key is done or the chunk is full.
    mutating func run() {
        if cursor.stage == .start {
            ValueEdit(.clear).append(to: chunk.edits)
            cursor.stage = .elements
        }
        if entry.isString { return sendBytes() }
        let value: CollectionValue = entry.collection
        if let stream = value as? StreamValue { return send(stream) }
        if let tree = value.memberTree { return sendMembers(tree, of: value) }
        sendInOrder(value)
    }

    /// Returns false if the step ends before the edit is complete.
    private mutating func send(_ edit: ValueEdit) -> Bool {
        if chunk.isFull { return false }
        defer { chunk.noteVisit() }
        if cursor.offset == 0 && edit.payloadBytes <= chunk.elementBytesMax {
            edit.append(to: chunk.edits)
            return true
        }
        let head: [UInt8] = ByteBuffer.bytes(edit.appendHead)
        let total: Int = head.count + edit.payloadBytes
        let start: Int = min(cursor.offset, total)
        let end: Int = min(total, start + chunk.sliceBytes)
        head.withView { head in
            var passed: Int = 0
            for bytes in [head, edit.first, edit.second] {
                let (from, to): (Int, Int) = (max(start, passed), min(end, passed + bytes.count))
                if from < to {
                    ValueEdit(.slice, at: from, count: total, bytes.slice(from - passed, to - from)).append(to: chunk.edits)
                }
                passed += bytes.count
            }
        }
        cursor.offset = end == total ? 0 : end
        return end == total
    }

    private mutating func sendBytes() {
        let bytes: ByteView = entry.bytes
        let start: Int = min(Int(clamping: cursor.position), bytes.count)
        let count: Int = min(chunk.sliceBytes, bytes.count - start)
        ValueEdit(.bytes, at: start, count: bytes.count, bytes.slice(start, count)).append(to: chunk.edits)
        chunk.noteVisit()
        cursor.position = UInt64(start + count)
        if start + count == bytes.count { cursor.stage = .done }
    }

    private mutating func sendMembers(_ tree: KeyedTree, of value: CollectionValue) {
        var isComplete: Bool = true
        tree.forEach(from: min(tree.countBelow(cursor.position) + cursor.rank, tree.count)) { leaf, index in
            if leaf.key(index) != cursor.position { (cursor.position, cursor.rank, cursor.offset) = (leaf.key(index), 0, 0) }
            isComplete = send(ValueEdit(member: leaf, index, of: value))
            if isComplete { cursor.rank += 1 }
            return isComplete
        }
        if isComplete { cursor.stage = .done }
    }

    /// For lists and compact encodings.
    private mutating func sendInOrder(_ value: CollectionValue) {
        let count: Int = (value as? HashValue)?.storedCount ?? value.count
        let start: Int = min(Int(clamping: cursor.position), count)
        var next: Int = start
        func advance(_ edit: ValueEdit) -> Bool {
            if !send(edit) { return false }
            next += 1
            return true
        }
        switch value {
        case let list as ListValue: list.forEach(from: start) { $0.withBytes { advance(ValueEdit(.push, $0)) } }
        case let set as SetValue: set.forEach(from: start) { $0.withBytes { advance(ValueEdit(.put, $0)) } }
        case let set as SortedSetValue:
            set.forEach(from: start) { member, score in member.withBytes { advance(ValueEdit(member: $0, score: score)) } }
        case let hash as HashValue:
            hash.forEachStored(from: start) { field, value in
                field.withBytes { field in value.withBytes { advance(ValueEdit(field: field, $0, of: hash)) } }
            }
        default: unreachable("every kind of collection can be sliced")
        }
        cursor.position = UInt64(next)
        if next == count { cursor.stage = .done }
    }

    // MARK: streams

    private mutating func send(_ stream: StreamValue) {
        if cursor.stage == .elements && !sendNodes(stream.entries) { return }
        let first: Int = cursor.stage == .elements ? 0 : cursor.group.withView(stream.groups.countBelow)
        for rank in first..<stream.groups.count {
            let group: StreamGroup = stream.groups.group(at: rank)
            if !chunk.admits(name: group.name, of: entry.key) { return }
            ValueEdit(group).append(to: chunk.edits)
            if cursor.stage == .elements || !cursor.group.withView(group.name.equals) {
                cursor = ValueCursor(stage: .consumers, isAttached: true, group: group.name.array)
                chunk.noteVisit()
            }
            if chunk.isFull || !sendConsumers(group) || !sendPending(group) { return }
        }
        cursor = ValueCursor(stage: .done, isAttached: true)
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
