import Base
import Database
import RESP
import Structures

/// The `PollFunction`s of pops and removals. Those that need a command's own parser are beside its body.
enum PollReplies {
    // MARK: pops

    /// LPOP and RPOP.
    static func listPop(_ execution: Execution) -> Bool { pop(execution, single: { $0.null() }, counted: { $0.nullArray() }) }

    /// ZPOPMIN and ZPOPMAX.
    static func sortedSetPop(_ execution: Execution) -> Bool { pop(execution, single: { $0.array(0) }, counted: { $0.array(0) }) }

    /// SPOP.
    static func setPop(_ execution: Execution) -> Bool { pop(execution, single: { $0.null() }, counted: { $0.set(0) }) }

    private static func pop(_ execution: Execution, single: (ReplyWriter) -> Void, counted: (ReplyWriter) -> Void) -> Bool {
        let count: Int = execution.arguments.count
        guard execution.polled(execution.arguments[1]).isAbsent, count == 2 || count == 3 && execution.countArgument(2) != nil
        else { return false }
        if count == 2 { single(execution.reply) } else { counted(execution.reply) }
        return true
    }

    /// LMOVE and RPOPLPUSH.
    static func listMove(_ execution: Execution) -> Bool {
        let arguments: Arguments.Views = execution.arguments
        guard execution.polled(arguments[1]).isAbsent,
            (3..<arguments.count).allSatisfy({ ListCommands.end(arguments[$0]) != nil })
        else { return false }
        execution.reply.null()
        return true
    }

    /// LMPOP.
    static func listMultiPop(_ execution: Execution) -> Bool {
        multiPop(ListCommands.PopRequest(execution, at: 1)?.keys, execution)
    }

    /// ZMPOP.
    static func sortedSetMultiPop(_ execution: Execution) -> Bool {
        multiPop(SortedSetCommands.PopRequest(execution, at: 1)?.keys, execution)
    }

    private static func multiPop(_ keys: Range<Int>?, _ execution: Execution) -> Bool {
        guard let keys, areAbsent(keys, execution) else { return false }
        execution.reply.nullArray()
        return true
    }

    private static func areAbsent(_ keys: Range<Int>, _ execution: Execution) -> Bool {
        keys.allSatisfy { execution.polled(execution.arguments[$0]).isAbsent }
    }

    // MARK: commands that count their changes

    /// DEL and UNLINK.
    static func deletion(_ execution: Execution) -> Bool {
        zero(if: areAbsent(1..<execution.arguments.count, execution), execution)
    }

    /// EXPIRE and its variants, without options and with a time that can't overflow.
    static func expiry(_ execution: Execution) -> Bool {
        let arguments: Arguments.Views = execution.arguments
        guard arguments.count == 3, execution.polled(arguments[1]).isAbsent, let time = parseInteger(arguments[2]) else {
            return false
        }
        return zero(if: time.magnitude < 1 << 50, execution)
    }

    /// SETNX.
    static func insertion(_ execution: Execution) -> Bool {
        guard case .value = execution.polled(execution.arguments[1]) else { return false }
        return zero(if: true, execution)
    }

    /// HSETNX.
    static func fieldInsertion(_ execution: Execution) -> Bool {
        guard case .value(let hash) = execution.polled(HashValue.self, at: execution.arguments[1]) else { return false }
        return zero(if: hash.value(of: execution.arguments[2], seed: execution.seed) != nil, execution)
    }

    /// HDEL.
    static func fieldRemoval(_ execution: Execution) -> Bool {
        removal(HashValue.self, execution) { $0.value(of: $1, seed: execution.seed) != nil }
    }

    /// SREM.
    static func setRemoval(_ execution: Execution) -> Bool {
        removal(SetValue.self, execution) { $0.contains(PackedElement(raw: $1), seed: execution.seed) }
    }

    /// ZREM.
    static func sortedSetRemoval(_ execution: Execution) -> Bool {
        removal(SortedSetValue.self, execution) { $0.score(of: $1, seed: execution.keyspace.seed) != nil }
    }

    private static func removal<Value: CollectionValue>(
        _ type: Value.Type, _ execution: Execution, _ contains: (Value, ByteView) -> Bool
    ) -> Bool {
        let arguments: Arguments.Views = execution.arguments
        let hasNone: Bool = execution.polled(type, at: arguments[1]).isAbsent { value in
            !(2..<arguments.count).contains { contains(value, arguments[$0]) }
        }
        return zero(if: hasNone, execution)
    }

    /// ZREMRANGEBYSCORE.
    static func scoreRangeRemoval(_ execution: Execution) -> Bool {
        let arguments: Arguments.Views = execution.arguments
        guard let range = ScoreRange(arguments[2], arguments[3]) else { return false }
        let hasNone: Bool = execution.polled(SortedSetValue.self, at: arguments[1]).isAbsent { range.ranks(in: $0).isEmpty }
        return zero(if: hasNone, execution)
    }

    private static func zero(if changesNothing: Bool, _ execution: Execution) -> Bool {
        if changesNothing { execution.reply.integer(0) }
        return changesNothing
    }
}
