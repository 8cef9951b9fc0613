import Base

/// `cjson.decode`.
///
/// Unfinished tables are kept on the Lua stack, two values each: the table, and the key of the value being read.
enum JSONDecoding {
    private static let frameSize = 2

    static func decode(_ call: inout Call) throws(Failure) {
        if call.count != 1 { throw .argument(0, "expected 1 argument") }
        let text = try call.string(0).view
        if text.count >= 2 && (text[0] == 0 || text[1] == 0) { throw .message("JSON parser does not support UTF-16 or UTF-32") }
        let settings = JSONSettings(call)
        var reader = JSONReader(text, call.heap, allowsInvalidNumbers: settings[.decodeInvalidNumbers] != 0)
        var depth = 0
        if call.step > 0 {
            for index in 0..<(call.keptCount - 1) { call.push(call.kept(index)) }
            depth = (call.keptCount - 1) / frameSize
            reader.place = Int(call.kept(call.keptCount - 1).asNumber)
        }
        let start = reader.place
        var values = 0
        let (heap, left) = (call.heap, call.heap.instructionsLeft)
        defer {
            heap.charge(bytes: reader.place - start)
            heap.charge(steps: values)
        }
        try reader.next()
        while true {
            var value = try read(&call, &reader, &depth, depthMax: settings[.decodeMaxDepth])
            values += 1
            // Add the completed value to the top table, which may complete that table too.
            while let complete = value {
                if depth == 0 {
                    try reader.next()
                    if reader.token != .end { throw reader.failure("the end") }
                    return call.push(complete)
                }
                value = try attach(complete, &call, &reader, &depth)
            }
            if values > JSONEncoding.valuesPerPauseCheck || heap.shouldPause(since: left) {
                // Save the start of the current token, which is read again after the pause.
                call.push(reader.tokenStart)
                return call.pause(step: 1)
            }
        }
    }

    /// Reads the value that starts at the current token. For a non-empty array or object, it pushes a new table, advances to the
    /// first value and returns nil.
    private static func read(_ call: inout Call, _ reader: inout JSONReader, _ depth: inout Int, depthMax: Int) throws(Failure)
        -> Value?
    {
        switch reader.token {
        case .string, .number, .boolean, .null: return reader.value
        case .objectBegin, .arrayBegin: break
        default: throw reader.failure("value")
        }
        let isObject = reader.token == .objectBegin
        if depth == depthMax {
            throw .text("Found too many nested data structures (\(depth + 1)) at character \(reader.place)", call.heap)
        }
        try call.heap.requireMemory()
        let table = Value(call.heap.makeTable())
        try reader.next()
        if reader.token == (isObject ? .objectEnd : .arrayEnd) { return table }
        depth += 1
        call.push(table)
        call.push(isObject ? try reader.key() : Value(1))
        return nil
    }

    /// Adds a value to the innermost unfinished table. Returns the table if that was its last value; otherwise advances to the
    /// next value.
    private static func attach(_ value: Value, _ call: inout Call, _ reader: inout JSONReader, _ depth: inout Int) throws(Failure)
        -> Value?
    {
        let table = Table(call.top[-2].address)
        let key = call.top[-1]
        let isObject = key.isString
        try table.set(key, value, call.heap)
        try reader.next()
        if reader.token == (isObject ? .objectEnd : .arrayEnd) {
            depth -= 1
            call.top -= frameSize
            return Value(table)
        }
        if reader.token != .comma { throw reader.failure(isObject ? "comma or object end" : "comma or array end") }
        try reader.next()
        call.top[-1] = isObject ? try reader.key() : Value(key.asNumber + 1)
        return nil
    }
}
