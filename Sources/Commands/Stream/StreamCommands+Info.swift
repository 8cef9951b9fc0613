import Base
import Database
import RESP
import Structures

// XINFO.
extension StreamCommands {
    static let infoDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "xinfo", arity: -2, [], group: .stream, since: "5.0.0", complexity: "Depends on the subcommand.",
            summary: "Inspects streams, consumer groups and consumers.",
            subcommands: [
                CommandDefinition(
                    "consumers", "key:k group",
                    arity: 4, [.readonly], [.stream], keys: [.key(2, [.readOnly, .access])], group: .stream, since: "5.0.0",
                    complexity: "O(N log M) for N consumers and M pending entries",
                    summary: "Lists the consumers of a group.", tips: ["nondeterministic_output"],
                    body: .read(xinfoConsumers, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "groups", "key:k",
                    arity: 3, [.readonly], [.stream], keys: [.key(2, [.readOnly, .access])], group: .stream, since: "5.0.0",
                    complexity: "O(N log N) for N groups",
                    summary: "Lists the consumer groups of a stream.",
                    body: .read(xinfoGroups, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.stream], group: .stream, since: "5.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help,
                    body: .read(xinfoHelp, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "stream", "key:k [FULL [COUNT count:i]]",
                    arity: -3, [.readonly], [.stream], keys: [.key(2, [.readOnly, .access])], group: .stream, since: "5.0.0",
                    complexity: "O(1), O(N) for N entries returned with FULL",
                    summary: "Returns a stream's length, IDs and other metadata.",
                    body: .read(xinfoStream, reply: .replicated, work: .argumentsAndReply)),
            ])
    ]

    private static func xinfoStream(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        guard let value = streamForInfo(execution) else { return }
        let options = arguments.count - 3
        if options == 0 {
            reply.map(value.hasRedis8State ? 16 : 10)
            replyCommonFields(value, execution)
            reply.bulk("groups")
            reply.integer(value.groups.count)
            reply.bulk("first-entry")
            replyFirst(reply) { value.entries.forEach($0) }
            reply.bulk("last-entry")
            return replyFirst(reply) { value.entries.forEachReversed($0) }
        }
        if options != 1 && options != 3 || !arguments[3].equalsIgnoringCase("full")
            || options == 3 && !arguments[4].equalsIgnoringCase("count")
        {
            return subcommandSyntaxError(execution, "XINFO")
        }
        var count: Int64 = 10
        if options == 3 {
            guard let given = execution.streamInteger(5) else { return }
            count = given < 0 ? 10 : given
        }
        let limit = count == 0 ? Int.max : Int(count)
        reply.map(value.hasRedis8State ? 15 : 9)
        replyCommonFields(value, execution)
        reply.bulk("entries")
        replyEntries(value, count: limit, reply)
        reply.bulk("groups")
        reply.array(value.groups.count)
        value.forEachGroup { replyFull($0, of: value, limit: limit, reply) }
    }

    private static func xinfoGroups(_ execution: Execution) {
        let reply = execution.reply
        guard let value = streamForInfo(execution) else { return }
        reply.array(value.groups.count)
        value.forEachGroup { group in
            reply.map(6)
            reply.bulk("name")
            reply.bulk(group.name)
            reply.bulk("consumers")
            reply.integer(group.consumerCount)
            reply.bulk("pending")
            reply.integer(group.pendingCount)
            replyProgress(group, of: value, reply)
        }
    }

    private static func xinfoConsumers(_ execution: Execution) {
        let (arguments, reply) = (execution.arguments, execution.reply)
        guard let value = streamForInfo(execution) else { return }
        guard let group = value.group(arguments[3]) else {
            return noSuchGroup(execution, arguments[3], key: arguments[2])
        }
        let now = execution.observedTime.milliseconds
        reply.array(group.consumerCount)
        group.forEachConsumer { name, consumer in
            reply.map(4)
            reply.bulk("name")
            reply.bulk(name)
            reply.bulk("pending")
            reply.integer(group.pendingCount(of: consumer))
            reply.bulk("idle")
            reply.integer(max(now &- consumer.seenTime, 0))
            reply.bulk("inactive")
            reply.integer(consumer.activeTime == -1 ? -1 : now &- consumer.activeTime)
        }
    }

    private static func xinfoHelp(_ execution: Execution) {
        execution.replyHelp(
            "XINFO",
            [
                "CONSUMERS <key> <groupname>", "    The consumers of a group.", "GROUPS <key>", "    The groups of a stream.",
                "STREAM <key> [FULL [COUNT <count>]]", "    The stream itself; FULL adds entries, groups and what is pending.",
            ])
    }

    // MARK: helpers

    /// The stream at argument 2. Returns nil after replying with an error.
    private static func streamForInfo(_ execution: Execution) -> StreamValue? {
        let found = execution.read(StreamValue.self, at: execution.arguments[2])
        guard case .value(let value) = execution.found(found, { $0.error("ERR no such key") }) else { return nil }
        return value
    }

    /// Replies with the fields that both forms of XINFO STREAM share. Redis reports the nodes of its radix tree; here that
    /// number is the pages of entries plus one for the stream.
    private static func replyCommonFields(_ value: StreamValue, _ execution: Execution) {
        let reply: ReplyWriter = execution.reply
        // A replica that has loaded a state file has other inner pages.
        let innerPages: Int = execution.clusterVersion >= .historyIndependence ? 0 : value.entries.innerPageCount
        let position = value.position
        reply.bulk("length")
        reply.integer(value.count)
        reply.bulk("radix-tree-keys")
        reply.integer(value.entries.nodeCount)
        reply.bulk("radix-tree-nodes")
        reply.integer(value.entries.nodeCount + innerPages + 1)
        reply.bulk("last-generated-id")
        reply.streamID(position.lastID)
        reply.bulk("max-deleted-entry-id")
        reply.streamID(position.maxDeletedID)
        reply.bulk("entries-added")
        reply.integer(Int64(bitPattern: position.entriesAdded))
        reply.bulk("recorded-first-entry-id")
        reply.streamID(position.firstID)
        // Clients that predate these fields, such as go-redis, fail on them. So other streams keep the reply of Redis 7.4.
        if value.hasRedis8State { replyProducerFields(value, execution) }
    }

    private static func replyProducerFields(_ value: StreamValue, _ execution: Execution) {
        let (reply, summary): (ReplyWriter, StreamProducers.Summary) = (execution.reply, value.producerSummary)
        let tracked: (producers: Int, ids: Int) = value.producers?.tracked(now: execution.observedTime.milliseconds) ?? (0, 0)
        reply.bulk("idmp-duration")
        reply.integer(summary.seconds)
        reply.bulk("idmp-maxsize")
        reply.integer(summary.idsMax)
        reply.bulk("pids-tracked")
        reply.integer(tracked.producers)
        reply.bulk("iids-tracked")
        reply.integer(tracked.ids)
        reply.bulk("iids-added")
        reply.integer(Int64(bitPattern: summary.added))
        reply.bulk("iids-duplicates")
        reply.integer(Int64(bitPattern: summary.duplicates))
    }

    /// Replies with the first entry of an iteration, or null.
    private static func replyFirst(_ reply: ReplyWriter, _ walk: ((StreamEntry) -> Bool) -> Void) {
        var isFound = false
        walk { entry in
            reply.streamEntry(entry)
            isFound = true
            return false
        }
        if !isFound { reply.null() }
    }

    /// Replies with three fields of a group: `last-delivered-id`, `entries-read` and `lag`.
    private static func replyProgress(_ group: StreamGroup, of value: StreamValue, _ reply: ReplyWriter) {
        reply.bulk("last-delivered-id")
        reply.streamID(group.lastID)
        reply.bulk("entries-read")
        if group.entriesRead == -1 { reply.null() } else { reply.integer(group.entriesRead) }
        reply.bulk("lag")
        if let lag = value.lag(of: group) { reply.integer(lag) } else { reply.null() }
    }

    /// Replies with a group for XINFO STREAM FULL: its consumers, and up to `limit` pending entries for the group and each
    /// consumer.
    private static func replyFull(_ group: StreamGroup, of value: StreamValue, limit: Int, _ reply: ReplyWriter) {
        reply.map(value.hasRedis8State ? 8 : 7)
        reply.bulk("name")
        reply.bulk(group.name)
        replyProgress(group, of: value, reply)
        reply.bulk("pel-count")
        reply.integer(group.pendingCount)
        if value.hasRedis8State {
            reply.bulk("nacked-count")
            reply.integer(group.releasedCount)
        }
        reply.bulk("pending")
        reply.array(min(group.pendingCount, limit))
        var written = 0
        group.forEachPending { id, pending in
            reply.array(4)
            reply.streamID(id)
            reply.bulk(group.consumerName(pending.consumer))
            reply.integer(pending.shownTime)
            reply.integer(pending.deliveryCount)
            written += 1
            return written < limit
        }
        reply.bulk("consumers")
        reply.array(group.consumerCount)
        group.forEachConsumer { replyFull($0, $1, of: group, limit: limit, reply) }
    }

    private static func replyFull(
        _ name: ByteView, _ consumer: StreamConsumer, of group: StreamGroup, limit: Int, _ reply: ReplyWriter
    ) {
        let pendingCount = group.pendingCount(of: consumer)
        reply.map(5)
        reply.bulk("name")
        reply.bulk(name)
        reply.bulk("seen-time")
        reply.integer(consumer.seenTime)
        reply.bulk("active-time")
        reply.integer(consumer.activeTime)
        reply.bulk("pel-count")
        reply.integer(pendingCount)
        reply.bulk("pending")
        reply.array(min(pendingCount, limit))
        var written = 0
        group.forEachOwned(consumer) { id in
            let pending = group.pending(id)
            reply.array(3)
            reply.streamID(id)
            reply.integer(pending?.deliveryTime ?? 0)
            reply.integer(pending?.deliveryCount ?? 0)
            written += 1
            return written < limit
        }
    }
}
