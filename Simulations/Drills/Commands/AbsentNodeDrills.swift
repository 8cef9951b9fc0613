import Base
import Consensus
import Database
import Node

@testable import Simulator

/// The blocked clients, pending deliveries and subscribers of a node that the leader can't reach.
final class AbsentNodeDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("crashed", crashed), exercise("crashedGuest", crashed) { ($0.shardCount, $0.nodeCount) = (2, 1) },
            exercise("kindsOfClients", kindsOfClients),
            exercise("lease", lease) { $0.deliveryRequeueTimeout = .milliseconds(1_200) }, exercise("claims", claims),
            exercise("newLeader", newLeader),
            exercise("removed", removed) { ($0.changesMembers, $0.takesSnapshots) = (true, false) },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.absenceTimeout, options.deliveryRequeueTimeout, options.raft.thrifty) = (
            .milliseconds(50), .milliseconds(600), false
        )
    }

    /// An element that a dead node can't know of is requeued after the absence timeout, and any other after the requeue timeout.
    func crashed() throws(Violation) {
        let victim: Machine = world.options.isSharded ? leader(of: 1) : anyFollower()
        let (client, list): (Terminal, String) = (try open(leader), world.options.isSharded ? key("l", in: 0) : "l")
        for _ in 0..<3 { try waiter("BLPOP \(list) 100", at: victim, isSlow: true) }
        try require(try info(leader, "clients"), ["total_blocking_keys": 1, "clients_in_timeout_table": 0])
        try client.check(["RPUSH \(list) known": ":1"])
        try wait(promptly)
        try crash(victim)
        let start: Instant = world.time
        try wait(promptly)
        try client.check(["RPUSH \(list) unknown": ":1"])
        let before: UInt64 = itemCount
        try expect("the absence", at: start + nodeOptions.absenceTimeout) { state.isAbsent(victim.id) }
        try client.check(["LRANGE \(list) 0 -1": "[unknown]"])
        try require(try info(leader, "clients"), ["total_blocking_keys": 0])
        try require(try loadedState().isAbsent(victim.id), "a state file loses the absence")
        try expect("the requeue", at: start + nodeOptions.deliveryRequeueTimeout) { !state.hasPendingDeliveries(victim.id) }
        try client.check(["LRANGE \(list) 0 -1": "[known unknown]"])
        try wait(.milliseconds(550))
        try same(itemCount - before, 2, "declarations")
        try expectLog(leader, .notice, "no link to node \(victim.id): its blocked clients are skipped")
        try simulation.nodeDriver.start(victim)
        try expect("the return", within: nodeOptions.dialRetryMax + keepaliveInterval * 2) { !state.isAbsent(victim.id) }
        try expectStored([.waiter: 0, .absentNode: 0])
        try elect()
    }

    /// Only a node with subscribers or blocked clients is declared absent, and its restart removes all its clients unasked.
    func kindsOfClients() throws(Violation) {
        let victim: Machine = anyFollower()
        try open(leader).check(["WATCH k": "+OK", "CONFIG SET notify-keyspace-events K$": "+OK"])
        for command in ["INCR n", "WATCH k", "SUBSCRIBE __keyspace@0__:a", "PSUBSCRIBE *:a"] {
            try open(victim).ask(command)
            // Declarations for one node are at least 500 ms apart.
            if command.hasPrefix("P") { try wait(.milliseconds(500)) }
            try settle()
            takeInternalCommands()
            try crash(victim)
            try wait(nodeOptions.absenceTimeout)
            let (isSubscribed, kept): (Bool, Int) = (command.hasSuffix(":a"), values(of: .history, in: state).count)
            if isSubscribed {
                try expectInternal(.contactLost, .contactLost, .contactLost, .nodeAbsent)
            } else {
                try expectInternal()
            }
            try open(leader).check(["MSET a 1 b 1 c 1": "+OK", "PUBLISH __keyspace@0__:a m": ":0"])
            try expectStored([.history: kept + (isSubscribed ? 2 : 1)])
            try restart(victim)
            try expectStored([.watch: 1, .subscription: 0, .absentNode: 0, .deliveryProgress: 0])
            let returns: Int = takeInternalCommands().count
            try require(returns <= (isSubscribed ? 2 : command == "INCR n" ? 0 : 1), "a restart takes \(returns) items")
        }
    }

    /// A node with blocked clients renews its lease, so it sends an element without a claim.
    func lease() throws(Violation) {
        let (victim, client): (Machine, Terminal) = (anyFollower(), try open(leader))
        let blocked: Terminal = try waiter("BLPOP l 0", at: victim)
        takeInternalCommands()
        wire.frames = []
        try wait(nodeOptions.deliveryRequeueTimeout)
        let renewals: [Int] = wire.frames.filter { if case .readIndexRequest = $0.body { true } else { false } }.map(\.from)
        try same(renewals, [victim.index, victim.index], "renewals, each at the first keepalive after a quarter of the timeout")
        try client.check(["RPUSH l a": ":1"])
        try blocked.expect("[l a]")
        try expectInternal(.deliveriesConfirmed)
    }

    /// After a pause, a node claims an element before sending it, and doesn't send one that was requeued.
    func claims() throws(Violation) {
        let victim: Machine = anyFollower()
        let (client, blocked): (Terminal, Terminal) = (try open(leader), try open(victim))
        for (pause, hasData) in [(UInt64(310), false), (310, true), (1_500, false)] {
            if hasData { try client.check(["RPUSH l b": ":1"]) }
            blocked.send("BLPOP l 0")
            try expect("the node to take the command", within: promptly) { blocked.link.pipes[0].inFlight == 0 }
            try wait(hasData ? .microseconds(80) : promptly)
            victim.pausedUntil = world.time + .milliseconds(pause)
            if !hasData { try client.check(["RPUSH l b": ":1"]) }
            if pause == 1_500 { break }
            try wait(.milliseconds(pause))
            try blocked.expect("[l b]", within: raft.heartbeatInterval + promptly)
            try expectStored([.pendingDelivery: 0])
            try same(takeInternalCommands().count { $0[0] == InternalCommand.claimDelivery.rawValue }, 1, "claims")
        }
        try wait(promptly)
        simulation.network.partition.cut(from: leader.index, to: victim.index, bothWays: true)
        try wait(.milliseconds(1_500))
        simulation.network.healPartition()
        try blocked.expectClose(within: .milliseconds(3_000))
        try expectLog(victim, .notice, "closed client \(blocked.address): the element popped for it is put back…")
        try client.check(["LRANGE l 0 -1": "[b]"])
        try expect("the return", within: keepaliveInterval + promptly) { !state.isAbsent(victim.id) }
    }

    /// A new leader counts the requeue timeout from its election, because it doesn't know what its predecessor has sent.
    func newLeader() throws(Violation) {
        let old: Machine = leader
        try ask(old, "RPUSH l a", gives: .integer(1))
        try waiter("BLPOP l 0", isSlow: true)
        try settle()
        try crash(old)
        try expect("a leader", within: raft.electionTimeoutMax * 5) { world.leader() != nil }
        try expect("the requeue", at: world.time + nodeOptions.deliveryRequeueTimeout) { !state.hasPendingDeliveries(old.id) }
        try expectLog(leader, .notice, "no link to node \(old.id): its blocked…")
        try require(!takeLog(of: followers[0]).contains { $0.hasSuffix("skipped") }, "a follower declares an absence")
    }

    /// The clients of a removed node are skipped, then lose their elements, and are dropped last, with one item for each step.
    func removed() throws(Violation) {
        let victim: Machine = anyFollower()
        try open(victim).check(["RPUSH l a": ":1", "WATCH k": "+OK"])
        for _ in 0..<2 { try waiter("BLPOP l 0", at: victim, isSlow: true) }
        takeInternalCommands()
        try crash(victim)
        let start: Instant = world.time
        try ask(leader, "KV.MEMBER REMOVE \(victim.id)", gives: .ok)
        try expect("the absence", at: start + nodeOptions.absenceTimeout) { state.isAbsent(victim.id) }
        try expect("the requeue", at: start + nodeOptions.deliveryRequeueTimeout) { !state.hasPendingDeliveries(victim.id) }
        try expect("the cleanup", at: world.time + .microseconds(499_500), slack: .milliseconds(1)) { !state.isAbsent(victim.id) }
        try expectStored([.waiter: 0, .watch: 0])
        try wait(.milliseconds(550))
        try expectInternal(.nodeAbsent, .nodeAbsent, .nodeRemoved)
    }
}
