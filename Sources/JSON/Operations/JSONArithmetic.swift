/// The operations of JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY.
package enum JSONArithmetic {
    case add
    case multiply
    /// Carries the power function for floats. It must give the same bits on every machine, as that of `Lua` does.
    case power((Double, Double) -> Double)

    /// Two integers give an integer, unless an exponent is negative. It may exceed `Int64.max` only if an operand does.
    func apply(_ left: JSONNumber, _ right: JSONNumber) throws(JSONError) -> JSONNumber {
        if let first = integer(left), let second = integer(right), let result = try apply(first, second) {
            if let signed = Int64(exactly: result) { return .integer(signed) }
            guard max(first, second) > Int64.max, let unsigned = UInt64(exactly: result) else { throw .integerOverflow }
            return .unsigned(unsigned)
        }
        let result: Double =
            switch self {
            case .add: left.double + right.double
            case .multiply: left.double * right.double
            case .power(let function): function(left.double, right.double)
            }
        if !result.isFinite { throw .notFinite }
        return .float(result)
    }

    private func integer(_ number: JSONNumber) -> Int128? {
        switch number {
        case .integer(let value): Int128(value)
        case .unsigned(let value): Int128(value)
        case .float: nil
        }
    }

    private func apply(_ first: Int128, _ second: Int128) throws(JSONError) -> Int128? {
        switch self {
        case .add: first + second
        case .multiply: try product(first, second)
        case .power: second < 0 ? nil : try power(first, second)
        }
    }

    private func product(_ first: Int128, _ second: Int128) throws(JSONError) -> Int128 {
        let (result, overflows): (Int128, Bool) = first.multipliedReportingOverflow(by: second)
        if overflows { throw .integerOverflow }
        return result
    }

    private func power(_ base: Int128, _ exponent: Int128) throws(JSONError) -> Int128 {
        var result: Int128 = 1
        for bit in (0..<128 - exponent.leadingZeroBitCount).reversed() {
            result = try product(result, result)
            if exponent >> bit & 1 == 1 { result = try product(result, base) }
        }
        return result
    }
}
