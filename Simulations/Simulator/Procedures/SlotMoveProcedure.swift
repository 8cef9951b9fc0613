import Base
import Database
import Node

/// Arranges the races between a slot move and its clients that are too rare in a main run.
final class SlotMoveProcedure: Procedure {
    override class var name: String { "slotMove" }
    override class var needsShards: Bool { true }

    private var source: ShardID = .first
    private var target: ShardID = .first

    override class func configure(_ options: inout RunOptions) {
        options.node.moveStep.visits = 4
        options.node.noLeaderGrace = .milliseconds(1_000)
    }

    override func perform() throws(Violation) {
        source = random.choice(of: options.shards)
        target = random.choice(of: options.shards.filter { $0 != source })
        for step in [refuseBouncedWatch, dropMovingReplies] { try performSome(of: [step]) }
    }

    /// A follower misses a move, and can't reach its target. It must refuse the bounced WATCH, and abort the transaction.
    private func refuseBouncedWatch() throws(Violation) {
        guard let follower = follower(in: source) else { return }
        let (client, moving): (Client, String) = (try connect(to: follower), "watched" + world.tag(in: source, number: 1))
        for machine in world.group(target) {
            simulation.network.partition.cut(from: follower.index, to: machine.index, bothWays: true)
        }
        try wait(for: "the refusal of writes for shard \(target)") { () throws(Violation) in
            try replies(of: send([words("DEL \(key("probe", in: target))")], to: follower)).contains(where: world.isRefusal)
        }
        // WATCH is bounced only after another command.
        write(["SET \(moving) a", "WATCH \(moving)"], to: client)
        try move(moving, from: source, to: target) {
            follower.pausedUntil = time + .milliseconds(100)
            return movePhase(of: source) == .cleaning
        }
        for command in ["SET", "WATCH"] { try receive("-CLUSTERDOWN", by: client, after: "a bounced \(command)") }
        try converse(client, ["MULTI": "OK", "SET \(key("staying", in: source)) a": "QUEUED", "EXEC": "null"])
        simulation.network.healPartition()
        try expect("GET \(moving)", "null", at: [follower])
        noteReached("bouncedWatchRefused")
    }

    /// KV.ONCE ids lose their replies before the move has sent them. The target must still know every id.
    private func dropMovingReplies() throws(Violation) {
        let (client, counter): (Client, String) = (
            try connect(to: random.choice(of: world.group(source))), key("count", in: source)
        )
        func command(_ id: Int) -> String { "KV.ONCE \(id) INCR \(counter)" }
        try expect("CONFIG SET once-max-replies 1", "OK")
        try move(counter, from: source, to: target) { movePhase(of: source) == .copying }
        var (count, wasCatchingUp): (Int, Bool) = (0, false)
        while count < 160, let phase = movePhase(of: source), phase == .copying || phase == .catchingUp {
            wasCatchingUp = wasCatchingUp || phase == .catchingUp
            write((1...16).map { command(count + $0) }, to: client)
            for id in 1...16 { try receive("\(count + id)", by: client, after: "KV.ONCE") }
            count += 16
        }
        _ = try simulation.advance(by: Self.waitMax) { movePhase(of: source) != .copying }
        // This phase outlasts a step only if several stored replies have changed.
        wasCatchingUp = wasCatchingUp || movePhase(of: source) == .catchingUp
        try settle()
        try require(world.owner(of: Array(counter.utf8), in: world.finalStates) == target, "the move has failed")
        write((1...count).map(command), to: client)
        for id in 1...count {
            let reply: Reply = try read(client) ?? .null
            try require(
                reply.plain == "\(id)" || reply.isError("ERR the command with this id was executed"),
                "the retry of KV.ONCE \(id) is answered with \(reply)")
        }
        if wasCatchingUp { noteReached("movingReplyDropped") }
    }
}
