import Base
import JSON
import Testing

@testable import TestSupport

@Suite struct PathTests {
    @Test func pathsSelect() throws {
        let document: JSONDocument = try parse(#"{"o":{"a":1,"b":{"a":2}},"a":0,"l":[10,11,12,13],"x-y:$é":5,"q'\".":6,"$a":7}"#)
        expectTable(
            #"""
            $ => [{"o":…}]
            . => [{"o":…}]
            $.o.b.a => [2]
            o.b["a"] => [2]
            ['o'].a => [1]
            .o.* => [1,{"a":2}]
            $a => [7]
            $.x-y:$é => [5]
            $['q\'".', "q'\"\u002e"] => [6,6]
            $..a => [0,1,2]
            ..a => [0,1,2]
            $.o..* => [1,{"a":2},2]
            $..[1] => [11]
            $.l.[-1] => [13]
            $.l[ 3 , 0 , 3 , 4 , -5 ] => [13,10,13]
            $.l[1:3] => [11,12]
            $.l[-3:] => [11,12,13]
            $.l[:-3] => [10]
            $.l[1::2] => [11,13]
            $.l[-99999999999999999999:99999999999999999999:3] => [10,13]
            $.l[3:1] => []
            $.l.a => []
            $.o[0] => []
            $.a.* => []
             => invalid JSON path at offset 0: expected a name
            $. => … expected a name
            $...a => … expected a name
            $.a b => … expected '.' or '['
            $[] => … expected an index…
            $[0 => … expected ']'
            $['a => … unterminated string
            $[::-1] => … the step of a slice must be positive
            $[?(!@.a)] => … expected a value
            $[?(1)] => … expected a comparison
            """#
        ) { try document.get($0) }
        let paths: [JSONPath] = try ["$", ".", "$.a", "$[0]", "$a", "a"].map { try parsePath($0) }
        expectEqual(paths.map(\.isLegacy), [false, true, false, false, true, true])
        expectEqual(paths.map(\.isRoot), [true, true, false, false, false, false])
    }

    @Test func filtersCompare() throws {
        let document: JSONDocument = try parse(
            #"{"n":2,"l":[{"i":0,"v":1},{"i":1,"v":2.0},{"i":2,"v":"b","p":"^B|b$"},{"i":3,"v":null},{"i":4,"v":[1,2]},{"i":5}]}"#
        )
        expectTable(
            #"""
            (@.v) => [0,1,2,3,4]
            @.v==2 => [1]
            (@.v != 2) => [0,2,3,4,5]
            (@.v < $.n) => [0]
            (@.v <= 2) => [0,1]
            (1.5e0 > @.v) => [0]
            (@.v > 'a') => [2]
            (@.v >= "ba") => []
            (@.v == null) => [3]
            (@.v == [1, 2]) => [4]
            (@.v == @.missing) => []
            (@.v[*] == 1) => [4]
            (@.i == 4 && @.v[*] != 2) => []
            (@.i == 4 && @.v[*] != 3) => [4]
            (@.v[?(@ > 1)]) => [4]
            (@..[1] == 2) => [4]
            (@.i == 0 || @.i > 3 && @.v) => [0,4]
            ((@.i == 5 || @.i == 1) && @.v) => [1]
            (@.v =~ "(?i)B") => [2]
            (@.v =~ @.p) => [2]
            (@.i =~ "1") => []
            """#
        ) { try document.get("$.l[?\($0)].i") }
        expectEqual(try document.get("$[?(@ == 2)]"), "[2]")
    }

    @Test func regularExpressionsSearch() throws {
        let document: JSONDocument = try parse(#"["","abc","ABC","aab","a b","x\ny","12.5","Été","a]-"]"#)
        expectTable(
            #"""
            ^$ => [""]
            bc => ["abc"]
            ^a+?b$ => ["aab"]
            ^(?:a|b|c){3}$ => ["abc","aab"]
            ^a{2,}|^(?P<n>A)B{0,1}C => ["ABC","aab"]
            (?i)^a(?-i)B => ["ABC"]
            ((?i)a)b => ["abc","aab"]
            (?i)^éTÉ$ => ["Été"]
            ^.t.$ => ["Été"]
            x.y => []
            (?s)x.y => ["x\ny"]
            (?m)^y\z => ["x\ny"]
            \bb => ["a b"]
            ^\d+\.\d$ => ["12.5"]
            ^\\w\s\S$ => ["a b","x\ny"]
            []][a-] => ["a]-"]
            (?i)^[^a-c\d[:space:]] => ["x\ny","Été"]
            ^[[:upper:]]+$ => ["ABC"]
            \x41|\u{e9} => ["ABC","Été"]
            ^(a*)*(|b)+$ => ["","aab"]
            a( => []
            *a => []
            (?=a) => []
            (a)\1 => []
            \p{L} => regular expressions don't support Unicode classes
            [a&&b] => regular expressions don't support nested classes and set operations
            (a{1000}){1000} => exceeded the limit of 10000 instructions in the regular expressions of a JSON path
            (){99999999999}bc => ["abc"]
            \#(String(repeating: "(", count: 40)) => exceeded the limit of 32 nesting levels…
            """#
        ) { try document.get("$[?(@ =~ '\($0)')]") }
    }

    @Test func aSearchTakesLinearWork() throws {
        let steps: [Int] = try [500, 5000].map { count in
            let context: JSONContext = JSONContext(seed: 1)
            expectEqual(try parse("[\"\(String(repeating: "a", count: count))\"]").get("$[?(@=~'^(a+|aa)+b')]", context), "[]")
            return context.steps
        }
        expectEqual(steps[1] <= 10 * steps[0], true, "\(steps)")
    }

    @Test func limitsAreNamed() throws {
        let document: JSONDocument = try parse(nested(40))
        expectTable(
            """
            $..*..*..* => exceeded the limit of 1000 values that a JSON path selects
            $\(String(repeating: "[0,0]", count: 30)) => exceeded the limit of 1000 values that a JSON path selects
            $..[?($..[?($..[?($..x)])])] => exceeded the limit of 50000 steps of work in a JSON command
            $\(String(repeating: "[?@", count: 33)) => exceeded the limit of 32 nesting levels…
            \(String(repeating: "a", count: 70_000)) => exceeded the limit of 65536 bytes in a JSON path
            """
        ) { path in
            let context: JSONContext = limited { limits in
                limits.matchesMax = 1000
                limits.stepsMax = 50_000
            }
            return try document.get(path, context)
        }
    }
}
