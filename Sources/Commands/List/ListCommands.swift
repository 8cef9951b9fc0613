import Base
import Database
import RESP
import Structures

// Pushing, popping, and reading by index.
enum ListCommands {
    static let definitions: [CommandDefinition] = .sorted(
        basicDefinitions, blockingDefinitions, changeDefinitions, searchDefinitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "lindex", "key:k index:i",
            arity: 3, [.readonly], [.list], keys: [.key(1, [.readOnly, .access])], group: .list, since: "1.0.0",
            complexity: "O(log N), plus a scan of one chunk",
            summary: "Returns the list element at an index.",
            body: .read(lindex, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "llen", "key:k",
            arity: 2, [.readonly, .fast], [.list], keys: [.key(1, [.readOnly])], group: .list, since: "1.0.0",
            complexity: "O(1)",
            summary: "Counts the elements of a list.",
            body: .read(llen, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "lmpop", "numkeys:i key:k... (LEFT | RIGHT) [COUNT count:i]",
            arity: -4, [.write], [.list], keys: [.counted(1, [.readWrite, .access, .delete])], sharding: .elements(.pop),
            group: .list,
            since: "7.0.0",
            complexity: "O(N+M) for N keys examined and M elements returned",
            summary: "Pops elements from the first non-empty list.",
            body: .write(lmpop, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.listMultiPop)),
        CommandDefinition(
            "lpop", "key:k [count:i]",
            arity: -2, [.write, .fast], [.list], keys: [.key(1, [.readWrite, .access, .delete])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements returned",
            summary: "Pops elements from the head of a list.",
            body: .write(lpop, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.listPop)),
        CommandDefinition(
            "lpush", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements",
            summary: "Pushes elements to the head of a list, creating it if needed.", traits: [.undoesPop],
            body: .write(lpush, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "lpushx", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "2.2.0",
            complexity: "O(N) for N elements",
            summary: "Pushes elements to the head of an existing list.",
            body: .write(lpushx, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "lrange", "key:k start:i stop:i",
            arity: 4, [.readonly], [.list], keys: [.key(1, [.readOnly, .access])], group: .list, since: "1.0.0",
            complexity: "O(log N + M) for M elements returned",
            summary: "Returns the list elements in an index range.",
            body: .read(lrange, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "rpop", "key:k [count:i]",
            arity: -2, [.write, .fast], [.list], keys: [.key(1, [.readWrite, .access, .delete])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements returned",
            summary: "Pops elements from the tail of a list.",
            body: .write(rpop, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.listPop)),
        CommandDefinition(
            "rpush", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "1.0.0",
            complexity: "O(N) for N elements",
            summary: "Pushes elements to the tail of a list, creating it if needed.", traits: [.undoesPop],
            body: .write(rpush, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "rpushx", "key:k element...",
            arity: -3, [.write, .denyOOM, .fast], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "2.2.0",
            complexity: "O(N) for N elements",
            summary: "Pushes elements to the tail of an existing list.",
            body: .write(rpushx, reply: .short, work: .argumentsAndReply)),
    ]

    // MARK: pushing

    private static func lpush(_ execution: Execution) { push(execution, .head, onlyExisting: false) }
    private static func rpush(_ execution: Execution) { push(execution, .tail, onlyExisting: false) }
    private static func lpushx(_ execution: Execution) { push(execution, .head, onlyExisting: true) }
    private static func rpushx(_ execution: Execution) { push(execution, .tail, onlyExisting: true) }

    @inline(__always)
    private static func push(_ execution: Execution, _ end: ListValue.End, onlyExisting: Bool) {
        let arguments = execution.arguments
        let limits = execution.limits
        let exists = execution.change(ListValue.self, at: arguments[1]) { list in
            push(arguments, to: list, end, limits: limits)
            execution.reply.integer(list.count)
            notifyPush(end, arguments[1], execution)
            return true
        }
        if exists { return }
        if onlyExisting { return execution.reply.integer(0) }
        let list = ListValue()
        push(arguments, to: list, end, limits: limits)
        execution.setCollection(arguments[1], list)
        notifyPush(end, arguments[1], execution)
        execution.reply.integer(list.count)
    }

    /// Pushes the arguments from 2 on.
    @inline(__always)
    private static func push(_ arguments: Arguments.Views, to list: ListValue, _ end: ListValue.End, limits: CollectionLimits) {
        if list.isPacked {
            var bytes = 0
            for index in 2..<arguments.count { bytes += arguments[index].count }
            list.prepare(forElements: arguments.count - 2, bytes: bytes, limits: limits)
        }
        for index in 2..<arguments.count { list.push(PackedElement(arguments[index]), end, limits: limits) }
    }

    @inline(__always)
    static func notifyPush(_ end: ListValue.End, _ key: ByteView, _ execution: Execution) {
        execution.notify(.list, end == .head ? "lpush" : "rpush", key)
    }

    /// Call before storing the list: if it is empty, storing deletes the key.
    @inline(__always)
    static func notifyPop(_ end: ListValue.End, _ key: ByteView, _ execution: Execution) {
        execution.notify(.list, end == .head ? "lpop" : "rpop", key)
    }

    /// Stores a new list, or records the change of an existing one.
    @inline(__always)
    static func store(_ list: ListValue, isNew: Bool, at key: ByteView, _ execution: Execution) {
        if isNew { execution.setCollection(key, list) } else { execution.changed(list, at: key) }
    }

    /// Call after removing elements: a list that has become short changes its encoding, and an empty one is deleted.
    @inline(__always)
    static func removed(_ list: ListValue, at key: ByteView, _ execution: Execution) {
        list.shrink(limits: execution.limits)
        execution.changed(list, at: key)
    }

    // MARK: popping

    private static func lpop(_ execution: Execution) { pop(execution, .head) }
    private static func rpop(_ execution: Execution) { pop(execution, .tail) }

    @inline(__always)
    private static func pop(_ execution: Execution, _ end: ListValue.End) {
        let arguments = execution.arguments
        if arguments.count > 3 { return execution.wrongArgumentCount() }
        if arguments.count == 3 { return popMany(execution, end) }
        let found = execution.write(ListValue.self, at: arguments[1])
        guard case .value(let list) = execution.found(found, { $0.null() }) else { return }
        let index = end == .head ? 0 : list.count - 1
        let element: PackedElement = list.element(at: index)
        guard execution.admitsReply(bytes: element.replyBytes, isOnlyCopy: true) else { return }
        execution.reply.bulk(element)
        list.remove(from: index, limits: execution.limits)
        notifyPop(end, arguments[1], execution)
        removed(list, at: arguments[1], execution)
    }

    private static func popMany(_ execution: Execution, _ end: ListValue.End) {
        guard let wanted = execution.countArgument(2) else { return }
        let key = execution.arguments[1]
        let found = execution.write(ListValue.self, at: key)
        guard case .value(let list) = execution.found(found, { $0.nullArray() }) else { return }
        if wanted == 0 { return execution.reply.array(0) }
        let count: Int = min(wanted, list.count)
        if admitsPop(list, count, end, at: key, execution) { popAndReply(list, count, end, at: key, execution) }
    }

    /// Returns false after replying with `OOM`.
    private static func admitsPop(
        _ list: ListValue, _ count: Int, _ end: ListValue.End, at key: ByteView, _ execution: Execution
    ) -> Bool {
        var bytes: Int = key.count
        list.forEach(from: end == .head ? 0 : list.count - count, limit: count) { element in
            bytes += element.replyBytes
            return true
        }
        return execution.admitsReply(bytes: bytes, isOnlyCopy: true)
    }

    /// Removes `count` elements from one end and replies with them in the order of removal.
    static func popAndReply(_ list: ListValue, _ count: Int, _ end: ListValue.End, at key: ByteView, _ execution: Execution) {
        let reply = execution.reply
        reply.array(count)
        if end == .head {
            replyElements(list, from: 0, count: count, reply)
        } else {
            var left = count
            list.forEachReversed(from: list.count - 1) { element in
                reply.bulk(element)
                left -= 1
                return left > 0
            }
        }
        list.remove(from: end == .head ? 0 : list.count - count, count: count, limits: execution.limits)
        notifyPop(end, key, execution)
        removed(list, at: key, execution)
    }

    @inline(__always)
    private static func replyElements(_ list: ListValue, from index: Int, count: Int, _ reply: ReplyWriter) {
        if reply.discards { return }
        list.forEach(from: index, limit: count) { element in
            reply.bulk(element)
            return true
        }
    }

    /// The arguments of LMPOP and BLMPOP: pop some elements from the first key that holds a list.
    struct PopRequest {
        let keys: Range<Int>
        let end: ListValue.End
        var count = 1

        /// Parses the arguments from `numkeys` on. Returns nil after replying with an error.
        init?(_ execution: Execution, at first: Int) {
            let arguments = execution.arguments
            let error: StaticString = "ERR numkeys should be greater than 0"
            guard let keys = execution.integerArgument(first, in: 1 ... .max, error: error) else { return nil }
            guard keys < arguments.count - first - 1, let end = ListCommands.end(arguments[first + 1 + keys]) else {
                execution.syntaxError()
                return nil
            }
            self.keys = (first + 1)..<(first + 1 + keys)
            self.end = end
            guard let count = execution.popCountOption(self.keys.upperBound + 1) else { return nil }
            self.count = count
        }
    }

    private static func lmpop(_ execution: Execution) {
        guard let request = PopRequest(execution, at: 1) else { return }
        if !pop(request, execution) { execution.reply.nullArray() }
    }

    /// Executes LMPOP. Returns false, without a reply, if no key holds a list.
    static func pop(_ request: PopRequest, _ execution: Execution) -> Bool {
        for index in request.keys {
            let key = execution.arguments[index]
            switch execution.write(ListValue.self, at: key) {
            case .wrongType: return true
            case .absent: continue
            case .value(let list):
                let count = min(request.count, list.count)
                guard admitsPop(list, count, request.end, at: key, execution) else { return true }
                if execution.command.flags.contains(.blocking) { execution.registerDelivery(list, count, request.end, of: key) }
                execution.reply.array(2)
                execution.reply.bulk(key)
                popAndReply(list, count, request.end, at: key, execution)
                return true
            }
        }
        return false
    }

    // MARK: reading

    private static func llen(_ execution: Execution) {
        let found = execution.readCount(.list, at: execution.arguments[1])
        guard case .value(let count) = execution.found(found, { $0.integer(0) }) else { return }
        execution.reply.integer(count)
    }

    private static func lindex(_ execution: Execution) {
        let arguments = execution.arguments
        let found = execution.read(ListValue.self, at: arguments[1])
        guard case .value(let list) = execution.found(found, { $0.null() }) else { return }
        guard let index = execution.integerArgument(2) else { return }
        let position = index < 0 ? index + list.count : index
        if position < 0 || position >= list.count { return execution.reply.null() }
        execution.reply.bulk(list.element(at: position))
    }

    /// Resolves a range whose indexes may be negative, for a list of `count` elements. The result may be empty.
    static func range(_ first: Int, _ last: Int, count: Int) -> Range<Int> {
        let start = max(0, first < 0 ? first + count : first)
        let end = min(count, (last < 0 ? last + count : min(last, count - 1)) + 1)
        return start < end ? start..<end : 0..<0
    }

    private static func lrange(_ execution: Execution) {
        guard let first = execution.integerArgument(2), let last = execution.integerArgument(3) else { return }
        let found = execution.read(ListValue.self, at: execution.arguments[1])
        guard case .value(let list) = execution.found(found, { $0.array(0) }) else { return }
        let range = self.range(first, last, count: list.count)
        execution.reply.array(range.count)
        replyElements(list, from: range.lowerBound, count: range.count, execution.reply)
    }

    /// Parses LEFT or RIGHT.
    static func end(_ word: ByteView) -> ListValue.End? {
        word.equalsIgnoringCase("left") ? .head : word.equalsIgnoringCase("right") ? .tail : nil
    }
}
