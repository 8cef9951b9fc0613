import Base
import Database
import RESP
import Structures

// XCLAIM and XAUTOCLAIM.
extension StreamCommands {
    static let claimDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "xautoclaim", "key:k group consumer min-idle-time start [COUNT count:i] [JUSTID]",
            arity: -6, [.write, .fast], [.stream], keys: [.key(1, [.readWrite, .access, .delete])], group: .stream,
            since: "6.2.0",
            complexity: "O(M log N) for M pending entries examined",
            summary: "Finds pending entries that have been idle for a minimum time and transfers them to a consumer.",
            tips: ["nondeterministic_output"],
            body: .write(xautoclaim, reply: .storedData, work: .argumentsAndReply).polled(by: pollAutomaticClaim)),
        CommandDefinition(
            "xclaim",
            "key:k group consumer min-idle-time id... [IDLE ms:i] [TIME unix-time-milliseconds:t] "
                + "[RETRYCOUNT count:i] [FORCE] [JUSTID] [LASTID lastid]",
            arity: -6, [.write, .fast], [.stream], keys: [.key(1, [.readWrite, .update])], group: .stream,
            since: "5.0.0",
            complexity: "O(log N) for each ID",
            summary: "Transfers the given pending entries to a consumer.", tips: ["nondeterministic_output"],
            body: .write(xclaim, reply: .storedData, work: .argumentsAndReply)),
    ]

    /// The arguments of XCLAIM.
    private struct Claim {
        var idleMin: Int64 = 0
        var ids: [StreamID] = []
        /// The delivery time from IDLE or TIME, in milliseconds since 1970; nil for now.
        var deliveryTime: Int64?
        /// RETRYCOUNT. If negative, the delivery count is incremented as usual.
        var deliveryCount: Int64 = -1
        var lastID = StreamID.zero
        /// FORCE: whether an entry that is not pending becomes pending.
        var forces = false
        /// JUSTID: reply with IDs only, and don't count a delivery.
        var justIDs = false
    }

    private static func xclaim(_ execution: Execution) {
        let arguments = execution.arguments
        let found = execution.write(StreamValue.self, at: arguments[1])
        guard case .value(let value) = execution.found(found, { _ in noSuchKeyOrGroup(execution) }) else { return }
        if value.group(arguments[2]) == nil { return noSuchKeyOrGroup(execution) }
        guard let claim = claim(execution), let edit = value.edit(arguments[2]) else { return }
        let (reply, group, now) = (execution.reply, edit.group, execution.nowMilliseconds)
        group.lastID = max(group.lastID, claim.lastID)
        var consumer = consumer(named: arguments[3], in: group, now: now, of: arguments[1], execution)
        let begun = reply.beginArray()
        var claimed = 0
        for id in claim.ids {
            let old = group.pending(id)
            guard let entry = value.entries.find(id) else {
                if let old { group.removePending(id, old) }
                continue
            }
            if old == nil && !claim.forces { continue }
            if let old, !old.isReleased, claim.idleMin > 0, now &- old.deliveryTime < claim.idleMin { continue }
            var count = old?.deliveryCount ?? 1
            if claim.deliveryCount >= 0 {
                count = claim.deliveryCount
            } else if !claim.justIDs {
                count = execution.nextDeliveryCount(after: count)
            }
            let time = deliveryTime(claim, now: now)
            group.put(id, StreamPending(consumer: consumer.number, deliveryTime: time, deliveryCount: count), old: old)
            if claim.justIDs { reply.streamID(id) } else { reply.streamEntry(entry) }
            consumer.activeTime = now
            claimed += 1
        }
        reply.end(begun, count: claimed)
        group.put(consumer, named: arguments[3])
        value.finish(edit)
        execution.metadataChanged(value, at: arguments[1])
        if claimed > 0 { execution.notePendingEntries(at: arguments[1]) }
    }

    /// The delivery time that a claim sets. An implausible time becomes now, because the client's clock may differ.
    private static func deliveryTime(_ claim: Claim, now: Int64) -> Int64 {
        guard let time = claim.deliveryTime, time >= 0, time <= now else { return now }
        return time
    }

    /// Parses the arguments of XCLAIM. Returns nil after replying with an error.
    private static func claim(_ execution: Execution) -> Claim? {
        let (arguments, now) = (execution.arguments, execution.nowMilliseconds)
        var claim = Claim()
        guard let idle = execution.streamInteger(4, error: "ERR Invalid min-idle-time argument for XCLAIM") else { return nil }
        claim.idleMin = max(idle, 0)
        var index = 5
        while index < arguments.count, let parsed = StreamID.parse(arguments[index]) {
            claim.ids.append(parsed.id)
            index += 1
        }
        while index < arguments.count {
            let word = arguments[index]
            let hasMore = index + 1 < arguments.count
            if word.equalsIgnoringCase("force") {
                claim.forces = true
            } else if word.equalsIgnoringCase("justid") {
                claim.justIDs = true
            } else if hasMore && word.equalsIgnoringCase("idle") {
                index += 1
                guard let idle = execution.streamInteger(index, error: "ERR Invalid IDLE option argument for XCLAIM") else {
                    return nil
                }
                claim.deliveryTime = now &- idle
            } else if hasMore && word.equalsIgnoringCase("time") {
                index += 1
                guard let time = execution.streamInteger(index, error: "ERR Invalid TIME option argument for XCLAIM") else {
                    return nil
                }
                claim.deliveryTime = time
            } else if hasMore && word.equalsIgnoringCase("retrycount") {
                index += 1
                guard
                    let count = execution.streamInteger(index, error: "ERR Invalid RETRYCOUNT option argument for XCLAIM")
                else { return nil }
                claim.deliveryCount = count
            } else if hasMore && word.equalsIgnoringCase("lastid") {
                index += 1
                guard let id = execution.streamID(index) else { return nil }
                claim.lastID = id
            } else {
                let text = ByteBuffer()
                text.append("ERR Unrecognized XCLAIM option '")
                CommandTable.append(word, max: .max, to: text)
                text.append("'")
                execution.reply.error(text.view)
                return nil
            }
            index += 1
        }
        return claim
    }

    /// The arguments of XAUTOCLAIM.
    private struct AutomaticClaim {
        var idleMin: Int64
        var start: StreamID
        var count = 100
        var justIDs = false

        func takes(_ pending: StreamPending, now: Int64) -> Bool {
            idleMin == 0 || pending.isReleased || now &- pending.deliveryTime >= idleMin
        }
    }

    /// The number of entries examined for each one that may be claimed, as in Redis.
    private static let attemptsPerClaim = 10
    /// The maximum COUNT of XAUTOCLAIM, as in Redis.
    private static let claimsMax = Int64.max / 16

    /// XAUTOCLAIM, if no entry that it examines has been idle for long enough or was deleted.
    private static func pollAutomaticClaim(_ execution: Execution) -> Bool {
        let arguments: Arguments.Views = execution.arguments
        guard let claim = automaticClaim(execution),
            case .value(let value) = execution.polled(StreamValue.self, at: arguments[1]),
            let group = value.group(arguments[2]), wasSeenRecently(arguments[3], in: group, execution)
        else { return false }
        let now: Int64 = execution.observedTime.milliseconds
        var attempts: Int = claim.count * attemptsPerClaim
        var next: (id: StreamID, pending: StreamPending)? = group.firstPending(from: claim.start)
        while attempts > 0, let (id, old) = next {
            if value.entries.find(id) == nil || claim.takes(old, now: now) { return false }
            attempts -= 1
            next = id.next.flatMap { group.firstPending(from: $0) }
        }
        execution.reply.array(3)
        execution.reply.streamID(next?.id ?? .zero)
        execution.reply.array(0)
        execution.reply.array(0)
        return true
    }

    private static func xautoclaim(_ execution: Execution) {
        let arguments = execution.arguments
        guard let claim = automaticClaim(execution) else { return }
        let found = execution.write(StreamValue.self, at: arguments[1])
        guard case .value(let value) = execution.found(found, { _ in noSuchKeyOrGroup(execution) }) else { return }
        guard let edit = value.edit(arguments[2]) else { return noSuchKeyOrGroup(execution) }
        let (group, now) = (edit.group, execution.nowMilliseconds)
        var consumer = consumer(named: arguments[3], in: group, now: now, of: arguments[1], execution)
        // The cursor comes first in the reply but is known only at the end. Collect just the IDs and write the entries
        // afterwards, so that the reply's memory limit covers them.
        var claimed: [StreamID] = []
        var (deleted, left) = ([StreamID](), claim.count)
        var attempts = left * attemptsPerClaim
        var next = group.firstPending(from: claim.start)
        while attempts > 0 && left > 0, let (id, old) = next {
            attempts -= 1
            if value.entries.find(id) != nil {
                if claim.takes(old, now: now) {
                    let count = claim.justIDs ? old.deliveryCount : execution.nextDeliveryCount(after: old.deliveryCount)
                    let new = StreamPending(consumer: consumer.number, deliveryTime: now, deliveryCount: count)
                    group.put(id, new, old: old)
                    consumer.activeTime = now
                    claimed.append(id)
                    left -= 1
                }
            } else {
                group.removePending(id, old)
                deleted.append(id)
                left -= 1
            }
            next = id.next.flatMap { group.firstPending(from: $0) }
        }
        group.put(consumer, named: arguments[3])
        value.finish(edit)
        execution.metadataChanged(value, at: arguments[1])
        if !claimed.isEmpty { execution.notePendingEntries(at: arguments[1]) }
        let reply = execution.reply
        reply.array(3)
        reply.streamID(next?.id ?? .zero)
        reply.array(claimed.count)
        for id in claimed where !reply.discards {
            if claim.justIDs { reply.streamID(id) } else if let entry = value.entries.find(id) { reply.streamEntry(entry) }
        }
        reply.array(deleted.count)
        for id in deleted { reply.streamID(id) }
    }

    private static func automaticClaim(_ execution: Execution) -> AutomaticClaim? {
        let arguments = execution.arguments
        guard let idle = execution.streamInteger(4, error: "ERR Invalid min-idle-time argument for XAUTOCLAIM"),
            let start = execution.rangeStart(5)
        else { return nil }
        var claim = AutomaticClaim(idleMin: max(idle, 0), start: start)
        var index = 6
        while index < arguments.count {
            if index + 1 < arguments.count && arguments[index].equalsIgnoringCase("count") {
                guard let count = execution.integerArgument(index + 1, in: 1...claimsMax, error: "ERR COUNT must be > 0") else {
                    return nil
                }
                claim.count = count
                index += 1
            } else if arguments[index].equalsIgnoringCase("justid") {
                claim.justIDs = true
            } else {
                execution.syntaxError()
                return nil
            }
            index += 1
        }
        return claim
    }
}
