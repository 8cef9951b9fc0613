import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What CLIENT LIST shows of a connection, and the pauses and timeouts that act on it.
@Suite struct ConnectionStatusTests {
    @Test func clientListShowsTransactionsBrokenWatchesAndMonitors() throws {
        try Console().expect(
            """
            2> =>
            CLIENT LIST ID 2 => … flags=N … multi=-1 … multi-mem=0 … cmd=NULL …
            2> WATCH k k l\r\nMULTI\r\nGET k => +OK +OK +QUEUED
            CLIENT LIST ID 2 => … flags=x … multi=1 watch=2 … multi-mem=4 … cmd=get …
            SET k v => +OK
            CLIENT LIST ID 2 => … flags=xd … watch=0 …
            2> RESET\r\nMONITOR => +RESET +OK
            CLIENT LIST ID 2 => … flags=O … multi=-1 …
            """)
    }

    @Test(arguments: [
        ("", "NOSUCH"), ("", "PING"), ("", "GET"), ("", "GET k"), ("", "DEL k"), ("", "MULTI"), ("MULTI", "GET k"),
        ("SUBSCRIBE c", "GET k"),
    ])
    func everyCommandRestartsTheIdleTime(mode: String, command: String) throws {
        let console = try Console()
        console.ask(mode, as: 2, expectsReply: false)
        console.expect(
            "wait 2000\nCLIENT LIST ID 2 => … age=2 idle=2 …\n2> \(command) => …\nCLIENT LIST ID 2 => … age=2 idle=0 …")
    }

    @Test func theIdleTimeoutSparesBlockedClientsSubscribersAndMonitors() throws {
        let console = try Console()
        console.expect("CONFIG SET timeout 2 => +OK\n2> BLPOP l 0 =>\n3> SUBSCRIBE c => [subscribe c :1]\n4> MONITOR => +OK")
        console.expect("wait 1000\nwait 999\n=>\nwait 1000\nwait 1000\n=> (closed)\nwait 1000\nwait 1000")
        expectEqual(console.machine.closed, [1])
    }

    @Test func aWritePauseHoldsOnlyTransactionsThatMayWrite() throws {
        try Console().expect(
            """
            2> MULTI\r\nPUBLISH c m => +OK +QUEUED
            3> MULTI\r\nDEL k => +OK +QUEUED
            CLIENT PAUSE 1000 WRITE => +OK
            WATCH k\r\nMULTI\r\nGET k\r\nUNWATCH\r\nEXEC => +OK +OK +QUEUED +QUEUED [nil +OK]
            MULTI\r\nEVAL "#!lua flags=no-writes\\nreturn 1" 0\r\nEXEC => +OK +QUEUED [:1]
            SCRIPT LOAD "return 1" => e0e1f9fabfc9d4800c877a703b823ac0578ff8db
            2> EXEC =>
            3> EXEC =>
            4> MULTI\r\nDEL k\r\nEXEC => +OK
            5> PUBLISH c m =>
            6> FUNCTION FLUSH =>
            CLIENT UNPAUSE => +OK
            2> => [:0]
            3> => [:0]
            4> => +QUEUED [:0]
            5> => :0
            6> => +OK
            """)
    }

    @Test func sleepsEndIndependentlyAndAnAbortedTransactionDoesNotSleep() throws {
        try Console().expect(
            """
            DEBUG SLEEP 0.02\r\nPING =>
            2> DEBUG SLEEP 0.01 =>
            wait 9
            2> =>
            wait 1
            2> => +OK
            wait 9
            =>
            wait 1
            => +OK +PONG
            MULTI\r\nDEBUG SLEEP 1\r\nNOSUCH\r\nEXEC => +OK +QUEUED -ERR unknown… -EXECABORT …
            """)
    }
}
