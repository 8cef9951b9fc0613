import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The short path and the general path must be indistinguishable to a client.
@Suite struct ShortPathTests {
    private static let commands = [
        "GET a", "get b", "SET a 1", "INCR a", "INCR b", "SET b text", "SET a 7 GET", "MGET a b", "RPUSH l x", "LPOP l",
        "LRANGE l 0 -1", "PUBLISH c m", "SPUBLISH d m",
        "GET l", "GET", "NOSUCH", "SELECT 1", "SELECT 0", "PING", "CLIENT REPLY SKIP", "MULTI", "EXEC", "WATCH a", "SORT l ALPHA",
        "BLPOP l 0.001", "HELLO 3", "HELLO 2", "OBJECT ENCODING a",
    ]

    /// The replies to a seeded pipeline, and the counts of its commands. A monitor closes the short path for all clients.
    private func outcome(seed: UInt64, shards: Int, isRestricted: Bool, isMonitored: Bool) throws -> (
        replies: String, counts: [String]
    ) {
        let cluster = shards == 1 ? try MiniCluster(1) : try .serving(shards: shards)
        if shards == 1 { try #require(cluster.elect() == 0) }
        let machine = cluster.machines[0]
        let (monitor, client) = (cluster.connect(machine), cluster.connect(machine))
        cluster.send(isMonitored ? "MONITOR\r\n" : "ECHO x\r\n", monitor, machine)
        if isRestricted {
            cluster.send("ACL SETUSER u on nopass ~a %R~b ~l &c +@all -rpush\r\nAUTH u x\r\n", client, machine)
            cluster.run(milliseconds: 200)
        }
        var random = RandomGenerator(seed: seed)
        for _ in 0..<12 {
            // Mostly plain commands, so that runs form.
            let pipeline = (0..<12).map { _ in
                Self.commands[random.index(below: random.chance(3, in: 4) ? 14 : Self.commands.count)]
            }
            cluster.send(pipeline.joined(separator: "\r\n") + "\r\n", client, machine)
            if random.chance(1, in: 2) { cluster.settle() }
        }
        cluster.run(milliseconds: 200)
        let counts = try #require(machine.node).context.statistics.commandCounts.filter {
            !["monitor", "echo"].contains($0.name)
        }
        return (cluster.take(client, machine), counts.map { "\($0.name) \($0.calls) \($0.rejected) \($0.failed)" })
    }

    @Test(arguments: 1...9 as ClosedRange<UInt64>, [1, 2])
    func repliesAndCountsAreThoseOfTheGeneralPath(seed: UInt64, shards: Int) throws {
        let short = try outcome(seed: seed, shards: shards, isRestricted: seed > 6, isMonitored: false)
        let general = try outcome(seed: seed, shards: shards, isRestricted: seed > 6, isMonitored: true)
        #expect(short.replies.utf8.count > 500)
        expectEqual(short.replies.contains("NOPERM"), seed > 6)
        expectEqual(short.replies, general.replies)
        expectEqual(short.counts, general.counts)
    }

    @Test(arguments: [
        ("CLIENT REPLY SKIP", ""), ("MULTI", "+OK\r\n+QUEUED\r\n"), ("AUTH nobody x", "+OK\r\n-NOPERM"),
        ("SUBSCRIBE c", ":1\r\n-ERR Can't"),
    ])
    func aModeAppliesToTheNextCommandOfTheSameInput(mode: String, expected: String) throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let machine = cluster.machines[0]
        _ = cluster.ask("ACL SETUSER nobody on nopass", machine)
        let replies = cluster.ask("GET a\r\n\(mode)\r\nGET a", machine)
        #expect(
            expected.isEmpty ? replies == "$-1\r\n" : replies.hasPrefix("$-1\r\n") && replies.contains(expected), "\(replies)")
    }
}
