import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The commands from MULTI to EXEC that a client's node refuses, and the state that they leave.
@Suite struct MultiExecTests {
    private let aborted: String = "-EXECABORT Transaction discarded because of previous errors."

    private func text(_ count: Int) -> String { String(repeating: "x", count: count) }

    @Test func everyEndOfATransactionReleasesItsWatchedKeys() throws {
        let console = try Console()
        let endings: KeyValuePairs<String, String> = [
            "DISCARD": "+OK", "EXEC": "[]", "EXEC x": "-EXECABORT …wrong number…", "RESET": "+RESET",
            "GET\r\nEXEC": "… \(aborted)",
            "KV.ONCE \(text(129)) EXEC": "-EXECABORT …128…", "CLIENT ID\r\nKV.ONCE i EXEC": "+QUEUED -EXECABORT …node-local…",
            "KV.ONCE i EXEC": "[]",
        ]
        for (commands, replies) in endings {
            console.expect(
                """
                WATCH k\r\nMULTI => +OK +OK
                \(commands) => \(replies)
                CLIENT INFO => … multi=-1 watch=0 …
                2> SET k v => +OK
                MULTI\r\nGET k\r\nEXEC => +OK +QUEUED [v]
                """)
        }
    }

    @Test func refusalsInATransactionAreCountedByCommand() throws {
        let console = try Console()
        console.expect(
            """
            MULTI\r\nMULTI\r\nWATCH k\r\nEXEC => +OK -ERR MULTI calls can not be nested -ERR WATCH inside MULTI is not allowed []
            MULTI\r\nSAVE\r\nEXEC => +OK -ERR Command not allowed inside a transaction \(aborted)
            MULTI\r\nKV.SHARD ABORT\r\nEXEC => +OK -ERR Command not allowed inside a transaction \(aborted)
            MULTI\r\nGET\r\nDISCARD => +OK -ERR wrong number of arguments for 'get' command +OK
            """)
        let fields: [String: String] = console.info("commandstats")
        expectLines(
            ["exec", "discard", "save", "get"].map { fields["cmdstat_\($0)"] ?? "" }, "calls=3,…rejected_calls=0,failed_calls=2",
            "calls=1,…rejected_calls=0,failed_calls=0", "calls=0,…rejected_calls=1,failed_calls=0",
            "calls=0,…rejected_calls=1,failed_calls=0")
    }

    @Test func aConfigSetInATransactionHasOneScopeAndNoPassword() throws {
        try Console().expect(
            """
            MULTI\r\nCONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru\r\nCONFIG SET timeout 9\r\nEXEC => … [+OK +OK]
            CONFIG GET maxmemory maxmemory-policy timeout => [maxmemory 1073741824 maxmemory-policy allkeys-lru timeout 9]
            MULTI\r\nCONFIG SET maxmemory x\r\nCONFIG SET maxmemory 0 x\r\nEXEC => +OK +QUEUED +QUEUED [-ERR … -ERR …]
            MULTI\r\nCONFIG SET maxmemory 0 timeout 0\r\nEXEC => +OK -ERR in a transaction, one CONFIG SET… \(aborted)
            MULTI\r\nCONFIG SET masterauth x\r\nEXEC => +OK -ERR …its password would be in the log \(aborted)
            """)
    }

    @Test func selectAndHelloTakeEffectAtTheirPlace() throws {
        try Console().expect(
            """
            2> MONITOR => +OK
            MULTI\r\nSELECT 2\r\nDEL k\r\nEXEC => +OK +QUEUED +QUEUED [+OK :0]
            2> => +…[0 …] "MULTI" +… "SELECT" "2" +…[2 …] "DEL" "k" +…[2 …] "exec"
            MULTI\r\nGET k\r\nEXEC => +OK +QUEUED [nil]
            2> => +…[2 …] "MULTI" +…[2 …] "GET" "k" +…[2 …] "exec"
            MULTI\r\nHGETALL h\r\nHELLO 3\r\nHGETALL h\r\nEXEC => … [[] {… proto :3 …} {}]
            """)
    }

    @Test func aCommandATransactionAndAllTransactionsMayHaveExactlyTheirLimit() throws {
        let console = try Console { ($0.limits.commandBytesMax, $0.limits.queuedBytesMax) = (300, 400) }
        console.expect(
            """
            SET k \(text(292)) => +OK
            SET k \(text(293)) => -ERR the command has 301 bytes, over the limit of 300; it was not executed
            CLIENT REPLY SKIP\r\nSET k \(text(293))\r\nSTRLEN k => :292
            MULTI\r\nSET k \(text(146)) => +OK +QUEUED
            SET k \(text(147)) => -ERR a transaction has at most 300 bytes…
            2> MULTI\r\nSET k \(text(146))\r\nSET k \(text(146)) => +OK +QUEUED +QUEUED
            3> MULTI\r\nSET k \(text(96)) => +OK +QUEUED
            3> PING => -ERR the transactions queued on this node use 400 bytes, and the limit is 400; …
            2> EXEC => [+OK +OK]
            3> EXEC => \(aborted)
            EXEC => \(aborted)
            """)
    }

    @Test func aWriteOverMaxmemoryIsRefusedWhenItIsQueued() throws {
        try Console().expect(
            """
            SET k v\r\nCONFIG SET maxmemory 1 => +OK +OK
            MULTI\r\nSET k w\r\nEXEC => +OK -OOM … \(aborted)
            MULTI\r\nDEL k\r\nEXEC => +OK +QUEUED [:1]
            """)
    }

    @Test func aLowDiskRefusesGrowingWritesWhenTheyAreQueuedAndAgainAtExec() throws {
        let console = try Console()
        console.expect("SET k v\r\nMULTI\r\nSET k w => +OK +OK +QUEUED")
        console.report(.diskSpace(free: 500_000, fileSystem: 1))
        console.expect(
            """
            EXEC => -EXECABORT …DISKFULL …
            MULTI\r\nSET k w\r\nEXEC => +OK -DISKFULL … \(aborted)
            EVAL_RO "return 1" 0 => :1
            EVAL "return ARGV[1] and redis.call('info') or redis.call('incr', 'n')" 0\r\nGET k => -DISKFULL … v
            MULTI\r\nDEL k\r\nEXEC => +OK +QUEUED [:1]
            """)
    }
}
