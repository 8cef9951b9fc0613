import Base

/// A parsed path, in JSONPath or in Redis's legacy syntax.
package struct JSONPath {
    /// Whether the path is not `$` and begins with neither `$.` nor `$[`. It selects the same way, but commands reply
    /// differently.
    package let isLegacy: Bool
    let query: Query

    package init(_ text: ByteView, _ context: JSONContext) throws(JSONError) {
        if text.count > JSONLimits.pathBytesMax { throw .exceeded(.pathBytes, JSONLimits.pathBytesMax) }
        isLegacy = JSONPath.isLegacy(text)
        var parser: PathParser = PathParser(text, context)
        query = try parser.path(isLegacy: isLegacy)
    }

    /// `isLegacy` without parsing the path.
    package static func isLegacy(_ text: ByteView) -> Bool {
        var scanner: Scanner = Scanner(text, .path)
        return !(scanner.take("$") && (scanner.isAtEnd || scanner.isAt(".") || scanner.isAt("[")))
    }

    /// Whether the path selects the whole document. Only such a path can create a key.
    package var isRoot: Bool { query.segments.isEmpty }
}

/// A sequence of steps from the root or, in a filter, from the current value.
struct Query {
    let isAbsolute: Bool
    let segments: [Segment]
    /// Whether it has only single names and indexes, and so selects at most one value.
    let isStatic: Bool

    init(isAbsolute: Bool, segments: [Segment]) {
        self.isAbsolute = isAbsolute
        self.segments = segments
        isStatic = segments.allSatisfy { segment in
            if segment.isRecursive || segment.selectors.count > 1 { return false }
            switch segment.selectors[0] {
            case .name, .index: return true
            case .wildcard, .slice, .filter: return false
            }
        }
    }
}

struct Segment {
    /// Whether the selectors also apply to all descendants (`..`).
    let isRecursive: Bool
    let selectors: [Selector]
}

/// Selects children of an array or object. Negative indexes count from the end.
enum Selector {
    case name([UInt8])
    case index(Int)
    case wildcard
    case slice(start: Int, end: Int, step: Int)
    case filter(Filter)
}

indirect enum Filter {
    case any([Filter])
    case all([Filter])
    case exists(Query)
    case comparison(Operand, Comparison, Operand)
    /// `=~` with a literal; nil if that is not a valid expression.
    case matchesLiteral(Operand, RegularExpression?)
    case matches(Operand, Operand)

    enum Operand {
        case literal(JSONDocument)
        case query(Query)
    }

    enum Comparison {
        case equal, notEqual, less, lessOrEqual, greater, greaterOrEqual
    }
}
