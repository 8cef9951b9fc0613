import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Read-only scripts run on one node. Replies stay in order whether a script runs locally or through the log.
@Suite struct ReadOnlyScriptTests {
    private let cluster: MiniCluster
    private let leader: MiniCluster.Machine
    private let follower: MiniCluster.Machine
    private let place: Int

    init() throws {
        cluster = try MiniCluster(3) { $0.scriptSlice = 1_000 }
        let first = cluster.elect()
        try #require(first >= 0)
        place = (first + 1) % 3
        (leader, follower) = (cluster.machines[first], cluster.machines[place])
        cluster.run(milliseconds: 100)
    }

    private func load(_ body: String, flags: String) -> String {
        "FUNCTION LOAD REPLACE \"#!lua name=l\\nredis.register_function{function_name='f', callback=function() \(body) end, flags={\(flags)}}\""
    }

    private func ask(_ commands: String...) -> String {
        cluster.ask(commands.joined(separator: "\r\n"), follower, milliseconds: 100)
    }

    @Test func cachedScriptsAddNoLogEntry() throws {
        let source = "\"#!lua flags=no-writes\\nreturn 2\""
        let hash = try #require(ask("SCRIPT LOAD \(source)").split(separator: "\r\n").last)
        _ = ask(load("return 3", flags: "'no-writes'"))
        expectEqual(ask("EVAL_RO \"return 1\" 0", "EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0"), ":1\r\n:1\r\n")
        expectEqual(leader.node?.machine.scriptStatistics.scripts, 2)
        let before = leader.node?.raft.commitIndex
        expectEqual(
            ask("EVAL_RO \"return 1\" 0", "EVAL \(source) 0", "EVALSHA \(hash) 0", "FCALL f 0"), ":1\r\n:2\r\n:2\r\n:3\r\n")
        #expect(leader.node?.raft.commitIndex == before && leader.node?.machine.scriptsStarted == 0)
        #expect(ask("EVAL_RO \"return return\" 0", "EXISTS k").hasSuffix("near 'return'\r\n:0\r\n"))
    }

    @Test(arguments: ["EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", "EVAL_RO \"return 1\" 0"])
    func readsKeepAScriptInTheCache(call: String) {
        _ = ask("EVAL \"return 1\" 0")
        for round in 0..<4 {
            _ = ask((0..<150).map { "EVAL \"return 'other \(round) \($0)'\" 0" }.joined(separator: "\r\n"))
            expectEqual(ask("SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db", call), "*1\r\n:1\r\n:1\r\n")
            let before = leader.node?.raft.commitIndex
            #expect(ask(call) == ":1\r\n" && leader.node?.raft.commitIndex == before)
        }
        expectEqual(leader.node?.machine.scriptStatistics.scripts, 500)
    }

    @Test func readOnlyScriptsCanCallLocalCommands() {
        let script =
            "\"return {redis.call('memory', 'usage', 'k') > 0, redis.call('info', 'coracle'):match('raft_role:(%a+)')}\" 0"
        expectEqual(ask("SET k v", "EVAL_RO \(script)", "DEL k"), "+OK\r\n*2\r\n:1\r\n$8\r\nfollower\r\n:1\r\n")
        #expect(ask("MULTI", "EVAL \(script)", "EXEC").contains("its own answer"))
        #expect(ask("EVAL_RO \"return redis.call('slowlog', 'reset')\" 0").hasPrefix("-ERR"))
        let caller = "\"return type(redis.pcall(unpack(ARGV)))\" 0"
        for command in follower.node?.components.replication.replica.table.commands ?? [] {
            for one in [command] + command.subcommands where one.scope == .local && !one.flags.contains(.noScript) {
                let words = one.fullName.split(separator: "|").joined(separator: " ")
                #expect(cluster.ask("EVAL_RO \(caller) \(words)", leader, milliseconds: 3).hasPrefix("$"), "\(words)")
            }
        }
    }

    @Test func aPlainScriptThatOnlyReadsCanCallLocalCommands() throws {
        let source = "\"return {redis.call('MEMORY', 'USAGE', 'k') > 0, redis.call('INFO'):match('raft_role:(%a+)')}\""
        let reply: String = "*2\r\n:1\r\n$8\r\nfollower\r\n"
        expectEqual(ask("SET k v", "EVAL \(source) 0", "APPEND k w"), "+OK\r\n\(reply):2\r\n")
        let hash = try #require(ask("SCRIPT LOAD \(source)").split(separator: "\r\n").last)
        expectEqual(ask("EVALSHA \(hash) 0", "EVALSHA \(hash) 0"), reply + reply)
        expectEqual(
            ask("EVAL \"redis.call('info') return {#redis.call('sort', 'l'), redis.call('pfcount', 'h')}\" 0"),
            "*2\r\n:0\r\n:0\r\n")
        expectEqual(leader.node?.machine.scriptsStarted, 0)
    }

    /// With 5,000 iterations, the attempt as a read is suspended before it reaches the write.
    @Test(arguments: [0, 5_000]) func aPlainScriptThatWritesAfterAllGoesThroughTheLogOnce(iterations: Int) {
        let body: String = "if ARGV[1] then redis.call('info') end redis.log(redis.LOG_WARNING, 'attempt')"
        let script: String = "EVAL \"\(body) for i = 1, \(iterations) do end return {pcall(redis.call, 'incr', 'n')}\" 0"
        expectEqual(
            ask("GET n", script, "GET n", script, "INCR n"), "$-1\r\n*2\r\n:1\r\n:1\r\n$1\r\n1\r\n*2\r\n:1\r\n:2\r\n:3\r\n")
        #expect(leader.node?.machine.scriptsStarted == 2 && follower.node?.machine.scriptsStarted == 4)
        expectEqual(follower.lines.filter { $0.contains("script log: attempt") }.count, 2)
        let refused: String = ask(script + " info", "GET n")
        #expect(refused.contains("use EVAL_RO") && refused.hasSuffix("$1\r\n3\r\n"))
    }

    @Test func aLaggingNodeReclassifiesAScriptAfterCatchingUp() {
        _ = ask(load("return 0", flags: "'no-writes'"), "EVAL_RO \"return 1\" 0")
        let client = cluster.connect(follower)
        cluster.paused = [place]
        cluster.send("GET n\r\nFCALL f 0\r\nGET n\r\nEVAL_RO \"return 1\" 0\r\nFCALL f 0\r\nINCR n\r\n", client, follower)
        let change = load("return redis.call('incr', 'n')", flags: "") + "\r\nSCRIPT FLUSH"
        expectEqual(cluster.ask(change, leader, milliseconds: 100), "$1\r\nl\r\n+OK\r\n")
        cluster.paused = []
        cluster.run(milliseconds: 100)
        expectEqual(cluster.take(client, follower), "$-1\r\n:1\r\n$1\r\n1\r\n:1\r\n:2\r\n:3\r\n")
        expectEqual(leader.node?.machine.scriptStatistics.scripts, 1)
    }

    @Test func errorRepliesStayInOrderAfterARunningScript() {
        let client = cluster.connect(follower)
        cluster.send("EVAL_RO \"while true do end\" 0\r\nEXISTS a\r\n", client, follower)
        cluster.run(milliseconds: 3)
        for other in 0..<3 where other != place { cluster.crash(other) }
        cluster.send("EXISTS b\r\n", client, follower)
        for _ in 0..<70 {
            cluster.now.instant = cluster.now.instant + .milliseconds(100)
            cluster.settle(rounds: 2)
        }
        #expect(cluster.take(client, follower) == "" && ask("SCRIPT KILL") == "+OK\r\n")
        expectEqual(cluster.take(client, follower).split(separator: "\r\n").map { $0.prefix(8) }, ["-ERR Scr", ":0", "-CLUSTER"])
    }

    @Test func scriptFlagsDecideWhatIsAcceptedWhenDisksAreFull() throws {
        let node = try #require(leader.node)
        for (command, reply) in [
            ("EVAL \"return 1\" 0", "-DISKFULL"), ("EVAL \"#!lua flags=allow-oom\\nreturn redis.call('del', 'k')\" 0", ":0"),
            ("KV.ONCE id EVAL \"#!lua flags=allow-oom\\nreturn 1\" 0", ":1"),
            ("EVAL \"#!lua flags=no-writes\\nreturn 1\" 0", ":1"),
            ("SCRIPT LOAD return", "-DISKFULL"), ("SCRIPT FLUSH", "+OK"),
        ] {
            node.handle(.diskSpace(free: 0, fileSystem: 1), now: cluster.now, into: &leader.effects)
            for peer in node.components.replication.transport.peers { peer.diskSpace.level = .low }
            node.components.replication.space.evaluate()
            try #require(node.components.replication.space.refused == .growing)
            #expect(cluster.ask(command, leader, milliseconds: 3).hasPrefix(reply), "\(command)")
        }
    }
}
