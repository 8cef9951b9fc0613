import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// INCREX. The replies are those of Redis 8.8.
@Suite struct BoundedIncrementTests {
    private let machine = LogDriver()

    @Test func anIncrementBeyondABoundChangesNothing() {
        machine.expect(
            """
            INCREX n UBOUND 0 EX 10 => *2|:0|:0
            EXISTS n => :0
            INCREX n => *2|:1|:1
            INCREX n BYINT 2 UBOUND 3 EX 100 => *2|:3|:2
            INCREX n UBOUND 3 EX 200 => *2|:3|:0
            INCREX n UBOUND 3 PERSIST => *2|:3|:0
            INCREX n BYINT -1 UBOUND 1 => *2|:3|:0
            INCREX n BYINT -4 LBOUND 0 => *2|:3|:0
            TTL n => :100
            INCREX n lbound 4 ubound 4 => *2|:4|:1
            SET n 9223372036854775807 => +OK
            INCREX n => *2|:9223372036854775807|:0
            """)
    }

    @Test func saturateStopsAtTheBound() {
        machine.expect(
            """
            INCREX n UBOUND 0 SATURATE => *2|:0|:0
            GET n => $1|0
            INCREX n BYINT 5 UBOUND 3 SATURATE => *2|:3|:3
            INCREX n SATURATE UBOUND 3 EX 200 => *2|:3|:0
            TTL n => :200
            INCREX n UBOUND -2 SATURATE => *2|:-2|:-5
            INCREX n LBOUND 10 SATURATE => *2|:10|:12
            INCREX n BYINT 9223372036854775807 SATURATE => *2|:9223372036854775807|:9223372036854775797
            SET n -9223372036854775808 => +OK
            INCREX n LBOUND 5 SATURATE => -ERR applied increment would overflow
            INCREX n BYINT -1 LBOUND -5 SATURATE => *2|:-5|:9223372036854775803
            """)
    }

    @Test func theTTLIsKeptSetOrRemoved() {
        machine.expect(
            """
            INCREX n EX 100 ENX => *2|:1|:1
            INCREX n ENX EX 500 => *2|:2|:1
            INCREX n PXAT 1 ENX => *2|:3|:1
            INCREX n => *2|:4|:1
            TTL n => :100
            INCREX n PX 7000 => *2|:5|:1
            TTL n => :7
            INCREX n PERSIST => *2|:6|:1
            TTL n => :-1
            INCREX n EXAT 1 => *2|:7|:1
            INCREX n EXAT 1 => *2|:1|:1
            EXISTS n => :0
            INCREX n UBOUND 1 PX 10 ENX => *2|:1|:1
            wait 10
            INCREX n UBOUND 1 PX 10 ENX => *2|:1|:1
            """)
    }

    @Test func floatsHaveTheArithmeticOfIncrbyfloat() {
        machine.expect(
            """
            INCREX f BYFLOAT 1.1 => *2|$3|1.1|$3|1.1
            INCREX f BYFLOAT 0.1 LBOUND -inf UBOUND inf => *2|$3|1.2|$3|0.1
            INCREX f UBOUND 2.5 BYFLOAT 5 => *2|$3|1.2|$1|0
            INCREX f BYFLOAT 5 UBOUND 2.5 SATURATE => *2|$3|2.5|$3|1.3
            INCREX f BYFLOAT -9 LBOUND -0.5 SATURATE => *2|$4|-0.5|$2|-3
            INCREX f BYFLOAT 0.5 LBOUND 0 UBOUND -0 => *2|$1|0|$3|0.5
            SET f 1000000 => +OK
            INCREX f BYFLOAT 0.1 => *2|$25|1000000.10000000000002274|$19|0.10000000000002274
            INCREX f => -ERR value is not an integer or out of range
            SET f 1.1e4932 => +OK
            INCREX f BYFLOAT 1.1e4932 UBOUND inf => *2|$4933|1099999999999999999974…|$1|0
            EVAL redis.setresp(3);return(tostring(redis.call('INCREX','f','BYFLOAT',0)[1].double)) 0 => $3|inf
            INCREX f BYFLOAT 1 UBOUND -1e4932 SATURATE => -ERR applied increment would be Infinity
            INCREX f BYFLOAT 1.1e4932 UBOUND inf SATURATE => -ERR applied increment would be Infinity
            INCREX f BYFLOAT 1.1e4932 SATURATE => *2|$4933|1189731495357231765021…
            SET f inf => +OK
            INCREX f BYFLOAT 1 => -ERR value cannot be Infinity
            """)
        machine.version = .three
        machine.expect("INCREX g BYFLOAT 0.25 => *2|,0.25|,0.25\nINCREX g BYFLOAT 1 UBOUND 1 => *2|,0.25|,0")
    }

    @Test func invalidArgumentsChangeNothing() {
        for options in [
            "PERSIST ENX", "ENX PERSIST", "EX 1 PERSIST", "PERSIST EX 1", "EX 1 EX 1", "SATURATE SATURATE", "BYINT 1 BYFLOAT 1",
            "LBOUND 1 LBOUND 1", "UBOUND 9 UBOUND 9", "EX 1 ENX ENX", "KEEPTTL", "BYINT", "LBOUND x y",
        ] {
            machine.expect("INCREX n \(options) => -ERR syntax error")
        }
        machine.expect(
            """
            INCREX n ENX => -ERR ENX flag requires an expiration
            INCREX n EX 0 => -ERR invalid expire time in 'increx' command
            INCREX n EX x BYINT 1.5 => -ERR Increment is not an integer or out of range
            INCREX n BYFLOAT nan => -ERR Increment is not a valid float
            INCREX n BYFLOAT inf => -ERR BYFLOAT increment cannot be Infinity
            INCREX n EX 0 UBOUND x LBOUND 0.5 => -ERR LBOUND is not an integer or out of range
            INCREX n BYFLOAT 1 UBOUND x => -ERR UBOUND is not a valid float
            INCREX n LBOUND 2 UBOUND 1 => -ERR LBOUND can't be greater than UBOUND
            INCREX n BYFLOAT 1 LBOUND inf => -ERR LBOUND can't be greater than UBOUND
            EXISTS n => :0
            RPUSH n a => :1
            INCREX n => -WRONGTYPE …
            """)
    }

    @Test(arguments: [("INCREX n UBOUND 1", false), ("INCREX n UBOUND 2", true), ("INCREX n UBOUND 1 SATURATE", true)])
    func aRefusalDoesNotAbortAWatchingTransaction(command: String, isChange: Bool) {
        machine.run("SET n 1")
        machine.run("WATCH n")
        machine.run(command, client: 2)
        expectEqual(machine.exec(["GET none"], watches: true), isChange ? "*-1" : "*1|$-1")
    }
}
