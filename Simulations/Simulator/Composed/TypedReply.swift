import ReferenceModel

/// A reply together with the RESP types of its parts, which `Reply` does not distinguish.
struct TypedReply: CustomStringConvertible {
    let reply: Reply
    /// The first byte of each part, depth first.
    let types: [UInt8]

    var isPush: Bool { types.first == UInt8(ascii: ">") }

    var description: String { "\(reply) (types \(abbreviated(types)))" }

    func matches(_ answer: Answer, usesRESP3: Bool) -> Bool {
        var place: Int = 0
        return Matcher(types: types, usesRESP3: usesRESP3).matches(reply, answer, at: &place)
    }
}

private struct Matcher {
    let types: [UInt8]
    let usesRESP3: Bool

    /// Compares the part that begins at `place` in `types`, and advances `place` past it.
    func matches(_ reply: Reply, _ answer: Answer, at place: inout Int) -> Bool {
        let start: Int = place
        place += partCount(reply)
        func has(_ two: Unicode.Scalar, _ three: Unicode.Scalar) -> Bool { types[start] == UInt8(ascii: usesRESP3 ? three : two) }
        func same(_ other: Answer) -> Bool {
            var again: Int = start
            return matches(reply, other, at: &again)
        }
        switch (answer, reply) {
        case (.any, _): return !reply.isError
        case (.oneOf(let answers), _): return answers.contains(where: same)
        case (.byProtocol(let two, let three), _): return same(usesRESP3 ? three : two)
        case (.error(let prefix), _): return reply.isError(prefix)
        case (.status(let text), .simple(let bytes)): return bytes.elementsEqual(text.utf8)
        case (.integer(let number), .integer(let given)): return has(":", ":") && number == given
        case (.boolean(let flag), .integer(let given)): return has(":", "#") && given == (flag ? 1 : 0)
        case (.between(let range), .integer(let given)): return has(":", ":") && range.contains(Int(given))
        case (.text(let text), .bulk(let bytes)): return has("$", "$") && bytes.elementsEqual(text.utf8)
        case (.double(let text), .bulk(let bytes)): return has("$", ",") && bytes.elementsEqual(text.utf8)
        case (.number(let number, let isText), .bulk(let bytes)):
            return has("$", isText ? "$" : ",") && Double(String(decoding: bytes, as: UTF8.self)) == number
        case (.null, .null): return has("$", "_")
        case (.nullArray, .null): return has("*", "_")
        case (.array(let answers), .array(let parts)): return has("*", "*") && inOrder(parts[...], answers[...], at: start + 1)
        case (.push(let answers), .array(let parts)): return has("*", ">") && inOrder(parts[...], answers[...], at: start + 1)
        case (.unordered(let answers), .array(let parts)): return has("*", "*") && inAnyOrder(parts, answers, 1, at: start + 1)
        case (.unorderedPairs(let answers), .array(let parts)):
            return has("*", "*") && inAnyOrder(parts, answers, 2, at: start + 1)
        case (.set(let answers), .array(let parts)): return has("*", "~") && inAnyOrder(parts, answers, 1, at: start + 1)
        case (.map(let answers), .array(let parts)): return has("*", "%") && inAnyOrder(parts, answers, 2, at: start + 1)
        case (.pairs(let answers), _):
            if !usesRESP3 { return same(.array(answers)) }
            return same(.array(stride(from: 0, to: answers.count, by: 2).map { .array(Array(answers[$0..<$0 + 2])) }))
        default: return false
        }
    }

    private func inOrder(_ parts: ArraySlice<Reply>, _ answers: ArraySlice<Answer>, at start: Int) -> Bool {
        var place: Int = start
        return parts.count == answers.count && zip(parts, answers).allSatisfy { matches($0, $1, at: &place) }
    }

    /// Compares groups of `size` consecutive parts, in any order.
    private func inAnyOrder(_ parts: [Reply], _ answers: [Answer], _ size: Int, at start: Int) -> Bool {
        if parts.count != answers.count { return false }
        var (unmatched, place): ([Int], Int) = (Array(stride(from: 0, to: answers.count, by: size)), start)
        for first in stride(from: 0, to: parts.count, by: size) {
            let group: ArraySlice<Reply> = parts[first..<first + size]
            guard let found = unmatched.firstIndex(where: { inOrder(group, answers[$0..<$0 + size], at: place) }) else {
                return false
            }
            unmatched.remove(at: found)
            place += group.reduce(0) { $0 + partCount($1) }
        }
        return true
    }

    private func partCount(_ reply: Reply) -> Int {
        if case .array(let parts) = reply { parts.reduce(1) { $0 + partCount($1) } } else { 1 }
    }
}
