/// The operations of JSON.NUMINCRBY, JSON.NUMMULTBY and JSON.NUMPOWBY.
package enum JSONArithmetic {
    case add
    case multiply
    /// Carries the power function for floats. It must give the same bits on every machine, as that of `Lua` does.
    case power((Double, Double) -> Double)

    /// Two signed 64-bit integers give an integer, unless an exponent is negative. All other operands give a float.
    func apply(_ left: JSONNumber, _ right: JSONNumber) throws(JSONError) -> JSONNumber {
        if case .integer(let first) = left, case .integer(let second) = right {
            switch self {
            case .add: return .integer(try exact(first.addingReportingOverflow(second)))
            case .multiply: return .integer(try exact(first.multipliedReportingOverflow(by: second)))
            case .power: if second >= 0 { return .integer(try power(first, second)) }
            }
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

    private func exact(_ result: (partialValue: Int64, overflow: Bool)) throws(JSONError) -> Int64 {
        if result.overflow { throw .integerOverflow }
        return result.partialValue
    }

    private func power(_ base: Int64, _ exponent: Int64) throws(JSONError) -> Int64 {
        var result: Int64 = 1
        for bit in (0..<64 - exponent.leadingZeroBitCount).reversed() {
            result = try exact(result.multipliedReportingOverflow(by: result))
            if exponent >> bit & 1 == 1 { result = try exact(result.multipliedReportingOverflow(by: base)) }
        }
        return result
    }
}
