/// An eight-byte instruction: the opcode, the 8-bit operand `a`, the 16-bit operand `b`, and either the 16-bit `c` or the 32-bit
/// `d`.
///
/// In the comments on `Operation`, R is a register and K is a constant. A jump's offset is relative to the next instruction.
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
    /// R[a] = b != 0; skips the next instruction if c != 0
    case loadBoolean
    /// R[a] = K[d]
    case loadConstant
    /// Get: R[a] = captured variable b. Set: the reverse.
    case getCaptured, setCaptured
    /// Get: R[a] = global K[d]. Set: the reverse.
    case getGlobal, setGlobal
    /// R[a] = R[b][key], where the key is R[c], the string K[c] or the integer c, respectively
    case getIndex, getField, getElement
    /// R[a][key] = R[c] or K[c], where the key is R[b], the string K[b] or the integer b, respectively
    case setIndex, setField, setElement
    /// R[a] = {} with capacity for b array elements and c other keys, both encoded by `Instruction.packed`
    case newTable
    /// R[a + 1] = R[b]; R[a] = R[b][K[c]], where K[c] is a string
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

    // Conditional jumps, in pairs: each is at an even offset from `jumpIfEqual` and is followed by its opposite. They compare
    // R[a] with R[b], R[a] with K[b] (`…Constant`), or K[b] with R[a] (`jumpIfConstant…`).
    case jumpIfEqual, jumpIfNotEqual
    case jumpIfEqualConstant, jumpIfNotEqualConstant
    case jumpIfLess, jumpIfNotLess
    case jumpIfLessConstant, jumpIfNotLessConstant
    case jumpIfConstantLess, jumpIfNotConstantLess
    case jumpIfLessEqual, jumpIfNotLessEqual
    case jumpIfLessEqualConstant, jumpIfNotLessEqualConstant
    case jumpIfConstantLessEqual, jumpIfNotConstantLessEqual
    /// Jumps depending on the truth value of R[b].
    case jumpIfTrue, jumpIfFalse
    /// Like `jumpIfTrue` and `jumpIfFalse`, but also sets R[a] = R[b] if the jump is taken.
    case keepIfTrue, keepIfFalse

    /// Calls R[a] with the b - 1 arguments after it (b = 0: up to the stack top), and keeps c - 1 results (c = 0: all).
    case call
    /// Calls R[a] with b - 1 arguments and returns its results.
    case tailCall
    /// Returns the b - 1 values starting at R[a] (b = 0: up to the stack top), no value, or R[a], respectively.
    case returnMany, returnNone, returnOne
    /// The numeric `for` loop: counter R[a], limit R[a + 1], step R[a + 2], loop variable R[a + 3].
    case forPrepare, forLoop
    /// The generic `for` loop with b variables: R[a + 4]… = R[a](R[a + 1], R[a + 2]). Jumps back unless the first result is nil.
    /// R[a + 3] is a position hint for `next`.
    case forEach
    /// R[a][d + 1…] = the b values after R[a] (b = 0: up to the stack top)
    case setList
    /// Closes upvalues: moves the captured variables in R[a] and above off the stack.
    case close
    /// R[a] = a new closure of nested function d
    case closure
    /// R[a]… = b - 1 of the variable arguments (b = 0: all)
    case varargs

    /// Whether the instruction is a conditional jump.
    var isConditional: Bool { rawValue >= Operation.jumpIfEqual.rawValue && rawValue <= Operation.keepIfFalse.rawValue }

    /// The conditional jump with the opposite condition.
    var opposite: Operation {
        let first = Operation.jumpIfEqual.rawValue
        return unsafeBitCast((rawValue - first) ^ 1 + first, to: Operation.self)
    }
}
