import Base

/// Compiles a source text in one pass: each statement becomes instructions as soon as it is read. This file handles functions,
/// scopes and blocks; `Compiler+Statements` and `Compiler+Expressions` parse the grammar.
struct Compiler {
    var lexer: Lexer
    var function: FunctionBuilder
    let chunk: ByteString
    let isLibrary: Bool
    /// The number of variables in scope with each name, across all unfinished functions. It identifies a global without searching
    /// those functions.
    var namesInScope: [UnsafeMutableRawPointer: Int] = [:]

    /// Compiles a program to a function without parameters.
    ///
    /// - Parameter name: the source's name in Lua's convention: `@name`, `=name` or the source text itself.
    static func compile(_ source: ByteView, name: ByteView, heap: Heap, isLibrary: Bool = false) throws(SyntaxError) -> Prototype
    {
        let shown = ChunkName.shown(name, ChunkName.runBytes)
        let chunk = shown.withView { heap.makeString($0) }
        let maximum = heap.state.pointee.limits.sourceBytesMax
        if source.count > maximum {
            throw SyntaxError(message: Array("source text of \(source.count) bytes, and \(maximum) are the limit".utf8))
        }
        let main = FunctionBuilder(parent: nil, heap: heap, line: 0)
        main.isVariadic = true
        var compiler = Compiler(
            lexer: Lexer(source, chunk: ChunkName.shown(name, ChunkName.compilerBytes), heap: heap), function: main, chunk: chunk,
            isLibrary: isLibrary)
        try compiler.lexer.advance()
        try compiler.parseChunk()
        if compiler.lexer.token != .endOfSource { throw compiler.lexer.failureNear("'<eof>' expected") }
        return compiler.finishFunction()
    }

    // MARK: errors

    /// Runs a step of the code generator, and adds the position to its error.
    func build<Result>(
        _ body: (FunctionBuilder) throws(FunctionBuilder.BuildError) -> Result
    ) throws(SyntaxError) -> Result {
        function.line = lexer.lastLine
        do throws(FunctionBuilder.BuildError) { return try body(function) } catch { throw lexer.failure(error.text) }
    }

    mutating func enterLevel() throws(SyntaxError) {
        lexer.levels += 1
        if lexer.levels > Lexer.levelsMax { throw lexer.failure("chunk has too many syntax levels") }
        // Memory used for compiling counts towards the run's limit.
        if lexer.heap.isFull { throw SyntaxError(message: [], limit: .memory) }
    }

    mutating func leaveLevel() { lexer.levels -= 1 }

    // MARK: tokens

    mutating func accept(_ token: Token) throws(SyntaxError) -> Bool {
        if lexer.token != token { return false }
        try lexer.advance()
        return true
    }

    mutating func expect(_ token: Token) throws(SyntaxError) {
        if lexer.token != token { throw lexer.failureNear("'\(token.text)' expected") }
        try lexer.advance()
    }

    /// Consumes the token that closes `opening`, which was on `line`.
    mutating func expect(_ token: Token, closing opening: Token, line: Int) throws(SyntaxError) {
        if lexer.token == token { return try lexer.advance() }
        if line == lexer.line { throw lexer.failureNear("'\(token.text)' expected") }
        throw lexer.failureNear("'\(token.text)' expected (to close '\(opening.text)' at line \(line))")
    }

    mutating func expectName() throws(SyntaxError) -> ByteString {
        if lexer.token != .name { throw lexer.failureNear("'<name>' expected") }
        let name = lexer.string
        try lexer.advance()
        return name
    }

    // MARK: variables

    /// Declares a variable that comes into scope with `activate`.
    mutating func declare(_ name: ByteString, pending: Int) throws(SyntaxError) {
        if function.scope.count + pending + 1 > FunctionBuilder.variablesMax {
            throw lexer.failure(function.limitError(FunctionBuilder.variablesMax, "local variables").text)
        }
        function.variables.append(.init(name: name, register: -1))
    }

    mutating func declare(_ name: StaticString, pending: Int) throws(SyntaxError) {
        try declare(lexer.intern(ByteView(name)), pending: pending)
    }

    /// Brings the last `count` declared variables into scope.
    mutating func activate(_ count: Int) {
        for index in (function.variables.count - count)..<function.variables.count {
            function.variables[index].register = function.scope.count
            function.variables[index].start = function.code.count
            function.scope.append(index)
            namesInScope[function.variables[index].name.object, default: 0] += 1
        }
    }

    mutating func endScope(to count: Int) {
        while function.scope.count > count {
            let index = function.scope.removeLast()
            function.variables[index].end = function.code.count
            namesInScope[function.variables[index].name.object, default: 0] -= 1
        }
    }

    /// Resolves a name to a local variable, a variable of an enclosing function, or a global.
    mutating func variable(_ name: ByteString) throws(SyntaxError) -> Expression {
        if namesInScope[name.object, default: 0] > 0, let found = try find(name, in: function, isInnermost: true) { return found }
        return Expression(.global, try build { builder throws(FunctionBuilder.BuildError) in try builder.constant(Value(name)) })
    }

    private func find(_ name: ByteString, in function: FunctionBuilder, isInnermost: Bool) throws(SyntaxError) -> Expression? {
        for index in function.scope.reversed() where function.variables[index].name.object == name.object {
            let register = function.variables[index].register
            if !isInnermost, let block = function.blocks.lastIndex(where: { $0.variableCount <= register }) {
                function.blocks[block].hasCaptured = true
            }
            return Expression(.local, register)
        }
        if let known = function.captures.firstIndex(where: { $0.name.object == name.object }) {
            return Expression(.captured, known)
        }
        guard let parent = function.parent, let found = try find(name, in: parent, isInnermost: false) else { return nil }
        if function.captures.count == FunctionBuilder.capturesMax {
            throw lexer.failure(function.limitError(FunctionBuilder.capturesMax, "upvalues").text)
        }
        function.captures.append((name, found.kind == .local, found.place))
        return Expression(.captured, function.captures.count - 1)
    }

    // MARK: blocks and functions

    func enterBlock(isLoop: Bool) {
        function.blocks.append(.init(variableCount: function.scope.count, isLoop: isLoop))
    }

    mutating func leaveBlock() {
        let block = function.blocks.removeLast()
        endScope(to: block.variableCount)
        function.line = lexer.lastLine
        if block.hasCaptured { function.emit(Instruction(.close, a: block.variableCount)) }
        function.freeRegister = function.scope.count
        function.patchToHere(block.breaks)
    }

    /// Finishes the current function and returns to the enclosing one.
    mutating func finishFunction() -> Prototype {
        function.line = lexer.lastLine
        function.emit(Instruction(.returnNone))
        endScope(to: 0)
        let prototype = lexer.heap.makePrototype(function, chunk: chunk, isLibrary: isLibrary)
        if let parent = function.parent {
            parent.children.append(prototype)
            function = parent
        }
        return prototype
    }

    /// Parses a function's parameters and body, starting at the opening parenthesis.
    mutating func parseFunctionBody(isMethod: Bool, line: Int) throws(SyntaxError) -> Expression {
        let builder = FunctionBuilder(parent: function, heap: lexer.heap, line: line)
        function = builder
        try expect(.openParenthesis)
        var count = 0
        if isMethod {
            try declare("self", pending: 0)
            count = 1
        }
        if lexer.token != .closeParenthesis {
            repeat {
                if try accept(.dots) {
                    builder.isVariadic = true
                    break
                }
                if lexer.token != .name { throw lexer.failureNear("<name> or '...' expected") }
                try declare(try expectName(), pending: count)
                count += 1
            } while try accept(.comma)
        }
        builder.parameterCount = count
        if builder.isVariadic {
            try declare("arg", pending: count)
            builder.needsArgumentTable = true
            count += 1
        }
        activate(count)
        _ = try build { builder throws(FunctionBuilder.BuildError) in try builder.reserve(count) }
        try expect(.closeParenthesis)
        try parseChunk()
        try expect(.end, closing: .function, line: line)
        _ = finishFunction()
        let number = function.children.count - 1
        return Expression(.relocatable, try build { builder in builder.emit(Instruction(.closure, d: number)) })
    }
}
