import Base

/// Generates programs that cover the whole language from a seed. They terminate, and their output depends neither on addresses
/// nor on the order of `pairs`. Types are random, so many expressions fail. Each statement runs in a `pcall`, and its error
/// message is part of the output.
struct ProgramGenerator {
    private var random: RandomGenerator
    private var scopes: [[String]] = [[]]
    private var text = ""
    private var depth = 0
    private var loops = 0
    private var names = 0
    private var isVariadic = false

    /// Whether to include closures in loops, coroutines, methods and computed keys.
    private let isWide: Bool

    init(seed: UInt64, isWide: Bool) {
        random = RandomGenerator(seed: seed)
        self.isWide = isWide
    }

    private static let header = """
        local function show(v)
          local t = type(v)
          if t == "table" or t == "function" or t == "thread" then return t end
          return tostring(v)
        end
        local function out(...)
          local parts = {}
          for i = 1, select("#", ...) do parts[i] = show((select(i, ...))) end
          print(table.concat(parts, " "))
        end
        local events = {
          __add = function(a, b) return 7 end, __sub = function(a, b) return a end, __mul = function() return "mul" end,
          __concat = function(a, b) return show(a) .. "&" .. show(b) end, __unm = function() return -1 end,
          __index = function(t, k) return k end, __newindex = function(t, k, v) rawset(t, k, show(v)) end,
          __call = function(self, ...) return select("#", ...), ... end, __eq = function() return true end,
          __lt = function(a, b) return true end, __len = function() return 99 end,
        }
        local function object() return setmetatable({n = 1}, events) end
        g1 = 10 g2 = "text" g3 = {x = 1, y = {z = "deep"}, 5, 6, 7}
        function g4(a, b, ...) return b, a, select("#", ...) end
        local total = 0
        calls = 0

        """

    mutating func program() -> String {
        text = ProgramGenerator.header
        for number in 0..<12 {
            line("out(\(number), pcall(function(...)")
            isVariadic = true
            scopes.append([])
            for _ in 0..<(2 + random.index(below: 6)) { statement() }
            line("return \(list(3))")
            scopes.removeLast()
            line("end, 1, \"a\", nil, 4))")
        }
        line("out(total)")
        return text
    }

    private mutating func line(_ code: String) { text += String(repeating: " ", count: depth) + code + "\n" }

    private mutating func pick(_ choices: [String]) -> String { choices[random.index(below: choices.count)] }

    private mutating func fresh() -> String {
        names += 1
        return "v\(names)"
    }

    private var variables: [String] { scopes.flatMap { $0 } }

    private mutating func variable() -> String {
        let all = variables
        return all.isEmpty || random.chance(1, in: 6) ? pick(["g1", "g2", "g3", "g4", "g5"]) : pick(all)
    }

    // MARK: statements

    private mutating func block(_ count: Int, declaring names: [String] = []) {
        depth += 1
        scopes.append(names)
        for _ in 0..<count { statement() }
        scopes.removeLast()
        depth -= 1
    }

    private mutating func statement() {
        if depth > 5 { return line("total = total + 1") }
        switch random.index(below: isWide ? 28 : 22) {
        case 0...5:
            let new = (0...random.index(below: 3)).map { _ in fresh() }
            line("local \(new.joined(separator: ", ")) = \(list(3))")
            scopes[scopes.count - 1] += new
        case 6, 7: line("\(target()) = \(expression())")
        case 8: line("\(target()), \(target()) = \(list(3))")
        case 9, 10:
            line("if \(expression()) then")
            block(2)
            if random.chance(1, in: 2) {
                line("elseif \(expression()) then")
                block(1)
            }
            if random.chance(1, in: 2) {
                line("else")
                block(2)
            }
            line("end")
        case 11:
            loop("for \(fresh()) = \(random.index(below: 5)), \(random.index(below: 9)), \(1 + random.index(below: 3)) do", "end")
        case 12:
            let (key, value) = (fresh(), fresh())
            loop("for \(key), \(value) in ipairs({\(list(4))}) do", "end", [key, value])
        case 13:
            let counter = fresh()
            line("local \(counter) = 0")
            loop("while \(counter) < 4 do \(counter) = \(counter) + 1", "end")
        case 14:
            let counter = fresh()
            line("local \(counter) = 0")
            loop("repeat \(counter) = \(counter) + 1", "until \(counter) > 3 or \(expression())")
        case 15, 16:
            let name = fresh()
            let parameters = (0..<random.index(below: 4)).map { _ in fresh() }
            let wasVariadic = isVariadic
            let loopsBefore = loops
            loops = 0
            isVariadic = random.chance(1, in: 3)
            line("local function \(name)(\((parameters + (isVariadic ? ["..."] : [])).joined(separator: ", ")))")
            // Prevents infinite recursion.
            line(" calls = calls + 1 if calls > 500 then error('many calls') end")
            block(2, declaring: parameters)
            scopes.append(parameters)
            line(" return \(list(3))")
            scopes.removeLast()
            line("end")
            isVariadic = wasVariadic
            loops = loopsBefore
            scopes[scopes.count - 1].append(name)
        case 17: line("out(\(list(3)))")
        case 18: line("\(variable())(\(list(2)))")
        case 19: line("do local t = {\(list(3))} t[#t + 1] = \(expression()) out(#t, unpack(t)) end")
        case 26: closures()
        case 22: coroutine()
        case 23:
            line("function g3\(pick([".", ":"]))m\(random.index(below: 2))(\(fresh()), ...)")
            line(" calls = calls + 1 if calls > 500 then error('many calls') end")
            line(" return self, arg, \(expression()) end")
        case 24: line("\(target()), \(target()), \(target()) = \(expression()), \(target())")
        case 25: line("out(pcall(\(variable()), \(list(2))))")
        case 20 where loops > 0: line("if \(expression()) then break end")
        default: line("total = total + \(random.index(below: 10))")
        }
    }

    /// Closures that share a loop variable. Some of the loops exit early.
    private mutating func closures() {
        let (made, variable, inner) = (fresh(), fresh(), fresh())
        line("local \(made) = {}")
        let head = pick(["for \(variable) = 1, 4 do", "for _, \(variable) in ipairs({5, 6, 7}) do"])
        line("\(head) local \(inner) = \(variable)")
        line(" \(made)[#\(made) + 1] = function(x) \(inner) = \(inner) + (x or 1) return \(inner), \(variable) end")
        line(" \(made)[#\(made) + 1] = function() \(variable) = \(variable) * 2 return \(inner) end")
        if random.chance(1, in: 2) { line(" if \(inner) == \(2 + random.index(below: 5)) then break end") }
        line("end")
        line("for _, f in ipairs(\(made)) do out(f(\(atom()))) end for _, f in ipairs(\(made)) do out(f()) end")
        scopes[scopes.count - 1].append(made)
    }

    private mutating func coroutine() {
        let (name, parameter) = (fresh(), fresh())
        let wasVariadic = isVariadic
        let loopsBefore = loops
        loops = 0
        isVariadic = true
        line("local \(name) = coroutine.\(pick(["create", "wrap"]))(function(\(parameter), ...)")
        line(" for i = 1, \(1 + random.index(below: 3)) do \(parameter) = coroutine.yield(i, \(parameter), ...) end")
        block(2, declaring: [parameter])
        line(" return \(pick(["coroutine.yield(7)", parameter, "error('end')", "..."])) end)")
        isVariadic = wasVariadic
        loops = loopsBefore
        line("for i = 1, \(1 + random.index(below: 6)) do")
        line(" if type(\(name)) == 'thread' then out(coroutine.resume(\(name), \(list(2)))) out(coroutine.status(\(name)))")
        line(" else out(pcall(\(name), \(list(2)))) end end")
        scopes[scopes.count - 1].append(name)
    }

    private mutating func loop(_ head: String, _ end: String, _ names: [String] = []) {
        line(head)
        loops += 1
        block(2, declaring: names)
        loops -= 1
        line(end)
    }

    private mutating func target() -> String {
        switch random.index(below: 5) {
        case 0: "g5"
        case 1: "\(variable()).x"
        case 2: "\(variable())[\(atom())]"
        default: variable()
        }
    }

    // MARK: expressions

    private mutating func list(_ most: Int, _ level: Int = 0) -> String {
        var parts = (0...random.index(below: most)).map { _ in expression(level) }
        if isVariadic && random.chance(1, in: 8) { parts.append("...") }
        return parts.joined(separator: ", ")
    }

    private mutating func atom() -> String {
        switch random.index(below: 12) {
        case 0...2: pick(["0", "1", "2", "3", "(-1)", "0.5", "1e3", "0x10", "255"])
        case 3: pick(["\"a\"", "\"10\"", "'x y'", "\"\"", "[[long]]", "\"0x1F\""])
        case 4: pick(["nil", "true", "false"])
        case 5: "object()"
        default: variable()
        }
    }

    private mutating func expression(_ level: Int = 0) -> String {
        if level > 3 { return atom() }
        // With more kinds of expressions, the recursion would otherwise not terminate.
        let inner = isWide ? level + 1 : 0
        switch random.index(below: isWide ? 24 : 20) {
        case 20:
            return
                "({[\(expression(level + 1))] = \(expression(level + 1)), \(list(2, inner)); [\(atom())] = \(atom())})[\(atom())]"
        case 21:
            return
                "(\(variable())):\(pick(["m0", "m1", "f", "x"]))\(pick(["()", "{1, 2}", "'s'", "(...)".replacingDots(isVariadic)]))"
        case 22: return "(\(variable())(\(list(2, inner))))"
        case 23: return "#({\(list(3, inner)), nil, \(atom())})"
        case 0...6: return atom()
        case 7, 8: return "\(expression(level + 1)) \(pick(["+", "-", "*", "/", "%"])) \(expression(level + 1))"
        case 9: return "(\(expression(level + 1)) \(pick(["==", "~=", "<", "<=", ">", ">="])) \(expression(level + 1)))"
        case 10, 11: return "(\(expression(level + 1)) \(pick(["and", "or"])) \(expression(level + 1)))"
        case 12: return "(\(expression(level + 1)) .. \(expression(level + 1)))"
        case 13: return "\(pick(["not ", "-", "#"]))\(atom())"
        case 14: return "({\(list(3, inner)), x = \(expression(level + 1))}).\(pick(["x", "y"]))"
        case 15: return "(\(variable()))[\(atom())]"
        case 16: return "(\(variable())).\(pick(["x", "y", "n"]))"
        case 17: return "\(variable())(\(list(2, inner)))"
        case 18:
            let parameter = fresh()
            scopes.append([parameter])
            let wasVariadic = isVariadic
            isVariadic = false
            let body = expression(level + 1)
            isVariadic = wasVariadic
            scopes.removeLast()
            return "(function(\(parameter)) return \(body) end)(\(atom()))"
        default: return "select(\(pick(["1", "2", "-1", "'#'"])), \(list(3, inner)))"
        }
    }
}

extension String {
    /// Removes "..." from the expression in a function that is not variadic.
    fileprivate func replacingDots(_ isVariadic: Bool) -> String { isVariadic ? self : "()" }
}
