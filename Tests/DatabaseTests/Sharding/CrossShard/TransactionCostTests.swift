import Base
import Commands
import RESP
import Structures
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What travels between shards for a request with `TransactionOptions`. The tag `b` belongs to shard 0, `c` to shard 1, and `a` to
/// shard 2.
@Suite struct TransactionCostTests {
    private static let types: [String] = ["list", "set", "zset", "stream", "string", "one", "none"]
    private static let padding: String = String(repeating: "x", count: 40)

    /// The commands that give a shard a key of each type. All but `one` exceed 400 bytes.
    private func filling(of tag: String) -> [String] {
        let members: [String] = (0..<20).map { "\(tag)\($0)\(Self.padding)" }
        let joined: String = members.joined(separator: " ")
        var commands: [String] = ["rpush {\(tag)}list \(joined)", "sadd {\(tag)}set both only-\(tag) \(joined)"]
        commands += ["rpush {\(tag)}one 7", "set {\(tag)}string \(members.joined())"]
        for (index, member) in members.enumerated() {
            commands += ["zadd {\(tag)}zset \(index) \(member)", "xadd {\(tag)}stream \(index + 1) f \(member)"]
        }
        return commands + ["xgroup create {\(tag)}stream g 0", "xgroup create {\(tag)}stream only-\(tag) 0"]
    }

    /// A cluster in which no large value may travel.
    private func filledCluster(reloads: Bool = false) -> ThreeShards {
        let cluster: ThreeShards = .withOptions(reloads: reloads)
        for (shard, tag) in ["b", "c", "a"].enumerated() {
            for command in filling(of: tag) { cluster[shard].run(command) }
        }
        cluster.set("cross-shard-max-bytes", 400)
        return cluster
    }

    private func contents(_ run: (String) -> String) -> [String] {
        var replies: [String] = []
        for tag in ["a", "b", "c"] {
            for type in Self.types {
                let key: String = "{\(tag)}\(type)"
                let reads: [String] = ["lrange \(key) 0 -1", "smembers \(key)", "zrange \(key) 0 -1", "get \(key)"]
                replies += (reads + ["xpending \(key) g", "xpending \(key) only-b", "pexpiretime \(key)"]).map(run)
            }
        }
        return replies
    }

    /// Runs commands on three shards and on an unsharded store. One with `; ` in it is a MULTI block.
    private func expectAsUnsharded(_ commands: [String], reloads: Bool) {
        let (cluster, single): (ThreeShards, LogDriver) = (
            filledCluster(reloads: reloads), LogDriver(StateMachine(seed: 5, version: .newest))
        )
        func run(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]]) -> String {
            LogDriver.lines(single.apply(kind, words, of: NodeID(1), connection: 1))
        }
        for command in ["b", "c", "a"].flatMap(filling) { _ = run(.command, LogDriver.words(command)) }
        for command in commands {
            let block: [String] = command.split(separator: "; ").map(String.init)
            cluster.startMulti(all: block)
            let expected: String = run(.transaction, LogDriver.transaction(block, watches: false, once: ""))
            expectEqual(cluster.settle(), [":0|" + expected], "\(command)")
        }
        let sharded: [String] = contents { command in
            cluster[command.contains("{b}") ? 0 : command.contains("{c}") ? 1 : 2].run(command)
        }
        expectEqual(sharded, contents { run(.command, LogDriver.words($0)) })
        #expect(cluster.isIdle)
    }

    private func sentBytes(_ cluster: ThreeShards) -> Int {
        (0..<9).reduce(0) { $0 + cluster[$1 / 3].state.outboxes[ShardID($1 % 3)].byteCount }
    }

    // MARK: elements

    @Test(arguments: [false, true]) func movesSendOnlyTheirElement(reloads: Bool) {
        let commands: [String] = [
            "lmove {b}list {a}list left right", "lmove {a}list {b}list RIGHT LEFT", "rpoplpush {c}list {a}list",
            "blmove {a}list {c}list left left 0.5", "brpoplpush {b}list {a}none 0", "lmove {c}one {b}list left left",
            "lmove {c}one {b}set left left", "brpoplpush {c}one {b}list 0", "lmove {a}set {b}list left left",
            "lmove {a}list {b}set left left", "smove {b}set {a}set only-b", "smove {b}set {a}set both",
            "smove {b}set {a}set both",
            "smove {a}set {c}none both", "smove {b}none {a}list x", "smove {a}list {b}set x", "smove {a}set {b}list x",
        ]
        expectAsUnsharded(commands, reloads: reloads)
    }

    @Test(arguments: [false, true]) func popsRunInTheShardOfTheFirstKeyThatExists(reloads: Bool) {
        let commands: [String] = [
            "lmpop 2 {b}list {a}list left", "lmpop 3 {b}none {a}list {c}list right count 3", "lmpop 2 {b}none {a}none left",
            "lmpop 2 {b}none {a}set left", "lmpop 2 {b}none {a}none up", "lmpop 2 {b}none {a}list left count 0",
            "blpop {b}none {a}list 0", "brpop {a}none {c}none 0", "blpop {b}none {a}list -1", "blmpop 0 2 {c}none {a}one left",
            "zmpop 2 {b}none {a}zset min count 2", "bzmpop 0 2 {a}zset {b}zset max", "bzpopmin {c}none {b}zset 0",
            "bzpopmax {c}zset {b}zset 0",
        ]
        expectAsUnsharded(commands, reloads: reloads)
    }

    @Test(arguments: [false, true]) func eachShardReadsItsOwnStreams(reloads: Bool) {
        let commands: [String] = [
            "xread count 1 streams {a}stream {b}stream {a}none {c}stream 0 5 0 +", "xread streams {a}stream {b}stream $ $",
            "xread streams {b}stream {a}stream 0 0", "xread streams {b}stream {a}list 0 0",
            "xread streams {b}stream {a}stream 0 >",
            "xreadgroup group g c count 2 block 5 streams {b}stream {a}stream {b}stream > > >",
            "xreadgroup group g c streams {b}stream {c}stream {a}stream 0 0 1",
            "xreadgroup group g c count x streams {b}stream {a}stream > >",
            // None of these may consume an entry of its first stream.
            "xreadgroup group only-b c streams {b}stream {a}stream > >", "xreadgroup group g c streams {b}stream {a}none > >",
            "xreadgroup group g c streams {b}stream {a}stream > $", "xreadgroup group g c streams {b}stream {a}stream > x",
            "xreadgroup group g c streams {b}stream {a}set > >",
        ]
        expectAsUnsharded(commands, reloads: reloads)
    }

    @Test(arguments: [false, true]) func laterCommandsOfABlockStayInTheirShards(reloads: Bool) {
        let commands: [String] = [
            "incr f; lmove {b}list {a}list left right; lindex {a}list -1; llen {b}list; lmpop 2 d {c}list left",
            "rename {b}one {a}list; rpush {a}list 8; lrange {a}list 0 -1; scard {a}set; exists {b}one {a}list",
            // The second command depends on the first, so all are gathered.
            "rpush {c}one 9; lmove {c}one {a}one right left; lmove {a}one {c}one right left",
        ]
        expectAsUnsharded(commands, reloads: reloads)
    }

    @Test func movedElementServesABlockedClientAndBreaksAWatch() {
        let cluster: ThreeShards = filledCluster()
        cluster.run("blpop {a}none 0", connection: 2)
        cluster.run("watch {b}one", connection: 3)
        let replies: String = cluster.call("lmove {b}one {a}none left left")
        #expect(replies.contains(":0|$1|7") && cluster.run("exists {a}none") == ":0")
        cluster.startMulti("lmove {b}list {a}list left left", connection: 3, watched: [0])
        expectEqual(cluster.settle(), [":0|*-1"])
    }

    @Test func moveInOnceIsExecutedOnce() {
        let cluster: ThreeShards = filledCluster(reloads: true)
        for _ in 0..<2 { expectEqual(cluster.call("kv.once id lmove {b}list {a}list left left"), ":0|$42|b0\(Self.padding)") }
        expectEqual([cluster.run("llen {b}list"), cluster.run("llen {a}list")], [":19", ":21"])
    }

    @Test func elementAboveTheLimitStaysWhereItIs() {
        let cluster: ThreeShards = filledCluster()
        cluster.run("lpush {a}list " + String(repeating: "x", count: 500))
        let before: [Digest] = cluster.shards.map { $0.machine.contentDigest() }
        #expect(
            cluster.call("lmove {a}list {b}list left left").hasPrefix(":-4|-CROSSSLOT the elements of a command across shards"))
        #expect(cluster.shards.map { $0.machine.contentDigest() } == before && cluster.isIdle)
    }

    // MARK: gathered commands

    @Test(arguments: [false, true]) func overwrittenValuesAreNotFetched(reloads: Bool) {
        let commands: [String] = [
            "pexpireat {a}list 9000000000000", "renamenx {b}one {a}list", "copy {b}one {a}list", "msetnx {b}none 1 {a}string 1",
            "msetex 2 {b}none 1 {a}list 2 keepttl", "copy {b}one {a}stream replace", "rename {b}one {a}set",
            "sort {c}one store {a}zset", "sunionstore {b}set {c}none", "exists {b}none; del {c}zset; rename {b}none {c}zset",
            "rename {a}none {c}string",
        ]
        expectAsUnsharded(commands, reloads: reloads)
    }

    @Test(arguments: [false, true]) func scriptRunsAtTheChosenHomeAndReturnsOnlyChanges(reloads: Bool) {
        let cluster: ThreeShards = filledCluster(reloads: reloads)
        let script: String = "eval redis.call('llen',KEYS[1])return(redis.call('lpop',KEYS[2])) 2 {b}one {a}list"
        #expect(cluster.call(script).hasPrefix("-CROSSSLOT the values"))
        cluster.options?.home = ShardID(2)
        let version: UInt64? = cluster[0].machine.entry(of: ByteView("{b}one"), 0)?.version
        expectEqual(cluster.call(script), ":0|$42|a0\(Self.padding)")
        expectEqual(cluster[0].machine.entry(of: ByteView("{b}one"), 0)?.version, version)
        // The id must stay in the first key's shard.
        #expect(cluster.call("kv.once id " + script).hasPrefix("-CROSSSLOT the values") && cluster.isIdle)
    }

    @Test func homeSavesOnlyTheStringsThatAreWritten() {
        let cluster: ThreeShards = filledCluster()
        cluster.run("setrange {b}string 50000 x")
        cluster.options = TransactionOptions(workBytes: 40_000)
        expectEqual(cluster.call("eval return(redis.call('strlen',KEYS[1])) 2 {b}string {a}none"), ":0|:50001")
        let before: [Digest] = cluster.shards.map { $0.machine.contentDigest() }
        let append: String =
            "eval redis.call('lpop',KEYS[1])redis.pcall('append',KEYS[2],1)redis.call('setrange',KEYS[3],900,1) 3 "
        #expect(cluster.call(append + "{b}list {b}string {a}none").hasPrefix("-OOM the values"))
        #expect(cluster.shards.map { $0.machine.contentDigest() } == before)
        cluster.options = TransactionOptions(workBytes: 4 << 20)
        #expect(cluster.call(append + "{b}list {b}string {a}none").hasPrefix("-CROSSSLOT the changed values"))
        #expect(cluster.shards.map { $0.machine.contentDigest() } == before && cluster.isIdle)
    }

    @Test func messagesDoNotGrowWithTheKeys() {
        let sizes: [Int] = [1, 2_000].map { count in
            let cluster: ThreeShards = .withOptions()
            for key in ["a", "b", "c"] { cluster.run("rpush \(key)" + String(repeating: " element", count: count)) }
            cluster.run("set f 1")
            for command in ["lmove a b left left", "lmpop 2 d c left", "rename f a"] {
                #expect(cluster.call(command).hasPrefix(":0|"))
            }
            return sentBytes(cluster)
        }
        #expect(sizes[1] < sizes[0] + 200)
    }

    // MARK: commands that divide

    @Test(arguments: [false, true]) func largeSharesAndRepliesTravelInParts(reloads: Bool) {
        let cluster: ThreeShards = filledCluster(reloads: reloads)
        let value: String = String(repeating: "v", count: MessageParts.bytesMax + 100)
        cluster.start("mset b 1 a \(value)")
        expectEqual(cluster[0].state.outboxes[ShardID(2)].last, 2)
        expectEqual(TransactionSummary(cluster[0].machine)?.sent.map(\.message.kind), [.lock])
        expectEqual(cluster.settle(), [":0|+OK"])
        #expect(cluster.call("mget b a") == ":0|*2|$1|1|$\(value.count)|\(value)" && cluster.isIdle)
        for shard in cluster.shards { expectEqual(shard.execution.storedBytes(of: .transactions), 0) }
    }

    @Test(.long) func onlyKeysThatAreGatheredAreCounted() {
        let cluster: ThreeShards = .withOptions()
        let keys: String = (0...CrossShardParameters.keysMax).map { "k\($0)" }.joined(separator: " ")
        expectEqual(cluster.call("del " + keys), ":0|:0")
        #expect(cluster.call("sunion " + keys).hasPrefix("-CROSSSLOT a command across shards may name"))
    }

    @Test func tooManyShortArgumentsAreNotReportedAsABusyShard() {
        let cluster: ThreeShards = .withOptions()
        cluster[0].execution.budget.workBytes = 400_000
        let count: Int = cluster[0].execution.transactionBytesMax / MemoryBudget.overheadBytes
        #expect(cluster.call("del b" + String(repeating: " a", count: count)).hasPrefix("-OOM the arguments") && cluster.isIdle)
    }

    @Test func memoryStillLimitsArgumentsAndPops() {
        let cluster: ThreeShards = filledCluster()
        let value: String = String(repeating: "v", count: 20_000)
        cluster.run("lpush {a}list \(value)")
        cluster.options = TransactionOptions(workBytes: 40_000)
        #expect(cluster.call("mset b 1 a \(value)").hasPrefix("-OOM the arguments") && cluster.run("exists b") == ":0")
        #expect(cluster.call("lmpop 2 b {a}list left").hasPrefix(":0|-OOM") && cluster.run("llen {a}list") == ":21")
    }
}
