import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What SLOWLOG, LATENCY, INFO and the HTTP endpoints report after a known history.
@Suite struct MonitoringTranscriptTests {
    /// Runs a command that takes exactly this long.
    private func sleep(_ console: Console, _ milliseconds: UInt64) {
        console.expect("DEBUG SLEEP \(Double(milliseconds) / 1000 - 0.0005) =>\nwait \(milliseconds)\n=> +OK")
    }

    /// Advances to the next whole second, and returns it.
    private func startOfSecond(_ console: Console) -> Int64 {
        console.wait(UInt64(1000 - console.cluster.now.wall.milliseconds % 1000))
        return console.cluster.now.wall.milliseconds / 1000
    }

    @Test func theSlowLogBeginsAtItsThresholdAndShortensCommandsAsRedisDoes() throws {
        let console = try Console()
        let second: Int64 = startOfSecond(console)
        console.ask("CLIENT SETNAME a")
        for milliseconds: UInt64 in [9, 10] { sleep(console, milliseconds) }
        let (long, keys) = (String(repeating: "x", count: 128), (1...30).map(String.init).joined(separator: " "))
        console.expect(
            """
            SLOWLOG GET => [[:0 :\(second) :10000 [DEBUG SLEEP …] 10.9.9.9:1 a]]
            SLOWLOG GET 0 => []
            SLOWLOG GET -2 => -ERR count should be greater than or equal to -1
            SLOWLOG GET 1 1 => -ERR …
            CONFIG SET slowlog-log-slower-than 0 => +OK
            EXISTS \(long) \(long)yz => :0
            SLOWLOG GET 1 => [[:2 … [EXISTS \(long) \(long)... (2 more bytes)] 10.9.9.9:1 a]]
            EXISTS \(keys) 31 => :0
            SLOWLOG GET 1 => [[:4 … [EXISTS \(keys) 31] 10.9.9.9:1 a]]
            EXISTS \(keys) 31 32 => :0
            SLOWLOG GET 1 => [[:6 … [EXISTS \(keys) ... (2 more arguments)] 10.9.9.9:1 a]]
            """)
        for _ in 0..<3 { console.ask("PING") }
        expectEqual(["SLOWLOG GET", "SLOWLOG GET -1"].map { console.ask($0).ranges(of: "10.9.9.9").count }, [10, 12])
    }

    @Test func latencyCommandsDescribeTheRecordedSpikes() throws {
        let console = try Console()
        let second: Int64 = startOfSecond(console)
        console.expect(
            """
            LATENCY DOCTOR => The latency monitor is off on this node. …
            CONFIG SET latency-monitor-threshold 10 => +OK
            LATENCY DOCTOR => No delays were seen …
            LATENCY GRAPH command => -ERR No samples available for event 'command'
            """)
        for milliseconds: UInt64 in [9, 10] { sleep(console, milliseconds) }
        let rule: String = String(repeating: "-", count: 80)
        expectEqual(
            console.ask("LATENCY GRAPH command"),
            "command - high 10 ms, low 10 ms (all time high 10 ms)\n\(rule)\n#\n|\n|\n|\n\n0\ns\n")
        // Only the longest delay of a second is kept. The graph has twelve steps from the lowest to the highest.
        for (pause, delays): (UInt64, [UInt64]) in [(1000, [20, 120, 30]), (10_000, [20]), (1000, [40]), (1000, [90])] {
            console.wait(pause)
            for delay in delays { sleep(console, delay) }
        }
        expectEqual(
            console.ask("LATENCY GRAPH command"),
            "command - high 120 ms, low 10 ms (all time high 120 ms)\n\(rule)\n"
                + " #   \n |  #\n | _|\n_|o||\n\n11210\n32sss\nss   \n")
        console.expect(
            """
            LATENCY LATEST => [[command :\(second + 13) :90 :120]]
            LATENCY HISTORY command => [[:\(second) :10] [:\(second + 1) :120] [:\(second + 11) :20] [… :40] [… :90]]
            LATENCY HISTORY other => []
            LATENCY DOCTOR => command: 5 delays (mean 56 ms, longest 120 ms). A command was slow, …
            """)
        console.cluster.isDiskRunning = false
        console.expect("SET k v =>\nwait 15")
        console.cluster.isDiskRunning = true
        console.expect(
            """
            => +OK
            LATENCY RESET other command => :1
            LATENCY DOCTOR => log-write: 1 delays (mean 15 ms, longest 15 ms). Log fsync was slow: …
            LATENCY RESET => :1
            LATENCY LATEST => []
            """)
    }

    @Test func anEventKeepsItsLast160SamplesAndItsLongestDelay() {
        var monitor = LatencyMonitor()
        for second: Int64 in 0...160 { monitor.note("a", .milliseconds(UInt64(200 - second)), seconds: second) }
        expectEqual(monitor.events.map { $0.samples.map(\.seconds) }, [Array(1...160)])
        expectEqual(monitor.events.map(\.longest), [200])
        let ages: [String] = [-1, 59, 60, 3599, 3600, 86_399, 86_400].map(LatencyMonitor.age)
        expectEqual(ages, ["0s", "59s", "1m", "59m", "1h", "23h", "1d"])
    }

    @Test func histogramsSelectCommandsAndTheirSubcommands() throws {
        let console = try Console()
        for milliseconds: UInt64 in [1, 2, 2, 9] { sleep(console, milliseconds) }
        console.expect(
            """
            PING => +PONG
            LATENCY HISTOGRAM other debug get => [debug|sleep [calls :4 histogram_usec [:1048 :1 :2097 :3 :16777 :4]]]
            LATENCY HISTOGRAM ping => [ping [calls :1 histogram_usec [:1 :1]]]
            CONFIG SET latency-tracking no => +OK
            ECHO a => a
            LATENCY HISTOGRAM echo => []
            """)
        expectFields(
            console.info(),
            """
            cmdstat_debug|sleep:calls=4,usec=14000,usec_per_call=3500.00,rejected_calls=0,failed_calls=0
            latency_percentiles_usec_debug|sleep:p50=2097.151,p99=9000.000,p99.9=9000.000
            """)
        let buckets: [Substring] = console.get("/metrics").split(separator: "\n").filter {
            $0.contains("command=\"debug|sleep\",le=")
        }
        expectEqual(buckets.map { String($0.suffix(1)) }.joined(), "0000001333444444444444")
        #expect(
            buckets.first?.contains("le=\"0.000016384\"") == true
                && buckets.dropLast().last?.contains("le=\"17.179869184\"") == true)
    }

    @Test func resetStatClearsWhatRedisClears() throws {
        let console = try Console { $0.limits.clientsMax = 2 }
        for command in ["GET k", "SET k v", "GET k", "INCR k", "GET", "AUTH a b"] { console.ask(command) }
        console.ask("", as: 3)
        console.node.context.statistics.clientsClosedForOutputLimit = 1
        console.ask("CONFIG RESETSTAT")
        let fields: [String: String] = console.info()
        expectFields(
            fields,
            """
            total_connections_received:0 rejected_connections:0 client_output_buffer_limit_disconnections:0 total_error_replies:0
            total_net_input_bytes:10 keyspace_hits:0 keyspace_misses:0 acl_access_denied_auth:0 acl_access_denied_cmd:0
            acl_access_denied_key:0 acl_access_denied_channel:0 db0:keys=1,expires=0,avg_ttl=0,subexpiry=0
            """)
        expectEqual(fields.keys.filter { $0.fits("…_get") || $0.fits("…_incr") || $0.hasPrefix("errorstat") }, [])
        console.ask("INCR n")
        expectEqual(console.info()["cmdstat_incr"]?.fits("calls=1,…,rejected_calls=0,failed_calls=0"), true)
    }

    @Test func errorsAreCountedForAtMost128Codes() {
        var statistics = NodeStatistics(.standard)
        for code in [0] + Array(0...128) { statistics.countError("E\(code) text") }
        expectEqual(statistics.errorReplies, 130)
        expectEqual(statistics.errors.map(\.count), [2] + Array(repeating: 1, count: 127))
    }

    @Test func infoSelectsSections() throws {
        let bench = try Bench()
        func titles(_ arguments: String, on listener: ClientListener = .ordinary) -> String {
            let connection = bench.connect(UInt64(bench.clients.count + 1))
            (connection.listener, connection.mode) = (listener, ConnectionMode(of: listener, ServerInformation()))
            let lines = bench.ask("INFO \(arguments)", on: connection).split(separator: "\r\n")
            return lines.filter { $0.hasPrefix("# ") }.map { $0.dropFirst(2) }.joined(separator: " ")
        }
        let usual: String = "Server Clients Memory Persistence Stats Replication CPU Modules Errorstats Cluster Keyspace Coracle"
        #expect(titles("") == usual && titles("DEFAULT") == usual && titles("default sentinel", on: .cluster) == usual)
        #expect(titles("all") == usual + " Commandstats Latencystats" && titles("sentinel cpu other") == "CPU Sentinel")
        #expect(titles("", on: .sentinel) == "Server Clients Stats CPU Sentinel" && titles("cpu memory", on: .sentinel) == "CPU")
    }

    @Test func infoAndMetricsConvertTheDriversNumbers() throws {
        let bench = try Bench()
        let driver: DriverStatistics = bench.context.driverStatistics
        expectFields(
            bench.info(),
            """
            disk_direct:0 certificate_expiry_timestamp_seconds:0 last_backup_timestamp_seconds:0 raft_leader:0 raft_role:follower
            process_id:0 tcp_port:0 run_id:\(String(repeating: "0", count: 15))1\(String(repeating: "0", count: 15))20000000a
            master_replid2:\(String(repeating: "0", count: 40)) links_by_secret:0 node_memory_limit_bytes:0 rdb_last_bgsave_status:ok
            """)
        (driver.isDiskDirect, driver.certificateExpiry) = (true, WallTime(microseconds: 2_000_000_000_000_000))
        driver.cpuMicroseconds = { (user: 12_345_678, system: 7) }
        driver.systemMemoryBytes = 3 << 29
        for (node, proof): (UInt32, PeerProof) in [(1, .secret), (3, .secret)] {
            bench.link(to: node).authenticatedPeer = (NodeID(node), proof)
        }
        bench.transport.accepted(PeerLinkID(9), address: "")
        bench.transport.links[9]?.authenticatedPeer = (NodeID(1), .certificate)
        for _ in 0..<98 { driver.turnTime.record(.microseconds(1)) }
        for microseconds: UInt64 in [1048, 5000] { driver.turnTime.record(.microseconds(microseconds)) }
        bench.pass(milliseconds: 86_399_999)
        expectFields(bench.info(), "uptime_in_days:0 uptime_in_seconds:86399")
        bench.pass(milliseconds: 1)
        expectFields(
            bench.info(),
            """
            disk_direct:1 certificate_expiry_timestamp_seconds:2000000000 used_cpu_sys:0.000007 used_cpu_user:12.345678 uptime_in_days:1
            total_system_memory_human:1.50G links_by_secret:2 links_by_certificate:0 cluster_connections:3
            turn_p50_usec:1 turn_p99_usec:1048 turn_max_usec:5000
            """)
        bench.transport.closed(PeerLinkID(3))
        bench.follow()
        try bench.execute("SET k v PX 2500")
        let lines: Set<Substring> = Set(bench.get("/metrics").split(separator: "\n"))
        for sample in [
            "time_seconds 1700000000.000000", "cpu_system_seconds_total 0.000007", "uptime_seconds 86400", "storage_warning 0",
            "peer_linked{peer=\"1\"} 1", "peer_linked{peer=\"3\"} 0", "database_average_ttl_seconds{database=\"0\"} 2.500",
            "state_file_outcome{state=\"ok\"} 1", "state_file_outcome{state=\"err\"} 0", "connections_received_total 0",
            "turn_seconds_sum 0.006146000", "turn_seconds_count 100", "state_file_duration_seconds -1",
            "database_keys{database=\"0\"} 1",
        ] {
            let isExported: Bool = lines.contains("coracle_\(sample)")
            #expect(isExported, "\(sample)")
        }
        expectEqual(
            lines.filter { $0.hasPrefix("coracle_hz") || $0.hasPrefix("coracle_os") || $0.hasPrefix("coracle_process_id") }, [])
    }

    @Test func numbersAreFormattedAsInRedis() {
        let sizes: [String] = [0, 1023, 1024, 1535, 1_048_575, 1_048_576, 1 << 40, 1 << 50].map(Metric.human)
        expectEqual(sizes, ["0B", "1023B", "1.00K", "1.49K", "1023.99K", "1.00M", "1.00T", "1024.00T"])
        expectEqual([Metric.Value.ratio(3, of: 2), .ratio(0, of: 1), .ratio(3, of: 0)].map(\.text), ["1.50", "0.00", "3.00"])
        expectEqual([-1, 0].map { PrometheusName("a", digits: 1).scaled(.integer($0)) }, ["-0.1", "0.0"])
        expectEqual("\u{1F} ~\u{7F}\u{1F600}".quotedAsJSON(inASCII: true), #""\u001f ~\u007f\ud83d\ude00""#)
        expectEqual(PrometheusExporter.Writer.escaped("\"", quotes: false), "\"")
        let line = LogLine(.info, "abcdefgh")
        expectEqual([10, 9, 0].map(line.quotedMessage), ["\"abcdefgh\"", "\"abcdef\"", "\"\""])
    }

    @Test func ratesCoverTheLast1600Milliseconds() throws {
        var (monitor, sums) = (ActivityMonitor(), ActivityMonitor.Sums())
        func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
        expectEqual(monitor.rates(sums, at: at(0)), ActivityMonitor.Rates(commands: 0, bytesIn: 0, bytesOut: 0))
        monitor.note(sums, memory: 5, at: at(0))
        sums = ActivityMonitor.Sums(commands: 1000, bytesIn: 2000, bytesOut: 3000)
        #expect(monitor.rates(sums, at: at(99)).commands == 0 && !monitor.isDue(at(99)))
        expectEqual(monitor.rates(sums, at: at(100)), ActivityMonitor.Rates(commands: 10_000, bytesIn: 20_000, bytesOut: 30_000))
        let rates: [UInt64] = (1...17).map { (step: UInt64) in
            monitor.note(sums, memory: 1, at: at(step * 100))
            return monitor.rates(sums, at: at(step * 100)).commands
        }
        expectEqual(rates.suffix(2), [625, 0])
        expectEqual(monitor.memoryPeak, 5)
        // CONFIG RESETSTAT lowers the sums.
        expectEqual(monitor.rates(ActivityMonitor.Sums(), at: at(1700)).commands, 0)

        let bench = try Bench()
        _ = bench.info()
        (bench.context.statistics.bytesIn, bench.context.driverStatistics.bytesWritten) = (1 << 20, 3 << 19)
        bench.pass(milliseconds: 1000)
        expectFields(bench.info(), "instantaneous_input_kbps:1024.00 instantaneous_output_kbps:1536.00")
    }

    @Test func recentLatenciesCoverTheLastTwoIntervals() {
        var times = RecentTimes()
        let counts: [UInt64] = [0, 1999, 2000, 3999, 4000, 7999, 11_999].map { (milliseconds: UInt64) in
            times.record(.milliseconds(1), count: 1, at: Instant(nanoseconds: milliseconds * 1_000_000))
            return times.combined.count
        }
        expectEqual(counts, [1, 2, 3, 4, 3, 2, 1])
    }

    @Test(arguments: [false, true]) func theDashboardForgetsOldLatencies(fromHistory: Bool) throws {
        let console = try Console { if fromHistory { $0.server.listeners.http = ClientAddress(text: "127.0.0.1:80") } }
        console.ask("SELECT 15")
        for command in ["SET a 1", "SET b 2"] { console.ask(command) }
        for _ in 0..<2 { sleep(console, 3) }
        for _ in 0..<3 { sleep(console, 7) }
        #expect(console.get("/cluster.json").fits(#"…"usual":3145,"slow":7000,"clients":1,"keys":2,…"#))
        for _ in 0..<5 { console.wait(1000) }
        #expect(console.get("/cluster.json").fits(fromHistory ? #"…"slowHistory":[…7000,…0,0],…"# : #"…"usual":0,"slow":0,…"#))
    }

    @Test func theDashboardShowsWhatEachPeerReported() throws {
        let bench = try Bench()
        #expect(bench.get("/cluster.json").fits(#"…"node":2,…"leader":0,"term":0,"committed":0,"voters":3,"atHand":1,…"#))
        bench.joinCluster()
        bench.link(to: 1)
        for (node, applied): (UInt32, UInt64) in [(1, 4), (3, 1)] {
            var health = NodeHealth()
            health.appliedIndex = applied
            (bench.peer(node).health, bench.peer(node).commitAtHealthReport) = (health, LogIndex(7))
        }
        (bench.peer(1).diskSpace.level, bench.peer(1).diskSpace.free) = (.low, 9)
        let text: String = bench.get("/cluster.json")
        #expect(
            text.fits(#"…"leader":1,…"atHand":2,…{"id":1,"linked":1,"votes":1,…"diskFree":9,"diskShort":1,…"lag":3,…{"id":2,…"#))
        #expect(
            text.contains(
                #""lag":3,"commands":0,"usual":0,"slow":0,"clients":0,"keys":0,"data":0,"resident":0,"log":0,"uptime":0}"#))
        #expect(
            text.fits(#"…{"id":2,"linked":1,…"diskShort":0,…"lag":0,…{"id":3,"linked":0,…"slowHistory":[]}],"snapshots":[]}"#))
    }

    @Test func readinessNamesWhatIsMissing() throws {
        let bench = try Bench()
        bench.joinCluster()
        expectEqual(bench.get("/ready"), "")
        for (milliseconds, answers): (UInt64, [String]) in [(999, []), (1, ["not ready: no majority has answered in time\n"])] {
            bench.pass(milliseconds: milliseconds)
            bench.components.http.finishTurn()
            expectEqual(bench.context.effects.answers.map(\.response.body), answers)
        }
        bench.context.lifecycle.awaitedRecords = 1
        expectEqual(bench.get("/ready"), "not ready: it is starting or resyncing\n")
        bench.context.lifecycle.awaitedRecords = 0
        bench.components.files.installer.markDiverged("a test")
        expectEqual(bench.get("/ready"), "not ready: it is starting or resyncing\n")
        #expect(
            bench.ask("KV.STATUS").contains(
                "standing returning standing-reason this node's data has diverged and is resyncing: a test"))
        bench.components.shutdown.begin()
        expectEqual(bench.get("/ready"), "not ready: it is stopping\n")
    }

    @Test func aMonitorLineHasSixDecimalsAndTheLimitIsExact() throws {
        let line: String = "+1700000009.001000 [3 10.9.9.9:1] \"ECHO\" \"a\"\r\n"
        let console = try Console { $0.limits.clientOutputBytesMax = 2 * line.utf8.count }
        console.wait(UInt64(1_700_000_009_001 - console.cluster.now.wall.milliseconds))
        console.expect("SELECT 3 => +OK\n2> MONITOR => +OK\n3> MONITOR => +OK\n3> RESET => …+RESET\n2> => …")
        console.expect("ECHO a => a\n2> => \(line.dropLast())")
        console.cluster.deaf = [2]
        for expected in ["", "", "(closed)"] { console.expect("ECHO a => a\n2> => \(expected)") }
        expectLines(console.takeLog(), "closed client 10.9.9.9:2: slow MONITOR reader with \(3 * line.utf8.count) bytes …")
        expectFields(console.info(), "client_output_buffer_limit_disconnections:1")
    }
}
