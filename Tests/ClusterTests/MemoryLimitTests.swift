import Foundation
import RESP
import Testing

extension ClusterTests {
    /// Real processes under a real limit, with no configuration.
    @Suite struct MemoryLimit {
        private func isRefused(_ reply: Reply) -> Bool {
            if case .error(let text) = reply { text.starts(with: "OOM node ".utf8) } else { false }
        }

        /// The peak resident memory of a node.
        private func peakBytes(of node: TestNode) throws -> Int {
            let status = try String(contentsOfFile: "/proc/\(try #require(node.process).id)/status", encoding: .utf8)
            let line = try #require(status.split(separator: "\n").first { $0.hasPrefix("VmHWM:") })
            return try #require(Int(line.filter(\.isNumber))) << 10
        }

        /// The writes replace the whole cache faster than a state file is written. With a follower down, the leader also caches
        /// log entries for it.
        @Test(.long, arguments: [false, true]) func aBusyCacheStaysWithinTheLimit(isFollowerDown: Bool) throws {
            let arguments = ["--memory-limit", "160mb", "--state-rate", "65536"]
            try TestCluster.run(TestCluster.Options(arguments: arguments)) { cluster in
                let leader = try cluster.waitUntilReady()
                if isFollowerDown { cluster[leader.id % 3 + 1].kill() }
                try churn(leader.connect())
                for node in cluster.nodes where node.isRunning {
                    let peak = try peakBytes(of: node)
                    #expect(peak < 160 << 20, "node \(node.id)")
                }
            }
        }

        /// Writes 160 MB of new keys into a cache of 64 MiB.
        private func churn(_ client: Client) throws {
            #expect(try client.call("CONFIG", "SET", "maxmemory", "64mb", "maxmemory-policy", "allkeys-lru") == .ok)
            let value = String(repeating: "x", count: 8000)
            var refusals = 0
            var fewestKeys = Int.max
            for batch in 0..<640 {
                let writes: [[String]] = (0..<32).map { ["SET", "\(batch):\($0)", value] }
                for reply in try client.pipeline(writes) where isRefused(reply) { refusals += 1 }
                if batch >= 320 { fewestKeys = min(fewestKeys, try client.call("DBSIZE").integer ?? 0) }
            }
            #expect(refusals == 0)
            #expect(fewestKeys * 8000 > 56 << 20)
        }

        private func withLimitedNode(_ body: (Client) throws -> Void) throws {
            let wrapper = ["sh", "-c", "ulimit -c 0; ulimit -d 250000; exec \"$@\"", "sh"]
            try TestCluster.run(TestCluster.Options(nodes: 1, wrappers: [1: wrapper])) { try body($0[1].connect()) }
        }

        @Test(arguments: [
            "local s = string.rep('x', 1000) for i = 1, 300000 do redis.log(0, s) end",
            "local s, t = string.rep('x', 1e6), {} for i = 1, 500 do t[i] = s end redis.log(0, unpack(t))",
        ]) func scriptLoggingDoesNotExhaustMemory(source: String) throws {
            try withLimitedNode { client in
                let reply = try client.call("EVAL", source + " return 1", "0")
                #expect(reply == .integer(1))
            }
        }

        @Test(.long) func aClaimReplyThatDoesNotFitFailsForItsClient() throws {
            try withLimitedNode { client in
                let (ids, value) = ((1...200).map { "\($0)-0" }, String(repeating: "x", count: 500_000))
                for id in ids {
                    try eventually("entry \(id) is added") { try client.call("XADD", "s", id, "field", value) == .text(id) }
                }
                #expect(try client.call("XGROUP", "CREATE", "s", "g", "0") == .ok)
                for claim in [
                    ["XCLAIM", "s", "g", "a", "0"] + ids + ["FORCE"], ["XAUTOCLAIM", "s", "g", "b", "0", "0", "COUNT", "200"],
                ] {
                    guard case .error(let text) = try client.call(claim) else { throw TestFailure("\(claim[0]) was answered") }
                    #expect(text.starts(with: "OOM the reply is larger".utf8))
                }
            }
        }

        @Test func nodesRefuseWritesBeyondTheirMemoryAndCanRestart() throws {
            let wrapper = ["sh", "-c", "ulimit -c 0; ulimit -d 250000; exec \"$@\"", "sh"]
            try TestCluster.run(TestCluster.Options(wrappers: [1: wrapper, 2: wrapper, 3: wrapper])) { cluster in
                var client = try cluster[1].connect()
                #expect(isRefused(try client.call("SETBIT", "bits", "4294967295", "1")))
                let runaway = "while true do redis.call('RPUSH', KEYS[1], string.rep('x', 100000)) end"
                try eventually("memory is full", within: .seconds(60)) {
                    #expect(isRefused(try client.call("EVAL", runaway, "1", "jobs")))
                    return isRefused(try client.call("SET", "more", "1"))
                }
                let length = try client.call("LLEN", "jobs")
                for node in cluster.nodes { node.kill() }
                for node in cluster.nodes { try node.start() }
                try cluster.waitUntilReady()
                client = try cluster[1].connect()
                #expect(try client.call("LLEN", "jobs") == length)
                #expect(try client.call("DEL", "jobs") == .integer(1))
                try eventually("writes resume") { try client.call("SET", "more", "1") == .ok }
                try cluster.expectHealthy("after memory was full")
            }
        }
    }
}
