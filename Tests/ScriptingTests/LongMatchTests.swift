import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// From cluster version 5, a pattern match yields and has no step limit of its own.
@Suite struct LongMatchTests {
    /// Each match backtracks over the 1,100 blanks for more steps than fit between two pauses.
    @Test(arguments: [
        ("local a, b, c = s:match('^(%s*)(.-)%s*()$') return {#a, #b, c}", "*3|:1|:1102|:1105"),
        ("local a, b, c = ('x' .. s):find(' (a.-) *$') return {a, b, #c}", "*3|:2|:1105|:1102"),
        ("local t = {} for w in (s .. ';c ;'):gmatch('(.-) *;') do t[#t + 1] = #w end return t", "*2|:1103|:1"),
        ("local r, n = ('c ;' .. s .. ';d'):gsub('(.-) *;', '<%1>') return {#r, n, r:sub(1, 6)}", "*3|:1109|:2|$6|<c>< a"),
        ("return (('c ;' .. s .. ';d'):gsub('(.-) *;', function(w) return #w .. ',' end))", "$8|1,1103,d"),
        ("return s:match('^(.-) *x') == nil", ":1"),
    ]) func aPausedMatchContinuesWithItsCaptures(script: String, reply: String) {
        let machine = LogDriver()
        machine.scriptSlice = 500_000
        let got: String = machine.call(["EVAL", "local s = ' a' .. (' '):rep(1100) .. 'b ' " + script, "0"])
        expectEqual(got.split(separator: "\r\n").joined(separator: "|"), reply)
        #expect(machine.suspensions > 0)
    }

    @Test(.long) func trimmingALargeValueNeedsVersion5() {
        let command: [String] = ["EVAL", "return #('a'):rep(3000000):match('^%s*(.-)%s*$')", "0"]
        #expect(LogDriver(version: .fourth).call(command).contains("pattern too complex"))
        let machine = LogDriver()
        machine.scriptSlice = 1_000_000
        #expect(machine.call(command) == ":3000000\r\n" && machine.suspensions >= 10)
    }

    @Test func anExponentialMatchStopsAtTheInstructionLimit() {
        let machine = LogDriver()
        machine.call("KV.SET-PARAMETER script-max-instructions 2500000")
        let script: String = "return pcall(string.match, ('a'):rep(60), ('a*'):rep(30) .. 'b')"
        #expect(machine.call(["EVAL", script, "0"]).hasPrefix("-ERR the script was stopped after 2500000 instructions"))
    }
}
