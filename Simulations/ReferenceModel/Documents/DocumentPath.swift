/// A valid JSONPath or legacy path (docs/reference/json.md#paths).
struct DocumentPath {
    typealias Match = (location: Document.Location, value: Document)

    enum Selector {
        case name(String)
        case index(Int)
        case wildcard
        case slice(start: Int?, end: Int?, step: Int)
        case filter(Filter)
    }

    struct Segment {
        var isRecursive: Bool
        var selectors: [Selector]
    }

    /// Whether a child is selected.
    typealias Filter = (_ child: Document, _ root: Document) -> Bool

    let isLegacy: Bool
    var segments: [Segment]

    init(_ text: String) {
        isLegacy = text != "$" && !text.hasPrefix("$.") && !text.hasPrefix("$[")
        let rest: String = !isLegacy || text == "." ? String(text.dropFirst()) : text.hasPrefix(".") ? text : "." + text
        var reader: Document.Reader = Document.Reader(rest)
        segments = reader.segments()
    }

    /// Whether it has only single names and indexes.
    var isStatic: Bool {
        segments.allSatisfy { segment in
            switch segment.selectors[0] {
            case .name, .index: !segment.isRecursive && segment.selectors.count == 1
            default: false
            }
        }
    }

    /// In the order of a reply. A value that is selected twice appears twice.
    func matches(in root: Document) -> [Match] { DocumentPath.matches(segments, from: root, root) }

    /// The distinct locations that are not inside another match, from the last to the first.
    func outermostLocations(in root: Document) -> [Document.Location] {
        var found: [Document.Location] = []
        for location in matches(in: root).map(\.location).sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            if found.last.map(location.starts(with:)) != true { found.append(location) }
        }
        return found.reversed()
    }

    fileprivate static func matches(_ segments: [Segment], from start: Document, _ root: Document) -> [Match] {
        segments.reduce([([], start)]) { matches, segment in matches.flatMap { select(segment, in: $0, root) } }
    }

    private static func select(_ segment: Segment, in parent: Match, _ root: Document) -> [Match] {
        let children: [Document] = parent.value.children
        if children.isEmpty { return [] }
        func match(_ position: Int) -> Match { (parent.location + [position], children[position]) }
        let indexes: Range<Int> = parent.value.type == "array" ? children.indices : 0..<0
        func absolute(_ index: Int) -> Int { index < 0 ? index + children.count : index }
        let positions: [Int] = segment.selectors.flatMap { (selector: Selector) -> [Int] in
            switch selector {
            case .name(let name): return parent.value.members.firstIndex { $0.name == name }.map { [$0] } ?? []
            case .index(let index): return indexes.contains(absolute(index)) ? [absolute(index)] : []
            case .wildcard: return Array(children.indices)
            case .slice(let start, let end, let step):
                return Array(stride(from: max(0, absolute(start ?? 0)), to: min(indexes.count, absolute(end ?? .max)), by: step))
            case .filter(let holds): return children.indices.filter { holds(children[$0], root) }
            }
        }
        return positions.map(match)
            + (segment.isRecursive ? children.indices.flatMap { select(segment, in: match($0), root) } : [])
    }
}

extension Document.Reader {
    fileprivate mutating func segments() -> [DocumentPath.Segment] {
        var segments: [DocumentPath.Segment] = []
        while isAt("[") || take(".") {
            var segment: DocumentPath.Segment = DocumentPath.Segment(isRecursive: take("."), selectors: [])
            if take("[") {
                repeat { segment.selectors.append(selector()) } while take(",")
                _ = take("]")
            } else {
                segment.selectors = [take("*") ? .wildcard : .name(word(until: " .[]()*,?'\"<>=!&|"))]
            }
            segments.append(segment)
        }
        return segments
    }

    private mutating func selector() -> DocumentPath.Selector {
        if take("*") { return .wildcard }
        if take("?") { return .filter(alternatives()) }
        if let name = string() { return .name(name) }
        let numbers: [Int?] = word(until: ",]").split(separator: ":", omittingEmptySubsequences: false).map { Int($0) }
        if numbers.count == 1 { return .index(numbers[0] ?? 0) }
        return .slice(start: numbers[0], end: numbers[1], step: numbers.count > 2 ? numbers[2] ?? 1 : 1)
    }

    private mutating func alternatives() -> DocumentPath.Filter {
        var alternatives: [[DocumentPath.Filter]] = []
        repeat {
            var conditions: [DocumentPath.Filter] = []
            repeat { conditions.append(condition()) } while take("&&")
            alternatives.append(conditions)
        } while take("||")
        return { child, root in alternatives.contains { $0.allSatisfy { $0(child, root) } } }
    }

    /// A comparison holds if it does for any values that its operands select. `!=` is the opposite of `==`.
    private mutating func condition() -> DocumentPath.Filter {
        if take("(") {
            defer { _ = take(")") }
            return alternatives()
        }
        let left: (Document, Document) -> [Document] = operand()
        guard let sign = ["==", "!=", "<=", ">=", "<", ">", "=~"].first(where: { take($0) }) else {
            return { !left($0, $1).isEmpty }
        }
        let right: (Document, Document) -> [Document] = operand()
        func holds(_ first: Document, _ second: Document) -> Bool {
            if sign == "=~" {
                guard case (.string(let text), .string(let pattern)) = (first, second) else { return false }
                return Expression(pattern).isFound(in: text)
            }
            return sign.hasSuffix("=") && first.equals(second) || sign.hasPrefix("<") && first.precedes(second)
                || sign.hasPrefix(">") && second.precedes(first)
        }
        return { child, root in
            let others: [Document] = right(child, root)
            return left(child, root).contains { first in others.contains { holds(first, $0) } } != (sign == "!=")
        }
    }

    private mutating func operand() -> (_ child: Document, _ root: Document) -> [Document] {
        let isAbsolute: Bool = take("$")
        guard isAbsolute || take("@") else {
            let literal: Document = value()
            return { _, _ in [literal] }
        }
        let segments: [DocumentPath.Segment] = segments()
        return { child, root in DocumentPath.matches(segments, from: isAbsolute ? root : child, root).map(\.value) }
    }
}

/// A regular expression without groups and escapes: `|`, `^`, `$`, `.`, `*`, `+`, `?` and classes such as `[^a-c]`.
private struct Expression {
    private typealias Scalars = ArraySlice<Unicode.Scalar>

    private let alternatives: [Scalars]

    init(_ pattern: String) { alternatives = Array(pattern.unicodeScalars).split(separator: "|") }

    func isFound(in text: String) -> Bool {
        let scalars: [Unicode.Scalar] = Array(text.unicodeScalars)
        return alternatives.contains { pattern in (0...scalars.count).contains { Expression.matches(pattern, scalars[$0...]) } }
    }

    private static func matches(_ pattern: Scalars, _ text: Scalars) -> Bool {
        guard let symbol = pattern.first else { return true }
        if symbol == "^" { return text.startIndex == 0 && matches(pattern.dropFirst(), text) }
        if symbol == "$" { return text.isEmpty && matches(pattern.dropFirst(), text) }
        let atom: Scalars = symbol == "[" ? pattern[...(pattern.firstIndex(of: "]") ?? pattern.startIndex)] : pattern.prefix(1)
        var rest: Scalars = pattern[atom.endIndex...]
        let repeats: ClosedRange<Int>? = rest.first.flatMap { ["*": 0...Int.max, "+": 1...Int.max, "?": 0...1][$0] }
        if repeats != nil { rest.removeFirst() }
        let counts: ClosedRange<Int> = repeats ?? 1...1
        let run: Int = text.prefix(counts.upperBound).prefix { accepts(atom, $0) }.count
        return stride(from: run, through: counts.lowerBound, by: -1).contains { matches(rest, text.dropFirst($0)) }
    }

    /// A class is one range.
    private static func accepts(_ atom: Scalars, _ scalar: Unicode.Scalar) -> Bool {
        if atom.count == 1 { return atom.first == "." ? scalar != "\n" : atom.first == scalar }
        return (atom[atom.endIndex - 4]...atom[atom.endIndex - 2]).contains(scalar) != (atom[atom.startIndex + 1] == "^")
    }
}
