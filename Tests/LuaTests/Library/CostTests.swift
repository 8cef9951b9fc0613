import Base
import Testing

@testable import Lua
@testable import TestSupport

/// Native functions are charged instructions in proportion to their work. Otherwise a script could block a node indefinitely.
@Suite struct CostTests {
    private static func limits(_ instructions: Int) -> Limits {
        var limits = Limits()
        limits.instructionsMax = instructions
        return limits
    }

    /// Each works on about a hundred thousand bytes or elements.
    @Test(
        .long,
        arguments: [
            "a = s == other", "a = s < other", "a = t[other]", "a = s .. '1'", "a = tonumber(s)", "a = s + 1",
            "a = s:find('y', 1, true)",
            "a = s:find('y')", "a = s:find('[yz]')", "a = s:match('^1+y')", "a = s:gsub('y', '')", "a = s:upper()",
            "a = s:sub(2)",
            "a = ('1'):rep(1e5)", "a = ('%s|'):format(s)", "a = ('%q'):format(s)", "a = cjson.encode(s)",
            "a = cjson.decode(json)",
            "a = cmsgpack.pack(s)", "a = cmsgpack.unpack(packed)", "a = struct.size(letters)", "a = next(emptied)",
            "for _ in pairs(emptied) do end", "a = table.concat({s, s})", "a = table.maxn(list)", "a = cjson.encode(list)",
            "a = cmsgpack.pack(list)", "a = ('x'):find('[' .. s .. ']')", "for _ in s:gmatch('y') do end", "table.sort(list)",
            "pcall(error, s)", "a = struct.unpack('c100000', s)", "pcall(struct.unpack, 's', s)", "pcall(collectgarbage, s)",
            "table.sort({s, other})", "pcall(table.concat, mixed)", "pcall(cjson.decode, open)", "pcall(cjson.encode, mixed)",
            "pcall(cmsgpack.unpack, cut)", "a = (''):gsub('', percents)", "a = loadstring(comment)",
            "for i = 1, 12 do unpack(list, 1, 7990) end", "for i = 1, 12 do s:byte(1, 7990) end",
            "for i = 1, 12 do pass(s:byte(1, 7990)) end", "table.insert(list, 1, 1) table.remove(list, 1)",
        ])
    func nativeWorkIsCharged(_ statement: String) throws {
        let program = """
            local s, other, t, a = ('1'):rep(1e5), ('1'):rep(1e5), {}, nil
            local json, packed, letters = cjson.encode(s), cmsgpack.pack(s), ('b'):rep(1e5)
            local list, emptied = {}, {}
            t[s] = true
            for i = 1, 2^15 do list[i] = i emptied[i] = i end
            for i = 1, 2^15 do emptied[i] = nil end
            local open, cut, percents, comment = '[' .. ('1,'):rep(5e4), '\\221\\0\\1\\255\\0' .. s, ('%0'):rep(5e4), '--' .. s:sub(1, 1e4)
            local mixed = {unpack(list, 1, 7000)}
            for i = 7001, 2^15 do mixed[i] = i end
            mixed[2^15] = write
            local function pass(...) return ... end
            while true do write('.') \(statement) end
            """
        let lines = try LuaProgram.run(program, limits: CostTests.limits(2_000_000))
        expectEqual(lines.last, "exceeded: instructions")
        let rounds = lines.first?.utf8.count ?? 0
        #expect(rounds > 2 && rounds < 700, "each of \(rounds) rounds must be charged for its work")
    }

    /// A function that does expensive work per argument, element or match stops at the instruction limit, without finishing the
    /// rest.
    @Test(
        .long,
        arguments: [
            "a = \(Array(repeating: "tiny", count: 150).joined(separator: " .. "))",
            "a = ('%.20g'):rep(200):format(unpack(numbers))",
            "a = table.concat(numbers)", "a = cjson.encode(numbers)", "a = cjson.decode(json)", "a = math.max(unpack(texts))",
            "a = bit.bor(unpack(texts))", "a = string.char(unpack(texts))", "a = struct.pack(('d'):rep(2000), unpack(texts))",
            "a = s:match(('('):rep(30) .. '.*' .. (')'):rep(30))", "a = cjson.encode(same)", "a = cmsgpack.pack(same)",
            "table.insert(numbers, -2^63, 1)", "a = cmsgpack.unpack(('\\144'):rep(7000))",
            "a = ('x'):rep(2000):gsub('x', {x = tiny})", "a = ('x'):rep(2000):gsub('', ('%0'):rep(5e4))",
        ])
    func nativeFunctionsStopAtTheInstructionLimit(_ statement: String) throws {
        let program = """
            local s, tiny, a = ('1'):rep(1e5), 1.2345e-300, nil
            local numbers, texts, same, wide = {}, {}, {}, {}
            for i = 1, 2000 do numbers[i] = tiny texts[i] = '1.2345e-300' end
            for i = 1, 2^14 do wide[i] = i end
            wide.x = 1
            for i = 1, 2000 do same[i] = wide end
            local json = '[' .. table.concat(texts, ',') .. ']'
            write('.')
            while true do \(statement) end
            """
        let (lines, instructions) = try LuaProgram.measure(program, limits: CostTests.limits(2_000_000)) { 1 << 30 }
        expectEqual(lines, [".", "exceeded: instructions"])
        #expect(instructions < 2_100_000)
    }

    /// Native functions that call other native functions in a loop.
    @Test(
        .long,
        arguments: [
            "load(os.clock)", "load(math.random)", "('x'):rep(1e5):gsub('x', string.upper)", "table.foreach(list, select)",
        ])
    func nativeFunctionsPause(_ statement: String) throws {
        let output = LuaProgram.Output()
        let engine = try LuaProgram.engine(output, limits: CostTests.limits(2_000_000))
        let unit = try LuaProgram.compile("local list = {} for i = 2, 1e5 do list[i] = i end write('.'); \(statement)", engine)
        engine.begin(seed: 0)
        engine.call(unit.function, with: [])
        var pauses = 0
        while case .paused = engine.resume(budget: 10_000) { if !output.bytes.isEmpty { pauses += 1 } }
        engine.end()
        #expect(pauses > 10)
    }
}
