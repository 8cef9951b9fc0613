extension Databases {
    /// The commands on keys of any type, and on databases.
    mutating func generic(_ words: Words) throws -> Answer {
        switch words[0] {
        case "DEL", "UNLINK": return .integer(words[1...].count { delete($0) })
        case "EXISTS": return .integer(words[1...].count { read($0) != nil })
        case "TYPE": return .status(read(words[1])?.value.type ?? "none")
        case "PTTL", "PEXPIRETIME":
            guard let stored = read(words[1]) else { return .integer(-2) }
            guard let time = stored.expiryTime else { return .integer(-1) }
            return words[0] == "PEXPIRETIME" ? .integer(time) : bypassesLog ? .between(1...time - now) : .integer(time - now)
        case "PEXPIRE", "PEXPIREAT":
            let time: Int = words.number(2) + (words[0] == "PEXPIRE" ? now : 0)
            guard let stored = open(words[1]), Databases.allows(words.last, from: stored.expiryTime, to: time) else {
                return .integer(0)
            }
            setExpiry(of: words[1], to: time)
            return .integer(1)
        case "PERSIST":
            if open(words[1])?.expiryTime == nil { return .integer(0) }
            setExpiry(of: words[1], to: nil)
            return .integer(1)
        case "RENAME", "MOVE", "COPY": return try transfer(words)
        case "DBSIZE": return .integer(keys[selected, default: [:]].keys.count { live($0, in: selected) != nil })
        case "RANDOMKEY": return liveKeys(in: selected).isEmpty ? .null : .oneOf(liveKeys(in: selected).map(Answer.text))
        case "KEYS": return matchingKeys(words[1], type: nil)
        // The clients' COUNT is so large that one call covers the database.
        case "SCAN":
            return .array([
                .text("0"), matchingKeys(words.rest(after: "MATCH").first ?? "*", type: words.rest(after: "TYPE").first),
            ])
        case "FLUSHDB":
            keys[selected] = nil
            note(.flush, "")
            return .ok
        default:
            let (first, second): (Int, Int) = (words.number(1), words.number(2))
            (keys[first], keys[second]) = (keys[second], keys[first])
            for database in first == second ? [] : [first, second] { selecting(database) { $0.note(.swap, "") } }
            return .ok
        }
    }

    /// Whether NX, XX, GT or LT allows a new expiry time. Any other word does.
    static func allows(_ condition: String?, from old: Int?, to new: Int) -> Bool {
        ["NX": old == nil, "XX": old != nil, "GT": new > old ?? .max, "LT": new < old ?? .max][condition] ?? true
    }

    /// A time that has passed deletes the key.
    mutating func setExpiry(of key: String, to time: Int?) {
        guard time ?? .max > now, var stored = keys[selected]?[key] else {
            _ = delete(key)
            return
        }
        stored.expiryTime = time
        put(key, stored)
        note(.value, key, time == nil ? "persist" : "expire")
    }

    private mutating func transfer(_ words: Words) throws -> Answer {
        let (name, source): (String, String) = (words[0].lowercased(), words[1])
        let target: String = name == "move" ? source : words[2]
        let database: Int = name == "move" ? words.number(2) : words.number(after: "DB") ?? selected
        let isSame: Bool = target == source && database == selected
        if isSame && name != "rename" { throw Failure(text: "ERR source and destination objects are the same") }
        guard name == "copy" ? read(source) != nil : open(source) != nil, let stored = keys[selected]?[source] else {
            return name == "rename" ? .error("ERR no such key") : .integer(0)
        }
        if isSame { return .ok }
        if selecting(database, { $0.open(target) }) != nil && name != "rename" && words.last != "REPLACE" { return .integer(0) }
        // The target counts as a new key even if it replaces one.
        keys[database]?[target] = nil
        selecting(database) { $0.put(target, stored) }
        if name != "copy" {
            keys[selected]?[source] = nil
            note(.value, source, name + "_from")
        }
        selecting(database) { $0.note(.value, target, name + "_to") }
        return name == "rename" ? .ok : .integer(1)
    }

    private func matchingKeys(_ pattern: String, type: String?) -> Answer {
        let pattern: Glob = Glob(pattern)
        let found: [String] = liveKeys(in: selected).filter {
            pattern.matches($0) && (type == nil || liveType(of: $0, in: selected) == type)
        }
        return .unordered(found.map(Answer.text))
    }

    /// The numbers of stored keys, of keys with a TTL, and of hashes with field TTLs.
    package func counts(of database: Int) -> [Int] {
        let stored: Dictionary<String, Stored>.Values = keys[database, default: [:]].values
        return [
            stored.count, stored.count { $0.expiryTime != nil }, stored.count { Stored(value: $0.value).firstExpiryTime < .max },
        ]
    }

    /// Commands that together read everything that a database holds, with their replies.
    package func audit(of database: Int) -> [(words: Words, answer: Answer)] {
        var copy: Databases = self
        return auditCommands(in: database).map { ($0, copy.execute($0, in: database)) }
    }

    private func auditCommands(in database: Int) -> [Words] {
        [["DBSIZE"]]
            + liveKeys(in: database).flatMap { (key: String) -> [Words] in
                let value: Value = live(key, in: database)?.value ?? .string("")
                let content: [Words] =
                    switch value {
                    case .string: [["GET", key]]
                    case .list: [["LRANGE", key, "0", "-1"]]
                    case .hash(let fields):
                        [["HGETALL", key], ["HPEXPIRETIME", key, "FIELDS", "\(fields.count)"] + value.names]
                    case .set: [["SMEMBERS", key]]
                    case .json: [["JSON.GET", key]]
                    case .filter: [["BF.CARD", key], ["BF.MEXISTS", key, "absent"] + value.names]
                    case .sortedSet: [["ZRANGE", key, "0", "-1", "WITHSCORES"]]
                    case .stream: [["XINFO", "STREAM", key, "FULL", "COUNT", "0"]]
                    }
                return content + [["PEXPIRETIME", key]]
            }
    }
}

/// A well-formed glob pattern, with `*`, `?`, `\x` and classes such as `[^a-cx]`.
package struct Glob {
    private let pattern: [UInt8]

    package init(_ pattern: String) { self.pattern = Array(pattern.utf8) }

    package func matches(_ text: String) -> Bool { Glob.matches(pattern[...], Array(text.utf8)[...]) }

    private static func matches(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>) -> Bool {
        var rest: ArraySlice<UInt8> = pattern
        guard let symbol = rest.popFirst().map({ Unicode.Scalar($0) }) else { return text.isEmpty }
        if symbol == "*" { return rest.isEmpty || (0...text.count).contains { matches(rest, text.dropFirst($0)) } }
        guard let byte = text.first else { return false }
        var isMatch: Bool = symbol == "?" || symbol == Unicode.Scalar(byte)
        if symbol == "\\" { isMatch = rest.popFirst() == byte }
        if symbol == "[" {
            let isNegated: Bool = rest.first == UInt8(ascii: "^")
            (rest, isMatch) = (rest.dropFirst(isNegated ? 1 : 0), isNegated)
            while let first = rest.popFirst(), first != UInt8(ascii: "]") {
                var last: UInt8 = first
                if rest.first == UInt8(ascii: "-") { (last, rest) = (rest[rest.startIndex + 1], rest.dropFirst(2)) }
                if (min(first, last)...max(first, last)).contains(byte) { isMatch = !isNegated }
            }
        }
        return isMatch && matches(rest, text.dropFirst())
    }
}
