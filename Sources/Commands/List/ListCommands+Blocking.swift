import Base
import Database
import RESP
import Structures

// Blocking pops and moves.
extension ListCommands {
    static let blockingDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "blmove", "source:k destination:k (LEFT | RIGHT) (LEFT | RIGHT) timeout:d",
            arity: 6, [.write, .denyOOM, .blocking], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])],
            sharding: .elements(.listMove(namesEnds: true)),
            blocking: .move(namesEnds: true), group: .list, since: "6.2.0", complexity: "O(1)",
            summary: "Like LMOVE, but blocks while the source list is empty.", traits: [.movesElement, .noScriptInVersion1],
            body: .write(blmove, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "blmpop", "timeout:d numkeys:i key:k... (LEFT | RIGHT) [COUNT count:i]",
            arity: -5, [.write, .blocking], [.list], keys: [.counted(2, [.readWrite, .access, .delete])],
            sharding: .elements(.pop),
            blocking: .countedPop(.list, ends: ("left", "right")), group: .list, since: "7.0.0",
            complexity: "O(N+M) for N keys examined and M elements returned",
            summary: "Like LMPOP, but blocks while all the lists are empty.",
            body: .write(blmpop, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "blpop", "key:k... timeout:d",
            arity: -3, [.write, .blocking], [.list],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], sharding: .elements(.pop), blocking: .pop(.list),
            group: .list, since: "2.0.0", complexity: "O(N) for N keys examined",
            summary: "Pops the head of the first non-empty list, blocking while all are empty.",
            traits: [.noScriptInVersion1],
            body: .write(blpop, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "brpop", "key:k... timeout:d",
            arity: -3, [.write, .blocking], [.list],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], sharding: .elements(.pop), blocking: .pop(.list),
            group: .list, since: "2.0.0", complexity: "O(N) for N keys examined",
            summary: "Pops the tail of the first non-empty list, blocking while all are empty.",
            traits: [.noScriptInVersion1],
            body: .write(brpop, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "brpoplpush", "source:k destination:k timeout:d",
            arity: 4, [.write, .denyOOM, .blocking], [.list],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.readWrite, .insert])],
            sharding: .elements(.listMove(namesEnds: false)),
            blocking: .move(namesEnds: false), group: .list, since: "2.2.0", complexity: "O(1)",
            summary: "Like RPOPLPUSH, but blocks while the source list is empty.", traits: [.movesElement, .noScriptInVersion1],
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`BLMOVE` with the `RIGHT` and `LEFT` arguments"),
            body: .write(brpoplpush, reply: .storedData, work: .argumentsAndReply)),
    ]

    private static func blpop(_ execution: Execution) { blockingPop(execution, .head) }
    private static func brpop(_ execution: Execution) { blockingPop(execution, .tail) }

    private static func blockingPop(_ execution: Execution, _ end: ListValue.End) {
        let arguments = execution.arguments
        let keys = 1..<(arguments.count - 1)
        guard let timeout = execution.timeoutArgument(keys.upperBound) else { return }
        for index in keys {
            let key = arguments[index]
            switch execution.write(ListValue.self, at: key) {
            case .wrongType: return
            case .absent: continue
            case .value(let list):
                let position = end == .head ? 0 : list.count - 1
                let element: PackedElement = list.element(at: position)
                guard execution.admitsReply(bytes: key.count + element.replyBytes, isOnlyCopy: true) else { return }
                execution.registerDelivery(list, 1, end, of: key)
                execution.reply.array(2)
                execution.reply.bulk(key)
                execution.reply.bulk(element)
                list.remove(from: position, limits: execution.limits)
                notifyPop(end, key, execution)
                return removed(list, at: key, execution)
            }
        }
        execution.blockForData(Execution.BlockRequest(type: .list, keys: keys, timeout: timeout))
    }

    private static func blmpop(_ execution: Execution) {
        guard let request = PopRequest(execution, at: 2), let timeout = execution.timeoutArgument(1) else { return }
        if !pop(request, execution) {
            execution.blockForData(Execution.BlockRequest(type: .list, keys: request.keys, timeout: timeout))
        }
    }

    private static func brpoplpush(_ execution: Execution) { blockingMove(execution, from: .tail, to: .head, timeoutAt: 3) }

    private static func blmove(_ execution: Execution) {
        guard let from = end(execution.arguments[3]), let to = end(execution.arguments[4]) else { return execution.syntaxError() }
        blockingMove(execution, from: from, to: to, timeoutAt: 5)
    }

    private static func blockingMove(_ execution: Execution, from: ListValue.End, to: ListValue.End, timeoutAt index: Int) {
        guard let timeout = execution.timeoutArgument(index) else { return }
        switch execution.write(ListValue.self, at: execution.arguments[1]) {
        case .wrongType: return
        case .absent:
            return execution.blockForData(Execution.BlockRequest(type: .list, keys: 1..<2, timeout: timeout)) { $0.null() }
        // No pending delivery is needed: the element is in the destination list, where the client finds it.
        case .value: move(execution, from: from, to: to)
        }
    }
}
