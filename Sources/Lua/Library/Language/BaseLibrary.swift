import Base

extension Library {
    /// The global functions. `Engine.installLanguage` adds `pairs` and `ipairs`.
    static let base = Library(
        nil,
        [
            ("assert", BaseLibrary.assert), ("collectgarbage", BaseLibrary.collectgarbage), ("error", BaseLibrary.error),
            ("gcinfo", { call throws(Failure) in call.push(call.heap.used >> 10) }),
            ("getmetatable", BaseLibrary.getmetatable), ("load", BaseLibrary.load), ("loadstring", BaseLibrary.loadstring),
            ("next", BaseLibrary.next), ("pcall", BaseLibrary.pcall),
            ("rawequal", { call throws(Failure) in call.push(try call.any(0).equals(try call.any(1), call.heap)) }),
            ("rawget", { call throws(Failure) in call.push(try call.table(0).get(try call.any(1), call.heap)) }),
            ("rawset", BaseLibrary.rawset), ("select", BaseLibrary.select), ("setmetatable", BaseLibrary.setmetatable),
            ("tonumber", BaseLibrary.tonumber), ("tostring", BaseLibrary.tostring),
            ("type", { call throws(Failure) in call.push(try call.any(0).kind.nameString(call)) }),
            ("unpack", BaseLibrary.unpack), ("xpcall", BaseLibrary.xpcall),
        ])
}

extension Value.Kind {
    /// The type name as an interned Lua string, which needs no allocation.
    func nameString(_ call: Call) -> Value { Value(call.heap.findName(name)) }
}

enum BaseLibrary {
    // MARK: errors

    static func assert(_ call: inout Call) throws(Failure) {
        if try call.any(0).isTruthy {
            for index in 0..<call.count { call.push(call[index]) }
        } else if call[1].isNil {
            throw .message("assertion failed!")
        } else {
            throw .text(Value(try call.string(1)))
        }
    }

    static func error(_ call: inout Call) throws(Failure) {
        let level = try call.integer(1, default: 1)
        let value = call[0]
        if level <= 0 || !(value.isString || value.isNumber) { throw .value(value) }
        let message = call.machine.position(level: level) + (try call.string(0).view.array)
        throw .value(Value(message.withView { call.heap.makeString($0) }))
    }

    static func pcall(_ call: inout Call) throws(Failure) {
        _ = try call.any(0)
        call.request(.protected)
        // The function and its arguments are already on the stack.
        call.calleeOffset = 0
    }

    static func xpcall(_ call: inout Call) throws(Failure) {
        _ = try call.any(1)
        call.request(.handled)
        call.push(call[0])
    }

    // MARK: tables

    static func next(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        guard var position = table.place(after: call[1], call.heap) else { throw .machine("invalid key to 'next'") }
        if let (key, value) = table.next(&position, call.heap) {
            call.push(key)
            call.push(value)
        } else {
            call.push(.nil)
        }
    }

    /// The function that `ipairs` returns.
    static func nextIndex(_ call: inout Call) throws(Failure) {
        let index = try call.integer(1) &+ 1
        let value = try call.table(0).get(index)
        if value.isNil { return call.push(.nil) }
        call.push(index)
        call.push(value)
    }

    static func rawset(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        try table.set(try call.any(1), try call.any(2), call.heap)
        call.push(Value(table))
    }

    static func getmetatable(_ call: inout Call) throws(Failure) {
        let value = try call.any(0)
        guard let metatable = call.machine.metatable(value) else { return call.push(.nil) }
        let shown = call.machine.metamethod(in: metatable, .metatable)
        call.push(shown.isNil ? Value(metatable) : shown)
    }

    static func setmetatable(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        if call.count < 2 || !(call[1].isNil || call[1].isTable) { throw .argument(1, "nil or table expected") }
        if !call.machine.metamethod(Value(table), .metatable).isNil { throw .message("cannot change a protected metatable") }
        try table.setMetatable(call[1].table, call.heap)
        call.push(Value(table))
    }

    /// The maximum number of results of a native function, as in the C implementation of Lua.
    private static let resultsMax = 8000

    static func unpack(_ call: inout Call) throws(Failure) {
        let table = try call.table(0)
        let first = try call.integer(1, default: 1)
        let last = call[2].isNil ? table.length : try call.integer(2)
        if first > last { return }
        let (distance, isHuge) = last.subtractingReportingOverflow(first)
        if isHuge || distance >= resultsMax - call.count { throw .message("too many results to unpack") }
        try call.charge(distance)
        for index in first...last { call.push(table.get(index)) }
    }

    // MARK: values

    static func select(_ call: inout Call) throws(Failure) {
        if let string = call[0].string, string.count == 1, string.view[0] == UInt8(ascii: "#") {
            return call.push(call.count - 1)
        }
        let number = try call.integer(0)
        let first = number < 0 ? call.count + number : min(number, call.count)
        if first < 1 { throw .argument(0, "index out of range") }
        for index in first..<max(call.count, first) { call.push(call[index]) }
    }

    static func tonumber(_ call: inout Call) throws(Failure) {
        let radix = try call.integer(1, default: 10)
        if radix == 10 {
            let value = try call.any(0)
            return call.push(call.machine.number(value).map { Value($0) } ?? .nil)
        }
        let text = try call.string(0)
        if radix < 2 || radix > 36 { throw .argument(1, "base out of range") }
        call.heap.charge(bytes: text.count)
        call.push(NumberText.parse(text.view, radix: radix).map { Value($0) } ?? .nil)
    }

    static func tostring(_ call: inout Call) throws(Failure) {
        if call.step > 0 { return call.push(call.answer(0)) }
        let value = try call.any(0)
        let handler = call.machine.metamethod(value, .tostring)
        if !handler.isNil { return call.run(handler, value, step: 1) }
        call.push(call.machine.text(of: value))
    }

    // MARK: programs

    static func loadstring(_ call: inout Call) throws(Failure) {
        let source = try call.string(0)
        try compile(source, name: call[1].isNil ? source : try call.string(1), &call)
    }

    private static func compile(_ source: ByteString, name: ByteString, _ call: inout Call) throws(Failure) {
        // Compiling a byte takes longer than executing an instruction.
        try call.charge(source.count * 16)
        do throws(SyntaxError) {
            let closure = call.heap.makeClosure(try Compiler.compile(source.view, name: name.view, heap: call.heap))
            call.push(Value(closure.object, tag: Value.Tag.closure))
        } catch {
            if let limit = error.limit { throw .limit(limit) }
            call.push(.nil)
            call.push(Value(error.message.withView { call.heap.makeString($0) }))
        }
    }

    /// `load`: calls the reader function repeatedly, collects the returned strings in a table, and compiles them.
    static func load(_ call: inout Call) throws(Failure) {
        let function = try call.functionValue(0)
        let pieces: Table
        if call.step == 0 {
            pieces = call.heap.makeTable()
        } else {
            pieces = try table(call.kept(0))
            if !call.answer(0).isTruthy {
                call.push(.nil)
                return call.push(call.answer(1))
            }
            let answer = call.answer(1)
            let isText = answer.isString || answer.isNumber
            if !isText && !answer.isNil {
                call.push(.nil)
                return call.push(text: "reader function must return a string")
            }
            if !isText || answer.string?.count == 0 {
                let source = try TableLibrary.join(pieces, separator: .empty, from: 1, to: pieces.length, call)
                let name = call[1].isNil ? call.heap.makeString("=(load)") : try call.string(1)
                return try compile(source, name: name, &call)
            }
            try pieces.set(pieces.length + 1, answer, call.heap)
        }
        call.push(Value(pieces))
        call.run(call.machine.state.pointee.attempt, function, step: 1)
    }

    private static func table(_ value: Value) throws(Failure) -> Table {
        guard let table = value.table else { throw .message("table expected") }
        return table
    }

    // MARK: memory

    static func collectgarbage(_ call: inout Call) throws(Failure) {
        let option = call[0].isNil ? "collect" : try call.option(0)
        switch option {
        case "collect", "step":
            // The collection runs after this function returns, independently of the host.
            call.heap.requestCollection()
            call.push(option == "step" ? .true : Value(0))
        case "count": call.push(Double(call.heap.used) / 1024)
        case "stop", "restart": call.push(0)
        case "setpause", "setstepmul": call.push(200)
        default: throw call.badOption(0, option)
        }
    }
}

extension Call {
    /// The error "bad argument #1 to 'x' (invalid option 'y')".
    func badOption(_ index: Int, _ option: String) -> Failure {
        .value(machine.argumentValue(index, Array("invalid option '\(option)'".utf8)))
    }
}

extension Machine {
    /// The result of `tostring`, ignoring metamethods.
    func text(of value: Value) -> Value {
        switch value.kind {
        case .string: return value
        case .number: return Value(NumberText.string(value.asNumber, heap))
        case .nil, .boolean: return Value(heap.findName(value.isNil ? "nil" : value.isTruthy ? "true" : "false"))
        case .userdata: return Value(heap.makeString("userdata: (nil)"))
        case .table, .function, .thread:
            // Print the object's identity instead of its address, so that the text is the same on every node.
            let number = String(0x7F00_0000_0000 + UInt64(heap.identity(of: value.address)) * 32, radix: 16)
            return Value(heap.makeString("\(value.kind.name): 0x\(number)"))
        }
    }

    func argumentValue(_ index: Int, _ message: [UInt8]) -> Value { text(argumentMessage(index, message)) }
}
