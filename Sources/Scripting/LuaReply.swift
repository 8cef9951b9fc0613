import Base
import Database
import Lua
import RESP

/// Converts a script's result to a reply, as Redis documents it. A number becomes an integer, `false` and `nil` become null, and
/// a table becomes an array of its elements up to the first `nil`. A table with a field `ok`, `err`, `double`, `map`, `set`,
/// `big_number` or `verbatim_string` becomes that type.
struct LuaReply {
    let heap: Heap
    let names: LuaNames
    var writer: ReplyWriter
    unowned(unsafe) let host: ScriptHost
    /// Whether the empty slots of a map or set count towards `valuesMax`: one large, emptied table can appear millions of times.
    let countsEmptySlots: Bool
    /// About the size of what has been written.
    var bytes: Int = 0

    /// The maximum nesting depth of tables.
    private static let depthMax = 200
    /// The maximum number of values in one reply. A table may contain itself.
    private static let valuesMax = 16 << 20
    /// The maximum number of values in one reply that are replaced with an error for their depth.
    private static let truncationsMax = 1024

    /// The approximate size of the reply. It is the same on every replica, and in both RESP versions.
    func byteCount(of value: Value) -> Int {
        var (counter, left): (LuaReply, Int) = (self, LuaReply.valuesMax)
        counter.writer.discards = true
        // A value that can't be written gets its own error.
        return counter.write(value, depth: 0, &left) ? counter.bytes : 0
    }

    mutating func write(_ value: Value) {
        if writer.discards { return }
        let begun = writer.beginArray()
        var left = LuaReply.valuesMax
        if write(value, depth: 0, &left) { return }
        writer.withdraw(begun)
        writer.error(
            text:
                "ERR the script returned tables nested deeper than \(LuaReply.depthMax), or more than \(LuaReply.valuesMax) values"
        )
    }

    private mutating func write(_ value: Value, depth: Int, _ left: inout Int) -> Bool {
        left -= 1
        bytes += 12
        if left < 0 || depth > LuaReply.depthMax { return truncate(&left) }
        if let string = value.string {
            bytes += string.view.count
            writer.bulk(string.view)
        } else if let number = value.number {
            writer.integer(LuaReply.integer(number))
        } else if let table = value.table {
            return write(table, depth: depth, &left)
        } else if value.kind == .boolean && host.version == .three {
            // After `redis.setresp(3)`, booleans stay booleans.
            writer.boolean(value.isTruthy)
        } else if value.kind == .boolean && value.isTruthy {
            writer.integer(1)
        } else {
            writer.null()
        }
        return true
    }

    /// Replaces a value that is nested too deeply with an error, as Redis does. Returns false if the whole reply must fail.
    @inline(never)
    private func truncate(_ left: inout Int) -> Bool {
        left -= LuaReply.valuesMax / LuaReply.truncationsMax
        if left < 0 || host.execution.clusterVersion < .lenientScripts { return false }
        writer.error("ERR reached lua stack limit")
        return true
    }

    /// Converts as C does on x86-64: truncates towards 0, and a value out of range becomes the smallest integer.
    private static func integer(_ number: Double) -> Int64 {
        number > -0x1p63 && number < 0x1p63 ? Int64(number) : Int64.min
    }

    private func field(_ name: ByteString, of table: Table) -> Value { table.get(name, heap) }

    private mutating func write(_ table: Table, depth: Int, _ left: inout Int) -> Bool {
        if let error = field(names.error, of: table).string {
            if depth == 0 { host.noteErrorReply() }
            bytes += error.view.count
            writer.error(error.view)
        } else if let status = field(names.status, of: table).string {
            bytes += status.view.count
            if !writer.discards { LuaReply.oneLine(status.view).withView { writer.simple($0) } }
        } else if let number = field(names.double, of: table).number {
            writer.double(number)
        } else if let digits = field(names.bigNumber, of: table).string {
            bytes += digits.view.count
            if !writer.discards { LuaReply.oneLine(digits.view).withView { writer.bigNumber($0) } }
        } else if let parts = field(names.verbatim, of: table).table, let text = field(names.string, of: parts).string,
            let format = field(names.format, of: parts).string
        {
            bytes += text.view.count
            writer.verbatim(text.view, format: format.view.equals(ByteView("mkd")) ? "mkd" : "txt")
        } else if let map = field(names.map, of: table).table {
            return write(pairs: map, depth: depth, &left)
        } else if let set = field(names.set, of: table).table {
            return write(members: set, depth: depth, &left)
        } else {
            let array = writer.beginArray()
            var count = 0
            while true {
                let element = table.get(count + 1)
                if element.isNil { break }
                if !write(element, depth: depth + 1, &left) { return false }
                count += 1
            }
            writer.end(array, count: count)
        }
        return true
    }

    private mutating func write(pairs table: Table, depth: Int, _ left: inout Int) -> Bool {
        let map = writer.beginMap()
        var (place, count) = (0, 0)
        while let (key, value) = table.next(&place) {
            if !write(key, depth: depth + 1, &left) || !write(value, depth: depth + 1, &left) { return false }
            count += 1
        }
        writer.end(map, count: count)
        return charge(emptySlots: place - count, &left)
    }

    private mutating func write(members table: Table, depth: Int, _ left: inout Int) -> Bool {
        let set = writer.beginSet()
        var (place, count) = (0, 0)
        while let (member, _) = table.next(&place) {
            if !write(member, depth: depth + 1, &left) { return false }
            count += 1
        }
        writer.end(set, count: count)
        return charge(emptySlots: place - count, &left)
    }

    private func charge(emptySlots: Int, _ left: inout Int) -> Bool {
        if countsEmptySlots { left -= emptySlots / 16 }
        return left >= 0
    }

    private static func oneLine(_ text: ByteView) -> [UInt8] { text.array.map { $0 == 0x0A || $0 == 0x0D ? 0x20 : $0 } }
}
