import Base
import Synchronization
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// SLOWLOG, COMMANDLOG, HOTKEYS, CLUSTER SLOT-STATS, KV.TOP and the counts of CLIENT LIST.
@Suite struct ProfilingTests {
    /// Each reading advances it by `step`, so every command that is timed takes that long.
    final class SteppingClock: Sendable {
        private let state = Mutex((now: UInt64(0), step: UInt64(0)))

        func setStep(microseconds: UInt64) { state.withLock { $0.step = microseconds * 1000 } }

        func install(in options: inout NodeOptions) {
            options.scriptClock = { [self] in
                state.withLock {
                    $0.now += $0.step
                    return Instant(nanoseconds: $0.now)
                }
            }
        }
    }

    private let clock = SteppingClock()

    private func entries(_ machine: MiniCluster.Machine, _ kind: CommandLog.Kind = .slow) -> [String] {
        let log = machine.node!.components.clients.profiler.log[kind]
        return (0..<log.count).map { position in
            let words = log[position].words.map { String(decoding: $0, as: UTF8.self) }
            return words.joined(separator: " ") + " @" + log[position].client.address.prefix { $0 != ":" }
        }
    }

    @Test func theSlowLogHasTheSlowCommandAndNotThoseThatWaited() throws {
        let console = try Console(configure: clock.install)
        console.cluster.isDiskRunning = false
        clock.setStep(microseconds: 11_000)
        console.expect(
            "EVAL \"return redis.call('keys', '*')\" 0 =>\n2> INCR n =>\n3> SET k v =>\n4> LPOP l =>\n5> LPOP l 2 =>\nwait 30")
        console.cluster.isDiskRunning = true
        console.expect("=> []\n2> => :1\n2> GET k => v")
        expectEqual(entries(console.machine), ["EVAL return redis.call('keys', '*') 0 @10.9.9.9", "LPOP l 2 @10.9.9.9"])
        console.expect("SLOWLOG GET 1 => [[:1 … :11000 [LPOP l 2] 10.9.9.9:5 '']]\nLATENCY HISTOGRAM incr => …:33554 :1…")
    }

    @Test func transactionsLongFastCommandsAndSuspendedScriptsAreTimed() throws {
        let console = try Console { options in
            clock.install(in: &options)
            options.scriptSlice = 100
        }
        clock.setStep(microseconds: 11_000)
        console.ask("MULTI\r\nSET k v\r\nKEYS k\r\nEXEC")
        console.ask("SADD s 1\r\nSADD s" + String(repeating: " x", count: 70))
        console.ask("EVAL \"for i = 1, 1000 do end return redis.call('del', 'k')\" 0")
        console.ask("SMEMBERS s")
        expectEqual(entries(console.machine).map { $0.prefix(8) }, ["KEYS k @", "SADD s x", "EVAL for", "SMEMBERS"])
    }

    @Test func aThresholdOfZeroLogsEveryCommandOnce() throws {
        let console = try Console()
        console.expect(
            """
            CONFIG SET commandlog-execution-slower-than 0 => +OK
            2> BLPOP l 0 =>
            SET k v => +OK
            GET k => v
            RPUSH l a => :1
            2> => [l a]
            KV.ONCE a INCR n => :1
            """)
        console.ask("MULTI\r\nGET k\r\nEXEC\r\nMULTI\r\nINCR n\r\nPING\r\nEXEC")
        expectEqual(
            entries(console.machine).dropFirst().map { $0.dropLast(10) },
            [
                "SET k v", "GET k", "RPUSH l a", "BLPOP l 0", "KV.ONCE a INCR n", "GET k", "INCR n",
                "PING",
            ])
    }

    @Test func aForwardedCommandIsLoggedWhereItExecutesAndAtItsClient() throws {
        let cluster = try MiniCluster.serving(shards: 2, configure: clock.install)
        cluster.skip(milliseconds: 1_600)
        let (other, client) = (ShardedClient(cluster), cluster.connect(cluster.machines[0], from: "10.7.7.7"))
        clock.setStep(microseconds: 11_000)
        expectEqual(other("SET a 1"), "+OK")
        cluster.send("GET a\r\nGET a\r\n", other.id, other.machine)
        cluster.send("HGETALL {a}h\r\nDEL a\r\n", client, other.machine)
        cluster.run(milliseconds: 20)
        expectEqual(entries(cluster.machines[1]), ["HGETALL {a}h @node-1", "DEL a @node-1"])
        expectEqual(entries(cluster.machines[0]), ["HGETALL {a}h @10.7.7.7", "DEL a @10.7.7.7"])
        // Only the client's node shows it to `kvctl top`.
        #expect(cluster.call("KV.TOP").contains("shard :1 running :0 address 10.7.7.7"))
        #expect(cluster.call("KV.TOP", on: 1).hasSuffix("slow *0"))
        #expect(cluster.call("KV.TOP").contains("links *1 *4 node :10001 round-trip-us"))
    }

    @Test func malformedFramesAreRejected() throws {
        let profiling = try Bench().components.clients.profiler.shards
        let valid: [UInt8] = [1] + Array(repeating: 0xFF, count: 8) + [0, 0, 1, 0, 0, 0, 0, 0] + [1, 1, 65]
        for count in 0...valid.count {
            let isTaken = Array(valid.prefix(count)).withView { profiling.receiveReport($0, from: ShardID(1), session: nil) }
            expectEqual(isTaken, count == valid.count, "\(count) bytes")
        }
    }

    @Test func largeRequestsAndRepliesAreLogged() throws {
        let console = try Console()
        console.expect(
            """
            CONFIG SET commandlog-request-larger-than 40 commandlog-reply-larger-than 20000 => +OK
            COMMANDLOG RESET large-request => +OK
            SET k \(String(repeating: "x", count: 31)) => +OK
            SET k \(String(repeating: "y", count: 32)) => +OK
            COMMANDLOG GET -1 LARGE-REQUEST => [[:0 … :40 [SET k y…] 10.9.9.9:1 '']]
            SETRANGE large 19989 x => :19990
            COMMANDLOG LEN x => -ERR type should be one of the following: slow, large-request, large-reply
            COMMANDLOG GET -2 slow => -ERR count should be greater than or equal to -1
            """)
        console.ask("GET k\r\nGET large\r\nGET k\r\nGET large")
        console.ask("MULTI\r\nGETDEL large\r\nEXEC")
        expectEqual(
            entries(console.machine, .largeReply), ["GET large @10.9.9.9", "GET large @10.9.9.9", "GETDEL large @10.9.9.9"])
        console.expect("CONFIG SET commandlog-reply-larger-than 30 commandlog-large-reply-max-len 1 => +OK")
        console.ask("GET none\r\nGET k")
        console.expect("COMMANDLOG GET 9 large-reply => [[:3 … :39 [GET k] 10.9.9.9:1 '']]")
        console.ask("HELLO 2 AUTH default \(String(repeating: "secret", count: 9))")
        expectEqual(entries(console.machine, .largeRequest).last, "HELLO 2 AUTH (redacted) (redacted) @10.9.9.9")
    }

    @Test func largeRepliesOfOtherShardsAreLoggedWithTheirArguments() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let client = ShardedClient(cluster)
        for command in ["CONFIG SET commandlog-reply-larger-than 50", "SETRANGE a 60 x", "GET a", "MGET a b", "GETDEL a"] {
            client(command)
        }
        expectEqual(entries(cluster.machines[0], .largeReply).map { $0.dropLast(10) }, ["GET a", "MGET a b", "GETDEL a"])
    }

    @Test func hotKeysRanksKeysByTimeAndBytes() throws {
        let console = try Console(configure: clock.install)
        clock.setStep(microseconds: 10)
        console.expect(
            """
            HOTKEYS GET => nil
            HOTKEYS STOP => nil
            HOTKEYS START METRICS 2 CPU NET COUNT 2 => +OK
            HOTKEYS START METRICS 1 CPU => -ERR hotkey tracking session already in progress
            HOTKEYS RESET => -ERR hotkey tracking session in progress, stop tracking first
            SET a 123 => +OK
            GET a => 123
            MGET {a}b {a}c => [nil nil]
            HOTKEYS STOP => +OK
            GET a => 123
            HOTKEYS GET => [[tracking-active :0 sample-ratio :1 selected-slots [[:0 :16383]] all-commands-all-slots-us :30 net-bytes-all-commands-all-slots :111 … total-net-bytes :111 by-cpu-time-us [a :20 {a}b :5] by-net-bytes [a :63 {a}b :24]]]
            HOTKEYS START METRICS 1 NET DURATION 1 SLOTS 3 15495 1 2 => +OK
            GET a => 123
            GET b => nil
            wait 1500
            GET a => 123
            HOTKEYS GET => [[tracking-active :0 … [[:1 :2] [:15495]] … net-bytes-all-commands-selected-slots :29 net-bytes-all-commands-all-slots :54 … collection-duration-ms :1000 total-net-bytes :29 by-net-bytes [a :29]]]
            HOTKEYS RESET => +OK
            HOTKEYS GET => nil
            HOTKEYS START => -ERR METRICS parameter is required
            HOTKEYS START METRICS 3 CPU => -ERR METRICS count must be > 0 and <= 2
            HOTKEYS START METRICS 2 CPU => -ERR METRICS count does not match number of metric types provided
            HOTKEYS START METRICS 2 CPU CPU => -ERR METRICS CPU defined more than once!
            HOTKEYS START METRICS 1 x => -ERR METRICS no valid metrics passed. Supported: CPU|NET
            HOTKEYS START METRICS 2 CUP NET => -ERR METRICS has an unknown metric. Supported: CPU|NET
            HOTKEYS START METRICS 1 CPU COUNT 0 => -ERR COUNT must be between 1 and 64
            HOTKEYS START METRICS 1 CPU SAMPLE 0 => -ERR SAMPLE ratio must be positive
            HOTKEYS START METRICS 1 CPU SLOTS 2 1 => -ERR not enough slot numbers provided
            HOTKEYS START METRICS 1 CPU SLOTS 2 1 1 => -ERR duplicate slot number
            HOTKEYS START METRICS 1 CPU SLOTS 1 16384 => -ERR Invalid or out of range slot
            HOTKEYS START METRICS 1 CPU COUNT => -ERR syntax error
            """)
    }

    @Test func slotStatisticsCountOnlyOnceEnabled() throws {
        let console = try Console(configure: clock.install)
        clock.setStep(microseconds: 10)
        console.expect(
            """
            MSET b 1 {b}c 1 => +OK
            CLUSTER SLOT-STATS SLOTSRANGE 3300 3301 => [[:3300 [key-count :2]] [:3301 [key-count :0]]]
            CLUSTER SLOT-STATS ORDERBY cpu-usec => -ERR Unrecognized sort metric for ORDERBY.
            CONFIG SET cluster-slot-stats-enabled yes => +OK
            SET a 123456 => +OK
            CLUSTER SLOT-STATS ORDERBY cpu-usec LIMIT 1 => [[:15495 [key-count :1 cpu-usec :10 network-bytes-in :32 network-bytes-out :5]]]
            CONFIG RESETSTAT => +OK
            CLUSTER SLOT-STATS ORDERBY key-count LIMIT 2 => [[:3300 …] [:15495 [key-count :1 cpu-usec :0 …]]]
            CLUSTER SLOT-STATS ORDERBY key-count ASC DESC => -ERR Multiple filters of the same type are disallowed.
            CLUSTER SLOT-STATS ORDERBY key-count LIMIT 0 => -ERR Limit has to lie in between 1 and 16384 …
            CLUSTER SLOT-STATS SLOTSRANGE 5 1 => -ERR Start slot number 5 is greater than end slot number 1
            CLUSTER SLOT-STATS SLOTSRANGE 5 16384 => -ERR Invalid or out of range slot
            """)
        let shards = try MiniCluster.serving(shards: 2)
        expectEqual(shards.call("CLUSTER SLOT-STATS SLOTSRANGE 8191 8192", on: 1, to: .cluster), "*1 *2 :8192 *2 key-count :0")
    }

    @Test func clientListCountsCommandsAndBytes() throws {
        try Console().expect(
            "PING => +PONG\nSET k v => +OK\nGET k => v\nCLIENT LIST => … tot-net-in=35 tot-net-out=19 tot-cmds=3…")
    }

    @Test func clientInfoAndTheACLLogHaveNoCounts() throws {
        let client = ShardedClient(try MiniCluster.serving(shards: 2))
        client("AUTH nobody wrong")
        for reply in [client("CLIENT INFO"), client("ACL LOG")] {
            #expect(reply.contains(" lib-ver=") && !reply.contains("tot-net") && !reply.contains("tot-cmds"), "\(reply)")
        }
    }

    @Test func topSamplesOnlyDuringItsLease() throws {
        let console = try Console()
        console.expect(
            "2> GET early => nil\nKV.TOP 0 => -ERR KV.TOP takes 1 to 7200 seconds\nKV.TOP 3 => … keys [] clients [] slow []]")
        console.ask("SELECT 2\r\nINCR hot\r\nINCR hot\r\nGET hot\r\nGET cold", as: 2)
        console.expect(
            """
            wait 1000
            KV.TOP 3 => [milliseconds :10… requests :4 … executed :4 links [] keys [[commands :3 database :2 key hot] [commands :1 …]] clients [[id :2 commands :5 bytes-in :49 … address 10.9.9.9:2 name '' user default]] slow []]
            wait 3000
            2> GET late => nil
            """)
        #expect(console.node.components.clients.profiler.sampler.windows.isEmpty)
        console.expect("KV.TOP => … keys [] clients [] slow []]")
    }

    @Test func theSampleRateDoesNotGrowWithTheLoad() throws {
        let bench = try Bench()
        let sampler = bench.components.clients.profiler.sampler
        sampler.renewLease(for: .milliseconds(10_000))
        var (samples, estimate) = (0, 0)
        for _ in 0..<4000 {
            bench.pass(milliseconds: 1)
            bench.context.statistics.reads += 100
            guard sampler.beginBatch(isCounted: true) else { continue }
            for weight in (0..<100).map({ _ in sampler.weightOfNextCommand() }) where weight > 0 {
                (samples, estimate) = (samples + 1, estimate + weight)
            }
        }
        #expect((3000...5500).contains(samples) && (320_000...480_000).contains(estimate), "\(samples) \(estimate)")
    }

    @Test func aKeyThatBecomesHotIsFoundAmongMany() {
        var keys = TopKeys()
        func add(_ name: String, _ weight: Int) {
            Array(name.utf8).withView { keys.add(TopKeys.Key($0, database: 0, seed: 1), weight: weight) }
        }
        for number in 0..<500 { add("old\(number)", 20) }
        for number in 0..<8000 { add(number % 20 == 0 ? "hot" : "cold\(number)", 1) }
        expectEqual(keys.heaviest(1).map { String(decoding: $0.key.name, as: UTF8.self) }, ["hot"])
        #expect((350...400).contains(keys.heaviest(1)[0].weight) && keys.heaviest(.max).count <= 512)
    }

    @Test func aLatencyIsDividedIntoStages() {
        func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
        let times = RequestTimes()
        // An entry includes its command. The log write of 12 ms was noticed late because of it.
        times.noteExecution(from: at(106), to: at(108))
        times.noteExecution(from: at(105), to: at(110))
        times.noteLogWrite(from: at(102), to: at(114))
        for (path, count): (RequestTimes.Path, UInt64) in [
            (.log(proposedAt: at(102)), 2), (.read, 1), (.otherShards, 1), (.local, 9),
        ] {
            times.beginBatch(latency: .milliseconds(20), at: at(120), path: path)
            times.count(count)
        }
        expectEqual(
            times.totals.stages,
            StageTimes(requests: 4, queue: 4000, disk: 14_000, replication: 27_000, executing: 15_000, otherShards: 20_000))
        expectEqual([times.totals.executionNanoseconds, times.totals.logWriteNanoseconds], [5_000_000, 7_000_000])
    }

    @Test func theDashboardShowsASlowDiskAndNoKey() throws {
        let console = try Console { $0.server.listeners.http = ClientAddress(text: "127.0.0.1:7401") }
        console.expect("CONFIG SET slowlog-log-slower-than 0 => +OK\nKV.TOP => …\nwait 1000")
        console.cluster.isDiskRunning = false
        console.expect("SET secret value =>\nwait 30")
        console.cluster.isDiskRunning = true
        console.expect("=> +OK\nwait 1000")
        let text: String = console.get("/cluster.json")
        #expect(text.contains(",0,30000,0,0,0]") && !text.contains("secret"), "\(text)")
    }
}
