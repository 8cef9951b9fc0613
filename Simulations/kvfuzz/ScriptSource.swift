import Base

/// Generates Lua programs. Most of them run, many hit a limit, and some are not valid Lua.
///
/// Expressions usually have the expected type, so that programs get far. Input for the libraries (JSON, MessagePack, structs,
/// patterns) is first encoded by the library itself and then damaged.
struct ScriptSource {
    private var random: RandomGenerator
    private var text = ""
    /// The remaining budget of statements and expressions.
    private var budget = 0

    /// The start of every program.
    private static let prelude = """
        local a, b, c, d, f = 1, 'x', {3, 1, 2, x = 5}, nil, function(...) return ... end
        local function hurt(s, n, byte) n = n % (#s + 1) return s:sub(1, n) .. string.char(byte % 256) .. s:sub(n + 2) end

        """

    init(seed: UInt64) { random = RandomGenerator(seed: seed) }

    private mutating func pick(_ choices: [String]) -> String { choices[random.index(below: choices.count)] }

    /// The next program, and whether it is undamaged.
    mutating func next() -> (source: [UInt8], isIntact: Bool) {
        text = ScriptSource.prelude
        budget = 10 + random.index(below: 80)
        while budget > 0 {
            // With pcall, an error ends only this part of the program.
            let isProtected = random.chance(3, in: 4)
            if isProtected { text += "pcall(function()\n" }
            block(depth: 0)
            if isProtected { text += "end)\n" }
        }
        text += "return a, b, c, d"
        var source = Array(text.utf8)
        let isIntact = !random.chance(1, in: 4)
        if !isIntact { for _ in 0...random.index(below: 4) { damage(&source) } }
        return (source, isIntact)
    }

    private mutating func damage(_ source: inout [UInt8]) {
        if source.isEmpty { return }
        let place = random.index(below: source.count)
        let count = min(random.index(below: 20), source.count - place)
        switch random.index(below: 6) {
        case 0: source[place] = UInt8(truncatingIfNeeded: random.next())
        case 1: source.removeSubrange(place..<(place + count))
        case 2: source.insert(contentsOf: Array(source[place..<(place + count)]), at: random.index(below: source.count))
        case 3: source.removeLast(source.count - place)
        case 4:
            let piece = pick([" end ", "(", "[[", "--[==[", "\\", "0x", "...", " function ", "{", "::", "\u{0}", "1e", "~="])
            source.insert(contentsOf: Array(piece.utf8), at: place)
        default:
            // Deep nesting tests the compiler's recursion limit.
            let piece = pick(["(", "{", "[", "-", "not ", "function() ", "if a then ", "a..", "a^", "f(", "do ", "{{x="])
            source.insert(contentsOf: Array(String(repeating: piece, count: 1 << random.index(below: 14)).utf8), at: place)
        }
    }

    // MARK: statements

    private mutating func block(depth: Int) {
        for _ in 0...random.index(below: 5) where budget > 0 {
            budget -= 1
            statement(depth: depth)
            text += "\n"
        }
    }

    private mutating func nested(_ head: String, depth: Int) {
        text += head
        text += "\n"
        block(depth: depth + 1)
        text += "end"
    }

    private mutating func statement(depth: Int) {
        switch random.index(below: depth > 4 ? 8 : 22) {
        case 0, 1: text += "a = \(number(3))"
        case 2, 3: text += "b = \(string(3))"
        case 4: text += "c = \(table(3))"
        case 5: text += "d = \(any(3))"
        case 6: text += "\(pick(["c.x", "c[a]", "c[#c + 1]", "c[b]"])) = \(any(3))"
        case 7: text += "table.\(pick(["insert(c, a)", "remove(c)", "sort(c)", "insert(c, 1, b)", "remove(c, 1)"]))"
        case 8, 9: nested("for i = 1, \(pick(["3", "10", "100", "a", "#c", "1e9"])) do", depth: depth)
        case 10:
            let list = pick(["pairs(c)", "ipairs(c)", "string.gmatch(b, '%w')", "string.gmatch(b, \(pattern()))", "next, c"])
            nested("for k, v in \(list) do a = v", depth: depth)
        case 11, 12: nested("if \(any(2)) then", depth: depth)
        case 13:
            let condition = pick(["a ~= nil and a ~= 1", "#c < 50", "true", "d", "#b < 1e5"])
            nested("while \(condition) do \(pick(["if d then break end", "c[#c + 1] = 1", "b = b .. 'yz'"]))", depth: depth)
        case 14: nested("local function g(x, ...) if x then return g(\(pick(["x.y", "nil", "x", "..."]))) end", depth: depth)
        case 15, 16:
            nested("d = {pcall(function()", depth: depth)
            text += ")}"
        case 17:
            text += "f = coroutine.\(pick(["wrap", "create"]))(function(...)\n"
            block(depth: depth + 1)
            text += "coroutine.yield(a) end)"
        case 18:
            text += "setmetatable(c, {__index = \(pick(["c", "f", "{x = 1}"])), __add = f, __call = f, __concat = f, __eq = f})"
        case 19:
            text +=
                "table.sort(c, \(pick(["f", "function(x, y) return tostring(x) < tostring(y) end", "function() return true end"])))"
        case 20: nested("repeat a = \(number(2)) until \(any(1)) do", depth: depth)
        default: text += "error(\(any(2)))"
        }
    }

    // MARK: expressions

    private mutating func any(_ depth: Int) -> String {
        switch random.index(below: 9) {
        case 0, 1: return number(depth)
        case 2, 3: return string(depth)
        case 4: return table(depth)
        case 5: return pick(["nil", "true", "false", "d", "f", "cjson.null"])
        case 6 where depth > 0: return "(\(any(depth - 1)) \(pick(["==", "~=", "and", "or", "<", ".."])) \(any(depth - 1)))"
        case 7 where depth > 0: return "f(\(any(depth - 1)), \(any(depth - 1)))"
        case 8 where depth > 0:
            return "\(pick(["next", "loadstring", "getmetatable", "tostring", "pcall", "coroutine.resume"]))(\(any(depth - 1)))"
        default: return "d"
        }
    }

    /// Uses up budget, and decides whether the next expression is a leaf.
    private mutating func isLeaf(_ depth: Int) -> Bool {
        budget -= 1
        return depth <= 0 || budget < 0 || random.chance(1, in: 4)
    }

    private mutating func number(_ depth: Int) -> String {
        if random.chance(1, in: 25) { return any(depth - 1) }
        if isLeaf(depth) {
            return pick([
                "a", "#b", "#c", "0", "1", "-1", "2", "7.5", "100", "1e4", "2^31", "2^53", "-2^63", "1e308", "0/0", "1/0",
            ])
        }
        let (one, two) = (number(depth - 1), number(depth - 1))
        switch random.index(below: 8) {
        case 0, 1, 2: return "(\(one) \(pick(["+", "-", "*", "/", "%", "^"])) \(two))"
        case 3:
            let name = pick([
                "floor", "sin", "exp", "random", "max", "fmod", "pow", "frexp", "ldexp", "log", "tan", "atan2", "modf",
            ])
            return "math.\(name)(\(one), \(two))"
        case 4: return "bit.\(pick(["band", "lshift", "bnot", "rol", "arshift", "tobit"]))(\(one), \(two))"
        case 5: return "(tonumber(\(string(depth - 1)), \(pick(["10", "16", "nil", "36"]))) or 5)"
        case 6: return "(string.find(\(string(depth - 1)), \(pattern()), \(one)) or 3)"
        default: return "(struct.unpack(\(format()), \(string(depth - 1)), \(one)))"
        }
    }

    private mutating func string(_ depth: Int) -> String {
        if random.chance(1, in: 25) { return any(depth - 1) }
        if isLeaf(depth) {
            return pick([
                "b", "'abc'", "'%d+'", "'12'", "''", "'a,b=c (d)'", "'[1,{\"a\":2.5}]'", "'\\0\\255\\n'", "('x'):rep(300)",
            ])
        }
        let one = string(depth - 1)
        switch random.index(below: 13) {
        case 0: return "(\(one) .. \(string(depth - 1)))"
        case 1: return "string.rep(\(one), \(pick(["3", "10", "1e4", "1e6", "1e9", number(0)])))"
        case 2, 3:
            let replacement = pick(["f", "c", "'%1'", "'%0%0'", "tostring", "function(x) return x end", "''"])
            return "(string.gsub(\(one), \(pattern()), \(replacement)))"
        case 4: return "(string.match(\(one), \(pattern()), \(number(0))) or 'no')"
        case 5: return "string.format('\(pick(["%s", "%q", "%.20s|", "%5.1s"]))', \(one))"
        case 6: return "string.format('\(pick(["%99.99f", "%d", "%5.1e|", "%-9g", "%c", "%x"]))', \(number(depth - 1)))"
        case 7: return "cjson.encode(\(any(depth - 1)))"
        case 8: return "cmsgpack.pack(\(any(depth - 1)), \(table(depth - 1)))"
        case 9: return "struct.pack(\(format()), \(number(depth - 1)), \(one), \(number(0)))"
        case 10: return "string.\(pick(["upper", "reverse", "lower"]))(\(one))"
        case 11: return "string.sub(\(one), \(number(depth - 1)), \(number(0)))"
        default: return "hurt(\(one), \(random.index(below: 100)), \(random.index(below: 256)))"
        }
    }

    private mutating func table(_ depth: Int) -> String {
        if random.chance(1, in: 25) { return any(depth - 1) }
        if isLeaf(depth) { return pick(["c", "{}", "{1, 2, 3}", "{x = {y = {}}}", "{c, c, c}", "{[1e6] = 1}"]) }
        let text = string(depth - 1)
        switch random.index(below: 8) {
        case 0: return "{\(any(depth - 1)), x = \(any(depth - 1)), f(\(any(depth - 1)))}"
        case 1: return "{unpack(c, 1, \(pick(["3", "#c", "a", "1e7"])))}"
        case 2: return "{cmsgpack.\(pick(["unpack", "unpack_one"]))(\(text))}"
        case 3: return "{cjson.decode(\(text))}"
        case 4: return "{struct.unpack(\(format()), \(text))}"
        case 5: return "{string.byte(\(text), 1, -1)}"
        case 6:
            return
                "{cjson.decode(hurt(cjson.encode(\(table(depth - 1))), \(random.index(below: 50)), \(random.index(below: 128))))}"
        default:
            return
                "{cmsgpack.unpack(hurt(cmsgpack.pack(\(table(depth - 1))), \(random.index(below: 50)), \(random.index(below: 256))))}"
        }
    }

    private mutating func pattern() -> String {
        let pieces = ["a", ".", "%w", "(a)", "%1", "[^x]", "%b()", "%f[%w]", "()", "(.-)", "%s", "$", "^", "[a-", "%", "x", "x"]
        var pattern = "'"
        for _ in 0...random.index(below: 6) { pattern += pick(pieces) + pick(["", "", "*", "+", "-", "?"]) }
        return pattern + "'"
    }

    private mutating func format() -> String {
        var format = "'"
        for _ in 0...random.index(below: 4) {
            format += pick(["b", "H", "<", ">", "!", "!4", "i3", "I16", "l", "d", "f", "s", "bc0", "c3", "x"])
        }
        return format + "'"
    }
}
