extension Databases {
    private static func noGroup(_ key: String, _ group: String) -> Failure {
        Failure(text: "NOGROUP No such key '\(key)' or consumer group '\(group)'")
    }

    /// The commands whose arguments begin with a key and a group.
    mutating func pendingEntries(_ words: Words, writes: Bool) throws -> Answer {
        guard var stream = try stream(at: words[1], writes: writes), var group = stream.groups[words[2]] else {
            if words[0] == "XACK" { return .integer(0) }
            throw Databases.noGroup(words[1], words[2])
        }
        if words[0] == "XPENDING" { return describePending(group, words) }
        if words[0].hasSuffix("CLAIM") { see(words[3], in: &group, of: words[1]) }
        let (answer, wakesClaimers): (Answer, Bool) =
            switch words[0] {
            case "XACK": (.integer(words[3...].count { group.pending.removeValue(forKey: Stream.ID($0)) != nil }), false)
            case "XNACK": release(from: &group, of: stream, words)
            case "XCLAIM": claim(in: &group, of: stream, words)
            default: claimIdle(in: &group, of: stream, words)
            }
        stream.groups[words[2]] = group
        updateGroups(words[1], to: stream, wakesClaimers: wakesClaimers)
        changes[changes.count - 1].isRelease = wakesClaimers && words[0] == "XNACK"
        return answer
    }

    /// Creates a consumer, or notes that it was seen. A poll may leave a time that is less than a second old.
    private mutating func see(_ name: String, in group: inout Stream.Group, of key: String) {
        guard let consumer = group.consumers[name] else {
            group.consumers[name] = Stream.Consumer(seenTime: now)
            return note(.event, key, "xgroup-createconsumer", "t")
        }
        if !bypassesLog || consumer.seenTime <= now - 1_000 { group.consumers[name]?.seenTime = now }
    }

    /// XNACK.
    private func release(from group: inout Stream.Group, of stream: Stream, _ words: Words) -> (Answer, Bool) {
        var count: Int = 0
        for id in words.listedIDs where group.pending[id] != nil || words.contains("FORCE") && stream.entry(id) != nil {
            let old: Int = group.pending[id]?.deliveryCount ?? 0
            let new: Int = words.number(after: "RETRYCOUNT") ?? ["SILENT": max(0, old - 1), "FAIL": old][words[3]] ?? .max
            group.releaseCount += 1
            group.pending[id] = Stream.Pending(consumer: "", deliveryTime: 0, deliveryCount: new, release: group.releaseCount)
            count += 1
        }
        return (.integer(count), count > 0)
    }

    /// XCLAIM.
    private func claim(in group: inout Stream.Group, of stream: Stream, _ words: Words) -> (Answer, Bool) {
        let time: Int = words.number(after: "IDLE").map { now - $0 } ?? words.number(after: "TIME") ?? now
        let givesIDs: Bool = words.contains("JUSTID")
        group.lastID = max(group.lastID, words.streamID(after: "LASTID") ?? group.lastID)
        var claimed: [Answer] = []
        for id in words[5...].prefix(while: { $0.first?.isNumber == true }).map({ Stream.ID($0) }) {
            guard let entry = stream.entry(id) else {
                group.pending[id] = nil
                continue
            }
            let forced: Stream.Pending = Stream.Pending(consumer: "", deliveryTime: 0, deliveryCount: 1)
            guard let old = group.pending[id] ?? (words.contains("FORCE") ? forced : nil),
                now - old.deliveryTime >= words.number(4)
            else { continue }
            let count: Int = words.number(after: "RETRYCOUNT") ?? (givesIDs ? old.deliveryCount : old.nextDeliveryCount)
            group.assign(id, to: words[3], deliveryCount: count, at: now)
            if (0...now).contains(time) { group.pending[id]?.deliveryTime = time }
            claimed.append(givesIDs ? id.answer : entry.answer)
        }
        return (.array(claimed), !claimed.isEmpty)
    }

    /// XAUTOCLAIM. It examines ten pending entries for each one that it may claim.
    private func claimIdle(in group: inout Stream.Group, of stream: Stream, _ words: Words) -> (Answer, Bool) {
        let (count, givesIDs): (Int, Bool) = (words.number(after: "COUNT") ?? 100, words.contains("JUSTID"))
        let contains: (Stream.ID) -> Bool = Stream.ID.range(from: words[5], to: "+")
        var rest: ArraySlice<(key: Stream.ID, value: Stream.Pending)> = group.pendingEntries().drop { !contains($0.key) }
        var (claimed, deleted): ([Answer], [Answer]) = ([], [])
        for (id, old) in rest.prefix(10 * count) where claimed.count + deleted.count < count {
            rest = rest.dropFirst()
            guard let entry = stream.entry(id) else {
                group.pending[id] = nil
                deleted.append(id.answer)
                continue
            }
            if now - old.deliveryTime < words.number(4) { continue }
            group.assign(id, to: words[3], deliveryCount: givesIDs ? old.deliveryCount : old.nextDeliveryCount, at: now)
            claimed.append(givesIDs ? id.answer : entry.answer)
        }
        return (.array([(rest.first?.key ?? Stream.ID()).answer, .array(claimed), .array(deleted)]), !claimed.isEmpty)
    }

    /// XGROUP.
    mutating func manageGroups(_ words: Words) throws -> Answer {
        let (key, name): (String, String) = (words[2], words[3])
        let found: Stream? = try stream(at: key, writes: true)
        if found == nil && !words.contains("MKSTREAM") {
            throw Failure(text: "ERR The XGROUP subcommand requires the key to exist")
        }
        var stream: Stream = found ?? emptyStream
        var answer: Answer = .integer(1)
        switch (words[1], stream.groups[name]) {
        case ("CREATE", .some): throw Failure(text: "BUSYGROUP ")
        case ("CREATE", nil), ("SETID", .some):
            var group: Stream.Group = stream.groups[name] ?? Stream.Group(lastID: Stream.ID())
            group.lastID = words[4] == "$" ? stream.lastID : Stream.ID(words[4])
            group.entriesRead = words.number(after: "ENTRIESREAD").flatMap { $0 < 0 ? nil : min($0, stream.entriesAdded) }
            stream.groups[name] = group
            answer = .ok
        case ("DESTROY", let group):
            if group == nil { return .integer(0) }
            stream.groups[name] = nil
        case (_, nil): throw Failure(text: "NOGROUP No such consumer group '\(name)' for key name '\(key)'")
        case ("CREATECONSUMER", let group?):
            if group.consumers[words[4]] != nil { return .integer(0) }
            stream.groups[name]?.consumers[words[4]] = Stream.Consumer(seenTime: now)
        case (_, let group?):
            if stream.groups[name]?.consumers.removeValue(forKey: words[4]) == nil { return .integer(0) }
            stream.groups[name]?.pending = group.pending.filter { $0.value.consumer != words[4] }
            answer = .integer(group.pendingEntries(of: words[4]).count)
        }
        update(key, to: .stream(stream), "xgroup-" + words[1].lowercased(), kind: found == nil ? .value : .groups)
        return answer
    }

    // MARK: reading

    /// XREAD and XREADGROUP, without blocking. Like Redis, they look up each key twice: to check it, and to read it.
    mutating func readStreams(_ words: Words, inGroup: Bool) throws -> Answer {
        let keys: [String] = DataCommand.keys(of: words)
        for key in keys where try stream(at: key, writes: inGroup)?.groups[words[2]] == nil && inGroup {
            throw Databases.noGroup(key, words[2])
        }
        var found: [[Answer]] = []
        for (key, start) in zip(keys, words.suffix(keys.count)) {
            guard var stream = try stream(at: key, writes: inGroup) else { continue }
            guard inGroup, var group = stream.groups[words[2]] else {
                let entries: ArraySlice<Stream.Entry> =
                    start == "+" ? stream.entries.suffix(1) : start == "$" ? [] : stream.entries(after: Stream.ID(start))
                if !entries.isEmpty { found.append([.text(key), .array(entries.prefix(words.countLimit).map(\.answer))]) }
                continue
            }
            see(words[3], in: &group, of: key)
            let entries: [Answer] =
                start == ">"
                ? deliver(to: &group, from: stream, words) : redeliver(after: Stream.ID(start), &group, stream, words)
            let replies: Bool = start != ">" || !entries.isEmpty
            if replies { found.append([.text(key), .array(entries)]) }
            stream.groups[words[2]] = group
            updateGroups(key, to: stream, wakesClaimers: replies)
        }
        return found.isEmpty ? .nullArray : .byProtocol(two: .array(found.map(Answer.array)), three: .map(found.flatMap { $0 }))
    }

    /// The entries that CLAIM takes over, and then new ones.
    private func deliver(to group: inout Stream.Group, from stream: Stream, _ words: Words) -> [Answer] {
        let idleMin: Int? = words.number(after: "CLAIM")
        var delivered: [Answer] = []
        for (id, old) in idleMin == nil ? [] : stream.claimOrder(of: group).prefix(words.countLimit) {
            guard let idleMin, now - old.deliveryTime >= idleMin, let entry = stream.entry(id) else { break }
            delivered.append(
                .array([id.answer, .texts(entry.fields), elapsed(since: old.deliveryTime), .integer(old.deliveryCount)]))
            group.assign(id, to: words[3], deliveryCount: old.nextDeliveryCount, at: now)
        }
        for entry in stream.entries(after: group.lastID).prefix(words.countLimit - delivered.count) {
            stream.advance(&group, to: entry.id)
            if !words.contains("NOACK") { group.assign(entry.id, to: words[3], deliveryCount: 1, at: now) }
            delivered.append(
                idleMin == nil ? entry.answer : .array([entry.id.answer, .texts(entry.fields), .integer(0), .integer(0)]))
        }
        return delivered
    }

    /// The consumer's pending entries. One that was deleted has no fields, and counts no delivery.
    private func redeliver(after start: Stream.ID, _ group: inout Stream.Group, _ stream: Stream, _ words: Words) -> [Answer] {
        group.pendingEntries(of: words[3]).filter { $0.key > start }.prefix(words.countLimit).map { id, old in
            guard let entry = stream.entry(id) else { return .array([id.answer, .nullArray]) }
            group.pending[id] = Stream.Pending(consumer: old.consumer, deliveryTime: now, deliveryCount: old.nextDeliveryCount)
            return entry.answer
        }
    }
}
