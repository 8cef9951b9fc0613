import Base
import Database
import RESP
import Structures

// Pending entries: XACK, XNACK and XPENDING.
extension StreamCommands {
    static let pendingDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "xack", "key:k group id...",
            arity: -4, [.write, .fast], [.stream], keys: [.key(1, [.readWrite, .update])], group: .stream, since: "5.0.0",
            complexity: "O(log N) for each ID",
            summary: "Acknowledges entries, which removes them from a group's pending entries.",
            body: .write(xack, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "xnack", "key:k group (SILENT | FAIL | FATAL) IDS (numids:i id...) [RETRYCOUNT count:i] [FORCE]",
            arity: -7, [.write, .fast], [.stream], keys: [.key(1, [.readWrite, .update])], group: .stream, since: "8.8.0",
            complexity: "O(log N) for each ID",
            summary: "Releases pending entries from their consumers, so that they can be claimed at once.",
            version: .streamsOfRedis88, body: .write(xnack, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "xpending", "key:k group [[IDLE min-idle-time:i] start end count:i [consumer]]",
            arity: -3, [.readonly], [.stream], keys: [.key(1, [.readOnly, .access])], group: .stream, since: "5.0.0",
            complexity:
                "O(log N + M) for M pending entries returned or passed over, O(C log N) for the short form with C consumers",
            summary: "Lists or summarizes a group's entries that are delivered but not acknowledged.",
            tips: ["nondeterministic_output"],
            body: .read(xpending, reply: .replicated, work: .argumentsAndReply)),
    ]

    private static func xack(_ execution: Execution) {
        let arguments = execution.arguments
        let found = execution.write(StreamValue.self, at: arguments[1])
        guard case .value(let value) = execution.found(found, { $0.integer(0) }) else { return }
        guard let edit = value.edit(arguments[2]) else { return execution.reply.integer(0) }
        var acknowledged = 0
        // Validate all IDs before changing anything.
        if execution.checkStreamIDs(from: 3) {
            for index in 3..<arguments.count {
                guard let id = StreamID.parse(arguments[index])?.id else { continue }
                if edit.group.removePending(id) { acknowledged += 1 }
            }
            execution.reply.integer(acknowledged)
        }
        value.finish(edit)
        if acknowledged > 0 { execution.metadataChanged(value, at: arguments[1]) }
    }

    private static func xnack(_ execution: Execution) {
        let arguments: Arguments.Views = execution.arguments
        let found: Execution.Found<StreamValue> = execution.write(StreamValue.self, at: arguments[1])
        guard case .value(let value) = execution.found(found, { _ in noSuchKeyOrGroup(execution) }) else { return }
        if value.group(arguments[2]) == nil { return noSuchKeyOrGroup(execution) }
        guard let request = StreamReleaseRequest(execution), let edit = value.edit(arguments[2]) else { return }
        var released: Int = 0
        for index in request.ids {
            guard let id = StreamID.parse(arguments[index])?.id else { unreachable("the IDs were validated") }
            let old: StreamPending? = edit.group.pending(id)
            if old == nil {
                if !request.forces || value.entries.find(id) == nil { continue }
                execution.charge(bytes: 2 * MemoryBudget.overheadBytes)
            }
            edit.group.release(id, deliveryCount: request.deliveryCount(after: old?.deliveryCount ?? 0), old: old)
            released += 1
        }
        value.finish(edit)
        execution.reply.integer(released)
        if released == 0 { return }
        execution.metadataChanged(value, at: arguments[1])
        execution.noteReleasedEntries(at: arguments[1])
    }

    /// The arguments of the extended form of XPENDING.
    private struct PendingRange {
        var idleMin: Int64 = 0
        var start = StreamID.zero
        var end = StreamID.last
        var count = 0
        /// Index of the consumer's name; nil for all consumers.
        var consumer: Int?
    }

    private static func xpending(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count != 3 && (arguments.count < 6 || arguments.count > 9) { return execution.syntaxError() }
        var range: PendingRange?
        if arguments.count > 3 {
            range = pendingRange(execution)
            if range == nil { return }
        }
        let found = execution.read(StreamValue.self, at: arguments[1])
        guard case .value(let value) = execution.found(found, { _ in noSuchKeyOrGroup(execution) }) else { return }
        guard let group = value.group(arguments[2]) else { return noSuchKeyOrGroup(execution) }
        if let range { replyPending(group, range, execution) } else { replySummary(group, execution.reply) }
    }

    private static func pendingRange(_ execution: Execution) -> PendingRange? {
        let arguments = execution.arguments
        var range = PendingRange()
        var index = 3
        if arguments[3].equalsIgnoringCase("idle") {
            guard let idle = execution.streamInteger(4) else { return nil }
            if arguments.count < 8 {
                execution.syntaxError()
                return nil
            }
            range.idleMin = idle
            index = 5
        }
        guard let count = execution.streamInteger(index + 2), let start = execution.rangeStart(index),
            let end = execution.rangeEnd(index + 1)
        else { return nil }
        range.count = Int(max(count, 0))
        range.start = start
        range.end = end
        if index + 3 < arguments.count { range.consumer = index + 3 }
        return range
    }

    /// The summary form: the number of pending entries, their ID range, and the count per consumer.
    private static func replySummary(_ group: StreamGroup, _ reply: ReplyWriter) {
        reply.array(4)
        reply.integer(group.pendingCount)
        guard let first = group.firstPending(from: .zero), let last = group.lastPendingID else {
            reply.null()
            reply.null()
            return reply.nullArray()
        }
        reply.streamID(first.id)
        reply.streamID(last)
        let begun = reply.beginArray()
        var consumers = 0
        group.forEachConsumer { name, consumer in
            let pending = group.pendingCount(of: consumer)
            if pending == 0 { return }
            reply.array(2)
            reply.bulk(name)
            reply.bulk(decimal: Int64(pending))
            consumers += 1
        }
        reply.end(begun, count: consumers)
    }

    private static func replyPending(_ group: StreamGroup, _ range: PendingRange, _ execution: Execution) {
        let (reply, now) = (execution.reply, execution.observedTime.milliseconds)
        var consumer: StreamConsumer?
        if let index = range.consumer {
            consumer = group.consumer(named: execution.arguments[index])
            if consumer == nil { return reply.array(0) }
        }
        let begun = reply.beginArray()
        var written = 0
        let write: (StreamID, StreamPending) -> Bool = { id, pending in
            if written == range.count || id > range.end { return false }
            let idle = now &- pending.deliveryTime
            if range.idleMin != 0 && !pending.isReleased && idle < range.idleMin { return true }
            reply.array(4)
            reply.streamID(id)
            reply.bulk(group.consumerName(pending.consumer))
            reply.integer(pending.isReleased ? -1 : max(idle, 0))
            reply.integer(pending.deliveryCount)
            written += 1
            return true
        }
        if let consumer {
            group.forEachOwned(consumer, from: range.start) { id in group.pending(id).map { write(id, $0) } ?? true }
        } else {
            group.forEachPending(from: range.start, write)
        }
        reply.end(begun, count: written)
    }

    /// Replies that the key or the consumer group does not exist.
    static func noSuchKeyOrGroup(_ execution: Execution) {
        let text = ByteBuffer()
        text.append("NOGROUP No such key '")
        CommandTable.append(execution.arguments[1], max: .max, to: text)
        text.append("' or consumer group '")
        CommandTable.append(execution.arguments[2], max: .max, to: text)
        text.append("'")
        execution.reply.error(text.view)
    }
}
