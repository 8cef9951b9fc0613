import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// KV.SHARD, and commands for the slot of `c` while it moves from shard 1 to shard 2. The key `g` stays in shard 1.
@Suite struct MovingSlotTests {
    private let cluster: MiniCluster
    private let source: Console
    private let target: Console

    init() throws {
        cluster = try .serving(shards: 3)
        source = Console(cluster, on: 1)
        target = Console(cluster, on: 2)
    }

    /// Starts the move, and pauses the target so that the slot stays sealed.
    private func seal() {
        cluster.paused = [2]
        source.expect("KV.SHARD MOVE 7365 2 MAXPAUSE 60000 => :…")
        for paused in [1, 2] {
            cluster.paused = [paused]
            cluster.run(milliseconds: 3)
        }
        source.expect("KV.SHARD STATUS => … move-phase sealed …")
    }

    @Test(arguments: [0, 1], [false, true]) func heldCommandsRunOnceAndInOrder(origin: Int, aborts: Bool) {
        let hash: String = source.ask("SCRIPT LOAD 'return 7'")
        let rows: KeyValuePairs<[String], String> = [
            ["CLIENT REPLY SKIP", "INCR {c}1", "INCR {c}1", "GET {c}1"]: ":2 2",
            ["INCR {c}2", "SET g x", "INCR {c}2", "EVALSHA \(hash) 0", "EVALSHA \(hash) 1 c"]: ":1 +OK :2 :7 :7",
            ["MSET {c}3 1 g x", "SELECT 1", "GET {c}3", "SELECT 0", "GET {c}3"]: "+OK +OK nil +OK 1",
            ["CLIENT REPLY SKIP", "MSET {c}4 1 g x", "GET {c}4"]: "1",
            ["SET c x", "WATCH {g}w", "MULTI", "INCR {c}5", "EXEC"]: "+OK +OK +OK +QUEUED [:1]",
            ["SET c x", "MULTI", "EVALSHA \(hash) 0", "EXEC", "KEYS none"]: "+OK +OK +QUEUED [:7] []",
            ["SET c x", "SSUBSCRIBE c", "SUNSUBSCRIBE"]: "+OK [ssubscribe c :1] [sunsubscribe c :0]",
            ["KV.ONCE id BLPOP {c}6 {g}6 0.001"]: aborts ? "nil" : "-CROSSSLOT…",
            ["MULTI", "DEL {c}7", "CLIENT GETNAME", "EXEC"]: "+OK +QUEUED +QUEUED [:0 nil]",
            ["MULTI", "DEL {c}7 {g}x", "CLIENT GETNAME", "EXEC"]: "+OK +QUEUED +QUEUED [:0 nil]",
        ]
        seal()
        let (clients, direct) = (Console(cluster, on: origin), Console(cluster, on: 1, to: .cluster))
        let early: [String] = rows.enumerated().map {
            clients.ask($1.key.joined(separator: "\r\n"), as: $0 + 1, expectsReply: false)
        }
        direct.expect("SET c x =>")
        cluster.run(milliseconds: 10)
        if aborts { source.expect("KV.SHARD ABORT => +OK") }
        cluster.paused = []
        cluster.run(milliseconds: 40)
        for (index, row) in rows.enumerated() {
            let replies: [String] = [early[index], clients.ask("", as: index + 1)].filter { !$0.isEmpty }
            expectLines([replies.joined(separator: " ")], row.value)
        }
        direct.expect(aborts ? "=> +OK" : "=> -MOVED 7365 10.0.2.1:7200")
        let (moved, aborted): (Int, Int) = aborts ? (0, 1) : (1, 0)
        expectFields(source.info("sharding"), "shard_slots_moved_out:\(moved) shard_moves_aborted:\(aborted)")
        expectFields(target.info("sharding"), "shard_slots_moved_in:\(moved)")
    }

    @Test func timeoutFailsEachHeldCommandButNoLaterOneForAnotherSlot() {
        let error: String = "CLUSTERDOWN a slot is moving, and no shard has served it for 50 ms…"
        source.expect("CONFIG SET cross-shard-timeout-ms 50 => +OK")
        seal()
        source.expect("INCR c\r\nMULTI\r\nINCR c\r\nEXEC =>\n2> CLIENT REPLY SKIP\r\nINCR c\r\nSET g 1\r\nGET g =>")
        cluster.run(milliseconds: 80)
        source.expect("=> -\(error) +OK +QUEUED -EXECABORT Transaction discarded because of: \(error)\n2> => +OK 1")
    }

    @Test func moveKeepsToItsRateAndBothShardsReportIt() {
        source.expect(
            """
            EVAL "for i = 1, 100 do redis.call('set', '{c}' .. i, string.rep('v', 300)) end" 1 c => nil
            KV.SHARD MOVE 7365 2 RATE 100000 => :…
            """)
        cluster.run(milliseconds: 250)
        let move: String = "move-source :1 move-target :2"
        source.expect("KV.SHARD STATUS => [… move-phase copying move-slots 7365 … keys :100 … \(move) …]")
        target.expect("KV.SHARD STATUS => [… move-phase receiving move-slots 7365 … keys :0 … \(move) …]")
        cluster.run(milliseconds: 150)
        target.expect("KV.SHARD STATUS => [status member slots 7365,10923-16383 move-phase finished … keys :100 …]")
    }

    @Test func fullDiskInTheTargetAbortsTheMove() {
        source.expect("MSET c 1 {c}2 2 => +OK\nKV.SHARD MOVE 7365 2 RATE 1 => :…")
        target.report(.diskSpace(free: 900_000, fileSystem: 7))
        cluster.skip(milliseconds: 750)
        source.expect("KV.SHARD STATUS => … move-failure shard 2 refuses writes: DISKFULL…\nINCR c => :2")
    }

    @Test func statusSizesAndArgumentErrorsOfAnIdleShard() {
        let name: String = "{c}" + String(repeating: "k", count: 1_100)
        source.expect(
            """
            KV.SHARD MOVE '' 0 => -ERR slots are…
            KV.SHARD MOVE 0 250 => -ERR the target…
            KV.SHARD MOVE 0 -1 => -ERR the target…
            KV.SHARD MOVE 0 249 => -ERR there is no shard 249…
            KV.SHARD MOVE 0 0 RATE -1 => -ERR syntax error
            KV.SHARD MOVE 0 0 OTHER 1 => -ERR syntax error
            KV.SHARD MOVE 0 0 RATE 0 MAXPAUSE 1 => -ERR shard 1 does not own…
            KV.SHARD ADD 1 => +OK
            KV.SHARD ADD 0 => -ERR the next shard has the number 3…
            KV.SHARD SIZES 0 => [:0 [] []]
            MSET c 1 g 1 => +OK
            SELECT 15 => +OK
            SETRANGE \(name) 1048576 x => :1048577
            KV.SHARD SIZES 0 => [:0 [:7233 :1 :… :7365 :2 :1…] [:15 \(name.prefix(1_024)) :1…]]
            KV.SHARD STATUS => [status member slots 5462-10922 move-phase none move-slots '' move-failure '' shard :1 shards :3 \
            accepts-slots :1 epoch :0 keys :3 bytes :1… move-id :0 move-source :-1 move-target :-1 move-permille :1000 \
            move-keys :0 move-bytes :0 move-changed-keys :0]
            """)
    }

    @Test func unshardedClusterReportsAllSlotsAndItsSizesInPages() throws {
        let console: Console = try Console()
        console.expect(
            """
            DEBUG POPULATE 8200 {a} => +OK
            KV.SHARD STATUS => [status unsharded slots 0-16383 … shards :1 accepts-slots :0 epoch :0 keys :8200 …]
            """)
        let cursor: Substring = console.ask("KV.SHARD SIZES 0").dropFirst(2).prefix { $0.isNumber }
        console.expect("KV.SHARD SIZES \(cursor) => [:0 [:15495 :8 :…] []]")
    }

    @Test func removedShardClosesItsClientsAndBreaksOnlyTheWatchesOfItsKeys() {
        let watchers: Console = Console(cluster, on: 0)
        watchers.expect("WATCH b c => +OK\n2> WATCH a => +OK\n3> WATCH b c a => +OK")
        // A shard can leave only after the others have reported that they know it.
        cluster.skip(milliseconds: 1_500)
        target.expect("2> PING => +PONG\nKV.SHARD MOVE 10923-16383 1 => :…")
        cluster.run(milliseconds: 20)
        target.expect("KV.SHARD REMOVE => +OK…")
        cluster.skip(milliseconds: 500)
        target.expect("2> => (closed)\n3> => (closed)")
        cluster.crash(2)
        for (client, reply) in [(1, "[nil]"), (2, "nil"), (3, "nil")] {
            watchers.expect("\(client)> MULTI\r\nGET b\r\nEXEC => +OK +QUEUED \(reply)")
            watchers.expect("\(client)> MULTI\r\nGET a\r\nEXEC => +OK +QUEUED [nil]")
        }
    }

    @Test func removedShardServesNoReadInTheTurnOfItsRemoval() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        cluster.skip(milliseconds: 1_500)
        let leader: Int = try #require(
            (3..<6).first { cluster.machines[$0].node?.components.replication.replica.canServe == true })
        let follower: Int = leader == 3 ? 4 : 3
        let (admin, reader) = (Console(cluster, on: leader), Console(cluster, on: follower))
        admin.expect("KV.SHARD MOVE 8192-16383 0 => :…")
        cluster.skip(milliseconds: 200)
        cluster.paused = [follower]
        admin.ask("KV.SHARD REMOVE", expectsReply: false)
        cluster.run(milliseconds: 40)
        // The follower gets its read index together with the commit of the removal.
        cluster.paused = [leader]
        reader.expect("ACL DRYRUN default PING =>")
        cluster.paused = [follower]
        cluster.run(milliseconds: 20)
        cluster.paused = []
        cluster.run(milliseconds: 20)
        reader.expect("=> (closed)")
    }
}
