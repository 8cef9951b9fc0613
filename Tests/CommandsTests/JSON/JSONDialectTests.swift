import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What cluster version 8 takes over from Redis's module, and what version 7 must keep.
@Suite struct JSONDialectTests {
    private static let document = #"json.set d $ {"a":[true,"x",{"b":[1.5,null]},7],"e":[],"n":1}"#

    private let machine = LogDriver(JSONDialectTests.document)

    @Test(arguments: [
        ("get d z", "ERR Path 'z' does not exist", "ERR Path does not exist"),
        ("toggle d n", "ERR Path 'n' does not exist or is not a Boolean", "ERR Path does not exist or not a bool"),
        ("arrtrim d n 0 0", "ERR Path 'n' does not exist or is not an array", "ERR Path does not exist or not an array"),
        (
            "nummultby d a 2", "ERR Path 'a' does not exist or is not a number",
            "ERR Path does not exist or does not contains a number"
        ),
        (#"strappend d n "x""#, "ERR Path 'n' does not exist or is not a string", "ERR Path does not exist or not a string"),
        (
            "strappend d a[1] 1", "ERR invalid JSON at offset 0: expected a string",
            "WRONGTYPE wrong type of path value - expected string…"
        ),
        ("arrlen d n", "WRONGTYPE wrong type of path value - expected array…", "ERR Path does not exist or not an array"),
        ("objkeys d n", "WRONGTYPE wrong type of path value - expected object…", "ERR Path does not exist or not an object"),
        ("objlen none $", "ERR could not perform…", "ERR Path does not exist or not an object"),
        ("arrindex none $ 1", "ERR could not perform…", "ERR Path does not exist"),
        ("numincrby d n 9223372036854775807", "ERR integer overflow…", "ERR numeric overflow"),
        ("nummultby d $..b[0] 1.7e308", "ERR the result is not a finite number", "ERR result is not a number"),
        ("set d $ 1 FPHA FP8", "ERR syntax error", "ERR invalid FPHA type"),
        ("set d $ 1 FPHA", "ERR syntax error", "ERR wrong number of arguments for 'json.set' command"),
        ("set d $ 1 FORMAT XML", "ERR syntax error", "ERR wrong format"),
        ("set d $ 1 FORMAT BSON", "ERR syntax error", "ERR FORMAT BSON is not supported; send JSON text"),
        (
            "set d $ \u{FEFF}1", "ERR invalid JSON at offset 0: expected a value",
            "ERR invalid JSON at offset 0: the text begins with a byte order mark…"
        ),
        ("get d FORMAT XML", "ERR only FORMAT STRING is supported…", "ERR wrong reply format"),
        ("arrpop d FORMAT STRING $.a", "ERR wrong number of arguments…", "ERR wrong reply format"),
        ("arrpop d FORMAT EXPAND", "ERR value is not an integer…", "ERR Legacy paths are supported only with FORMAT STRINGS"),
        (
            "get text", "WRONGTYPE Operation against a key holding the wrong kind of value",
            "WRONGTYPE Operation against a key holding the wrong kind of value. Existing key has wrong Redis type"
        ),
    ]) func errorsDependOnTheVersion(command: String, older: String, newer: String) {
        let machine = LogDriver(version: .seventh)
        machine.expect("\(JSONDialectTests.document) => +OK\nset text 1 => +OK\njson.\(command) => -\(older)")
        machine.tell(.clusterVersion, 8)
        machine.expect("json.\(command) => -\(newer)\njson.arrlen d a => :4")
    }

    @Test func roundedNumbersAreShortFromVersion8() {
        let machine = LogDriver(version: .seventh)
        machine.expect("json.set old $ [0.1] FPHA FP32 => +OK\njson.get old FORMAT EXPAND => -ERR only FORMAT STRING…")
        machine.tell(.clusterVersion, 8)
        machine.expect(
            """
            json.set new $ [0.1,0.123456789] FORMAT JSON FPHA FP32 NX => +OK
            json.get new => $16|[0.1,0.12345679]
            json.arrindex new . 0.1 => :0
            json.get old => $21|[0.10000000149011612]
            """)
    }

    @Test func valuesAreExpanded() {
        machine.version = .three
        machine.expect(
            #"""
            json.get d FORMAT EXPAND $.a => *1|*1|*4|#t|$1|x|%1|$1|b|*2|,1.5|_|:7
            json.get d n z n FORMAT expand => *3|*1|:1|*0|*1|:1
            json.get d FORMAT EXPAND1 SPACE _ $.a[*] => *1|*4|#t|$3|"x"|$17|{"b":_[1.5,null]}|:7
            json.get none FORMAT EXPAND => _
            json.arrpop d FORMAT EXPAND1 $.* => *3|:7|_|_
            json.arrpop d FORMAT EXPAND $.a => *1|%1|$1|b|*2|,1.5|_
            json.arrpop d FORMAT STRINGS a 0 => $4|true
            json.arrpop d FORMAT EXPAND1 $.a => *1|$3|"x"
            json.set d FORMAT [1,2] => +OK
            json.arrpop d FORMAT 0 => $1|1
            """#)
    }

    @Test func aStoredExpansionServesBothProtocols() {
        machine.expect("json.arrappend d e {\"f\":[false]} => :1\nkv.once id json.arrpop d FORMAT EXPAND $.e => *1|*2|$1|f|*1|:0")
        machine.version = .three
        machine.expect("kv.once id json.arrpop d FORMAT EXPAND $.e => *1|%1|$1|f|*1|#f")
    }

    /// The text would fit.
    @Test func anExpansionThatDoesNotFitPopsNothing() {
        machine.expect("json.set k $ [[\(Array(repeating: "0", count: 40_000).joined(separator: ","))]] => +OK")
        machine.execution.budget.workBytes = 1 << 20
        machine.expect("json.arrpop k FORMAT EXPAND $ => -OOM…\njson.get k FORMAT EXPAND $ => -OOM…\njson.arrlen k => :1")
    }

    @Test(
        arguments: [
            ([0xEF, 0xBB, 0xBF, 0x7B, 0x7D], "begins with a byte order mark"), ([0xFF, 0xFE, 0x7B, 0, 0x7D, 0], "is in UTF-16"),
            ([0xFE, 0xFF, 0, 0x31], "is in UTF-16"), ([0x7B, 0, 0x7D, 0], "is in UTF-16"), ([0, 0x31], "is in UTF-16"),
            ([0xFF, 0xFE, 0, 0, 0x31, 0, 0, 0], "is in UTF-32"), ([0, 0, 0, 0x31], "is in UTF-32"),
            ([0x22, 0xC3, 0xA9, 0xE9, 0x22], "invalid byte sequence at offset 3"),
            ([0x22, 0xC3], "invalid byte sequence at offset 1"),
            ([0x22, 0xC3, 0xA9], "unterminated string"), ([0], "expected a value"), ([], "expected a value"),
        ] as [([UInt8], String)]) func anErrorNamesTheEncoding(text: [UInt8], cause: String)
    {
        for command in ["json.set", "json.mset", "json.merge", "json.arrappend", "json.strappend", "json.arrindex"] {
            let words: [[UInt8]] = [command, "d", "$.a"].map { Array($0.utf8) } + [text]
            let reply: String = String(decoding: machine.call(bytes: words), as: UTF8.self)
            #expect(reply.hasPrefix("-ERR") && reply.contains(cause), "\(command): \(reply)")
        }
    }
}
