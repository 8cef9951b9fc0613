import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ReplyMergeTests {
    /// In the replies and the result, `|` ends a line.
    private func merge(_ kind: ReplyMerge, _ replies: String..., random: UInt64 = 0, version: RESPVersion = .two) -> String {
        let output: ByteBuffer = ByteBuffer()
        let encoded: [[UInt8]] = replies.map { Array($0.replacing("|", with: "\r\n").utf8) }
        kind.write(encoded, StateMachine(seed: 1).execution, random: random, to: ReplyWriter(output, version: version))
        return output.view.text.replacing("\r\n", with: "|")
    }

    @Test func repliesAreJoined() {
        expectEqual(merge(.status, "+OK|", "+OK|"), "+OK|")
        expectEqual(merge(.sum, ":2|", ":0|", ":40|"), ":42|")
        expectEqual(merge(.union, "*1|$1|a|", "*0|", "*2|$2|*1|$0||"), "*3|$1|a|$2|*1|$0||")
        expectEqual(merge(.union, "*0|", "*0|"), "*0|")
        expectEqual(merge(.counts, "*4|$1|a|:1|$1|b|:0|", "*4|$1|a|:0|$1|b|:3|"), "*4|$1|a|:1|$1|b|:3|")
        expectEqual(merge(.scan, "*2|$1|0|*1|$1|a|", "*2|$1|0|*1|$1|b|"), "*2|$1|0|*2|$1|a|$1|b|")
    }

    @Test func randomKeyComesFromAShardThatHasOne() {
        expectEqual((0..<3).map { merge(.random, "$1|a|", "$-1|", "$0||", random: $0) }, ["$1|a|", "$0||", "$1|a|"])
        expectEqual(merge(.random, "$-1|", "$-1|"), "$-1|")
        expectEqual(merge(.random, "$-1|", "$-1|", version: .three), "_|")
    }

    @Test(arguments: [ReplyMerge.status, .sum, .union, .random, .counts, .scan]) func firstErrorIsTheReply(kind: ReplyMerge) {
        expectEqual(merge(kind, "*0|", "-ERR one|", "-ERR two|"), "-ERR one|")
    }

    @Test func everyReadForAllShardsHasItsMerge() {
        for command in CommandTable.standard.indexed where command.placement == .allShards {
            expectEqual(ReplyMerge(command) == .status, command.scope == .write, "\(command.fullName)")
        }
    }

    @Test func commandsCoverAllShards() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        expectEqual(cluster.call("RANDOMKEY", "SET a 1", "RANDOMKEY", "SET b 1", "SET c 1", "DBSIZE"), "$-1 +OK a +OK +OK :3")
        expectEqual(cluster.call("KEYS *", "SELECT 1", "DBSIZE", "FLUSHDB", on: 1), "*3 b c a +OK :0 +OK")
        expectEqual(cluster.call("KEYS *", on: 1, to: .cluster), "*1 c")
        #expect(cluster.call("SCAN x").hasPrefix("-ERR invalid cursor"))
        cluster.send("SSUBSCRIBE a\r\n", cluster.connect(cluster.machines[1]), cluster.machines[1])
        cluster.run(milliseconds: 5)
        expectEqual(cluster.call("PUBSUB SHARDNUMSUB a b", "PUBSUB SHARDCHANNELS"), "*4 a :1 b :0 *1 a")
        expectEqual(cluster.call("FLUSHALL", "DBSIZE", on: 2), "+OK :0")
    }

    @Test func scanReturnsEveryKeyOnceThroughAnyNode() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        // Shard 0 is much larger than shard 2, and shard 1 is empty.
        let groups: [[String]] = [(0..<400).map { "{b}\($0)" }, (0..<30).map { "{a}\($0)" }]
        for keys in groups { expectEqual(cluster.call("MSET " + keys.map { $0 + " 1" }.joined(separator: " ")), "+OK") }
        var (cursor, found, pages): (Substring, [String], Int) = ("0", [], 0)
        repeat {
            let words: [Substring] = cluster.call("SCAN \(cursor) COUNT 20", on: pages % 3).split(separator: " ")
            try #require(words.count >= 3 && words[2] == "*\(words.count - 3)" && pages < 200)
            (cursor, pages) = (words[1], pages + 1)
            found += words.dropFirst(3).map(String.init)
        } while cursor != "0"
        #expect(pages > 3)
        expectEqual(found.sorted(), groups.joined().sorted())
    }
}
