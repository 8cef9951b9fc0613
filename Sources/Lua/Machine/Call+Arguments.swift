import Base

/// Arguments as numbers, strings and tables, with the errors that Lua's library gives.
extension Call {
    /// A number, or a string that is one.
    @inline(__always)
    package func number(_ index: Int) throws(Failure) -> Double {
        let value = self[index]
        return value.isNumber ? value.asNumber : try numberOfString(index)
    }

    @inline(never)
    private func numberOfString(_ index: Int) throws(Failure) -> Double {
        guard let string = self[index].string, let number = NumberText.parse(string.view, heap) else {
            throw .argumentType(index, expected: "number")
        }
        // There may be thousands of arguments.
        try heap.requireInstructions()
        return number
    }

    /// As `number`, with a default for nil or a missing argument.
    package func number(_ index: Int, default other: Double) throws(Failure) -> Double {
        self[index].isNil ? other : try number(index)
    }

    /// A number with its fraction dropped; `Int.min` if it is out of range.
    @inline(__always)
    package func integer(_ index: Int) throws(Failure) -> Int {
        let number = try number(index)
        return abs(number) < 0x1p63 ? Int(number) : Int.min
    }

    /// As `integer`, with a default for nil or a missing argument.
    package func integer(_ index: Int, default other: Int) throws(Failure) -> Int {
        self[index].isNil ? other : try integer(index)
    }

    /// A string, or the text of a number.
    @inline(__always)
    package func string(_ index: Int) throws(Failure) -> ByteString {
        let value = self[index]
        return value.isString ? ByteString(value.address) : try stringOfNumber(index)
    }

    @inline(never)
    private func stringOfNumber(_ index: Int) throws(Failure) -> ByteString {
        guard let number = self[index].number else { throw .argumentType(index, expected: "string") }
        let string = NumberText.string(number, heap)
        try heap.requireInstructions()
        return string
    }

    /// The name of an option as text.
    func option(_ index: Int) throws(Failure) -> String {
        let name = try string(index)
        heap.charge(bytes: name.count * 4)
        return name.text
    }

    /// A table.
    package func table(_ index: Int) throws(Failure) -> Table {
        guard let table = self[index].table else { throw .argumentType(index, expected: "table") }
        return table
    }

    /// A function.
    package func functionValue(_ index: Int) throws(Failure) -> Value {
        guard self[index].kind == .function else { throw .argumentType(index, expected: "function") }
        return self[index]
    }

    /// Any value, but the argument must be present. An explicit nil counts as present.
    package func any(_ index: Int) throws(Failure) -> Value {
        if index >= count { throw .argument(index, "value expected") }
        return self[index]
    }
}
