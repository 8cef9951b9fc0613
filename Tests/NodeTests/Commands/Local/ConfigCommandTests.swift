import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The values that CONFIG GET shows and CONFIG SET accepts.
@Suite struct ConfigCommandTests {
    @Test func integerParametersHaveTheirDefaultsAndRanges() throws {
        let console = try Console()
        let (count, signed): (ClosedRange<Int>, ClosedRange<Int>) = (0...2_147_483_647, -2_147_483_648...2_147_483_647)
        let rows: [(name: String, initial: Int, range: ClosedRange<Int>)] = [
            ("busy-reply-threshold", 5_000, count), ("hash-max-ziplist-entries", 512, count),
            ("hash-max-listpack-value", 64, count),
            ("set-max-intset-entries", 512, count), ("set-max-listpack-entries", 128, count),
            ("set-max-listpack-value", 64, count),
            ("zset-max-listpack-entries", 128, count), ("zset-max-listpack-value", 64, count),
            ("hll-sparse-max-bytes", 3_000, count), ("stream-node-max-bytes", 4_096, count),
            ("stream-node-max-entries", 100, count),
            ("maxmemory-samples", 5, count), ("lfu-log-factor", 10, count), ("lfu-decay-time", 1, count),
            ("read-lease-ms", 100, 0...200), ("read-max-staleness-ms", 1_000, 1...3_600_000),
            ("cross-shard-timeout-ms", 5_000, 10...60_000), ("cross-shard-max-bytes", 8_388_608, 128...33_554_432),
            ("stream-idmp-duration", 100, 1...86_400), ("stream-idmp-maxsize", 100, 1...10_000),
            ("once-window-seconds", 600, 1...86_400), ("once-max-replies", 0, 0...1_000_000_000),
            ("key-load-delay", 0, signed), ("rdb-key-save-delay", 0, signed),
        ]
        for (name, initial, range) in rows {
            let (low, high) = (range.lowerBound, range.upperBound)
            console.expect(
                """
                CONFIG GET \(name) => [\(name) \(initial)]
                CONFIG SET \(name) \(high + 1) => -ERR … must be between \(low) and \(high) inclusive
                CONFIG SET \(name) \(low)\r\nCONFIG GET \(name) => +OK [\(name) \(low)]
                CONFIG SET \(name) \(high)\r\nCONFIG GET \(name) => +OK [\(name) \(high)]
                """)
        }
    }

    @Test func valuesAreNormalizedAndOutputLimitsAreMergedByClass() throws {
        try Console().expect(
            """
            CONFIG SET maxmemory-samples 07 appendonly NO appendfsync EverySec => +OK
            CONFIG GET maxmemory-samples appendonly appendfsync => [appendfsync everysec appendonly no maxmemory-samples 7]
            CONFIG SET client-output-buffer-limit 'pubsub x 2 3' => -ERR …Error in hard, soft…
            CONFIG SET client-output-buffer-limit 'pubsub 1 x 3' => -ERR …Error in hard, soft…
            CONFIG SET client-output-buffer-limit 'pubsub 96 0 1' => +OK
            CONFIG SET client-output-buffer-limit 'Replica 1kb 2 3 NORMAL 4 5 0' => +OK
            CONFIG GET client-output-buffer-limit => [client-output-buffer-limit normal 4 5 0 slave 1024 2 3 pubsub 96 0 1]
            """)
    }

    @Test func readOnlyParametersDescribeTheClientsListener() throws {
        let console = try Console { options in
            (options.server.clientAddress, options.server.clientPort) = ("0.0.0.0", 7_000)
            options.server.listeners.cluster = ClientAddress(text: "0.0.0.0:7400")
        }
        let command: String = "CONFIG GET port bind databases cluster-enabled"
        console.expect("\(command) => [bind 0.0.0.0 cluster-enabled no databases 16 port 7000]")
        expectEqual(console.cluster.call(command, to: .cluster), "*8 bind 0.0.0.0 cluster-enabled yes databases 1 port 7400")
    }
}
