import Base
import Database
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

// The replies in these tables are those of redis-server 7.0.15.
@Suite struct SortCommandTests {
    /// Without STORE nothing goes through the log: any node answers from its own state.
    @Test func commandsWithoutStoreAreReads() {
        let machine = LogDriver()
        machine.call("rpush l 2 1")
        machine.call("geoadd g 13.3 38.1 a")
        let entries = machine.log.count
        machine.expect(
            """
            sort l => *2|$1|1|$1|2
            georadius g 13.3 38.1 1 km => *1|$1|a
            georadiusbymember g a 1 km => *1|$1|a
            """)
        machine.expect(
            """
            sort l store => -ERR syntax error
            sort l limit 0 => -ERR syntax error
            """)
        expectEqual(machine.log.count, entries + 1, "a STORE argument makes the command a write")
        machine.expect(
            """
            sort l STORE d => :2
            georadius g 13.3 38.1 1 km storedist z => :1
            exists d z => :2
            """)
        expectEqual(machine.log.count, entries + 3)
    }

    @Test func sortsNumericallyAndAlphabetically() {
        let machine = LogDriver()
        machine.expect(
            """
            RPUSH l 3 10 2 1 2.5 => :5
            SORT l => *5|$1|1|$1|2|$3|2.5|$1|3|$2|10
            SORT l DESC => *5|$2|10|$1|3|$3|2.5|$1|2|$1|1
            SORT l DESC ASC LIMIT 1 2 => *2|$1|2|$3|2.5
            SORT l ALPHA => *5|$1|1|$2|10|$1|2|$3|2.5|$1|3
            SORT_RO l ALPHA DESC LIMIT 0 1 => *1|$1|3
            SORT l LIMIT -5 2 => *2|$1|1|$1|2
            SORT l LIMIT 4 100 => *1|$2|10
            SORT l LIMIT 5 1 => *0
            SORT l LIMIT 0 0 => *0
            SORT l LIMIT 3 -1 => *2|$1|3|$2|10
            SORT none => *0
            SORT none BY x_* GET y_* STORE out => :0
            RPUSH words b a => :2
            SORT words => -ERR One or more scores can't be converted into double
            SORT words LIMIT 0 0 => -ERR One or more scores can't be converted into double
            SORT words BY nosort => *2|$1|b|$1|a
            SET s x => +OK
            SORT s => -WRONGTYPE Operation against a key holding the wrong kind of value
            HSET h f v => :1
            SORT h => -WRONGTYPE Operation against a key holding the wrong kind of value
            SORT l FOO => -ERR syntax error
            SORT l LIMIT 1 => -ERR syntax error
            SORT l LIMIT x 1 => -ERR value is not an integer or out of range
            SORT l BY => -ERR syntax error
            SORT l STORE => -ERR syntax error
            SORT_RO l STORE out => -ERR syntax error
            SORT => -ERR wrong number of arguments for 'sort' command
            COMMAND GETKEYS SORT l BY w_* STORE out => *2|$1|l|$3|out
            """)
    }

    @Test func sortByUsesOtherKeysAsWeights() {
        let machine = LogDriver()
        machine.expect(
            """
            RPUSH l a b c d => :4
            MSET w_a 3 w_b 1 w_d 2 v_a one v_c three => +OK
            # A missing weight counts as 0.
            SORT l BY w_* => *4|$1|c|$1|b|$1|d|$1|a
            SORT l BY w_* GET # GET v_* GET fixed => *12|$1|c|$5|three|$-1|$1|b|$-1|$-1|$1|d|$-1|$-1|$1|a|$3|one|$-1
            SORT l BY v_* ALPHA => *4|$1|b|$1|d|$1|a|$1|c
            SORT l BY v_* ALPHA DESC => *4|$1|c|$1|a|$1|b|$1|d
            HSET h_a rank 2 -> x => :2
            HSET h_b rank 9 => :1
            HSET h_c rank 1 => :1
            SORT l BY h_*->rank GET h_*->rank => *4|$-1|$1|1|$1|2|$1|9
            # Elements with equal weights are compared directly.
            SORT l BY none_* DESC => *4|$1|d|$1|c|$1|b|$1|a
            # A key of another type counts as a missing weight.
            SORT l BY h_* => *4|$1|a|$1|b|$1|c|$1|d
            SORT l BY w_*->rank => *4|$1|a|$1|b|$1|c|$1|d
            SET w_a x => +OK
            SORT l BY w_* => -ERR One or more scores can't be converted into double
            SORT l BY w_* STORE out => -ERR One or more scores can't be converted into double
            EXISTS out => :0
            """)
    }

    @Test func nosortKeepsTheOrder() {
        let machine = LogDriver()
        machine.expect(
            """
            RPUSH l b a d c => :4
            SORT l BY nosort LIMIT 1 2 => *2|$1|a|$1|d
            SORT l BY nosort DESC LIMIT 1 2 => *2|$1|d|$1|a
            SORT l BY nosort DESC => *4|$1|c|$1|d|$1|a|$1|b
            ZADD z 2 x 1 y 3 w => :3
            SORT z BY nosort => *3|$1|y|$1|x|$1|w
            SORT z BY nosort DESC => *3|$1|w|$1|x|$1|y
            SORT z BY nosort DESC LIMIT 1 1 => *1|$1|x
            SORT z BY nosort LIMIT 2 5 => *1|$1|w
            SORT z ALPHA => *3|$1|w|$1|x|$1|y
            SADD s c a b => :3
            # A set's order is unspecified, so STORE sorts it.
            SORT s BY nosort STORE out => :3
            LRANGE out 0 -1 => *3|$1|a|$1|b|$1|c
            SORT s BY nosort DESC STORE out => :3
            LRANGE out 0 -1 => *3|$1|c|$1|b|$1|a
            """)
    }

    @Test func resultsAreStored() {
        let machine = LogDriver()
        machine.expect(
            """
            SADD s 3 1 2 => :3
            SET out text EX 100 => +OK
            SORT s STORE out => :3
            TTL out => :-1
            LRANGE out 0 -1 => *3|$1|1|$1|2|$1|3
            OBJECT ENCODING out => $8|listpack
            SET v_2 two => +OK
            SORT s GET # GET v_* STORE out => :6
            LRANGE out 0 -1 => *6|$1|1|$0||$1|2|$3|two|$1|3|$0|
            SORT out ALPHA STORE out => :6
            LRANGE out 0 -1 => *6|$0||$0||$1|1|$1|2|$1|3|$3|two
            SORT s LIMIT 9 9 STORE out => :0
            EXISTS out => :0
            """)
    }

    @Test func numbersAreParsedAsInC() {
        let machine = LogDriver()
        func sorted(_ elements: [String]) -> String {
            machine.call(["DEL", "l"])
            machine.call(["RPUSH", "l"] + elements)
            return machine.call(["SORT", "l"])
        }
        expectEqual(sorted([" 2", "1", ""]), "*3\r\n$0\r\n\r\n$1\r\n1\r\n$2\r\n 2\r\n")
        expectEqual(sorted(["inf", "-inf", "0x10", "1e1"]), "*4\r\n$4\r\n-inf\r\n$3\r\n1e1\r\n$4\r\n0x10\r\n$3\r\ninf\r\n")
        expectEqual(sorted(["5\0x", "1"]), "*2\r\n$1\r\n1\r\n$3\r\n5\0x\r\n")
        for bad in [" ", "1 ", "nan", "1e999", "x"] {
            expectEqual(sorted([bad, "1"]), "-ERR One or more scores can't be converted into double\r\n", "\(bad)")
        }
    }

    @Test func largeListAndSetSortIdentically() {
        let machine = LogDriver()
        let elements = (0..<1000).map { String(($0 * 7919) % 1009) }
        machine.call(["RPUSH", "l"] + elements)
        machine.call(["SADD", "s"] + elements)
        let expected = elements.compactMap { Int($0) }.sorted().map { "$\(String($0).utf8.count)\r\n\($0)\r\n" }.joined()
        expectEqual(machine.call("SORT l"), "*1000\r\n" + expected)
        expectEqual(machine.call("SORT s"), "*1000\r\n" + expected)
        expectEqual(machine.call("SORT_RO l LIMIT 999 1"), "*1\r\n" + "$4\r\n1008\r\n")
    }
}
