import Base
import Commands
import Database
import Node
import RESP
import ReferenceModel
import Structures

/// Brings about orders of events across shards that need several coincidences in a random run. Most steps hold back the messages
/// from one shard to another, and act in the gap. Their checks hold for any timing, so a missed gap is no failure.
final class InterleavingProcedure: Procedure {
    override class var name: String { "interleavings" }
    override class var needsShards: Bool { true }

    override class func configure(_ options: inout RunOptions) {
        options.shardCount = 3
        options.delay = .microseconds(100)...Nanoseconds.microseconds(300)
        options.wallOffsetMax = 200_000
    }

    /// Enough for several commits, in ms.
    private static let gap: UInt64 = 40
    /// Too long for the socket of a client that has stopped reading.
    private static let element: String = String(repeating: "e", count: 64)

    /// The shards other than shard 0, in an order that is drawn for each step.
    private var one: ShardID = ShardID(1)
    private var other: ShardID = ShardID(2)
    private var tagCount: Int = 0

    override func perform() throws(Violation) {
        hasFaults = false
        // This is refused until the node knows the cluster versions of all shards.
        try wait(for: "a limit on KV.ONCE replies") { () throws(Violation) in try ask("CONFIG SET once-max-replies 2") == .ok }
        var steps: [() throws(Violation) -> Void] = [
            changeKeysAfterReadMarks, readDuringFlush, requeueIntoLockedKey, requeueAfterMove, writeAfterRuleCheck,
            changeRulesDuringTransaction, retryAfterTwoMoves,
        ]
        random.permute(&steps)
        for step in steps {
            hasFaults = false
            for client in clients { simulation.connections.disconnect(client) }
            try settle()
            if random.chance(1, in: 2) { swap(&one, &other) }
            try step()
        }
    }

    // MARK: reads

    /// Every replica must report a key as changed since a `ReadMark`, whichever way it was changed.
    private func changeKeysAfterReadMarks() throws(Violation) {
        let key: String = "marked{\(newTag(in: one))}"
        let arguments: Arguments = Arguments()
        arguments.replace(with: words(random.choice(of: ["GET", "MGET", "EXISTS"]) + " " + key))
        guard case .command(let read) = CommandTable.standard.resolve(arguments) else { unreachable("the read is valid") }
        let changes: [[String]] = [
            ["SET \(key) 1"], ["INCR \(key)", "APPEND \(key) 1", "SETRANGE \(key) 0 2", "SET \(key) 2", "SETBIT \(key) 0 1"],
            ["DEL \(key)", "GETDEL \(key)", "RENAME \(key) \(key)2", "MOVE \(key) 1", "PEXPIREAT \(key) 1"], ["INCR \(key)"],
            ["FLUSHALL", "FLUSHDB", "SWAPDB 0 2"],
        ]
        for choices in changes {
            let states: [StateMachine] = world.group(one).compactMap { $0.node?.machine }
            let marks: [ReadMark?] = states.map { $0.readMark(identity: Digest()) }
            let change: String = random.choice(of: choices)
            let reply: Reply = try ask(change)
            try require(!reply.isError, "\(change) is answered with \(reply)")
            try settle()
            // A node may have replaced its state by a state file.
            for (state, old) in zip(states, marks) where members.contains(where: { $0.node?.machine === state }) {
                guard let old, let current = state.readMark(identity: Digest()) else { continue }
                try require(state.hasChanged(read, arguments, database: 0, since: old, current), "a read mark misses \(change)")
            }
        }
    }

    /// Once a client has seen a flush in one shard, no client sees an old key in another.
    private func readDuringFlush() throws(Violation) {
        let (early, late): (String, String) = ("flushed{\(newTag(in: .first))}", "flushed{\(newTag(in: one))}")
        try expect("MSET \(early) old \(late) old", "OK")
        try settle()
        let flush: Client = try beginTransaction(random.choice(of: ["FLUSHALL", "FLUSHDB", "SWAPDB 0 3"]), home: .first)
        let firstRead: Client = start("GET \(early)", in: .first)
        try wait(Self.gap)
        let wasFlushed: Bool = firstRead.unshownReplies == [.null]
        let secondRead: Client = start("GET \(late)", in: one)
        try releaseMessages()
        let found: [Reply] = try replies(of: secondRead)
        try require(!wasFlushed || found != [.text("old")], "\(late) is read after the flush has removed \(early)")
        _ = try replies(of: flush)
    }

    // MARK: elements that go back

    /// The script's home works on a copy of the list, which then replaces the original.
    private func requeueIntoLockedKey() throws(Violation) {
        let list: String = "locked{\(newTag(in: one))}"
        let (consumer, origin): (String, Machine) = try popWithoutReading(list)
        let script: Client = try beginTransaction(
            "EVAL \"return redis.call('RPUSH', KEYS[2], 'last')\" 2 home{\(newTag(in: other))} \(list)", home: other)
        try expect("CLIENT KILL ADDR \(consumer)", "1", at: [origin])
        try releaseMessages()
        _ = try replies(of: script)
        try expectRequeue(into: list)
    }

    private func requeueAfterMove() throws(Violation) {
        let tag: String = newTag(in: one)
        let (consumer, origin): (String, Machine) = try popWithoutReading("moved{\(tag)}")
        try move(tag, from: one, to: random.choice(of: [.first, other]))
        try expect("CLIENT KILL ADDR \(consumer)", "1", at: [origin])
        try expectRequeue(into: "moved{\(tag)}")
    }

    /// Leaves a pending delivery. Returns the client's address and node.
    private func popWithoutReading(_ list: String) throws(Violation) -> (String, Machine) {
        try expect("RPUSH \(list) \(Self.element) second", "2")
        let origin: Machine = random.choice(of: world.group(one))
        let consumer: Client = try connect(to: origin)
        stopReading(consumer)
        write(["BLPOP \(list) 0"], to: consumer)
        try wait(for: "a pop from \(list)") { () throws(Violation) in try ask("LLEN \(list)") == .integer(1) }
        return ("client:\(consumer.link?.number ?? 0)", origin)
    }

    private func expectRequeue(into list: String) throws(Violation) {
        try wait(for: "the element that goes back into \(list)") { () throws(Violation) in
            try ask("LRANGE \(list) 0 1").texts == [Self.element, "second"]
        }
    }

    // MARK: changes of the rules

    private func writeAfterRuleCheck() throws(Violation) {
        let key: String = "checked{\(newTag(in: one))}"
        try pin(key, to: newTag(in: other))
        try run { $0.internals.ruleChange.phase == .checking }
        holdMessages(from: .first, to: one)
        try run { $0.internals.ruleChange.phase == .checked }
        try expectSurvival(of: key, writtenBy: start("SET \(key) kept", in: one))
    }

    private func changeRulesDuringTransaction() throws(Violation) {
        let key: String = "drained{\(newTag(in: one))}"
        let writer: Client = try beginTransaction("MSET home{\(newTag(in: other))} 1 \(key) kept", home: other)
        try pin(key, to: newTag(in: .first))
        try run { $0.internals.ruleChange.phase == .draining || $0.internals.ruleChange.phase == .holding }
        try expectSurvival(of: key, writtenBy: writer)
    }

    /// From cluster version 7 on, the rule is for all keys with this key's hash tag.
    private func pin(_ key: String, to tag: String) throws(Violation) {
        try ask("KV.SHARD PLACE PIN \(key) \(tag)", at: world.group(.first))
    }

    /// The change may succeed or fail, but it must not hide an acknowledged write.
    private func expectSurvival(of key: String, writtenBy writer: Client) throws(Violation) {
        try releaseMessages()
        let isAcknowledged: Bool = try replies(of: writer) == [.ok]
        try waitForLayout()
        if isAcknowledged { try expect("GET \(key)", "kept") }
    }

    /// KV.ONCE ids follow their key, with or without their replies, even if a rule has given it another slot. The first shard's
    /// clock is the furthest ahead, so its ids from before the change look newer than the change to the others.
    private func retryAfterTwoMoves() throws(Violation) {
        let route: [ShardID] = options.shards.sorted { clockOffset(of: $0) > clockOffset(of: $1) }
        let tag: String = newTag(in: route[0])
        let (pinned, plain): (String, String) = ("ticket{\(newTag(in: route[0]))}", "paid{\(tag)}")
        var executed: [(command: String, reply: String)] = []
        func increment(_ key: String, times: Int) throws(Violation) {
            for count in 1...times {
                let command: String = "KV.ONCE \(key)\(count) INCR \(key)"
                try expect(command, "\(count)")
                executed.append((command, "\(count)"))
            }
        }
        try increment(pinned, times: 3)
        try expect("DEL \(pinned)", "1")
        try wait(for: "a rule for \(pinned)") { () throws(Violation) in
            try pin(pinned, to: tag)
            try waitForLayout()
            return World.pinnedTag(of: Array(pinned.utf8), world.finalState(of: .first).internals.rules.all) != nil
        }
        try increment(plain, times: random.choice(of: [1, 4]))
        hasFaults = true
        try move(tag, from: route[0], to: route[2])
        try move(tag, from: route[2], to: route[1])
        hasFaults = false
        for (command, first) in executed {
            let reply: Reply = try ask(command)
            try require(reply.plain == first || reply.isError(Model.droppedReplyError), "a retry of \(command) gets \(reply)")
        }
        try expect("EXISTS \(pinned)", "0")
    }

    // MARK: steering

    /// The median of its nodes.
    private func clockOffset(of shard: ShardID) -> Int64 {
        world.group(shard).map(\.clock.wallOffset).sorted()[options.nodeCount / 2]
    }

    /// A tag without braces that no earlier step has moved.
    private func newTag(in shard: ShardID) -> String {
        tagCount += 1
        return options.bareTag(in: shard, number: tagCount)
    }

    private func start(_ command: String, in shard: ShardID) -> Client {
        send([words(command)], to: random.choice(of: world.group(shard)))
    }

    /// Runs until the leader of the shard `one` has such a state, but not for so long that a held link times out.
    private func run(until isReached: (StateMachine) -> Bool) throws(Violation) {
        _ = try simulation.advance(by: .milliseconds(250)) {
            guard let state = world.leader(of: one)?.node?.machine else { return false }
            return isReached(state)
        }
    }

    /// Starts a command across shards. The shard `one` locks and votes, but gets no decision until `releaseMessages`.
    private func beginTransaction(_ command: String, home: ShardID) throws(Violation) -> Client {
        let client: Client = start(command, in: home)
        try run { !$0.areTransactionsIdle }
        holdMessages(from: home, to: one)
        try wait(Self.gap)
        return client
    }

    private func holdMessages(from sender: ShardID, to receiver: ShardID) {
        note("the messages from shard \(sender) to shard \(receiver) are held")
        for from in world.group(sender) {
            for to in world.group(receiver) { simulation.network.partition.cut(from: from.index, to: to.index, bothWays: false) }
        }
    }

    /// The last command first gets time to take effect.
    private func releaseMessages() throws(Violation) {
        try wait(Self.gap)
        simulation.network.healPartition()
    }

    /// Unlike `settle`, this allows pending deliveries.
    private func waitForLayout() throws(Violation) {
        try wait(for: "the end of all moves and changes of the rules") {
            members.allSatisfy { machine in
                guard let node = machine.node, let leader = world.leader(of: machine.shard)?.node else { return false }
                return node.machine.appliedIndex == leader.lastIndex && node.machine.shard?.isChanging == false
            }
        }
    }

    private func move(_ tag: String, from source: ShardID, to target: ShardID) throws(Violation) {
        let slot: Int = World.slot(of: Array(tag.utf8))
        try wait(for: "a move of slot \(slot) to shard \(target)") { () throws(Violation) in
            try ask("KV.SHARD MOVE \(slot) \(target) MAXPAUSE 5000", at: world.group(source))
            try waitForLayout()
            return world.finalState(of: target).shard?.record.slots.owner(ofSlot: slot) == target
        }
    }
}
