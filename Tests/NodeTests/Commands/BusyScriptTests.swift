import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The clients of a node that is running a long script.
@Suite struct BusyScriptTests {
    private let console: Console
    private let endless: String = "'while true do end' 0"

    init() throws {
        console = try Console { ($0.scriptSlice, $0.scriptQuota, $0.limits.clientAheadBytesMax) = (100, 10_000, 1_000) }
        console.expect("4> CONFIG SET busy-reply-threshold 10 => +OK")
    }

    /// Sends commands as client 1, and runs only until their script is suspended.
    private func start(_ commands: String) throws {
        console.cluster.send(commands + "\r\n", ConnectionID(1), console.machine)
        for _ in 0..<20 where !console.node.machine.isSuspended { console.cluster.settle(rounds: 1) }
        try #require(console.node.machine.isSuspended)
    }

    @Test func aNewConnectionCanKillAScriptThatBlocksTheLog() throws {
        try start("EVAL \(endless)")
        console.cluster.confirmsLogins = true
        console.expect(
            """
            5> GET k =>
            wait 100
            5> => -BUSY a script is running…
            6> SCRIPT KILL =>
            wait 100
            6> => +OK
            => -ERR Script killed by user…
            """)
    }

    @Test func aWriteAfterTheScriptGoesToTheDatabaseThatWasSelectedDuringIt() throws {
        try start("EVAL \(endless)")
        console.cluster.confirmsLogins = true
        console.expect(
            """
            5> SELECT 2 =>
            wait 100
            5> => +OK
            5> SCRIPT KILL =>
            wait 100
            5> => +OK
            5> SET k v => +OK
            2> GET k => nil
            """)
    }

    @Test func readsThatWaitedForASlowReaderGetBusyInOrder() throws {
        console.expect("SETRANGE k 1000 x => :1001")
        console.cluster.deaf = [2]
        console.expect("2> GET k\r\nGET n\r\nGET n =>")
        try start("EVAL_RO \(endless)\r\nGET n")
        console.cluster.hear(ConnectionID(2), console.machine)
        console.expect(
            """
            2> => …x
            wait 11
            2> => -BUSY … -BUSY …
            3> SCRIPT KILL => +OK
            => -ERR Script killed by user… nil
            INFO commandstats => …cmdstat_eval_ro:calls=1,usec=…,rejected_calls=0,failed_calls=1…
            """)
    }

    @Test func aKillSparesAScriptThatWritesBeforeTheEndOfItsQuota() throws {
        try start("EVAL \"for i = 1, 4500 do end redis.call('incr', 'n') for i = 1, 9000 do end return 1\" 0")
        console.expect("2> SCRIPT KILL => -UNKILLABLE the script has already written…\n=> :1")
    }

    @Test func aKillThatComesTooLateSparesTheNextScript() throws {
        try start("EVAL 'for i = 1, 4500 do end return 1' 0\r\nEVAL 'for i = 1, 9000 do end return 2' 0")
        console.expect("2> SCRIPT KILL => -NOTBUSY …\nwait 1\n=> :1 :2")
    }

    @Test func everyClientThatKillsTheScriptGetsItsReply() throws {
        try start("EVAL \(endless)")
        console.cluster.send("SCRIPT KILL\r\n", ConnectionID(2), console.machine)
        console.expect("3> SCRIPT KILL\r\nECHO a => +OK a\n2> => +OK\n=> -ERR Script killed by user…")
    }

    @Test func aRollbackTakesBackTheRepliesAroundASuspendedScript() throws {
        console.expect("CONFIG SET script-max-instructions 10000 => +OK\nSET k v => +OK")
        try start(
            "INCR sent\r\nMULTI\r\nINCR n\r\nSELECT 1\r\nEVAL 'redis.call(\"SET\", \"k\", 1) while true do end' 0\r\nPING\r\nEXEC"
        )
        console.expect(
            """
            wait 100
            => :1 +OK +QUEUED +QUEUED +QUEUED +QUEUED -EXECABORT…its writes were undone…
            MGET k n => [v nil]
            SELECT 1\r\nDBSIZE => +OK :0
            """)
    }

    @Test func failuresAroundASuspendedScriptAreCountedByCommand() {
        let loop: String = "for i = 1, 500 do end"
        console.expect(
            """
            MULTI\r\nINCR n\r\nEVAL '\(loop)' 0\r\nLLEN n\r\nEVAL '\(loop) error()' 0\r\nEXEC => … [:1 nil -WRONGTYPE … -ERR …]
            """)
        let fields: [String: String] = console.info("commandstats")
        expectLines(
            ["incr", "eval", "llen"].map { fields["cmdstat_\($0)"] ?? "" }, "calls=1,…failed_calls=0", "calls=2,…failed_calls=1",
            "calls=1,…failed_calls=1")
    }

    @Test(arguments: [
        "EVAL_RO 'for i = 1, 2000 do end' 0", "MULTI\r\nEVAL 'for i = 1, 80 do end' 0\r\nCLIENT ID\r\nINCR n\r\nEXEC",
    ])
    func aScriptEndsAfterItsClientHasLeft(commands: String) throws {
        try start(commands)
        console.report(.clientClosed(ConnectionID(1)))
        console.expect("2> GET n => \(commands.hasPrefix("MULTI") ? "1" : "nil")")
    }
}
