extension Databases {
    mutating func readDocument(_ words: Words) throws -> Answer {
        if words[0] == "JSON.MGET" {
            let path: DocumentPath = DocumentPath(words[words.count - 1])
            return .array(
                words.dropFirst().dropLast().map { (key: String) -> Answer in
                    guard case .json(let document)? = read(key)?.value else { return .null }
                    let values: [Document] = path.matches(in: document).map(\.value)
                    return (path.isLegacy ? values.first : .array(values)).map { .text($0.text) } ?? .null
                })
        }
        let document: Document? = try document(at: words[1], writes: false)
        if words[0] == "JSON.GET" { return try document.map { try text(of: $0, words) } ?? .null }
        let pathText: String = words.count > 2 ? words[2] : "."
        let path: DocumentPath = DocumentPath(pathText)
        let values: [Document] = document.map(path.matches)?.map(\.value) ?? []
        if words[0] == "JSON.TYPE" {
            let types: [Answer] = values.map { .text($0.type) }
            let answer: Answer = path.isLegacy || document == nil ? types.first ?? .null : .array(types)
            return .byProtocol(two: answer, three: .array([answer]))
        }
        if document == nil {
            if words[0] == "JSON.RESP" || path.isLegacy && words[0] != "JSON.ARRINDEX" { return .null }
            if words[0] != "JSON.ARRINDEX" && words[0] != "JSON.OBJLEN" { throw Databases.noDocument }
            throw Databases.noPath
        }
        guard path.isLegacy else { return .array(values.map { Databases.inspect($0, words) ?? .null }) }
        guard let first = values.first else {
            if words[0].hasPrefix("JSON.OBJ") { return .null }
            throw Databases.noPath
        }
        if let answer = Databases.inspect(first, words) { return answer }
        let wrongType: Failure = Failure(text: "WRONGTYPE wrong type of path value")
        if words[0] != "JSON.ARRLEN" && words[0] != "JSON.OBJKEYS" { throw wrongType }
        throw Failure(text: "ERR Path does not exist or not an ")
    }

    /// The result for one match; nil if it has another type.
    private static func inspect(_ value: Document, _ words: Words) -> Answer? {
        switch (words[0], value) {
        case ("JSON.RESP", _): return value.answer
        case ("JSON.STRLEN", .string(let text)): return .integer(text.utf8.count)
        case ("JSON.ARRLEN", .array), ("JSON.OBJLEN", .object): return .integer(value.children.count)
        case ("JSON.OBJKEYS", .object(let members)): return .texts(members.map(\.name))
        case ("JSON.ARRINDEX", .array(let elements)):
            let (start, stop): (Int, Int) = (words.count > 4 ? words.number(4) : 0, words.count > 5 ? words.number(5) : 0)
            let wanted: Document = Document(text: words[3])
            let range: ArraySlice<Document> = elements.prefix(max(0, stop > 0 ? stop : elements.count + stop))
                .dropFirst(elements.nearestPosition(start))
            return .integer(range.firstIndex { $0.equals(wanted, separatesNumberTypes: true) } ?? -1)
        default: return nil
        }
    }

    /// JSON.GET. One JSONPath among several paths gives all of them its kind of result.
    private func text(of document: Document, _ words: Words) throws -> Answer {
        var (rest, paths, options): (ArraySlice<String>, Words, [String: String]) = (words.dropFirst(2), [], [:])
        while let word = rest.popFirst() {
            if ["INDENT", "NEWLINE", "SPACE"].contains(word) { options[word] = rest.popFirst() } else { paths.append(word) }
        }
        let isLegacy: Bool = paths.allSatisfy { DocumentPath($0).isLegacy }
        var results: [Document.Member] = []
        for path in paths.isEmpty ? ["."] : paths where !results.contains(where: { $0.name == path }) {
            let values: [Document] = DocumentPath(path).matches(in: document).map(\.value)
            guard let result = isLegacy ? values.first : .array(values) else { throw Databases.noPath }
            results.append(Document.Member(path, result))
        }
        let style: Document.Style = Document.Style(
            indent: options["INDENT"] ?? "", newline: options["NEWLINE"] ?? "", space: options["SPACE"] ?? "")
        return .text((paths.count > 1 ? .object(results) : results[0].value).text(style))
    }
}

extension Document {
    /// As JSON.RESP returns it.
    var answer: Answer {
        switch self {
        case .null: .null
        case .boolean: .status(text)
        case .integer(let value): Int(exactly: value).map(Answer.integer) ?? .number(Double(value))
        case .float(let value): .number(value)
        case .string(let text): .text(text)
        case .array(let elements): .array([.status("[")] + elements.map(\.answer))
        case .object(let members): .array([.status("{")] + members.flatMap { [.text($0.name), $0.value.answer] })
        }
    }
}
