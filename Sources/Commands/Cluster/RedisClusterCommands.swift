import Base
import Database
import RESP

/// What CLUSTER tells of the keys in a hash slot. There is no index of slots: all keys of the database are looked at, as KEYS does.
enum RedisClusterCommands {
    static func countKeys(_ execution: Execution) {
        guard let slot = slot(execution) else { return }
        var count = 0
        forEachKey(execution, in: slot) { _ in
            count += 1
            return true
        }
        execution.reply.integer(count)
    }

    static func getKeys(_ execution: Execution) {
        guard let slot = slot(execution) else { return }
        guard let most = parseInteger(execution.arguments[3]) else { return execution.notInteger() }
        if most < 0 { return execution.reply.error("ERR Invalid number of keys") }
        let list = execution.reply.beginArray()
        var count = 0
        if most > 0 {
            forEachKey(execution, in: slot) { key in
                execution.reply.bulk(key)
                count += 1
                return count < most
            }
        }
        execution.reply.end(list, count: count)
    }

    private static func slot(_ execution: Execution) -> Int? {
        guard let number = parseInteger(execution.arguments[2]) else {
            execution.notInteger()
            return nil
        }
        if number < 0 || number >= KeySlot.count {
            execution.reply.error("ERR Invalid slot")
            return nil
        }
        return Int(number)
    }

    /// Calls `body` with the keys of a slot until it returns false.
    private static func forEachKey(_ execution: Execution, in slot: Int, _ body: (ByteView) -> Bool) {
        var wantsMore = true
        _ = execution.keyspace.scan(from: 0, count: Int.max) { entry in
            if wantsMore && execution.isAlive(entry) && KeySlot.of(entry.key) == slot { wantsMore = body(entry.key) }
        }
    }
}
