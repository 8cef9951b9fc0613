import Base

extension Library {
    /// The `math` library.
    package static let math = Library(
        "math",
        [
            ("abs", { call throws(Failure) in call.push(try call.number(0).magnitude) }),
            ("acos", { call throws(Failure) in call.push(ElementaryFunctions.acos(try call.number(0))) }),
            ("asin", { call throws(Failure) in call.push(ElementaryFunctions.asin(try call.number(0))) }),
            ("atan", { call throws(Failure) in call.push(ElementaryFunctions.atan(try call.number(0))) }),
            ("atan2", { call throws(Failure) in call.push(ElementaryFunctions.atan2(try call.number(0), try call.number(1))) }),
            ("ceil", { call throws(Failure) in call.push(-(-(try call.number(0))).floored) }),
            ("cos", { call throws(Failure) in call.push(ElementaryFunctions.cos(try call.number(0))) }),
            ("cosh", { call throws(Failure) in call.push(ElementaryFunctions.cosh(try call.number(0))) }),
            ("deg", { call throws(Failure) in call.push(try call.number(0) / MathLibrary.degree) }),
            ("exp", { call throws(Failure) in call.push(ElementaryFunctions.exp(try call.number(0))) }),
            ("floor", { call throws(Failure) in call.push(try call.number(0).floored) }),
            ("fmod", MathLibrary.fmod), ("frexp", MathLibrary.frexp), ("ldexp", MathLibrary.ldexp),
            ("log", { call throws(Failure) in call.push(ElementaryFunctions.log(try call.number(0))) }),
            ("log10", { call throws(Failure) in call.push(ElementaryFunctions.log10(try call.number(0))) }),
            ("max", MathLibrary.max), ("min", MathLibrary.min), ("modf", MathLibrary.modf),
            ("pow", { call throws(Failure) in call.push(ElementaryFunctions.pow(try call.number(0), try call.number(1))) }),
            ("rad", { call throws(Failure) in call.push(try call.number(0) * MathLibrary.degree) }),
            ("random", MathLibrary.random), ("randomseed", MathLibrary.randomseed),
            ("sin", { call throws(Failure) in call.push(ElementaryFunctions.sin(try call.number(0))) }),
            ("sinh", { call throws(Failure) in call.push(ElementaryFunctions.sinh(try call.number(0))) }),
            ("sqrt", { call throws(Failure) in call.push(try call.number(0).squareRoot()) }),
            ("tan", { call throws(Failure) in call.push(ElementaryFunctions.tan(try call.number(0))) }),
            ("tanh", { call throws(Failure) in call.push(ElementaryFunctions.tanh(try call.number(0))) }),
        ],
        constants: [("huge", Value(Double.infinity)), ("pi", Value(Double.pi))])
}

enum MathLibrary {
    /// One degree in radians.
    static let degree = Double.pi / 180

    static func fmod(_ call: inout Call) throws(Failure) {
        call.push(ElementaryFunctions.fmod(try call.number(0), try call.number(1)))
    }

    static func max(_ call: inout Call) throws(Failure) {
        var result = try call.number(0)
        for index in stride(from: 1, to: call.count, by: 1) {
            let number = try call.number(index)
            if number > result { result = number }
        }
        call.push(result)
    }

    static func min(_ call: inout Call) throws(Failure) {
        var result = try call.number(0)
        for index in stride(from: 1, to: call.count, by: 1) {
            let number = try call.number(index)
            if number < result { result = number }
        }
        call.push(result)
    }

    static func modf(_ call: inout Call) throws(Failure) {
        let number = try call.number(0)
        let whole = number < 0 ? -(-number).floored : number.floored
        call.push(whole)
        call.push(
            number.isInfinite ? (number < 0 ? -0.0 : 0) : number - whole == 0 && number.sign == .minus ? -0.0 : number - whole)
    }

    /// Splits a number into a significand from 0.5 to 1 and a binary exponent.
    static func frexp(_ call: inout Call) throws(Failure) {
        let number = try call.number(0)
        if number == 0 || !number.isFinite {
            call.push(number)
            return call.push(0)
        }
        let exponent = Int(number.exponent) + 1
        call.push(ElementaryFunctions.scaled(number, exponent: -exponent))
        call.push(exponent)
    }

    static func ldexp(_ call: inout Call) throws(Failure) {
        let number = try call.number(0)
        call.push(ElementaryFunctions.scaled(number, exponent: Int(Int32(truncatingIfNeeded: try call.integer(1)))))
    }

    // MARK: random numbers

    /// The next random fraction from POSIX `lrand48`, the generator that Redis uses for scripts, so a seed gives the same numbers
    /// as in Redis. Its state is the low 48 bits of the run's generator.
    private static func nextFraction(_ call: Call) -> Double {
        let state = (call.random.state &* 0x5_DEEC_E66D &+ 0xB) & 0xFFFF_FFFF_FFFF
        call.random.state = state
        let limit = UInt64(Int32.max)
        return Double((state >> 17) % limit) / Double(limit)
    }

    /// The generator for a run. Seed 0 gives the state of a newly started Redis.
    static func generator(seed: UInt64) -> RandomGenerator { RandomGenerator(seed: seed << 16 ^ 0x1234_ABCD_330E) }

    static func randomseed(_ call: inout Call) throws(Failure) {
        call.random = RandomGenerator(seed: UInt64(truncatingIfNeeded: try call.integer(0)) << 16 | 0x330E)
    }

    static func random(_ call: inout Call) throws(Failure) {
        let fraction = nextFraction(call)
        switch call.count {
        case 0: call.push(fraction)
        case 1:
            let upper = Int32(truncatingIfNeeded: try call.integer(0))
            if upper < 1 { throw .argument(0, "interval is empty") }
            call.push((fraction * Double(upper)).floored + 1)
        case 2:
            let lower = Int32(truncatingIfNeeded: try call.integer(0))
            let upper = Int32(truncatingIfNeeded: try call.integer(1))
            if lower > upper { throw .argument(1, "interval is empty") }
            call.push((fraction * Double(upper &- lower &+ 1)).floored + Double(lower))
        default: throw .message("wrong number of arguments")
        }
    }
}
