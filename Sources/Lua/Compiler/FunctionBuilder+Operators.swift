import Base

/// Operators and conditions.
extension FunctionBuilder {
    enum Binary: Int {
        // These are in the same order as the arithmetic opcodes of `Operation`.
        case add, subtract, multiply, divide, modulo, power
        case concat, notEqual, equal, less, lessEqual, greater, greaterEqual, and, or

        /// The operator's left and right precedence. Powers and concatenation group from the right.
        var priority: (left: Int, right: Int) {
            switch self {
            case .add, .subtract: (6, 6)
            case .multiply, .divide, .modulo: (7, 7)
            case .power: (10, 9)
            case .concat: (5, 4)
            case .notEqual, .equal, .less, .lessEqual, .greater, .greaterEqual: (3, 3)
            case .and: (2, 2)
            case .or: (1, 1)
            }
        }
    }

    enum Unary {
        case negate, not, length
        static let priority = 8
    }

    // MARK: conditions

    private func invert(_ expression: Expression) {
        check(code[expression.place].operation.isConditional, "a condition ends with a conditional jump")
        code[expression.place].operation = code[expression.place].operation.opposite
    }

    /// Emits a jump that is taken if the expression's truth value equals `truth`.
    private func jumpOn(_ expression: inout Expression, _ truth: Bool) throws(BuildError) -> Int {
        if expression.kind == .relocatable, code[expression.place].operation == .not, expression.place == code.count - 1 {
            // Fold "not" into the jump by inverting it.
            let register = code[expression.place].b
            code.removeLast()
            lines.removeLast()
            return emit(Instruction(truth ? .jumpIfFalse : .jumpIfTrue, b: register, d: FunctionBuilder.noJump))
        }
        try dischargeToAnyRegister(&expression)
        free(expression)
        return emit(
            Instruction(
                truth ? .keepIfTrue : .keepIfFalse, a: FunctionBuilder.noRegister, b: expression.place, d: FunctionBuilder.noJump)
        )
    }

    /// Falls through if the expression is true, and jumps if it is false.
    func goIfTrue(_ expression: inout Expression) throws(BuildError) {
        dischargeVariable(&expression)
        var exit = FunctionBuilder.noJump
        switch expression.kind {
        case .number, .string, .true: break
        case .jump:
            invert(expression)
            exit = expression.place
        default: exit = try jumpOn(&expression, false)
        }
        join(&expression.falseJumps, exit)
        patchToHere(expression.trueJumps)
        expression.trueJumps = FunctionBuilder.noJump
    }

    /// Falls through if the expression is false, and jumps if it is true.
    func goIfFalse(_ expression: inout Expression) throws(BuildError) {
        dischargeVariable(&expression)
        var exit = FunctionBuilder.noJump
        switch expression.kind {
        case .nil, .false: break
        case .jump: exit = expression.place
        default: exit = try jumpOn(&expression, true)
        }
        join(&expression.trueJumps, exit)
        patchToHere(expression.falseJumps)
        expression.falseJumps = FunctionBuilder.noJump
    }

    private func negateTruth(_ expression: inout Expression) throws(BuildError) {
        dischargeVariable(&expression)
        switch expression.kind {
        case .nil, .false: expression.kind = .true
        case .number, .string, .true: expression.kind = .false
        case .jump: invert(expression)
        default:
            try dischargeToAnyRegister(&expression)
            free(expression)
            expression.place = emit(Instruction(.not, b: expression.place))
            expression.kind = .relocatable
        }
        swap(&expression.trueJumps, &expression.falseJumps)
        dropValues(expression.trueJumps)
        dropValues(expression.falseJumps)
    }

    // MARK: operators

    func prefix(_ operation: Unary, _ expression: inout Expression) throws(BuildError) {
        if operation == .not { return try negateTruth(&expression) }
        if operation == .negate && expression.isNumeral {
            expression.number = -expression.number
            return
        }
        let register = try putIntoAnyRegister(&expression)
        free(expression)
        expression = Expression(.relocatable, emit(Instruction(operation == .negate ? .negate : .length, b: register)))
    }

    /// Emits the code that comes between the two operands.
    func infix(_ operation: Binary, _ left: inout Expression) throws(BuildError) {
        switch operation {
        case .and: try goIfTrue(&left)
        case .or: try goIfFalse(&left)
        case .concat: try putIntoNextRegister(&left)
        default:
            // Keep a numeric literal out of registers: it may become a constant operand or be folded.
            if !left.isNumeral { try putIntoAnyRegister(&left) }
        }
    }

    /// Emits the code that follows the two operands. The result replaces the left one.
    func postfix(_ operation: Binary, _ left: inout Expression, _ right: inout Expression) throws(BuildError) {
        switch operation {
        case .and:
            dischargeVariable(&right)
            join(&right.falseJumps, left.falseJumps)
            left = right
        case .or:
            dischargeVariable(&right)
            join(&right.trueJumps, left.trueJumps)
            left = right
        case .concat:
            try putIntoValue(&right)
            if right.kind == .relocatable, code[right.place].operation == .concat {
                // "a .. (b .. c)" is one instruction.
                free(left)
                code[right.place].b = left.place
                left = Expression(.relocatable, right.place)
            } else {
                try putIntoNextRegister(&right)
                free(right)
                free(left)
                left = Expression(.relocatable, emit(Instruction(.concat, b: left.place, c: right.place)))
            }
        case .equal: try compare(.jumpIfEqual, &left, &right, swapsConstant: true)
        case .notEqual: try compare(.jumpIfNotEqual, &left, &right, swapsConstant: true)
        case .less: try compare(.jumpIfLess, &left, &right)
        case .lessEqual: try compare(.jumpIfLessEqual, &left, &right)
        case .greater: try compareSwapped(.jumpIfLess, &left, &right)
        case .greaterEqual: try compareSwapped(.jumpIfLessEqual, &left, &right)
        default: try arithmetic(operation, &left, &right)
        }
    }

    private func arithmetic(_ operation: Binary, _ left: inout Expression, _ right: inout Expression) throws(BuildError) {
        if left.isNumeral && right.isNumeral, let result = FunctionBuilder.fold(operation, left.number, right.number) {
            left.number = result
            return
        }
        // The right operand was compiled last, so its register is freed first. The left operand is a constant or already in a
        // register.
        let second = try operand(&right, allowsAll: false)
        var first = try operand(&left, allowsAll: false)
        if case .constant = second, case .constant = first { first = .register(try putIntoAnyRegister(&left)) }
        let base = Operation.add.rawValue + UInt8(operation.rawValue) * 3
        let instruction: Instruction
        switch (first, second) {
        case (.register(let b), .register(let c)): instruction = Instruction(Operation(rawValue: base) ?? .add, b: b, c: c)
        case (.register(let b), .constant(let c)): instruction = Instruction(Operation(rawValue: base + 1) ?? .add, b: b, c: c)
        case (.constant(let b), .register(let c)): instruction = Instruction(Operation(rawValue: base + 2) ?? .add, b: b, c: c)
        case (.constant, .constant): unreachable("one operand is in a register")
        }
        freeBoth(left, right)
        left = Expression(.relocatable, emit(instruction))
    }

    private func freeBoth(_ left: Expression, _ right: Expression) {
        if left.kind == .register && right.kind == .register && left.place > right.place {
            free(left)
            free(right)
        } else {
            free(right)
            free(left)
        }
    }

    /// Folds constants, unless the result would be NaN or a division by zero.
    private static func fold(_ operation: Binary, _ left: Double, _ right: Double) -> Double? {
        let result: Double
        switch operation {
        case .add: result = left + right
        case .subtract: result = left - right
        case .multiply: result = left * right
        case .divide where right != 0: result = left / right
        case .modulo where right != 0: result = Arithmetic.modulo(left, right)
        case .power: result = Arithmetic.power(left, right)
        default: return nil
        }
        return result.isNaN ? nil : result
    }

    private func compareSwapped(
        _ operation: Operation, _ left: inout Expression, _ right: inout Expression
    ) throws(BuildError) {
        // Evaluate both operands in source order, since they may have side effects.
        if !left.isNumeral { try putIntoAnyRegister(&left) }
        if !right.isNumeral { try putIntoAnyRegister(&right) }
        try compare(operation, &right, &left)
        swap(&left, &right)
    }

    /// Emits a comparison as a jump. `operation` is the opcode for two registers; its variants with a constant follow it in
    /// `Operation`.
    private func compare(
        _ operation: Operation, _ left: inout Expression, _ right: inout Expression, swapsConstant: Bool = false
    ) throws(BuildError) {
        let second = try operand(&right, allowsAll: swapsConstant)
        var first = try operand(&left, allowsAll: swapsConstant)
        if case .constant = second, case .constant = first { first = .register(try putIntoAnyRegister(&left)) }
        var (a, b, form) = (0, 0, 0)
        switch (first, second) {
        case (.register(let left), .register(let right)): (a, b, form) = (left, right, 0)
        case (.register(let left), .constant(let right)): (a, b, form) = (left, right, 1)
        case (.constant(let left), .register(let right)): (a, b, form) = (right, left, swapsConstant ? 1 : 2)
        case (.constant, .constant): unreachable("one operand is in a register")
        }
        freeBoth(left, right)
        guard let actual = Operation(rawValue: operation.rawValue + UInt8(form * 2)) else { return }
        left = Expression(.jump, emit(Instruction(actual, a: a, b: b, d: FunctionBuilder.noJump)))
    }
}
