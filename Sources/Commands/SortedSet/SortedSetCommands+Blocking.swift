import Base
import Database
import RESP
import Structures

// Blocking pops.
extension SortedSetCommands {
    static let blockingDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "bzmpop", "timeout:d numkeys:i key:k... (MIN | MAX) [COUNT count:i]",
            arity: -5, [.write, .blocking], [.sortedSet], keys: [.counted(2, [.readWrite, .access, .delete])],
            sharding: .elements(.pop), blocking: .countedPop(.sortedSet, ends: ("min", "max")), group: .sortedSet, since: "7.0.0",
            complexity: "O(K + M log N) for K keys examined and M members returned",
            summary: "Like ZMPOP, but blocks while all the sorted sets are empty.",
            body: .write(bzmpop, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "bzpopmax", "key:k... timeout:d",
            arity: -3, [.write, .fast, .blocking], [.sortedSet],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], sharding: .elements(.pop), blocking: .pop(.sortedSet),
            group: .sortedSet, since: "5.0.0", complexity: "O(log N)",
            summary: "Pops the highest-scored member of the first non-empty sorted set, blocking while all are empty.",
            traits: [.noScriptInVersion1],
            body: .write(bzpopmax, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "bzpopmin", "key:k... timeout:d",
            arity: -3, [.write, .fast, .blocking], [.sortedSet],
            keys: [.keys(from: 1, to: -2, [.readWrite, .access, .delete])], sharding: .elements(.pop), blocking: .pop(.sortedSet),
            group: .sortedSet, since: "5.0.0", complexity: "O(log N)",
            summary: "Pops the lowest-scored member of the first non-empty sorted set, blocking while all are empty.",
            traits: [.noScriptInVersion1],
            body: .write(bzpopmin, reply: .storedData, work: .argumentsAndReply)),
    ]

    private static func bzpopmin(_ execution: Execution) { blockingPop(execution, highest: false) }
    private static func bzpopmax(_ execution: Execution) { blockingPop(execution, highest: true) }

    private static func blockingPop(_ execution: Execution, highest: Bool) {
        let arguments = execution.arguments
        let keys = 1..<(arguments.count - 1)
        guard let timeout = execution.timeoutArgument(keys.upperBound) else { return }
        for index in keys {
            let key = arguments[index]
            switch execution.write(SortedSetValue.self, at: key) {
            case .wrongType: return
            case .absent: continue
            case .value(let value):
                guard admitsPop(value, 1, highest: highest, at: key, execution) else { return }
                execution.registerDelivery(value, 1, highest: highest, of: key)
                execution.reply.array(3)
                execution.reply.bulk(key)
                return popAndReply(value, 1, highest: highest, .flat, at: key, execution)
            }
        }
        execution.blockForData(Execution.BlockRequest(type: .sortedSet, keys: keys, timeout: timeout))
    }

    private static func bzmpop(_ execution: Execution) {
        guard let request = PopRequest(execution, at: 2), let timeout = execution.timeoutArgument(1) else { return }
        if !pop(request, execution) {
            execution.blockForData(Execution.BlockRequest(type: .sortedSet, keys: request.keys, timeout: timeout))
        }
    }
}
