import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// HSETEX, HGETEX and HGETDEL.
@Suite struct CombinedHashCommandTests {
    private let machine = LogDriver()
    private let wrongType = "-WRONGTYPE Operation against a key holding the wrong kind of value"

    @Test func hsetexSetsAllFieldsOrNone() {
        machine.expect(
            """
            HSETEX h FXX FIELDS 1 a 1 => :0
            EXISTS h => :0
            HSETEX h FNX EX 100 FIELDS 2 a 1 b 2 => :1
            HSETEX h FNX FIELDS 2 c 3 a 3 => :0
            HSETEX h FXX FIELDS 2 a 3 c 3 => :0
            HMGET h a b c => *3|$1|1|$1|2|$-1
            HSETEX h FIELDS 2 a 4 c 4 KEEPTTL => :1
            HSETEX h FXX FIELDS 1 b 5 => :1
            HTTL h FIELDS 3 a b c => *3|:100|:-1|:-1
            """)
    }

    @Test func aPastExpiryTimeDeletesFields() {
        machine.expect(
            """
            HSETEX h PXAT 5 FIELDS 2 a 1 a 2 => :1
            EXISTS h => :0
            HSET h a 1 b 2 => :2
            HSETEX h EX 0 FIELDS 1 a 1 => :1
            HGETEX h EXAT 5 FIELDS 3 a b b => *3|$-1|$1|2|$-1
            EXISTS h => :0
            """)
    }

    @Test func hgetexChangesOnlyTheTTLsOfExistingFields() {
        machine.expect(
            """
            HGETEX h EX 5 FIELDS 1 a => *1|$-1
            HSET h a 1 b 2 => :2
            HGETEX h PX 9000 FIELDS 3 a b c => *3|$1|1|$1|2|$-1
            HGETEX h FIELDS 1 a => *1|$1|1
            HGETEX h PERSIST FIELDS 1 b => *1|$1|2
            HTTL h FIELDS 3 a b c => *3|:9|:-1|:-2
            """)
    }

    @Test func hgetdelDeletesTheKeyWithItsLastField() {
        machine.expect(
            """
            HGETDEL h FIELDS 1 a => *1|$-1
            HSETEX h EX 100 FIELDS 2 a 1 b 2 => :1
            HGETDEL h FIELDS 3 a a c => *3|$1|1|$-1|$-1
            HGETDEL h FIELDS 1 b => *1|$1|2
            EXISTS h => :0
            """)
    }

    @Test func invalidArgumentsChangeNothing() {
        machine.expect(
            """
            HSETEX h FNX FXX FIELDS 1 a 1 => -ERR Only one of FXX or FNX arguments can be specified
            HSETEX h EX 1 KEEPTTL FIELDS 1 a 1 => -ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified
            HGETEX h PERSIST EX 1 FIELDS 1 a => -ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified
            HSETEX h PERSIST FIELDS 1 a 1 => -ERR unknown argument: PERSIST
            HGETEX h FNX FIELDS 1 a => -ERR unknown argument: FNX
            HSETEX h FIELDS 0 a 1 => -ERR invalid number of fields
            HSETEX h FIELDS 9223372036854775807 a 1 => -ERR invalid number of fields
            HSETEX h FIELDS 2 a 1 => -ERR wrong number of arguments
            HSETEX h FIELDS 1 a 1 EX => -ERR missing expire time
            HSETEX h FNX EX 1 FIELDS => -ERR wrong number of arguments for 'hsetex' command
            HSETEX h FIELDS 1 a 1 FIELDS 1 b 2 => -ERR FIELDS keyword specified multiple times
            HSETEX h EX -1 FIELDS 1 a 1 => -ERR invalid expire time, must be >= 0
            HSETEX h PXAT 70368744177664 FIELDS 1 a 1 => -ERR invalid expire time in 'hsetex' command
            HGETDEL h FIELDS 2 a => -ERR The `numfields` parameter must match the number of arguments
            SET h 1 NX => +OK
            HSETEX h FIELDS 1 a 1 => \(wrongType)
            HGETEX h FIELDS 1 a => \(wrongType)
            HGETDEL h FIELDS 1 a => \(wrongType)
            """)
    }

    @Test(arguments: [0, 1]) func expiredFieldsCountAsAbsent(activeExpiry: Int) {
        machine.call("DEBUG SET-ACTIVE-EXPIRE \(activeExpiry)")
        machine.call("HSETEX h PX 10 FIELDS 3 a 1 b 2 c 3")
        machine.call("HSETEX gone PX 10 FIELDS 1 a 1")
        machine.call("HSET h d 4")
        machine.advance(milliseconds: 10)
        expectEqual(machine.machine.execution.keyspace.count, 2 - activeExpiry)
        machine.expect(
            """
            HSETEX h FXX FIELDS 1 a 5 => :0
            HSETEX h FNX KEEPTTL FIELDS 1 a 5 => :1
            HGETEX h PERSIST FIELDS 2 a b => *2|$1|5|$-1
            HGETDEL h FIELDS 1 c => *1|$-1
            HLEN h => :2
            EXISTS gone => :0
            """)
    }

    @Test func fieldTTLsAreChargedToTheMemoryBudget() {
        func charge(_ command: String) -> Int {
            let before = machine.machine.execution.budget.charged
            machine.call(command)
            return machine.machine.execution.budget.charged - before
        }
        let field = String(repeating: "f", count: 1000)
        #expect(charge("HSETEX h EX 9 FIELDS 1 \(field) 1") > 2000)
        expectEqual(charge("HGETEX h PERSIST FIELDS 1 \(field)"), 0)
        #expect(charge("HGETEX h EX 9 FIELDS 1 \(field)") > 1000)
        expectEqual(charge("HGETEX h EX 99 FIELDS 1 \(field)"), 0)
    }
}
