/// What the compiler knows of an expression whose value isn't in a register yet. Code for it is put off as long as it can be: a
/// constant may become an operand, a comparison a jump.
struct Expression {
    enum Kind {
        /// No value.
        case void
        case `nil`, `true`, `false`
        /// `number`
        case number
        /// `string`
        case string
        /// The variable in register `place`.
        case local
        /// The captured variable number `place`.
        case captured
        /// The global variable that constant `place` names.
        case global
        /// An element of the table in register `place`, by `key`.
        case indexed
        /// A conditional jump at `place`, taken if the expression is true.
        case jump
        /// The instruction at `place` gives the value and can put it into any register.
        case relocatable
        /// The value lies in register `place`.
        case register
        /// The call, or the `...`, at `place`.
        case call, varargs
    }

    enum Key {
        case register(Int)
        /// A string among the constants.
        case field(Int)
        /// A small integer.
        case element(Int)
    }

    var kind: Kind
    var place = 0
    var key = Key.element(0)
    var number: Double = 0
    var string: ByteString?
    /// Jumps out of the expression that are taken if it is true, and false: the first of a list.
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
