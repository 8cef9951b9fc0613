import Base
import Database

@testable import Simulator

/// The limits of the feeds in which shard 1 keeps replies and messages for the nodes of other shards (docs/internals/sharding.md).
final class GuestFeedDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] { [exercise("trimming", trimming), exercise("replyLimit", replyLimit)] }

    /// Above the limit the largest feed loses its oldest entry, but not the newest, and an absent guest keeps 1/32 of the limit.
    func trimming() throws(Violation) {
        let shard: ShardReplay = ShardReplay()
        var settings: LocalSettings = LocalSettings(owner: NodeID(10_001), incarnation: Incarnation(1))
        /// Each record has 100 bytes, and the counts are those of nodes 1 and 2.
        func check(limit: Int, _ table: KeyValuePairs<String, [Int]>) throws(Violation) {
            settings.feedBytesMax = limit
            shard.state.configure(settings)
            for (entry, counts) in table {
                shard.apply(entry)
                let sizes: [Int] = [1, 2].map { shard.state.feeds?[NodeID($0)]?.records(after: .zero).count ?? 0 }
                try require(sizes, equals: counts.map { $0 * 100 }, "the feeds after \(entry)")
                try require(shard.state.feeds?.byteCount, equals: sizes[0] + sizes[1], "their sum after \(entry)")
            }
        }
        let (one, two): (String, String) = ("@1 GET c", "@2 GET c")
        try check(limit: 300, ["SET c x:72": [0, 0], one: [1, 0], one: [2, 0], two: [2, 1], two: [2, 1], one: [2, 1]])
        try check(limit: 300, ["@1 #195 8:6": [1, 1], "@1 #195 8:8": [0, 1]])
        try require(shard.state.feeds?[NodeID(1)]?.droppedThrough, equals: LogIndex(7), "the last dropped entry")
        try check(
            limit: 199,
            ["\(one)|\(one)": [2, 0], two: [0, 1], "\(two)|#97 8:2": [0, 0], one: [1, 0], "\(one)|@1/0/0/2 #0": [0, 0]])
        let publish: String = "SPUBLISH c x:39"
        shard.apply("@1/1/0/3 SSUBSCRIBE c")
        try check(limit: 6_400, ["@1/0/0/3 #195 8:99": [0, 0], publish: [1, 0], publish: [2, 0], publish: [3, 0]])
        try check(limit: 6_400, ["#18 8:1 8:3 8:2 8:0|\(publish)": [2, 0]])
        try check(limit: 6_399, [publish: [1, 0], "\(publish)|\(publish)": [2, 0]])
    }

    /// An entry's replies share the working memory, but 64 KiB always fit, and so does the reply of a plain write.
    func replyLimit() throws(Violation) {
        let (fits, error): (String, String) = ("^1 0 $,…", "^1 0 -OOM the reply is larger than the")
        try ShardReplay().check([
            "\(ShardReplay.budget(workBytes: 200 << 10))|MSET c x:102368 g x:300000": "+OK",
            "@1 GET c|@1 GET g": "\(fits)|\(error) 100 KiB …,the command was executed\r\n", "@1 GET g": "\(error) 200 KiB …",
            "@1 GETDEL g|@1 GETRANGE c 0 65000|@1 GET c": "\(fits)|\(fits)|\(error) 64 KiB …",
            "@1/1 SSUBSCRIBE c": "^1 …|^6 \(1 << 40) ", "@1/1 PSUBSCRIBE c": "^1 …|^6 \(1 << 40 + 1 << 20) ",
            "@1/1 SPUBLISH c m|@1/1 SPUBLISH c n": "^1 0 :1\r\n|^5 0 8:1,…,m\r\n|^1 0 :1\r\n|^5 0 8:1,…,n\r\n",
        ])
    }
}
