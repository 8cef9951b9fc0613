import Base

/// The positions of the children that lead from the root to a value.
typealias Location = [Int32]

/// Finds the values that a path selects. It applies one segment at a time to a list, and recurses only into filters, so its use
/// of the stack does not grow with the document.
struct PathEvaluator {
    struct Match {
        let node: JSONNode
        /// The last of its `Step`s; `none` for the root, and if locations are not wanted.
        let step: Int32
    }

    private struct Step {
        static let none: Int32 = -1

        let previous: Int32
        let position: Int32
    }

    /// The matches of one segment so far.
    private struct Selection {
        let isLocated: Bool
        var matches: [Match] = []
    }

    private let root: JSONNode
    private let context: JSONContext
    private var steps: [Step] = []
    /// The number of matches in all lists that are in use.
    private var held: Int = 0

    init(root: JSONNode, _ context: JSONContext) {
        self.root = root
        self.context = context
    }

    mutating func matches(_ segments: [Segment], from start: JSONNode, isLocated: Bool) throws(JSONError) -> [Match] {
        let heldOutside: Int = held
        defer { held = heldOutside }
        var current: [Match] = [Match(node: start, step: Step.none)]
        for segment in segments {
            if current.isEmpty { break }
            var selection: Selection = Selection(isLocated: isLocated)
            for match in current where match.node.isContainer {
                try select(segment.selectors, in: match, &selection)
                if segment.isRecursive { try select(segment.selectors, below: match, &selection) }
            }
            current = selection.matches
            held = heldOutside + current.count
        }
        return current
    }

    func location(of match: Match) throws(JSONError) -> Location {
        var location: Location = []
        var index: Int32 = match.step
        while index != Step.none {
            location.append(steps[Int(index)].position)
            index = steps[Int(index)].previous
        }
        // This also pays for sorting the locations.
        try context.charge(32 + 8 * location.count)
        location.reverse()
        return location
    }

    // MARK: Selectors

    private mutating func match(_ child: JSONChild, of parent: Match, isLocated: Bool) throws(JSONError) -> Match {
        try context.charge(2)
        // Steps are smaller than matches, and a match has several.
        if max(held, steps.count / 4) >= context.limits.matchesMax { throw .exceeded(.matches, context.limits.matchesMax) }
        if !isLocated { return Match(node: child.value, step: Step.none) }
        steps.append(Step(previous: parent.step, position: Int32(child.position)))
        return Match(node: child.value, step: Int32(steps.count - 1))
    }

    private mutating func add(_ child: JSONChild, of parent: Match, to selection: inout Selection) throws(JSONError) {
        selection.matches.append(try match(child, of: parent, isLocated: selection.isLocated))
        held += 1
    }

    /// Applies the selectors to all descendants, each before its own children.
    private mutating func select(_ selectors: [Selector], below top: Match, _ selection: inout Selection) throws(JSONError) {
        var open: [(parent: Match, rest: JSONChildren, selectedBefore: Int)] = [(top, top.node.children, -1)]
        try context.charge(8)
        while !open.isEmpty {
            try context.charge(1)
            guard let child = open[open.count - 1].rest.next() else {
                // The step to a value without matches is the last one, and no longer needed.
                if open.removeLast().selectedBefore == selection.matches.count && selection.isLocated { steps.removeLast() }
                continue
            }
            if !child.value.isContainer { continue }
            let descendant: Match = try match(child, of: open[open.count - 1].parent, isLocated: selection.isLocated)
            open.append((descendant, child.value.children, selection.matches.count))
            try select(selectors, in: descendant, &selection)
        }
    }

    private mutating func select(_ selectors: [Selector], in parent: Match, _ selection: inout Selection) throws(JSONError) {
        for selector in selectors {
            try context.charge(1)
            switch selector {
            case .name, .index:
                if let child = try child(selector, of: parent.node) { try add(child, of: parent, to: &selection) }
            case .wildcard:
                for child in parent.node.children { try add(child, of: parent, to: &selection) }
            case .filter(let filter):
                for child in parent.node.children where try holds(filter, for: child.value) {
                    try add(child, of: parent, to: &selection)
                }
            case .slice(let start, let end, let step):
                if parent.node.layout == .array { try select(from: start, to: end, by: step, in: parent, &selection) }
            }
        }
    }

    private mutating func select(from start: Int, to end: Int, by step: Int, in array: Match, _ selection: inout Selection)
        throws(JSONError)
    {
        try context.chargeLookup(in: array.node)
        let count: Int = array.node.count
        let first: Int = start < 0 ? max(0, count + start) : min(start, count)
        var rest: JSONChildren = array.node.children(from: first)
        for position in stride(from: first, to: end < 0 ? count + end : min(end, count), by: step) {
            if step > 1 {
                try context.chargeLookup(in: array.node)
                rest = array.node.children(from: position)
            }
            if let child = rest.next() { try add(child, of: array, to: &selection) }
        }
    }

    /// The child that a name or an index selects.
    private func child(_ selector: Selector, of node: JSONNode) throws(JSONError) -> JSONChild? {
        switch selector {
        case .name(let name) where node.layout == .object:
            try context.chargeLookup(in: node)
            try context.charge(bytes: name.count)
            return name.withView(node.member(named:))
        case .index(let index) where node.layout == .array:
            try context.chargeLookup(in: node)
            let count: Int = node.count
            return index >= -count && index < count ? node.child(at: index < 0 ? count + index : index) : nil
        default:
            return nil
        }
    }

    // MARK: Filters

    private mutating func holds(_ filter: Filter, for current: JSONNode) throws(JSONError) -> Bool {
        try context.charge(4)
        switch filter {
        case .any(let filters):
            for inner in filters where try holds(inner, for: current) { return true }
            return false
        case .all(let filters):
            for inner in filters where try !holds(inner, for: current) { return false }
            return true
        case .exists(let query):
            return try !evaluate(query, at: current).isEmpty
        case .comparison(let left, let comparison, let right):
            let (lefts, rights): (Values, Values) = try values(left, right, at: current)
            let isNegated: Bool = comparison == .notEqual
            for left in lefts {
                for right in rights {
                    if lefts.count + rights.count > 2 { try context.charge(4) }
                    if try holds(left, isNegated ? .equal : comparison, right) { return !isNegated }
                }
            }
            return isNegated
        case .matchesLiteral(let subject, let expression):
            guard let expression else { return false }
            return try matches(values(subject, at: current), expression)
        case .matches(let subject, let pattern):
            let (texts, patterns): (Values, Values) = try values(subject, pattern, at: current)
            for pattern in patterns where pattern.type == .string && !texts.isEmpty {
                try context.charge(bytes: pattern.count)
                try context.charge(texts.count)
                let expression: RegularExpression? = try pattern.withBytes { bytes throws(JSONError) in
                    try RegularExpression(bytes, context)
                }
                if let expression, try matches(texts, expression) { return true }
            }
            return false
        }
    }

    private func matches(_ texts: Values, _ expression: RegularExpression) throws(JSONError) -> Bool {
        for text in texts where text.type == .string {
            try context.charge(bytes: text.count)
            if try text.withBytes({ bytes throws(JSONError) in try expression.isFound(in: bytes, context) }) { return true }
        }
        return false
    }

    /// Only two numbers or two strings have an order.
    private func holds(_ left: JSONNode, _ comparison: Filter.Comparison, _ right: JSONNode) throws(JSONError) -> Bool {
        let order: Int
        if let first = left.number, let second = right.number {
            order = first.compare(second)
        } else if left.type == .string && right.type == .string && comparison != .equal && comparison != .notEqual {
            try context.charge(bytes: left.count + right.count)
            order = left.withBytes { right.withBytes($0.compare) }
        } else if try left.equals(right, context) {
            order = 0
        } else {
            return comparison == .notEqual
        }
        return switch comparison {
        case .equal: order == 0
        case .notEqual: order != 0
        case .less: order < 0
        case .lessOrEqual: order <= 0
        case .greater: order > 0
        case .greaterOrEqual: order >= 0
        }
    }

    /// What an operand selects. A condition holds if it does for any of them. The usual single value needs no array.
    private struct Values: RandomAccessCollection {
        var only: JSONNode?
        var matches: [Match] = []

        var startIndex: Int { 0 }
        var endIndex: Int { only == nil ? matches.count : 1 }
        subscript(index: Int) -> JSONNode { only ?? matches[index].node }
    }

    private mutating func values(_ left: Filter.Operand, _ right: Filter.Operand, at current: JSONNode) throws(JSONError)
        -> (Values, Values)
    {
        let first: Values = try values(left, at: current)
        held += first.matches.count
        defer { held -= first.matches.count }
        return (first, first.isEmpty ? first : try values(right, at: current))
    }

    private mutating func values(_ operand: Filter.Operand, at current: JSONNode) throws(JSONError) -> Values {
        switch operand {
        case .literal(let document): Values(only: document.root)
        case .query(let query): try evaluate(query, at: current)
        }
    }

    private mutating func evaluate(_ query: Query, at current: JSONNode) throws(JSONError) -> Values {
        var node: JSONNode = query.isAbsolute ? root : current
        if !query.isStatic {
            try context.charge(16)
            return Values(matches: try matches(query.segments, from: node, isLocated: false))
        }
        for segment in query.segments {
            guard let child = try child(segment.selectors[0], of: node) else { return Values() }
            node = child.value
        }
        return Values(only: node)
    }
}

extension JSONDocument {
    /// The values that `path` selects, in the order of a reply. A value that is selected twice appears twice.
    package func select(_ path: JSONPath, _ context: JSONContext) throws(JSONError) -> [JSONNode] {
        var evaluator: PathEvaluator = PathEvaluator(root: root, context)
        return try evaluator.matches(path.query.segments, from: root, isLocated: false).map(\.node)
    }

    func locate(_ segments: [Segment], _ context: JSONContext) throws(JSONError) -> [Location] {
        var evaluator: PathEvaluator = PathEvaluator(root: root, context)
        let matches: [PathEvaluator.Match] = try evaluator.matches(segments, from: root, isLocated: true)
        return try matches.map(evaluator.location)
    }
}
