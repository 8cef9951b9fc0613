import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// SET with a comparison, DELEX, DELIFEQ, DIGEST and MSETEX.
@Suite struct ConditionalStringTests {
    private let machine = LogDriver()
    private let wrongType = "-WRONGTYPE Operation against a key holding the wrong kind of value"
    private let syntaxError = "-ERR syntax error"

    @Test func setComparesValues() {
        machine.expect(
            """
            SET k a IFEQ a => $-1
            EXISTS k => :0
            SET k a IFNE a => +OK
            SET k b IFNE a => $-1
            SET k b IFEQ A GET => $1|a
            SET k 12 ifeq a GET EX 100 => $1|a
            SET k c IFEQ 012 => $-1
            SET k "" KEEPTTL IFEQ 12 => +OK
            TTL k => :100
            SET k d IFEQ x IFEQ "" => +OK
            TTL k => :-1
            GET k => $1|d
            """)
    }

    @Test func setComparesDigests() {
        machine.expect(
            """
            SET k a IFDEQ e6c632b61e964e1f => $-1
            SET k a IFDNE short => +OK
            SET k b IFDNE e6c632b61e964e1f => $-1
            SET k b IFDEQ zzzzzzzzzzzzzzzz => $-1
            SET k b IFDEQ short GET => -ERR must be exactly 16 hexadecimal characters
            SET k b IFDEQ E6C632B61E964E1F GET => $1|a
            SET k c IFDNE e6c632b61e964e1f => +OK
            GET k => $1|c
            """)
    }

    @Test func setRejectsInvalidConditions() {
        machine.expect(
            """
            SET k a IFEQ => \(syntaxError)
            SET k a IFEQ a NX => \(syntaxError)
            SET k a XX IFEQ a => \(syntaxError)
            SET k a IFEQ a IFNE b => \(syntaxError)
            GETEX k IFEQ a => \(syntaxError)
            SET k a IFNE a EX 0 => -ERR invalid expire time in 'set' command
            RPUSH k a => :1
            SET k a IFNE b => \(wrongType)
            SET k a IFDEQ b GET => \(wrongType)
            """)
    }

    @Test func digestHasSixteenDigits() {
        machine.expect(
            """
            DIGEST k => $-1
            MSET k a empty "" number 91 => +OK
            DIGEST k => $16|e6c632b61e964e1f
            DIGEST empty => $16|2d06800538d394c2
            DIGEST number => $16|004901d6d0084f13
            RPUSH list a => :1
            DIGEST list => \(wrongType)
            """)
    }

    @Test func delexDeletesOnlyIfTheConditionIsMet() {
        machine.expect(
            """
            MSET k a l a m a n a => +OK
            DELEX k IFEQ b => :0
            DELEX k IFNE a => :0
            DELEX k IFDNE e6c632b61e964e1f => :0
            DELEX k IFDEQ a => -ERR must be exactly 16 hexadecimal characters
            DELEX k IFSO a => -ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE
            DELEX k IFEQ => -ERR wrong number of arguments for 'delex' command
            DELEX k IFEQ a => :1
            DELEX l IFNE b => :1
            DELEX m IFDEQ e6c632b61e964e1f => :1
            DELEX n IFDNE 0000000000000000 => :1
            DELEX k IFNE a => :0
            RPUSH list a => :1
            DELEX list IFEQ a => -ERR Key should be of string type if conditions are specified
            DELEX list => :1
            DELEX list => :0
            DBSIZE => :0
            """)
    }

    @Test func delifeqDeletesAnEqualString() {
        machine.expect(
            """
            DELIFEQ k 1 => :0
            SET k 1 => +OK
            DELIFEQ k 01 => :0
            DELIFEQ k 1 => :1
            RPUSH k 1 => :1
            DELIFEQ k 1 => \(wrongType)
            """)
    }

    @Test func msetexSetsAllKeysOrNone() {
        machine.expect(
            """
            MSETEX 2 a 1 b 2 NX EX 100 => :1
            MSETEX 2 c 3 a 3 NX => :0
            MSETEX 2 a 3 c 3 XX => :0
            MGET a b c => *3|$1|1|$1|2|$-1
            MSETEX 2 a 4 c 4 KEEPTTL => :1
            TTL a => :100
            TTL c => :-1
            MSETEX 1 b 5 XX => :1
            TTL b => :-1
            MSETEX 0 a 1 => -ERR invalid numkeys value
            MSETEX 9223372036854775807 a 1 => -ERR invalid numkeys value
            MSETEX 2 a 1 b => -ERR wrong number of key-value pairs
            MSETEX 1 a 1 GET => \(syntaxError)
            MSETEX 1 a 1 IFEQ 4 => \(syntaxError)
            MSETEX 1 a 1 PX 0 => -ERR invalid expire time in 'msetex' command
            """)
    }

    @Test func expiredKeysCountAsAbsent() {
        machine.call("DEBUG SET-ACTIVE-EXPIRE 0")
        machine.call("MSETEX 5 a 1 b 1 c 1 d 1 e 1 PX 10")
        machine.pass(milliseconds: 10)
        machine.expect(
            """
            SET a 2 IFEQ 1 => $-1
            SET b 2 IFNE 1 KEEPTTL => +OK
            DELEX c IFEQ 1 => :0
            DELIFEQ d 1 => :0
            MSETEX 1 e 2 KEEPTTL => :1
            MGET b e => *2|$1|2|$1|2
            """)
    }

    @Test func keyFlagsDependOnTheCondition() {
        machine.expect(
            """
            COMMAND GETKEYSANDFLAGS SET k a IFEQ b => *1|*2|$1|k|*2|+RW|+update
            COMMAND GETKEYSANDFLAGS SET k a IFEQ b GET => *1|*2|$1|k|*3|+RW|+access|+update
            COMMAND GETKEYSANDFLAGS DELEX k => *1|*2|$1|k|*2|+RM|+delete
            COMMAND GETKEYSANDFLAGS DELEX k IFNE b => *1|*2|$1|k|*2|+RW|+delete
            COMMAND GETKEYS MSETEX 2 a 1 b 2 EX 5 => *2|$1|a|$1|b
            """)
    }

}
