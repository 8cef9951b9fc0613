/// A parsed expression whose value may not be in a register yet. Code generation is deferred as long as possible, so that a
/// constant can become an operand and a comparison can become a jump.
struct Expression {
    enum Kind {
        /// No value.
        case void
        case `nil`, `true`, `false`
        /// The numeric constant in `number`.
        case number
        /// The string constant in `string`.
        case string
        /// The variable in register `place`.
        case local
        /// The captured variable with index `place`.
        case captured
        /// The global variable whose name is the constant with index `place`.
        case global
        /// The element `key` of the table in register `place`.
        case indexed
        /// A conditional jump at `place`, taken if the expression is true.
        case jump
        /// The instruction at `place` computes the value. Its destination register is not chosen yet.
        case relocatable
        /// The value is in register `place`.
        case register
        /// The call or `...` instruction at `place`.
        case call, varargs
    }

    enum Key {
        case register(Int)
        /// The index of a string constant.
        case field(Int)
        /// A small integer.
        case element(Int)
    }

    var kind: Kind
    var place = 0
    var key = Key.element(0)
    var number: Double = 0
    var string: ByteString?
    /// The heads of two lists of jumps out of the expression: those taken if it is true, and those taken if it is false.
    var trueJumps = FunctionBuilder.noJump
    var falseJumps = FunctionBuilder.noJump

    init(_ kind: Kind, _ position: Int = 0) {
        self.kind = kind
        self.place = position
    }

    var hasJumps: Bool { trueJumps != falseJumps }
    var isNumeral: Bool { kind == .number && !hasJumps }
    var hasManyValues: Bool { kind == .call || kind == .varargs }
}
