import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A replicated script waits for the leader's decision after each instruction quota, so SCRIPT KILL stops it at the same
/// instruction on every node.
@Suite struct ScriptKillTests {
    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster(3) { options in
            options.scriptSlice = 1_000
            options.scriptQuota = 20_000
        }
        leader = cluster.elect()
        try #require(leader >= 0)
    }

    private var follower: Int { (leader + 1) % 3 }
    private var areSuspended: [Bool] { cluster.machines.map { $0.node?.machine.isSuspended ?? false } }

    private func ask(_ text: String, _ client: ConnectionID, _ place: Int) -> String {
        cluster.send(text + "\r\n", client, cluster.machines[place])
        for _ in 0..<2_000 {
            cluster.run(milliseconds: 1)
            let reply = cluster.take(client, cluster.machines[place])
            if !reply.isEmpty { return reply }
        }
        return ""
    }

    /// Sends a script and waits until it is running on all nodes.
    private func begin(_ script: String, _ client: ConnectionID, _ place: Int, sourceLocation: SourceLocation = #_sourceLocation)
    {
        cluster.send(script + "\r\n", client, cluster.machines[place])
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
        #expect(machines.count == 3 && machines.allSatisfy { $0.appliedIndex == machines[0].appliedIndex })
        let digests = machines.map { $0.digest() }
        #expect(digests.allSatisfy { $0 == digests[0] }, sourceLocation: sourceLocation)
    }

    /// A long script that writes only at its end.
    private static let late = "EVAL \"for i = 1, 1e7 do end redis.call('set', 'late', 1)\" 0\r\nINCR n"

    @Test func aScriptThatHasNotWrittenIsKilledOnEveryNode() throws {
        let (client, other) = (cluster.connect(cluster.machines[follower]), cluster.connect(cluster.machines[leader]))
        begin(ScriptKillTests.late, client, follower)
        #expect(ask("FUNCTION KILL", other, leader).hasPrefix("-BUSY "))
        expectEqual(ask("SCRIPT KILL", other, leader), "+OK\r\n")
        finish()
        let reply = cluster.take(client, cluster.machines[follower])
        #expect(reply.hasPrefix("-ERR Script killed by user with SCRIPT KILL") && reply.hasSuffix("\r\n:1\r\n"), "\(reply)")
        expectEqual(ask("EXISTS late", other, leader), ":0\r\n")
        expectEqualReplicas()
        // Log replay, by DEBUG RELOAD or at start-up, stops the script at the same point.
        expectEqual(ask("DEBUG RELOAD NOSAVE", other, leader), "+OK\r\n")
        cluster.crash(follower)
        try cluster.start(cluster.machines[follower])
        cluster.run(milliseconds: 600)
        expectEqualReplicas()
    }

    @Test func functionsAreKilledOnlyByFunctionKill() throws {
        let (client, other) = (cluster.connect(cluster.machines[leader]), cluster.connect(cluster.machines[follower]))
        let library = "#!lua name=l\\nredis.register_function('f', function() while true do end end)"
        expectEqual(ask("FUNCTION LOAD \"\(library)\"", client, leader), "$1\r\nl\r\n")
        begin("FCALL f 0", client, leader)
        #expect(ask("SCRIPT KILL", other, follower).hasPrefix("-BUSY "))
        expectEqual(ask("FUNCTION KILL", other, follower), "+OK\r\n")
        finish()
        #expect(cluster.take(client, cluster.machines[leader]).hasPrefix("-ERR Script killed by user with FUNCTION KILL"))
        expectEqualReplicas()
    }

    @Test func publishAndPfcountLeaveAScriptKillable() {
        let (client, other) = (cluster.connect(cluster.machines[leader]), cluster.connect(cluster.machines[leader]))
        begin(
            "EVAL \"for i = 1, 2 do redis.call('publish', 'c', i) redis.call('pfcount', 'h') end for i = 1, 1e7 do end\" 0",
            client, leader)
        cluster.settle(rounds: 5)
        expectEqual(ask("SCRIPT KILL", other, leader), "+OK\r\n")
        finish()
        expectEqualReplicas()
    }

    @Test func readsGetBusyButAdministrativeCommandsAreServed() {
        let machine = cluster.machines[leader]
        let (client, reader, other) = (cluster.connect(machine), cluster.connect(machine), cluster.connect(machine))
        expectEqual(ask("CONFIG SET busy-reply-threshold 5", other, leader), "+OK\r\n")
        begin(ScriptKillTests.late, client, leader)
        #expect(ask("GET k", reader, leader).hasPrefix("-BUSY "))
        for command in ["KV.STATUS", "KV.MEMBER LIST", "KV.SNAPSHOT LIST", "INFO"] {
            #expect(["*", "$"].contains(ask(command, other, leader).prefix(1)), "\(command)")
        }
        #expect(ask("KV.SNAPSHOT TAKE", other, leader).contains("A snapshot can't be taken"))
        expectEqual(ask("SCRIPT KILL", reader, leader), "+OK\r\n")
    }

    @Test func withoutALeaderClientsWaitingOnAScriptTimeOut() throws {
        let machine = cluster.machines[follower]
        let clients = (0..<5).map { _ in cluster.connect(machine) }
        begin(ScriptKillTests.late, clients[0], follower)
        cluster.send("GET granted\r\n", clients[1], machine)
        cluster.settle(rounds: 10)
        for place in 0..<3 where place != follower { cluster.crash(place) }
        cluster.run(milliseconds: 500)
        let node = try #require(machine.node)
        #expect(node.machine.awaitsScriptDecision)
        cluster.send("GET k\r\n", clients[2], machine)
        cluster.send("SCRIPT KILL\r\n", clients[3], machine)
        cluster.run(milliseconds: 5_500)
        for reader in clients[1...2] { #expect(cluster.take(reader, machine).hasPrefix("-CLUSTERDOWN ")) }
        // The outcome of the script and of SCRIPT KILL is unknown, so their connections are closed.
        #expect(node.clientsClosedForUnknownOutcome == 2 && node.nextDeadline > cluster.now.instant)
        for command in ["GET k", "SET k v", "SCRIPT KILL"] {
            #expect(ask(command, clients[4], follower).hasPrefix("-CLUSTERDOWN "))
        }
        #expect(ask("KV.STATUS", clients[4], follower).hasPrefix("*"))
        for place in 0..<3 where place != follower { try cluster.start(cluster.machines[place]) }
        cluster.run(milliseconds: 1_500)
        finish()
        expectEqual(ask("EXISTS late", clients[4], follower), ":0\r\n")
        expectEqualReplicas()
    }

    @Test func aScriptThatHasWrittenIsUnkillable() throws {
        let (client, other) = (cluster.connect(cluster.machines[leader]), cluster.connect(cluster.machines[leader]))
        expectEqual(ask("KV.SET-PARAMETER script-max-instructions 200000", client, leader), "+OK\r\n")
        begin("EVAL \"redis.call('set', 'k', 1) while true do end\" 0", client, leader)
        #expect(ask("SCRIPT KILL", other, leader).hasPrefix("-UNKILLABLE "))
        finish()
        #expect(cluster.take(client, cluster.machines[leader]).contains("after 200000 instructions, which is the limit"))
        #expect(ask("GET k", other, leader) == "$-1\r\n" && ask("SCRIPT KILL", other, leader).hasPrefix("-NOTBUSY "))
        expectEqualReplicas()
    }

    /// Commands pipelined after a script fill the proposal window. The internal command that resumes the script must still get
    /// through.
    @Test func aFullProposalWindowDoesNotStallAScript() throws {
        let cluster = try MiniCluster(3) { options in
            options.scriptSlice = 1_000
            options.scriptQuota = 20_000
            options.limits.proposalWindowBytes = 200
        }
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machine = cluster.machines[leader]
        let client = cluster.connect(machine)
        let behind = String(repeating: "SET k 0123456789\r\n", count: 40)
        cluster.send("EVAL \"for i = 1, 100000 do end return 1\" 0\r\n" + behind, client, machine)
        var reply = ""
        for _ in 0..<3_000 where reply.utf8.count < 204 {
            cluster.run(milliseconds: 1)
            reply += cluster.take(client, machine)
        }
        expectEqual(reply, ":1\r\n" + String(repeating: "+OK\r\n", count: 40))
    }

    /// Each leader proposes the decisions for a running script, and a restarted node finds the earlier ones in its log.
    @Test func aScriptCompletesAcrossAFailover() throws {
        let client = cluster.connect(cluster.machines[follower])
        begin("INCR n\r\nEVAL \"for i = 1, 300000 do end return redis.call('incr', 'n')\" 0\r\nINCR n", client, follower)
        cluster.settle(rounds: 60)
        #expect(!areSuspended.contains(false))
        cluster.crash(leader)
        cluster.run(milliseconds: 1_000)
        try cluster.start(cluster.machines[leader])
        cluster.run(milliseconds: 600)
        finish()
        expectEqual(cluster.take(client, cluster.machines[follower]), ":1\r\n:2\r\n:3\r\n")
        expectEqualReplicas()
    }
}
