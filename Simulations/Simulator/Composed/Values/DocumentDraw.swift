import ReferenceModel

/// Draws JSON commands for one key. Their paths lead to values that the document has, in any notation.
struct DocumentDraw {
    /// A step of a path: a container, and one of its children.
    private typealias Step = (parent: Document, position: Int)

    private static let names: Words = ["a", "a", "b", "b", "c", "d", "é", "x y"]

    private let draw: any Drawing
    private let key: String
    private let document: Document?

    init(_ draw: any Drawing, key: String) {
        self.draw = draw
        self.key = key
        document = if case .json(let document)? = draw.model.data.live(key, in: draw.database)?.value { document } else { nil }
    }

    // MARK: values

    private var number: String {
        if !draw.oneIn(3) { return "\(draw.number(-2...5))" }
        return draw.choice([
            "1.0", "2.50", "-0.1", "-0", "1e-5", "3E15", "1e300", "127", "-129", "70000", "\(1 << 53 + 1)", "\(Int.max - 1)",
            "\(Int.min)",
            "\(UInt64.max - 2)",
        ])
    }

    private var string: String {
        let text: String = draw.choice(["", "a", "ab", "abc", "b", "cab", "é", #"\u00e9\ud83d\ude00"#, #"\n\"\\\/\u0001"#])
        return "\"" + text + (draw.oneIn(8) ? filler("s", count: draw.choice([14, 30, 62, 130, 260])) : "") + "\""
    }

    private var scalar: String { draw.oneIn(4) ? draw.choice(["true", "false", "null"]) : draw.oneIn(3) ? string : number }

    private func object(_ members: [(String, String)]) -> String {
        "{" + members.map { "\"\($0.0)\":\($0.1)" }.joined(separator: ",") + "}"
    }

    private func array(_ elements: Words) -> String { "[" + elements.joined(separator: draw.oneIn(8) ? ", " : ",") + "]" }

    private func value(depth: Int) -> String { depth == 0 || draw.oneIn(2) ? scalar : container(depth: depth) }

    private func container(depth: Int) -> String {
        let values: Words = (0..<draw.number(depth > 2 ? 2...5 : 0...4)).map { _ in value(depth: depth - 1) }
        return draw.oneIn(depth > 2 ? 5 : 2) ? array(values) : object(values.map { (draw.choice(DocumentDraw.names), $0) })
    }

    /// A value with about 1 KiB, where it stops being flat, or with several pages.
    private var largeValue: String {
        let scale: Int = draw.choice([1, 1, 2, 4])
        switch draw.number(0...4) {
        case 0:
            return "\"" + String(repeating: draw.client.nextToken() + "é", count: 600).prefix(draw.number(880...1_000) * scale)
                + "\""
        case 1: return array((0..<draw.number(320...380) * min(scale, 2)).map { "\($0 * 7)" })
        case 2:
            return array(
                (0..<draw.number(20...40) * scale).map { object([("a", "\($0)"), ("b", value(depth: 1)), ("c", string)]) })
        case 3:
            return object((0..<draw.number(28...36)).map { ("member\($0)", "\"\($0)" + filler("m", count: 22 * scale) + "\"") })
        default:
            return object((0..<draw.number(70...100) * scale).map { ("member\($0)", draw.oneIn(8) ? value(depth: 1) : "\($0)") })
        }
    }

    private var newDocument: String {
        if draw.client.sendsLargeValues && draw.oneIn(3) {
            return draw.oneIn(2) ? largeValue : object([("a", value(depth: 2)), ("b", largeValue), ("c", value(depth: 2))])
        }
        return draw.oneIn(12) ? scalar : container(depth: 3)
    }

    /// Changes, removes and adds members of a value.
    private func patch(for target: Document?, depth: Int = 2) -> String {
        guard let members = target?.members, !members.isEmpty, depth > 0, !draw.oneIn(8) else { return value(depth: 2) }
        return object(
            (0..<draw.number(1...4)).map { _ in
                let member: Document.Member = draw.oneIn(4) ? Document.Member(newName, .null) : draw.choice(members)
                return (member.name, draw.oneIn(3) ? "null" : patch(for: member.value, depth: depth - 1))
            })
    }

    private var newName: String { draw.oneIn(3) ? "member\(draw.number(0...120))" : draw.choice(DocumentDraw.names) }

    // MARK: paths

    /// A random value of the document, usually one of these types.
    private func target(_ types: Words) -> (steps: [Step], value: Document) {
        var (steps, value): ([Step], Document) = ([], .null)
        for _ in 0..<(draw.oneIn(10) ? 1 : 8) {
            steps = []
            value = document ?? .null
            while case let children = value.children, !children.isEmpty {
                if types.isEmpty || types.contains(value.type), draw.oneIn(steps.isEmpty ? 6 : 2) { break }
                // Large values are rare, and most of the storage code is for them.
                let large: Int? = children.count > 8 || draw.oneIn(2) ? nil : children.firstIndex { $0.children.count > 16 }
                let position: Int =
                    large ?? draw.choice([0, children.count - 1] + (0..<3).map { _ in draw.number(0...children.count - 1) })
                steps.append((value, position))
                value = children[position]
            }
            if types.isEmpty || types.contains(value.type) { break }
        }
        return (steps, value)
    }

    /// - Parameter isStatic: whether it may have only names and indexes.
    private func path(_ steps: [Step], isStatic: Bool = false, adding last: String = "") -> String {
        var (steps, text): (ArraySlice<Step>, String) = (steps[...], "")
        while let step = steps.popFirst() {
            if isStatic || !draw.oneIn(3) {
                text += exact(step)
            } else if draw.oneIn(4) {
                let later: Step = (draw.oneIn(2) ? nil : steps.popFirst()) ?? step
                text += ".." + (draw.oneIn(2) ? exact(later) : selection(later)).drop { $0 == "." }
            } else {
                text += selection(step)
            }
        }
        text += last
        if !draw.oneIn(4) { return "$" + text }
        return text.isEmpty
            ? "." : text.hasPrefix(".") && !text.hasPrefix("..") && draw.oneIn(2) ? String(text.dropFirst()) : text
    }

    private func member(_ name: String) -> String {
        name.contains(" ") || draw.oneIn(5) ? draw.choice(["['\(name)']", "[\"\(name)\"]"]) : "." + name
    }

    private func index(_ step: Step) -> Int { step.position - (draw.oneIn(3) ? step.parent.children.count : 0) }

    private func exact(_ step: Step) -> String {
        step.parent.type == "object" ? member(step.parent.members[step.position].name) : "[\(index(step))]"
    }

    /// Selects the child, and often others.
    private func selection(_ step: Step) -> String {
        let children: [Document] = step.parent.children
        func single(_ position: Int) -> String {
            step.parent.type == "object" ? "'\(step.parent.members[position].name)'" : "\(index((step.parent, position)))"
        }
        switch draw.number(0...(step.parent.type == "object" ? 3 : 5)) {
        case 0: return draw.choice([".*", "[*]"])
        case 1:
            let others: Words = (0..<draw.number(1...3)).map { _ in single(draw.number(0...children.count - 1)) }
            return "[" + ([single(step.position)] + others).joined(separator: ",") + "]"
        case 2...3:
            let (first, second): (String, String) = (condition(children[step.position]), condition(draw.choice(children)))
            let third: String = condition(draw.choice(children))
            let filters: Words = [
                first, first, "\(first) && \(second)", "\(first)||\(second)", "\(first) || \(second) && \(third)",
                "(\(first) || \(second)) && \(third)",
            ]
            return "[?(\(draw.choice(filters)))]"
        default:
            let (start, end): (Int, Int) = (index(step), index(step) + draw.choice([1, 2, 3, 40]))
            let bounds: String = draw.choice([
                "\(start):\(end)", "\(start):\(end)", "\(start):", ":\(end)", "\(-children.count - 2):\(end)",
            ])
            return "[" + bounds + draw.choice(["", "", ":1", ":2", ":7"]) + "]"
        }
    }

    /// A condition that is about the child's own value.
    private func condition(_ child: Document) -> String {
        var (subject, value): (String, Document) = ("@", child)
        if case let children = child.children, !children.isEmpty, !draw.oneIn(4) {
            let position: Int = draw.number(0...children.count - 1)
            subject += draw.oneIn(4) ? draw.choice([".*", "..a"]) : exact((child, position))
            value = children[position]
            if draw.oneIn(5) { return subject }
        }
        if value.type == "string" && draw.oneIn(2) {
            return subject + " =~ \"" + draw.choice(["^a", "b$", "^[a-b]+$", "a.?c", "^c|é", "^$", "^[^a-c]*$"]) + "\""
        }
        let sign: String = draw.choice(["==", "==", "!=", "<", "<=", ">", ">="])
        let other: String = draw.oneIn(8) ? draw.choice(["$.a", "$.b", "@.b"]) : literal(like: value)
        return draw.oneIn(4) ? other + sign + subject : "\(subject) \(sign) \(other)"
    }

    /// Usually equal to the value. Only a filter finds 1 equal to 1.0.
    private func literal(like value: Document) -> String {
        if draw.oneIn(4) || value.children.count > 8 || value.text.utf8.count > 60 { return scalar }
        if value.type == "object" { return Document.object(value.members.reversed()).text }
        return value.type == "integer" && draw.oneIn(6) ? value.text + ".0" : value.text
    }

    /// Usually with a match of one of these types.
    private func path(to types: Words) -> String {
        path(target(types).steps, adding: draw.oneIn(16) ? draw.choice([".none", "[9]", "[-9]", "..*"]) : "")
    }

    /// A position in an array of this value's length, or just outside of it.
    private func position(in value: Document) -> String {
        let count: Int = value.children.count
        return "\(draw.choice([0, -1, count - 1, count, -count, draw.number(-count - 1...count + 1), draw.number(0...count)]))"
    }

    // MARK: commands

    func command() -> Words {
        // A path with many matches multiplies what it adds.
        guard let document, document.weight < 1_500, !(document.children.isEmpty && draw.oneIn(2)) else {
            return self.document == nil && draw.oneIn(4)
                ? anyCommand() : ["JSON.SET", key, draw.choice(["$", "$", "."]), newDocument]
        }
        return anyCommand()
    }

    /// The spelling differs, because a pipeline has no equal commands.
    func readBack() -> Words { ["JSON.GET", key] + draw.choice([[], ["$"], ["."], ["SPACE", " "]]) }

    private func anyCommand() -> Words {
        switch draw.number(0...23) {
        case 0...3:
            let format: Words = draw.oneIn(12) ? ["FPHA", draw.choice(["FP16", "FP32", "FP64"])] : []
            return ["JSON.SET"] + assignment() + draw.choice([[], [], [], ["NX"], ["XX"]]) + format
        case 4: return ["JSON.MSET"] + assignment() + (0..<draw.number(0...2)).flatMap { _ in other.assignment() }
        case 5...6:
            let (steps, value): ([Step], Document) = target(["object"])
            return ["JSON.MERGE", key, path(steps, adding: draw.oneIn(8) ? member(newName) : ""), patch(for: value)]
        case 7...8:
            return [draw.oneIn(6) ? "JSON.FORGET" : "JSON.DEL", key]
                + (draw.oneIn(20) ? [] : [path(to: ["string", "integer", "array"])])
        case 9: return [draw.oneIn(2) ? "JSON.DEL" : "JSON.CLEAR", key, path(to: [])]
        case 10...12: return changeScalar()
        case 13...16: return changeArray()
        default: return read()
        }
    }

    private var other: DocumentDraw { DocumentDraw(draw, key: DataDraw.key(of: "json", draw)) }

    /// A key, a path and a value.
    private func assignment() -> Words {
        if document == nil && !draw.oneIn(4) { return [key, "$", newDocument] }
        let isNew: Bool = draw.oneIn(2)
        let (steps, isLarge): ([Step], Bool) = (
            target(isNew ? ["object"] : []).steps, draw.client.sendsLargeValues && draw.oneIn(10)
        )
        let last: String = !isNew ? "" : member(newName) + (draw.oneIn(10) ? draw.choice([".a", "[0]"]) : "")
        let value: String = isLarge ? largeValue : steps.isEmpty && !isNew ? newDocument : value(depth: 2)
        return [key, path(steps, isStatic: isLarge || isNew && !draw.oneIn(6), adding: last), value]
    }

    private func changeScalar() -> Words {
        switch draw.number(0...7) {
        case 0...1: ["JSON.NUMINCRBY", key, path(to: ["integer", "number"]), number]
        case 2: ["JSON.NUMMULTBY", key, path(to: ["integer", "number"]), number]
        case 3: ["JSON.NUMPOWBY", key, path(to: ["integer", "number"]), draw.choice(["0", "1", "2", "2", "2.0"])]
        case 4...5: ["JSON.TOGGLE", key, path(to: ["boolean"])]
        default: ["JSON.STRAPPEND", key] + (draw.oneIn(12) ? [] : [path(to: ["string"])]) + [string]
        }
    }

    private func changeArray() -> Words {
        let (steps, array): ([Step], Document) = target(["array"])
        let isLarge: Bool = draw.client.sendsLargeValues && draw.oneIn(12)
        let start: Words = [key, path(steps, isStatic: isLarge)]
        func values() -> Words { isLarge ? [scalar, largeValue] : (0..<draw.number(1...3)).map { _ in value(depth: 1) } }
        return switch draw.number(0...6) {
        case 0...1: ["JSON.ARRAPPEND"] + start + values()
        case 2...3: ["JSON.ARRINSERT"] + start + [position(in: array)] + values()
        case 4...5: ["JSON.ARRPOP"] + start + (draw.oneIn(3) ? [] : [position(in: array)])
        default:
            ["JSON.ARRTRIM"] + start + [draw.oneIn(2) ? "1" : position(in: array), draw.oneIn(2) ? "-2" : position(in: array)]
        }
    }

    private func read() -> Words {
        switch draw.number(0...11) {
        case 0: return ["JSON.MGET", key, other.key, path(to: [])]
        case 1: return ["JSON.TYPE", key, path(to: [])]
        case 2: return ["JSON.RESP", key, path(to: [])]
        case 3: return ["JSON.STRLEN", key, path(to: ["string"])]
        case 4: return ["JSON.ARRLEN", key, path(to: ["array"])]
        case 5: return [draw.choice(["JSON.OBJLEN", "JSON.OBJKEYS"]), key, path(to: ["object"])]
        case 6...7:
            let (steps, array): ([Step], Document) = target(["array"])
            let wanted: String = array.children.isEmpty ? scalar : literal(like: draw.choice(array.children))
            return ["JSON.ARRINDEX", key, path(steps), wanted] + (0..<draw.number(0...2)).map { _ in position(in: array) }
        default:
            let style: Words = draw.oneIn(6) ? ["INDENT", "\t", "NEWLINE", "\n", "SPACE", " "] : []
            return ["JSON.GET", key] + style + (0..<draw.choice([1, 1, 1, 2, 3])).map { _ in path(to: []) }
        }
    }
}

extension Document {
    /// The number of values. A long string counts as several.
    fileprivate var weight: Int {
        if case .string(let text) = self { return 1 + text.utf8.count / 16 }
        return children.reduce(1) { $0 + $1.weight }
    }
}
