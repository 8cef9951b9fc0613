import Base

/// Decodes MessagePack. Unfinished tables are kept on the Lua stack, three values each, so nesting needs no recursion.
enum MessagePackDecoding {
    /// The stack values per table: the table; the number of values left (negative for a map, whose keys also count); the next
    /// value's key.
    private static let frameSize = 3
    private static let depthMax = 4000

    /// Reads MessagePack items from the input.
    private struct Reader {
        var bytes: ByteReader

        private mutating func integer<Number: FixedWidthInteger & BitwiseCopyable>(_ type: Number.Type) throws(Failure) -> Number
        {
            guard let value = bytes.integer(type) else { throw .message("Missing bytes in input.") }
            return value.bigEndian
        }

        private mutating func string(_ count: Int, _ heap: Heap) throws(Failure) -> Value {
            guard let view = bytes.bytes(count) else { throw .message("Missing bytes in input.") }
            return Value(heap.makeString(view))
        }

        /// A complete value, or the header of an array or map with its element count.
        enum Item {
            case value(Value)
            case array(Int)
            case map(Int)
        }

        mutating func next(_ heap: Heap) throws(Failure) -> Item {
            let first = try integer(UInt8.self)
            switch first {
            case 0x00...0x7F: return .value(Value(Int(first)))
            case 0x80...0x8F: return .map(Int(first & 15))
            case 0x90...0x9F: return .array(Int(first & 15))
            case 0xA0...0xBF: return .value(try string(Int(first & 31), heap))
            case 0xC0: return .value(.nil)
            case 0xC2: return .value(.false)
            case 0xC3: return .value(.true)
            case 0xCA: return .value(Value(Double(Float(bitPattern: try integer(UInt32.self)))))
            case 0xCB: return .value(Value(Double(bitPattern: try integer(UInt64.self))))
            case 0xCC: return .value(Value(Int(try integer(UInt8.self))))
            case 0xCD: return .value(Value(Int(try integer(UInt16.self))))
            case 0xCE: return .value(Value(Int(try integer(UInt32.self))))
            // As in lua-cmsgpack, unsigned values of 2^63 and above become negative.
            case 0xCF, 0xD3: return .value(Value(Int(try integer(Int64.self))))
            case 0xD0: return .value(Value(Int(try integer(Int8.self))))
            case 0xD1: return .value(Value(Int(try integer(Int16.self))))
            case 0xD2: return .value(Value(Int(try integer(Int32.self))))
            case 0xD9: return .value(try string(Int(try integer(UInt8.self)), heap))
            case 0xDA: return .value(try string(Int(try integer(UInt16.self)), heap))
            case 0xDB: return .value(try string(Int(try integer(UInt32.self)), heap))
            case 0xDC: return .array(Int(try integer(UInt16.self)))
            case 0xDD: return .array(Int(try integer(UInt32.self)))
            case 0xDE: return .map(Int(try integer(UInt16.self)))
            case 0xDF: return .map(Int(try integer(UInt32.self)))
            case 0xE0...0xFF: return .value(Value(Int(Int8(bitPattern: first))))
            default: throw .message("Bad data format in input.")
            }
        }
    }

    static func unpack(_ call: inout Call) throws(Failure) { try unpack(&call, limit: 0, offset: 0) }

    static func unpackOne(_ call: inout Call) throws(Failure) {
        let offset = Int(Int32(truncatingIfNeeded: try call.integer(1, default: 0)))
        try unpack(&call, limit: 1, offset: offset)
    }

    static func unpackLimit(_ call: inout Call) throws(Failure) {
        let limit = Int(Int32(truncatingIfNeeded: try call.integer(1)))
        let offset = Int(Int32(truncatingIfNeeded: try call.integer(2, default: 0)))
        try unpack(&call, limit: limit, offset: offset)
    }

    /// Reads `limit` values from `offset`, or all values if both are 0. With a limit or offset, the first result is the next
    /// offset, or -1.
    private static func unpack(_ call: inout Call, limit: Int, offset: Int) throws(Failure) {
        let text = try call.string(0).view
        if offset < 0 || limit < 0 {
            // The message prints the length instead of the limit, as lua-cmsgpack does.
            throw .text("Invalid request to unpack with offset of \(offset) and limit of \(text.count).", call.heap)
        }
        if offset > text.count { throw .text("Start offset \(offset) greater than input length \(text.count).", call.heap) }
        let isWhole = limit == 0 && offset == 0
        var state = State(reader: Reader(bytes: ByteReader(text)))
        state.reader.bytes.offset = offset
        let first = call.top - call.base
        if call.step == 0 {
            if !isWhole { call.push(0) }
        } else {
            let count = call.keptCount - 3
            for index in 0..<count { call.push(call.kept(index)) }
            state.reader.bytes.offset = Int(call.kept(count).asNumber)
            state.depth = Int(call.kept(count + 1).asNumber)
            state.count = Int(call.kept(count + 2).asNumber)
        }
        let start = state.reader.bytes.offset
        let heap = call.heap
        defer { heap.charge(bytes: (state.reader.bytes.offset - start) * 4) }
        while state.depth > 0 || (state.reader.bytes.remaining > 0 && (isWhole || state.count < limit)) {
            if state.count > 7990 {
                throw .message("stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)")
            }
            if try readValue(&call, &state) { continue }
            // Pause, and read the rest in the next step.
            call.push(state.reader.bytes.offset)
            call.push(state.depth)
            call.push(state.count)
            return call.pause(step: 1)
        }
        if !isWhole { call.base[first] = Value(state.reader.bytes.remaining == 0 ? -1 : state.reader.bytes.offset) }
    }

    private struct State {
        var reader: Reader
        /// The number of unfinished tables on the stack.
        var depth = 0
        /// The number of complete results.
        var count = 0
        /// The number of values read since the last pause.
        var values = 0
    }

    /// Reads until one more result is complete. Returns false if it must pause first.
    private static func readValue(_ call: inout Call, _ state: inout State) throws(Failure) -> Bool {
        while state.values < JSONEncoding.valuesPerPauseCheck {
            state.values += 1
            var value: Value?
            switch try state.reader.next(call.heap) {
            case .value(let read): value = read
            case .array(let count): value = try begin(&call, &state.depth, count)
            case .map(let count): value = try begin(&call, &state.depth, -2 * count)
            }
            // Add the completed value to the top table, which may complete that table too.
            while let complete = value {
                if state.depth == 0 {
                    call.push(complete)
                    state.count += 1
                    return true
                }
                value = try attach(complete, &call, &state.depth)
            }
        }
        return false
    }

    /// Creates a table. Returns it if it is empty; otherwise keeps it on the stack until it is full.
    private static func begin(_ call: inout Call, _ depth: inout Int, _ values: Int) throws(Failure) -> Value? {
        try call.heap.requireMemory()
        try call.heap.requireInstructions()
        let table = Value(call.heap.makeTable())
        if values == 0 { return table }
        if depth == depthMax { throw .message("stack overflow") }
        depth += 1
        call.push(table)
        call.push(values)
        call.push(1)
        return nil
    }

    /// Adds a value to the innermost unfinished table. Returns the table if that was its last value.
    private static func attach(_ value: Value, _ call: inout Call, _ depth: inout Int) throws(Failure) -> Value? {
        let slots = call.top - frameSize
        let table = Table(slots[0].address)
        let left = Int(slots[1].asNumber)
        if left > 0 {
            try table.set(slots[2], value, call.heap)
            slots[2] = Value(slots[2].asNumber + 1)
        } else if left & 1 == 0 {
            slots[2] = value
        } else {
            try table.set(slots[2], value, call.heap)
        }
        let rest = left > 0 ? left - 1 : left + 1
        slots[1] = Value(rest)
        if rest != 0 { return nil }
        call.top -= frameSize
        depth -= 1
        return Value(table)
    }
}
