import Base
import Database
import JSON
import RESP

/// One execution of a JSON command: its limits, its arguments as paths and documents, and its access to keys.
///
/// A body changes a copy of the document and stores it last, so any error leaves the key unchanged. The same body serves as the
/// command's poll, in which it can't store.
final class JSONCall {
    typealias Body = @Sendable (JSONCall) throws(JSONError) -> Void

    /// The temporary memory of a selected value, or of a small parsed argument.
    private static let valueBytes: Int = 128
    /// An edit copies at most about this many bytes of pages for each step that it is charged.
    private static let copiedBytesPerStep: Int = 4
    /// A poll with more work goes through the log. A script is not charged for the work of its polls.
    private static let pollStepsMax: Int = 10_000

    let execution: Execution
    let context: JSONContext
    private let isPoll: Bool
    /// Set by a write that has neither failed nor changed anything, so that a poll may give its reply.
    var changesNothing: Bool = false

    var arguments: Arguments.Views { execution.arguments }
    var reply: ReplyWriter { execution.reply }
    var hasRedisReplies: Bool { execution.clusterVersion >= .redisJSONReplies }

    private init(_ execution: Execution, isPoll: Bool) {
        self.execution = execution
        self.isPoll = isPoll
        context = execution.makeJSONContext()
        context.limits.outputBytesMax = min(context.limits.outputBytesMax, execution.budget.workBytes)
        context.limits.matchesMax = min(context.limits.matchesMax, execution.budget.workBytes / JSONCall.valueBytes)
        if isPoll { context.limits.stepsMax = JSONCall.pollStepsMax }
    }

    static func run(_ body: Body, _ execution: Execution) {
        let call: JSONCall = JSONCall(execution, isPoll: false)
        do throws(JSONError) { try body(call) } catch { call.refuse(error) }
        var textBytes: Int = call.context.outputBytes
        for index in 1..<execution.arguments.count { textBytes += execution.arguments[index].count }
        execution.scriptMeter.passed(elements: call.context.steps + textBytes / 4)
        // Changing a value takes a few hundred steps, and copies a page.
        if execution.command.scope == .write { execution.noteCopiedPages(bytes: 4 * call.context.steps) }
    }

    static func poll(_ body: Body, _ execution: Execution) -> Bool {
        let call: JSONCall = JSONCall(execution, isPoll: true)
        do throws(JSONError) { try body(call) } catch { return false }
        return call.changesNothing
    }

    // MARK: arguments

    /// The path at `index`. The default is the root, as a legacy path.
    func pathText(at index: Int = 2) -> ByteView { index < arguments.count ? arguments[index] : ByteView(".") }

    func path(at index: Int = 2) throws(JSONError) -> JSONPath { try JSONPath(pathText(at: index), context) }

    func value(at index: Int) throws(JSONError) -> JSONDocument {
        do throws(JSONError) { return try JSONDocument(text: arguments[index], context) } catch {
            guard hasRedisReplies, case .invalid = error else { throw error }
            throw JSONError(encodingOf: arguments[index]) ?? error
        }
    }

    /// All arguments from `first` on. Returns nil after replying with `OOM`.
    func values(from first: Int) throws(JSONError) -> [JSONDocument]? {
        if !execution.allowsTemporaryMemory((arguments.count - first) * JSONCall.valueBytes) { return nil }
        var values: [JSONDocument] = []
        for index in first..<arguments.count { values.append(try value(at: index)) }
        return values
    }

    /// Returns false after replying with an error.
    func hasArguments(atMost count: Int) -> Bool {
        if arguments.count > count { execution.wrongArgumentCount() }
        return arguments.count <= count
    }

    /// An optional integer. Returns nil after replying with an error.
    func integer(at index: Int, default value: Int) -> Int? { index < arguments.count ? execution.integerArgument(index) : value }

    // MARK: reading

    /// The values that a path selects. They are valid as long as the document. A legacy path selects at most one.
    func select(_ path: JSONPath, in document: JSONDocument) throws(JSONError) -> [JSONNode] {
        let matches: [JSONNode] = try document.select(path, context)
        return path.isLegacy && matches.count > 1 ? [matches[0]] : matches
    }

    /// Appends JSON text to `buffer`, and returns its place there.
    func append(_ item: JSONTextWriter.Item, style: JSONTextStyle = JSONTextStyle(), to buffer: ByteBuffer) throws(JSONError)
        -> Range<Int>
    {
        let start: Int = buffer.count
        try JSONTextWriter.write(item, style: style, to: buffer, context)
        return start..<buffer.count
    }

    /// Replies with one result for each match of a JSONPath. A legacy path gives only its last result.
    func reply<Result>(with results: [Result?], for path: JSONPath, _ write: (Result) -> Void) {
        if path.isLegacy {
            if let last = results.last(where: { $0 != nil }), let last { write(last) } else { reply.null() }
            return
        }
        reply.array(results.count)
        for result in results { if let result { write(result) } else { reply.null() } }
    }

    // MARK: writing

    /// Looks up the key at `index` for a write. Returns false after replying with an error, or if a poll can't use the key.
    ///
    /// - Parameter document: gets the only reference outside the keyspace, or nil if the key is absent.
    func load(_ document: inout JSONDocument?, at index: Int = 1) -> Bool {
        if isPoll {
            let found: Execution.Polled<StoredKey> = execution.polled(arguments[index])
            if case .value(let entry) = found { document = execution.json(of: entry) }
            return document != nil || found.isAbsent
        }
        switch execution.jsonToChange(at: arguments[index]) {
        case .wrongType: return false
        case .absent: document = nil
        case .value(let found):
            document = found
            // The changed pages exist beside the old ones until the end of the command.
            if found.encodedBytes > execution.budget.workBytes {
                context.limits.stepsMax = min(context.limits.stepsMax, execution.budget.workBytes / JSONCall.copiedBytesPerStep)
            }
        }
        return true
    }

    /// As `load`, for a command that needs the key. Returns nil after replying with an error.
    func existingDocument() -> JSONDocument? {
        var document: JSONDocument?
        if !load(&document) { return nil }
        if document == nil { missingKey() }
        return document
    }

    /// Stores the first key's document. Returns false after replying with `OOM`, and in a poll.
    func store(_ document: JSONDocument, event: StaticString) -> Bool {
        guard !isPoll, execution.storeJSON(document, at: arguments[1]) else { return false }
        execution.notify(.module, event, arguments[1])
        return true
    }

    /// Deletes the first key. Returns false in a poll.
    func deleteKey(event: StaticString) -> Bool {
        if isPoll { return false }
        execution.notify(.module, event, arguments[1])
        return execution.delete(arguments[1])
    }

    /// Runs an operation that has a result for each match of the right kind, and stores the document. Returns nil if the caller must
    /// not reply.
    ///
    /// - Parameter isChange: whether a result means that its match was written.
    func update<Result>(
        _ path: JSONPath, text: ByteView? = nil, of type: JSONType, event: StaticString,
        isChange: (Result) -> Bool = { _ in true },
        _ operation: (inout JSONDocument) throws(JSONError) -> [Result?]
    ) throws(JSONError) -> [Result?]? {
        guard var document = existingDocument() else { return nil }
        let results: [Result?] = try operation(&document)
        if path.isLegacy && results.allSatisfy({ $0 == nil }) {
            missingPath(text ?? pathText(), orNot: type)
            return nil
        }
        // Only popped elements count as output at this point.
        let replyBytes: Int = context.outputBytes + (results.count + 1) * Execution.replyOverheadBytes
        if !isPoll && !execution.admitsReply(bytes: replyBytes, isOnlyCopy: context.outputBytes > 0) { return nil }
        changesNothing = !results.contains { $0.map(isChange) ?? false }
        return changesNothing || store(document, event: event) ? results : nil
    }
}

extension CommandBody {
    static func readJSON(_ body: @escaping JSONCall.Body, reply: ReplySource = .replicated) -> CommandBody {
        .read({ JSONCall.run(body, $0) }, reply: reply, work: .argumentsAndReply)
    }

    /// - Parameter pollArgumentsMin: lets calls with at least so many arguments be polls.
    static func writeJSON(_ body: @escaping JSONCall.Body, reply: ReplySize, pollArgumentsMin: Int? = nil) -> CommandBody {
        let write: CommandBody = .write({ JSONCall.run(body, $0) }, reply: reply, work: .argumentsAndReply)
        guard let pollArgumentsMin else { return write }
        return write.polled(by: { JSONCall.poll(body, $0) }, argumentsMin: pollArgumentsMin)
    }
}
