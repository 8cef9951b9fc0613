import Base
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The limits and the bookkeeping of the paths that a command can take.
@Suite struct CommandRouteTests: ClientSuite {
    let bench: Bench

    /// Serves the reads that have been dispatched.
    private func serveReads() throws {
        parts.commands.readServer.serve(try #require(parts.replication.readIndex.openBatch))
    }

    @Test func commandsOutsideTheLogAreCountedTimedAndSkippable() throws {
        let node: Self = try Self { $0.server.listeners.cluster = ClientAddress(text: "10.0.0.2:7400") }
        try node.bench.execute("KV.SET-PARAMETER volatile-channels c")
        for line in ["PUBSUB NUMPAT", "PUBLISH c m", "ECHO e"] {
            node.bench.pass(milliseconds: 1)
            let connection: ClientConnection = node.client { $0.listener = .cluster }
            connection.skipNextReply()
            expectEqual(node.send(line, connection), "")
            expectEqual(node.parts.clients.recorder.bypassedLogAt, node.after(0))
            expectEqual(node.counts(line), [1, 0, 0])
            expectEqual(connection.flow.isListedForOutput, true)
            expectLines([node.send("LATENCY HISTOGRAM \(bench.command(line).0.fullName)", connection)], "…calls :1 …")
        }
        // PUBSUB waits only for the proposals that preceded it.
        let connection: ClientConnection = node.client { $0.listener = .cluster }
        node.send("PSUBSCRIBE a", node.client())
        expectEqual(node.send("PUBSUB NUMPAT", connection), "")
        expectEqual(node.parts.clients.authenticator.activeDeadline, node.after(2))
        node.applyProposals()
        node.send("PSUBSCRIBE b", node.client())
        node.clients.resume(connection.id)
        node.parts.commands.dispatcher.resumeClients()
        expectEqual(node.send("PUBSUB NUMPAT", connection), ":1")
    }

    @Test func readsBypassTheLogAndRefusalsResetTheIdleTime() throws {
        for commands in ["GET k", "MULTI;GET k;EXEC"] {
            bench.pass(milliseconds: 1)
            send(commands, client())
            expectEqual(parts.clients.recorder.bypassedLogAt, after(0))
        }
        let connection: ClientConnection = client()
        try bench.execute("ACL SETUSER default -get")
        bench.pass(milliseconds: 1)
        send("CLIENT TRACKING ON OPTOUT;CLIENT CACHING NO", connection)
        bench.pass(milliseconds: 1)
        expectLines([send("GET k", connection)], "-NOPERM…")
        expectEqual(connection.activity.lastCommandAt, after(0))
        expectEqual(connection.tracking?.notesKeys(at: 0), true)
    }

    @Test func aVolatileMessageSkipsAPeerWhoseOutputIsOverHalfFull() throws {
        let node: Self = try Self { $0.limits.peerOutputBytesMax = 200 }
        for line in ["KV.SET-PARAMETER volatile-channels *", "SUBSCRIBE c"] { try node.bench.execute(line) }
        let link: PeerLink = node.bench.link(to: 1)
        for (channel, pending, isSent): (String, Int, Bool) in [("c", 100, true), ("c", 101, false), ("none", 0, false)] {
            link.output.consume(link.output.count)
            link.output.buffer.append(text: filler(pending))
            node.send("PUBLISH \(channel) m", node.client())
            expectEqual(link.output.count > pending, isSent)
        }
        node.bench.deliver(.message, [2, 0, 0, 0, 0], on: link)
        expectEqual(node.bench.hasClosed(link), true)
    }

    @Test func theProposalQueueIsFullAboveItsLimitAndFreeAtHalf() throws {
        send("INCR n", client())
        let bytes: Int = bench.proposer.queue.bytes
        let rows: [(limit: Int, isFull: Bool, isFree: Bool)] = [
            (bytes - 1, true, false), (bytes, false, false), (2 * bytes - 1, false, false), (2 * bytes, false, true),
        ]
        for row in rows {
            let node: Self = try Self { $0.limits.proposalBytesMax = row.limit }
            node.send("INCR n", node.client())
            node.clients.waitForCapacity(ConnectionID(1))
            node.parts.commands.replies.proposalQueueShrank()
            expectEqual([node.parts.clients.own.isCongested(forBytes: 0), node.clients.hasResumable], [row.isFull, row.isFree])
        }
    }

    @Test func readsMoveIntoTheLogUpTo1MiBAndLeaveTheBatchToItsOtherUsers() {
        let rows: [(change: (ReadQueue.Batch) -> Void, proposals: Int, isKept: Bool)] = [
            ({ $0.logins = [ConnectionID(9)] }, 2, true), ({ ($0.logins, $0.tasks) = ([], [{ _ in }]) }, 2, true),
            ({ $0.tasks = [] }, 2, false), ({ $0.bytes.append(text: filler(1_048_576 - $0.bytes.count)) }, 2, false),
            ({ $0.bytes.append(text: filler(1_048_577 - $0.bytes.count)) }, 0, true),
        ]
        for row in rows {
            _ = parts.replication.readIndex.open().bytes.reserve(2 << 20)
            let connection: ClientConnection = client { send("GET k", $0) }
            row.change(parts.replication.readIndex.open())
            send("INCR n", connection)
            expectEqual(connection.requests.count(.logged), row.proposals)
            expectEqual(parts.replication.readIndex.hasOpenBatch, row.isKept)
        }
    }

    @Test func missedKeysAreSplitOnceAnItemExceedsAFragment() throws {
        let node: Self = try Self { $0.limits.fragmentBytesMax = 4 }
        for line in ["KV.SET-PARAMETER notify-keyspace-events Em", "PSUBSCRIBE *"] { try node.bench.execute(line) }
        node.send("MGET a b c d;GET e", node.client())
        try node.serveReads()
        expectEqual(node.proposedArguments(.keysMissed).map { $0.count - 1 }, [3, 1, 1])
    }

    @Test func aReadThatNeedsTheLogIsRefusedInAnOutage() throws {
        let (uncached, writing) = (client(), client())
        send("EVAL_RO return(1) 0", uncached)
        send(#"EVAL "return ARGV[1] and redis.call('info') or redis.call('incr','n')" 0;GET n"#, writing)
        beginOutage()
        try serveReads()
        expectLines([uncached, writing].map(bench.takeOutput), ":1", "-CLUSTERDOWN… nil")
        expectEqual(bench.proposer.queue.isEmpty, true)
    }

    @Test func aPostponedReadKeepsItsTimesAndItsPlaceBeforeARefusal() throws {
        try bench.execute("SET k v PX 9000")
        let connection: ClientConnection = client { send("PTTL k", $0) }
        let batch: ReadQueue.Batch = parts.replication.readIndex.open()
        batch.wall.microseconds = context.now.wall.microseconds + 2_000_000
        clients.markSlow(connection)
        try serveReads()
        clients.markCaughtUp(connection)
        send("GET k", connection)
        parts.commands.readServer.refuse(batch, "ERR refused")
        expectEqual(parts.commands.readServer.leak, "clients that wait for a script")
        bench.pass(milliseconds: 30)
        parts.commands.readServer.prepareTurn()
        expectLines([send("INFO commandstats", connection)], ":7000 -ERR refused …cmdstat_pttl:calls=1,usec=30000,…")
        expectEqual(parts.commands.readServer.leak, nil)
    }

    @Test func aSuspendedReadWakesTheNodeAndRestartsBeforeLaterReads() throws {
        let node: Self = try Self { $0.scriptSlice = 100 }
        let (reader, other) = (node.client(), node.client())
        node.send("EVAL_RO 'while true do end' 0", reader)
        reader.reads.scriptProposal = 0
        node.bench.takeTurnRequest()
        try node.serveReads()
        expectEqual([node.bench.takeTurnRequest(), node.parts.commands.replies.resumeRead()], [true, true])
        node.parts.commands.replies.killRead()
        expectLines([node.bench.takeOutput(of: reader)], "-ERR Script killed…")
        node.send("EVAL_RO 'while true do end' 0;GET k", other)
        other.reads.scriptProposal = 0
        try node.serveReads()
        node.parts.commands.readServer.refuse(node.parts.replication.readIndex.open(), "ERR refused")
        node.bench.takeTurnRequest()
        node.parts.commands.replies.scriptWasDropped()
        expectEqual(node.bench.takeTurnRequest(), true)
        expectEqual(other.reads.postponed?.reads.map(\.isRefused), [false, true])
    }

    @Test func busyRepliesKeepTheirOrderAndAreCounted() throws {
        let node: Self = try Self { $0.scriptSlice = 100 }
        node.client { node.send("EVAL_RO 'while true do end' 0", $0) }.reads.scriptProposal = 0
        try node.serveReads()
        node.parts.replication.scripts.prepareTurn()
        let connection: ClientConnection = node.client()
        expectEqual(node.send("MULTI;SCRIPT KILL;DISCARD", connection), "+OK +QUEUED +OK")
        node.bench.pass(milliseconds: 6_000)
        for line in ["FUNCTION STATS", "GET k"] { expectEqual(node.send(line, node.client { $0.addRequests(.read) }), "") }
        expectLines([node.send("GET k", connection)], "-BUSY…script-max-instructions.")
        expectEqual(connection.activity.lastCommandAt, node.after(0))
        connection.skipNextReply()
        expectLines(
            [node.send("FUNCTION KILL;FUNCTION STATS", connection)],
            "[running_script [name … command [EVAL_RO while true do end 0] duration_ms :6000] engines [LUA [libraries_count :0 functions_count :0]]]"
        )
        expectEqual(["FUNCTION STATS", "GET k"].map(node.counts), [[1, 0, 0], [0, 1, 0]])
    }

    @Test func aLargeCommandHasOneFragmentInFlightEvenWithAFullWindow() throws {
        let node: Self = try Self { ($0.limits.unfragmentedBytesMax, $0.limits.fragmentWindowBytes) = (100, 0) }
        node.send("*3;$3;SET;$1;k;$500;\(filler(500))", node.client())
        for fragments: UInt64 in 1...2 {
            expectEqual(node.parts.clients.large.hasUnstartedCommand, fragments == 1)
            for _ in 0..<2 { node.parts.clients.large.proposeFragments() }
            expectEqual(node.bench.proposer.lastNumber, fragments)
            node.applyProposals()
        }
    }

    @Test func aTransactionIsAbandonedOnceAndSkipsOnlyItsOwnReplies() {
        let (host, connection) = (parts.commands.runningTransaction, client())
        send("MULTI;INCR n;ECHO skipped", connection)
        connection.skipNextReply()
        send("EXEC;ECHO next", connection)
        applyProposals()
        parts.commands.dispatcher.resumeClients()
        expectEqual(bench.takeOutput(of: connection), "next")
        host.begin(client(), database: 0, taken: nil)
        expectEqual([host.abandon(), host.abandon()], [true, false])
        host.begin(connection, database: 0, taken: nil)
        connection.writer.ok()
        host.moveReply(by: 5)
        for reply in ["-ERR x\r\n", "+OK\r\n"] {
            connection.output.append(text: reply)
            host.didReplyWithoutExecuting()
        }
        expectEqual(context.statistics.errorReplies, 1)
    }

    @Test func aFailedTransactionReleasesItsCommands() {
        let connection: ClientConnection = client { send("MULTI;SET k \(filler(2_000));nope", $0) }
        expectEqual([connection.transaction?.bytes.capacity, connection.transaction?.commandArguments.count], [256, 0])
    }

    @Test func onlyTheClientsNodeLogsAndCountsAScriptsCalls() throws {
        let script: String = "for i=0,3 do redis.log(i,i) end redis.pcall('incr','n','x') redis.call('incr','n')"
        try bench.execute("EVAL redis.pcall('incr','n','x');redis.call('incr','n') 0")
        send("EVAL \"\(script)\" 0", client { $0.skipNextReply() })
        applyProposals()
        expectLines(
            bench.takeLog(), "debug: script log: 0", "debug: script log: 1", "notice: script log: 2", "warning: script log: 3")
        expectEqual(counts("INCR n"), [1, 1, 0])
        expectEqual(context.statistics.errorReplies, 1)
    }

    @Test func withoutHistoryAStateFileClosesSubscribers() throws {
        try bench.execute("KV.SET-PARAMETER pubsub-history-messages 0")
        bench.takeLog()
        parts.commands.replies.stateMachineReplaced(bench.replica.machine)
        for commands in ["PING", "CLIENT SETNAME n;SUBSCRIBE c"] { send(commands, client()) }
        expectEqual(proposedArguments(.subscriberNamed), [])
        applyProposals()
        client { $0.login.user = 99 }
        parts.commands.replies.stateMachineReplaced(bench.replica.machine)
        expectEqual(takeCloses(), "3 2")
        expectLines(bench.takeLog(), "warning: closed 1 subscribers: they missed messages…")
    }
}
