import Testing

@testable import Lua
@testable import TestSupport

/// Runs Lua programs and checks their output.
@Suite struct LanguageTests {
    @Test(arguments: [
        ("print(1 + 2 * 3 ^ 2 - -4 / 2, 7 % 3, -7 % 3, 7 % -3)", "21\t1\t2\t-2"),
        ("print(1 < 2, 'a' < 'b', 1 == '1', not nil, 1 and 2, nil or 3, false and 1)", "true\ttrue\tfalse\ttrue\t2\t3\tfalse"),
        ("print(10 .. 20, 'a' .. 1 .. 'b')", "1020\ta1b"),
        ("local t = {1, 2, 3, n = 4, [10] = 5} print(#t, t.n, t[10], t.x)", "3\t4\t5\tnil"),
        ("local a, b, c = (function() return 1, 2 end)() print(a, b, c)", "1\t2\tnil"),
        ("local function f(...) return select('#', ...), ... end print((f(1)), f(nil, nil))", "1\t2\tnil\tnil"),
        ("local function f(...) return arg.n, arg[1] end print(f('a', nil))", "2\ta"),
        ("local s = 0 for i = 10, 1, -3 do s = s + i end print(s)", "22"),
        ("for i = 1, 3 do if i == 2 then break end print(i) end", "1"),
        ("local i = 0 repeat local j = i i = i + 1 until j == 3 print(i)", "4"),
        ("local f = {} for i = 1, 3 do f[i] = function() i = i + 1 return i end end print(f[1](), f[1](), f[2]())", "2\t3\t3"),
        ("local function f(n) if n == 0 then return 'end' end return f(n - 1) end print(f(1000000))", "end"),
        ("local x <const> = 1", "test:1: unexpected symbol near '<'"),
        ("local t = setmetatable({}, {__index = function(t, k) return k .. '!' end}) print(t.a, rawget(t, 'a'))", "a!\tnil"),
        ("print(select(-1, 1, 2, 3))", "3"),
        ("print(pcall(error, {}, 1) , pcall(error, 'x', 0))", "false\tfalse\tx"),
        ("print(tostring(nil), tostring(1e15), tostring(0.1), 2^53)", "nil\t1e+15\t0.1\t9.007199254741e+15"),
        ("print(#'\\65\\066\\n\\z', '\\x')", "4\tx"),
        ("print(table.concat({1, 2, 'x'}, ', '), unpack({1, 2, 3}, 2))", "1, 2, x\t2\t3"),
        ("goto = 1 print(goto)", "1"),
    ])
    func programsPrintTheExpectedOutput(_ program: String, _ line: String) throws {
        let found = try LuaProgram.run(program)
        #expect(found.last == line || found.first == line, "\(found)")
    }

    @Test func coroutinesPassValuesAndErrors() throws {
        let program = """
            local co = coroutine.create(function(a, b)
              local c = coroutine.yield(a + b)
              local d, e = coroutine.yield(c * 2)
              error('at the end')
            end)
            print(coroutine.resume(co, 1, 2)) print(coroutine.resume(co, 10)) print(coroutine.status(co))
            print(coroutine.resume(co, 'x', 'y')) print(coroutine.status(co)) print(coroutine.resume(co))
            local generate = coroutine.wrap(function() for i = 1, 3 do coroutine.yield(i) end end)
            print(generate(), generate(), generate())
            print(pcall(coroutine.wrap(function() error('inside') end)))
            """
        try expectEqual(
            LuaProgram.run(program),
            [
                "true\t3", "true\t20", "suspended", "false\ttest:4: at the end", "dead", "false\tcannot resume dead coroutine",
                "1\t2\t3", "false\ttest:10: inside",
            ])
    }

    @Test func stringsStayInWeakTables() throws {
        let program = """
            local t = setmetatable({}, {__mode = 'v'})
            for i = 1, 3 do t[i] = i .. 'x' t[i + 3] = {} t[i .. 'k'] = i .. 'y' end
            collectgarbage()
            print(t[1], t[3], t[4], t['1k'])
            """
        try expectEqual(LuaProgram.run(program), ["1x\t3x\tnil\t1y"])
    }

    @Test func loadReturnsTheErrorOfItsReader() throws {
        let program = "print(load(function() error('no more') end)) print(string.gfind == string.gmatch, math.mod == math.fmod)"
        try expectEqual(LuaProgram.run(program), ["nil\ttest:1: no more", "true\ttrue"])
    }

    @Test func everyNodeSeesTheSameAddressesAndOrder() throws {
        let program = """
            local t = {} for _, k in ipairs({'zeta', 'alpha', 'beta'}) do t[k] = {} end
            for k, v in pairs(t) do print(k, v) end print(print, coroutine.create(function() end))
            """
        let first = try LuaProgram.run(program)
        expectEqual(first.map { $0.prefix(5) }.prefix(3), ["zeta\t", "alpha", "beta\t"])
        try expectEqual(LuaProgram.run("local x = {}\n" + program, budget: 1), first)
    }

    @Test func sortBehavesAsInLua() throws {
        let program = """
            local t = {} for i = 1, 200 do t[i] = (i * 7919) % 31 end
            table.sort(t) local ok = true for i = 2, #t do ok = ok and t[i - 1] <= t[i] end print(ok)
            table.sort(t, function(a, b) return a > b end) for i = 2, #t do ok = ok and t[i - 1] >= t[i] end print(ok)
            print(pcall(table.sort, {3, 'x', 1})) print(pcall(table.sort, {1, 2, 3, 4, 5}, function() return true end))
            """
        try expectEqual(
            LuaProgram.run(program),
            [
                "true", "true", "false\tattempt to compare string with number", "false\tinvalid order function for sorting",
            ])
    }
}
