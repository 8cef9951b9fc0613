import Base
import Node

@testable import Simulator

/// The limits of a connection's input and output.
final class ClientBufferDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("slowReaders", slowReaders) { shrink(&$0) },
            exercise("waitingInput", waitingInput) { shrink(&$0) },
            exercise("partialInput", partialInput), exercise("undeliveredElements", undeliveredElements),
            exercise("defaultLimits", defaultLimits), exercise("httpRequests", httpRequests),
            exercise("scarceMemory", scarceMemory) { ($0.limits.clientAheadBytesMax, $0.scriptSlice) = (100_000, 500) },
            exercise("outputLimits", outputLimits),
        ]
    }

    private static func shrink(_ options: inout RunOptions) {
        (options.limits.clientAheadBytesMax, options.limits.clientOutputBytesMax) = (1_000, 1_012)
        (options.limits.clientWaitingBytesMax, options.limits.clientInputBytesMax) = (500, 3_000)
    }

    /// Reports free memory, of which one command may use a quarter.
    private func report(freeMiB: Int) throws(Violation) {
        var sample: MemorySample = MemorySample()
        sample.privateFreeBytes = freeMiB << 20
        world.post(.event(.memory(sample)), to: server)
        try wait(promptly)
    }

    private func mget(_ count: Int) -> String { "MGET" + String(repeating: " k", count: count) }

    /// A client with too many unread replies may only send writes with short replies, and continues as soon as it reads.
    func slowReaders() throws(Violation) {
        try play("a: SET k <992> -> +OK")
        for command in ["GET n", "GETDEL n", "PING", "nope", "AUTH x"] {
            try play(
                """
                a stops
                a: GET k -> (nothing)
                a: PING & SET s v | \(command) -> (nothing)
                a has omem=1012 cmd=set
                a reads -> x… & +PONG & +OK & …
                """)
        }
        try play(
            """
            a stops
            a: GET k & PING & SET s v -> (nothing)
            a: DEL s | -> (nothing)
            a: | DEL s
            a reads -> x… & +PONG & +OK & :1 & :0
            a stops
            a: 5× GET k & TIME & MULTI & GET s & EXEC -> (nothing)
            a has omem=2000
            a reads -> 5× x… & [… …] & +OK & +QUEUED & [nil]
            a: DEL s & ECHO <992> & PING | PING -> :0 & x… & 2× +PONG
            a: DEL s & ECHO <993> | nope -> :0 & x… & -ERR…
            a: DEL s & ECHO <992> & MULTI | DISCARD -> :0 & x… & 2× +OK
            a: CONFIG SET requirepass secret & RESET -> +OK & +RESET
            a: HELLO 3 -> -NOAUTH HELLO must be called with the client already authenticated, … at the same time
            a: 30× PING -> 30× -NOAUTH Authentication required.
            a: 32× PING -> 30× -NOAUTH… & (close)
            a: AUTH secret & CONFIG SET requirepass '' -> 2× +OK
            """)
    }

    /// The node stops reading from a client whose wait ends by itself, and closes any other client at the input limit.
    func waitingInput() throws(Violation) {
        try play(
            """
            a: DEBUG SLEEP 0.002 & ECHO <478>
            a is read
            a types P
            a is throttled -> +OK & x…
            a is read
            a types ING⏎ -> +PONG
            a: DEBUG SLEEP 0.001 & SET k <4000> -> 2× +OK
            a types *1⏎$9999999⏎
            a types <2986> -> (nothing)
            a is read
            a types x -> (close)
            warning closed client …: 3001 bytes of input are over the limit of 3000, and contain no complete command
            b: BLPOP l 0 & ECHO <978> -> (nothing)
            b is read
            b types <2001> -> (close)
            warning closed client …: 3001 bytes of input are over the limit of 3000, queued after a blocking command
            c stops
            c: GET k & INFO cluster & ECHO <951> -> (nothing)
            c is read
            c types <2001>
            warning closed client …: 3001 bytes of input are over the limit of 3000, and it does not read its replies
            c leaves
            d: WAIT 1 0 & ECHO <978>
            d is read
            d half-closes -> :0 & x… & (close)
            """)
    }

    /// Input may be cut anywhere and holds bounded memory; a protocol error or a half-close waits for the earlier replies.
    func partialInput() throws(Violation) {
        let pipeline: [UInt8] = Array("\(filler("x", count: 100))\r\nSET k \(filler("y", count: 6_000))\r\nSTRLEN k\r\n".utf8)
        try play("a types ⏎*0⏎*2⏎$4⏎ECHO⏎$100⏎")
        feed(pipeline, from: try client("a"))
        let memory: Int = Fields(try client("b").ask("CLIENT LIST ID 1").plain, items: " ", sides: "=").number("tot-mem")
        try require(memory < 1_024, "the commands after a completed one are copied to the input buffer")
        try play(
            """
            a -> x…x & +OK & :6000
            a types INCR n⏎CLIENT REPLY SKIP⏎PING⏎*1⏎x⏎PING⏎ -> :1 & -ERR Protocol error… & (close)
            c types *1⏎$9999999⏎
            c has qbuf=14 tot-mem=\(65_536 + 512)
            c half-closes -> (close)
            d types DEBUG SLEEP 0.001⏎INCR n⏎INFO cluster⏎INCR n
            d half-closes -> +OK & :2 & #… & (close)
            b: BLPOP l 0 -> (nothing)
            b half-closes -> (close)
            a: QUIT & INCR n
            a: INCR n
            a has qbuf=0 -> +OK & (close)
            a: GET n -> 2
            """)
    }

    /// A popped element returns to its list unless its reply has left the node, and RESET waits for that reply.
    func undeliveredElements() throws(Violation) {
        var awaited: [ConnectionID] = []
        server.harness.observe = { awaited += $0.awaitArrival }
        try play(
            """
            a stops
            a: BLPOP l 0 -> (nothing)
            b: RPUSH l x -> :1
            a: PING | RESET -> (nothing)
            a reads -> [l x] & +PONG & +RESET
            """)
        try require(awaited == [ConnectionID(1)], "the driver is asked for the arrival at \(awaited)")
        for isLost in [false, true] {
            try play(
                """
                c: BLPOP l 0 -> (nothing)
                b: RPUSH l y
                """)
            let popper: Terminal = try client("c")
            try expect("a sent element", within: promptly) { popper.link.pipes[1].inFlight > 0 }
            server.inbox.insert(.closed(popper.link, side: 1), at: 0)
            if isLost { server.inbox.insert(.event(.clientOutputLost(id(popper))), at: 0) }
            try play(
                """
                c leaves
                wait 1
                b: LLEN l -> :1 & :\(isLost ? 1 : 0)
                """)
        }
    }

    /// A node runs with the limits of docs/reference/limits.md.
    func defaultLimits() throws(Violation) {
        let documented: KeyValuePairs<KeyPath<NodeLimits, Int>, Int> = [
            \.clientsMax: 10_000, \.clientProposalsMax: 10_000, \.trackedPrefixesMax: 10_000, \.clientOutputBytesMax: 256 << 20,
            \.clientAheadBytesMax: 1 << 20, \.clientWaitingBytesMax: 1 << 20, \.clientInputBytesMax: 1 << 30,
            \.commandBytesMax: 576 << 20, \.queuedBytesMax: 1 << 30, \.unfragmentedBytesMax: 1 << 20,
            \.fragmentBytesMax: 256 << 10, \.fragmentWindowBytes: 512 << 10, \.proposalBytesMax: 64 << 20,
            \.proposalWindowBytes: 16 << 20, \.entryBytesMax: 4 << 20, \.trackedKeyBytesMax: 256 << 20,
        ]
        for (path, value) in documented {
            try require(nodeOptions.limits[keyPath: path] == value, "a limit of \(value) is \(nodeOptions.limits[keyPath: path])")
        }
    }

    /// An HTTP request closes its connection before any line of it runs, with at most one warning a minute.
    func httpRequests() throws(Violation) {
        try play(
            """
            a types INCR n⏎host: x⏎ -> (close)
            warning closed client …: it sends HTTP … this port (1 such connections so far)
            skip 59990
            b types POST -> (close)
            c: ECHO 'post ' & GET n -> post… & nil
            wait 10
            c types PING⏎POST /⏎INCR n⏎ -> +PONG & (close)
            warning closed client … (3 such connections so far)
            """)
        for (padding, replies) in [(16_372, ""), (16_373, "x… &")] {
            feed(Array("ECHO \(filler("x", count: padding))\r\nHost: x\r\n".utf8), from: try client("a"))
            try play("a -> \(replies) (close)")
        }
    }

    /// Replies and requests must fit into the memory that the node can spare.
    func scarceMemory() throws(Violation) {
        let tooLarge: String = "-OOM the reply is larger than the … KiB of memory available for it;"
        try play("a: SETRANGE k 99999 x & SETRANGE large 1100000 x -> :100000 & :1100001")
        try report(freeMiB: 3)
        try play(
            """
            a: GETDEL large & DEL large -> -OOM the reply needs… not executed… & :1
            b: \(mget(11)) -> \(tooLarge) read the data in smaller parts
            b has tot-mem=\(4_096 + 16)
            b: MULTI & \(mget(11)) & EXEC -> +OK & +QUEUED & \(tooLarge) read the data in smaller parts
            b: MULTI & INCR n & \(mget(11)) & EXEC & GET n -> +OK & 2× +QUEUED & \(tooLarge) the command was executed & 1
            b: MULTI & EVAL 'for i=1,2000 do end' 0 & \(mget(11)) & EXEC -> 3× +… & \(tooLarge) the command was executed
            b: EVAL_RO 'for i=1,2000 do end local v=redis.call("get","k") return {v,v,v,v,v,v,v,v,v,v,v}' 0 -> \(tooLarge)…
            b: SET k <1048573> -> -OOM the command has 1025 KiB, and node 1 can spare 1024 KiB … it was not executed
            b: MULTI & SET k <1040000> & SET k <9000> & DISCARD -> +OK & +QUEUED & -OOM the command has 1025 KiB… & +OK
            """)
    }

    /// `client-output-buffer-limit` is validated and merged by class, and closes a subscriber only beyond its limits.
    func outputLimits() throws(Violation) {
        let set: String = "CONFIG SET client-output-buffer-limit"
        try play(
            """
            a: \(set) '' & \(set) 'pubsub 1 2' & \(set) 'other 1 2 3' -> 2× -ERR…Wrong number… & -ERR…Invalid client class…
            a: \(set) 'pubsub x 2 3' & \(set) 'pubsub 1 x 3' & \(set) 'pubsub 1 2 -1' -> 3× -ERR…Error in hard, soft…
            """)
        for (limits, pause) in [("96 1 0", 2_000), ("0 32 2", 1_997), ("96 0 1", 2_000)] {
            try play(
                """
                b: \(set) 'pubsub \(limits)' & SUBSCRIBE c -> +OK & [subscribe c :1]
                b stops
                a: 2× PUBLISH c xx -> 2× :1
                skip \(pause)
                a: PUBLISH c xx -> :1
                wait 3
                a: PUBLISH c xx -> :1
                warning closed client …: slow subscriber with 128 bytes…
                b reads -> (close)
                """)
        }
        try play(
            """
            a: \(set) 'Replica 1kb 2 3 NORMAL 4 5 0' -> +OK
            a: CONFIG GET client-output-buffer-limit -> […limit normal 4 5 0 slave 1024 2 3 pubsub 96 0 1]
            warning …for classes other than 'pubsub'…
            """)
    }
}
