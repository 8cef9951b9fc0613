import Base
import Consensus
import Database
import Node
import RESP

@testable import Simulator

/// KV.SHARD, the pace of a move from shard 1, and the commands that it bounces (docs/internals/resharding.md).
final class MovePacingDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("commands", commands), exercise("stepSizes", stepSizes), exercise("rates", rates),
            exercise("window", window) { ($0.node.moveStep.visits, $0.node.moveStep.bytes) = (10, 10_000) },
            exercise("unsharded", unsharded) { $0.shardCount = 1 },
            exercise("retries", retries), exercise("resending", resending) { $0.shardCount = 3 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.nodeCount, options.shardCount) = (1, 2)
    }

    /// A step that the source has proposed, and the move before it.
    private typealias Step = (microseconds: Int, visits: Int, bytes: Int, move: SlotMove)

    private var steps: [Step] = []
    private lazy var tag: String = key("", in: 1)
    private var slot: Int { World.slot(of: Array(tag.utf8)) }
    private var source: Machine { machines[1] }
    private var target: Machine { machines[machines.count == 3 ? 2 : 0] }

    /// Starts the move, and returns when the source proposes its first step.
    private func move(_ options: String = "") throws(Violation) {
        var seen: LogIndex = source.node?.lastIndex ?? .zero
        steps = []
        source.harness.observe = { [unowned self] _ in
            guard let node = source.node, node.lastIndex > seen, let move = node.machine.shard?.moves.move else { return }
            for entry in node.raft.log.entries(from: exchange(&seen, with: node.lastIndex).next, through: seen) ?? [] {
                entry.payload.withView { noteSteps(in: $0, of: move) }
            }
        }
        try require(try !ask(source, "KV.SHARD MOVE \(slot) \(target.shard) \(options)").isError, "a move is refused")
        try expect("the first step", within: promptly) { !steps.isEmpty }
    }

    private func noteSteps(in payload: ByteView, of move: SlotMove) {
        var reader: ByteReader = ByteReader(payload)
        let arguments: Arguments = Arguments()
        _ = reader.bytes(CommandBatch.payloadHeaderBytes)
        while let batch = CommandBatch.batchHeader(&reader) {
            for _ in 0..<batch.count
            where CommandBatch.item(&reader, end: payload.count, arguments: arguments)?.kind == .internalCommand {
                guard arguments[0][0] == InternalCommand.moveStep.rawValue else { continue }
                let numbers: [Int] = [2, 3].map { Int(arguments[$0].integer(at: 0, as: UInt64.self)) }
                steps.append((Int(world.time.nanoseconds / 1_000), numbers[0], numbers[1], move))
            }
        }
    }

    private func freezeTarget() { target.pausedUntil = world.time + .milliseconds(900) }

    private func end(aborts: Bool = false, within span: Nanoseconds = .milliseconds(100)) throws(Violation) {
        if aborts { try ask(source, "KV.SHARD ABORT", gives: .ok) }
        target.pausedUntil = world.time
        world.requestTurn(target, at: world.time)
        try expect("the end of the move", within: span) { machines.allSatisfy { $0.node?.machine.shard?.moves.isIdle == true } }
    }

    private func status(_ machine: Machine) throws(Violation) -> Fields { Fields(try ask(machine, "KV.SHARD STATUS")) }

    /// KV.SHARD checks its arguments, and reports sizes and moves. It does not count the copies of keys that another shard owns.
    func commands() throws(Violation) {
        let (terminal, name): (Terminal, String) = (try open(source), tag + filler("k", count: 1_100))
        let (move, syntax): (String, String) = ("KV.SHARD MOVE 0 0", "-ERR syntax error")
        try terminal.check([
            "KV.SHARD MOVE '' 0": "-ERR slots are…", "KV.SHARD MOVE 0 250": "-ERR the target…",
            "KV.SHARD MOVE 0 -1": "-ERR the target…",
            "KV.SHARD MOVE 0 249": "-ERR there is no shard 249…", "\(move) RATE": syntax, "\(move) RATE -1": syntax,
            "\(move) X 1": syntax,
            "\(move) MAXPAUSE 0": "-ERR MAXPAUSE…", "\(move) RATE 0 MAXPAUSE 1": "-ERR shard 1 does not own…",
            "KV.SHARD ADD 1": "+OK",
            "KV.SHARD ADD 0": "-ERR the next shard has the number 2…", "KV.SHARD ADD 3": "-ERR the next shard…",
            "KV.SHARD ADD 2": "-TRYAGAIN node 10001 has no link to a leader of shard 2: start…", "KV.SHARD HELP": "[+KV.SHARD…",
            "KV.SHARD REMOVE": "-ERR shard 1 still owns 8192 slots", "KV.SNAPSHOT TAKE": "-ERR only a node of shard 0…",
            "KV.SHARD SIZES -1": "-ERR invalid cursor", "KV.SHARD SIZES 0": "[:0 [] []]", "SET \(tag)a 1": "+OK",
            "SELECT 15": "+OK",
            "SET \(key("", in: 1, slot: 1)) 1": "+OK",
        ])
        let before: Int = try status(source).number("bytes")
        try terminal.check(["SETRANGE \(name) 1048576 x": ":…"])
        let large: Int = try status(source).number("bytes") - before
        let small: Int = Int(
            try ask(source, "KV.SHARD SIZES 0").items[1].items.compactMap(\.wholeNumber).filter { $0 > 2 }.min() ?? 0)
        let rows: [[Int]] = [[slot, 2, large + small], [World.slot(of: Array(key("", in: 1, slot: 1).utf8)), 1, small]]
        let sizes: String = rows.sorted { $0[0] < $1[0] }.joined().map { ":\($0)" }.joined(separator: " ")
        try terminal.check([
            "KV.SHARD SIZES 0": "[:0 [\(sizes)] [:15 \(name.prefix(1_024)) :\(large)]]", "DEL \(name)": ":1",
            "KV.SHARD STATUS": "[status member slots 8192-16383 move-phase none move-slots  move-failure  shard :1 shards :2 "
                + "accepts-slots :1 epoch :0 keys :2 bytes :… move-id :0 move-source :-1 move-target :-1 move-permille :1000 "
                + "move-keys :0 move-bytes :0 move-changed-keys :0]",
        ])
        try self.move("RATE 1")
        try require(steps[0].move.pauseLimit == 1_000, "the default pause limit is \(steps[0].move.pauseLimit) ms")
        try wait(promptly)
        try ask(target, "SAVE", gives: .ok, within: promptly * 5)
        try crash(target)
        try simulation.nodeDriver.start(target)
        try elect()
        for (machine, phase, keys) in [(source, "copying", 2), (target, "receiving", 0)] {
            try require(
                try status(machine), ["move-phase": phase, "keys": keys, "move-source": 1, "move-target": 0, "move-slots": slot])
        }
        target.disk.capacity = target.disk.usedBytes + (900 << 10)
        try end(within: keepaliveInterval * 3)
        try require(try status(source)["move-failure"], matches: "shard 0 refuses writes: DISKFULL…", "the reason")
        target.disk.capacity = .max
        try wait(keepaliveInterval * 3)
    }

    /// An unsharded cluster reports all slots and no move, and SIZES measures 8,192 keys in a call.
    func unsharded() throws(Violation) {
        try open(leader).check([
            "KV.SHARD ADD 1": "-ERR the cluster is not sharded…", "DEBUG POPULATE 8200 {a}": "+OK",
            "KV.SHARD STATUS":
                "[status unsharded slots 0-16383 … shards :1 accepts-slots :0 epoch :0 keys :8200 …permille :1000 …keys :0]",
        ])
        let cursor: String = try ask(leader, "KV.SHARD SIZES 0").items.first?.plain ?? ""
        try open(leader).check(["KV.SHARD SIZES \(cursor)": "[:0 [:15495 :8 :…] []]", "FLUSHALL": "+OK"])
    }

    /// Steps are 1 ms apart, and visit a key per 2 µs (5 µs when cleaning) of an interval that grows by at most 1/32 a step.
    func stepSizes() throws(Violation) {
        try open(source).check(["EVAL 'for i=1,2000 do redis.call([[set]],KEYS[1]..i,1) end' 1 \(tag)": "nil"])
        try move()
        try expect("cleaning", within: promptly * 3) { steps.count { $0.move.phase == .cleaning } == 3 }
        let fast: Int = steps.count
        source.disk.stall = .milliseconds(2)
        try end()
        source.disk.stall = Nanoseconds(0)
        var interval: Int = 1_000_000
        for (index, step) in steps.enumerated() {
            let gap: Int = step.microseconds - (index == 0 ? 0 : steps[index - 1].microseconds)
            interval = min(max(gap, 1_000) * 1_000, interval * 33 / 32)
            let visits: Int = interval / (step.move.phase == .copying ? 2_000 : 5_000)
            let isPaced: Bool = (1..<fast).contains(index) && steps[index - 1].move.phase == step.move.phase
            try require(
                abs(step.visits - visits) <= 1 && step.bytes == 256 << 10 && gap >= 999 && (!isPaced || gap < 1_050),
                "step \(index) comes after \(gap) µs and visits \(step.visits) keys, not \(visits)")
        }
    }

    /// With a rate, a step waits until the last one is paid for and it may send 4 KiB or the bytes of 50 ms.
    func rates() throws(Violation) {
        try open(source).check(["EVAL 'for i=1,300 do redis.call([[set]],KEYS[1]..i,([[v]]):rep(300)) end' 1 \(tag)": "nil"])
        for (rate, bytes) in [(20_000, 1_000), (400_000, 4_096)] {
            try move("RATE \(rate)")
            try expect("five steps", within: keepaliveInterval * 2) { steps.count == 5 }
            for step in steps.dropFirst() {
                let due: Int = steps[0].microseconds + (Int(step.move.byteCount) + bytes) * 1_000_000 / rate
                try require(
                    abs(step.microseconds - due) < 50 && (bytes - 1...bytes + rate / 20_000).contains(step.bytes),
                    "at \(rate) bytes a second, a step of \(step.bytes) bytes is \(step.microseconds - due) µs late")
            }
            try end(aborts: true)
        }
    }

    /// Copying waits while eight messages, or the bytes of a full step, are in flight.
    func window() throws(Violation) {
        for (size, count) in [(1, 8), (300, 4)] {
            try open(source).check([
                "EVAL 'for i=1,250 do redis.call([[set]],KEYS[1]..i,([[v]]):rep(\(size))) end' 1 \(tag)": "nil"
            ])
            try move()
            try expect("ten steps", within: promptly * 3) { steps.count == 10 }
            freezeTarget()
            try wait(promptly * 5)
            try require(steps.count == 9 + count, "\(steps.count - 9) steps with values of \(size) bytes are in flight")
            try end(aborts: true)
        }
    }

    /// A frozen slot's first command is repeated alone after 1 to 32 ms plus 1 ms per 16 KiB, and fails at the timeout with the next ones.
    func retries() throws(Violation) {
        let error: String = "CLUSTERDOWN a slot is moving, and no shard has served it for 300 ms…"
        try open(source).check(["CONFIG SET cross-shard-timeout-ms 300": "+OK"])
        try move("MAXPAUSE 2000")
        freezeTarget()
        try wait(promptly)
        let terminal: Terminal = try open(source)
        for size in [0, 16 << 10] {
            var bounces: UInt64 { source.node?.machine.execution.statistics.commandsBounced ?? 0 }
            var (seen, pause, attempt): (UInt64, Int, Int) = (bounces, 0, 0)
            terminal.send("SET \(tag) \(filler("v", count: size + 1))", "MULTI", "INCR \(tag)", "EXEC")
            var times: [Instant] = [world.time]
            while times.count < 2 || world.time - times[1] < .milliseconds(300) {
                try expect("attempt \(attempt)", within: .microseconds(UInt64(pause + 900))) { bounces > seen }
                try require(world.time - times[attempt] > .microseconds(UInt64(pause)), "attempt \(attempt) is early")
                try require(bounces - seen == (attempt < 2 ? 2 : 1), "attempt \(attempt) has \(bounces - seen) commands")
                times.append(world.time)
                (seen, pause, attempt) = (bounces, (min(1 << (attempt / 3), 32) + size >> 14) * 1_000, attempt + 1)
            }
            try terminal.expect("-\(error)", "+OK", "+QUEUED", "-EXECABORT Transaction discarded because of: \(error)")
        }
        let counts: Fields = try info(source, "sharding")
        try require(counts, ["shard_commands_resent": counts.number("shard_commands_bounced") - 4])
        // A timeout error is skipped like any reply, and does not silence the next command.
        let other: String = key("", in: 1, slot: 1)
        let (plain, skipping): (Terminal, Terminal) = (try open(source), try open(source))
        freezeTarget()
        plain.send("INCR \(tag)", "SET \(other) 1", "ECHO 1")
        skipping.send("CLIENT REPLY SKIP", "INCR \(tag)", "SET \(other) 1", "GET \(other)")
        try plain.expect("-\(error)", within: .milliseconds(340))
        for one in [plain, skipping] { try one.expect("+OK", "1") }
        try end()
    }

    /// Bounced commands of every kind run once and in order, when the slot has its new owner or the move is aborted.
    func resending() throws(Violation) {
        for aborts in [true, false] {
            let hash: String = try ask(source, "SCRIPT LOAD return(7)").plain
            try move()
            freezeTarget()
            try wait(promptly)
            let direct: Terminal = try open(source, .cluster)
            direct.send("DEL \(tag)closed")
            try direct.expectNothing(for: .milliseconds(aborts ? 1 : 100))
            var waiting: [(Terminal, String)] = []
            for machine in machines.prefix(2) {
                let (own, other): (String, String) = ("\(tag)\(aborts)\(machine.id)", key("", in: 1, slot: 1))
                let table: KeyValuePairs<String, String> = [
                    "CLIENT REPLY SKIP,INCR \(own)a,INCR \(own)a,GET \(own)a": ":2,2",
                    "INCR \(own)b,SET \(other) x,INCR \(own)b,EVALSHA \(hash) 0,EVALSHA \(hash) 1 \(tag)": ":1,+OK,:2,:7,:7",
                    "MSET \(own)c 1 \(other) x,SELECT 1,GET \(own)c,SELECT 0,GET \(own)c": "+OK,+OK,nil,+OK,1",
                    "CLIENT REPLY SKIP,MSET \(own)d 1 \(other) x,GET \(own)d": "1",
                    "DEL \(tag),WATCH \(other)w,MULTI,INCR \(own)e,EXEC": ":0,+OK,+OK,+QUEUED,[:1]",
                    "DEL \(tag),MULTI,EVALSHA \(hash) 0,EXEC,KEYS none": ":0,+OK,+QUEUED,[:7],[]",
                    "DEL \(tag),SSUBSCRIBE \(own),SUNSUBSCRIBE": ":0,[ssubscribe \(own) :1],[sunsubscribe \(own) :0]",
                    "KV.ONCE \(own) BLPOP \(own)f \(other)f 0.001": aborts ? "*nil" : "-CROSSSLOT…",
                    "MULTI,DEL \(tag),CLIENT GETNAME,EXEC": "+OK,+QUEUED,…,"
                        + (aborts && machine === source ? "[:0 nil]" : "-EXECABORT…"),
                    "MULTI,DEL \(tag) \(other)x,CLIENT GETNAME,EXEC": "+OK,+QUEUED,…,"
                        + (aborts && machine === source ? "[:0 nil]" : "-EXECABORT…"),
                    "INCR \(tag)closed": "",
                ]
                for (commands, replies) in table {
                    waiting.append((try open(machine), replies))
                    waiting.last?.0.send(commands.split(separator: ",").map(String.init))
                }
                try wait(.milliseconds(1))
                simulation.network.reset(waiting[waiting.count - 1].0.link)
                waiting.removeLast().0.close()
            }
            if !aborts { try wait(.milliseconds(100)) }
            try end(aborts: aborts)
            try direct.expect(aborts ? ":0" : "-MOVED \(slot) …", within: promptly * (aborts ? 3 : 1))
            for (terminal, replies) in waiting {
                for reply in replies.split(separator: ",") { try terminal.expect(String(reply), within: promptly * 5) }
            }
        }
        let counts: [Fields] = [try info(machines[0], "sharding"), try info(source, "sharding"), try info(target, "sharding")]
        try require(counts[1], ["shard_slots_moved_out": 1, "shard_slots_moved_in": 0, "shard_moves_aborted": 1])
        try require(counts[2], ["shard_commands_resent": 0, "shard_lock_timeouts": 0, "shard_slots_moved_in": 1])
    }
}
