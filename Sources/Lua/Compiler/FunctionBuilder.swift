import Base

/// The code of one function while it is compiled: instructions, constants, registers and variables.
///
/// Registers are a stack: variables below, temporary values above. Jumps whose target isn't known yet form linked lists: each
/// stores the position of the next one in its offset field.
final class FunctionBuilder {
    /// The end of a list of jumps.
    static let noJump = -1
    /// Marks a register operand that is not assigned yet.
    static let noRegister = 255
    static let registersMax = 250
    static let variablesMax = 200
    static let capturesMax = 60
    static let constantsMax = 1 << 18

    struct Variable {
        var name: ByteString
        var register: Int
        var start = 0
        var end = 0
    }

    struct Block {
        /// The number of variables that were in scope when the block began.
        var variableCount: Int
        var isLoop: Bool
        var hasCaptured = false
        var breaks = FunctionBuilder.noJump
    }

    let parent: FunctionBuilder?
    let heap: Heap
    let lineDefined: Int
    var code: [Instruction] = []
    var lines: [UInt32] = []
    var constants: [Value] = []
    /// Maps each constant to its index in `constants`.
    private let constantNumbers: Table
    private var nilConstant: Int?
    var children: [Prototype] = []
    var captures: [(name: ByteString, isLocal: Bool, place: Int)] = []
    var parameterCount = 0
    var isVariadic = false
    /// Whether a table `arg` holds the variable arguments, as in Lua 5.0.
    var needsArgumentTable = false
    /// The variables in scope, as indexes into `variables`.
    var scope: [Int] = []
    var variables: [Variable] = []
    var blocks: [Block] = []
    var freeRegister = 0
    var stackSize = 2
    /// The last jump target. Instructions before it must not be merged with later ones.
    private var lastTarget = -1
    /// The source line that is recorded for the next instructions.
    var line = 1

    init(parent: FunctionBuilder?, heap: Heap, line: Int) {
        self.parent = parent
        self.heap = heap
        lineDefined = line
        self.line = line
        constantNumbers = heap.makeTable()
    }

    func limitError(_ limit: Int, _ what: String) -> BuildError {
        BuildError(
            text: (lineDefined == 0 ? "main function" : "function at line \(lineDefined)") + " has more than \(limit) \(what)")
    }

    /// A compiler limit was exceeded; the parser adds the position.
    struct BuildError: Error {
        let text: String
    }

    // MARK: code

    @discardableResult
    func emit(_ instruction: Instruction) -> Int {
        code.append(instruction)
        lines.append(UInt32(line))
        return code.count - 1
    }

    /// Returns a constant's index, reusing an equal one. The lookup table treats -0 as 0, so a function keeps whichever came
    /// first, as in Lua 5.1.
    func constant(_ value: Value) throws(BuildError) -> Int {
        if value.isNil, let nilConstant { return nilConstant }
        if let number = constantNumbers.get(value, heap).number { return Int(number) }
        if constants.count == FunctionBuilder.constantsMax { throw BuildError(text: "constant table overflow") }
        constants.append(value)
        if value.isNil {
            nilConstant = constants.count - 1
        } else {
            do { try constantNumbers.set(value, Value(constants.count - 1), heap) } catch {
                unreachable("a constant is usable as a table key")
            }
        }
        return constants.count - 1
    }

    // MARK: registers

    func reserve(_ count: Int) throws(BuildError) {
        if freeRegister + count > FunctionBuilder.registersMax { throw BuildError(text: "function or expression too complex") }
        freeRegister += count
        stackSize = max(stackSize, freeRegister)
    }

    /// Frees a register, unless it holds a variable. Registers are freed in the reverse order of their reservation.
    func free(_ register: Int) {
        if register >= activeRegisters {
            freeRegister -= 1
            check(register == freeRegister, "the newest register is freed first")
        }
    }

    /// The number of registers that hold variables in scope.
    var activeRegisters: Int { scope.count }

    func free(_ expression: Expression) { if expression.kind == .register { free(expression.place) } }

    // MARK: jumps

    func jump() -> Int { emit(Instruction(.jump, d: FunctionBuilder.noJump)) }

    /// Marks the next instruction as a jump target and returns its position.
    func label() -> Int {
        lastTarget = code.count
        return code.count
    }

    /// Adds the jumps of `other` to a list. The shorter list goes first, or a long chain of `or` would take quadratic time.
    func join(_ list: inout Int, _ other: Int) {
        if other == FunctionBuilder.noJump { return }
        if list == FunctionBuilder.noJump {
            list = other
            return
        }
        var (last, otherLast) = (list, other)
        while code[last].d != FunctionBuilder.noJump {
            if code[otherLast].d == FunctionBuilder.noJump {
                code[otherLast].d = list
                list = other
                return
            }
            (last, otherLast) = (code[last].d, code[otherLast].d)
        }
        code[last].d = other
    }

    func patch(_ list: Int, to target: Int) { patch(list, target, FunctionBuilder.noRegister, target) }

    func patchToHere(_ list: Int) { if list != FunctionBuilder.noJump { patch(list, to: label()) } }

    /// Sets the targets of a list of jumps. Jumps that carry a value (`keepIfTrue`, `keepIfFalse`) store it in `register` and go
    /// to `valueTarget`. The others go to `otherTarget`.
    func patch(_ list: Int, _ valueTarget: Int, _ register: Int, _ otherTarget: Int) {
        var position = list
        while position != FunctionBuilder.noJump {
            let next = code[position].d
            let target = setKeptRegister(position, register) ? valueTarget : otherTarget
            code[position].d = target - position - 1
            position = next
        }
    }

    /// Sets the destination register of a jump that carries a value, or makes it a plain jump if no copy is needed. Returns false
    /// for other jumps.
    @discardableResult
    private func setKeptRegister(_ position: Int, _ register: Int) -> Bool {
        let operation = code[position].operation
        guard operation == .keepIfTrue || operation == .keepIfFalse else { return false }
        if register != FunctionBuilder.noRegister && register != code[position].b {
            code[position].a = register
        } else {
            code[position].operation = operation == .keepIfTrue ? .jumpIfTrue : .jumpIfFalse
        }
        return true
    }

    /// Turns the jumps in a list that carry a value into plain jumps.
    func dropValues(_ list: Int) {
        var position = list
        while position != FunctionBuilder.noJump {
            setKeptRegister(position, FunctionBuilder.noRegister)
            position = code[position].d
        }
    }

    /// Whether any jump in the list carries no value.
    func needsValue(_ list: Int) -> Bool {
        var position = list
        while position != FunctionBuilder.noJump {
            let operation = code[position].operation
            if operation != .keepIfTrue && operation != .keepIfFalse { return true }
            position = code[position].d
        }
        return false
    }

    // MARK: values

    func loadNil(from first: Int, count: Int) {
        if code.count > lastTarget, let last = code.last, last.operation == .loadNil, last.a <= first, first <= last.b + 1 {
            code[code.count - 1].b = max(last.b, first + count - 1)
            return
        }
        emit(Instruction(.loadNil, a: first, b: first + count - 1))
    }

    /// Sets how many results a call or `...` produces; -1 means all.
    func setResults(_ expression: inout Expression, _ count: Int) throws(BuildError) {
        if expression.kind == .call {
            code[expression.place].c = count + 1
        } else if expression.kind == .varargs {
            code[expression.place].b = count + 1
            code[expression.place].a = freeRegister
            try reserve(1)
        }
    }

    func setOneResult(_ expression: inout Expression) {
        if expression.kind == .call {
            expression.kind = .register
            expression.place = code[expression.place].a
        } else if expression.kind == .varargs {
            code[expression.place].b = 2
            expression.kind = .relocatable
        }
    }

    /// Turns a reference to a variable or table element into a value, emitting a load if necessary.
    func dischargeVariable(_ expression: inout Expression) {
        switch expression.kind {
        case .local: expression.kind = .register
        case .captured: relocate(&expression, Instruction(.getCaptured, b: expression.place))
        case .global: relocate(&expression, Instruction(.getGlobal, d: expression.place))
        case .indexed:
            let table = expression.place
            switch expression.key {
            case .register(let key):
                // Free the more recently reserved register first.
                free(max(table, key))
                free(min(table, key))
                relocate(&expression, Instruction(.getIndex, b: table, c: key))
            case .field(let constant):
                free(table)
                relocate(&expression, Instruction(.getField, b: table, c: constant))
            case .element(let number):
                free(table)
                relocate(&expression, Instruction(.getElement, b: table, c: number))
            }
        case .call, .varargs: setOneResult(&expression)
        default: break
        }
    }

    private func relocate(_ expression: inout Expression, _ instruction: Instruction) {
        expression.place = emit(instruction)
        expression.kind = .relocatable
    }

    /// Puts the value into a register, ignoring the expression's pending jumps.
    private func discharge(_ expression: inout Expression, to register: Int) throws(BuildError) {
        dischargeVariable(&expression)
        switch expression.kind {
        case .nil: loadNil(from: register, count: 1)
        case .true, .false: emit(Instruction(.loadBoolean, a: register, b: expression.kind == .true ? 1 : 0))
        case .number: emit(Instruction(.loadConstant, a: register, d: try constant(Value(expression.number))))
        case .string: emit(Instruction(.loadConstant, a: register, d: try constant(expression.stringValue)))
        case .relocatable: code[expression.place].a = register
        case .register: if expression.place != register { emit(Instruction(.move, a: register, b: expression.place)) }
        default: return
        }
        expression.kind = .register
        expression.place = register
    }

    /// Puts the value into any register, ignoring the expression's pending jumps.
    func dischargeToAnyRegister(_ expression: inout Expression) throws(BuildError) {
        if expression.kind == .register { return }
        try reserve(1)
        try discharge(&expression, to: freeRegister - 1)
    }

    /// Puts the value into a register on every path out of the expression, including its pending jumps.
    private func put(_ expression: inout Expression, into register: Int) throws(BuildError) {
        try discharge(&expression, to: register)
        if expression.kind == .jump { join(&expression.trueJumps, expression.place) }
        if expression.hasJumps {
            var falseTarget = FunctionBuilder.noJump
            var trueTarget = FunctionBuilder.noJump
            if needsValue(expression.trueJumps) || needsValue(expression.falseJumps) {
                let over = expression.kind == .jump ? FunctionBuilder.noJump : jump()
                _ = label()
                falseTarget = emit(Instruction(.loadBoolean, a: register, b: 0, c: 1))
                _ = label()
                trueTarget = emit(Instruction(.loadBoolean, a: register, b: 1))
                patchToHere(over)
            }
            let end = label()
            patch(expression.falseJumps, end, register, falseTarget)
            patch(expression.trueJumps, end, register, trueTarget)
        }
        expression = Expression(.register, register)
    }

    func putIntoNextRegister(_ expression: inout Expression) throws(BuildError) {
        dischargeVariable(&expression)
        free(expression)
        try reserve(1)
        try put(&expression, into: freeRegister - 1)
    }

    @discardableResult
    func putIntoAnyRegister(_ expression: inout Expression) throws(BuildError) -> Int {
        dischargeVariable(&expression)
        if expression.kind == .register {
            if !expression.hasJumps { return expression.place }
            if expression.place >= activeRegisters {
                try put(&expression, into: expression.place)
                return expression.place
            }
        }
        try putIntoNextRegister(&expression)
        return expression.place
    }

    func putIntoValue(_ expression: inout Expression) throws(BuildError) {
        if expression.hasJumps { try putIntoAnyRegister(&expression) } else { dischargeVariable(&expression) }
    }

    /// An instruction's operand: a register, or a constant whose index fits in the instruction.
    enum Operand {
        case register(Int)
        case constant(Int)
    }

    /// - Parameter allowsAll: whether nil, booleans and strings may be constant operands too. Otherwise only numbers may.
    func operand(_ expression: inout Expression, allowsAll: Bool) throws(BuildError) -> Operand {
        try putIntoValue(&expression)
        if !expression.hasJumps, constants.count < 1 << 16 {
            switch expression.kind {
            case .number: return .constant(try constant(Value(expression.number)))
            case .string where allowsAll: return .constant(try constant(expression.stringValue))
            case .nil where allowsAll: return .constant(try constant(.nil))
            case .true where allowsAll: return .constant(try constant(.true))
            case .false where allowsAll: return .constant(try constant(.false))
            default: break
            }
        }
        return .register(try putIntoAnyRegister(&expression))
    }

    /// Stores the value of an expression in a variable or an element.
    func store(_ value: inout Expression, in variable: Expression) throws(BuildError) {
        switch variable.kind {
        case .local:
            free(value)
            try put(&value, into: variable.place)
            return
        case .captured: emit(Instruction(.setCaptured, a: try putIntoAnyRegister(&value), b: variable.place))
        case .global: emit(Instruction(.setGlobal, a: try putIntoAnyRegister(&value), d: variable.place))
        default:
            let source = try operand(&value, allowsAll: true)
            let (place, isConstant) =
                switch source {
                case .register(let register): (register, false)
                case .constant(let constant): (constant, true)
                }
            let (operation, key) =
                switch variable.key {
                case .register(let key): (Operation.setIndex, key)
                case .field(let key): (Operation.setField, key)
                case .element(let key): (Operation.setElement, key)
                }
            emit(Instruction(operation, a: variable.place, b: key, c: place, isConstant: isConstant))
        }
        free(value)
    }

    /// Turns `table`, which must be in a register, into the expression `table[key]`.
    func index(_ table: inout Expression, by key: inout Expression) throws(BuildError) {
        if !key.hasJumps && constants.count < 1 << 16 {
            if key.kind == .string {
                table.key = .field(try constant(key.stringValue))
                table.kind = .indexed
                return
            }
            if key.kind == .number && key.number >= 1 && key.number < 65536 && key.number.isWhole {
                table.key = .element(Int(key.number))
                table.kind = .indexed
                return
            }
        }
        table.key = .register(try putIntoAnyRegister(&key))
        table.kind = .indexed
    }
}

extension Expression {
    /// The value of a string expression.
    var stringValue: Value {
        guard let string else { return .nil }
        return Value(string)
    }
}
