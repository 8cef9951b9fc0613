import Base
import Consensus
import DistributedSnapshot
import Foundation
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Defaults, limits and the values that parameters accept, compared with the docs and with Redis.
@Suite struct SettingsTests {
    private let options = NodeOptions(id: NodeID(1), clusterID: ClusterID(high: 1, low: 2), members: [], commands: .standard)

    private func page(_ name: String) throws -> String {
        let url: URL = repositoryURL("docs/\(name).md")
        return try String(contentsOf: url, encoding: .utf8)
    }

    /// The largest unit that divides the size.
    private func size(_ bytes: Int) -> String {
        let unit: Int = min(3, bytes.trailingZeroBitCount / 10)
        return "\(bytes >> (10 * unit)) \(["bytes", "KiB", "MiB", "GiB"][unit])"
    }

    private func count(_ number: Int) -> String {
        number < 1000 ? "\(number)" : count(number / 1000) + "," + "\(1000 + number % 1000)".dropFirst()
    }

    private func time(_ span: Nanoseconds) -> String {
        span.rawValue % 1_000_000_000 == 0 ? "\(span.rawValue / 1_000_000_000) s" : "\(span.rawValue / 1_000_000) ms"
    }

    @Test func theLimitsAreThoseOfTheReference() throws {
        let (limits, files) = (options.limits, options.stateFiles)
        let text: String = try page("reference/limits") + page("internals/limits")
        let rows: [(String, String)] = [
            ("time without a leader", time(options.noLeaderGrace)), ("clients per node", count(limits.clientsMax)),
            ("clients per node", count(DriverSettings().clientsMax)), ("one command", size(limits.commandBytesMax)),
            ("one client's writes in flight", count(limits.clientProposalsMax)),
            ("all writes in flight on one node", size(limits.proposalBytesMax)),
            ("input queued while a client waits", size(limits.clientWaitingBytesMax)),
            ("input that is an incomplete command", size(limits.clientInputBytesMax)),
            ("unsent replies to one client", size(limits.clientAheadBytesMax)),
            ("unread MONITOR output", size(limits.clientOutputBytesMax)),
            ("all queued transactions on one node", size(limits.queuedBytesMax)),
            ("tracked keys per node", size(limits.trackedKeyBytesMax)),
            ("tracked keys per node", count(ServerConfiguration().trackedKeysMax)),
            ("BCAST prefixes per node", count(limits.trackedPrefixesMax)), ("all users", size(AccessOptions.fileBytesMax)),
            ("Subscriptions of a client of the Sentinel port", "\(SentinelSubscriptions.countMax),"),
            ("Subscriptions of a client of the Sentinel port", "\(SentinelSubscriptions.nameBytesMax) bytes"),
            ("one node's writes sent to the leader", size(limits.proposalWindowBytes)),
            ("a log entry", size(limits.entryBytesMax)),
            ("the log between two state files", size(files.logBytesMin)),
            ("data saved per event-loop iteration", "\(size(files.busyTurnBytes)), or \(size(files.idleTurnBytes))"),
            ("outstanding requests in a state file transfer", "\(files.fetchRequestsMax) of \(size(files.fetchChunkBytes))"),
            (
                "the log cache",
                "\(size(options.raft.cacheBytesMax)) while a peer lags, otherwise \(size(options.raft.spareCacheBytesMax))"
            ),
            ("a message between nodes", "\(size(PeerFrame.payloadBytesMax)); \(size(PeerFrame.helloBytesMax))"),
        ]
        let lines: [String] = text.components(separatedBy: "\n")
        for (item, limit) in rows {
            let cells: [String] = lines.first { $0.hasPrefix("| \(item)") }?.components(separatedBy: "|") ?? ["", "", ""]
            #expect(cells[2].contains(" \(limit)"), "\(item)")
        }
    }

    @Test func theDefaultsAreThoseOfTheDocs() throws {
        let (limits, files) = (options.limits, options.stateFiles)
        let digestSeconds: UInt64 = try #require(options.digestCheckInterval).rawValue / 1_000_000_000
        let statements: [(String, String)] = [
            ("reference/limits", "A command above \(size(limits.unfragmentedBytesMax)) is"),
            ("reference/limits", "in fragments of \(size(limits.fragmentBytesMax))"),
            ("reference/configuration", "`--state-rate` | \(size(files.busyBytesPerSecond))/s"),
            ("reference/configuration", "`--digest-check-seconds` | \(digestSeconds) |"),
            ("internals/blocking", "no link to the node for \(time(options.absenceTimeout)),"),
            ("internals/blocking", "no link to the node for \(time(options.deliveryRequeueTimeout))."),
            ("internals/scripting", "the turn has lasted \(time(NodeOptions.scriptTime))"),
            ("internals/state-files", "tries again after \(time(files.retryDelay)),"),
            ("internals/state-files", "At least \(size(files.tailBytes)) of log"),
            ("internals/peer-messages", "every \(time(Keepalives.interval)):"),
            ("decisions/0054-majority-time", "\(time(options.clockTolerance)). Otherwise"),
        ]
        for (name, statement) in statements {
            let isStated: Bool = try page(name).contains(statement)
            #expect(isStated, "\(name): \(statement)")
        }
        // The docs spell these out. The quota also decides how existing logs are replayed.
        #expect(options.scriptQuota == 5_000_000 && options.scriptSlice == 1_000_000)
        #expect(time(options.cachesWithoutLeader) == "1 s" && time(options.reverseDialTimeout) == "5 s")
    }

    @Test func theReportedDefaultsAreTheEffectiveOnes() {
        func effective(_ set: ServerConfiguration) -> [String] {
            let values: [Any?] = [
                set.clientsMax, set.trackedKeysMax, set.timeoutSeconds, set.slowTime, set.busyTime, set.slowLogMax,
                set.denialLogMax, set.largeRequestBytes, set.largeReplyBytes, set.largeRequestLogMax, set.largeReplyLogMax,
                set.countsSlots,
                set.latencyThreshold, set.subscriberLimits, set.tracksLatency, set.requestLimits,
            ]
            return values.map { String(describing: $0) }
        }
        var configuration: ServerConfiguration = ServerConfiguration()
        for parameter in NodeParameter.all { _ = configuration.start(parameter.name, parameter.defaultValue) }
        expectEqual(effective(configuration), effective(ServerConfiguration()))
    }

    @Test func zeroOrMinusOneTurnsAThresholdOff() {
        var configuration: ServerConfiguration = ServerConfiguration()
        func thresholds(slow: Int64, busy: Int64, latency: Int64) -> [UInt64?] {
            _ = configuration.start("slowlog-log-slower-than", "\(slow)")
            _ = configuration.start("busy-reply-threshold", "\(busy)")
            _ = configuration.start("latency-monitor-threshold", "\(latency)")
            return [configuration.slowTime, configuration.busyTime, configuration.latencyThreshold].map { $0?.rawValue }
        }
        expectEqual(thresholds(slow: -1, busy: 0, latency: 0), [nil, nil, nil])
        expectEqual(thresholds(slow: 0, busy: 1, latency: 1), [0, 1_000_000, 1_000_000])
        #expect(thresholds(slow: .max, busy: 1, latency: .max).allSatisfy { $0 != nil })
        _ = configuration.start("client-query-buffer-limit", "2mb")
        expectEqual(configuration.requestLimits.queryBufferMax, 2 << 20)
    }

    /// Name, default, and the smallest and largest value. `int` and `long` are the limits of those C types.
    private static let ranges: String = """
        maxclients 10000 1 100000; timeout 0 0 int; tcp-keepalive 300 0 int; proto-max-bulk-len 536870912 1048576 536870912;
        client-query-buffer-limit 1073741824 1048576 long; list-max-listpack-size -2 -2147483648 int;
        auto-aof-rewrite-min-size 67108864 0 long; maxmemory 0 0 long; maxmemory-eviction-tenacity 10 0 100;
        active-expire-effort 1 1 10; active-defrag-cycle-min 1 1 99; active-defrag-cycle-max 25 1 99;
        active-defrag-ignore-bytes 104857600 1 long; active-defrag-max-scan-fields 1000 1 long;
        active-defrag-threshold-lower 10 0 1000; active-defrag-threshold-upper 100 0 1000; repl-backlog-size 1048576 1 long;
        repl-backlog-ttl 3600 0 long; repl-ping-replica-period 10 1 int; hz 10 1 500; slowlog-log-slower-than 10000 -1 long;
        slowlog-max-len 128 0 long; latency-monitor-threshold 0 0 long; pubsub-history-messages 1000 0 1000000;
        pubsub-history-bytes 1048576 0 67108864; pubsub-history-seconds 300 0 604800;
        script-max-instructions 2000000000 10000 1000000000000; script-max-bytes 268435456 1048576 4294967296;
        tracking-table-max-keys 1000000 0 long; maxmemory-clients 0 0 0; acllog-max-len 128 0 10000; commit-delay-us 500 0 1000
        """

    @Test func numericParametersAcceptExactlyTheirRange() {
        for row in SettingsTests.ranges.split(separator: ";") {
            let words: [String] = row.split(whereSeparator: \.isWhitespace).map(String.init)
            let bounds: [Int128] = words.suffix(2).map { Int128($0) ?? ($0 == "int" ? Int128(Int32.max) : Int128(Int64.max)) }
            let accepted: [Bool] = [bounds[0] - 1, bounds[0], bounds[1], bounds[1] + 1].map {
                ParameterCheck(name: words[0], value: "\($0)")?.problem == nil
            }
            expectEqual(accepted, [false, true, true, false], "\(words[0])")
            expectEqual(ParameterCheck(name: words[0], value: words[1])?.isDefault, true, "\(words[0])")
        }
    }

    @Test func invalidValuesAreExplained() {
        let rows: [(String, String, String?)] = [
            ("hz", "+1", "argument couldn't be parsed into an integer"),
            ("hz", "0", "argument must be between 1 and 500 inclusive"),
            ("maxmemory", "1tb", "argument must be a memory value"), ("appendonly", "1", "argument must be 'yes' or 'no'"),
            ("appendonly", "NO", nil), ("appendfsync", "EverySec", nil), ("notify-keyspace-events", "KEA", nil),
            ("appendfsync", "never", "argument(s) must be one of the following: everysec, always, no"),
            ("maxmemory-clients", "1", "only 0 is possible: this limit is not supported"),
            ("pubsub-history-bytes", "1gb", "argument must be between 0 and 67108864 inclusive"),
            ("notify-keyspace-events", "Q", "Invalid event class character. …"),
            ("client-output-buffer-limit", "replica 0 0 0", nil),
            ("client-output-buffer-limit", "", "Wrong number of arguments …"),
            ("client-output-buffer-limit", "pubsub 1 1 1 normal", "Wrong number of arguments …"),
            ("client-output-buffer-limit", "master 1 1 1", "Invalid client class …"),
            ("client-output-buffer-limit", "pubsub 1 1 -1", "Error in hard, soft or soft_seconds …"),
        ]
        for (name, value, expected) in rows {
            let problem: String? = ParameterCheck(name: name, value: value)?.problem
            #expect((problem ?? "none").fits(expected ?? "none"), "\(name) \(value): \(problem ?? "")")
        }
        let aliased = ParameterCheck(name: "HASH-max-ziplist-value", value: "1")
        #expect(aliased?.name == "hash-max-listpack-value" && aliased?.isReplicated == true && aliased?.isDefault == false)
        #expect(ParameterCheck(name: "other", value: "") == nil)
    }

    @Test func startUpOptionsDescribeTheirValues() {
        for (name, expectation) in [
            ("slowlog-max-len", "an integer of at least 0"), ("acllog-max-len", "an integer from 0 to 10000"),
            ("client-query-buffer-limit", "a size of at least 1048576 bytes, such as 64mb"),
            ("latency-tracking", "'yes' or 'no'"),
            ("proto-max-bulk-len", "a size from 1048576 to 536870912 bytes, such as 64mb"),
        ] {
            expectEqual(NodeParameter.all.first { $0.name == name }?.expectation(insteadOf: "x"), expectation)
        }
        expectEqual(NodeParameter.all.filter(\.isRepeatable).map(\.name), ["client-output-buffer-limit"])
        expectEqual(
            ["timeout", "maxmemory", "hz", "dir", "x"].map(NodeParameter.scope), [.node, .cluster, .noEffect, .readOnly, nil])
        let levels: [LogLine.Level?] = ["debug", "verbose", "info", "notice", "warning", "error", "x"].map {
            .init(parameter: $0)
        }
        expectEqual(levels, [.debug, .info, .info, .notice, .warning, .error, nil])
        expectEqual([LogLine.Level.debug, .info, .error].map { $0 < .info }, [true, false, false])
    }

    @Test func sizesUseRedisUnits() {
        let sizes: [String: Int64?] = [
            "0": 0, "3": 3, "3b": 3, "3k": 3000, "3KB": 3072, "3m": 3_000_000, "3mb": 3_145_728, "3g": 3_000_000_000,
            "3gb": 3_221_225_472, "": nil, "kb": nil, "-1": nil, "1.5k": nil, "8589934592gb": nil,
        ]
        for (text, bytes) in sizes { expectEqual(parseMemorySize(text), bytes, "\(text)") }
    }
}
