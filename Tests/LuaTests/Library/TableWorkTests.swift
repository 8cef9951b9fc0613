import Base
import Testing

@testable import Lua
@testable import TestSupport

/// Table functions whose work isn't bounded by the table's memory (`Limits.boundsTableWork`).
@Suite struct TableWorkTests {
    private func limits(isBounded: Bool = true, instructions: Int = 2_000_000_000) -> Limits {
        var limits = Limits()
        limits.boundsTableWork = isBounded
        limits.instructionsMax = instructions
        return limits
    }

    /// Defines `t`, a table with few keys and a length above 2^bits: `#` doubles its probe from the end of the array.
    private static func sparse(bits: Int) -> String {
        "local t = {1, 2, 3, 4, " + (0...bits - 2).map { "[5 * 2^\($0)] = \($0)" }.joined(separator: ", ") + "} "
    }

    /// Defines `t`, on which the quicksort is quadratic: a comparator fixes each value as late as it can (McIlroy, 1999).
    private static let worstOrder: String = """
        local n, t, places, fixed, candidate = 400, {}, {}, 0, 0
        for i = 1, n do t[i] = n + 1 places[i] = i end
        table.sort(places, function(a, b)
            if t[a] > n and t[b] > n then fixed = fixed + 1 t[a == candidate and a or b] = fixed end
            if t[a] > n then candidate = a elseif t[b] > n then candidate = b end
            return t[a] < t[b]
        end)

        """

    @Test(arguments: [
        "table.insert({1}, -2147483648, 1)", sparse(bits: 30) + "table.insert(t, 1, 1)", sparse(bits: 30) + "table.remove(t, 1)",
    ])
    func aMoveBeyondTheLimitFailsBeforeItStarts(_ program: String) throws {
        try expectEqual(LuaProgram.run(program, limits: limits()), ["exceeded: instructions"])
    }

    @Test func sortDoesNotCopyMoreThanTheMemoryLimit() throws {
        let program = Self.sparse(bits: 30) + "table.sort(setmetatable(t, {}))"
        try expectEqual(LuaProgram.run(program, limits: limits()), ["exceeded: memory"])
    }

    @Test(arguments: [
        "local t = {1, 2} t[-7] = 3 table.insert(t, -200000, 'x')", sparse(bits: 18) + "table.insert(t, 2, 'x')",
        sparse(bits: 18) + "print(table.remove(t, 2))",
    ])
    func aLongMovePausesAndGivesTheSameTable(_ statement: String) throws {
        let program = statement + " print(#t) for key, value in pairs(t) do print(key, value) end"
        var slices = 0
        let bounded = try LuaProgram.measure(program, limits: limits()) {
            slices += 1
            return 100_000
        }
        #expect(slices >= 3)
        expectEqual(bounded.lines, try LuaProgram.run(program, limits: limits(isBounded: false)))
    }

    @Test func aQuadraticSortIsCounted() throws {
        let program = Self.worstOrder + "table.sort(t) for i = 2, n do assert(t[i - 1] <= t[i]) end print('sorted')"
        let bounded = try LuaProgram.measure(program, limits: limits()) { 1 << 30 }
        let earlier = try LuaProgram.measure(program, limits: limits(isBounded: false)) { 1 << 30 }
        #expect(bounded.lines == ["sorted"] && earlier.lines == ["sorted"])
        #expect(bounded.instructions > earlier.instructions + 10_000)
    }

    @Test func sortThatFailsEarlyIsChargedForItsScan() throws {
        let program =
            "local t = {} for i = 1, 2^15 do t[i] = i end t[2^15] = {} while true do write('.') pcall(table.sort, t) end"
        let lines = try LuaProgram.run(program, limits: limits(instructions: 2_000_000))
        #expect(lines.last == "exceeded: instructions" && (3..<700).contains(lines[0].count))
    }

    @Test func longChunkNameIsTruncated() throws {
        let lines = try LuaProgram.run("for n = 43, 45 do print(select(2, pcall(loadstring('error(1)', ('a'):rep(n))))) end")
        let start = "[string \"" + String(repeating: "a", count: 43)
        expectEqual(lines, [start + "\"]:1: 1", start + "...\"]:1: 1", start + "...\"]:1: 1"])
    }

    /// Walking a hash chain isn't counted, so ordinary keys must not share one.
    @Test(arguments: [-1.0, 0.5, 1024]) func numericKeysSpreadOverTheBuckets(step: Double) {
        let buckets = Set((1...1024).map { Table.hash(Value(Double($0) * step)) & 1023 })
        #expect(buckets.count > 400)
    }
}
