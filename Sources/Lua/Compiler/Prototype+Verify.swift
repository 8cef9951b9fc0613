import Base

extension Prototype {
    /// Verifies what the interpreter assumes without checking: every register is in the frame; every constant, captured variable,
    /// function and jump target exists; and the last instruction is a return. A compiler bug then crashes here instead of
    /// corrupting memory.
    func verify() {
        let count = Int(fields.pointee.codeCount)
        check(count > 0 && fields.pointee.code[count - 1].operation == .returnNone, "a function ends with a return")
        let parameters = Int(fields.pointee.parameterCount) + (fields.pointee.isVariadic ? 1 : 0)
        check(parameters <= Int(fields.pointee.stackSize), "parameters, and \"arg\", lie in registers")
        check(fields.pointee.stackSize <= FunctionBuilder.registersMax, "a frame has a bounded size")
        for index in 0..<Int(fields.pointee.childCount) {
            let child = Prototype(fields.pointee.children[index]).fields
            for number in 0..<Int(child.pointee.captureCount) {
                let capture = child.pointee.captures[number]
                check(
                    capture.place < (capture.isLocal ? fields.pointee.stackSize : fields.pointee.captureCount),
                    "a captured register or variable exists")
            }
        }
        for position in 0..<count { verify(fields.pointee.code[position], position, count) }
    }

    private func register(_ register: Int, _ more: Int = 0) {
        check(register + more < Int(fields.pointee.stackSize), "a register lies in its frame")
    }

    private func constant(_ constant: Int) {
        check(constant >= 0 && constant < Int(fields.pointee.constantCount), "a constant exists")
    }

    /// Checks that the constant at `position` exists and is a string.
    private func field(_ position: Int) {
        constant(position)
        check(fields.pointee.constants[position].isString, "the name of a field is a string")
    }

    private func number(_ position: Int) {
        constant(position)
        check(fields.pointee.constants[position].isNumber, "a constant operand is a number")
    }

    private func target(_ instruction: Instruction, _ position: Int, _ count: Int) {
        let target = position + 1 + instruction.d
        check(target >= 0 && target < count, "a jump leads into its function")
        check(instruction.d >= 0 || !instruction.operation.isConditional, "a conditional jump leads forward")
    }

    private func verify(_ instruction: Instruction, _ position: Int, _ count: Int) {
        let (a, b, c) = (instruction.a, instruction.b, instruction.c)
        let operation = instruction.operation
        switch operation {
        case .move, .negate, .not, .length:
            register(a)
            register(b)
        case .loadNil:
            register(b)
            check(a <= b, "a range has a first register")
        case .loadBoolean:
            register(a)
            check(position + 1 + (c != 0 ? 1 : 0) < count, "an instruction follows")
        case .loadConstant:
            register(a)
            constant(instruction.d)
        case .getCaptured, .setCaptured:
            register(a)
            check(b < Int(fields.pointee.captureCount), "a captured variable exists")
        case .getGlobal, .setGlobal:
            register(a)
            field(instruction.d)
        case .getIndex:
            for each in [a, b, c] { register(each) }
        case .getField, .getElement, .method:
            register(a, operation == .method ? 1 : 0)
            register(b)
            if operation != .getElement { field(c) }
        case .setIndex, .setField, .setElement:
            register(a)
            if operation == .setIndex { register(b) }
            if operation == .setField { field(b) }
            if instruction.isConstant { constant(c) } else { register(c) }
        case .newTable: register(a)
        case .add, .subtract, .multiply, .divide, .modulo, .power, .concat:
            for each in [a, b, c] { register(each) }
            check(operation != .concat || b < c, "a concatenation has at least two operands")
        case .addConstant, .subtractConstant, .multiplyConstant, .divideConstant, .moduloConstant, .powerConstant:
            register(a)
            register(b)
            number(c)
        case .constantAdd, .constantSubtract, .constantMultiply, .constantDivide, .constantModulo, .constantPower:
            register(a)
            number(b)
            register(c)
        case .jump: target(instruction, position, count)
        case .jumpIfEqual, .jumpIfNotEqual, .jumpIfLess, .jumpIfNotLess, .jumpIfLessEqual, .jumpIfNotLessEqual:
            register(a)
            register(b)
            target(instruction, position, count)
        case .jumpIfEqualConstant, .jumpIfNotEqualConstant:
            register(a)
            constant(b)
            target(instruction, position, count)
        case .jumpIfLessConstant, .jumpIfNotLessConstant, .jumpIfConstantLess, .jumpIfNotConstantLess, .jumpIfLessEqualConstant,
            .jumpIfNotLessEqualConstant, .jumpIfConstantLessEqual, .jumpIfNotConstantLessEqual:
            register(a)
            number(b)
            target(instruction, position, count)
        case .jumpIfTrue, .jumpIfFalse:
            register(b)
            target(instruction, position, count)
        case .keepIfTrue, .keepIfFalse:
            register(a)
            register(b)
            target(instruction, position, count)
        case .call: register(a, max(b - 1, c - 2, 0))
        case .tailCall: register(a, max(b - 1, 0))
        case .setList:
            register(a, b)
            check(instruction.d >= 0, "a list's start index is valid")
        case .returnMany: if b != 1 { register(a, max(b - 2, 0)) }
        case .returnNone: break
        case .returnOne: register(a)
        case .forPrepare, .forLoop:
            register(a, 3)
            target(instruction, position, count)
        case .forEach:
            register(a, b + 3)
            check(b > 0, "a generic loop has at least one variable")
            target(instruction, position, count)
        case .close: register(a)
        case .closure:
            register(a)
            check(
                instruction.d >= 0 && instruction.d < Int(fields.pointee.childCount), "a nested function's index is within bounds"
            )
        case .varargs: register(a, max(b - 2, 0))
        }
    }
}
