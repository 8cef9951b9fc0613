import Base
import Database
import RESP

// Pops that wait where there is nothing to take.
extension SortedSetCommands {
    static func bzpopmin(_ execution: Execution) { blockingPop(execution, highest: false) }
    static func bzpopmax(_ execution: Execution) { blockingPop(execution, highest: true) }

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
                execution.handOver(value, 1, highest: highest, of: key)
                execution.reply.array(3)
                execution.reply.bulk(key)
                return popAndReply(value, 1, highest: highest, .flat, at: key, execution)
            }
        }
        execution.awaitData(Execution.Wish(type: .sortedSet, keys: keys, timeout: timeout))
    }

    static func bzmpop(_ execution: Execution) {
        guard let request = PopRequest(execution, at: 2), let timeout = execution.timeoutArgument(1) else { return }
        if !pop(request, execution) {
            execution.awaitData(Execution.Wish(type: .sortedSet, keys: request.keys, timeout: timeout))
        }
    }
}
