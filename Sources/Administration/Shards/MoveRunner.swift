import ArgumentParsing
import Base
import Client
import Database
import Glibc
import RESP

/// Starts moves and watches them. The shards execute a move by themselves, so kvctl keeps no state and may be killed at any time.
struct MoveRunner {
    static let attemptsMax: Int = 5
    /// The reasons for an abort that another attempt may not meet. Only the text tells them from an operator's abort. It is replicated
    /// state, so only a new cluster version can change it.
    private static let passingFailures: [String] = [
        "flushed or swapped", "SWAPDB is running", "were paused", "in another move", "is new",
    ]
    /// After this time without a sign of a started move, another move is taken to have replaced it.
    private static let appearanceTimeout: Nanoseconds = .milliseconds(5000)

    let service: ShardService
    let isShown: Bool
    private let isDryRun: Bool
    private let checksMemory: Bool
    private let options: [String]

    init(_ service: ShardService, _ values: Values) {
        (self.service, isShown, isDryRun) = (service, !values[Tool.json], values[ShardOptions.dryRun])
        checksMemory = !values[ShardOptions.ignoreMaxmemory]
        options = ["RATE", "\(values[ifGiven: ShardOptions.rate]?.bytes ?? 0)", "MAXPAUSE", "\(values[ShardOptions.maxPause])"]
    }

    /// Waits for the moves under way, and returns the state of all shards, in which each slot has one owner.
    func settled() throws(Failure) -> [ShardProgress] {
        try service.wait(orFail: "the shards don't agree on their slots; see 'kvctl shard list'") {
            () throws(Failure) -> [ShardProgress]? in
            var all: [ShardProgress] = try service.progress()
            while let busy = all.first(where: { !$0.isIdle }) {
                if isShown {
                    Console.output("waiting for the move of \(busy.move.title), at its own rate; 'kvctl shard abort' stops it…\n")
                }
                _ = try waitUntilIdle(busy.shard)
                all = try service.progress()
            }
            let covered: SlotSet = SlotSet(all.flatMap(\.slots.ranges))
            return covered == .all && all.reduce(0) { $0 + $1.slots.count } == KeySlot.count ? all : nil
        }
    }

    /// Prints the plan and, unless this is a dry run, executes it. Returns the JSON fields of the result.
    func run(_ moves: [PlannedMove], sizes: SlotSizes) throws(Failure) -> Fields {
        let rows: [Fields] = moves.map { move in
            [
                "source": Column("FROM", move.source),
                "target": Column("TO", move.target),
                "slots": Column("SLOTS", move.slots, text: "\(move.slots.count)"),
                "keys": Column("KEYS", sizes.keys(in: move.slots)),
                "bytes": Column("DATA", bytes: sizes.bytes(in: move.slots)),
                nil: Column("RANGES", move.slots.summary),
            ]
        }
        if isShown && !moves.isEmpty { Console.output(TextTable(rows).text) }
        if checksMemory && !moves.isEmpty { try requireMemory(for: moves, sizes: sizes) }
        if isShown && !isDryRun && !moves.isEmpty {
            Console.output("a move that has begun continues if you interrupt kvctl; 'kvctl shard abort' stops it\n")
        }
        for (number, move) in zip(1..., moves) where !isDryRun {
            let began: Instant = monotonicNow()
            try execute(move)
            let seconds: String = fixed(Double((monotonicNow() - began).rawValue) / 1e9, 1)
            let title: String = "\(counted(move.slots.count, "slot")) from shard \(move.source) to \(move.target)"
            if isShown { Console.output("moved \(title) in \(seconds) s (\(number) of \(moves.count))\n") }
        }
        if isShown && isDryRun { Console.output("this was a dry run; nothing was changed\n") }
        return ["dryRun": isDryRun, "moves": rows]
    }

    private func requireMemory(for moves: [PlannedMove], sizes: SlotSizes) throws(Failure) {
        let limit: String? = try service.ask(service.firstShard, ["CONFIG", "GET", "maxmemory"]).value(named: "maxmemory")?.text
        let excess: String? = MoveCapacity.excess(
            of: moves, slotBytes: sizes.bytes, shardBytes: try service.progress().map(\.bytes),
            limit: limit.flatMap { Int($0) } ?? 0)
        if let excess { throw Failure("\(excess); nothing was moved. Raise maxmemory, delete keys, or pass --ignore-maxmemory") }
    }

    private func execute(_ move: PlannedMove) throws(Failure) {
        var attempts: Int = 0
        var failure: String = ""
        var isPassing: Bool = true
        while try !hasArrived(move) {
            let reason: String = failure.isEmpty ? "shard \(move.source) did not confirm it" : failure
            if attempts == MoveRunner.attemptsMax || !isPassing {
                throw Failure(
                    "the move from shard \(move.source) to \(move.target) failed after \(counted(attempts, "attempt")): \(reason)\n"
                        + "Its slots stay in shard \(move.source); remove the cause, and run the command again. --max-pause allows a longer pause"
                )
            }
            if attempts > 0 {
                Console.error("the move from shard \(move.source) to \(move.target) is started again, because \(reason)\n")
                poll(nil, 0, Int32(100 << attempts))
            }
            attempts += 1
            (failure, isPassing) = try attempt(move)
        }
    }

    /// Waits until neither shard is in a move, and returns whether the target has the slots.
    private func hasArrived(_ move: PlannedMove) throws(Failure) -> Bool {
        try service.wait(orFail: "some of the slots \(move.slots.summary) have moved elsewhere; run the command again") {
            () throws(Failure) -> Bool? in
            let (source, target): (ShardProgress, ShardProgress) = (
                try waitUntilIdle(move.source), try waitUntilIdle(move.target)
            )
            if move.slots.subtracting(target.slots).isEmpty { return true }
            return move.slots.subtracting(source.slots).isEmpty ? false : nil
        }
    }

    /// Returns why the move failed. That is empty if it succeeded, or if its outcome is unknown.
    private func attempt(_ move: PlannedMove) throws(Failure) -> (failure: String, isPassing: Bool) {
        let words: [String] = ["KV.SHARD", "MOVE", "\(move.slots)", "\(move.target)"] + options
        let reply: Reply? = try service.send(move.source, words)
        guard case .integer(let id)? = reply else {
            if let reply, reply.errorCode == .noPermission { throw ShardService.refusal(reply, by: move.source) }
            // The shard may be busy, or an earlier attempt with an unknown outcome may have moved the slots.
            return (reply?.errorCode == .generic ? reply?.errorMessage ?? "" : "", true)
        }
        // A new leader may not have applied the start yet.
        let deadline: Instant = monotonicNow() + MoveRunner.appearanceTimeout
        while true {
            let last: ShardProgress.Move = try waitUntilIdle(move.source).move
            if last.id == id && last.source == move.source.rawValue {
                return (last.failure, last.failure.isEmpty || MoveRunner.passingFailures.contains(where: last.failure.contains))
            }
            if monotonicNow() >= deadline { return ("", true) }
            poll(nil, 0, 20)
        }
    }

    /// It has no time limit, because a move may be large and its rate low. It fails if either shard stays without a leader.
    private func waitUntilIdle(_ shard: ShardID) throws(Failure) -> ShardProgress {
        var bar: ProgressBar = ProgressBar("moving", isWanted: isShown)
        defer { bar.clear() }
        var nextLookAtPeer: Instant = monotonicNow() + .milliseconds(1000)
        while true {
            let progress: ShardProgress = try service.progress(of: shard)
            if progress.isIdle { return progress }
            let move: ShardProgress.Move = progress.move
            bar.show(status: move.status)
            if monotonicNow() >= nextLookAtPeer && move.phase != "cleaning" {
                _ = try service.progress(of: ShardID(move.source == shard.rawValue ? move.target : move.source))
                nextLookAtPeer = monotonicNow() + .milliseconds(1000)
            }
            poll(nil, 0, 25)
        }
    }
}
