import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Values above `cross-shard-max-bytes`. The tags `b`, `c` and `a` belong to the shards 0, 1 and 2.
@Suite struct ValueTransferTests {
    private static let types = ["list", "set", "zset", "hash", "stream", "string", "ints", "packed", "long"]
    private static let padding = String(repeating: "x", count: 70)

    private static func filling(of tag: String, _ type: String) -> [String] {
        let key = "{\(tag)}\(type)"
        let members = (0..<16).map { "\(tag)\($0)\(padding)" }
        let joined = members.joined(separator: " ")
        switch type {
        case "list": return ["rpush \(key) \(joined)", "pexpireat \(key) 9000000000000"]
        case "set": return ["sadd \(key) both \(joined)"]
        case "zset": return ["zadd \(key) " + members.map { "\($0.count).5 \($0)" }.joined(separator: " ")]
        case "hash": return ["hset \(key) \(joined) f v", "hpexpireat \(key) 9000000000000 fields 1 f"]
        case "string": return ["set \(key) \(members.joined()) pxat 9000000000001"]
        case "ints": return ["sadd \(key) " + (0..<100).map { "\($0 * 1_000_003)" }.joined(separator: " ")]
        case "packed": return ["hset \(key) " + (0..<40).map { "field\($0) \($0)" }.joined(separator: " ")]
        case "long": return ["hset \(key) \(members.joined()) \(members.joined()) short 1"]
        default:
            return members.enumerated().map { "xadd \(key) \($0 + 1) f \($1)" } + [
                "xdel \(key) 16", "xgroup create \(key) g 0", "xreadgroup group g reader count 3 streams \(key) >",
            ]
        }
    }

    private func cluster(_ setup: [String], home: Int? = nil, reloads: Bool = false) -> ThreeShards {
        let cluster = ThreeShards.upgraded(reloads: reloads)
        cluster.options = TransactionOptions(
            workBytes: MemoryBudget.unlimited, home: home.map(ShardID.init), allowsFragments: true)
        cluster.set("cross-shard-max-bytes", 200)
        for command in setup { cluster[command.contains("{b}") ? 0 : command.contains("{c}") ? 1 : 2].run(command) }
        return cluster
    }

    private func keys(in machines: [StateMachine]) -> [String] {
        var found: [String] = []
        for machine in machines {
            for database in 0..<Execution.databases {
                machine.forEachEntry(database) { entry in
                    let form = entry.isString ? "" : "\(entry.collection.encodingName)"
                    found.append("\(database) \(entry.key.text) \(form) \(machine.digest(of: entry, seed: 1))")
                }
            }
        }
        return found.sorted()
    }

    private func keys(_ cluster: ThreeShards) -> [String] { keys(in: cluster.shards.map(\.machine)) }

    /// Delivers one message in each direction, and returns whether there was any.
    @discardableResult private func step(_ cluster: ThreeShards) -> Bool {
        (0..<9).filter { cluster.deliver(from: $0 / 3, to: $0 % 3) }.count > 0
    }

    private func isStaging(_ shard: ShardDriver) -> Bool { shard.machine.stagedBytes > 0 }

    private func expectNothingLeft(_ cluster: ThreeShards) {
        #expect(cluster.isIdle && !cluster.shards.contains(where: isStaging))
        for shard in cluster.shards { shard.machine.checkAccounting() }
    }

    /// Runs MULTI blocks on an unsharded store, and on two sets of replicas, of which one loads a state file after each entry.
    private func expectAsUnsharded(_ blocks: [[String]], after setup: [String], home: Int?) {
        let (plain, loaded) = (cluster(setup, home: home), cluster(setup, home: home, reloads: true))
        let single = LogDriver(StateMachine(seed: 5, version: .newest))
        single.now = LogDriver.start
        func run(_ kind: CommandBatch.ItemKind, _ words: [[UInt8]]) -> String {
            LogDriver.lines(single.apply(kind, words, of: NodeID(1), connection: 1))
        }
        for command in setup { _ = run(.command, LogDriver.words(command)) }
        for block in blocks {
            let expected = run(.transaction, LogDriver.transaction(block, watches: false, once: ""))
            for cluster in [plain, loaded] {
                cluster.startMulti(all: block)
                expectEqual(cluster.settle(), [":0|" + expected], "\(block)")
                expectNothingLeft(cluster)
            }
            expectEqual(keys(plain), keys(in: [single.machine]), "\(block)")
            expectEqual(loaded.shards.map { $0.machine.digest() }, plain.shards.map { $0.machine.digest() }, "\(block)")
        }
        #expect(plain.shards.contains { $0.machine.receivedFragmentCount > 1 })
    }

    // MARK: results

    /// The home has the source, neither key, or the destination.
    @Test(arguments: types, 0..<3) func everyTypeIsRenamedAndCopied(type: String, home: Int) {
        let blocks = [
            ["exists {c}none", "copy {b}\(type) {a}copy db 3"], ["exists {c}none", "renamenx {b}\(type) {a}old"],
            ["exists {c}none", "rename {b}\(type) {a}old"],
        ]
        expectAsUnsharded(blocks, after: Self.filling(of: "b", type) + ["rpush {a}old 1"], home: home)
    }

    @Test(arguments: 0..<3) func storeCommandsReadAndWriteLargeValues(home: Int) {
        let setup = ["b", "c"].flatMap { tag in ["set", "zset", "string"].flatMap { Self.filling(of: tag, $0) } }
        let commands = [
            "sunionstore {a}x {b}set {c}set", "sinterstore {a}x {b}set {c}set", "zunionstore {a}x 3 {b}zset {c}zset {c}set",
            "zrangestore {c}x {b}zset 0 -1", "sort {b}set alpha store {a}x", "bitop xor {a}x {b}string {c}string",
            "sdiffstore {b}set {b}set {c}set", "sintercard 2 {b}set {c}set",
        ]
        expectAsUnsharded(commands.map { [$0] }, after: setup, home: home)
    }

    @Test(arguments: 0..<3) func valuesTravelInBothDirectionsOfOneTransaction(home: Int) {
        let setup = Self.filling(of: "b", "hash") + Self.filling(of: "a", "list") + ["rpush {c}queue 1 2"]
        let blocks = [
            ["rename {a}list {c}old", "hset {b}hash new 1", "rename {b}hash {a}list", "hlen {a}list", "incr {b}count"],
            ["incr {b}count", "rename {a}list {b}tmp", "rename {c}old {a}list", "rename {b}tmp {c}old", "hdel {c}old new"],
            [
                "lmove {c}queue f left left",
                "eval return(redis.call('rpush',KEYS[2],redis.call('hlen',KEYS[1]))) 2 {c}old {a}list",
            ],
        ]
        expectAsUnsharded(blocks, after: setup, home: home)
    }

    /// A run that finds undeclared keys uses up the staged values, also those of shards that have none of these keys.
    @Test(arguments: 0..<3) func scriptUsesLargeDeclaredAndUndeclaredValues(home: Int) {
        let setup = [("b", "list"), ("c", "set"), ("a", "hash"), ("a", "string")].flatMap { Self.filling(of: $0.0, $0.1) }
        let keys = "3 {b}list {a}hash {c}none"
        let blocks = [
            ["eval return{redis.call('llen',KEYS[1]),redis.call('hlen',KEYS[2]),redis.call('scard','{c}set')} \(keys)"],
            ["eval redis.call('rpush',KEYS[1],1)return(redis.call('sadd','{c}set',redis.call('strlen','{a}string'))) \(keys)"],
            ["eval return(redis.call('strlen','{a}string')) 2 {b}none {a}none", "rename {b}list {a}string"],
        ]
        expectAsUnsharded(blocks, after: setup, home: home)
    }

    @Test func retriedOnceRenamesOnlyOnce() {
        let cluster = cluster(Self.filling(of: "b", "set"), reloads: true)
        for _ in 0..<2 { cluster.start("kv.once id rename {b}set {a}set") }
        expectEqual(cluster.settle().joined(separator: "|"), ":0|+OK|:0|+OK")
        expectEqual(cluster.run("scard {a}set"), ":17")
    }

    // MARK: while values travel

    @Test(arguments: [0, 2]) func fewSmallMessagesAreInFlight(home: Int) {
        let cluster = cluster(["rpush {b}list" + String(repeating: " element", count: 2_000)], home: home)
        let before = keys(cluster)
        cluster.start("rename {b}list {a}list")
        var rounds = 0
        while cluster[home].execution.local.statistics.transactionsCommitted == 0 && rounds < 1_000 {
            expectEqual(keys(cluster), before)
            let applied = cluster[2].machine.lastApplied(of: ShardID(0).sender)?.number ?? 0
            let sent = cluster[0].state.outboxes[ShardID(2)].last
            #expect(sent - applied <= ValueTransfers.window)
            if sent > applied { #expect(cluster[0].execution.message(sent, to: ShardID(2)).count < 300) }
            // Together this is far more than the timeout.
            cluster.advance(milliseconds: 1_000)
            step(cluster)
            rounds += 1
        }
        #expect(rounds > 50)
        expectEqual(cluster.settle(), [":0|+OK"])
        expectEqual(cluster.run("llen {a}list"), ":2000")
    }

    @Test(arguments: [0, 2]) func commandsWaitAndMessagesFollowTheCommit(home: Int) {
        let cluster = cluster(Self.filling(of: "b", "set"), home: home)
        let script = "eval redis.call('publish','news',1)redis.call('rename',KEYS[1],KEYS[2]) 2 {b}set {a}set"
        cluster[0].run("subscribe news", from: NodeID(10_001))
        func messages() -> Int { cluster[0].records(of: NodeID(10_001)).count { $0.hasPrefix("message") } }
        cluster.start(script)
        while !isStaging(cluster[2]) && step(cluster) {}
        expectEqual([cluster.run("sadd {a}set new"), cluster.run("sadd {b}set new")], ["", ""])
        expectEqual(messages(), 0)
        cluster.settle()
        expectEqual(messages(), 1)
        expectEqual([cluster.run("scard {a}set"), cluster.run("scard {b}set")], [":18", ":1"])
        expectNothingLeft(cluster)
    }

    @Test(arguments: [0, 2]) func fieldsAndKeysThatExpireInTransitExpireAtTheirDestination(home: Int) {
        let expiring = ["hpexpire {b}packed 100 fields 2 field0 field39", "pexpire {b}packed 3000"]
        let cluster = cluster(Self.filling(of: "b", "packed") + expiring, home: home, reloads: true)
        cluster.start("rename {b}packed {a}packed")
        while !isStaging(cluster[2]) && step(cluster) {}
        cluster.advance(milliseconds: 1_000)
        // The leader would propose entries without end.
        #expect(!cluster[2].machine.hasExpiredKeys)
        expectEqual(cluster.settle(), [":0|+OK"])
        expectEqual(cluster.run("hlen {a}packed"), ":38")
        cluster.advance(milliseconds: 3_000)
        expectEqual(keys(cluster), [])
    }

    // MARK: failures

    enum Failure: CaseIterable { case timeout, memory, disk }

    @Test(arguments: Failure.allCases, [0, 2]) func failureLeavesEverythingAsItWas(failure: Failure, home: Int) {
        let setup = Self.filling(of: "b", "long") + Self.filling(of: "a", "string") + ["set {b}count 1"]
        let cluster = cluster(setup, home: home, reloads: true)
        let before = keys(cluster)
        cluster.startMulti("incr {b}count", "rename {b}long {a}string")
        while !isStaging(cluster[2]) && step(cluster) {}
        let error: String
        var replies: [String] = []
        switch failure {
        case .timeout:
            for _ in 0..<2 { cluster.advance(milliseconds: 6_000) }
            error = "CLUSTERDOWN copying a large value to or from shard \(2 - home) made no progress"
        case .memory:
            cluster[2].execution.budget.nodeCeiling = cluster[2].execution.budget.charged
            error = "OOM "
        case .disk:
            replies = [cluster[2].send(.internalCommand, [[InternalCommand.transfersRefused.rawValue]], from: nil, connection: 0)]
            error = "DISKFULL shard 2 is low on disk space"
        }
        replies = (replies + cluster.settle()).filter { !$0.isEmpty }
        #expect(replies.count == 1 && replies[0].hasPrefix("-" + TransactionItem.abortPrefix + error), "\(replies)")
        expectEqual(keys(cluster), before)
        expectNothingLeft(cluster)
    }

    @Test func refusalAfterTheLastFragmentDoesNotStopTheCommit() {
        let cluster = cluster(Self.filling(of: "b", "set"))
        cluster.start("rename {b}set {a}set")
        while cluster[0].execution.local.statistics.transactionsCommitted == 0 && step(cluster) {}
        #expect(isStaging(cluster[2]))
        cluster[2].tell(.transfersRefused)
        expectEqual(cluster.settle(), [":0|+OK"])
        expectEqual(cluster.run("scard {a}set"), ":17")
    }

    @Test func homeWithoutMemoryForItsResultsAborts() {
        let cluster = cluster(Self.filling(of: "b", "set"))
        let before = keys(cluster)
        cluster.start("rename {b}set {a}set")
        while !isStaging(cluster[0]) && step(cluster) {}
        cluster[0].execution.budget.nodeCeiling = cluster[0].execution.budget.charged
        #expect(cluster.settle().joined().hasPrefix("-OOM ") && keys(cluster) == before)
        expectNothingLeft(cluster)
    }

    @Test func shardAtMaxmemoryLendsValuesToReadsButTakesNone() {
        let cluster = cluster(Self.filling(of: "b", "set") + Self.filling(of: "a", "set"))
        cluster[2].execution.budget.maxmemoryCeiling = cluster[2].execution.budget.charged
        let before = keys(cluster)
        for home in [0, 2] {
            cluster.options?.home = ShardID(home)
            expectEqual(cluster.call("sintercard 2 {b}set {a}set"), ":0|:1")
            #expect(cluster.call("rename {b}set {a}new").hasPrefix("-OOM ") && keys(cluster) == before)
        }
        expectNothingLeft(cluster)
    }

    @Test func corruptFragmentsAndCursorsAreHarmless() throws {
        var (random, loads) = (RandomGenerator(seed: 1), 0)
        for round in 0..<90 {
            let type = Self.types[round % Self.types.count]
            let cluster = cluster(Self.filling(of: "b", type), home: random.chance(1, in: 2) ? 0 : 2)
            cluster.start("rename {b}\(type) {a}new")
            for _ in 0..<1 + random.index(below: 4) { step(cluster) }
            let next = (cluster[2].machine.lastApplied(of: ShardID(0).sender)?.number ?? 0) + 1
            if round % 2 == 0 && next <= cluster[0].state.outboxes[ShardID(2)].last {
                var reader = ByteReader(cluster[0].execution.message(next, to: ShardID(2)))
                let arguments = Arguments()
                _ = CommandBatch.item(&reader, end: reader.view.count, arguments: arguments)
                var words = (0..<arguments.count).map { arguments[$0].array }
                words[3].corrupt(&random)
                cluster[2].send(.internalCommand, words, from: ShardID(0).sender, connection: 0)
            } else if cluster[0].corruptSystemKey(random.chance(1, in: 2) ? .outgoingValue : .transaction, &random) {
                guard try cluster[0].reloadIfAccepted() else { continue }
                loads += 1
            }
            cluster.settle()
            for _ in 0..<2 { cluster.advance(milliseconds: 60_000) }
            cluster.settle()
            for shard in cluster.shards {
                shard.machine.checkAccounting()
                try shard.reload()
            }
        }
        #expect(loads > 5)
    }
}
