import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A retry gets its first reply, although a new request like it is refused. The keys `b` and `f` belong to shard 0.
@Suite struct OnceLookupTests {
    private static let attempts: [(commands: String, reply: String)] = [
        ("KV.ONCE @ BLPOP b f 5", "*2 b job"), ("KV.ONCE @ BLMOVE b f LEFT LEFT 5", "job"),
        ("MULTI\r\nLPOP b\r\nKV.ONCE inner MSET b 1 f 2\r\nKV.ONCE @ EXEC", "+OK +QUEUED +QUEUED *2 job -ERR KV.ONCE can't…"),
    ]

    @Test(arguments: [8, 9] as [UInt8], ["b", "f"]) func afterAMoveHasSeparatedTheKeys(version: UInt8, moved: String) throws {
        let cluster: MiniCluster = try MiniCluster.serving(shards: 2) {
            $0.release.heldVersion = ClusterVersion(rawValue: version)
        }
        cluster.skip(milliseconds: 1_500)
        func send(_ commands: String, id: String, on node: Int = 0) -> String {
            cluster.call(commands.split(separator: "@").joined(separator: id), on: node)
        }
        expectEqual(cluster.call("RPUSH b job job job"), ":3")
        for (id, attempt) in Self.attempts.enumerated() { expectLines([send(attempt.commands, id: "\(id)")], attempt.reply) }
        try cluster.moveSlot(of: moved, from: 0, to: 1)
        for node in 0..<2 {
            for (id, attempt) in Self.attempts.enumerated() {
                expectLines([send(attempt.commands, id: "\(id)", on: node)], attempt.reply)
                #expect(send(attempt.commands, id: "new", on: node).contains("CROSSSLOT"))
            }
            expectEqual(cluster.call("SET x 1", "KV.ONCE 0 BLPOP b f 5", "PING", on: node), "+OK *2 b job +PONG")
            expectLines([cluster.call("KV.ONCE 0 BLPOP b f 6", on: node)], "-ERR this id was given to another command…")
        }
    }

    @Test(arguments: [1, 2]) func aTransactionWhoseCommandIsRefusedForMemory(shards: Int) throws {
        let cluster: MiniCluster = shards == 1 ? try MiniCluster(3) : try MiniCluster.serving(shards: 2)
        let node: Int = shards == 1 ? (cluster.elect() + 1) % 3 : 0
        cluster.skip(milliseconds: 1_500)
        func exec(_ id: String, last: String = "GET a") -> String {
            cluster.call("SELECT 1", "MULTI", "LPOP {a}jobs", "INCR a", last, "KV.ONCE \(id) EXEC", "PING", on: node)
        }
        expectEqual(cluster.call("SELECT 1", "RPUSH {a}jobs job", on: node), "+OK :1")
        #expect(exec("1").hasSuffix("+QUEUED *3 job :1 1 +PONG"))
        expectEqual(cluster.call("CONFIG SET maxmemory 1", on: node), "+OK")
        cluster.skip(milliseconds: 1_500)
        #expect(exec("1").contains("-OOM"))
        #expect(exec("1").hasSuffix("+QUEUED *3 job :1 1 +PONG"))
        #expect(exec("1", last: "GET b").contains("-ERR this id was given to another command"))
        #expect(exec("2").hasSuffix("-EXECABORT Transaction discarded because of previous errors. +PONG"))
    }

    @Test func aLargeRepeatedReplyGoesIntoTheCommandLog() throws {
        let cluster: MiniCluster = try MiniCluster(1)
        _ = cluster.elect()
        expectEqual(cluster.call("KV.ONCE 1 SCRIPT FLUSH"), "+OK")
        expectEqual(cluster.call("KV.SHARD ENABLE"), "+OK")
        expectEqual(cluster.call("CONFIG SET commandlog-reply-larger-than 0"), "+OK")
        expectEqual(cluster.call("KV.ONCE 1 SCRIPT FLUSH"), "+OK")
        #expect(cluster.call("COMMANDLOG GET 1 large-reply").contains("KV.ONCE 1 SCRIPT FLUSH"))
    }

    @Test func aCommandThatAShardedClusterDoesNotWrap() throws {
        let cluster: MiniCluster = try MiniCluster(1)
        _ = cluster.elect()
        expectEqual(cluster.call("KV.ONCE 1 SCRIPT FLUSH"), "+OK")
        expectEqual(cluster.call("KV.SHARD ENABLE"), "+OK")
        expectEqual(cluster.call("KV.ONCE 1 SCRIPT FLUSH"), "+OK")
        expectLines([cluster.call("KV.ONCE 2 SCRIPT FLUSH")], "-CROSSSLOT…")
    }
}
