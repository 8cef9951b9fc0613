/// A stream with its consumer groups.
package struct Stream: Equatable, Sendable {
    struct ID: Comparable, Sendable {
        var time: Int = 0
        var sequence: Int = 0

        var text: String { "\(time)-\(sequence)" }

        static func < (first: ID, second: ID) -> Bool { (first.time, first.sequence) < (second.time, second.sequence) }
    }

    struct Entry: Equatable, Sendable {
        var id: ID
        var fields: [String]

        var answer: Answer { .array([.text(id.text), .texts(fields)]) }

        func answer(idle: Int, deliveries: Int) -> Answer {
            .array([.text(id.text), .texts(fields), .integer(idle), .integer(deliveries)])
        }
    }

    struct Pending: Equatable, Sendable {
        var id: ID
        /// Empty after XNACK. The delivery time is then 0.
        var consumer: String
        var deliveryTime: Int
        var deliveryCount: Int = 1
    }

    struct Group: Equatable, Sendable {
        var lastID: ID
        var consumers: Set<String> = []
        /// In ascending order.
        var pending: [Pending] = []
        /// The order of the releases. It may have IDs that are no longer released.
        var releases: [ID] = []
    }

    var entries: [Entry] = []
    var lastID: ID = ID()
    var groups: [String: Group] = [:]
    /// By producer and idempotent id. The simulator uses too few to reach IDMP-MAXSIZE.
    var idempotentIDs: [Words: ID] = [:]

    /// The IDs that a group has not acknowledged.
    package func pendingIDs(of group: String) -> [String] { groups[group]?.pending.map(\.id.text) ?? [] }

    /// Parses a complete ID, `0`, `-`, `+` or `$`.
    fileprivate func id(_ text: String) -> ID {
        let parts: [Int] = text.split(separator: "-").compactMap { Int($0) } + [0, 0]
        return text == "$" ? lastID : ID(time: text == "+" ? .max : parts[0], sequence: parts[1])
    }

    /// Serves XREADGROUP from an existing group. Nil if there are no new entries for the ID `>`.
    fileprivate mutating func deliver(after start: String, _ words: Words, at now: Int) -> [Answer]? {
        guard var group = groups[words[2]] else { return nil }
        defer { groups[words[2]] = group }
        let (consumer, count): (String, Int) = (words[3], words.number(after: "COUNT") ?? .max)
        group.consumers.insert(consumer)
        if start == ">" {
            let claimed: [Answer] = words.number(after: "CLAIM").map { claim(&group, $0, count, for: consumer, at: now) } ?? []
            let new: ArraySlice<Entry> = entries.filter { $0.id > group.lastID }.prefix(count - claimed.count)
            group.lastID = new.last?.id ?? group.lastID
            if !words.contains("NOACK") { group.pending += new.map { Pending(id: $0.id, consumer: consumer, deliveryTime: now) } }
            let delivered: [Answer] =
                claimed + new.map { words.contains("CLAIM") ? $0.answer(idle: 0, deliveries: 0) : $0.answer }
            return delivered.isEmpty ? nil : delivered
        }
        let owned: [Int] = group.pending.indices.filter {
            group.pending[$0].consumer == consumer && group.pending[$0].id > id(start)
        }
        return owned.prefix(count).map { place in
            let id: ID = group.pending[place].id
            guard let entry = entries.first(where: { $0.id == id }) else { return .array([.text(id.text), .nullArray]) }
            group.pending[place].deliveryTime = now
            group.pending[place].deliveryCount += 1
            return entry.answer
        }
    }

    /// The entries that XREADGROUP takes over with CLAIM.
    private func claim(_ group: inout Group, _ idleMin: Int, _ count: Int, for consumer: String, at now: Int) -> [Answer] {
        let (pending, releases): ([Pending], [ID]) = (group.pending, group.releases)
        func order(_ place: Int) -> (Int, Int, Int) {
            let old: Pending = pending[place]
            return (old.deliveryTime, old.consumer.isEmpty ? releases.lastIndex(of: old.id) ?? 0 : 0, place)
        }
        var claimed: [Answer] = []
        for place in pending.indices.sorted(by: { order($0) < order($1) }) where claimed.count < count {
            let old: Pending = pending[place]
            guard now - old.deliveryTime >= idleMin, let entry = entries.first(where: { $0.id == old.id }) else { continue }
            claimed.append(entry.answer(idle: now - old.deliveryTime, deliveries: old.deliveryCount))
            group.pending[place] = Pending(
                id: old.id, consumer: consumer, deliveryTime: now, deliveryCount: old.deliveryCount + 1)
        }
        return claimed
    }

    /// Serves `XNACK key group SILENT|FAIL IDS count id...` from an existing group.
    fileprivate mutating func release(_ words: Words) -> Int {
        guard var group = groups[words[2]] else { return 0 }
        var count: Int = 0
        for id in words[6...].map(id) {
            guard let place = group.pending.firstIndex(where: { $0.id == id }) else { continue }
            let deliveries: Int = max(0, group.pending[place].deliveryCount - (words[3] == "SILENT" ? 1 : 0))
            group.pending[place] = Pending(id: id, consumer: "", deliveryTime: 0, deliveryCount: deliveries)
            group.releases = group.releases.filter { $0 != id } + [id]
            count += 1
        }
        groups[words[2]] = group
        return count
    }
}

extension Databases {
    /// What `$` stands for.
    func lastStreamID(of key: String, in database: Int) -> String {
        if case .stream(let stream)? = live(key, in: database)?.value { stream.lastID.text } else { "0-0" }
    }

    mutating func stream(_ words: Words, writes: Bool) throws -> Answer {
        if words[0].hasPrefix("XREAD") { return try readStreams(words, inGroup: writes) }
        let key: String = DataCommand.keys(of: words)[0]
        var stream: Stream = try stream(at: key, writes: writes)
        let before: Stream = stream
        switch words[0] {
        case "XLEN": return .integer(stream.entries.count)
        case "XRANGE":
            let (first, last): (Stream.ID, Stream.ID) = (stream.id(words[2]), stream.id(words[3]))
            return .array(
                stream.entries.filter { first <= $0.id && $0.id <= last }.prefix(words.number(after: "COUNT") ?? .max).map(
                    \.answer))
        case "XADD":
            let name: Words = Array(words.rest(after: "IDMP").prefix(2))
            if let earlier = stream.idempotentIDs[name], earlier.time > now - 100_000 {
                update(key, to: .stream(stream), "", kind: .groups)
                return .text(earlier.text)
            }
            stream.lastID = max(Stream.ID(time: now), Stream.ID(time: stream.lastID.time, sequence: stream.lastID.sequence + 1))
            stream.entries.append(Stream.Entry(id: stream.lastID, fields: words.rest(after: "*")))
            stream.entries = stream.entries.suffix(words.number(after: "MAXLEN") ?? .max)
            if !name.isEmpty { stream.idempotentIDs[name] = stream.lastID }
            update(key, to: .stream(stream), "xadd")
            if stream.entries.count <= before.entries.count { note(.event, key, "xtrim", "t") }
            return .text(stream.lastID.text)
        case "XDEL", "XTRIM":
            let ids: [Stream.ID] = words[0] == "XDEL" ? words[2...].map(before.id) : []
            stream.entries = stream.entries.filter { !ids.contains($0.id) }.suffix(words.number(after: "MAXLEN") ?? .max)
            if stream.entries.count < before.entries.count { update(key, to: .stream(stream), words[0].lowercased()) }
            return .integer(before.entries.count - stream.entries.count)
        case "XACK":
            let ids: [Stream.ID] = words[3...].map(before.id)
            let count: Int = stream.groups[words[2]]?.pending.count { ids.contains($0.id) } ?? 0
            stream.groups[words[2]]?.pending.removeAll { ids.contains($0.id) }
            if count > 0 { update(key, to: .stream(stream), "", kind: .groups) }
            return .integer(count)
        case "XNACK":
            if stream.groups[words[2]] == nil { return .error("NOGROUP No such key '\(key)' or consumer group") }
            let count: Int = stream.release(words)
            if count > 0 { update(key, to: .stream(stream), "", kind: .groups) }
            return .integer(count)
        // XPENDING key group - + count
        case "XPENDING":
            guard let group = stream.groups[words[2]] else { return .error("NOGROUP No such key '\(key)' or consumer group") }
            return .array(
                group.pending.prefix(words.number(5)).map {
                    let idle: Answer = .between(now - $0.deliveryTime...(bypassesLog ? .max : now - $0.deliveryTime))
                    return .array([
                        .text($0.id.text), .text($0.consumer), $0.consumer.isEmpty ? .integer(-1) : idle,
                        .integer($0.deliveryCount),
                    ])
                })
        default:
            let (exists, creates): (Bool, Bool) = (open(key) != nil, words[1] == "CREATE")
            if !exists && words.last != "MKSTREAM" { return .error("ERR The XGROUP subcommand requires the key to exist") }
            if creates == (stream.groups[words[3]] != nil) { return creates ? .error("BUSYGROUP ") : .integer(0) }
            stream.groups[words[3]] = creates ? Stream.Group(lastID: before.id(words[4])) : nil
            update(key, to: .stream(stream), "xgroup-" + words[1].lowercased(), kind: exists ? .groups : .value)
            return creates ? .ok : .integer(1)
        }
    }

    private mutating func stream(at key: String, writes: Bool) throws -> Stream {
        guard case .stream(let stream) = try value(key, or: .stream(Stream()), writes: writes) else { throw Failure.wrongType }
        return stream
    }

    /// XREAD and XREADGROUP, without blocking. Like Redis, they look up each key twice: to check it, and to read it.
    private mutating func readStreams(_ words: Words, inGroup: Bool) throws -> Answer {
        let keys: [String] = DataCommand.keys(of: words)
        for key in keys where try stream(at: key, writes: inGroup).groups[words[2]] == nil && inGroup {
            return .error("NOGROUP No such key '\(key)' or consumer group")
        }
        var found: [[Answer]] = []
        for (key, start) in zip(keys, words.suffix(keys.count)) {
            var stream: Stream = try stream(at: key, writes: inGroup)
            if inGroup {
                let event: String = stream.groups[words[2]]?.consumers.contains(words[3]) == true ? "" : "xgroup-createconsumer"
                if let entries = stream.deliver(after: start, words, at: now) { found.append([.text(key), .array(entries)]) }
                update(key, to: .stream(stream), event, kind: .groups)
            } else {
                let last: Stream.ID = stream.id(start)
                let entries: [Answer] = stream.entries.filter { $0.id > last }.prefix(words.number(after: "COUNT") ?? .max).map(
                    \.answer)
                if !entries.isEmpty { found.append([.text(key), .array(entries)]) }
            }
        }
        return found.isEmpty ? .nullArray : .byProtocol(two: .array(found.map(Answer.array)), three: .map(found.flatMap { $0 }))
    }
}
