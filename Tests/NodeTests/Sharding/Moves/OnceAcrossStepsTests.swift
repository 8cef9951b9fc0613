import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// No operator's step costs a KV.ONCE id or reply inside the window. The keys `b`, `c` and `a` belong to the shards 0, 1 and 2.
@Suite struct OnceAcrossStepsTests {
    private static let tags: [String] = ["b", "c", "a"]
    /// It holds 22 of these replies.
    private static let shareBytes: Int = 4_000

    private func start() throws -> MiniCluster {
        let cluster: MiniCluster = try MiniCluster.serving(shards: 3)
        for shard in 0..<3 { setShare(Self.shareBytes, of: shard, cluster) }
        cluster.skip(milliseconds: 1_500)
        return cluster
    }

    private func setShare(_ bytes: Int, of shard: Int, _ cluster: MiniCluster) {
        cluster.machines[shard].node?.machine.execution.indexes.onceReplies.limits.fallbackShareBytes = bytes
    }

    /// Whether each attempt or retry has the reply of a first execution.
    private func charge(_ ids: ClosedRange<Int>, _ cluster: MiniCluster, tags: [String] = tags) -> Bool {
        tags.allSatisfy { tag in
            cluster.call(ids.map { "KV.ONCE \(tag)\($0) INCR {\(tag)}\($0)" }.joined(separator: "\r\n"))
                == ids.map { _ in ":1" }.joined(separator: " ")
        }
    }

    /// Returns the reply, after the step has ended.
    private func take(_ step: String, on shard: Int = 0, _ cluster: MiniCluster) -> String {
        cluster.skip(milliseconds: 1_100)
        let reply: String = cluster.call("KV.SHARD \(step)", on: shard)
        cluster.skip(milliseconds: 300)
        #expect(cluster.machines.allSatisfy { $0.node?.machine.shard?.isChanging == false })
        return reply
    }

    private func storedBytes(_ cluster: MiniCluster) -> [Int] {
        cluster.machines.map { $0.node?.machine.execution.storedBytes(of: .onceReplies) ?? 0 }
    }

    @Test(arguments: ["PLACE PIN job:* a", "PLACE SPREAD job:*", "MOVE 0-5000 2"])
    func aStepKeepsAllReplies(step: String) throws {
        let cluster: MiniCluster = try start()
        #expect(charge(1...15, cluster))
        expectLines([take(step, cluster)], ":…")
        #expect(!cluster.call("KV.SHARD RULES", "KV.SHARD STATUS").contains("KV.ONCE"))
        // The target still has its whole share for its own ids.
        #expect(charge(16...20, cluster, tags: ["a"]))
        #expect(charge(1...15, cluster))
    }

    @Test func theRefusalNamesTheNumbersAndItsRemedyWorks() throws {
        let cluster: MiniCluster = try start()
        setShare(500, of: 2, cluster)
        #expect(charge(10...19, cluster, tags: ["b"]))
        let numbers: String = "1710 bytes for the KV.ONCE ids and replies of the last 600 s, and its limit is "
        for step in ["MOVE 3300 2", "PLACE PIN b a"] {
            expectLines(
                [take(step, cluster)], "-ERR shard 2 would need up to \(numbers)1500 bytes; lower…")
        }
        expectEqual(storedBytes(cluster), [1710, 0, 0])
        expectLines([take("MOVE 3301 2", cluster), cluster.call("CONFIG SET once-window-seconds 1")], ":…", "+OK")
        cluster.skip(milliseconds: 4_100)
        expectLines([take("MOVE 3300 2", cluster)], ":…")
    }

    @Test func aRuleForOneNameOrTagCopiesOnlyTheIDsOfItsSlot() throws {
        let cluster: MiniCluster = try start()
        #expect(charge(10...19, cluster))
        expectLines([take("PLACE PIN c a", cluster)], ":…")
        expectEqual(storedBytes(cluster), [1710, 1710, 3420])
        #expect(charge(10...19, cluster))
        expectLines([take("PLACE REMOVE c", cluster)], ":…")
        #expect(charge(10...19, cluster))
    }
}
