import Base
import JSON
import Testing

@testable import TestSupport

@Suite struct OperationTests {
    /// Runs `document command`. Returns the results and the document afterwards, or `same` if that was not touched.
    private func run(_ row: String, _ context: JSONContext = JSONContext(seed: 1)) throws -> String {
        let parts: [String] = row.split(separator: " ", maxSplits: 1).map(String.init)
        let before: JSONDocument = try parse(parts[0])
        var document: JSONDocument = before
        let result: String = outcome { try document.run(parts[1], context) }
        document._checkInvariants()
        return result + " " + (document.sharesContent(with: before) ? "same" : document.text)
    }

    @Test func valuesAreSet() {
        expectTable(
            """
            1 set $ [2] => true [2]
            1 setnx . 2 => false same
            {"a":1,"b":2} set a null => true {"a":null,"b":2}
            {"a":1} set $.b 2 => true {"a":1,"b":2}
            {"a":1} setnx $.a 2 => false same
            {"a":[{}]} setnx $.a[-1].b 2 => true {"a":[{"b":2}]}
            {"a":1} setxx $.b 2 => false same
            {"a":1} setxx $..b 2 => false same
            {"a":1} set $.b.c 2 => false same
            {"a":1} set $.a.c 2 => false same
            {"a":{"a":1},"b":{"a":2}} set $..a 3 => true {"a":3,"b":{"a":3}}
            {"a":{}} set $.*.b 1 => wrong static path: a path that creates a value may contain only names and indexes same
            [1] set $[1] 2 => index out of bounds same
            {} set $[0] 2 => index out of bounds same
            [1] set $[0] \(nested(127)) => true [[…]]
            [1,[1]] set $..[?(@==1)] \(nested(127)) => … 128 nesting levels … same
            {} set a \(nested(128)) => … 128 nesting levels … same
            [] append $ \(nested(128)) => … 128 nesting levels … same
            [1] merge $[0] \(nested(128)) => … 128 nesting levels … same
            """
        ) { try run($0) }
    }

    @Test func patchesAreMerged() {
        expectTable(
            """
            {"x":1,"y":{"p":1,"q":2}} merge $ {"y":{"p":null,"r":[null]},"z":3} => true {"x":1,"y":{"q":2,"r":[null]},"z":3}
            {"x":[1,2]} merge $ {"x":[3],"w":null} => true {"x":[3]}
            {"x":5} merge $.x {"y":{"z":null}} => true {"x":{"y":{}}}
            {"x":{"y":1}} merge $.x null => true {"x":null}
            {} merge $.x {"y":1,"z":null} => true {"x":{"y":1,"z":null}}
            null merge $ {"y":1,"z":null} => true {"y":1}
            [{"x":1},2] merge $[*] {"y":1} => true [{"x":1,"y":1},{"y":1}]
            {} merge $.x.y 1 => false same
            """
        ) { try run($0) }
    }

    @Test func valuesAreDeletedAndCleared() {
        expectTable(
            """
            {"a":1,"b":2,"c":3} del a => 1 {"c":3,"b":2}
            {"a":{"a":1},"b":{"a":2}} del $..a => 2 {"b":{}}
            [0,1,2,3,4] del $[3,0,3,-1] => 3 [1,2]
            [[1],2,[3,4]] del $..[0] => 2 [2,[4]]
            {"a":1} del $.a => 1+key {}
            [] del $[0] => 0 same
            [1] del . => 1+key same
            [{"a":1},[1],2.5,"s",true,null,0,[]] clear $[*] => 3 [{},[],0,"s",true,null,0,[]]
            [[[1]]] clear $..* => 1 [[]]
            "s" clear $ => 0 same
            """
        ) { try run($0) }
    }

    @Test func scalarsChange() {
        expectTable(
            """
            [true,1,false] toggle $[*] => false,-,true [false,1,true]
            [1,2.5,"3"] add $[*] 2 => 3,4.5,- [3,4.5,"3"]
            [1] add $[0,0] 1 => 2,3 [3]
            11.5 add . 3.5 => 15.0 15.0
            3.2 multiply . 2 => 6.4 6.4
            3 multiply . 2.0 => 6.0 6.0
            18446744073709551615 add . 1 => integer overflow: the result needs more than 64 bits same
            [9223372036854775808] add $[0] -1 => 9223372036854775807 [9223372036854775807]
            9223372036854775808 add . 1 => 9223372036854775809 9223372036854775809
            [1,9223372036854775807,1] add $[*] 1 => integer overflow: the result needs more than 64 bits same
            [1,1e308,1] multiply $[*] 10 => the result is not a finite number same
            [-2,0,1] power $[*] 63 => -9223372036854775808,0,1 […]
            [0,7] power $[*] 0 => 1,1 [1,1]
            2 power . 63 => integer overflow: the result needs more than 64 bits same
            -1 power . 9223372036854775807 => -1 -1
            4 power . -1 => 0.25 0.25
            -4 power . 0.5 => the result is not a finite number same
            ["a",1] strappend $[*] "é" => 3,- ["aé",1]
            [1] strappend $[*] "x" => - same
            ["a"] strappend $[*] 1 => invalid JSON at offset 0: expected a string same
            [null,true,1,1.0,"é",[1,2],{"a":1}] type $[*] => null:0,boolean:0,integer:0,number:0,string:2,array:2,object:1 same
            """
        ) { try run($0) }
    }

    @Test func arraysChange() {
        expectTable(
            """
            [[1],2] append $[*] 3 [4] => 3,- [[1,3,[4]],2]
            [[[1]]] insert $..[0] 0 7 => 2,2,- [[7,[7,1]]]
            [1,2] insert . -1 7 => 3 [1,7,2]
            [1,2] insert . 2 7 => 3 [1,2,7]
            [[1,2],[],[1,2]] insert $[*] 1 7 => index out of bounds same
            [1] insert . -2 7 => index out of bounds same
            [[1,{"a":2}],[],3] pop $[*] -1 => {"a":2},empty,- [[1],[],3]
            [1,2,3] pop . 99 => 3 [1,2]
            [1,2,3] pop . -99 => 1 [2,3]
            [0,1,2,3] trim . 1 -2 => 2 [1,2]
            [0,1,2,3] trim . -2 99 => 2 [2,3]
            [0,1,2,3] trim . 0 -1 => 4 same
            [0,1,2,3] trim . 4 9 => 0 []
            [0,1,2,3] trim . 2 1 => 0 []
            [[5,1.0,1,1],[],1] index $[*] 0 0 1 => 2,-1,- same
            [1,2,1] index . -2 0 1 => 2 same
            [1,2,3] index . 0 -1 3 => -1 same
            [0,{"a":1,"b":2}] index . 0 9 {"b":2,"a":1} => 1 same
            """
        ) { try run($0) }
    }

    @Test func aLimitStopsAnOperationWithoutAChange() throws {
        let row: String = "[\(list(100) { _ in "1" })] set $[*] \"0123456789\""
        expectEqual(try run(row, limited { $0.growthBytesMax = 1001 }).hasPrefix("true"), true)
        let growth: String = try run(row, limited { $0.growthBytesMax = 1000 })
        expectEqual(growth, "exceeded the limit of 1000 bytes that the command may add to a JSON document same")
        expectEqual(
            try run(row, limited { $0.documentBytesMax = 500 }), "exceeded the limit of 500 bytes in a JSON document same")
        expectEqual(
            try run(row, limited { $0.stepsMax = 8000 }), "exceeded the limit of 8000 steps of work in a JSON command same")
        let parsed: String = outcome { try parse("[\(list(100) { _ in "1" })]", limited { $0.documentBytesMax = 50 }).text }
        expectEqual(parsed, "exceeded the limit of 50 bytes in a JSON document")
    }
}
