import Base

extension Compiler {
    private var endsBlock: Bool {
        switch lexer.token {
        case .else, .elseif, .end, .endOfSource, .until: true
        default: false
        }
    }

    mutating func parseChunk() throws(SyntaxError) {
        try enterLevel()
        var isLast = false
        while !isLast && !endsBlock {
            isLast = try parseStatement()
            _ = try accept(.semicolon)
            function.freeRegister = function.scope.count
        }
        leaveLevel()
    }

    private mutating func parseBlock() throws(SyntaxError) {
        enterBlock(isLoop: false)
        try parseChunk()
        leaveBlock()
    }

    /// Parses a statement. Returns true if it must be the last one in its block (`return` or `break`).
    private mutating func parseStatement() throws(SyntaxError) -> Bool {
        let line = lexer.line
        switch lexer.token {
        case .if: try parseIf(line)
        case .while: try parseWhile(line)
        case .do:
            try lexer.advance()
            try parseBlock()
            try expect(.end, closing: .do, line: line)
        case .for: try parseFor(line)
        case .repeat: try parseRepeat(line)
        case .function: try parseFunction(line)
        case .local:
            try lexer.advance()
            if try accept(.function) { try parseLocalFunction() } else { try parseLocal() }
        case .return:
            try parseReturn()
            return true
        case .break:
            try lexer.advance()
            try parseBreak()
            return true
        default: try parseExpressionStatement()
        }
        return false
    }

    // MARK: conditions and loops

    /// Parses a condition. Returns the list of jumps that are taken if it is false.
    private mutating func parseCondition() throws(SyntaxError) -> Int {
        var condition = try parseExpression()
        if condition.kind == .nil { condition.kind = .false }
        try build { builder throws(FunctionBuilder.BuildError) in try builder.goIfTrue(&condition) }
        return condition.falseJumps
    }

    private mutating func parseIf(_ line: Int) throws(SyntaxError) {
        var exits = FunctionBuilder.noJump
        var next = FunctionBuilder.noJump
        repeat {
            function.patchToHere(next)
            try lexer.advance()
            next = try parseCondition()
            try expect(.then)
            try parseBlock()
            if lexer.token == .elseif || lexer.token == .else {
                function.line = lexer.lastLine
                function.join(&exits, function.jump())
            }
        } while lexer.token == .elseif
        if lexer.token == .else {
            function.patchToHere(next)
            next = FunctionBuilder.noJump
            try lexer.advance()
            try parseBlock()
        }
        function.patchToHere(next)
        function.patchToHere(exits)
        try expect(.end, closing: .if, line: line)
    }

    private mutating func parseWhile(_ line: Int) throws(SyntaxError) {
        try lexer.advance()
        let start = function.label()
        let exit = try parseCondition()
        enterBlock(isLoop: true)
        try expect(.do)
        try parseBlock()
        function.line = lexer.lastLine
        function.patch(function.jump(), to: start)
        try expect(.end, closing: .while, line: line)
        leaveBlock()
        function.patchToHere(exit)
    }

    private mutating func parseRepeat(_ line: Int) throws(SyntaxError) {
        let start = function.label()
        enterBlock(isLoop: true)
        enterBlock(isLoop: false)
        try lexer.advance()
        try parseChunk()
        try expect(.until, closing: .repeat, line: line)
        // The condition sees the block's variables. Loop back with a plain jump, because that is where instructions are counted
        // and the script may pause.
        var condition = try parseExpression()
        try build { builder throws(FunctionBuilder.BuildError) in try builder.goIfFalse(&condition) }
        let captured = function.blocks.last.flatMap { $0.hasCaptured ? $0.variableCount : nil }
        leaveBlock()
        function.patch(function.jump(), to: start)
        function.patchToHere(condition.trueJumps)
        if let captured { function.emit(Instruction(.close, a: captured)) }
        leaveBlock()
    }

    private mutating func parseBreak() throws(SyntaxError) {
        function.line = lexer.lastLine
        guard let loop = function.blocks.lastIndex(where: \.isLoop) else { throw lexer.failureNear("no loop to break") }
        if function.blocks[(loop + 1)...].contains(where: \.hasCaptured) {
            function.emit(Instruction(.close, a: function.blocks[loop].variableCount))
        }
        function.join(&function.blocks[loop].breaks, function.jump())
    }

    private mutating func parseFor(_ line: Int) throws(SyntaxError) {
        enterBlock(isLoop: true)
        try lexer.advance()
        let name = try expectName()
        switch lexer.token {
        case .assign: try parseNumericFor(name, line)
        case .comma, .in: try parseGenericFor(name, line)
        default: throw lexer.failureNear("'=' or 'in' expected")
        }
        try expect(.end, closing: .for, line: line)
        leaveBlock()
    }

    private mutating func parseNumericFor(_ name: ByteString, _ line: Int) throws(SyntaxError) {
        let base = function.freeRegister
        try declare("(for index)", pending: 0)
        try declare("(for limit)", pending: 1)
        try declare("(for step)", pending: 2)
        try lexer.advance()
        try parseIntoRegister()
        try expect(.comma)
        try parseIntoRegister()
        if try accept(.comma) {
            try parseIntoRegister()
        } else {
            try build { builder throws(FunctionBuilder.BuildError) in
                builder.emit(Instruction(.loadConstant, a: builder.freeRegister, d: try builder.constant(Value(1))))
                try builder.reserve(1)
            }
        }
        activate(3)
        try expect(.do)
        function.line = lexer.lastLine
        let prepare = function.emit(Instruction(.forPrepare, a: base, d: FunctionBuilder.noJump))
        try parseForBody([name])
        function.patch(prepare, to: function.label())
        function.line = line
        function.patch(function.emit(Instruction(.forLoop, a: base, d: FunctionBuilder.noJump)), to: prepare + 1)
    }

    private mutating func parseGenericFor(_ first: ByteString, _ line: Int) throws(SyntaxError) {
        let base = function.freeRegister
        for (index, hidden) in (["(for generator)", "(for state)", "(for control)", "(for hint)"] as [StaticString]).enumerated()
        {
            try declare(hidden, pending: index)
        }
        var names = [first]
        while try accept(.comma) { names.append(try expectName()) }
        try expect(.in)
        let valuesLine = lexer.line
        var last = Expression(.void)
        let count = try parseExpressionList(&last)
        try adjust(variables: 3, values: count, &last)
        try build { builder throws(FunctionBuilder.BuildError) in try builder.reserve(1) }
        activate(4)
        try expect(.do)
        function.line = lexer.lastLine
        let prepare = function.jump()
        try parseForBody(names)
        function.patchToHere(prepare)
        function.line = valuesLine
        function.patch(
            function.emit(Instruction(.forEach, a: base, b: names.count, d: FunctionBuilder.noJump)), to: prepare + 1)
    }

    private mutating func parseForBody(_ names: [ByteString]) throws(SyntaxError) {
        enterBlock(isLoop: false)
        for (index, name) in names.enumerated() { try declare(name, pending: index) }
        activate(names.count)
        try build { builder throws(FunctionBuilder.BuildError) in try builder.reserve(names.count) }
        try parseBlock()
        leaveBlock()
    }

    private mutating func parseIntoRegister() throws(SyntaxError) {
        var value = try parseExpression()
        try build { builder throws(FunctionBuilder.BuildError) in try builder.putIntoNextRegister(&value) }
    }

    // MARK: functions and variables

    private mutating func parseFunction(_ line: Int) throws(SyntaxError) {
        try lexer.advance()
        var target = try variable(try expectName())
        var isMethod = false
        while lexer.token == .dot || lexer.token == .colon {
            isMethod = lexer.token == .colon
            try parseField(&target)
            if isMethod { break }
        }
        var body = try parseFunctionBody(isMethod: isMethod, line: line)
        try build { builder throws(FunctionBuilder.BuildError) in
            builder.line = line
            try builder.store(&body, in: target)
        }
    }

    private mutating func parseLocalFunction() throws(SyntaxError) {
        // Declare the name before the body, so that the function can call itself.
        try declare(try expectName(), pending: 0)
        try build { builder throws(FunctionBuilder.BuildError) in try builder.reserve(1) }
        activate(1)
        let register = function.freeRegister - 1
        var body = try parseFunctionBody(isMethod: false, line: lexer.line)
        try build { builder throws(FunctionBuilder.BuildError) in try builder.store(&body, in: Expression(.local, register)) }
        // Error messages can use the name from here on.
        if let index = function.scope.last { function.variables[index].start = function.code.count }
    }

    private mutating func parseLocal() throws(SyntaxError) {
        var variables = 0
        repeat {
            try declare(try expectName(), pending: variables)
            variables += 1
        } while try accept(.comma)
        var last = Expression(.void)
        let values = try accept(.assign) ? try parseExpressionList(&last) : 0
        try adjust(variables: variables, values: values, &last)
        activate(variables)
    }

    /// Adjusts a list of values to the number of variables, padding with nil. `last` is the last value, which is not in a
    /// register yet.
    mutating func adjust(variables: Int, values: Int, _ last: inout Expression) throws(SyntaxError) {
        var extra = variables - values
        try build { builder throws(FunctionBuilder.BuildError) in
            if last.hasManyValues {
                extra = max(extra + 1, 0)
                try builder.setResults(&last, extra)
                if extra > 1 { try builder.reserve(extra - 1) }
                return
            }
            if last.kind != .void { try builder.putIntoNextRegister(&last) }
            if extra > 0 {
                let register = builder.freeRegister
                try builder.reserve(extra)
                builder.loadNil(from: register, count: extra)
            }
        }
    }

    private mutating func parseReturn() throws(SyntaxError) {
        try lexer.advance()
        if endsBlock || lexer.token == .semicolon {
            function.line = lexer.lastLine
            function.emit(Instruction(.returnNone))
            return
        }
        var last = Expression(.void)
        let count = try parseExpressionList(&last)
        try build { builder throws(FunctionBuilder.BuildError) in
            let first = builder.scope.count
            if last.hasManyValues {
                try builder.setResults(&last, -1)
                if last.kind == .call && count == 1 {
                    builder.code[last.place].operation = .tailCall
                    check(builder.code[last.place].a == first, "a tail call's registers follow the local variables")
                }
                builder.emit(Instruction(.returnMany, a: first, b: 0))
            } else if count == 1 {
                builder.emit(Instruction(.returnOne, a: try builder.putIntoAnyRegister(&last)))
            } else {
                try builder.putIntoNextRegister(&last)
                check(count == builder.freeRegister - first, "the values' registers follow the local variables")
                builder.emit(Instruction(.returnMany, a: first, b: count + 1))
            }
        }
    }

    // MARK: assignments and calls

    private mutating func parseExpressionStatement() throws(SyntaxError) {
        let first = try parsePrimary()
        if first.kind == .call {
            function.code[first.place].c = 1
            return
        }
        try parseAssignment([first])
    }

    private mutating func parseAssignment(_ targets: [Expression]) throws(SyntaxError) {
        var targets = targets
        while true {
            guard let last = targets.last,
                last.kind == .local || last.kind == .captured || last.kind == .global || last.kind == .indexed
            else { throw lexer.failureNear("syntax error") }
            guard try accept(.comma) else { break }
            let next = try parsePrimary()
            if next.kind == .local { try keep(next.place, for: &targets) }
            targets.append(next)
            if lexer.levels + targets.count > Lexer.levelsMax {
                throw lexer.failure(function.limitError(Lexer.levelsMax - lexer.levels, "variables in assignment").text)
            }
        }
        try expect(.assign)
        var last = Expression(.void)
        let count = try parseExpressionList(&last)
        if count == targets.count {
            // The last value goes straight to its variable.
            let target = targets.removeLast()
            try build { builder throws(FunctionBuilder.BuildError) in
                builder.setOneResult(&last)
                try builder.store(&last, in: target)
            }
        } else {
            try adjust(variables: targets.count, values: count, &last)
            if count > targets.count { function.freeRegister -= count - targets.count }
        }
        while let target = targets.popLast() {
            try build { builder throws(FunctionBuilder.BuildError) in
                var value = Expression(.register, builder.freeRegister - 1)
                try builder.store(&value, in: target)
            }
        }
    }

    /// In `t[i], i = …`, the first target uses the old values of `t` and `i`. If an earlier target uses `register`, this copies
    /// the register before the assignment overwrites it.
    private mutating func keep(_ register: Int, for targets: inout [Expression]) throws(SyntaxError) {
        let copy = function.freeRegister
        var isUsed = false
        for index in targets.indices where targets[index].kind == .indexed {
            if targets[index].place == register {
                targets[index].place = copy
                isUsed = true
            }
            if case .register(register) = targets[index].key {
                targets[index].key = .register(copy)
                isUsed = true
            }
        }
        if !isUsed { return }
        try build { builder throws(FunctionBuilder.BuildError) in
            builder.emit(Instruction(.move, a: copy, b: register))
            try builder.reserve(1)
        }
    }
}
