import Base

extension Compiler {
    /// Parses a list of expressions and returns their number. All but the last are placed in consecutive registers.
    mutating func parseExpressionList(_ last: inout Expression) throws(SyntaxError) -> Int {
        var count = 1
        last = try parseExpression()
        while try accept(.comma) {
            try build { builder throws(FunctionBuilder.BuildError) in try builder.putIntoNextRegister(&last) }
            last = try parseExpression()
            count += 1
        }
        return count
    }

    mutating func parseExpression() throws(SyntaxError) -> Expression { try parseOperators(limit: 0).0 }

    private var unaryOperator: FunctionBuilder.Unary? {
        switch lexer.token {
        case .not: .not
        case .minus: .negate
        case .length: .length
        default: nil
        }
    }

    private var binaryOperator: FunctionBuilder.Binary? {
        switch lexer.token {
        case .plus: .add
        case .minus: .subtract
        case .times: .multiply
        case .divide: .divide
        case .modulo: .modulo
        case .power: .power
        case .concat: .concat
        case .notEqual: .notEqual
        case .equal: .equal
        case .less: .less
        case .lessEqual: .lessEqual
        case .greater: .greater
        case .greaterEqual: .greaterEqual
        case .and: .and
        case .or: .or
        default: nil
        }
    }

    /// Parses an expression whose operators have a precedence above `limit`. Also returns the operator that follows it.
    private mutating func parseOperators(limit: Int) throws(SyntaxError) -> (Expression, FunctionBuilder.Binary?) {
        try enterLevel()
        var left: Expression
        if let unary = unaryOperator {
            try lexer.advance()
            left = try parseOperators(limit: FunctionBuilder.Unary.priority).0
            try build { builder throws(FunctionBuilder.BuildError) in try builder.prefix(unary, &left) }
        } else {
            left = try parseSimple()
        }
        var next = binaryOperator
        while let binary = next, binary.priority.left > limit {
            try lexer.advance()
            try build { builder throws(FunctionBuilder.BuildError) in try builder.infix(binary, &left) }
            var right: Expression
            (right, next) = try parseOperators(limit: binary.priority.right)
            try build { builder throws(FunctionBuilder.BuildError) in try builder.postfix(binary, &left, &right) }
        }
        leaveLevel()
        return (left, next)
    }

    private mutating func parseSimple() throws(SyntaxError) -> Expression {
        var result: Expression
        switch lexer.token {
        case .number:
            result = Expression(.number)
            result.number = lexer.number
        case .string: result = stringExpression(lexer.string)
        case .nil: result = Expression(.nil)
        case .true: result = Expression(.true)
        case .false: result = Expression(.false)
        case .dots:
            if !function.isVariadic { throw lexer.failureNear("cannot use '...' outside a vararg function") }
            function.needsArgumentTable = false
            function.line = lexer.lastLine
            result = Expression(.varargs, function.emit(Instruction(.varargs, b: 1)))
        case .openBrace: return try parseTable()
        case .function:
            try lexer.advance()
            return try parseFunctionBody(isMethod: false, line: lexer.line)
        default: return try parsePrimary()
        }
        try lexer.advance()
        return result
    }

    private func stringExpression(_ string: ByteString) -> Expression {
        var result = Expression(.string)
        result.string = string
        return result
    }

    /// Parses a name or a parenthesized expression, and any field accesses, indexes and calls after it.
    mutating func parsePrimary() throws(SyntaxError) -> Expression {
        var result: Expression
        let line = lexer.line
        switch lexer.token {
        case .openParenthesis:
            try lexer.advance()
            result = try parseExpression()
            try expect(.closeParenthesis, closing: .openParenthesis, line: line)
            function.line = lexer.lastLine
            function.dischargeVariable(&result)
        case .name: result = try variable(try expectName())
        default: throw lexer.failureNear("unexpected symbol")
        }
        while true {
            switch lexer.token {
            case .dot: try parseField(&result)
            case .openBracket:
                try build { builder throws(FunctionBuilder.BuildError) in _ = try builder.putIntoAnyRegister(&result) }
                var key = try parseKey()
                try build { builder throws(FunctionBuilder.BuildError) in try builder.index(&result, by: &key) }
            case .colon:
                try lexer.advance()
                let name = try expectName()
                try build { builder throws(FunctionBuilder.BuildError) in try builder.selectMethod(&result, name) }
                try parseArguments(&result)
            case .openParenthesis, .string, .openBrace:
                try build { builder throws(FunctionBuilder.BuildError) in try builder.putIntoNextRegister(&result) }
                try parseArguments(&result)
            default: return result
            }
        }
    }

    /// Parses `.name` after a table expression.
    mutating func parseField(_ table: inout Expression) throws(SyntaxError) {
        try build { builder throws(FunctionBuilder.BuildError) in _ = try builder.putIntoAnyRegister(&table) }
        try lexer.advance()
        var key = stringExpression(try expectName())
        try build { builder throws(FunctionBuilder.BuildError) in try builder.index(&table, by: &key) }
    }

    private mutating func parseKey() throws(SyntaxError) -> Expression {
        try lexer.advance()
        var key = try parseExpression()
        try build { builder throws(FunctionBuilder.BuildError) in try builder.putIntoValue(&key) }
        try expect(.closeBracket)
        return key
    }

    private mutating func parseArguments(_ called: inout Expression) throws(SyntaxError) {
        var last = Expression(.void)
        let line = lexer.line
        switch lexer.token {
        case .openParenthesis:
            if line != lexer.lastLine { throw lexer.failureNear("ambiguous syntax (function call x new statement)") }
            try lexer.advance()
            if lexer.token != .closeParenthesis { _ = try parseExpressionList(&last) }
            try expect(.closeParenthesis, closing: .openParenthesis, line: line)
        case .openBrace: last = try parseTable()
        case .string:
            last = stringExpression(lexer.string)
            try lexer.advance()
        default: throw lexer.failureNear("function arguments expected")
        }
        let base = called.place
        called = Expression(
            .call,
            try build { builder throws(FunctionBuilder.BuildError) in
                var count = 0
                if last.hasManyValues {
                    try builder.setResults(&last, -1)
                } else {
                    if last.kind != .void { try builder.putIntoNextRegister(&last) }
                    count = builder.freeRegister - base
                }
                builder.line = line
                let position = builder.emit(Instruction(.call, a: base, b: count, c: 2))
                // The call replaces the function and its arguments with one result.
                builder.freeRegister = base + 1
                return position
            })
    }

    // MARK: tables

    private mutating func parseTable() throws(SyntaxError) -> Expression {
        let line = lexer.line
        function.line = lexer.lastLine
        let position = function.emit(Instruction(.newTable))
        var table = Expression(.relocatable, position)
        try build { builder throws(FunctionBuilder.BuildError) in try builder.putIntoNextRegister(&table) }
        try expect(.openBrace)
        var item = Expression(.void)
        var (elements, stored, fields) = (0, 0, 0)
        while lexer.token != .closeBrace {
            // Store the previous list item.
            if item.kind != .void {
                try build { builder throws(FunctionBuilder.BuildError) in try builder.putIntoNextRegister(&item) }
                item = Expression(.void)
                if elements - stored == FunctionBuilder.elementsPerStore {
                    storeElements(table.place, elements, &stored, isOpen: false)
                }
            }
            let free = function.freeRegister
            if lexer.token == .openBracket {
                try parseTableField(table, try parseKey())
                fields += 1
                function.freeRegister = free
            } else if lexer.token == .name, try lexer.peek() == .assign {
                try parseTableField(table, stringExpression(try expectName()))
                fields += 1
                function.freeRegister = free
            } else {
                item = try parseExpression()
                elements += 1
            }
            let separated = try accept(.comma)
            if !separated, try !accept(.semicolon) { break }
        }
        try expect(.closeBrace, closing: .openBrace, line: line)
        let isOpen = item.hasManyValues
        if item.kind != .void {
            try build { builder throws(FunctionBuilder.BuildError) in
                if isOpen { try builder.setResults(&item, -1) } else { try builder.putIntoNextRegister(&item) }
            }
            storeElements(table.place, elements, &stored, isOpen: isOpen)
        } else if elements > stored {
            storeElements(table.place, elements, &stored, isOpen: false)
        }
        // The number of values of a trailing call or `...` is known only at run time.
        function.code[position].b = Instruction.packed(isOpen ? elements - 1 : elements)
        function.code[position].c = Instruction.packed(fields)
        return table
    }

    private mutating func storeElements(_ table: Int, _ elements: Int, _ stored: inout Int, isOpen: Bool) {
        function.line = lexer.lastLine
        function.emit(Instruction(.setList, a: table, b: isOpen ? 0 : elements - stored, d: stored))
        stored = elements
        function.freeRegister = table + 1
    }

    private mutating func parseTableField(_ table: Expression, _ key: Expression) throws(SyntaxError) {
        var (target, key) = (table, key)
        try build { builder throws(FunctionBuilder.BuildError) in try builder.index(&target, by: &key) }
        try expect(.assign)
        var value = try parseExpression()
        try build { builder throws(FunctionBuilder.BuildError) in try builder.store(&value, in: target) }
    }
}

extension FunctionBuilder {
    /// The number of table constructor elements that are batched in registers before one instruction stores them.
    static let elementsPerStore = 50

    /// Emits `table:name`, which puts the function and the table (its first argument) into two new registers.
    func selectMethod(_ table: inout Expression, _ name: ByteString) throws(BuildError) {
        try putIntoAnyRegister(&table)
        free(table)
        let number = try constant(Value(name))
        if number >= 1 << 16 { throw BuildError(text: "constant table overflow") }
        let register = freeRegister
        try reserve(2)
        emit(Instruction(.method, a: register, b: table.place, c: number))
        table = Expression(.register, register)
    }
}
