extension Databases {
    /// What `$` stands for.
    func lastStreamID(of key: String, in database: Int) -> String {
        if case .stream(let stream)? = live(key, in: database)?.value { stream.lastID.text } else { "0-0" }
    }

    /// Nil if the key is absent.
    mutating func stream(at key: String, writes: Bool) throws -> Stream? {
        guard let value = (writes ? open(key) : read(key))?.value else { return nil }
        guard case .stream(let stream) = value else { throw Failure.wrongType }
        return stream
    }

    /// Stores a change that is not one of the entries, and so breaks no watch and invalidates no cache.
    mutating func updateGroups(_ key: String, to stream: Stream, _ event: String = "", wakesClaimers: Bool = false) {
        update(key, to: .stream(stream), event, kind: .groups)
        changes[changes.count - 1].wakesClaimers = wakesClaimers
    }

    /// The commands on entries.
    mutating func stream(_ words: Words, writes: Bool) throws -> Answer {
        let key: String = words[1]
        if words[0] == "XSETID", Stream.ID(words[2]) < words.streamID(after: "MAXDELETEDID") ?? Stream.ID() {
            throw Failure(text: "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
        }
        let found: Stream? = try stream(at: key, writes: writes)
        var stream: Stream = found ?? emptyStream
        switch words[0] {
        case "XLEN": return .integer(stream.entries.count)
        case "XRANGE", "XREVRANGE":
            if found != nil && words.number(after: "COUNT") == 0 { return .nullArray }
            let isReversed: Bool = words[0] == "XREVRANGE"
            let contains: (Stream.ID) -> Bool = Stream.ID.range(from: words[isReversed ? 3 : 2], to: words[isReversed ? 2 : 3])
            let entries: [Stream.Entry] = stream.entries.filter { contains($0.id) }
            return .array((isReversed ? entries.reversed() : entries).prefix(words.countLimit).map(\.answer))
        case "XADD": return found == nil && words.contains("NOMKSTREAM") ? .null : try add(to: &stream, words)
        case "XTRIM":
            let count: Int = stream.trim(words, streamSettings)
            if count > 0 { update(key, to: .stream(stream), "xtrim") }
            return .integer(count)
        case "XDEL":
            let count: Int = words[2...].count { stream.delete(Stream.ID($0)) }
            if count > 0 { update(key, to: .stream(stream), "xdel") }
            return .integer(count)
        case "XDELEX", "XACKDEL": return deleteEntries(of: &stream, words, exists: found != nil)
        default:
            if found == nil { throw Failure(text: "ERR no such key") }
            if words[0] == "XSETID" { try setPosition(of: &stream, words) } else { try configureProducers(of: &stream, words) }
            updateGroups(key, to: stream, words[0] == "XSETID" ? "xsetid" : "")
            return .ok
        }
    }

    var emptyStream: Stream {
        var stream: Stream = Stream()
        stream.producers = streamSettings.producers
        return stream
    }

    private mutating func add(to stream: inout Stream, _ words: Words) throws -> Answer {
        var place: Int = 2
        let lengths: [String: Int] = [
            "NOMKSTREAM": 1, "KEEPREF": 1, "DELREF": 1, "ACKED": 1, "IDMP": 3, "IDMPAUTO": 2, "MAXLEN": 2, "MINID": 2, "LIMIT": 2,
        ]
        while let length = lengths[words[place]] { place += length + (["~", "="].contains(words[place + 1]) ? 1 : 0) }
        let (options, wanted, fields): (Words, String, Words) = (
            Array(words[2..<place]), words[place], Array(words[(place + 1)...])
        )

        var name: Words = Array(options.rest(after: "IDMP").prefix(2))
        if let producer = options.rest(after: "IDMPAUTO").first {
            name = [producer, fields.pairs(from: 0).map { "\($0.0)=\($0.1)" }.sorted().joined(separator: " ")]
        }
        if !name.isEmpty, let earlier = stream.producers.entry(of: name[0], name[1], at: now) {
            stream.producers.duplicateCount += 1
            updateGroups(words[1], to: stream)
            return earlier.answer
        }

        var id: Stream.ID = wanted == "*" ? max(Stream.ID(time: UInt64(now)), stream.lastID.next) : Stream.ID(wanted)
        if wanted.hasSuffix("-*") && id.time == stream.lastID.next.time { id = stream.lastID.next }
        if id <= stream.lastID { throw Failure(text: "ERR The ID specified in XADD is equal or smaller") }
        stream.append(Stream.Entry(id: id, fields: fields), streamSettings)
        let trimmed: Int = stream.trim(options, streamSettings)
        if !name.isEmpty { stream.producers.remember(Stream.Producers.Record(producer: name[0], name: name[1], id: id), at: now) }
        update(words[1], to: .stream(stream), "xadd")
        if trimmed > 0 { note(.event, words[1], "xtrim", "t") }
        return id.answer
    }

    /// XDELEX and XACKDEL.
    private mutating func deleteEntries(of stream: inout Stream, _ words: Words, exists: Bool) -> Answer {
        let before: Stream = stream
        let results: [Int] = words.listedIDs.map { id in
            if words[0] == "XACKDEL" && stream.groups[words[2]]?.pending.removeValue(forKey: id) == nil { return -1 }
            if !stream.release(id, by: words) { return 2 }
            return stream.delete(id) || words[0] == "XACKDEL" ? 1 : -1
        }
        if stream.entries.count < before.entries.count {
            update(words[1], to: .stream(stream), "xdel")
        } else if exists {
            updateGroups(words[1], to: stream)
        }
        return .array(results.map(Answer.integer))
    }

    /// XSETID.
    private func setPosition(of stream: inout Stream, _ words: Words) throws {
        let (id, added): (Stream.ID, Int?) = (Stream.ID(words[2]), words.number(after: "ENTRIESADDED"))
        let isBeforeTop: Bool = id < stream.entries.last?.id ?? id
        // A deleted entry counts for as long as its page exists.
        if id < stream.maxDeletedID || !isBeforeTop && id < stream.pages.last?.lastID ?? id {
            throw Failure(text: "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
        }
        if isBeforeTop { throw Failure(text: "ERR The ID specified in XSETID is smaller than the target stream top item") }
        if added ?? .max < stream.entries.count { throw Failure(text: "ERR The entries_added specified in XSETID is smaller") }
        stream.lastID = id
        if let deleted = words.streamID(after: "MAXDELETEDID"), deleted != Stream.ID() { stream.maxDeletedID = deleted }
        guard let added else { return }
        stream.entriesAdded = added
        for (name, group) in stream.groups { stream.groups[name]?.entriesRead = group.entriesRead.map { min($0, added) } }
    }

    /// XCFGSET and XIDMPRECORD.
    private func configureProducers(of stream: inout Stream, _ words: Words) throws {
        let old: Stream.Producers = stream.producers
        if words[0] == "XCFGSET" {
            stream.producers.seconds = words.number(after: "IDMP-DURATION") ?? old.seconds
            stream.producers.idsMax = words.number(after: "IDMP-MAXSIZE") ?? old.idsMax
            if stream.producers != old { stream.producers.records = [] }
            return
        }
        let (id, known): (Stream.ID, Stream.ID?) = (Stream.ID(words[4]), old.entry(of: words[2], words[3], at: now))
        if stream.entry(id) == nil { throw Failure(text: "ERR No such message in stream") }
        if known ?? id != id { throw Failure(text: "ERR IID already exists for this producer") }
        if known == nil {
            stream.producers.remember(Stream.Producers.Record(producer: words[2], name: words[3], id: id), at: now)
        }
    }
}

extension Words {
    /// The option COUNT, for which 0 means no limit.
    var countLimit: Int { number(after: "COUNT").flatMap { $0 > 0 ? $0 : nil } ?? .max }

    /// The option `IDS count id...`.
    var listedIDs: [Stream.ID] { rest(after: "IDS").dropFirst().prefix(number(after: "IDS") ?? 0).map { Stream.ID($0) } }

    func streamID(after keyword: String) -> Stream.ID? { rest(after: keyword).first.map { Stream.ID($0) } }
}
