import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Which commands of a pipeline are executed, and which replies its client gets.
@Suite struct PipelineReplyTests {
    private func text(_ count: Int) -> String { String(repeating: "x", count: count) }

    @Test func aProtocolErrorFollowsTheEarlierRepliesAndNothingRunsAfterItOrQuit() throws {
        try Console().expect(
            """
            2> INCR n\r\nCLIENT REPLY SKIP\r\nPING\r\n*1\r\nx\r\nINCR n => :1 -ERR Protocol error… (closed)
            3> INCR n\r\nQUIT\r\nINCR n => :2 +OK (closed)
            4> MULTI\r\nINCR n\r\nQUIT\r\nEXEC => +OK +QUEUED +OK (closed)
            *0\r\n\r\nGET n => 2
            """)
    }

    @Test func clientReplySkipDropsOnlyTheReplyOfAScriptOrOfABlockedCommand() throws {
        let console = try Console()
        console.expect(
            """
            CLIENT REPLY SKIP\r\nEVAL "return redis.call('incr', 'n')" 0\r\nGET n => 1
            CLIENT REPLY SKIP\r\nCONFIG SET pubsub-resume-by-name no\r\nECHO e => e
            CLIENT REPLY SKIP\r\nBLPOP l 0\r\nBLPOP l 0 =>
            2> RPUSH l a => :1
            =>
            2> RPUSH l b => :1
            => [l b]
            QUIT => +OK (closed)
            2> LLEN l => :0
            """)
    }

    /// The node drops the commands that it has not taken when their client is killed.
    @Test(arguments: [["INCR n"], ["MULTI", "INCR n", "EXEC"]], ["OFF", "ON"])
    func aClientHasAtMostItsLimitOfWritesInFlight(write: [String], tracking: String) throws {
        let console = try Console { $0.limits.clientProposalsMax = 3 }
        console.expect("PING => +PONG\n2> CLIENT TRACKING \(tracking) => +OK")
        console.cluster.isDiskRunning = false
        console.ask(Array(repeating: write, count: 5).joined().joined(separator: "\r\n"), as: 2, expectsReply: false)
        console.expect("CLIENT KILL ID 2 => :1")
        console.cluster.isDiskRunning = true
        console.cluster.run(milliseconds: 5)
        console.expect("GET n => 3")
    }

    @Test func pipelinesThatExceedTheLimitsInFlightAreAnsweredCompletely() throws {
        let console = try Console { ($0.limits.clientProposalsMax, $0.limits.proposalBytesMax) = (3, 1_000) }
        let rows: KeyValuePairs<String, String> = [
            "SET k \(text(600))": "+OK", "STRLEN k": ":600", "MULTI\r\nSTRLEN k\r\nEXEC": "+OK +QUEUED [:600]",
            "MULTI\r\nSET k \(text(600))\r\nEXEC": "+OK +QUEUED [+OK]",
        ]
        console.ask("PING", as: 2)
        for (commands, replies) in rows {
            let pipeline: String = String(repeating: commands + "\r\n", count: 8)
            for client: UInt64 in 1...2 { console.cluster.send(pipeline, ConnectionID(client), console.machine) }
            console.cluster.run(milliseconds: 20)
            let expected: String = Array(repeating: replies, count: 8).joined(separator: " ")
            console.expect("=> \(expected)\n2> => \(expected)")
        }
    }

    @Test func largeCommandsOfSeveralClientsRunInTheOrderOfTheirArrival() throws {
        let console = try Console { ($0.limits.unfragmentedBytesMax, $0.limits.fragmentBytesMax) = (1_000, 500) }
        console.ask("PING", as: 3)
        console.cluster.isDiskRunning = false
        console.expect(
            """
            SET k \(text(3_000)) =>
            2> APPEND k \(text(2_000)) =>
            3> MULTI\r\nAPPEND k \(text(1_000))\r\nEXEC => +OK +QUEUED
            """)
        console.cluster.isDiskRunning = true
        console.cluster.run(milliseconds: 20)
        console.expect(
            """
            => +OK
            2> => :5000
            3> => [:6000]
            CLIENT REPLY SKIP\r\nSET k \(text(2_000))\r\nSTRLEN k\r\nPING => :2000 +PONG
            """)
    }

    @Test func aReadPublishesTheMissingKeysThatFitIntoAFragment() throws {
        try Console { $0.limits.fragmentBytesMax = 100 }.expect(
            """
            SELECT 3\r\nSET k v\r\nCONFIG SET notify-keyspace-events Em => +OK +OK +OK
            2> SUBSCRIBE __keyevent@3__:keymiss => [subscribe … :1]
            MGET k \(text(101)) \(text(100)) => [v nil nil]
            2> => [message __keyevent@3__:keymiss \(text(100))]
            """)
    }

    @Test func volatileMessagesKeepTheirPlaceInAPipeline() throws {
        try Console().expect(
            """
            CONFIG SET volatile-channels v => +OK
            2> PSUBSCRIBE * => [psubscribe * :1]
            INCR n\r\nPUBLISH kept a\r\nPUBLISH v b\r\nKV.ONCE i PUBLISH v c\r\nGET n => :1 :1 :1 :1 1
            2> => [pmessage * kept a] [pmessage * v b] [pmessage * v c]
            """)
    }
}
