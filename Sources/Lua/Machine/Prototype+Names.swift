import Base

/// Finds variable names for error messages as Lua 5.1 does, by searching for the instruction that set a register.
extension Prototype {
    enum NameKind {
        case local, global, field, upvalue, method
    }

    func name(ofRegister register: Int, at position: Int) -> (kind: NameKind, name: [UInt8])? {
        if let variable = variable(register, at: position) { return (.local, variable.view.array) }
        guard let setter = lastSetter(of: register, before: position) else { return nil }
        let instruction = fields.pointee.code[setter]
        switch instruction.operation {
        case .getGlobal: return (.global, constantName(instruction.d))
        case .getField: return (.field, constantName(instruction.c))
        case .getIndex, .getElement: return (.field, [UInt8(ascii: "?")])
        case .method: return (.method, constantName(instruction.c))
        case .getCaptured: return (.upvalue, ByteString(fields.pointee.captures[instruction.b].name).view.array)
        case .move: return instruction.b < instruction.a ? name(ofRegister: instruction.b, at: setter) : nil
        default: return nil
        }
    }

    private func constantName(_ position: Int) -> [UInt8] { ByteString(fields.pointee.constants[position].address).view.array }

    /// The last instruction that sets a register on the path to `end`, taking every forward jump that does not pass it.
    private func lastSetter(of register: Int, before end: Int) -> Int? {
        var last: Int?
        var position = 0
        while position < end {
            let instruction = fields.pointee.code[position]
            if instruction.sets(register) { last = position }
            if instruction.operation == .jump || instruction.operation.isConditional || instruction.operation == .forPrepare {
                let target = position + 1 + instruction.d
                if instruction.d > 0 && target <= end {
                    position = target
                    continue
                }
            }
            position += 1
        }
        return last
    }
}

extension Instruction {
    /// Whether the instruction changes a register.
    fileprivate func sets(_ register: Int) -> Bool {
        switch operation {
        case .setCaptured, .setGlobal, .setIndex, .setField, .setElement, .jump, .returnMany, .returnNone, .returnOne, .setList,
            .close:
            false
        case .loadNil: register >= a && register <= b
        case .method: register == a || register == a + 1
        case .call, .tailCall, .varargs: register >= a
        case .forEach: register >= a + 3
        case .forPrepare, .forLoop: register >= a && register <= a + 3
        case .keepIfTrue, .keepIfFalse: register == a
        // Lua 5.1 treats a test as a change, so that an error in "(a or b) + 1" names neither variable.
        case .jumpIfTrue, .jumpIfFalse: register == b
        default: !operation.isConditional && register == a
        }
    }
}
