import Base
import Structures

/// Appends the next part of a large key to a step's edits, and advances its cursor.
struct ValueSlicer {
    var cursor: ValueCursor
    let entry: StoredKey
    let chunk: MoveChunk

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
        entry.collection.coding.slice(with: &self)
    }

    /// Returns false if the step ends before the edit is complete.
    mutating func send(_ edit: ValueEdit) -> Bool {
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
        check(end > start || end == total, "each slice of an element makes progress")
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
        check(count > 0 || start == bytes.count, "each slice of a string makes progress")
        ValueEdit(.bytes, at: start, count: bytes.count, bytes.slice(start, count)).append(to: chunk.edits)
        chunk.noteVisit()
        cursor.position = UInt64(start + count)
        if start + count == bytes.count { cursor.stage = .done }
    }

    mutating func sendMembers(_ tree: KeyedTree, of value: some MemberCoding) {
        var isComplete: Bool = true
        tree.forEach(from: min(tree.countBelow(cursor.position) + cursor.rank, tree.count)) { leaf, index in
            if leaf.key(index) != cursor.position { (cursor.position, cursor.rank, cursor.offset) = (leaf.key(index), 0, 0) }
            isComplete = send(value.edit(of: leaf, index))
            if isComplete { cursor.rank += 1 }
            return isComplete
        }
        if isComplete { cursor.stage = .done }
    }

    /// For lists and compact encodings. `forEach` passes on the elements from an index on, until it gets false.
    mutating func sendInOrder(count: Int, _ forEach: (Int, (ValueEdit) -> Bool) -> Void) {
        var next: Int = min(Int(clamping: cursor.position), count)
        forEach(next) { edit in
            if !send(edit) { return false }
            next += 1
            return true
        }
        cursor.position = UInt64(next)
        if next == count { cursor.stage = .done }
    }
}
