import Testing

@testable import Lua
@testable import TestSupport

@Suite struct StringLibraryTests {
    /// Checks the result of each expression.
    static func expect(_ pairs: [(expression: String, result: String)], sourceLocation: SourceLocation = #_sourceLocation) throws
    {
        let results = try LuaProgram.results(of: pairs.map(\.expression))
        expectEqual(results.count, pairs.count, sourceLocation: sourceLocation)
        for (pair, result) in zip(pairs, results) {
            expectEqual(result, pair.result, "\(pair.expression)", sourceLocation: sourceLocation)
        }
    }

    @Test func patternsMatch() throws {
        try StringLibraryTests.expect([
            ("('key = value'):match('^(%w+)%s*=%s*(%w+)$')", "-> 'key' 'value'"),
            ("('  trim  '):match('^%s*(.-)%s*$')", "-> 'trim'"),
            ("('f(a(b)c)d'):match('%b()')", "-> '(a(b)c)'"), ("('THE (quick) fox'):match('%f[%a]%a+%f[%A]')", "-> 'THE'"),
            ("('hello hello'):match('(%a+) %1')", "-> 'hello'"), ("('a.b'):find('.', 2, true)", "-> 2 2"),
            ("('abc'):find('()b()')", "-> 2 2 2 3"), ("('abc'):find('x')", "-> nil"),
            ("('hello world'):gsub('o*', 'x')", "-> 'xhxexlxlxx xwxxrxlxdx' 12"),
            ("('$name is $age'):gsub('%$(%w+)', {name = 'Bob', age = 7})", "-> 'Bob is 7' 2"),
            ("('abc'):gsub('%w', function(c) if c ~= 'b' then return c .. c end end)", "-> 'aabcc' 3"),
            (
                "('abc'):gsub('%w', setmetatable({a = 1}, {__index = function(_, key) return '<' .. key .. '>' end}))",
                "-> '1<b><c>' 3"
            ),
            (
                "(function() local t = {} for k, v in ('a=1, b=2'):gmatch('(%w)=(%w)') do t[k] = v end return t end)()",
                "-> {'a'='1' 'b'='2'}"
            ),
        ])
    }

    @Test func invalidPatternsGiveErrors() throws {
        let cases = [
            ("('a'):match('%')", "malformed pattern (ends with '%')"), ("('a'):match('[a')", "malformed pattern (missing ']')"),
            ("('a'):match('[]')", "malformed pattern (missing ']')"), ("('a'):match('(a')", "unfinished capture"),
            ("('a'):match('a)')", "invalid pattern capture"), ("('a'):match('%1')", "invalid capture index"),
            ("('a'):match('%bx')", "unbalanced pattern"), ("('a'):match('%fa')", "missing '[' after '%f' in pattern"),
            ("('a'):rep(40):find(('(a)'):rep(33))", "too many captures"), ("('abc'):gsub('b', '%2')", "invalid capture index"),
            ("('a'):gsub('a', {a = {}})", "invalid replacement value (a table)"),
            ("string.gsub('a', 'a', true)", "bad argument #3 to 'gsub' (string/function/table expected)"),
            ("string.rep('x')", "bad argument #2 to 'rep' (number expected, got no value)"),
            ("string.rep('x', 1e10)", "string length overflow"), ("string.format('%y', 1)", "invalid option '%y' to 'format'"),
            ("string.format('%d')", "bad argument #2 to 'format' (no value)"),
            ("string.format('%123d', 1)", "invalid format (width or precision too long)"),
            ("string.char(256)", "bad argument #1 to 'char' (invalid value)"),
            ("('x'):rep(9000):byte(1, -1)", "stack overflow (string slice too long)"),
            ("string.dump(function() end)", "unable to dump given function"),
        ]
        try StringLibraryTests.expect(cases.map { ($0.0, "error: " + $0.1) })
    }

    /// Each of these would take exponential time in a backtracking matcher without a limit.
    @Test(arguments: ["('a*'):rep(40) .. 'b'", "('.-'):rep(30) .. 'b'", "('a?'):rep(100) .. 'b'"])
    func exponentialPatternsStopAtTheInstructionLimit(_ pattern: String) throws {
        var limits = Limits()
        limits.instructionsMax = 1_000_000
        try expectEqual(
            LuaProgram.run("return pcall(string.find, ('a'):rep(100), \(pattern))", limits: limits),
            [
                "exceeded: instructions"
            ])
    }

    /// The backtracking state is on the heap, not on the process's stack.
    @Test func patternsMayBeLong() throws {
        try StringLibraryTests.expect([("('a'):rep(30000):find(('a?'):rep(30000))", "-> 1 30000")])
    }

    @Test func longNeedlesAreFoundInLinearTime() throws {
        try StringLibraryTests.expect([
            ("('a'):rep(2e6):find(('a'):rep(5e5) .. 'b' .. ('a'):rep(5e5), 1, true)", "-> nil"),
            (
                "(('a'):rep(2e6) .. 'b' .. ('a'):rep(5e5)):find(('a'):rep(5e5) .. 'b' .. ('a'):rep(5e5), 1, true)",
                "-> 1500001 2500001"
            ),
        ])
    }
}
