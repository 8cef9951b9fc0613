import Base
import RESP
import Structures
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Moves while an upgrade is held. The key `{b}k` is in slot 3300, which shard 0 owns.
@Suite struct HeldMoveTests {
    @Test(arguments: [6, 7] as [UInt8], [false, true])
    func aStringThatGrowsAndChangesItsTTLLeavesTheReplicasEqual(version: UInt8, persists: Bool) throws {
        let cluster = try MiniCluster.serving(shards: 2, nodes: 3) { $0.release.heldVersion = ClusterVersion(rawValue: version) }
        cluster.skip(milliseconds: 500)
        let source: Int = try #require(cluster.indexOfLeader(in: 0))
        let targets: [StateMachine] = cluster.machines[3...].compactMap { $0.node?.machine }
        let client = cluster.client(on: source)
        _ = client("SETRANGE {b}k 300000 x", persists ? "EXPIRE {b}k 1000" : "PERSIST {b}k")
        _ = client("SELECT 1", "SETRANGE {b}ballast 3000000 x", "SELECT 0")
        #expect(client("KV.SHARD MOVE 3300 1 RATE 2000000").hasPrefix(":"))
        func haveCopies(of bytes: Int) -> Bool { targets.allSatisfy { $0.entry(of: ByteView("{b}k"), 0)?.bytes.count == bytes } }
        cluster.run(milliseconds: 2_000) { haveCopies(of: 300_001) }
        try #require(haveCopies(of: 300_001))

        // As after a restart.
        targets[0].execution.keyspaces[0].reallocateString(ByteView("{b}k"), spareBytes: 0)
        _ = client("MULTI", "SETRANGE {b}k 301000 y", persists ? "PERSIST {b}k" : "EXPIRE {b}k 1000", "EXEC")
        cluster.run(milliseconds: 4_000) { targets.allSatisfy { $0.shard?.moves.isIdle == true } }
        cluster.skip(milliseconds: 500)
        #expect(haveCopies(of: 301_001))
        expectEqual(targets.map { $0.digest() == targets[0].digest() }, [true, true, true])
        expectEqual(client("STRLEN {b}k", "PERSIST {b}k"), persists ? ":301001 :0" : ":301001 :1")
    }

    @Test func aMessageIsRewrittenOnceAndOthersNotAtAll() throws {
        let head: [UInt8] = [0, 1, 107, ValueType.string.rawValue, 0, 0]
        let (write, clear, end): ([UInt8], [UInt8], [UInt8]) = ([3, 0, 1, 1, 0, 120], [1, 0, 0], [0, 0, 0])
        func item(_ kind: ShardMessage.Kind, _ parts: [UInt8]...) -> [UInt8] {
            let words: [[UInt8]] = [[InternalCommand.shardMessage.rawValue], [kind.rawValue], Wire().u64(1).bytes]
            return LogDriver.item(.internalCommand, words + [Array(parts.joined())], database: 0, connection: 0)
        }
        func rewritten(_ items: [UInt8]) -> [UInt8]? {
            items.withView(ExpiryFirstEdits.rewrite).map { buffer in withExtendedLifetime(buffer) { buffer.view.array } }
        }
        let others: [UInt8] = item(.keys, head, write, end) + item(.edits, head, clear, write, end) + item(.edits, head, write)
        let split: [UInt8] = item(.edits, head, end, head, write, end)
        expectEqual(rewritten(others + item(.edits, head, write, end) + others), others + split + others)
        expectEqual(rewritten(others + split), nil)
    }
}
