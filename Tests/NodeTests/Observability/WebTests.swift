import Base
import Foundation
import HTTP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The HTTP endpoints of a node.
@Suite struct WebTests {
    private func start(_ count: UInt32 = 3) throws -> MiniCluster {
        let cluster = try MiniCluster(count) { options in
            options.server.clientAddress = "127.0.0.1"
            options.server.clientPort = UInt16(7000 + options.id.rawValue)
            options.server.listeners.http = ClientAddress(text: "0.0.0.0:720\(options.id)")
            for index in options.members.indices { options.members[index].address = "127.0.0.1:\(7100 + index + 1)" }
        }
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 1500)
        return cluster
    }

    private func get(_ path: String, _ machine: MiniCluster.Machine, _ cluster: MiniCluster, milliseconds: Int = 10)
        -> HTTPResponse?
    {
        machine.answers = [:]
        let request = HTTPRequestID(7)
        machine.node?.handle(.httpRequest(request, path: path), now: cluster.now, into: &machine.effects)
        cluster.run(milliseconds: milliseconds)
        return machine.answers[request]
    }

    @Test func aNodeIsReadyWhileItServesReads() throws {
        let cluster = try start()
        for machine in cluster.machines {
            expectEqual(get("/ready", machine, cluster)?.status, .ok)
            expectEqual(get("/health", machine, cluster)?.body, "alive\n")
        }
        // The leader hasn't noticed the partition yet, but it must not report that it is ready.
        let leader = try #require(cluster.leader)
        cluster.silent = [leader]
        #expect(get("/ready", cluster.machines[leader], cluster) == nil)
        cluster.run(milliseconds: 1100)
        expectEqual(cluster.machines[leader].answers.values.map(\.status), [.unavailable])
        cluster.run(milliseconds: 2000)
        let later = get("/ready", cluster.machines[leader], cluster)
        #expect(later?.status == .unavailable && later?.body == "not ready: no leader is known\n")
        expectEqual(get("/health", cluster.machines[leader], cluster)?.status, .ok)
        for machine in cluster.machines where machine !== cluster.machines[leader] {
            expectEqual(get("/ready", machine, cluster)?.status, .ok)
        }
    }

    @Test func metricsAreInPrometheusFormat() throws {
        let cluster = try start()
        let machine = cluster.machines[try #require(cluster.leader)]
        expectEqual(cluster.ask("SET key value", machine), "+OK\r\n")
        #expect(cluster.ask("EVAL \"return redis.error_reply('A\\\"B\\\\\\\\ x')\" 0", machine).hasPrefix("-A"))
        let text = try #require(get("/metrics", machine, cluster)).body
        var families: [String: String] = [:]
        for line in text.split(separator: "\n") {
            let words = line.split(separator: " ")
            if line.hasPrefix("# TYPE ") {
                #expect(families.updateValue(String(words[3]), forKey: String(words[2])) == nil, "\(line): once")
                expectEqual(words[2].hasSuffix("_total"), words[3] == "counter", "\(line)")
            }
            if line.hasPrefix("#") { continue }
            #expect(line.contains(#/^coracle_[a-z0-9_]+(\{([a-z_]+="([^"\\]|\\["\\n])*",?)+\})? -?[0-9.]+$/#), "\(line)")
            let name = String(line.prefix { $0 != "{" && $0 != " " })
            let family = name.replacing(#/_(bucket|sum|count)$/#, with: "")
            #expect(families[name] != nil || families[family] == "histogram", "\(line) has a type")
        }
        #expect(text.contains("coracle_raft_role{state=\"leader\"} 1\ncoracle_raft_role{state=\"follower\"} 0\n"))
        #expect(text.contains("coracle_commands_total{command=\"set\"} 1\n"))
        #expect(text.contains("coracle_command_duration_seconds_count{command=\"set\"} 1\n"))
        #expect(
            text.contains("coracle_errors_total{code=\"A\\\"B"),
            "\(text.components(separatedBy: "\n").filter { $0.contains("errors_total") })")
        #expect(text.contains("coracle_peer_linked{peer="))
    }

    /// Every numeric INFO field is exported as a metric or explicitly excluded.
    @Test func metricNamesAndInfoFieldsAreConsistent() {
        let names = Set((InfoSection.all.flatMap(\.metrics) + InfoSection.metricsOutsideInfo).map(\.name))
        for name in PrometheusName.allNamed { #expect(names.contains(name), "\(name) is not an INFO field") }
        for metric in InfoSection.all.flatMap(\.metrics) + InfoSection.metricsOutsideInfo where metric.kind == .rows {
            #expect(PrometheusName.columns[metric.name] != nil || PrometheusName.allNamed.contains(metric.name), "\(metric.name)")
        }
    }

    @Test func everyNodeReportsTheWholeCluster() throws {
        let cluster = try start()
        let leader = try #require(cluster.leader)
        for machine in cluster.machines {
            for _ in 0..<3 { #expect(cluster.ask("INCR visits", machine).hasPrefix(":")) }
        }
        cluster.run(milliseconds: 600)
        for machine in cluster.machines {
            let text = try #require(get("/cluster.json", machine, cluster)).body
            let all = try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
            #expect(all["leader"] as? Int == leader + 1 && all["node"] as? Int == Int(machine.id.rawValue))
            let nodes = try #require(all["nodes"] as? [[String: Any]])
            expectEqual(nodes.count, 3)
            for node in nodes {
                #expect(node["linked"] as? Int == 1 && node["keys"] as? Int == 1 && node["lag"] as? Int ?? 9 < 3, "\(node)")
            }
        }
    }

    @Test func theFirstRequestGetsTheHistoryOfEveryNode() throws {
        let cluster = try start()
        cluster.run(milliseconds: 3000)
        cluster.crash(2)
        cluster.run(milliseconds: 2000)
        let text = try #require(get("/cluster.json", cluster.machines[0], cluster)).body
        let all = try #require(try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any])
        let nodes = try #require(all["nodes"] as? [[String: Any]])
        let known: [[Bool]] = nodes.map { ($0["commandsHistory"] as? [Any] ?? []).suffix(5).map { !($0 is NSNull) } }
        expectEqual(known, [[true, true, true, true, true], [true, true, true, true, true], [true, true, true, false, false]])
        expectEqual(nodes.map { $0["dashboard"] as? String }, ["127.0.0.1:7201", "127.0.0.1:7202", "127.0.0.1:7203"])
    }

    @Test func theHistoryIsBoundedAndLeavesAGapForAPause() {
        var history: DashboardHistory = DashboardHistory()
        func record(_ second: UInt64) {
            let point = DashboardHistory.Point(node: NodeID(1), commandsPerSecond: second, p99Microseconds: 0)
            history.record([point], at: Instant(nanoseconds: second * 1_000_000_000))
        }
        for second: UInt64 in [5, 6, 9] { record(second) }
        expectEqual(history.points(of: NodeID(1)).map { $0?.commandsPerSecond }, [5, 6, nil, nil, 9])
        record(1_000_000)
        expectEqual(history.points(of: NodeID(1)).map { $0?.commandsPerSecond }, Array(repeating: nil, count: 119) + [1_000_000])
    }

    @Test func theDashboardLoadsNoExternalResources() throws {
        let cluster = try start(1)
        let page = try #require(get("/", cluster.machines[0], cluster))
        #expect(
            page.type.description == "text/html; charset=utf-8" && page.policy.hasPrefix("default-src 'none'; script-src 'nonce-")
        )
        let places = page.body.components(separatedBy: "http").dropFirst().map { $0.prefix { !"\"' <".contains($0) } }
        expectEqual(places, ["://www.w3.org/2000/svg"], "only the SVG namespace, which is never fetched")
        #expect(!page.body.contains("innerHTML"))
        let nonce: Substring = page.policy.dropFirst("default-src 'none'; script-src 'nonce-".count).prefix { $0 != "'" }
        for tag in ["style", "script"] {
            let starts: [String] = page.body.components(separatedBy: "<\(tag)").dropFirst().map {
                String($0.prefix { $0 != ">" })
            }
            expectEqual(starts, [" nonce=\"\(nonce)\""])
        }
        expectEqual(get("/other", cluster.machines[0], cluster)?.status, .notFound)
    }

    @Test func jsonStringsAndMetricLabelsAreEscaped() {
        expectEqual("a</script>\"\\\n\u{e9}".quotedAsJSON(inASCII: true), #""a\u003c/script\u003e\"\\\n\u00e9""#)
        expectEqual(PrometheusExporter.Writer.escaped("a\"b\\c\nd", quotes: true), #"a\"b\\c\nd"#)
    }
}
