import RESP
import Testing

extension ClusterTests {
    /// Real processes under a real limit, with no configuration.
    @Suite struct MemoryLimit {
        private func isRefused(_ reply: Reply) -> Bool {
            if case .error(let text) = reply { text.starts(with: "OOM node ".utf8) } else { false }
        }

        @Test func nodesRefuseWhatTheyCannotHoldAndRestart() throws {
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
