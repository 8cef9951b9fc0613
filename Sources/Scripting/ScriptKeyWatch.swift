import Base
import Database
import RESP

/// Tells the node's `Workload` about the calls in which a script may use more than the keys that it has declared.
struct ScriptKeyWatch {
    /// A call is compared with at most this many declared keys. `Workload` compares a sample of the others with all.
    private static var comparedKeysMax: Int { 16 }

    private var declaredCount: Int = 0
    /// For a script without declared keys: the first one that it has used.
    private var hasFirstKey: Bool = false
    private let firstKey: ByteBuffer = ByteBuffer(capacity: 64)

    mutating func begin(declaredCount: Int) {
        self.declaredCount = declaredCount
        hasFirstKey = false
    }

    /// Call before the command executes, while `execution` has the script's arguments.
    @inline(__always)
    mutating func note(_ command: Command, _ arguments: Arguments, _ execution: Execution) {
        switch command.placement {
        case .anyShard, .publish: return
        // DEL and its like usually have one key too.
        case .firstKey,
            .keys where arguments.count == 2:
            let (key, declared): (ByteView, Arguments.Views) = (arguments[1], execution.arguments)
            var index: Int = 2 &+ min(declaredCount, ScriptKeyWatch.comparedKeysMax)
            while index > 2 {
                if declared.byteCount(at: index) == key.count && declared[index].equals(key) { return }
                index &-= 1
            }
        default: break
        }
        noteOther(command, arguments, execution)
    }

    @inline(never)
    private mutating func noteOther(_ command: Command, _ arguments: Arguments, _ execution: Execution) {
        if declaredCount == 0 && !hasFirstKey,
            let index = command.placement == .firstKey ? 1 : command.routingKeys(in: arguments).first
        {
            firstKey.removeAll(keeping: 1024)
            firstKey.append(arguments[index])
            hasFirstKey = true
        }
        execution.local.workload.note(
            call: command, arguments, declared: 3..<3 + declaredCount, firstKey: hasFirstKey ? firstKey.view : nil, execution)
    }
}
