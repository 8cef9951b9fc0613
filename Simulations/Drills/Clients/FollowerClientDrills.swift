import Base
import Node

@testable import Simulator

/// Clients of a follower whose peers are slow or gone.
final class FollowerClientDrills: DialogueDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("slowLeader", slowLeader), exercise("replicaProbes", replicaProbes),
            exercise("outage", outage) {
                ($0.noLeaderGrace, $0.cachesWithoutLeader) = (.milliseconds(300), .milliseconds(100))
                $0.limits.proposalBytesMax = 500
            },
            exercise("skippedEntries", skippedEntries) { ($0.stateFiles.logBytesMin, $0.stateFiles.tailBytes) = (128 << 10, 0) },
            exercise("interruptedScript", interruptedScript) {
                ($0.stateFiles.logBytesMin, $0.stateFiles.tailBytes, $0.scriptSlice) = (128 << 10, 0, 200)
            },
            exercise("peerAddresses", peerAddresses) { $0.takesSnapshots = false },
            exercise("leaderChanges", leaderChanges) { ($0.server.clientAddress, $0.server.clientPort) = ("0.0.0.0", 7_000) },
            exercise("heldReplies", heldReplies),
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {}

    private var peers: [Machine] { machines.filter { $0 !== server } }

    private func compactLog() throws(Violation) {
        for _ in 0..<4 {
            try write(at: leader, bytes: 50_000, within: keepaliveInterval)
            try ask(leader, "SAVE", gives: .ok, within: keepaliveInterval)
        }
    }

    /// A write waits for the reads of an earlier turn, a local read does not, and another node's client id is refused.
    func slowLeader() throws(Violation) {
        try play(
            """
            b: KV.CONSISTENCY LOCAL & GET k -> +OK & nil & (nothing)
            hold
            a: GET k -> (nothing)
            a: GET k | SET k v
            c: GET k
            c leaves
            b: GET k -> nil
            release
            a -> 2× nil & +OK
            hold
            """)
        let hash: String = try ask(leader, "SCRIPT LOAD return(redis.call('incr','n'))", within: keepaliveInterval).plain
        try play(
            """
            a: EVALSHA \(hash) 0 & GET n -> (nothing)
            a: GET n & EVALSHA \(hash) 0 & PING
            release
            a -> :1 & 2× 1 & :2 & +PONG
            """)
        let (own, other): (Int, Int) = (server.number * 100_000, leader.number * 100_000)
        for number in [other, other + 99_999, other + 100_000_000] {
            try play(
                """
                a: CLIENT KILL ID \(number) & CLIENT UNBLOCK \(number) & CLIENT TRACKING ON REDIRECT \(number)
                a -> 3× -ERR client \(number) is a connection of node \(leader.id), and this is node \(server.id);…
                """)
        }
        try play("a: CLIENT KILL ID \(own) & CLIENT UNBLOCK 400000 -> 2× :0")
    }

    /// WAIT asks each peer once and only for more than a quorum, repeats a lost probe after 100 ms, and ends on time.
    func replicaProbes() throws(Violation) {
        let silent: [Machine] = peers.filter { $0 !== leader }
        func probes(_ expected: ClosedRange<Int>) throws(Violation) {
            let count: Int = exchange(&wire.frames, with: []).count { $0.type == .logProbe && $0.from == server.index }
            try require(expected.contains(count), "the node sends \(count) probes, expected \(expected)")
        }
        try play(
            """
            a: INCR n & WAIT 1 0 & WAITAOF 0 1 9 | -> :1 & :1 & [:1 :1]
            a: WAIT 1 0 -> :1
            """)
        try probes(0...0)
        try play("a: INCR n | WAIT 2 0 -> :2 & :2")
        try probes(2...2)
        holdFrames(from: silent, true)
        try play(
            """
            mark
            a: WAIT 2 99
            b: WAITAOF 0 2 0
            b has flags=b
            a after 99 -> :1
            """)
        try probes(2...2)
        try play(
            """
            a: INCR n & WAIT 2 0 -> :3 & (nothing) & (nothing)
            d: PING -> +PONG
            """)
        try probes(2...2)
        holdFrames(from: silent, false)
        try play(
            """
            b -> [:1 :2]
            a -> :2
            a: WAIT 3 20 -> (nothing)
            """)
        try crash(silent[0])
        try play(
            """
            wait 18
            a -> :1
            c: WAIT 3 0 -> (nothing)
            c leaves
            """)
        try ask(leader, "WAIT 1 0", gives: .integer(2))
    }

    /// In each outage, caches are flushed once, waiting reads are refused on time, and only clients with unknown outcomes close.
    func outage() throws(Violation) {
        try play("d: HELLO 3 & CLIENT TRACKING ON -> %… & +OK & (nothing)")
        for round in 1...2 {
            try play("c: SUBSCRIBE c -> [subscribe…")
            for peer in peers { try crash(peer) }
            try expect("the loss of the leader", within: raft.electionTimeoutMax * 3) { server.node?.raftLeader == nil }
            try play(
                """
                mark
                a: GET k
                b: SET k <600>
                e: DEL k
                wait 97
                a: GET k
                d -> (nothing)
                wait 3
                admin: PING -> +PONG
                d -> >[invalidate _]
                a after 300 -> -CLUSTERDOWN… & (nothing)
                d: MULTI & GET k & EXEC & MULTI & DEL k & EXEC -> 2× +… & -EXECABORT…CLUSTERDOWN… & 2× +… & -EXECABORT…
                d: GET k & DEL k -> 2× -CLUSTERDOWN…
                b -> (close)
                c -> (close)
                e -> -CLUSTERDOWN…
                warning closed 1 client connections with commands in flight…
                wait 97
                a -> -CLUSTERDOWN…
                """)
            try require(server.node?.clientsClosedForUnknownOutcome == UInt64(round), "a close is not counted once")
            for peer in peers { try simulation.nodeDriver.start(peer) }
            try elect()
            try wait(promptly)
        }
    }

    /// A state file closes the clients whose replies it has skipped, keeps those that still block, and flushes caches.
    func skippedEntries() throws(Violation) {
        try play(
            """
            d: HELLO 3 & CLIENT TRACKING ON -> %… & +OK
            c: BLPOP served 0
            e: BLPOP l 0 -> (nothing) & (nothing)
            hold
            a: INCR n & PING
            b: BLPOP l 0 -> (nothing) & (nothing)
            """)
        try ask(leader, "RPUSH served x", gives: .integer(1), within: keepaliveInterval)
        simulation.network.isolate([server.index])
        try play(
            """
            a: INCR m
            f: INCR later
            """)
        try compactLog()
        simulation.network.healPartition()
        try expect("a state file", within: .milliseconds(3_000)) { server.node?.stateFilesInstalled == 1 }
        try play(
            """
            a -> (close)
            c -> (close)
            f -> :1
            d -> >[invalidate _]
            warning closed 2 clients: their commands were executed while this node was lagging…
            info clients blocked_clients=2
            d: RPUSH l x y -> :2
            e -> [l x]
            b -> [l y]
            """)
        try require(server.node?.clientsClosedForUnknownOutcome == 2, "the closes are not counted")
    }

    /// A read-only script restarts on an installed state file, and the refusal of a later read does not overtake its reply.
    func interruptedScript() throws(Violation) {
        try play(
            """
            a: EVAL_RO 'while redis.call("dbsize") == 0 do end return ARGV[1]' 0 done & GET k
            script runs
            hold
            """)
        server.pausedUntil = world.time + .milliseconds(100)
        // Slow turns keep the script from taking much CPU time.
        server.harness.observe = { [unowned self] _ in server.pausedUntil = world.time + .milliseconds(1) }
        simulation.network.dropPeerConnections(server.index)
        try compactLog()
        try expect("a state file", within: .milliseconds(1_000)) { server.node?.stateFilesInstalled == 1 }
        server.harness.observe = nil
        try play(
            """
            a -> done & nil
            a: CONFIG SET busy-reply-threshold 0 & EVAL_RO 'while true do end' 0 & GET k -> +OK
            script runs
            """)
        for peer in peers { try crash(peer) }
        try play(
            """
            wait 1
            a: GET k & PING -> (nothing)
            skip 5000
            a -> (nothing)
            b: SCRIPT KILL -> +OK
            a -> -ERR Script killed… & nil & -CLUSTERDOWN… & +PONG
            """)
        for peer in peers { try simulation.nodeDriver.start(peer) }
        try elect()
    }

    /// A peer's client address is shown only if it is well-formed, and in a form that a client of this node can reach.
    func peerAddresses() throws(Violation) {
        let longest: String = filler("h", count: 255) + ":1"
        let hidden: [String] = ["h:0", "h", ":1", "[]:1", "[hh:1", "hh]:1", "a b:1", "a\u{7F}:1", "a,b:1", "h" + longest]
        let loopback: [String] = ["localhost:1", "[::1]:1", "127.0.0.2:1", "[::ffff:127.0.0.1]:1"]
        var table: [(sent: String, shown: String)] = (hidden + loopback).map { ($0, "") }
        table += ["!~:65535", "[::2]:1", longest].map { ($0, $0) }
        table += ["0.0.0.0:2", "[::]:2", "*:2"].map { ($0, "machine\(leader.id):2") }
        let sender: Machine = leader
        for (sent, shown) in table {
            _ = sender.node?.send(.clientAddress, Array(sent.utf8), to: server.id, into: &sender.effects)
            world.requestTurn(sender, at: world.time)
            try wait(.microseconds(200))
            try require(Fields(try client("a").ask("KV.MEMBER LIST").items[sender.index]), ["client": shown])
        }
    }

    /// Each new leader is announced once to Sentinel clients, and sends commits to a node with tracking clients at once.
    func leaderChanges() throws(Violation) {
        let (sentinel, cluster): (Terminal, Terminal) = (try open(server, .sentinel), try open(server, .cluster))
        for terminal in [sentinel, cluster, try client("a")] { try terminal.check(["SUBSCRIBE +switch-master": "[sub…"]) }
        try play("b: HELLO 3 & CLIENT TRACKING ON -> %… & +OK")
        for target in peers.filter({ $0 !== leader }) + [server] {
            let change: String = "machine\(leader.id) 7000 \(target === server ? "…" : "machine\(target.id)") 7000"
            try ask(leader, "KV.TRANSFER-LEADER \(target.id)", gives: .ok)
            for terminal in [sentinel, try client("a")] { try terminal.expect("[message +switch-master … \(change)]") }
            try play("b: GET k -> … & (nothing)")
            try ask(leader, "SET k v", gives: .ok)
            try play("b -> >[invalidate [k]]")
        }
    }

    /// A strict snapshot holds replies, closes and HTTP responses until its last marker, and then releases each once.
    func heldReplies() throws(Violation) {
        for request: UInt64 in 1...2 {
            try play(
                """
                c stops
                c: PING -> (nothing)
                hold
                a: KV.SNAPSHOT TAKE STRICT -> (nothing)
                c reads -> (nothing)
                """)
            world.post(.event(.httpRequest(HTTPRequestID(request), path: "/none")), to: server)
            try play("b: QUIT -> (nothing)")
            try require(server.harness.responses.isEmpty, "an HTTP response leaves during a strict snapshot")
            try play(
                """
                release
                b -> +OK & (close)
                c -> +PONG
                a -> …
                wait 50
                """)
            try require(Array(exchange(&server.harness.responses, with: [:]).keys) == [request], "wrong HTTP responses")
        }
    }
}
