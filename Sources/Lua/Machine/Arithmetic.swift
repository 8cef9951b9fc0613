/// Lua's arithmetic operators. They give identical results on every machine.
enum Arithmetic {
    /// `left - floor(left / right) * right`, as Lua 5.1 computes it.
    @inline(__always)
    static func modulo(_ left: Double, _ right: Double) -> Double { left - (left / right).floored * right }

    static func power(_ base: Double, _ exponent: Double) -> Double {
        if exponent == 2 { return base * base }
        return ElementaryFunctions.pow(base, exponent)
    }

    static func compute(_ event: Event, _ left: Double, _ right: Double) -> Double {
        switch event {
        case .add: left + right
        case .subtract: left - right
        case .multiply: left * right
        case .divide: left / right
        case .modulo: modulo(left, right)
        case .power: power(left, right)
        default: -left
        }
    }
}
