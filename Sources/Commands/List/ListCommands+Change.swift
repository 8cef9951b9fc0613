import Base
import Database
import RESP
import Scripting
import Structures

// Changing elements in the middle, and moving between lists.
extension ListCommands {
    static let changeDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "linsert", "key:k (BEFORE | AFTER) pivot element",
            arity: 5, [.write, .denyOOM], [.list], keys: [.key(1, [.readWrite, .insert])], group: .list,
            since: "2.2.0",
            complexity: "O(N) for N elements before the pivot",
            summary: "Inserts an element into a list, before or after the first occurrence of a pivot.",
            body: .write(linsert, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "lmove", "source:k destination:k (LEFT | RIGHT) (LEFT | RIGHT)",
            arity: 5, [.write, .denyOOM], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])],
            sharding: .elements(.listMove(namesEnds: true)), group: .list,
            since: "6.2.0", complexity: "O(1)",
            summary: "Pops an element from either end of a list and pushes it to either end of a destination list.",
            traits: [.movesElement],
            body: .write(lmove, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.listMove)),
        CommandDefinition(
            "lrem", "key:k count:i element",
            arity: 4, [.write], [.list], keys: [.key(1, [.readWrite, .delete])], group: .list, since: "1.0.0",
            complexity: "O(N) for N elements examined",
            summary: "Removes occurrences of an element from a list.", traits: [.undoesPop],
            body: .write(lrem, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "lset", "key:k index:i element",
            arity: 4, [.write, .denyOOM], [.list], keys: [.key(1, [.readWrite, .update])], group: .list, since: "1.0.0",
            complexity: "O(log N), plus a scan of one chunk",
            summary: "Replaces the list element at an index.",
            body: .write(lset, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "ltrim", "key:k start:i stop:i",
            arity: 4, [.write], [.list], keys: [.key(1, [.readWrite, .delete])], group: .list, since: "1.0.0",
            complexity: "O(N) for N elements removed",
            summary: "Trims a list to an index range.",
            body: .write(ltrim, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "rpoplpush", "source:k destination:k",
            arity: 3, [.write, .denyOOM], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])],
            sharding: .elements(.listMove(namesEnds: false)), group: .list,
            since: "1.2.0", complexity: "O(1)",
            summary: "Pops the tail of a list and pushes it to the head of a destination list.",
            traits: [.movesElement],
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`LMOVE` with the `RIGHT` and `LEFT` arguments"),
            body: .write(rpoplpush, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.listMove)),
    ]

    private static func lset(_ execution: Execution) {
        let arguments = execution.arguments
        let found = execution.write(ListValue.self, at: arguments[1])
        guard case .value(let list) = execution.found(found, { $0.error("ERR no such key") }) else { return }
        guard let index = execution.integerArgument(2) else { return }
        let position = index < 0 ? index + list.count : index
        if position < 0 || position >= list.count { return execution.reply.error("ERR index out of range") }
        list.prepare(forElements: 1, bytes: arguments[3].count, limits: execution.limits)
        list.set(position, to: PackedElement(arguments[3]), limits: execution.limits)
        execution.notify(.list, "lset", arguments[1])
        removed(list, at: arguments[1], execution)
        execution.reply.ok()
    }

    private static func ltrim(_ execution: Execution) {
        guard let first = execution.integerArgument(2), let last = execution.integerArgument(3) else { return }
        let key = execution.arguments[1]
        let found = execution.write(ListValue.self, at: key)
        guard case .value(let list) = execution.found(found, { $0.ok() }) else { return }
        let range = self.range(first, last, count: list.count)
        execution.reply.ok()
        execution.notify(.list, "ltrim", key)
        if range.count == list.count {
            // Nothing is removed, but watches on the key are still invalidated, as in Redis.
            if execution.clusterVersion >= .localWatches { return execution.changed(list, at: key) }
            if execution.clusterVersion >= .exactKeyEvents { execution.noteChange(key) }
            return
        }
        list.remove(from: range.upperBound, count: list.count - range.upperBound, limits: execution.limits)
        list.remove(from: 0, count: range.lowerBound, limits: execution.limits)
        removed(list, at: key, execution)
    }

    private static func lrem(_ execution: Execution) {
        let arguments = execution.arguments
        guard let wanted = execution.integerArgument(2) else { return }
        let limits = execution.limits
        let element = PackedElement(arguments[3])
        let maximum = wanted == 0 ? Int.max : Int(clamping: wanted.magnitude)
        let exists = execution.change(ListValue.self, at: arguments[1]) { list in
            let removed: Int
            if maximum == 1 {
                // Removing one element needs no list of indexes.
                let place = place(of: element, in: list, backwards: wanted < 0)
                execution.scriptMeter.passed(elements: place.map { wanted < 0 ? list.count - $0 : $0 } ?? list.count)
                if let place { list.remove(from: place, limits: limits) }
                removed = place == nil ? 0 : 1
            } else {
                let places = places(of: element, in: list, backwards: wanted < 0, most: maximum)
                let last = places.count == maximum ? places.last : nil
                execution.scriptMeter.passed(elements: last.map { wanted < 0 ? list.count - $0 : $0 } ?? list.count)
                let bytes: Int = places.count * element.estimatedBytes
                if !list.isPacked && !execution.allowsSaving(elements: places.count, bytes: bytes) { return false }
                // Remove from the back, so that the remaining indexes stay valid.
                let descending = wanted < 0 ? places : places.reversed()
                for place in descending { list.remove(from: place, limits: limits) }
                removed = places.count
            }
            execution.reply.integer(removed)
            if removed == 0 { return false }
            list.shrink(limits: limits)
            execution.notify(.list, "lrem", arguments[1])
            return true
        }
        if !exists { execution.reply.integer(0) }
    }

    /// Index of the first element equal to `element`, in the order of the search.
    @inline(__always)
    private static func place(of element: PackedElement, in list: ListValue, backwards: Bool) -> Int? {
        var found: Int?
        if backwards {
            var index = list.count - 1
            list.forEachReversed(from: index) { here in
                if here.equals(element) { found = index }
                index -= 1
                return found == nil
            }
        } else {
            list.forEachIndex(of: element) { index in
                found = index
                return false
            }
        }
        return found
    }

    /// Indexes of up to `most` elements equal to `element`, in the order of the search.
    private static func places(of element: PackedElement, in list: ListValue, backwards: Bool, most: Int) -> [Int] {
        var places: [Int] = []
        if backwards {
            var index = list.count - 1
            list.forEachReversed(from: index) { here in
                if here.equals(element) { places.append(index) }
                index -= 1
                return places.count < most
            }
        } else {
            list.forEachIndex(of: element) { index in
                places.append(index)
                return places.count < most
            }
        }
        return places
    }

    private static func linsert(_ execution: Execution) {
        let arguments = execution.arguments
        let isAfter = arguments[2].equalsIgnoringCase("after")
        if !isAfter && !arguments[2].equalsIgnoringCase("before") { return execution.syntaxError() }
        let found = execution.write(ListValue.self, at: arguments[1])
        guard case .value(let list) = execution.found(found, { $0.integer(0) }) else { return }
        let pivot = place(of: PackedElement(arguments[3]), in: list, backwards: false)
        execution.scriptMeter.passed(elements: pivot ?? list.count)
        guard let pivot else { return execution.reply.integer(-1) }
        list.prepare(forElements: 1, bytes: arguments[4].count, limits: execution.limits)
        list.insert(PackedElement(arguments[4]), at: isAfter ? pivot + 1 : pivot, limits: execution.limits)
        execution.changed(list, at: arguments[1])
        execution.notify(.list, "linsert", arguments[1])
        execution.reply.integer(list.count)
    }

    // MARK: moving

    private static func rpoplpush(_ execution: Execution) { move(execution, from: .tail, to: .head) }

    private static func lmove(_ execution: Execution) {
        guard let from = end(execution.arguments[3]), let to = end(execution.arguments[4]) else { return execution.syntaxError() }
        move(execution, from: from, to: to)
    }

    static func move(_ execution: Execution, from: ListValue.End, to: ListValue.End) {
        let (source, destination) = (execution.arguments[1], execution.arguments[2])
        let limits = execution.limits
        let found = execution.write(ListValue.self, at: source)
        guard case .value(let list) = execution.found(found, { $0.null() }) else { return }
        let target: ListValue
        var isNew = false
        if source.equals(destination) {
            target = list
        } else {
            switch execution.write(ListValue.self, at: destination) {
            case .wrongType: return
            case .absent:
                target = ListValue()
                isNew = true
            case .value(let there): target = there
            }
        }
        let index = from == .head ? 0 : list.count - 1
        let element = list.element(at: index)
        guard execution.admitsReply(bytes: element.replyBytes, isOnlyCopy: false) else { return }
        // Copy the element, because its bytes are inside the list that is about to change.
        let copy = execution.scratch
        copy.removeAll()
        copy.append(element.bytes)
        let moved = element.isInteger ? element : PackedElement(raw: copy.view)
        list.remove(from: index, limits: limits)
        target.prepare(forElements: 1, bytes: moved.byteCount, limits: limits)
        target.push(moved, to, limits: limits)
        // The order decides which key gets the newer version, and versions are part of the state's digest.
        let changesSourceFirst = execution.isFirstReleaseEntry
        if changesSourceFirst { removed(list, at: source, execution) }
        if target !== list { store(target, isNew: isNew, at: destination, execution) }
        notifyPush(to, destination, execution)
        notifyPop(from, source, execution)
        if !changesSourceFirst { removed(list, at: source, execution) }
        execution.reply.bulk(moved)
    }
}
