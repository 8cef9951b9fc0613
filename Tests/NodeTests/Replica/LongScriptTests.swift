import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Scripts that run for longer than one turn. Raft keeps running, and no client sees an intermediate state.
@Suite struct LongScriptTests {
    private static let slice = 1_000
    /// A script that is suspended several hundred times between its two writes.
    private static let long =
        "EVAL \"redis.call('set', 'k', 'half') for i = 1, 1000000 do end redis.call('set', 'k', 'whole') return 1\" 0"

    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster(3) { $0.scriptSlice = LongScriptTests.slice }
        leader = cluster.elect()
        try #require(leader >= 0)
    }

    private var areSuspended: [Bool] { cluster.machines.map { $0.node?.machine.isSuspended ?? false } }

    /// Advances time until the script is running on all nodes.
    private func awaitScript(sourceLocation: SourceLocation = #_sourceLocation) {
        for _ in 0..<300 where areSuspended.contains(false) {
            cluster.now.instant = cluster.now.instant + .milliseconds(1)
            cluster.settle(rounds: 1)
        }
        #expect(!areSuspended.contains(false), sourceLocation: sourceLocation)
    }

    private func finish() {
        repeat { cluster.run(milliseconds: 1) } while areSuspended.contains(true)
        cluster.run(milliseconds: 100)
    }

    private func expectEqualReplicas(sourceLocation: SourceLocation = #_sourceLocation) {
        let machines = cluster.machines.compactMap { $0.node?.machine }
        #expect(machines.allSatisfy { $0.appliedIndex == machines[0].appliedIndex }, sourceLocation: sourceLocation)
        let digests = machines.map { $0.digest() }
        #expect(digests.allSatisfy { $0 == digests[0] }, sourceLocation: sourceLocation)
    }

    /// The client would take the script's reply for one that was dropped, or get a part of the transaction's array.
    @Test(arguments: [long, "MULTI\r\n\(long)\r\nCLIENT ID\r\nEXEC", "EVAL_RO \"for i = 1, 1000000 do end return 1\" 0"])
    func aSuspendedScriptSendsNoReplyAfterDroppedOutput(commands: String) throws {
        let machine = cluster.machines[leader]
        let (client, node) = (cluster.connect(machine), try #require(machine.node))
        cluster.send(commands + "\r\n", client, machine)
        for _ in 0..<300 where !node.machine.isSuspended { cluster.settle(rounds: 1) }
        try #require(node.machine.isSuspended)
        _ = cluster.take(client, machine)
        // The driver never sees this close, like one that waits for a slow reader.
        node.components.clients.table.closeForOutputLimit(try #require(node.components.clients.table[client]))
        finish()
        expectEqual(cluster.take(client, machine), "")
    }

    @Test func raftKeepsRunningWhileAScriptBlocksApply() throws {
        let machine = cluster.machines[leader]
        let (first, reader, writer) = (cluster.connect(machine), cluster.connect(machine), cluster.connect(machine))
        cluster.send("SET earlier 1\r\n\(LongScriptTests.long)\r\n", first, machine)
        awaitScript()
        // The reply to an earlier command is sent.
        expectEqual(cluster.take(first, machine), "+OK\r\n")
        let node = try #require(machine.node)
        let (term, applied) = (node.raft.term, node.machine.appliedIndex)
        cluster.send("GET k\r\n", reader, machine)
        cluster.send("SET later 1\r\n", writer, machine)
        for _ in 0..<300 {
            cluster.now.instant = cluster.now.instant + .milliseconds(5)
            cluster.settle(rounds: 1)
        }
        // After 1.5 seconds: the log has grown, there was no election, and commands after the script are still waiting.
        expectEqual(areSuspended, [true, true, true])
        #expect(node.raft.role == .leader && node.raft.term == term)
        #expect(node.raft.commitIndex > applied.next && node.machine.appliedIndex == applied)
        #expect(cluster.take(reader, machine) == "" && cluster.take(writer, machine) == "")
        finish()
        expectEqual(cluster.take(first, machine), ":1\r\n")
        #expect(cluster.take(reader, machine) == "$5\r\nwhole\r\n" && cluster.take(writer, machine) == "+OK\r\n")
        expectEqualReplicas()
    }

    @Test func aNodeThatCrashesDuringAScriptRunsItAgain() throws {
        let machine = cluster.machines[(leader + 1) % 3]
        let client = cluster.connect(machine)
        cluster.send("INCR n\r\n\(LongScriptTests.long)\r\nINCR n\r\n", client, machine)
        awaitScript()
        cluster.crash(leader)
        cluster.run(milliseconds: 5)
        try cluster.start(cluster.machines[leader])
        cluster.run(milliseconds: 2_000)
        finish()
        expectEqual(cluster.take(client, machine), ":1\r\n:1\r\n:2\r\n")
        expectEqualReplicas()
    }

    @Test func transactionsResumeAfterTheirScripts() throws {
        let machine = cluster.machines[leader]
        let client = cluster.connect(machine)
        let ping = "MULTI\r\nSET a 1\r\n\(LongScriptTests.long)\r\nPING\r\n\(LongScriptTests.long)\r\nGET a\r\nEXEC\r\n"
        cluster.send(ping, client, machine)
        cluster.settle(rounds: 30)
        #expect(areSuspended[leader])
        #expect(!cluster.take(client, machine).contains("*"))
        finish()
        expectEqual(cluster.take(client, machine), "*5\r\n+OK\r\n:1\r\n+PONG\r\n:1\r\n$1\r\n1\r\n")
        // A transaction completes even if its client disconnects.
        cluster.send(ping.replacingOccurrence(of: "SET a 1", with: "SET a 2"), client, machine)
        cluster.settle(rounds: 30)
        #expect(areSuspended[leader])
        cluster.disconnect(client, machine)
        finish()
        let other = cluster.connect(machine)
        cluster.send("GET a\r\n", other, machine)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(other, machine), "$1\r\n2\r\n")
        expectEqualReplicas()
    }

    @Test func readOnlyScriptsSuspendOnlyTheirOwnNode() throws {
        let machine = cluster.machines[(leader + 1) % 3]
        let (client, reader) = (cluster.connect(machine), cluster.connect(machine))
        let script = "for i = 1, 1000000 do end return redis.call('get', KEYS[1])"
        cluster.send("SET k v\r\nSCRIPT LOAD \"\(script)\"\r\n", client, machine)
        cluster.run(milliseconds: 5)
        let hash = try #require(cluster.take(client, machine).split(separator: "\r\n").last)
        cluster.send("EVALSHA_RO \(hash) 1 k\r\nGET k\r\n", client, machine)
        cluster.settle(rounds: 30)
        expectEqual(areSuspended.filter { $0 }.count, 1)
        cluster.send("GET k\r\n", reader, machine)
        cluster.settle(rounds: 30)
        #expect(cluster.take(client, machine) == "" && cluster.take(reader, machine) == "")
        finish()
        #expect(cluster.take(client, machine) == "$1\r\nv\r\n$1\r\nv\r\n" && cluster.take(reader, machine) == "$1\r\nv\r\n")
    }

    @Test func otherClientsGetBusyPastTheThreshold() throws {
        let machine = cluster.machines[leader]
        let (client, other, third) = (cluster.connect(machine), cluster.connect(machine), cluster.connect(machine))
        func ask(_ text: String, _ client: ConnectionID) -> String {
            cluster.send(text + "\r\n", client, machine)
            cluster.settle(rounds: 10)
            return cluster.take(client, machine)
        }
        cluster.run(milliseconds: 1)
        expectEqual(ask("CONFIG SET busy-reply-threshold 10", other), "+OK\r\n")
        expectEqual(ask("MULTI", third), "+OK\r\n")
        cluster.send("\(LongScriptTests.long)\r\n", client, machine)
        cluster.settle(rounds: 10)
        expectEqual(ask("PING", other), "+PONG\r\n")
        cluster.now.instant = cluster.now.instant + .milliseconds(12)
        #expect(ask("PING", other).hasPrefix("-BUSY ") && ask("GET k", other).hasPrefix("-BUSY "))
        #expect(ask("SET k v", third).hasPrefix("-BUSY ") && ask("EXEC", third).hasPrefix("-EXECABORT "))
        #expect(ask("SCRIPT KILL", other).hasPrefix("-UNKILLABLE "))
        let stats = ask("FUNCTION STATS", other)
        #expect(stats.contains("running_script\r\n*6\r\n$4\r\nname\r\n") && stats.contains("duration_ms\r\n:12\r\n"), "\(stats)")
        finish()
        #expect(cluster.take(client, machine) == ":1\r\n" && ask("PING", other) == "+PONG\r\n")
        #expect(ask("SCRIPT KILL", other).hasPrefix("-NOTBUSY "))
    }

    @Test func busyEndsATransactionAtOnceExec() {
        let machine = cluster.machines[leader]
        let (client, other) = (cluster.connect(machine), cluster.connect(machine))
        func ask(_ text: String) -> String {
            cluster.send(text + "\r\n", other, machine)
            cluster.settle(rounds: 10)
            return cluster.take(other, machine)
        }
        cluster.run(milliseconds: 1)
        expectEqual(ask("CONFIG SET busy-reply-threshold 10"), "+OK\r\n")
        expectEqual(ask("MULTI\r\nSET queued v"), "+OK\r\n+QUEUED\r\n")
        cluster.send("\(LongScriptTests.long)\r\n", client, machine)
        cluster.settle(rounds: 10)
        cluster.now.instant = cluster.now.instant + .milliseconds(12)
        #expect(ask("KV.ONCE id EXEC").hasPrefix("-EXECABORT Transaction discarded because of: BUSY "))
        finish()
        expectEqual(ask("GET queued"), "$-1\r\n")
    }

    @Test func aCommandThatWaitsAndThenRunsIsNotCountedAsRejected() {
        let machine = cluster.machines[leader]
        let client = cluster.connect(machine)
        cluster.run(milliseconds: 1)
        expectEqual(cluster.ask("CONFIG SET busy-reply-threshold 10", machine), "+OK\r\n")
        cluster.send("\(LongScriptTests.long)\r\n", client, machine)
        cluster.settle(rounds: 10)
        cluster.now.instant = cluster.now.instant + .milliseconds(12)
        cluster.settle(rounds: 1)
        cluster.send("STRLEN none\r\n", client, machine)
        cluster.settle(rounds: 1)
        finish()
        expectEqual(cluster.take(client, machine), ":1\r\n:0\r\n")
        let line = cluster.ask("INFO commandstats", machine).split(separator: "\r\n").first { $0.hasPrefix("cmdstat_strlen:") }
        expectEqual(line?.contains("rejected_calls=0"), true)
    }

    /// The BUSY threshold applies to the running script alone, not to earlier ones.
    @Test func theBusyTimerRestartsWithEachScript() throws {
        let machine = cluster.machines[leader]
        let (client, other) = (cluster.connect(machine), cluster.connect(machine))
        func ask(_ text: String) -> String {
            cluster.send(text + "\r\n", other, machine)
            cluster.settle(rounds: 3)
            return cluster.take(other, machine)
        }
        cluster.run(milliseconds: 1)
        expectEqual(ask("CONFIG SET busy-reply-threshold 10"), "+OK\r\n")
        cluster.send("\(LongScriptTests.long)\r\n\(LongScriptTests.long)\r\n", client, machine)
        cluster.settle(rounds: 10)
        let node = try #require(machine.node)
        let first = node.machine.scriptsStarted
        #expect(areSuspended[leader])
        cluster.now.instant = cluster.now.instant + .milliseconds(8)
        expectEqual(ask("PING"), "+PONG\r\n")
        while node.machine.scriptsStarted == first { cluster.settle(rounds: 1) }
        cluster.settle(rounds: 1)
        #expect(areSuspended[leader])
        cluster.now.instant = cluster.now.instant + .milliseconds(8)
        expectEqual(ask("PING"), "+PONG\r\n")
        cluster.now.instant = cluster.now.instant + .milliseconds(8)
        #expect(ask("PING").hasPrefix("-BUSY "))
        finish()
        expectEqual(cluster.take(client, machine), ":1\r\n:1\r\n")
    }

    /// A node that is still running a script when the leader has compacted its log installs a state file instead.
    @Test func installingAStateFileAbortsARunningScript() throws {
        let cluster = try MiniCluster(3) { options in
            options.scriptSlice = LongScriptTests.slice
            options.log.segmentBytes = 1 << 16
            options.stateFiles.logBytesMin = 1 << 16
            options.stateFiles.tailBytes = 1 << 14
            options.stateFiles.fetchChunkBytes = 4096
            options.stateFiles.chunkBytes = 8192
        }
        let leader = cluster.elect()
        try #require(leader >= 0)
        let (machine, behind) = (cluster.machines[leader], (leader + 1) % 3)
        let client = cluster.connect(machine)
        cluster.send("\(LongScriptTests.long)\r\n", client, machine)
        for _ in 0..<300 where cluster.machines[behind].node?.machine.isSuspended != true { cluster.run(milliseconds: 1) }
        let node = try #require(cluster.machines[behind].node)
        #expect(node.machine.isSuspended)
        // Pause and partition the node until its next entries are compacted on all other nodes.
        cluster.paused = [behind]
        cluster.silent = [behind]
        for _ in 0..<5_000 where machine.node?.machine.isSuspended == true { cluster.run(milliseconds: 1) }
        // Wait until the leader commits with the other follower.
        cluster.run(milliseconds: 300)
        for number in 1...900 {
            cluster.send("SET key\(number % 50) \(String(repeating: "v", count: 200))\(number)\r\n", client, machine)
            cluster.settle()
            if number % 40 == 0 { cluster.run(milliseconds: 1) }
        }
        #expect(try #require(machine.node).raft.baseIndex > node.machine.appliedIndex.next)
        #expect(node.machine.isSuspended)
        cluster.paused = []
        cluster.silent = []
        for _ in 0..<3_000 where node.stateFilesInstalled == 0 { cluster.run(milliseconds: 1) }
        #expect(node.stateFilesInstalled == 1 && !node.machine.isSuspended)
        cluster.run(milliseconds: 200)
        #expect(
            node.machine.appliedIndex == machine.node?.machine.appliedIndex
                && node.machine.digest() == machine.node?.machine.digest())
        let reader = cluster.connect(cluster.machines[behind])
        cluster.send("GET k\r\n", reader, cluster.machines[behind])
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(reader, cluster.machines[behind]), "$5\r\nwhole\r\n")
    }

    @Test func aReadOnlyScriptCanBeKilled() throws {
        let machine = cluster.machines[leader]
        let (client, other) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("SCRIPT LOAD \"while true do end\"\r\n", client, machine)
        cluster.run(milliseconds: 5)
        let hash = try #require(cluster.take(client, machine).split(separator: "\r\n").last)
        cluster.send("EVALSHA_RO \(hash) 0\r\nPING\r\n", client, machine)
        cluster.settle(rounds: 30)
        #expect(areSuspended[leader])
        cluster.send("SCRIPT KILL\r\n", other, machine)
        cluster.settle(rounds: 30)
        expectEqual(cluster.take(other, machine), "+OK\r\n")
        let reply = cluster.take(client, machine)
        #expect(reply.hasPrefix("-ERR Script killed by user") && reply.hasSuffix("+PONG\r\n"), "\(reply)")
        #expect(!areSuspended.contains(true))
    }

    @Test func aBroadcastDoesNotWaitForALaterScript() {
        let machine = cluster.machines[leader]
        let (client, reader) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n", reader, machine)
        cluster.run(milliseconds: 60)
        #expect(cluster.take(reader, machine).hasSuffix("+OK\r\n"))
        cluster.send("SET earlier 1\r\n\(LongScriptTests.long)\r\n", client, machine)
        awaitScript()
        expectEqual(cluster.take(client, machine), "+OK\r\n")
        expectEqual(cluster.take(reader, machine), ">2\r\n$10\r\ninvalidate\r\n*1\r\n$7\r\nearlier\r\n")
        finish()
        expectEqual(cluster.take(reader, machine), ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n")
    }

    @Test func snapshotsWaitForARunningScript() throws {
        let machine = cluster.machines[leader]
        let (client, operator_) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send("\(LongScriptTests.long)\r\n", client, machine)
        awaitScript()
        cluster.send("KV.SNAPSHOT TAKE\r\n", operator_, machine)
        cluster.settle(rounds: 30)
        expectEqual(areSuspended, [true, true, true])
        #expect(cluster.machines.allSatisfy { $0.node?.machine.openViews == 0 })
        #expect(cluster.take(operator_, machine).hasPrefix("$"))
        finish()
        #expect(machine.lines.contains { $0.contains("is complete") }, "\(machine.lines)")
        cluster.send("DEBUG RELOAD\r\n", operator_, machine)
        cluster.run(milliseconds: 100)
        finish()
        expectEqual(cluster.take(operator_, machine), "+OK\r\n")
        expectEqual(cluster.take(client, machine), ":1\r\n")
    }
}

extension String {
    fileprivate func replacingOccurrence(of text: String, with other: String) -> String {
        guard let range = firstRange(of: text) else { return self }
        return String(self[..<range.lowerBound]) + other + String(self[range.upperBound...])
    }
}
