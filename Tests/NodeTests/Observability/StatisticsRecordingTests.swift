import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The counters, rates and latencies behind INFO and the dashboard.
@Suite struct StatisticsRecordingTests {
    private func counters(of value: Any) -> [UInt64] { Mirror(reflecting: value).children.compactMap { $0.value as? UInt64 } }

    @Test func everyCounterStartsAtZero() {
        let statistics = NodeStatistics(.standard)
        for value: Any in [statistics, statistics.denials, statistics.commandCounts[0], NodeHealth(), ActivityMonitor.Sums()] {
            expectEqual(Set(counters(of: value)), [0], "\(type(of: value))")
        }
        expectEqual(ActivityMonitor().memoryPeak, 0)
    }

    @Test func keyspaceCountsAddUpOverReplacedStatesUntilAReset() throws {
        let bench = try Bench()
        let machine: StateMachine = bench.replica.machine
        var counts = DatabaseStatistics()
        (counts.hits, counts.misses, counts.expiredKeys) = (1, 2, 3)
        (counts.expiredFields, counts.evictedKeys, counts.memoryRefusals) = (4, 5, 6)
        machine.execution.local.statistics = counts
        for _ in 0..<2 { bench.context.statistics.keepCounts(ofReplaced: machine) }
        expectFields(
            bench.info("stats"),
            "keyspace_hits:3 keyspace_misses:6 expired_keys:9 expired_subkeys:12 evicted_keys:15 oom_refusals:18")
        bench.context.statistics.commandsDispatched = 9
        _ = bench.ask("CONFIG RESETSTAT")
        expectFields(bench.info("stats"), "evicted_keys:0 oom_refusals:0 total_commands_processed:0")
    }

    @Test func healthOfAnotherReleaseIsReadAsFarAsItIsKnown() {
        func decoded(_ bytes: [UInt8]) -> NodeHealth? {
            bytes.withView {
                var reader = ByteReader($0)
                return NodeHealth(&reader)
            }
        }
        let fields: [UInt8] = Array(1...13)
        expectEqual(
            decoded([24] + Array(1...24)).map { encodedBytes($0.encode) }, [23] + Array(1...23))
        expectEqual(decoded([15] + fields + [14, 15])?.memory.measured, MemoryReport.Measured(freeBytes: 13, dataBytes: 15))
        expectEqual(decoded([13] + fields)?.memory, MemoryReport(limitBytes: 11, dataLimitBytes: 12, pool: 13))
        expectEqual(decoded([1, 7])?.commandsPerSecond, 7)
        expectEqual(decoded([2, 7]), nil)
        // Sums of a peer's limits must not overflow.
        var health = NodeHealth()
        health.memory = MemoryReport(limitBytes: .max, dataLimitBytes: .max, pool: 1)
        expectEqual(health.memory, MemoryReport(limitBytes: 1 << 56, dataLimitBytes: 1 << 56, pool: 1))
    }

    @Test func ratesKeepOneSampleFromBeforeAPause() {
        var monitor = ActivityMonitor()
        // The sample at 50 ms comes too early to be kept.
        for (milliseconds, commands, rate): (UInt64, UInt64, UInt64) in [
            (0, 0, 0), (50, 2000, 0), (2000, 2000, 1000), (4000, 8000, 3000),
        ] {
            let (sums, now) = (ActivityMonitor.Sums(commands: commands), Instant(nanoseconds: milliseconds * 1_000_000))
            monitor.note(sums, memory: 0, at: now)
            expectEqual(monitor.rates(sums, at: now).commands, rate)
        }
    }

    @Test func theDashboardSamplesOnTheSecondAndShowsCurrentValues() throws {
        let bench = try Bench { $0.server.listeners.http = ClientAddress(text: "127.0.0.1:80") }
        let (http, recorder): (HTTPEndpoints, CommandRecorder) = (bench.components.http, bench.components.clients.recorder)
        let ((command, arguments), start) = (bench.command("PING"), bench.context.now.instant)
        bench.context.driverStatistics.residentBytes = -1
        expectLines([bench.get("/cluster.json")], #"…"keys":0,…"resident":0,…"#)
        http.afterProposing()
        expectEqual(http.activeDeadline.nanoseconds, 2_000_000_000)
        bench.pass(milliseconds: 1000)
        recorder.count(command)
        recorder.noteAnswered(command.index, arguments, bench.connect(), taken: start)
        http.afterProposing()
        bench.pass(milliseconds: 4000)
        http.afterProposing()
        expectLines(
            [bench.get("/cluster.json")],
            #"…"commandsHistory":[0,1,null,null,null,0],"slowHistory":[0,1000000,null,null,null,0]…"#)
    }

    @Test func equalCallsAreBatchedUnlessTheirRepliesAreLarge() throws {
        let bench = try Bench()
        let (recorder, client, start) = (bench.components.clients.recorder, bench.connect(), bench.context.now.instant)
        let (command, arguments) = bench.command("GET k")
        for (bytes, recorded): (Int, UInt64) in [(100, 0), (1 << 20, 5)] {
            for _ in 0..<3 { recorder.noteAnswered(command.index, arguments, client, taken: start, replyBytes: bytes) }
            expectEqual(recorder.recentTimes.combined.count, recorded)
        }
        // Reading the histograms twice counts nothing twice.
        for _ in 0..<2 { recorder.flush() }
        expectEqual(
            [bench.components.clients.profiler.log[.largeReply].count, Int(recorder.recentTimes.combined.count)], [3, 6])
    }

    @Test func scriptCallsAndDeferredRepliesAreCountedByOutcome() throws {
        let bench = try Bench()
        let (recorder, client) = (bench.components.clients.recorder, bench.connect())
        let (command, arguments) = bench.command("PING")
        recorder.noteScriptCall(command, .rejected)
        expectFields(bench.info("commandstats"), "cmdstat_ping:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0")
        recorder.noteScriptCall(command, .failed)
        // The second reply is empty, as after CLIENT REPLY OFF.
        let responder: Responder = bench.components.clients.responder
        for reply in ["-ERR\r\n", ""] {
            client.requests.beginWait(for: .node)
            responder.remember(command.index, arguments, of: client)
            bench.pass(milliseconds: 1)
            responder.endWait(of: client.id) { $0.output.append(text: reply) }
        }
        client.output.removeAll()
        expectFields(
            bench.info("commandstats"), "cmdstat_ping:calls=1,usec=2000,usec_per_call=2000.00,rejected_calls=1,failed_calls=2")
    }

    @Test func latenciesAreConvertedAtTheEndsOfTheirRanges() {
        var (monitor, times, configuration) = (LatencyMonitor(), DurationHistogram(), ServerConfiguration())
        monitor.note("a", Nanoseconds(999_999), seconds: 0)
        expectEqual(monitor.events.map(\.longest), [0])
        for nanoseconds: UInt64 in [1023, 1024, 1 << 52] { times.record(Nanoseconds(nanoseconds)) }
        expectEqual(LatencyMonitor.cumulative(times).map { "\($0.microseconds):\($0.count)" }, ["1:1", "2:2"])
        for name in ["slowlog-log-slower-than", "latency-monitor-threshold"] { _ = configuration.start(name, "\(Int64.max)") }
        expectEqual(configuration.slowTime?.rawValue, 9_223_372_036_854_775_000)
        expectEqual(configuration.latencyThreshold?.rawValue, 9_223_372_036_854_000_000)
    }

    @Test func theFeedIsActiveOnlyWhileThereIsAMonitor() throws {
        let bench = try Bench()
        let feed = MonitorFeed(bench.context, bench.replica, bench.clients, bench.components.clients.gate)
        let clients: [ClientConnection] = [bench.connect(1), bench.connect(2)]
        expectEqual(feed.isActive, false)
        for client in clients + clients { feed.add(client) }
        for (client, isLeft) in zip(clients, [true, false]) {
            feed.remove(client)
            expectEqual(
                [client.isMonitor, feed.isActive],
                [false, isLeft])
        }
    }

    @Test func scriptMetricsAreComputedOncePerReply() throws {
        let bench = try Bench()
        let view: NodeView = try #require(Mirror(reflecting: bench.components.http).descendant("view") as? NodeView)
        let source = MetricSource(view, for: nil)
        expectEqual(source.scripts.scripts, 0)
        bench.joinCluster()
        try bench.execute("SCRIPT LOAD return")
        expectEqual([source.scripts.scripts, MetricSource(view, for: nil).scripts.scripts], [0, 1])
    }

    @Test func gaugesAddUpBuffersAndKeys() throws {
        let bench = try Bench()
        bench.joinCluster()
        expectLines([bench.ask("MEMORY STATS")], "…keys.count :0 keys.bytes-per-key :0 …")
        expectFields(bench.info("clients"), "client_recent_max_input_buffer:0")
        try bench.execute("MSET a 1 b 2")
        let (link, other): (PeerLink, ClientConnection) = (bench.link(to: 1), bench.connect(2))
        other.input.append(text: "GET")
        other.output.append(text: "+OK\r\n")
        let (used, links): (Int, Int) = (bench.replica.machine.usedMemory, link.output.capacity)
        let clients: Int = bench.clients.all.flatMap { [$0.input.capacity, $0.output.capacity] }.reduce(0, +)
        expectLines(
            [bench.ask("MEMORY STATS")],
            "…backlog :0 clients.slaves :\(links) clients.normal :\(clients) …total :\(links + clients) …per-key :\(used / 2) …")
        bench.context.driverStatistics.residentBytes = used + 7
        link.authenticatedPeer = (NodeID(1), .certificate)
        expectFields(
            bench.info(),
            """
            client_recent_max_input_buffer:3 client_recent_max_output_buffer:5 mem_fragmentation_bytes:7 links_by_secret:0
            used_memory_peak_perc:100.00% links_by_certificate:1 writes_refused_for_memory:0 import_active:0 lease_held:0
            """)
    }

    @Test func aShardWithoutStateReportsZeros() throws {
        let fields: [String: String] = try Bench { $0.slots = SlotMap(shardCount: 2) }.info("sharding")
        expectEqual(
            fields.filter { $0.value != "0" }.keys.sorted(),
            ["shard0", "shard1", "shard_unreachable1", "shards", "shards_available", "shards_unreachable"])
    }

    @Test func theRunIDHasFortyDigitsForALongNodeID() throws {
        let bench = try Bench(id: 123_456) { $0.members[1].id = NodeID(123_456) }
        expectFields(bench.info("server"), "run_id:000000000000000100000000000012340000000a")
    }

    @Test func aMonitorIsNotClosedForOutputThatTheNodeHoldsBack() throws {
        let bench = try Bench { $0.limits.clientOutputBytesMax = 1 }
        let (monitor, recorder) = (bench.connect(), bench.components.clients.recorder)
        _ = bench.ask("MONITOR")
        recorder.noteScriptCall(bench.command("PING").0, .failed)
        expectEqual(monitor.output.count, 0)
        for isHeld in [true, false] {
            if isHeld { bench.components.clients.gate.hold() } else { bench.components.clients.gate.release() }
            recorder.noteTransactionEnded(monitor, database: 0)
            expectEqual(monitor.isClosing, !isHeld)
        }
    }

    @Test func aNodeThatLostDataReportsThatItIsResyncing() throws {
        let bench = try Bench()
        bench.replica.noteDataLoss(vote: nil)
        expectEqual(bench.get("/ready"), "not ready: it is starting or resyncing\n")
        expectFields(bench.info("coracle"), "standing:returning diverged:0 digest_conflict:0")
    }

    @Test func anAnsweredProbeDoesNotTimeOutLater() throws {
        let console = try Console()
        expectEqual(console.get("/ready"), "ready\n")
        console.wait(1000)
        expectEqual(console.machine.answers.count, 0)
    }

    @Test func helpTextsKeepTheirQuotes() {
        var writer = PrometheusExporter.Writer()
        writer.family("a", "gauge", "\"b\"")
        writer.sample("a", [], "1")
        expectEqual(writer.text, "# HELP coracle_a \"b\"\n# TYPE coracle_a gauge\ncoracle_a 1\n")
    }
}
