/// One instruction: eight bytes. The operation, a register `a`, and `b` and `c` of 16 bits each; or `b` and the 32 bits of `d`.
///
/// R is a register, K a constant. A jump's offset is relative to the next instruction.
struct Instruction {
    var bits: UInt64

    @inline(__always)
    init(_ operation: Operation, a: Int = 0, b: Int = 0, c: Int = 0, isConstant: Bool = false) {
        bits = UInt64(operation.rawValue) | UInt64(UInt8(a)) << 8 | UInt64(UInt16(b)) << 16 | UInt64(UInt16(c)) << 32
        if isConstant { bits |= 1 << 48 }
    }

    init(_ operation: Operation, a: Int = 0, b: Int = 0, d: Int) {
        bits =
            UInt64(operation.rawValue) | UInt64(UInt8(a)) << 8 | UInt64(UInt16(b)) << 16
            | UInt64(UInt32(bitPattern: Int32(d))) << 32
    }

    @inline(__always)
    var operation: Operation {
        get { unsafeBitCast(UInt8(truncatingIfNeeded: bits), to: Operation.self) }
        set { bits = bits & ~0xFF | UInt64(newValue.rawValue) }
    }
    @inline(__always)
    var a: Int {
        get { Int(UInt8(truncatingIfNeeded: bits >> 8)) }
        set { bits = bits & ~0xFF00 | UInt64(UInt8(newValue)) << 8 }
    }
    @inline(__always)
    var b: Int {
        get { Int(UInt16(truncatingIfNeeded: bits >> 16)) }
        set { bits = bits & ~0xFFFF_0000 | UInt64(UInt16(newValue)) << 16 }
    }
    @inline(__always)
    var c: Int {
        get { Int(UInt16(truncatingIfNeeded: bits >> 32)) }
        set { bits = bits & ~0xFFFF_0000_0000 | UInt64(UInt16(newValue)) << 32 }
    }
    @inline(__always)
    var d: Int {
        get { Int(Int32(truncatingIfNeeded: Int64(bitPattern: bits) >> 32)) }
        set { bits = bits & 0xFFFF_FFFF | UInt64(UInt32(bitPattern: Int32(newValue))) << 32 }
    }
    /// Encodes a size as a 4-bit mantissa and an exponent, rounded up, as in Lua 5.1.
    static func packed(_ size: Int) -> Int {
        var (digits, exponent) = (size, 0)
        while digits >= 16 {
            digits = (digits + 1) >> 1
            exponent += 1
        }
        return exponent << 8 | digits
    }

    static func unpacked(_ size: Int) -> Int { (size & 0xFF) << (size >> 8) }

    /// Whether `c` is a constant.
    @inline(__always)
    var isConstant: Bool { bits >> 48 != 0 }
}

/// The opcodes. Their order matters where noted.
enum Operation: UInt8, CaseIterable {
    /// R[a] = R[b]
    case move
    /// R[a] … R[b] = nil
    case loadNil
    /// R[a] = b != 0; the next instruction is left out if c != 0
    case loadBoolean
    /// R[a] = K[d]
    case loadConstant
    /// R[a] = captured variable b, and the other way round
    case getCaptured, setCaptured
    /// R[a] = global K[d], and the other way round
    case getGlobal, setGlobal
    /// R[a] = R[b][R[c]], R[b][K[c]] with a string, R[b][c]
    case getIndex, getField, getElement
    /// R[a][R[b]], R[a][K[b]] with a string, R[a][b] = R[c] or K[c]
    case setIndex, setField, setElement
    /// R[a] = {} with room for b values in the array, c others, both packed
    case newTable
    /// R[a + 1] = R[b], R[a] = R[b][K[c]] with a string
    case method

    // Arithmetic in three forms, in this order: R[b] and R[c]; R[b] and K[c]; K[b] and R[c].
    case add, addConstant, constantAdd
    case subtract, subtractConstant, constantSubtract
    case multiply, multiplyConstant, constantMultiply
    case divide, divideConstant, constantDivide
    case modulo, moduloConstant, constantModulo
    case power, powerConstant, constantPower

    /// R[a] = -R[b], not R[b], #R[b]
    case negate, not, length
    /// R[a] = R[b] .. … .. R[c]
    case concat
    case jump

    // Conditional jumps: each is followed by its opposite, and all begin at an even number. R[a] with R[b], R[a] with K[b], K[b]
    // with R[a].
    case jumpIfEqual, jumpIfNotEqual
    case jumpIfEqualConstant, jumpIfNotEqualConstant
    case jumpIfLess, jumpIfNotLess
    case jumpIfLessConstant, jumpIfNotLessConstant
    case jumpIfConstantLess, jumpIfNotConstantLess
    case jumpIfLessEqual, jumpIfNotLessEqual
    case jumpIfLessEqualConstant, jumpIfNotLessEqualConstant
    case jumpIfConstantLessEqual, jumpIfNotConstantLessEqual
    /// By the truth of R[b].
    case jumpIfTrue, jumpIfFalse
    /// The same, and R[a] = R[b] where it jumps.
    case keepIfTrue, keepIfFalse

    /// Calls R[a] with b - 1 arguments after it (0: up to the top) for c - 1 results (0: all).
    case call
    /// Returns what R[a] gives for b - 1 arguments.
    case tailCall
    /// Returns b - 1 values from R[a] on (0: up to the top); none; R[a].
    case returnMany, returnNone, returnOne
    /// R[a], limit R[a + 1], step R[a + 2], variable R[a + 3]
    case forPrepare, forLoop
    /// R[a + 4]… = R[a](R[a + 1], R[a + 2]), b variables; jumps while the first isn't nil. R[a + 3] is a hint for `next`.
    case forEach
    /// R[a][d + 1…] = b values after R[a] (0: up to the top)
    case setList
    /// Moves the captured variables from R[a] on off the stack (closes upvalues).
    case close
    /// R[a] = function d made here
    case closure
    /// R[a]… = b - 1 of the variable arguments (0: all)
    case varargs

    /// Whether the instruction is a conditional jump.
    var isConditional: Bool { rawValue >= Operation.jumpIfEqual.rawValue && rawValue <= Operation.keepIfFalse.rawValue }

    /// The conditional jump that is taken where this one isn't.
    var opposite: Operation {
        let first = Operation.jumpIfEqual.rawValue
        return unsafeBitCast((rawValue - first) ^ 1 + first, to: Operation.self)
    }
}
