import Base
import Database
import JSON
import Lua
import RESP

// The commands that change values of one type. Their replies have a result for each match, and so can be of any length.
extension JSONCommands {
    static let updateDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "json.arrappend", "key:k path value...",
            arity: -4, [.write, .denyOOM], [.json], keys: [.key(1, [.readWrite, .insert])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Appends values to arrays, and returns their lengths.",
            version: .json, body: .writeJSON(arrayAppend, reply: .storedData)),
        CommandDefinition(
            "json.arrinsert", "key:k path index:i value...",
            arity: -5, [.write, .denyOOM], [.json], keys: [.key(1, [.readWrite, .insert])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Inserts values into arrays before an index, and returns their lengths.",
            version: .json, body: .writeJSON(arrayInsert, reply: .storedData)),
        CommandDefinition(
            "json.arrpop", "key:k [FORMAT (STRINGS | EXPAND1 | EXPAND)] [path [index:i]]",
            arity: -2, [.write], [.json], keys: [.key(1, [.readWrite, .access, .delete])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Removes and returns an element of arrays, by default the last.",
            version: .json, body: .writeJSON(arrayPop, reply: .storedData, pollArgumentsMin: 2)),
        CommandDefinition(
            "json.arrtrim", "key:k path start:i stop:i",
            arity: 5, [.write], [.json], keys: [.key(1, [.readWrite, .delete])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Keeps only a range of the elements of arrays, and returns their lengths.",
            version: .json, body: .writeJSON(arrayTrim, reply: .storedData)),
        CommandDefinition(
            "json.numincrby", "key:k path value:d",
            arity: 4, [.write, .denyOOM], [.json], keys: [.key(1, [.readWrite, .access, .update])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Adds to numbers, and returns the results.",
            version: .json, body: .writeJSON(increment, reply: .storedData)),
        CommandDefinition(
            "json.nummultby", "key:k path value:d",
            arity: 4, [.write, .denyOOM], [.json], keys: [.key(1, [.readWrite, .access, .update])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Multiplies numbers, and returns the results.",
            version: .json, body: .writeJSON(multiply, reply: .storedData)),
        CommandDefinition(
            "json.numpowby", "key:k path value:d",
            arity: 4, [.write, .denyOOM], [.json], keys: [.key(1, [.readWrite, .access, .update])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Raises numbers to a power, and returns the results.",
            version: .json, body: .writeJSON(power, reply: .storedData)),
        CommandDefinition(
            "json.strappend", "key:k [path] value",
            arity: -3, [.write, .denyOOM], [.json], keys: [.key(1, [.readWrite, .insert])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Appends a JSON string to strings, and returns their lengths.",
            version: .json, body: .writeJSON(stringAppend, reply: .storedData)),
        CommandDefinition(
            "json.toggle", "key:k path",
            arity: 3, [.write], [.json], keys: [.key(1, [.readWrite, .access, .update])], group: .json, since: "2.0.0",
            complexity: perMatch, summary: "Negates Booleans, and returns the results.",
            version: .json, body: .writeJSON(toggle, reply: .storedData)),
    ]

    // MARK: numbers

    private static func increment(_ call: JSONCall) throws(JSONError) { try calculate(.add, event: "json.numincrby", call) }

    private static func multiply(_ call: JSONCall) throws(JSONError) { try calculate(.multiply, event: "json.nummultby", call) }

    /// The C library's `pow` differs between machines.
    private static func power(_ call: JSONCall) throws(JSONError) {
        try calculate(.power(ElementaryFunctions.pow), event: "json.numpowby", call)
    }

    private static func calculate(_ arithmetic: JSONArithmetic, event: StaticString, _ call: JSONCall) throws(JSONError) {
        let path: JSONPath = try call.path()
        let value: JSONDocument = try call.value(at: 3)
        guard let operand = withExtendedLifetime(value, { value.root.number }) else {
            throw .invalid(.text, "expected a number", offset: 0)
        }
        let results: [JSONNumber?]? = try call.update(path, of: .number, event: event) { document throws(JSONError) in
            try document.calculate(path, arithmetic, operand, call.context)
        }
        guard let results, !call.reply.discards else { return }
        call.reply.byVersion { writer in
            if writer.version == .two { return writeText(of: results, isLegacy: path.isLegacy, to: writer) }
            writer.array(results.count)
            for result in results {
                guard let result else {
                    writer.null()
                    continue
                }
                if case .integer(let integer) = result { writer.integer(integer) } else { writer.double(result.double) }
            }
        }
    }

    private static func writeText(of results: [JSONNumber?], isLegacy: Bool, to writer: ReplyWriter) {
        let text: ByteBuffer = ByteBuffer()
        if isLegacy {
            results.compactMap { $0 }.last?.appendText(to: text)
        } else {
            text.append("[")
            for (position, result) in results.enumerated() {
                if position > 0 { text.append(",") }
                if let result { result.appendText(to: text) } else { text.append("null") }
            }
            text.append("]")
        }
        withExtendedLifetime(text) { writer.bulk(text.view) }
    }

    // MARK: Booleans and strings

    private static func toggle(_ call: JSONCall) throws(JSONError) {
        let path: JSONPath = try call.path()
        let results: [Bool?]? = try call.update(path, of: .boolean, event: "json.toggle") { document throws(JSONError) in
            try document.toggle(path, call.context)
        }
        guard let results else { return }
        call.reply(with: results, for: path) { value in
            if path.isLegacy {
                call.reply.bulk(value ? ByteView("true") : ByteView("false"))
            } else {
                call.reply.integer(value ? 1 : 0)
            }
        }
    }

    private static func stringAppend(_ call: JSONCall) throws(JSONError) {
        if !call.hasArguments(atMost: 4) { return }
        let text: ByteView = call.arguments.count == 4 ? call.arguments[2] : ByteView(".")
        let path: JSONPath = try JSONPath(text, call.context)
        let suffix: JSONDocument = try call.value(at: call.arguments.count - 1)
        defer { withExtendedLifetime(suffix) {} }
        if call.hasRedisReplies && suffix.root.type != .string {
            return call.reply.error(
                text: "WRONGTYPE wrong type of path value - expected string but found \(suffix.root.type.rawValue)")
        }
        let lengths: [Int?]? = try call.update(path, text: text, of: .string, event: "json.strappend") {
            document throws(JSONError) in try document.appendString(path, suffix, call.context)
        }
        reply(withLengths: lengths, for: path, call)
    }

    private static func reply(withLengths lengths: [Int?]?, for path: JSONPath, _ call: JSONCall) {
        if let lengths { call.reply(with: lengths, for: path) { call.reply.integer($0) } }
    }

    // MARK: arrays

    private static func arrayAppend(_ call: JSONCall) throws(JSONError) {
        try insert(from: 3, at: nil, event: "json.arrappend", call)
    }

    private static func arrayInsert(_ call: JSONCall) throws(JSONError) {
        if let index = call.execution.integerArgument(3) { try insert(from: 4, at: index, event: "json.arrinsert", call) }
    }

    private static func insert(from first: Int, at index: Int?, event: StaticString, _ call: JSONCall) throws(JSONError) {
        let path: JSONPath = try call.path()
        guard let values = try call.values(from: first) else { return }
        let lengths: [Int?]? = try call.update(path, of: .array, event: event) { document throws(JSONError) in
            try document.insert(path, values, at: index, call.context)
        }
        reply(withLengths: lengths, for: path, call)
    }

    private static func arrayTrim(_ call: JSONCall) throws(JSONError) {
        guard let start = call.execution.integerArgument(3), let stop = call.execution.integerArgument(4) else { return }
        let path: JSONPath = try call.path()
        let lengths: [Int?]? = try call.update(path, of: .array, event: "json.arrtrim") { document throws(JSONError) in
            try document.trim(path, start: start, stop: stop, call.context)
        }
        reply(withLengths: lengths, for: path, call)
    }

    private static func arrayPop(_ call: JSONCall) throws(JSONError) {
        let arguments: Arguments.Views = call.arguments
        // Before an index, FORMAT is a legacy path.
        let hasFormat: Bool =
            call.hasRedisReplies && arguments.count > 3 && arguments[2].equalsIgnoringCase("format")
            && parseInteger(arguments[3]) == nil
        let first: Int = hasFormat ? 4 : 2
        guard let format = hasFormat ? JSONReplyFormat(arguments[3], textName: "strings", call) : .text,
            call.hasArguments(atMost: first + 2), let index = call.integer(at: first + 1, default: -1)
        else { return }
        let path: JSONPath = try call.path(at: first)
        if path.isLegacy && format != .text { return call.reply.error("ERR Legacy paths are supported only with FORMAT STRINGS") }
        // Every replica prepares the reply, because its size decides whether the elements are popped.
        let text: ByteBuffer = ByteBuffer()
        var expanded: [JSONDocument] = []
        defer { withExtendedLifetime(expanded) {} }
        func pop(from document: inout JSONDocument) throws(JSONError) -> [JSONReplyFormat.Value?] {
            var values: [JSONReplyFormat.Value?] = []
            for popped in try document.pop(path, at: index, call.context) {
                guard case .element(let element)? = popped else {
                    values.append(popped.map { _ in .absent })
                    continue
                }
                values.append(try format.prepare(element.root, text: text, call))
                if format == .text { withExtendedLifetime(element) {} } else { expanded.append(element) }
            }
            return values
        }
        let values: [JSONReplyFormat.Value?]? = try call.update(
            path, text: call.pathText(at: first), of: .array, event: "json.arrpop", isChange: \.isPresent, pop)
        if let values { call.reply(with: values, for: path) { $0.write(to: call.reply, text: text) } }
    }
}
