import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Local commands and read-only transactions in a pipeline, sent to a follower.
@Suite struct PipelineTests {
    private let cluster: MiniCluster
    private let follower: MiniCluster.Machine
    private let leader: MiniCluster.Machine

    init() throws {
        cluster = try MiniCluster(3)
        let index = cluster.elect()
        cluster.run(milliseconds: 1000)
        (leader, follower) = (cluster.machines[index], cluster.machines[(index + 1) % 3])
    }

    private func call(_ commands: [String], _ client: ConnectionID) -> String {
        cluster.send(commands.map { $0 + "\r\n" }.joined(), client, follower)
        cluster.run(milliseconds: 10)
        return cluster.take(client, follower)
    }

    private func entries(during work: () -> Void) -> UInt64 {
        let before = leader.node!.raft.commitIndex.rawValue
        work()
        return leader.node!.raft.commitIndex.rawValue - before
    }

    @Test(arguments: [
        "PING", "ECHO a", "SELECT 1", "CLIENT SETNAME a", "CLIENT ID", "COMMAND INFO get", "CLUSTER MYID", "MODULE LIST",
        "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", "ACL CAT", "CLIENT HELP", "LASTSAVE", "CONFIG GET slowlog-max-len",
    ])
    func writesShareAnEntryAcrossALocalCommand(local: String) {
        let client = cluster.connect(follower)
        let reply = call([local], client)
        let used = entries {
            expectEqual(
                call((1...50).flatMap { _ in ["INCR n", local] }, client), (1...50).map { ":\($0)\r\n" + reply }.joined())
        }
        expectEqual(used, 1)
    }

    @Test(arguments: [
        ("WAIT 1 0", ":1"), ("WAITAOF 1 1 0", "*2\r\n:1\r\n:1"), ("GET", "-ERR wrong number of arguments for 'get' command"),
    ])
    func writesShareAnEntryAcrossAQuorumWaitOrAnError(command: String, reply: String) {
        let client = cluster.connect(follower)
        let used = entries {
            expectEqual(
                call((1...50).flatMap { _ in ["INCR n", command] }, client), (1...50).map { ":\($0)\r\n\(reply)\r\n" }.joined())
        }
        expectEqual(used, 1)
    }

    @Test func readsShareAReadIndexAcrossLocalCommandsAndTransactions() {
        let client = cluster.connect(follower)
        _ = call(["SET a zero", "SELECT 1", "SET a one"], client)
        let requests = follower.node!.context.statistics.readRequests
        let used = entries {
            expectEqual(
                call(["GET a", "SELECT 0", "MULTI", "GET a", "LLEN a", "EXEC", "PING", "GET a"], client),
                "$3\r\none\r\n+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$4\r\nzero\r\n"
                    + "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n+PONG\r\n$4\r\nzero\r\n")
        }
        expectEqual(used, 0)
        expectEqual(follower.node!.context.statistics.readRequests, requests + 1)
    }

    /// Any pipeline gets the replies that its commands get one at a time.
    @Test(arguments: 1...20) func aPipelineRepliesLikeSingleCommands(seed: UInt64) {
        let choices = [
            ["INCR n"], ["GET n"], ["PING"], ["SELECT 0"], ["SELECT 1"], ["SELECT 99"], ["MULTI", "GET n", "STRLEN n", "EXEC"],
            ["MULTI", "INCR n", "GET n", "EXEC"], ["MULTI", "SELECT 2", "INCR n", "EXEC"], ["MULTI", "EXEC"],
            ["MULTI", "GET n", "DISCARD"], ["WATCH n", "MULTI", "GET n", "EXEC"], ["CLIENT REPLY SKIP", "PING"], ["NOPE"],
            ["WATCH n", "INCR n", "EXEC now", "MULTI", "GET n", "EXEC"], ["CLIENT REPLY SKIP", "NOPE"],
            ["CONFIG SET maxmemory-samples 6", "CONFIG GET maxmemory-samples", "CONFIG SET maxmemory-samples 5"],
            ["MULTI", "CONFIG SET slowlog-max-len 7", "EXEC", "CONFIG GET slowlog-max-len", "CONFIG SET slowlog-max-len 5"],
            ["CONFIG SET slowlog-max-len 6", "CONFIG GET slowlog-max-len", "CONFIG SET slowlog-max-len 5"],
            ["EVAL \"return redis.call('GET', 'n')\" 0"], ["EVAL \"return redis.call('INCR', 'n')\" 0"],
            ["EVAL_RO \"return \(seed)\" 0"], ["BLPOP n 0.001"],
        ]
        var random = RandomGenerator(seed: seed)
        let commands = (0..<40).flatMap { _ in choices[random.index(below: choices.count)] } + ["FLUSHALL"]
        let (first, second) = (cluster.connect(follower), cluster.connect(follower))
        var pipelined = call(commands, first)
        cluster.run(milliseconds: 500)
        pipelined += cluster.take(first, follower)
        expectEqual(pipelined, commands.map { call([$0], second) }.joined())
    }

    @Test(arguments: [("OPTIN", "YES", ["b", "d"]), ("OPTOUT", "NO", ["a", "c", "e"])])
    func clientCachingAppliesToItsOwnCommandInAPipeline(mode: String, caching: String, tracked: [String]) {
        let client = cluster.connect(follower)
        _ = call(["HELLO 3", "CLIENT TRACKING ON \(mode)"], client)
        let given = "CLIENT CACHING \(caching)"
        let requests = follower.node!.context.statistics.readRequests
        _ = call(["GET a", given, "GET b", "GET c", given, "MULTI", "GET d", "EXEC", given, "PING", "GET e"], client)
        expectEqual(follower.node!.context.statistics.readRequests, requests + 1)
        _ = cluster.ask("MSET a 1 b 1 c 1 d 1 e 1", leader, milliseconds: 200)
        expectEqual(cluster.take(client, follower), tracked.map { ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\n\($0)\r\n" }.joined())
    }

    @Test(arguments: [["LLEN a"], ["CLIENT REPLY SKIP", "GET a"]])
    func aCommandThatIsNotExecutedUsesUpCachingNo(commands: [String]) {
        let client = cluster.connect(follower)
        _ = call(["ACL SETUSER default -llen"], client)
        _ = call(["HELLO 3", "CLIENT TRACKING ON OPTOUT", "CLIENT CACHING NO"] + commands + ["GET b"], client)
        cluster.run(milliseconds: 200)
        _ = cluster.take(client, follower)
        _ = cluster.ask("SET b 1", leader, milliseconds: 200)
        expectEqual(cluster.take(client, follower), ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nb\r\n")
    }

    /// In the log they would be answered however large their replies are.
    @Test func manyReadOnlyTransactionsBeforeAWriteStayOutOfTheLog() {
        let client = cluster.connect(follower)
        let reads = follower.node!.context.statistics.reads
        _ = call((0..<20).flatMap { _ in ["MULTI", "GET a", "GET b", "EXEC"] } + ["SET c 1"], client)
        expectEqual(follower.node!.context.statistics.reads, reads + 40)
    }

    @Test func queuedRepliesKeepTheirPlaceAmongRefusedReads() {
        let client = cluster.connect(follower)
        for index in 0..<3 where cluster.machines[index] !== follower { cluster.crash(index) }
        cluster.send("GET a\r\nSELECT 1\r\nMULTI\r\nGET a\r\nEXEC\r\nPING\r\n", client, follower)
        cluster.run(milliseconds: 10_000)
        let replies = cluster.take(client, follower).components(separatedBy: "\r\n").dropLast()
        expectEqual(
            replies.map { String($0.prefix { $0 != " " }) }, ["-CLUSTERDOWN", "+OK", "+OK", "+QUEUED", "-CLUSTERDOWN", "+PONG"])
    }
}
