import Base
import Structures

/// Loads a stream: its position, its nodes, its groups with their consumers and pending entries, and its idempotent ids.
final class StreamBuilder: BuilderState, CollectionBuilder {
    private enum Part { case position, node, groups, group, consumer, pendings, pending, producers, record }
    var form: UInt8 = StateForm.packed
    private var part = Part.position
    private var stream = StreamValue()
    /// The number of elements left in the current part.
    private var left = 0
    private var groupsLeft = 0
    private var lastNode: StreamID?
    /// The group being loaded.
    private var edit: StreamGroupTree.Edit?
    private var groupDigest = Digest()
    private var lastConsumer: [UInt8]?
    private var lastPending: StreamID?

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        switch part {
        case .position: try position(&reader)
        case .node: try node(&reader)
        case .groups:
            groupsLeft = try reader.count()
            part = .group
            return groupsLeft == 0 && endGroups()
        case .producers:
            try producers(&reader)
            return left == 0
        case .record:
            try record(&reader)
            return left == 0
        case .group: try group(&reader)
        case .consumer: try consumer(&reader)
        case .pendings:
            left = try reader.count()
            lastPending = nil
            part = .pending
            return left == 0 && endGroup()
        case .pending:
            try pending(&reader)
            return left == 0 && endGroup()
        }
        return false
    }

    private func position(_ reader: inout StateReader) throws(StateReadError) {
        var position = StreamValue.Position()
        position.lastID = try reader.id()
        position.maxDeletedID = try reader.id()
        position.entriesAdded = try reader.number()
        left = try reader.count()
        stream = StreamValue(position: position)
        digest = stream.positionDigest
        part = left > 0 ? .node : .groups
    }

    /// Validates a node's elements. The caller owns the result.
    ///
    /// - Parameter counts: its live entries, tombstones and shared fields.
    static func node(_ elements: ByteView, base: StreamID, counts: [Int], after lastNode: StreamID?) throws(StateReadError)
        -> StreamNode
    {
        let framed = ByteBuffer(capacity: elements.count + 64)
        framed.append(integer: UInt32(0))
        framed.append(integer: UInt16(65535))
        for number in counts { PackedEntry.append(PackedElement(integer: Int64(number)), to: framed) }
        framed.append(elements)
        framed.append(byte: 0xFF)
        if framed.count > Int(Int32.max) { throw .bad("a stream node is too long") }
        framed.overwrite(at: 0, integer: UInt32(framed.count))
        var made: StreamNode?
        do throws(RDBError) {
            var source = try StreamNodeReader(framed.view, base: base, after: lastNode)
            made = try source.node()
        } catch {
            throw .bad("a stream node is damaged")
        }
        guard let made else { throw .bad("a stream node is empty") }
        return made
    }

    private func node(_ reader: inout StateReader) throws(StateReadError) {
        let base = try reader.id()
        let counts: [Int] = [try reader.count(), try reader.count(), try reader.count()]
        let made: StreamNode = try StreamBuilder.node(try reader.bytes(), base: base, counts: counts, after: lastNode)
        if made.lastID > stream.position.lastID {
            made.page.release()
            throw .bad("a stream has an entry after its last ID")
        }
        let isFirst = lastNode == nil
        lastNode = made.lastID
        if isFirst {
            // The digest begins with the stream's first ID, which is known only now.
            stream.add(made)
            stream.findFirst()
            digest = stream.positionDigest
        }
        digest.append(made, elements: Digest(made.elements, seed: seed))
        if !isFirst { if buildsState { stream.add(made) } else { made.page.release() } }
        left -= 1
        if left == 0 { part = .groups }
    }

    // MARK: groups

    private func group(_ reader: inout StateReader) throws(StateReadError) {
        let name = try reader.bytes()
        let lastID = try reader.id()
        let entriesRead = try reader.signed()
        let nextConsumer = try reader.number()
        left = try reader.count()
        if !(1..<StateLoader.counterLimit).contains(nextConsumer) {
            throw .bad("a consumer's number is duplicated or out of range")
        }
        if !stream.addGroup(name, lastID: lastID, entriesRead: entriesRead) { throw .bad("a consumer group is duplicated") }
        guard let edit = stream.edit(name) else { throw .bad("a consumer group is missing after it was added") }
        self.edit = edit
        edit.group.nextConsumer = nextConsumer
        groupDigest = Digest(name, seed: seed)
        groupDigest.append(positionOf: edit.group)
        lastConsumer = nil
        part = left == 0 ? .pendings : .consumer
    }

    private func consumer(_ reader: inout StateReader) throws(StateReadError) {
        let name = try reader.bytes()
        let consumer = StreamConsumer(
            number: try reader.number(), seenTime: try reader.integer(Int64.self), activeTime: try reader.integer(Int64.self))
        guard let group = edit?.group else { throw .bad("a consumer belongs to no group") }
        if let lastConsumer, lastConsumer.withView({ $0.compare(name) }) >= 0 {
            throw .bad("a group's consumers are out of order")
        }
        lastConsumer = name.array
        if consumer.number == StreamPending.noConsumer || consumer.number >= group.nextConsumer
            || group.hasConsumer(consumer.number)
        {
            throw .bad("a consumer's number is duplicated or out of range")
        }
        group.add(consumer, named: name)
        groupDigest.append(consumer, name: Digest(name, seed: seed))
        left -= 1
        if left == 0 { part = .pendings }
    }

    private func pending(_ reader: inout StateReader) throws(StateReadError) {
        let milliseconds = (lastPending?.milliseconds ?? 0) &+ (try reader.number())
        let id = StreamID(milliseconds: milliseconds, sequence: try reader.number())
        let pending = StreamPending(
            consumer: try reader.number(), deliveryTime: try reader.signed(), deliveryCount: try reader.signed())
        guard let group = edit?.group,
            pending.isReleased ? form & StateForm.releasedEntries != 0 : group.hasConsumer(pending.consumer)
        else {
            throw .bad("a pending entry has an unknown consumer")
        }
        if let lastPending, id <= lastPending { throw .bad("a group's pending entries are out of order") }
        lastPending = id
        if buildsState { group.put(id, pending, old: nil) }
        groupDigest.append(id, pending, consumer: group.digest(ofConsumer: pending.consumer, seed: seed))
        left -= 1
    }

    /// Stores the group in its stream; returns whether the stream is complete.
    private func endGroup() -> Bool {
        if let edit { stream.finish(edit) }
        edit = nil
        digest.append(groupDigest)
        groupsLeft -= 1
        part = .group
        return groupsLeft == 0 && endGroups()
    }

    private func endGroups() -> Bool {
        part = .producers
        return form & StateForm.producers == 0
    }

    // MARK: idempotent ids

    private func producers(_ reader: inout StateReader) throws(StateReadError) {
        let summary: StreamProducers.Summary? = StreamProducers.Summary(
            seconds: try reader.number(), idsMax: try reader.number(), added: try reader.number(), duplicates: try reader.number()
        )
        left = try reader.count()
        guard let summary, left > 0 || summary != StreamProducers.Summary() else {
            throw .bad("a stream's settings for idempotent ids are invalid")
        }
        stream.setProducerSummary(summary)
        digest.append(summary)
        part = .record
    }

    private func record(_ reader: inout StateReader) throws(StateReadError) {
        let record = StreamProducers.Record(producer: try reader.bytes(), name: try reader.bytes(), id: try reader.id())
        if !record.isValid || stream.producers?.find(producer: record.producer, name: record.name) != nil {
            throw .bad("an idempotent id is too long or duplicated")
        }
        if buildsState { stream.put(record, seed: seed) }
        digest.append(record, seed: seed)
        left -= 1
    }

    func finish() -> CollectionValue { stream }
}
