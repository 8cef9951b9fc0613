extension Databases {
    /// An idle time. Outside the log, it is measured with a clock that may be ahead of the log's.
    func elapsed(since time: Int) -> Answer {
        !hasClock ? .between(0...Int.max) : bypassesLog ? .between(now - time...Int.max) : .integer(now - time)
    }

    /// A stored time. Without a clock, the model knows only the old ones that clients have set.
    private func instant(_ time: Int) -> Answer { hasClock || time < now / 2 ? .integer(time) : .between(1...Int.max) }

    /// XPENDING.
    func describePending(_ group: Stream.Group, _ words: Words) -> Answer {
        if words.count == 3 {
            let ids: [Stream.ID] = group.pending.keys.sorted()
            let counts: [Answer] = group.consumers.keys.sorted().compactMap { name in
                let count: Int = group.pending.values.count { $0.consumer == name }
                return count == 0 ? nil : .texts([name, "\(count)"])
            }
            return .array([
                .integer(ids.count), ids.first?.answer ?? .null, ids.last?.answer ?? .null,
                ids.isEmpty ? .nullArray : .array(counts),
            ])
        }
        let (idleMin, range): (Int, Words) = words[3] == "IDLE" ? (words.number(4), Array(words[5...])) : (0, Array(words[3...]))
        let contains: (Stream.ID) -> Bool = Stream.ID.range(from: range[0], to: range[1])
        let found: [(key: Stream.ID, value: Stream.Pending)] = group.pendingEntries(of: range.count > 3 ? range[3] : nil).filter {
            contains($0.key)
        }
        func answer(at time: Int) -> Answer {
            .array(
                found.filter { time - $0.value.deliveryTime >= idleMin }.prefix(range.number(2)).map { id, pending in
                    let idle: Answer = pending.consumer.isEmpty ? .integer(-1) : elapsed(since: pending.deliveryTime)
                    return .array([id.answer, .text(pending.consumer), idle, .integer(pending.deliveryCount)])
                })
        }
        let later: Set<Int> = bypassesLog ? Set(found.map { $0.value.deliveryTime + idleMin }.filter { $0 > now }) : []
        return later.isEmpty ? answer(at: now) : .oneOf(([now] + later.sorted()).map(answer))
    }

    /// XINFO.
    mutating func describeStream(_ words: Words) throws -> Answer {
        guard let stream = try stream(at: words[2], writes: false) else { throw Failure(text: "ERR no such key") }
        switch words[1] {
        case "GROUPS":
            return .array(
                stream.groups.sorted { $0.key < $1.key }.map { name, group in
                    .fields(
                        progress(of: group, name, stream) + [
                            ("consumers", .integer(group.consumers.count)), ("pending", .integer(group.pending.count)),
                        ])
                })
        case "CONSUMERS":
            guard let group = stream.groups[words[3]] else { throw Failure(text: "NOGROUP No such consumer group '\(words[3])'") }
            return .array(
                group.consumers.sorted { $0.key < $1.key }.map { name, consumer in
                    .fields([
                        ("name", .text(name)), ("pending", .integer(group.pendingEntries(of: name).count)),
                        ("idle", elapsed(since: consumer.seenTime)),
                        ("inactive", consumer.activeTime.map(elapsed) ?? .integer(-1)),
                    ])
                })
        default:
            let hasReleases: Bool = stream.groups.values.contains { $0.pending.values.contains { $0.consumer.isEmpty } }
            if hasReleases || stream.producers != Stream.Producers() { return describe(stream, words, hasNewerFields: true) }
            // A model without a log doesn't know the parameters that the stream was created with.
            let older: Answer = describe(stream, words, hasNewerFields: false)
            return hasClock ? older : .oneOf([older, describe(stream, words, hasNewerFields: true)])
        }
    }

    /// XINFO STREAM.
    private func describe(_ stream: Stream, _ words: Words, hasNewerFields: Bool) -> Answer {
        let pages: Int = stream.pages.count
        var fields: [(String, Answer)] = [
            ("length", .integer(stream.entries.count)), ("radix-tree-keys", hasClock ? .integer(pages) : .any),
            ("radix-tree-nodes", hasClock ? .integer(pages + 1) : .any),
            ("last-generated-id", stream.lastID.answer), ("max-deleted-entry-id", stream.maxDeletedID.answer),
            ("entries-added", .integer(stream.entriesAdded)), ("recorded-first-entry-id", stream.firstID.answer),
        ]
        if hasNewerFields { fields += describe(stream.producers) }
        guard words.contains("FULL") else {
            return .fields(
                fields + [
                    ("groups", .integer(stream.groups.count)), ("first-entry", stream.entries.first?.answer ?? .null),
                    ("last-entry", stream.entries.last?.answer ?? .null),
                ])
        }
        let limit: Int = words.contains("COUNT") ? words.countLimit : 10
        let groups: [Answer] = stream.groups.sorted { $0.key < $1.key }.map { name, group in
            let released: [(String, Answer)] =
                hasNewerFields ? [("nacked-count", .integer(group.pendingEntries(of: "").count))] : []
            return .fields(progress(of: group, name, stream) + released + describe(group, limit: limit))
        }
        return .fields(fields + [("entries", .array(stream.entries.prefix(limit).map(\.answer))), ("groups", .array(groups))])
    }

    private func describe(_ producers: Stream.Producers) -> [(String, Answer)] {
        let tracked: [String] = producers.records(at: now).map(\.producer)
        func atMost(_ count: Int) -> Answer { bypassesLog ? .between(0...count) : .integer(count) }
        return [
            ("idmp-duration", hasClock ? .integer(producers.seconds) : .any),
            ("idmp-maxsize", hasClock ? .integer(producers.idsMax) : .any), ("pids-tracked", atMost(Set(tracked).count)),
            ("iids-tracked", atMost(tracked.count)), ("iids-added", .integer(producers.addedCount)),
            ("iids-duplicates", .integer(producers.duplicateCount)),
        ]
    }

    private func progress(of group: Stream.Group, _ name: String, _ stream: Stream) -> [(String, Answer)] {
        [
            ("name", .text(name)), ("last-delivered-id", group.lastID.answer),
            ("entries-read", group.entriesRead.map(Answer.integer) ?? .null),
            ("lag", stream.lag(of: group).map(Answer.integer) ?? .null),
        ]
    }

    private func describe(_ group: Stream.Group, limit: Int) -> [(String, Answer)] {
        func pending(of consumer: String?) -> [(String, Answer)] {
            let entries: [(key: Stream.ID, value: Stream.Pending)] = group.pendingEntries(of: consumer)
            let shown: [Answer] = entries.prefix(limit).map { id, pending in
                let owner: [Answer] = consumer == nil ? [.text(pending.consumer)] : []
                return .array([id.answer] + owner + [instant(pending.deliveryTime), .integer(pending.deliveryCount)])
            }
            return [("pel-count", .integer(entries.count)), ("pending", .array(shown))]
        }
        let consumers: [Answer] = group.consumers.sorted { $0.key < $1.key }.map { name, consumer in
            let times: [(String, Answer)] = [
                ("seen-time", instant(consumer.seenTime)), ("active-time", instant(consumer.activeTime ?? -1)),
            ]
            return .fields([("name", .text(name))] + times + pending(of: name))
        }
        return pending(of: nil) + [("consumers", .array(consumers))]
    }
}

extension Answer {
    fileprivate static func fields(_ fields: [(String, Answer)]) -> Answer { .map(fields.flatMap { [.text($0.0), $0.1] }) }
}
