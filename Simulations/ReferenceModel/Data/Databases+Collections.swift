extension Databases {
    // MARK: lists

    mutating func list(_ words: Words, writes: Bool) throws -> Answer {
        if words[0] == "LMPOP" {
            for key in DataCommand.keys(of: words) {
                let name: String = words.contains("LEFT") ? "LPOP" : "RPOP"
                let popped: Answer = try list([name, key, "\(words.number(after: "COUNT") ?? 1)"], writes: true)
                if popped != .nullArray { return .array([.text(key), popped]) }
            }
            return .nullArray
        }
        let (key, event): (String, String) = (words[1], words[0].lowercased())
        var elements: [String] = try value(key, or: .list([]), writes: writes).names
        switch words[0] {
        case "LLEN": return .integer(elements.count)
        case "LRANGE": return .texts(elements.range(words.number(2), words.number(3)))
        case "LPUSH", "RPUSH":
            update(key, to: .list(event == "lpush" ? words[2...].reversed() + elements : elements + words[2...]), event)
            return .integer(elements.count + words.count - 2)
        case "LPOP", "RPOP":
            if elements.isEmpty { return words.count == 2 ? .null : .nullArray }
            let popped: [String] = elements.pop(words.count == 2 ? 1 : words.number(2), atStart: event == "lpop")
            if !popped.isEmpty { update(key, to: .list(elements), event) }
            return words.count == 2 ? .text(popped[0]) : .texts(popped)
        case "LMOVE", "RPOPLPUSH":
            let (fromHead, toHead): (Bool, Bool) = event == "lmove" ? (words[3] == "LEFT", words[4] == "LEFT") : (false, true)
            guard let element = elements.pop(1, atStart: fromHead).first else { return .null }
            // The push comes first, so a list that is its own target never becomes empty.
            let target: [String] = key == words[2] ? elements : try value(words[2], or: .list([]), writes: true).names
            let pushed: [String] = toHead ? [element] + target : target + [element]
            update(words[2], to: .list(pushed), toHead ? "lpush" : "rpush")
            update(key, to: .list(key == words[2] ? pushed : elements), fromHead ? "lpop" : "rpop")
            return .text(element)
        case "LSET":
            let place: Int = words.number(2) + (words.number(2) < 0 ? elements.count : 0)
            guard elements.indices.contains(place) else {
                return .error(elements.isEmpty ? "ERR no such key" : "ERR index out of range")
            }
            elements[place] = words[3]
            update(key, to: .list(elements), event)
            return .ok
        case "LREM":
            var found: [Int] = elements.indices.filter { elements[$0] == words[3] }
            if words.number(2) != 0 { found = found.pop(abs(words.number(2)), atStart: words.number(2) > 0) }
            for place in found.sorted(by: >) { elements.remove(at: place) }
            if !found.isEmpty { update(key, to: .list(elements), event) }
            return .integer(found.count)
        default:
            if !elements.isEmpty { update(key, to: .list(elements.range(words.number(2), words.number(3))), event) }
            return .ok
        }
    }

    // MARK: hashes

    mutating func hash(_ words: Words, writes: Bool) throws -> Answer {
        let key: String = words[1]
        guard case .hash(var fields) = try value(key, or: .hash([]), writes: writes) else { throw Failure.wrongType }
        func place(_ name: String) -> Int? { fields.firstIndex { $0.name == name } }
        let (before, listed): (Int, Words) = (fields.count, Array(words.rest(after: "FIELDS").dropFirst()))
        switch words[0] {
        case "HLEN": return .integer(fields.count)
        case "HGET": return place(words[2]).map { .text(fields[$0].text) } ?? .null
        case "HGETALL": return .map(fields.flatMap { [.text($0.name), .text($0.text)] })
        case "HPEXPIRETIME": return .array(listed.map { .integer(place($0).map { fields[$0].expiryTime ?? -1 } ?? -2) })
        case "HSET":
            for (name, text) in words.pairs(from: 2) {
                let field: Value.Field = Value.Field(name: name, text: text)
                if let place = place(name) { fields[place] = field } else { fields.append(field) }
            }
            update(key, fields: fields, "hset")
            return .integer(fields.count - before)
        case "HDEL":
            fields.removeAll { words[2...].contains($0.name) }
            if fields.count < before { update(key, fields: fields, "hdel") }
            return .integer(before - fields.count)
        default:
            let time: Int? = words[0] == "HPERSIST" ? nil : now + words.number(2)
            let codes: [Int] = listed.map { name in
                guard let place = place(name) else { return -2 }
                if time == nil && fields[place].expiryTime == nil { return -1 }
                if let time, !Databases.allows(words[3], from: fields[place].expiryTime, to: time) { return 0 }
                if time == now { fields.remove(at: place) } else { fields[place].expiryTime = time }
                return time == now ? 2 : 1
            }
            if codes.contains(where: { $0 > 0 }) {
                update(key, fields: fields, time == nil ? "hpersist" : time == now ? "hdel" : "hexpire")
            }
            return .array(codes.map(Answer.integer))
        }
    }

    /// Keeps the expired fields that were not overwritten, because their removal is still to be published.
    private mutating func update(_ key: String, fields: [Value.Field], _ event: String) {
        var expired: [Value.Field] = []
        if !fields.isEmpty, case .hash(let stored)? = keys[selected]?[key]?.value {
            expired = stored.filter { old in old.expiryTime ?? .max <= now && !fields.contains { $0.name == old.name } }
        }
        update(key, to: .hash(fields + expired), event)
    }

    // MARK: sets

    mutating func set(_ words: Words, writes: Bool) throws -> Answer {
        func distinct(_ names: [String]) -> [String] {
            var seen: Set<String> = []
            return names.filter { seen.insert($0).inserted }
        }
        let key: String = words[1]
        if words[0] == "SUNIONSTORE" {
            let union: [String] = distinct(try words[2...].flatMap { try source($0, or: .set([])).names })
            replace(key, with: .set(union), "sunionstore")
            return .integer(union.count)
        }
        let members: [String] = try value(key, or: .set([]), writes: writes).names
        switch words[0] {
        case "SCARD": return .integer(members.count)
        case "SISMEMBER": return .integer(members.contains(words[2]) ? 1 : 0)
        case "SMEMBERS": return .set(members.map(Answer.text))
        case "SMOVE":
            // The destination's type matters only if the source exists.
            if members.isEmpty { return .integer(0) }
            let target: [String] = try value(words[2], or: .set([]), writes: true).names
            if !members.contains(words[3]) { return .integer(0) }
            if key == words[2] { return .integer(1) }
            update(key, to: .set(members.filter { $0 != words[3] }), "srem")
            if !target.contains(words[3]) { update(words[2], to: .set(target + [words[3]]), "sadd") }
            return .integer(1)
        default:
            let result: [String] =
                words[0] == "SADD" ? distinct(members + words[2...]) : members.filter { !words[2...].contains($0) }
            if result.count != members.count { update(key, to: .set(result), words[0].lowercased()) }
            return .integer(abs(result.count - members.count))
        }
    }

    /// An input of a STORE command.
    private mutating func source(_ key: String, or empty: Value) throws -> Value {
        _ = open(key)
        return try value(key, or: empty, writes: false)
    }

    // MARK: sorted sets

    mutating func sortedSet(_ words: Words, writes: Bool) throws -> Answer {
        if words[0] == "ZMPOP" {
            for key in DataCommand.keys(of: words) {
                let name: String = words.contains("MIN") ? "ZPOPMIN" : "ZPOPMAX"
                let popped: Answer = try sortedSet([name, key, "\(words.number(after: "COUNT") ?? 1)"], writes: true)
                guard case .pairs(let parts) = popped, !parts.isEmpty else { continue }
                return .array([
                    .text(key), .array(stride(from: 0, to: parts.count, by: 2).map { .array([parts[$0], parts[$0 + 1]]) }),
                ])
            }
            return .nullArray
        }
        let (key, event): (String, String) = (words[1], words[0].lowercased())
        let found: Value =
            try event == "zrangestore" ? source(words[2], or: .sortedSet([])) : value(key, or: .sortedSet([]), writes: writes)
        guard case .sortedSet(let before) = found else { throw Failure.wrongType }
        var members: [Value.Member] = before
        switch words[0] {
        case "ZCARD": return .integer(members.count)
        case "ZSCORE": return members.first { $0.name == words[2] }?.answers[1] ?? .null
        case "ZRANGE":
            members = members.range(words.number(2), words.number(3))
            return words.last == "WITHSCORES" ? .pairs(members.flatMap(\.answers)) : .texts(members.map(\.name))
        case "ZRANGESTORE":
            members = members.range(words.number(3), words.number(4))
            replace(key, with: .sortedSet(members), event)
            return .integer(members.count)
        case "ZPOPMIN", "ZPOPMAX":
            let popped: [Value.Member] = members.pop(words.count == 2 ? 1 : words.number(2), atStart: event == "zpopmin")
            if !popped.isEmpty { update(key, to: .sortedSet(members), event) }
            return words.count == 2 ? .array(popped.flatMap(\.answers)) : .pairs(popped.flatMap(\.answers))
        case "ZREM":
            members.removeAll { words[2...].contains($0.name) }
            if members.count < before.count { update(key, to: .sortedSet(members), event) }
            return .integer(before.count - members.count)
        default:
            var isChanged: Bool = false
            for (score, name) in words.pairs(from: Double(words[2]) == nil ? 3 : 2) {
                let member: Value.Member = Value.Member(name: name, score: Double(score) ?? 0)
                let place: Int? = members.firstIndex { $0.name == name }
                if words[2] == (place == nil ? "XX" : "NX") || place.map({ members[$0] }) == member { continue }
                if let place { members[place] = member } else { members.append(member) }
                isChanged = true
            }
            if isChanged { update(key, to: .sortedSet(members.sorted { ($0.score, $0.name) < ($1.score, $1.name) }), event) }
            return .integer(members.count - before.count)
        }
    }
}

extension Value.Member {
    fileprivate var answers: [Answer] { [.text(name), .double(Int(exactly: score).map { "\($0)" } ?? "\(score)")] }
}
