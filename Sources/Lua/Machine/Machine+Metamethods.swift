import Base

extension Machine {
    // MARK: lookup

    func metatable(_ value: Value) -> Table? {
        if value.isTable { return Table(value.address).metatable }
        return value.isString ? state.pointee.stringMetatable : nil
    }

    /// The metamethod of a value, or nil.
    func metamethod(_ value: Value, _ event: Event) -> Value {
        guard let table = metatable(value) else { return .nil }
        return metamethod(in: table, event)
    }

    @inline(__always)
    func metamethod(in table: Table, _ event: Event) -> Value {
        if event.rawValue < 16 && table.fields.pointee.header.absentEvents & (1 << UInt16(event.rawValue)) != 0 { return .nil }
        return findMetamethod(in: table, event)
    }

    @inline(never)
    private func findMetamethod(in table: Table, _ event: Event) -> Value {
        let found = table.get(state.pointee.eventNames[Int(event.rawValue)], heap)
        if found.isNil && event.rawValue < 16 { table.fields.pointee.header.absentEvents |= 1 << UInt16(event.rawValue) }
        return found
    }

    // MARK: reading

    /// The maximum length of an `__index` or `__newindex` chain.
    private static let chainMax = 100

    /// Looks up a key without calling any function. Returns `Value.undecided` if a call or an error is needed.
    @inline(never)
    func lookUp(_ object: Value, _ key: Value) -> Value {
        var object = object
        for _ in 0..<Machine.chainMax {
            let handler: Value
            if object.isTable {
                let table = Table(object.address)
                let value = table.get(key, heap)
                if !value.isNil { return value }
                guard let metatable = table.metatable else { return .nil }
                handler = metamethod(in: metatable, .index)
                if handler.isNil { return .nil }
            } else {
                handler = metamethod(object, .index)
                if handler.isNil { return .undecided }
            }
            heap.charge(steps: 1)
            if handler.kind == .function { return .undecided }
            object = handler
        }
        return .undecided
    }

    /// Reads `object[key]` for the current instruction, after `lookUp` returned `Value.undecided`.
    func read(_ object: Value, _ key: Value, register: Int?) -> Next {
        var (object, register) = (object, register)
        for _ in 0..<Machine.chainMax {
            let handler = metamethod(object, .index)
            if handler.isNil && !object.isTable { return typeFailure("index", object, register: register) }
            if handler.kind == .function { return callMetamethod(handler, object, key) }
            object = handler
            register = nil
            let value = lookUp(object, key)
            if value.bits != Value.undecided.bits {
                return finishInstruction(with: value)
            }
        }
        return failure("loop in gettable")
    }

    // MARK: writing

    /// Writes `object[key] = value` for the current instruction.
    func write(_ object: Value, _ key: Value, _ value: Value, register: Int?) -> Next {
        var (object, register) = (object, register)
        for _ in 0..<Machine.chainMax {
            let handler: Value
            if object.isTable {
                let table = Table(object.address)
                if table.metatable == nil || !table.get(key, heap).isNil { return store(table, key, value) }
                // An invalid key fails before any metamethod is called.
                if key.isNil || key.isNumber && key.asNumber.isNaN { return store(table, key, value) }
                handler = metamethod(object, .newIndex)
                if handler.isNil { return store(table, key, value) }
            } else {
                handler = metamethod(object, .newIndex)
                if handler.isNil { return typeFailure("index", object, register: register) }
            }
            if handler.kind == .function { return callMetamethod(handler, object, key, value) }
            object = handler
            register = nil
        }
        return failure("loop in settable")
    }

    private func store(_ table: Table, _ key: Value, _ value: Value) -> Next {
        do throws(Failure) {
            try table.set(key, value, heap)
            return .go
        } catch { return .fail(error) }
    }

    // MARK: operators

    func callMetamethod(_ handler: Value, _ first: Value, _ second: Value, _ third: Value? = nil, detail: UInt8 = 0) -> Next {
        let frame = thread.pointee.frame
        let size = Int(Closure(frame.pointee.closure).prototype.fields.pointee.stackSize)
        let position = thread.makeRoom(frame.pointee.base + size, 6, heap)
        position[0] = handler
        position[1] = first
        position[2] = second
        if let third { position[3] = third }
        return .call(position, third == nil ? 2 : 3, .init(wanted: 1, .instruction, detail: detail))
    }

    /// Performs an arithmetic operation whose operands may need a conversion or a metamethod.
    func compute(_ event: Event, _ left: Value, _ right: Value, registers: (Int?, Int?)) -> Next {
        if let first = number(left), let second = number(right) {
            return finishInstruction(with: .result(Arithmetic.compute(event, first, second)))
        }
        var handler = metamethod(left, event)
        if handler.isNil { handler = metamethod(right, event) }
        if !handler.isNil { return callMetamethod(handler, left, right) }
        return number(left) == nil
            ? typeFailure("perform arithmetic on", left, register: registers.0)
            : typeFailure("perform arithmetic on", right, register: registers.1)
    }

    /// A number, or a string converted to one.
    func number(_ value: Value) -> Double? {
        if value.isNumber { return value.asNumber }
        return value.isString ? NumberText.parse(ByteString(value.address).view, heap) : nil
    }

    /// The length operator `#`.
    func measure(_ value: Value, register: Int) -> Next {
        if value.isString { return finishInstruction(with: Value(ByteString(value.address).count)) }
        if value.isTable { return finishInstruction(with: Value(Table(value.address).length)) }
        let handler = metamethod(value, .length)
        return handler.isNil ? typeFailure("get length of", value, register: register) : callMetamethod(handler, value, .nil)
    }

    /// Compares two strings byte by byte.
    private func compare(_ left: Value, _ right: Value) -> Int {
        let (left, right) = (ByteString(left.address).view, ByteString(right.address).view)
        heap.charge(bytes: min(left.count, right.count))
        return left.compare(right)
    }

    /// `left < right` when they aren't both numbers.
    func compareLess(_ left: Value, _ right: Value) -> Next {
        if left.isNumber && right.isNumber { return finishInstruction(with: Value(left.asNumber < right.asNumber)) }
        if left.isString && right.isString {
            return finishInstruction(with: Value(compare(left, right) < 0))
        }
        if let handler = commonMetamethod(left, right, .less) { return callMetamethod(handler, left, right) }
        return comparisonFailure(left, right)
    }

    /// `left <= right`. Without an `__le` metamethod, it evaluates `not (right < left)`.
    func compareLessEqual(_ left: Value, _ right: Value) -> Next {
        if left.isNumber && right.isNumber { return finishInstruction(with: Value(left.asNumber <= right.asNumber)) }
        if left.isString && right.isString {
            return finishInstruction(with: Value(compare(left, right) <= 0))
        }
        if let handler = commonMetamethod(left, right, .lessEqual) { return callMetamethod(handler, left, right) }
        if let handler = commonMetamethod(right, left, .less) {
            return callMetamethod(handler, right, left, detail: Machine.isNegated)
        }
        return comparisonFailure(left, right)
    }

    /// Marks a comparison whose metamethod result must be negated.
    static let isNegated: UInt8 = 1

    /// The metamethod for a comparison: both values must have the same one.
    private func commonMetamethod(_ left: Value, _ right: Value, _ event: Event) -> Value? {
        if left.kind != right.kind { return nil }
        let handler = metamethod(left, event)
        return !handler.isNil && handler.equals(metamethod(right, event), heap) ? handler : nil
    }

    func comparisonFailure(_ left: Value, _ right: Value) -> Next {
        let (first, second) = (left.kind.name, right.kind.name)
        return left.kind == right.kind
            ? failure("attempt to compare two \(first) values") : failure("attempt to compare \(first) with \(second)")
    }

    /// `left == right`. For two different tables, it calls `__eq`.
    func compareEqual(_ left: Value, _ right: Value) -> Next {
        if left.equals(right, heap) { return finishInstruction(with: .true) }
        if left.isTable && right.isTable, let handler = commonMetamethod(left, right, .equal) {
            return callMetamethod(handler, left, right)
        }
        return finishInstruction(with: .false)
    }

    // MARK: results

    func finishInstruction(with value: Value) -> Next {
        var value = value
        return withUnsafeMutablePointer(to: &value) { finishInstruction($0, 1, 0) }
    }

    /// Completes the current instruction with the result of its metamethod or loop iterator.
    func finishInstruction(_ results: UnsafeMutablePointer<Value>, _ count: Int, _ detail: UInt8) -> Next {
        let frame = thread.pointee.frame
        let instruction = frame.pointee.next[-1]
        let value = count > 0 ? results.pointee : .nil
        let base = frame.pointee.base
        switch instruction.operation {
        case .setIndex, .setField, .setElement, .setGlobal: break
        case .concat:
            base[Int(detail)] = value
            return concat(instruction, last: Int(detail))
        case .forEach:
            if value.isNil { break }
            let first = base + instruction.a + 4
            for index in 0..<instruction.b { first[index] = index < count ? results[index] : .nil }
            base[instruction.a + 2] = value
            frame.pointee.next += instruction.d
            return countJump(-instruction.d)
        case let operation where operation.isConditional:
            let isTrue = value.isTruthy != (detail == Machine.isNegated)
            let isPlain = (operation.rawValue - Operation.jumpIfEqual.rawValue) & 1 == 0
            if isTrue == isPlain { frame.pointee.next += instruction.d }
        default: base[instruction.a] = value
        }
        return .go
    }

    /// Charges for a backward jump.
    private func countJump(_ steps: Int) -> Next {
        heap.state.pointee.allocator.budget -= steps
        if heap.state.pointee.allocator.budget < 0 { _ = handleExhaustedBudget() }
        return .go
    }

    // MARK: concatenation

    /// Joins the values of registers `b` to `last` from the right.
    func concat(_ instruction: Instruction, last: Int) -> Next {
        let base = thread.pointee.frame.pointee.base
        let first = instruction.b
        var last = last
        while last > first {
            let (left, right) = (base[last - 1], base[last])
            guard (left.isString || left.isNumber) && (right.isString || right.isNumber) else {
                var handler = metamethod(left, .concat)
                if handler.isNil { handler = metamethod(right, .concat) }
                if !handler.isNil { return callMetamethod(handler, left, right, detail: UInt8(last - 1)) }
                let isLeft = !(left.isString || left.isNumber)
                return typeFailure("concatenate", isLeft ? left : right, register: isLeft ? last - 1 : last)
            }
            // Join as many consecutive strings and numbers as possible at once.
            var start = last - 1
            var bytes = 0
            for index in stride(from: last, through: first, by: -1) {
                if base[index].isNumber {
                    base[index] = Value(NumberText.string(base[index].asNumber, heap))
                    do throws(Failure) { try heap.requireInstructions() } catch { return .fail(error) }
                }
                if !base[index].isString { break }
                bytes += ByteString(base[index].address).count
                start = index
            }
            do throws(Failure) { try heap.requireMemory(forString: bytes) } catch { return .fail(error) }
            heap.charge(bytes: bytes)
            let string = heap.makeString(count: bytes)
            var position = string.object + ByteString.bytesOffset
            for index in start...last {
                let part = ByteString(base[index].address).view
                position.copyMemory(from: part.start, byteCount: part.count)
                position += part.count
            }
            base[start] = Value(string)
            last = start
        }
        base[instruction.a] = base[first]
        heap.state.pointee.allocator.budget -= 1
        if heap.state.pointee.allocator.budget < 0 { _ = handleExhaustedBudget() }
        return .go
    }
}
