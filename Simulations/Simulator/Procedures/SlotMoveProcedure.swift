import Base
import Database
import Node

/// KV.ONCE ids lose their replies before a slot move has sent them. The target must still know every id.
final class SlotMoveProcedure: Procedure {
    override class var name: String { "slotMove" }
    override class var needsShards: Bool { true }

    override class func configure(_ options: inout RunOptions) {
        options.node.moveStep.visits = 4
    }

    override func perform() throws(Violation) {
        let source: ShardID = random.choice(of: options.shards)
        let target: ShardID = random.choice(of: options.shards.filter { $0 != source })
        hasFaults = false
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
