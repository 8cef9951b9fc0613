import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The limits of a connection's input and output, as its client sees them.
@Suite struct ClientBufferTests {
    private func text(_ count: Int) -> String { String(repeating: "x", count: count) }

    @Test(arguments: [("GET s", "v"), ("GETDEL s", "v"), ("PING", "+PONG"), ("NOSUCH", "-ERR unknown…")])
    func aSlowReaderContinuesOnlyWithWritesWhoseRepliesAreShort(command: String, reply: String) throws {
        let console = try Console { $0.limits.clientAheadBytesMax = 1_000 }
        console.expect("2> SET k \(text(1_000)) => +OK")
        console.cluster.deaf = [2]
        console.expect("2> GET k =>\n2> SET s v\r\n\(command)\r\nSET later v =>\nEXISTS s => :1\nEXISTS later => :0")
        console.cluster.hear(ConnectionID(2), console.machine)
        console.expect("2> => x…x +OK \(reply) +OK")
    }

    @Test func aBlockedClientIsClosedOneByteOverTheInputLimit() throws {
        let console = try Console { ($0.limits.clientWaitingBytesMax, $0.limits.clientInputBytesMax) = (500, 3_000) }
        console.expect("BLPOP l 0 =>\n\(text(2_998)) =>")
        console.cluster.send("x", ConnectionID(1), console.machine)
        console.expect("=> (closed)")
        expectLines(
            console.takeLog(), "closed client …: 3001 bytes of input are over the limit of 3000, queued after a blocking…")
    }

    @Test func aSleepingClientIsThrottledInsteadOfClosed() throws {
        let console = try Console { ($0.limits.clientWaitingBytesMax, $0.limits.clientInputBytesMax) = (500, 3_000) }
        console.expect("DEBUG SLEEP 0.01\r\nECHO \(text(493)) =>")
        expectEqual(console.cluster.unread, [])
        console.expect("SET k \(text(4_000)) =>")
        expectEqual(console.cluster.unread, [1])
        console.expect("wait 10\n=> +OK x…x +OK")
        expectEqual(console.cluster.unread, [])
    }

    @Test func repliesAndTransactionsMustFitIntoTheFreeMemory() throws {
        let console = try Console { $0.scriptSlice = 500 }
        console.expect("SETRANGE k 99999 x => :100000\nSETRANGE large 1100000 x => :1100001")
        var sample = MemorySample()
        sample.privateFreeBytes = 3 << 20
        console.report(.memory(sample))
        console.cluster.run(milliseconds: 5)
        let (loop, tooLarge) = ("for i = 1, 2000 do end", "-OOM the reply is larger than the … KiB of memory available for it;")
        console.expect(
            """
            GETEX large => -OOM the reply needs…not executed…
            DEL large => :1
            MULTI\r\nEVAL "\(loop)" 0\r\nMGET k k k k k k k k k k k => +OK +QUEUED +QUEUED
            EXEC => -EXECABORT…OOM the reply needs more…nothing was executed…
            EVAL_RO "\(loop) local v = redis.call('get', 'k') return {v, v, v, v, v, v, v, v, v, v, v}" 0 => \(tooLarge)…
            MULTI => +OK
            *3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1040000\r\n\(text(1_040_000)) => +QUEUED
            SET k \(text(9_000)) => -OOM the command has 1025 KiB…
            """)
    }

    @Test func resetWaitsUntilAPoppedElementHasBeenSent() throws {
        let console = try Console()
        console.cluster.deaf = [2]
        console.expect("2> BLPOP l 0 =>\nRPUSH l x => :1\n2> PING\r\nRESET =>\nLLEN l => :0")
        console.cluster.hear(ConnectionID(2), console.machine)
        console.expect("2> => [l x] +PONG +RESET\nLLEN l => :0")
    }

    /// The reply to BLPOP has 18 bytes.
    @Test(arguments: [(17, "a b c"), (18, "b c")]) func onlyAnElementWhoseReplyWasSentInFullStaysPopped(sent: Int, left: String)
        throws
    {
        let console = try Console()
        console.cluster.deaf = [2]
        console.expect("RPUSH l a b c => :3\n2> BLPOP l 0\r\nBRPOP l 0 =>\nLRANGE l 0 -1 => [b]")
        try #require(console.node.output(of: ConnectionID(2))).consume(sent)
        console.cluster.settle()
        console.report(.clientClosed(ConnectionID(2)))
        console.expect("LRANGE l 0 -1 => [\(left)]")
    }
}
