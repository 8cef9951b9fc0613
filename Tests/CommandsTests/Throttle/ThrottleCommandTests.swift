import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// CL.THROTTLE limits rates as the redis-cell module does, using log time.
@Suite struct ThrottleCommandTests {
    @Test func allowsABurstAndThenTheRate() {
        let machine = LogDriver()
        // A burst of fifteen after the first request, then thirty per minute.
        machine.expect(
            """
            cl.throttle user 15 30 60 => *5|:0|:16|:15|:-1|:2
            cl.throttle user 15 30 60 1 => *5|:0|:16|:14|:-1|:4
            cl.throttle user 15 30 60 14 => *5|:0|:16|:0|:-1|:32
            cl.throttle user 15 30 60 => *5|:1|:16|:0|:2|:32
            cl.throttle user 15 30 60 0 => *5|:0|:16|:0|:-1|:32
            cl.throttle user 15 30 60 17 => *5|:1|:16|:0|:-1|:32
            type user => +string
            ttl user => :32
            get user => $19|1700000032000000000
            """)
        machine.pass(milliseconds: 1500)
        expectEqual(machine.call("cl.throttle user 15 30 60"), "*5\r\n:1\r\n:16\r\n:0\r\n:1\r\n:31\r\n")
        machine.pass(milliseconds: 500)
        expectEqual(machine.call("cl.throttle user 15 30 60"), "*5\r\n:0\r\n:16\r\n:0\r\n:-1\r\n:32\r\n")
        machine.advance(milliseconds: 32_000)
        expectEqual(machine.call("exists user"), ":0\r\n")
        expectEqual(machine.call("cl.throttle user 15 30 60"), "*5\r\n:0\r\n:16\r\n:15\r\n:-1\r\n:2\r\n")
    }

    /// The table of redis-cell's own test: a burst of five, then one per second.
    @Test func limitsMatchRedisCell() {
        let machine = LogDriver()
        let rows: [(time: Int64, quantity: Int, remaining: Int, reset: Int64, retry: Int64, limited: Bool)] = [
            (0, 6, 5, 0, -1, true), (0, 1, 4, 1000, -1, false), (0, 1, 3, 2000, -1, false), (0, 1, 2, 3000, -1, false),
            (0, 1, 1, 4000, -1, false), (0, 1, 0, 5000, -1, false), (0, 1, 0, 5000, 1000, true),
            (3000, 1, 2, 3000, -1, false), (3100, 1, 1, 3900, -1, false), (4000, 1, 1, 4000, -1, false),
            (8000, 1, 4, 1000, -1, false), (9500, 1, 4, 1000, -1, false), (9500, 0, 4, 1000, -1, false),
            (9500, 2, 2, 3000, -1, false), (9500, 5, 2, 3000, 3000, true),
        ]
        let start = machine.now.microseconds
        for row in rows {
            machine.now = WallTime(microseconds: start + row.time * 1000)
            let retry = row.retry < 0 ? -1 : (row.retry + 999) / 1000
            let expected = "*5|:\(row.limited ? 1 : 0)|:5|:\(row.remaining)|:\(retry)|:\((row.reset + 999) / 1000)"
            machine.expect("cl.throttle k 4 1 1 \(row.quantity) => \(expected)")
        }
    }

    @Test func invalidArgumentsAreRejected() {
        let machine = LogDriver()
        machine.expect(
            """
            cl.throttle k 1 1 => -ERR wrong number of arguments for 'cl.throttle' command
            cl.throttle k 1 1 1 1 1 => -ERR wrong number of arguments for 'cl.throttle' command
            cl.throttle k -1 1 1 => -ERR max_burst must be an integer, 0 or more
            cl.throttle k x 1 1 => -ERR max_burst must be an integer, 0 or more
            cl.throttle k 1 0 1 => -ERR count_per_period must be an integer, 1 or more
            cl.throttle k 1 1 0 => -ERR period must be an integer number of seconds, 1 or more
            cl.throttle k 1 1 1 -1 => -ERR quantity must be an integer, 0 or more
            cl.throttle k 0 1000000001 1 => -ERR count_per_period is more than one in a nanosecond
            cl.throttle k 9223372036854775807 1 1 => -ERR max_burst and period reach too far into the future
            cl.throttle k 9223372036854775807 1 9223372036854775807 => -ERR max_burst and period reach too far into the future
            cl.throttle k 0 1 1 9223372036854775807 => *5|:1|:1|:1|:-1|:0
            exists k => :0
            rpush l 1 => :1
            cl.throttle l 1 1 1 => -WRONGTYPE Operation against a key holding the wrong kind of value
            set s text => +OK
            cl.throttle s 1 1 1 => -ERR value is not an integer or out of range
            set far 9223372036854775807 => +OK
            cl.throttle far 1 1 1 => *5|:1|:2|:0|:1|:2
            """)
    }

    /// After the rate rises from ten to a thousand per minute, the client doesn't wait out the old debt.
    @Test func higherRateTakesEffectImmediately() {
        let machine = LogDriver()
        for _ in 0..<8 { machine.call("cl.throttle plan 15 10 60") }
        // Eight of sixteen tokens were used, a debt of 48 s. A full bucket at the new rate is 0.96 s.
        machine.expect(
            """
            cl.throttle plan 15 1000 60 => *5|:1|:16|:0|:1|:1
            get plan => $19|1700000000960000000
            """)
        machine.pass(milliseconds: 59)
        machine.expect("cl.throttle plan 15 1000 60 => *5|:1|:16|:0|:1|:1")
        machine.pass(milliseconds: 1)
        machine.expect("cl.throttle plan 15 1000 60 => *5|:0|:16|:0|:-1|:1")
        machine.pass(milliseconds: 960)
        machine.expect("cl.throttle plan 15 1000 60 => *5|:0|:16|:15|:-1|:1")
    }

    /// Each row has the initial usage, and the reply to the first request with new limits.
    @Test func changedLimitsTakeEffectImmediately() {
        let rows: [(before: String, requests: Int, after: String, reply: String)] = [
            // A lower rate: the debt of one second is small at the new rate, and the new burst is available.
            ("9 10 1", 10, "9 1 60", "*5|:0|:10|:8|:-1|:61"),
            // A smaller burst: the debt is five tokens instead of ten.
            ("9 1 1", 10, "4 1 1", "*5|:1|:5|:0|:1|:5"),
            // A larger burst: the debt of ten tokens remains, and ten more are available.
            ("9 1 1", 10, "19 1 1", "*5|:0|:20|:9|:-1|:11"),
            // The same rate over a different period: the debt is unchanged.
            ("9 1 1", 5, "9 60 60", "*5|:0|:10|:4|:-1|:6"),
            // A request larger than the burst and a request for zero tokens both switch to the new limits.
            ("9 1 60", 10, "9 1 1 11", "*5|:1|:10|:0|:-1|:10"), ("9 1 60", 10, "9 1 1 0", "*5|:0|:10|:0|:-1|:10"),
            ("9 1 60", 10, "9 1 1 3", "*5|:1|:10|:0|:3|:10"),
        ]
        for (before, requests, after, reply) in rows {
            let machine = LogDriver()
            for _ in 0..<requests { #expect(machine.call("cl.throttle k \(before)").hasPrefix("*5\r\n:0\r\n")) }
            machine.expect("cl.throttle k \(after) => \(reply)")
        }
        // After a request for zero tokens, the bucket also drains at the new rate.
        let machine = LogDriver()
        for _ in 0..<10 { machine.call("cl.throttle k 9 1 60") }
        machine.call("cl.throttle k 9 1 1 0")
        machine.pass(milliseconds: 3000)
        machine.expect("cl.throttle k 9 1 1 3 => *5|:0|:10|:0|:-1|:10")
    }
}
