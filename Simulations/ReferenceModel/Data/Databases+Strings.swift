extension Databases {
    mutating func string(_ words: Words, writes: Bool) throws -> Answer {
        let key: String = words[1]
        switch words[0] {
        case "MGET": return .array(words[1...].map { (try? text(of: read($0))).map(Answer.text) ?? .null })
        case "MSET":
            for (key, text) in words.pairs(from: 1) { replace(key, with: .string(text), "set") }
            return .ok
        case "SET":
            let options: Words = Array(words[3...])
            let old: Answer? = options.contains("GET") ? try text(of: read(key)).map(Answer.text) ?? .null : nil
            let stored: Stored? = open(key)
            if options.contains(stored == nil ? "XX" : "NX") { return old ?? .null }
            let time: Int? = expiryTime(in: options)
            put(key, Stored(value: .string(words[2]), expiryTime: options.contains("KEEPTTL") ? stored?.expiryTime : time))
            note(.value, key, "set", "$")
            if time != nil { note(.event, key, "expire") }
            return old ?? .ok
        case "GET", "GETDEL", "GETEX":
            let stored: Stored? = read(key)
            guard let text = try text(of: stored) else { return .null }
            if words[0] == "GETDEL" { delete(key) }
            if let time = expiryTime(in: words) { setExpiry(of: key, to: time) }
            if words.last == "PERSIST" && stored?.expiryTime != nil { setExpiry(of: key, to: nil) }
            return .text(text)
        case "STRLEN": return .integer(try text(of: read(key))?.utf8.count ?? 0)
        case "INCRBY":
            let old: String = try text(of: open(key)) ?? "0"
            guard let number = Int(old), "\(number)" == old else { return .error("ERR value is not an integer or out of range") }
            let (sum, overflows): (Int, Bool) = number.addingReportingOverflow(words.number(2))
            if overflows { return .error("ERR increment or decrement would overflow") }
            update(key, to: .string("\(sum)"), "incrby")
            return .integer(sum)
        default:
            var bytes: [UInt8] = Array(try text(of: open(key))?.utf8 ?? "".utf8)
            let (start, added): (Int, [UInt8]) = (
                words[0] == "APPEND" ? bytes.count : words.number(2), Array(words[words.count - 1].utf8)
            )
            bytes += repeatElement(0, count: max(0, start + added.count - bytes.count))
            bytes.replaceSubrange(start..<start + added.count, with: added)
            update(key, to: .string(bytes.text), words[0].lowercased())
            return .integer(bytes.count)
        }
    }

    private func text(of stored: Stored?) throws -> String? {
        guard let stored else { return nil }
        guard case .string(let text) = stored.value else { throw Failure.wrongType }
        return text
    }

    private func expiryTime(in options: Words) -> Int? {
        options.number(after: "PX").map { now + $0 } ?? options.number(after: "PXAT")
    }
}
