import Base
import Database
import JSON
import RESP

// The commands that only read. Each finds all its results before it replies, because a limit may stop it at any point.
extension JSONCommands {
    static let readDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "json.arrindex", "key:k path value [start:i [stop:i]]",
            arity: -4, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: "O(N) for arrays of size N", summary: "Returns the first position of a value in arrays, or -1.",
            version: .json, body: .readJSON(arrayIndex)),
        CommandDefinition(
            "json.arrlen", "key:k [path]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Returns the lengths of arrays.",
            version: .json, body: .readJSON(arrayLength)),
        CommandDefinition(
            "json.debug", arity: -2, [], group: .json, since: "1.0.0", complexity: "Depends on the subcommand.",
            summary: "Inspects JSON documents.", version: .json,
            subcommands: [
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], [.json], group: .json, since: "1.0.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help, version: .json,
                    body: .read(help, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "memory", "key:k [path]",
                    arity: -3, [.readonly], [.json], keys: [.key(2, [.readOnly, .access])], group: .json, since: "1.0.0",
                    complexity: perMatch, summary: "Returns the bytes that values take on this node.",
                    tips: ["nondeterministic_output"], version: .json, body: .readJSON(memory, reply: .nodeSpecific)),
            ]),
        CommandDefinition(
            "json.get", "key:k [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT (STRING | EXPAND1 | EXPAND)] [path...]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: "O(N) for a reply of size N", summary: "Returns values as JSON text.",
            version: .json, body: .readJSON(get)),
        CommandDefinition(
            "json.mget", "key:k... path",
            arity: -3, [.readonly], [.json], keys: [.keys(from: 1, to: -2, [.readOnly, .access])], sharding: .splitValues,
            group: .json, since: "1.0.0",
            complexity: "That of JSON.GET for each key", summary: "Returns the values at one path of several documents.",
            version: .json, body: .readJSON(multiGet)),
        CommandDefinition(
            "json.objkeys", "key:k [path]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: "O(N) for N members", summary: "Returns the names of the members of objects.",
            version: .json, body: .readJSON(objectKeys)),
        CommandDefinition(
            "json.objlen", "key:k [path]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Returns the numbers of members of objects.",
            version: .json, body: .readJSON(objectLength)),
        CommandDefinition(
            "json.resp", "key:k [path]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: "O(N) for a reply of size N", summary: "Returns values as nested RESP arrays.",
            version: .json, body: .readJSON(resp)),
        CommandDefinition(
            "json.strlen", "key:k [path]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Returns the lengths of strings in bytes.",
            version: .json, body: .readJSON(stringLength)),
        CommandDefinition(
            "json.type", "key:k [path]",
            arity: -2, [.readonly], [.json], keys: [.key(1, [.readOnly, .access])], group: .json, since: "1.0.0",
            complexity: perMatch, summary: "Returns the types of values.",
            version: .json, body: .readJSON(valueType)),
    ]

    /// Calls `body` with the document of the key at `index`, whose nodes are valid for that time.
    private static func withDocument(
        at index: Int = 1, _ call: JSONCall, ifAbsent: () -> Void, _ body: (JSONDocument) throws(JSONError) -> Void
    ) throws(JSONError) {
        switch call.execution.readJSON(at: call.arguments[index]) {
        case .wrongType: return
        case .absent: ifAbsent()
        case .value(let document):
            defer { withExtendedLifetime(document) {} }
            try body(document)
        }
    }

    // MARK: text

    private struct GetRequest {
        var style: JSONTextStyle = JSONTextStyle()
        var format: JSONReplyFormat = .text
        var paths: [ByteView] = []

        /// Options and paths may come in any order. Returns nil after replying with an error.
        init?(_ call: JSONCall) {
            let arguments: Arguments.Views = call.arguments
            var index: Int = 2
            while index < arguments.count {
                let word: ByteView = arguments[index]
                let value: ByteView? = index + 1 < arguments.count ? arguments[index + 1] : nil
                index += 2
                if let value, word.equalsIgnoringCase("indent") {
                    style.indent = value.array
                } else if let value, word.equalsIgnoringCase("newline") {
                    style.newline = value.array
                } else if let value, word.equalsIgnoringCase("space") {
                    style.space = value.array
                } else if let value, word.equalsIgnoringCase("format") {
                    guard let named = JSONReplyFormat(value, textName: "string", call) else { return nil }
                    format = named
                } else {
                    index -= 1
                    // Older clients send NOESCAPE, which is now the only behaviour.
                    if !word.equalsIgnoringCase("noescape") { paths.append(word) }
                }
            }
            if paths.isEmpty { paths = [ByteView(".")] }
        }
    }

    private static func get(_ call: JSONCall) throws(JSONError) {
        guard let request = GetRequest(call) else { return }
        if request.format != .text { return try getExpanded(request, call) }
        // One JSONPath among several paths gives all of them its kind of result.
        let isLegacy: Bool = request.paths.allSatisfy { JSONPath.isLegacy($0) }
        try withDocument(call, ifAbsent: { call.reply.null() }) { document throws(JSONError) in
            var items: [(name: [UInt8], item: JSONTextWriter.Item)] = []
            var held: Int = 0
            var seen: Set<[UInt8]> = []
            for text in request.paths where request.paths.count == 1 || seen.insert(text.array).inserted {
                let matches: [JSONNode] = try document.select(JSONPath(text, call.context), call.context)
                if isLegacy && matches.isEmpty { return call.missingPath(text) }
                held += isLegacy ? 1 : max(1, matches.count)
                if held > call.context.limits.matchesMax { throw .exceeded(.matches, call.context.limits.matchesMax) }
                items.append((text.array, isLegacy ? .value(matches[0]) : .array(matches)))
            }
            if call.reply.discards { return }
            let text: ByteBuffer = ByteBuffer()
            _ = try call.append(request.paths.count == 1 ? items[0].item : .object(items), style: request.style, to: text)
            withExtendedLifetime(text) { call.reply.bulk(text.view) }
        }
    }

    /// Replies with an array of matches for each path, also for a legacy path.
    private static func getExpanded(_ request: GetRequest, _ call: JSONCall) throws(JSONError) {
        try withDocument(call, ifAbsent: { call.reply.null() }) { document throws(JSONError) in
            let text: ByteBuffer = ByteBuffer()
            var results: [[JSONReplyFormat.Value]] = []
            var held: Int = 0
            for path in request.paths {
                let matches: [JSONNode] = try document.select(JSONPath(path, call.context), call.context)
                held += max(1, matches.count)
                if held > call.context.limits.matchesMax { throw .exceeded(.matches, call.context.limits.matchesMax) }
                if call.reply.discards { continue }
                results.append(
                    try matches.map { node throws(JSONError) in
                        try request.format.prepare(node, style: request.style, text: text, call)
                    })
            }
            call.reply.array(results.count)
            for values in results {
                call.reply.array(values.count)
                for value in values where call.reply.isWithinLimit { value.write(to: call.reply, text: text) }
            }
        }
    }

    private static func multiGet(_ call: JSONCall) throws(JSONError) {
        let last: Int = call.arguments.count - 1
        let path: JSONPath = try call.path(at: last)
        let text: ByteBuffer = ByteBuffer()
        var places: [Range<Int>?] = []
        for index in 1..<last {
            var place: Range<Int>?
            if let entry = call.execution.lookupRead(call.arguments[index]), let document = call.execution.json(of: entry) {
                defer { withExtendedLifetime(document) {} }
                let matches: [JSONNode] = try call.select(path, in: document)
                let item: JSONTextWriter.Item? = path.isLegacy ? matches.first.map { .value($0) } : .array(matches)
                if let item, !call.reply.discards { place = try call.append(item, to: text) }
            }
            places.append(place)
        }
        call.reply.array(places.count)
        for place in places { call.reply.bulk(place, in: text) }
    }

    // MARK: any value

    private static func valueType(_ call: JSONCall) throws(JSONError) {
        if !call.hasArguments(atMost: 3) { return }
        let path: JSONPath = try call.path()
        func reply(_ types: [JSONType]?) {
            call.reply.byVersion { writer in
                if writer.version == .three { writer.array(1) }
                guard let types, !(path.isLegacy && types.isEmpty) else { return writer.null() }
                if !path.isLegacy { writer.array(types.count) }
                for type in types { writer.bulk(text: type.rawValue) }
            }
        }
        try withDocument(call, ifAbsent: { reply(nil) }) { document throws(JSONError) in
            reply(try call.select(path, in: document).map(\.type))
        }
    }

    private static func resp(_ call: JSONCall) throws(JSONError) {
        if !call.hasArguments(atMost: 3) { return }
        let path: JSONPath = try call.path()
        try withDocument(call, ifAbsent: { call.reply.null() }) { document throws(JSONError) in
            let matches: [JSONNode] = try call.select(path, in: document)
            if path.isLegacy && matches.isEmpty { return call.missingPath(call.pathText()) }
            for node in matches { try call.context.charge(1 + node.encodedBytes / 8) }
            if !path.isLegacy { call.reply.array(matches.count) }
            for node in matches where !call.reply.discards && call.reply.isWithinLimit { node.writeRESP(to: call.reply) }
        }
    }

    private static func memory(_ call: JSONCall) throws(JSONError) {
        if !call.hasArguments(atMost: 4) { return }
        let path: JSONPath = try call.path(at: 3)
        let ifAbsent: () -> Void = { if path.isLegacy { call.reply.integer(0) } else { call.reply.array(0) } }
        try withDocument(at: 2, call, ifAbsent: ifAbsent) { document throws(JSONError) in
            let matches: [JSONNode] = try call.select(path, in: document)
            if path.isLegacy && matches.isEmpty { return call.missingPath(call.pathText(at: 3)) }
            if !path.isLegacy { call.reply.array(matches.count) }
            for node in matches { call.reply.integer(node.memoryBytes) }
        }
    }

    private static func help(_ execution: Execution) {
        execution.replyHelp("JSON.DEBUG", ["MEMORY <key> [<path>]", "    Return the bytes that values take on this node."])
    }

    // MARK: values of one type

    /// The commands that inspect values of one type. Their errors differ, as in Redis.
    private enum Inspection {
        case stringLength, arrayLength, arrayIndex, objectLength, objectKeys

        var type: JSONType {
            switch self {
            case .stringLength: .string
            case .arrayLength, .arrayIndex: .array
            case .objectLength, .objectKeys: .object
            }
        }

        func replyToAbsentKey(_ path: JSONPath, _ call: JSONCall) {
            if path.isLegacy && self != .arrayIndex { return call.reply.null() }
            guard call.hasRedisReplies, self == .arrayIndex || self == .objectLength else { return call.missingKey() }
            call.missingPath(call.pathText(), orNot: self == .objectLength ? .object : nil)
        }

        func refuse(_ found: JSONType, _ call: JSONCall) {
            if call.hasRedisReplies && (self == .arrayLength || self == .objectKeys) {
                return call.missingPath(call.pathText(), orNot: type)
            }
            call.reply.error(text: "WRONGTYPE wrong type of path value - expected \(type.rawValue) but found \(found.rawValue)")
        }
    }

    /// Replies with a result for each match of one type.
    private static func inspect<Result>(
        _ inspection: Inspection, _ call: JSONCall, _ result: (JSONNode) throws(JSONError) -> Result,
        write: (Result) -> Void
    ) throws(JSONError) {
        let path: JSONPath = try call.path()
        let type: JSONType = inspection.type
        try withDocument(call, ifAbsent: { inspection.replyToAbsentKey(path, call) }) { document throws(JSONError) in
            let matches: [JSONNode] = try call.select(path, in: document)
            // Redis answers null here only for the commands on objects.
            if path.isLegacy && matches.isEmpty && type != .object { return call.missingPath(call.pathText()) }
            if path.isLegacy, let found = matches.first?.type, found != type { return inspection.refuse(found, call) }
            var results: [Result?] = []
            for node in matches {
                if node.isContainer { try call.context.chargeLookup(in: node) }
                results.append(node.type == type ? try result(node) : nil)
            }
            call.reply(with: results, for: path, write)
        }
    }

    private static func length(_ inspection: Inspection, _ call: JSONCall) throws(JSONError) {
        if !call.hasArguments(atMost: 3) { return }
        try inspect(
            inspection, call, { (node: JSONNode) throws(JSONError) -> Int in node.count }, write: { call.reply.integer($0) })
    }

    private static func arrayLength(_ call: JSONCall) throws(JSONError) { try length(.arrayLength, call) }

    private static func objectLength(_ call: JSONCall) throws(JSONError) { try length(.objectLength, call) }

    private static func stringLength(_ call: JSONCall) throws(JSONError) { try length(.stringLength, call) }

    private static func objectKeys(_ call: JSONCall) throws(JSONError) {
        if !call.hasArguments(atMost: 3) { return }
        func charged(_ object: JSONNode) throws(JSONError) -> JSONNode {
            for member in object.children { try call.context.charge(bytes: member.name.count) }
            return object
        }
        try inspect(.objectKeys, call, charged) { object in
            call.reply.array(object.count)
            for member in object.children { member.name.withBytes { call.reply.bulk($0) } }
        }
    }

    private static func arrayIndex(_ call: JSONCall) throws(JSONError) {
        guard call.hasArguments(atMost: 6), let start = call.integer(at: 4, default: 0),
            let stop = call.integer(at: 5, default: 0)
        else { return }
        let value: JSONDocument = try call.value(at: 3)
        defer { withExtendedLifetime(value) {} }
        func position(in array: JSONNode) throws(JSONError) -> Int {
            try array.firstIndex(of: value.root, start: start, stop: stop, call.context) ?? -1
        }
        try inspect(.arrayIndex, call, position) { call.reply.integer($0) }
    }
}

extension ReplyWriter {
    /// Writes a part of `buffer` as a bulk string, or null.
    func bulk(_ place: Range<Int>?, in buffer: ByteBuffer) {
        guard let place else { return null() }
        withExtendedLifetime(buffer) { bulk(buffer.view.slice(place.lowerBound, place.count)) }
    }
}
