extension Databases {
    /// The documents are objects with integer members, and are never empty. A path is `$` or `$.name`.
    mutating func json(_ words: Words, writes: Bool) throws -> Answer {
        if words[0] == "JSON.MSET" { return try setDocuments(words) }
        if words[0] == "JSON.MGET" {
            return .array(
                words.dropFirst().dropLast().map { (key: String) -> Answer in
                    guard case .json(let members)? = read(key)?.value else { return .null }
                    return .text(Databases.matches(of: words[words.count - 1], in: members))
                })
        }
        let (key, path): (String, String) = (words[1], words.count > 2 ? words[2] : "$")
        var members: [Value.Field] = try document(key, writes: writes)
        let position: Int? = members.firstIndex { "$." + $0.name == path }
        switch words[0] {
        case "JSON.GET":
            if members.isEmpty { return .null }
            return .text(words.count > 2 ? Databases.matches(of: path, in: members) : Databases.text(of: members))
        case "JSON.TYPE":
            let types: Answer = members.isEmpty ? .null : .texts(path == "$" ? ["object"] : position == nil ? [] : ["integer"])
            return .byProtocol(two: types, three: .array([types]))
        case "JSON.SET":
            let exists: Bool = path == "$" ? !members.isEmpty : position != nil
            if words.last == (exists ? "NX" : "XX") { return .null }
            try Databases.set(path, to: words[3], in: &members)
            update(key, to: .json(members), "json.set")
            return .ok
        case "JSON.DEL":
            if members.isEmpty || path != "$" && position == nil { return .integer(0) }
            // The last member takes the place of the deleted one.
            if let position { members.swapAt(position, members.count - 1) }
            update(key, to: .json(position == nil ? [] : Array(members.dropLast())), "json.del")
            return .integer(1)
        default:
            if members.isEmpty { return .error("ERR could not perform this operation on a key that doesn't exist") }
            guard let position else { return .byProtocol(two: .text("[]"), three: .array([])) }
            let sum: Int = (Int(members[position].text) ?? 0) + words.number(3)
            members[position].text = "\(sum)"
            update(key, to: .json(members), "json.numincrby")
            return .byProtocol(two: .text("[\(sum)]"), three: .array([.integer(sum)]))
        }
    }

    private mutating func setDocuments(_ words: Words) throws -> Answer {
        var changed: [(key: String, members: [Value.Field])] = []
        for place in stride(from: 1, to: words.count, by: 3) {
            let position: Int = changed.firstIndex { $0.key == words[place] } ?? changed.count
            if position == changed.count { changed.append((words[place], try document(words[place], writes: true))) }
            try Databases.set(words[place + 1], to: words[place + 2], in: &changed[position].members)
        }
        for (key, members) in changed {
            let expiryTime: Int? = open(key)?.expiryTime
            put(key, Stored(value: .json(members), expiryTime: expiryTime))
        }
        for (key, _) in changed { note(.value, key, "json.mset", "d") }
        return .ok
    }

    /// Empty if the key is absent.
    private mutating func document(_ key: String, writes: Bool) throws -> [Value.Field] {
        if case .json(let members) = try value(key, or: .json([]), writes: writes) { members } else { [] }
    }

    private static func set(_ path: String, to text: String, in members: inout [Value.Field]) throws {
        if path == "$" {
            let parts: Words = text.split { "{}\":,".contains($0) }.map(String.init)
            members = parts.pairs(from: 0).map { Value.Field(name: $0.0, text: $0.1) }
        } else if members.isEmpty {
            throw Failure(text: "ERR new objects must be created at the root")
        } else if let position = members.firstIndex(where: { "$." + $0.name == path }) {
            members[position].text = text
        } else {
            members.append(Value.Field(name: String(path.dropFirst(2)), text: text))
        }
    }

    private static func text(of members: [Value.Field]) -> String {
        "{" + members.map { "\"\($0.name)\":\($0.text)" }.joined(separator: ",") + "}"
    }

    private static func matches(of path: String, in members: [Value.Field]) -> String {
        "[" + (path == "$" ? text(of: members) : members.first { "$." + $0.name == path }?.text ?? "") + "]"
    }
}
