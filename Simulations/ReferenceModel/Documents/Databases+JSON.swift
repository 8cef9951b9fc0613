// The JSON commands that write. Each changes a copy of the document, so an error changes nothing.
extension Databases {
    static let noDocument: Failure = Failure(text: "ERR could not perform this operation on a key that doesn't exist")

    private static let overflow: Failure = Failure(text: "ERR numeric overflow")
    private static let notFinite: Failure = Failure(text: "ERR result is not a number")
    static let noPath: Failure = Failure(text: "ERR Path does not exist")

    private static func named(_ path: String) -> Failure { Failure(text: "ERR Path '\(path.prefix { $0.isASCII }.prefix(100))") }

    /// Nil if the key is absent.
    mutating func document(at key: String, writes: Bool) throws -> Document? {
        guard let value = (writes ? open(key) : read(key))?.value else { return nil }
        guard case .json(let document) = value else { throw Failure.wrongType }
        return document
    }

    mutating func writeDocument(_ words: Words) throws -> Answer {
        if words[0] == "JSON.MSET" { return try setDocuments(words) }
        let hasPath: Bool = words.count > (words[0] == "JSON.STRAPPEND" ? 3 : 2)
        let (key, pathText): (String, String) = (words[1], hasPath ? words[2] : ".")
        let path: DocumentPath = DocumentPath(pathText)
        if words[0] == "JSON.SET" || words[0] == "JSON.MERGE" {
            let value: Document = try rounded(Document(text: words[3]), to: words.rest(after: "FPHA").first)
            guard let changed = try Databases.set(path, to: value, in: document(at: key, writes: true), words) else {
                return .null
            }
            update(key, to: .json(changed), words[0].lowercased())
            return .ok
        }
        let deletes: Bool = words[0] == "JSON.DEL" || words[0] == "JSON.FORGET"
        guard var document = try document(at: key, writes: true) else {
            if deletes { return .integer(0) }
            throw Databases.noDocument
        }
        if deletes { return .integer(delete(path, in: &document, at: key)) }
        if words[0] == "JSON.CLEAR" {
            let count: Int = path.outermostLocations(in: document).count { document.edit(at: $0[...], Databases.clear) }
            if count > 0 { update(key, to: .json(document), "json.clear") }
            return .integer(count)
        }
        let change: (inout Document) throws -> Document? = Databases.change(for: words)
        let results: [Document?] = try Databases.edit(&document, at: path, change)
        if path.isLegacy && results.allSatisfy({ $0 == nil }) { throw Databases.noPath }
        // Only an empty array gives JSON.ARRPOP the result null, because an element comes as text.
        if results.contains(where: { $0 != nil && $0 != .null }) { update(key, to: .json(document), words[0].lowercased()) }
        return Databases.answer(to: words[0], with: results, isLegacy: path.isLegacy)
    }

    /// Changes the matches from the last to the first, inner ones before outer ones. Returns the results in the order of the matches.
    private static func edit<Result>(
        _ document: inout Document, at path: DocumentPath, _ change: (inout Document) throws -> Result?
    )
        rethrows -> [Result?]
    {
        let locations: [Document.Location] = path.matches(in: document).map(\.location)
        var results: [Result?] = locations.map { _ in nil }
        for index in locations.indices.sorted(by: { locations[$1].lexicographicallyPrecedes(locations[$0]) }) {
            results[index] = try document.edit(at: locations[index][...], change)
        }
        return results
    }

    // MARK: setting and deleting

    /// JSON.SET, JSON.MSET and JSON.MERGE. Returns nil if nothing is set.
    private static func set(_ path: DocumentPath, to value: Document, in old: Document?, _ words: Words) throws -> Document? {
        let locations: [Document.Location] = old.map(path.outermostLocations) ?? []
        if words.contains(locations.isEmpty ? "XX" : "NX") { return nil }
        guard var document = old else {
            if path.segments.isEmpty { return value }
            throw Failure(text: "ERR new objects must be created at the root")
        }
        if !locations.isEmpty {
            if words[0] == "JSON.MERGE" {
                _ = edit(&document, at: path) { $0.merge(value) }
            } else {
                for location in locations { document.edit(at: location[...]) { $0 = value } }
            }
            return document
        }
        if !path.isStatic { throw Failure(text: "ERR wrong static path") }
        var parentPath: DocumentPath = path
        let last: DocumentPath.Selector = parentPath.segments.removeLast().selectors[0]
        guard let parent = parentPath.matches(in: document).first else { return nil }
        guard case .name(let name) = last else { throw Failure(text: "ERR index out of bounds") }
        guard case .object(let members) = parent.value else { return nil }
        document.edit(at: parent.location[...]) { $0 = .object(members + [Document.Member(name, value)]) }
        return document
    }

    private func rounded(_ value: Document, to format: String?) throws -> Document {
        guard let format else { return value }
        return try value.roundingNumberArrays { number in
            let rounded: Double = format == "FP32" ? Double(Float(number)) : format == "FP16" ? Double(Float16(number)) : number
            if !rounded.isFinite { throw Failure(text: "ERR value out of range for " + format) }
            if format == "FP64" || format == "FP16" && rounded == rounded.rounded() { return rounded }
            return Double(format == "FP32" ? Float(number).description : Float16(number).description) ?? rounded
        }
    }

    private mutating func setDocuments(_ words: Words) throws -> Answer {
        var changed: [(key: String, document: Document)] = []
        for place in stride(from: 1, to: words.count, by: 3) {
            let (key, path): (String, String) = (words[place], words[place + 1])
            let position: Int? = changed.firstIndex { $0.key == key }
            let old: Document? = try position.map { changed[$0].document } ?? document(at: key, writes: true)
            guard let new = try Databases.set(DocumentPath(path), to: Document(text: words[place + 2]), in: old, words) else {
                throw Databases.named(path)
            }
            if let position { changed[position].document = new } else { changed.append((key, new)) }
        }
        for (key, document) in changed {
            let expiryTime: Int? = open(key)?.expiryTime
            put(key, Stored(value: .json(document), expiryTime: expiryTime))
        }
        for (key, _) in changed { note(.value, key, "json.mset", "d") }
        return .ok
    }

    /// The key goes when the root is deleted or loses its last child.
    private mutating func delete(_ path: DocumentPath, in document: inout Document, at key: String) -> Int {
        let locations: [Document.Location] = path.outermostLocations(in: document)
        if locations.isEmpty { return 0 }
        for location in locations {
            guard let position = location.last else { continue }
            document.edit(at: location.dropLast()) { $0.removeChild(at: position) }
        }
        update(key, to: .json(document), "json.del")
        if path.segments.isEmpty || document.children.isEmpty { delete(key) }
        return locations.count
    }

    /// Returns whether the value has changed.
    private static func clear(_ value: inout Document) -> Bool {
        if value.children.isEmpty && value.number ?? 0 == 0 { return false }
        value = value.number != nil ? .integer(0) : value.type == "array" ? .array([]) : .object([])
        return true
    }

    // MARK: values of one type

    /// What a command does to one match. The result is nil for a match of another type.
    private static func change(for words: Words) -> (inout Document) throws -> Document? {
        let skipped: Int = ["JSON.STRAPPEND": words.count - 1, "JSON.ARRINSERT": 4][words[0]] ?? 3
        let operands: [Document] = words.dropFirst(skipped).map(Document.init(text:))
        return { value in
            switch (words[0], value) {
            case ("JSON.TOGGLE", .boolean(let old)):
                value = .boolean(!old)
                return value
            case ("JSON.STRAPPEND", .string(let old)):
                guard case .string(let suffix) = operands[0] else { return nil }
                value = .string(old + suffix)
                return .integer(Int128(old.utf8.count + suffix.utf8.count))
            case (let name, _) where name.hasPrefix("JSON.NUM") && value.number != nil:
                value = try calculate(name, value, operands[0])
                return value
            case (let name, .array(var elements)) where name.hasPrefix("JSON.ARR"):
                defer { value = .array(elements) }
                return try change(&elements, operands, words)
            default: return nil
            }
        }
    }

    private static func change(_ elements: inout [Document], _ operands: [Document], _ words: Words) throws -> Document {
        switch words[0] {
        case "JSON.ARRAPPEND": elements += operands
        case "JSON.ARRINSERT":
            let position: Int = words.number(3) + (words.number(3) < 0 ? elements.count : 0)
            if !(0...elements.count).contains(position) { throw Failure(text: "ERR index out of bounds") }
            elements.insert(contentsOf: operands, at: position)
        case "JSON.ARRPOP":
            if elements.isEmpty { return .null }
            return .string(elements.remove(at: elements.nearestPosition(words.count > 3 ? words.number(3) : -1)).text)
        default:
            let (first, last): (Int, Int) = (elements.nearestPosition(words.number(3)), elements.nearestPosition(words.number(4)))
            elements = words.number(3) >= elements.count ? [] : Array(elements.prefix(last + 1).dropFirst(first))
        }
        return .integer(Int128(elements.count))
    }

    /// The model knows only the exponents 0, 1 and 2, for which every power function is exact.
    private static func calculate(_ name: String, _ left: Document, _ right: Document) throws -> Document {
        var right: Document = right
        if name == "JSON.NUMPOWBY" {
            let one: Document = right.type == "integer" && left.type == "integer" ? .integer(1) : .float(1)
            if right.number == 0 { return one }
            right = right.number == 1 ? one : one.type == "integer" ? left : .float(left.number ?? 0)
        }
        if case (.integer(let first), .integer(let second)) = (left, right) {
            let (result, overflows): (Int128, Bool) =
                name == "JSON.NUMINCRBY" ? (first + second, false) : first.multipliedReportingOverflow(by: second)
            let limit: Int128 = max(first, second) > Int64.max ? Int128(UInt64.max) : Int128(Int64.max)
            if overflows || result < Int64.min || result > limit { throw overflow }
            return .integer(result)
        }
        let (first, second): (Double, Double) = (left.number ?? 0, right.number ?? 0)
        let result: Double = name == "JSON.NUMINCRBY" ? first + second : first * second
        if !result.isFinite { throw notFinite }
        return .float(result)
    }

    private static func answer(to name: String, with results: [Document?], isLegacy: Bool) -> Answer {
        let (all, last): ([Document], Document) = (results.map { $0 ?? .null }, results.compactMap { $0 }.last ?? .null)
        switch name {
        case let name where name.hasPrefix("JSON.NUM"):
            return .byProtocol(two: .text((isLegacy ? last : .array(all)).text), three: .array(all.map(\.answer)))
        case "JSON.TOGGLE":
            return isLegacy ? .text(last.text) : .array(all.map { $0 == .null ? .null : .integer($0 == .boolean(true) ? 1 : 0) })
        default: return isLegacy ? last.answer : .array(all.map(\.answer))
        }
    }
}

extension Array {
    /// The position that is nearest to an index, which counts from the end if it is negative.
    func nearestPosition(_ index: Int) -> Int { Swift.max(0, index < 0 ? count + index : Swift.min(index, count - 1)) }
}
