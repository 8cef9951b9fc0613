import Base
import Database
import RESP
import Structures

// KEYS and SCAN. Both iterate in hash order, which is the same on every node.
extension KeyCommands {
    static let scanDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "keys", "pattern:p",
            arity: 2, [.readonly], [.keyspace, .dangerous], sharding: .allShards(.union), group: .generic, since: "1.0.0",
            complexity: "O(N) for N keys in the database", summary: "Returns all keys that match a pattern.",
            tips: ["request_policy:all_shards", "nondeterministic_output_order"],
            body: .read(keys, reply: .replicated, work: .database)),
        CommandDefinition(
            "scan", "\(ArgumentSyntax.scan) [TYPE type]",
            arity: -2, [.readonly], [.keyspace], sharding: .allShards(.scan), group: .generic, since: "2.8.0",
            complexity: "O(1) per call, O(N) for a full scan of N keys",
            summary: "Returns a batch of keys and the next cursor.",
            tips: ["nondeterministic_output", "request_policy:special", "response_policy:special"],
            body: .read(scan, reply: .replicated, work: .scan)),
    ]

    private static func keys(_ execution: Execution) {
        let pattern = execution.arguments[1]
        let matchesAll = pattern.count == 1 && pattern[0] == UInt8(ascii: "*")
        let list = execution.reply.beginArray()
        var count = 0
        _ = execution.keyspace.scan(from: 0, count: Int.max) { entry in
            if !execution.isListed(entry) || !(matchesAll || globMatch(pattern, entry.key)) { return }
            execution.reply.bulk(entry.key)
            count += 1
        }
        execution.reply.end(list, count: count)
    }

    /// The options of SCAN.
    private struct ScanOptions {
        var count = 10
        var pattern: ByteView?
        var type: ByteView?
    }

    private static func scan(_ execution: Execution) {
        guard let cursor = parseCursor(execution.arguments[1]) else { return execution.reply.error("ERR invalid cursor") }
        guard let options = scanOptions(execution) else { return }
        let reply = execution.reply
        let keys = ByteBuffer(capacity: 512)
        keys.limitGrowth(to: execution.budget.workBytes)
        let writer = ReplyWriter(keys, version: reply.version, discards: reply.discards)
        var count = 0
        let start: UInt64 = execution.scanPosition(ofCursor: cursor)
        let mayEndEarly: Bool = execution.isLocalRead || execution.clusterVersion < .historyIndependence
        let next: UInt64 = execution.keyspace.scanPage(
            from: start, count: options.count, isAligned: execution.alignsScans, mayEndEarly: mayEndEarly
        ) { entry in
            if !execution.isListed(entry) { return }
            // The name of the JSON type is not in lower case.
            if let type = options.type, !type.equalsIgnoringCase(entry.type.lowercaseName) { return }
            if let pattern = options.pattern, !globMatch(pattern, entry.key) { return }
            writer.bulk(entry.key)
            count += 1
        }
        if !execution.fits(keys) { return }
        reply.array(2)
        reply.bulk(decimal: Int64(execution.scanCursor(at: next)))
        reply.array(count)
        reply.preformatted(keys.view)
    }

    /// Parses a cursor as C's `strtoul` does: a sign is allowed, and an empty string is 0.
    static func parseCursor(_ text: ByteView) -> UInt64? {
        let isNegative = !text.isEmpty && text[0] == UInt8(ascii: "-")
        let hasSign = isNegative || !text.isEmpty && text[0] == UInt8(ascii: "+")
        if hasSign && text.count == 1 { return nil }
        var value: UInt64 = 0
        for index in (hasSign ? 1 : 0)..<text.count {
            let digit = UInt64(text[index] &- 0x30)
            let (product, overflow) = value.multipliedReportingOverflow(by: 10)
            let (sum, carry) = product.addingReportingOverflow(digit)
            if digit > 9 || overflow || carry { return nil }
            value = sum
        }
        return isNegative ? 0 &- value : value
    }

    private static func scanOptions(_ execution: Execution) -> ScanOptions? {
        let arguments = execution.arguments
        var options = ScanOptions()
        var index = 2
        while index < arguments.count {
            let word = arguments[index]
            guard index + 1 < arguments.count else {
                execution.rejectScanOption(word)
                return nil
            }
            if word.equalsIgnoringCase("count") {
                guard let count = parseInteger(arguments[index + 1]) else {
                    execution.notInteger()
                    return nil
                }
                if count < 1 {
                    execution.syntaxError()
                    return nil
                }
                options.count = Int(count)
            } else if word.equalsIgnoringCase("match") {
                let pattern = arguments[index + 1]
                options.pattern = pattern.count == 1 && pattern[0] == UInt8(ascii: "*") ? nil : pattern
            } else if word.equalsIgnoringCase("type") {
                options.type = arguments[index + 1]
            } else {
                execution.rejectScanOption(word)
                return nil
            }
            index += 2
        }
        return options
    }
}

extension ValueType {
    fileprivate var lowercaseName: StaticString { self == .json ? "rejson-rl" : self == .filter ? "mbbloom--" : name }
}
