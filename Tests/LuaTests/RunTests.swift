import Base
import Testing

@testable import Lua
@testable import TestSupport

/// Limits, pauses, and the state that persists between runs.
@Suite struct RunTests {
    private static func limits(instructions: Int = 1_000_000, bytes: Int = 1 << 22) -> Limits {
        var limits = Limits()
        limits.instructionsMax = instructions
        limits.bytesMax = bytes
        limits.stringBytesMax = bytes / 2
        return limits
    }

    @Test(arguments: [
        "while true do end", "local function f() return f() end f()", "pcall(function() while true do end end)",
        "repeat until false", "for i = 1, 1e300 do end", "local t = {} for k in function() return 1 end do end",
        "while true do pcall(error) end",
    ])
    func runStopsAtTheInstructionLimit(_ program: String) throws {
        try expectEqual(LuaProgram.run(program, limits: RunTests.limits()), ["exceeded: instructions"])
    }

    @Test(arguments: [
        "local t = {} while true do t[#t + 1] = {} end", "local s = 'x' while true do s = s .. s end",
        "local t = {} for i = 1, 1e9 do t[i] = i end", "pcall(function() local t = {} while true do t = {t, t} end end)",
        "local f = function() end while true do local g = f f = function() return g end end",
    ])
    func runStopsAtTheMemoryLimit(_ program: String) throws {
        let lines = try LuaProgram.run(program, limits: RunTests.limits(instructions: 1 << 40))
        #expect(lines == ["exceeded: memory"] || lines == ["test:1: string length overflow"])
    }

    @Test(.long) func garbageDoesNotCountTowardsTheMemoryLimit() throws {
        let program = """
            local keep = {} for i = 1, 100 do keep[i] = {i} end
            for i = 1, 200000 do local t = {i, {i}} local s = 'text' .. i local f = function() return t end end
            local sum = 0 for i = 1, 100 do sum = sum + keep[i][1] end print(sum)
            """
        try expectEqual(LuaProgram.run(program, limits: RunTests.limits(instructions: 1 << 40)), ["5050"])
        try expectEqual(LuaProgram.run(program, budget: 100, limits: RunTests.limits(instructions: 1 << 40)), ["5050"])
    }

    @Test func weakTablesDropCollectedEntries() throws {
        let program = """
            local t = setmetatable({}, {__mode = 'v'}) local kept = {} t[1] = kept t.a = {} t.b = 'text'
            collectgarbage() print(t[1] == kept, t.a, t.b)
            local k = setmetatable({}, {__mode = 'k'}) k[{}] = 1 k[kept] = 2 collectgarbage()
            local n = 0 for _ in pairs(k) do n = n + 1 end print(n, k[kept])
            """
        try expectEqual(LuaProgram.run(program), ["true\tnil\ttext", "1\t2"])
    }

    @Test func everyRunStartsFromTheSameState() throws {
        let engine = try LuaProgram.engine(LuaProgram.Output())
        _ = try engine.evaluate(ByteView("shared = {n = 1, list = {1, 2}}"), name: ByteView("=set-up"), [])
        let script = try LuaProgram.compile(
            """
            shared.n = shared.n + 1 shared.list[#shared.list + 1] = {} shared.list[1] = x x = shared setmetatable(shared, {__index = x})
            shared[shared] = shared collectgarbage() for i = 1, 1000 do shared['k' .. i] = {i} end
            return shared.n, #shared.list, tostring(shared)
            """, engine)
        for budget in [1 << 30, 1 << 30, 20] {
            engine.begin(seed: 0)
            engine.call(script.function, with: [])
            var progress = engine.resume(budget: budget)
            while case .paused = progress { progress = engine.resume(budget: budget) }
            guard case .finished(let values) = progress else { Issue.record("the run ends: \(progress)"); return }
            #expect(values[0].number == 2 && values[1].number == 3 && values[2].string?.text == "table: 0x7f0000000020")
            engine.end()
        }
        // An abandoned run leaves no changes either.
        engine.begin(seed: 0)
        engine.call(script.function, with: [])
        _ = engine.resume(budget: 50)
        engine.end()
        let table = engine.globals.get(engine.heap.findName("shared"), engine.heap).table
        expectEqual(table?.get(engine.heap.findName("n"), engine.heap).number, 1)
    }

    @Test func sealedGlobalsAreReadOnly() throws {
        let engine = try LuaProgram.engine(LuaProgram.Output())
        engine.seal(engine.globals)
        let cases = [
            ("x = 1", "test:1: Attempt to modify a readonly table"),
            ("table.x = 1", "test:1: Attempt to modify a readonly table"),
            ("rawset(_G, 'x', 1)", "Attempt to modify a readonly table"),
            ("setmetatable(_G, {})", "Attempt to modify a readonly table"),
            ("return x", "test:1: Script attempted to access nonexistent global variable 'x'"),
            ("KEYS[1] = 2 return KEYS[1]", "2"),
        ]
        for (source, expected) in cases {
            let script = try LuaProgram.compile(source, engine)
            engine.begin(seed: 0)
            engine.setGlobal("KEYS", Value(engine.heap.makeTable()))
            engine.call(script.function, with: [])
            switch engine.resume(budget: 1000) {
            case .failed(let error): expectEqual(error.string?.text, expected)
            case .finished(let values): expectEqual(values.first?.number.map { "\(Int($0))" }, expected)
            default: Issue.record("\(source) ends")
            }
            engine.end()
        }
    }

    @Test func hostGetsTheErrorAndItsLine() throws {
        let engine = try LuaProgram.engine(LuaProgram.Output())
        // As redis.call does: an error is a table with the field "err".
        let fail = engine.makeFunction { call throws(Failure) in
            let error = call.heap.makeTable(entries: 1)
            try error.set(call.heap.makeString("err"), Value(call.heap.makeString("ERR no such key")), call.heap)
            throw .value(Value(error))
        }
        try engine.globals.set(engine.heap.makeString("fail"), fail, engine.heap)
        let script = try LuaProgram.compile(
            "local function f()\n fail()\nend\nprint(pcall(f))\nf()", engine, name: "@user_script")
        engine.begin(seed: 0)
        engine.call(script.function, with: [])
        guard case .failed(let error) = engine.resume(budget: 1000) else {
            Issue.record("the script must fail")
            return
        }
        expectEqual(error.table?.get(engine.heap.makeString("err"), engine.heap).string?.text, "ERR no such key")
        expectEqual(engine.failurePosition, Engine.Position(source: Array("user_script".utf8), line: 2))
        engine.end()
    }

    @Test func registeredFunctionsKeepTheirVariables() throws {
        let engine = try LuaProgram.engine(LuaProgram.Output())
        let library = try LuaProgram.compile("local c = 10 return function() c = c + 1 return c end", engine)
        engine.beginLibrary(seed: 0)
        engine.call(library.function, with: [])
        guard case .finished(let results) = engine.resume(budget: 1000) else { Issue.record("the library must load"); return }
        let functions = Array(results)
        let unit = engine.endLibrary(keeping: functions)
        for _ in 0..<3 {
            engine.begin(seed: 0)
            engine.call(functions[0], with: [])
            // Every run starts from the state that the library had after loading.
            guard case .finished(let values) = engine.resume(budget: 1000) else { Issue.record("the function must run"); return }
            expectEqual(values.first?.number, 11)
            engine.end()
        }
        engine.discard(unit)
        engine.discard(library)
    }

    @Test func pausesDoNotChangeTheResult() throws {
        let program = "local n = 0 for i = 1, 5000 do n = n + #tostring(i) end print(n, collectgarbage('count'))"
        let whole = try LuaProgram.run(program)
        for budget in [1, 7, 100] { try expectEqual(LuaProgram.run(program, budget: budget), whole) }
    }

    /// Wherever a run is paused, it has the same output and instruction count, and stops at the same limit.
    @Test(.long, arguments: 1...UInt64(24)) func slicingDoesNotChangeARun(_ seed: UInt64) throws {
        var generator = ProgramGenerator(seed: seed, isWide: true)
        let text = generator.program()
        // Creates garbage, so that collections happen during the run.
        let program = "local kept = {} for i = 1, 3000 do kept[i % 100] = {i, 'text' .. i} end " + text
        for instructions in [1 << 40, 60_000, 3_000 + Int(seed) * 97] {
            let limits = RunTests.limits(instructions: instructions, bytes: 1 << 20)
            let whole = try LuaProgram.measure(program, limits: limits) { 1 << 40 }
            for most in [3, 40, 5_000] {
                var random = RandomGenerator(seed: seed)
                let parts = try LuaProgram.measure(program, limits: limits) { 1 + random.index(below: most) }
                #expect(parts.lines == whole.lines && parts.instructions == whole.instructions, "\(instructions), \(most)")
            }
        }
    }

    /// If a collection takes a run past its limit, the run stops after the collection, whether or not the host pauses it.
    @Test func aLimitHoldsWhileGarbageIsCollected() throws {
        let program = "local kept = {} for i = 1, 60000 do kept[i] = {i} end"
        let engine = try LuaProgram.engine(LuaProgram.Output())
        let unit = try LuaProgram.compile(program, engine)
        engine.begin(seed: 1)
        engine.call(unit.function, with: [])
        // A collection is charged in proportion to the memory in use.
        var (before, behind) = (0, 0)
        while case .paused = engine.resume(budget: 100), !engine.isCollecting { before = engine.instructionsUsed }
        behind = engine.instructionsUsed
        engine.end()
        try #require(behind - before > 10_000)
        let limits = RunTests.limits(instructions: (before + behind) / 2, bytes: 64 << 20)
        let whole = try LuaProgram.measure(program, limits: limits) { 1 << 40 }
        expectEqual(whole.lines, ["exceeded: instructions"])
        let parts = try LuaProgram.measure(program, limits: limits) { 100 }
        #expect(parts.lines == whole.lines && parts.instructions == whole.instructions)
    }

    @Test func aNativeFunctionMayWait() throws {
        let engine = try LuaProgram.engine(LuaProgram.Output())
        let ask = engine.makeFunction { call throws(Failure) in
            // The host answers between the two calls.
            if call.step == 0 { return call.wait(step: 1) }
            if call[0].isNil { throw .message("no answer") }
            call.push(try call.number(0) + 1)
        }
        try engine.globals.set(engine.heap.makeString("ask"), ask, engine.heap)
        let script = try LuaProgram.compile(
            """
            local co = coroutine.wrap(function() coroutine.yield(ask(1)) return ask(2) end)
            local t = setmetatable({}, {__index = function(t, k) return ask(k) end})
            return co(), co(), t[3], select(2, pcall(ask)), pcall(ask, 5)
            """, engine)
        engine.begin(seed: 0)
        engine.call(script.function, with: [])
        var waits = 0
        while true {
            switch engine.resume(budget: 3) {
            case .paused: continue
            case .waiting: waits += 1
            case .finished(let values):
                expectEqual(waits, 5)
                expectEqual(values.map { $0.number }, [2, 3, 4, nil, nil, 6])
                #expect(values[3].string?.text == "no answer" && values[4].isTruthy)
                engine.end()
                return
            default:
                Issue.record("the script must finish")
                engine.end()
                return
            }
        }
    }

    @Test(arguments: [
        ("local function f() return 1 + f() end print(pcall(f))", "false\ttest:1: stack overflow"),
        (
            "local t = setmetatable({}, {}) getmetatable(t).__index = t print(pcall(function() return t.x end))",
            "false\ttest:1: loop in gettable"
        ),
        (
            "print(loadstring(('('):rep(300)))",
            "nil\t[string \"(((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((((...\"]:1: chunk has too many syntax levels"
        ),
        (
            "local f = coroutine.wrap(function(f) return f(f) end) print(pcall(f, f))",
            "false\ttest:1: cannot resume running coroutine"
        ),
    ])
    func unboundedNestingFails(_ program: String, _ line: String) throws {
        let source =
            "local rep = function(s, n) local t = {} for i = 1, n do t[i] = s end return table.concat(t) end "
            + program.replacing("('('):rep(300)", with: "rep('(', 300)")
        try expectEqual(LuaProgram.onLargeStack { try LuaProgram.run(source) }, [line])
    }
}
