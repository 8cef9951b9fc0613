import Base
import Node

@testable import Simulator

/// Logins, their delays, and the record of denials (docs/internals/access.md).
final class LoginDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        func slowElections(_ options: inout RunOptions) {
            (options.nodeCount, options.node.noLeaderGrace) = (3, .milliseconds(1_500))
            (options.raft.electionTimeoutMin, options.raft.electionTimeoutMax) = (.milliseconds(3_000), .milliseconds(4_000))
        }
        return [
            exercise("password", password), exercise("throttle", throttle), exercise("denialLog", denialLog),
            exercise("staleUsers", staleUsers, adjust: slowElections), exercise("outage", outage, adjust: slowElections),
            exercise("earlierRead", earlierRead, adjust: slowElections),
            exercise("busyScript", busyScript) { ($0.node.scriptSlice, $0.node.scriptQuota) = (50, 2_000) },
        ]
    }

    /// A password applies to new and reset connections, whose commands must be small until they log in.
    func password() throws(Violation) {
        let (admin, long): (Terminal, String) = (try open(leader), "DEL " + numbered("k", 10))
        for _ in 0..<2 {
            try expectLog(leader, .warning, "any client…requirepass")
            let early: Terminal = try open(leader, from: "early")
            try admin.check(["CONFIG SET requirepass ''": "+OK", "CONFIG SET requirepass secret": "+OK"])
            try admin.check(["CONFIG GET requirepass": "[requirepass (redacted)]", "INFO persistence": "…access_warning:\r\n"])
            try expectLog(leader, .notice, "audit: CONFIG SET requirepass by…")
            try early.check(["GET a": "-NOAUTH…", long: "-ERR Protocol error: unauthenticated multibulk length"])
            try early.expectClose()
            let (user, late): (Terminal, Terminal) = (try open(leader, from: "user"), try open(leader, from: "late"))
            try user.check(["AUTH a b c": "-ERR syntax…", "HELLO 2 SETNAME auth SETNAME b": "-NOAUTH…"])
            try user.check(["HELLO 2 AUTH default": "-ERR…", "HELLO 2 AUTH auth auth SETNAME n AUTH default secret": "[server…"])
            try user.check([long: ":0", "RESET": "+RESET", "PING": "-NOAUTH…", "AUTH secret": "+OK", "RESET": "+RESET"])
            try user.check([long: "-ERR Protocol error: unauth…"])
            try user.expectClose()
            try admin.check(["CONFIG SET requirepass ''": "+OK", "CONFIG GET requirepass": "[requirepass ]"])
            try admin.check(["ACL SETUSER u": "+OK"])
            try expectLog(leader, .notice, "audit: CONFIG SET requirepass by…")
            try late.check([
                random.choice(of: [long, "DEL " + filler("k", count: 16_385)]): ":0", "ACL LOAD": "-ERR…not configured…",
            ])
        }
    }

    /// The delay after a wrong password doubles from 10 to 250 ms, applies to one host and user, and ends after 10 quiet seconds.
    func throttle() throws(Violation) {
        let (user, wrong, error): (Terminal, String, String) = (try open(leader), "AUTH u x", "-WRONGPASS…")
        try startClock()
        for (time, delay, isLogged) in [
            (0, 10, true), (10_029_900, 40, false), (20_149_900, 10, false), (59_989_900, 10, false), (80_000_000, 10, true),
            (139_990_000, 10, true),
        ] {
            let warnings: Int = leader.warningCount
            nextTurn(at: time)
            try user.check([wrong: error])
            user.send(wrong)
            try expect(user, error, after: UInt64(delay))
            try require(leader.warningCount == warnings + (isLogged ? 1 : 0), "refused logins are not logged once a minute")
        }
        for delay in [20, 40, 80, 160, 250, 250] as [UInt64] {
            user.send(wrong)
            try expect(user, error, after: delay)
        }
        user.send(wrong, wrong)
        user.endInput()
        try user.expect(error, "-ERR too many wrong passwords…", within: .milliseconds(251))
        try user.expectClose()
        // Sources may share a delay by chance, so one of each pair suffices.
        for pair in [[("client", "v"), ("client", "w")], [("one", "u"), ("other", "u")]] {
            var terminals: [Terminal] = []
            for (host, name) in pair {
                terminals.append(try open(leader, from: host))
                terminals.last?.send("AUTH \(name) x")
            }
            try expect("a reply to another source", within: promptly) { terminals.contains { $0.unreadCount > 0 } }
            for terminal in terminals { terminal.close() }
        }
    }

    /// ACL LOG merges a denial with an equal one among the last ten of the last minute, and keeps `acllog-max-len` entries.
    func denialLog() throws(Violation) {
        let user: Terminal = try open(leader)
        try user.check(["ACL SETUSER u on nopass +@all": "+OK", "ACL SETUSER v on nopass +@all": "+OK", "AUTH u x": "+OK"])
        func deny(_ commands: [String], count: Int, id: Int) throws(Violation) {
            user.send(commands)
            for _ in commands { _ = try user.next() }
            try require(Fields(try user.ask("ACL LOG 1").items.first ?? .null), ["count": count, "entry-id": id])
        }
        try startClock()
        for (time, count, id) in [(0, 1, 0), (60_001, 1, 1), (120_001, 2, 1)] {
            nextTurn(at: time * 1000)
            try deny(["GET k"], count: count, id: id)
        }
        nextTurn(at: 121_501_000)
        try user.check([
            "ACL LOG 1":
                "[[count :2 reason key context toplevel object k username u age-seconds 1.5 client-info id=…cmd=get… entry-id :1 "
                + "timestamp-created :\(firstSecond + 60)001 timestamp-last-updated :\(firstSecond + 120)001]]",
            "ACL LOG -1": "[]",
        ])
        try deny((0..<9).map { "GET a\($0)" } + ["GET k"], count: 3, id: 1)
        try deny((0..<10).map { "GET b\($0)" } + ["GET k"], count: 1, id: 21)
        try deny(["PUBLISH k 1", "MULTI", "GET k", "DISCARD", "AUTH v x", "GET k"], count: 1, id: 24)
        try deny((0..<104).map { "GET c\($0)" }, count: 1, id: 128)
        for (count, listed) in [("", 10), ("200", 128)] {
            try require(try user.ask("ACL LOG \(count)").items.count == listed, "ACL LOG \(count) has the wrong length")
        }
        try deny(["CONFIG SET acllog-max-len 1", "CLIENT SETNAME \(filler("n", count: 1_100))", "AUTH w x"], count: 1, id: 129)
        try require(try user.ask("ACL LOG").items.map { Fields($0)["client-info"].count } == [1_024], "ACL LOG is not trimmed")
        nextTurn(at: 130_000_000)
        try user.check(["GET k": "-NOPERM…", "AUTH default x": "+OK", "ACL LOG RESET": "+OK", "ACL LOG": "[]"])
        try user.check(["CONFIG RESETSTAT": "+OK"])
        try require(try info(leader, "stats"), has: "auth=0 cmd=0 key=0 channel=0", prefix: "acl_access_denied_")
    }

    /// A node that can't reach its leader answers status commands after fixed waits, and checks such logins again later.
    func staleUsers() throws(Violation) {
        let (admin, stale): (Terminal, Machine) = (try open(leader), anyFollower())
        try admin.check(["ACL SETUSER u on >old ~* +@all": "+OK", "ACL SETUSER v on >old ~* +@all": "+OK"])
        try admin.check(["ACL SETUSER default -echo": "+OK"])
        let (known, revoked, valid): (Terminal, Terminal, Terminal) = (
            try open(stale, from: "a"), try open(stale, from: "b"), try open(stale, from: "c")
        )
        try known.check(["PING": "+PONG"])
        try wait(keepaliveInterval)
        simulation.network.partition.cut(from: leader.index, to: stale.index, bothWays: true)
        try admin.check(["ACL SETUSER u resetpass": "+OK", "ACL SETUSER default +echo": "+OK"], within: keepaliveInterval)
        let steps: [(Terminal, String, String, UInt64)] = [
            (revoked, "PING", "+PONG", 100), (revoked, "ECHO a", "-NOPERM…", 750), (revoked, "AUTH u old", "+OK", 750),
            (revoked, "ECHO a", "a", 100), (valid, "AUTH v old", "+OK", 750), (valid, "KV.MEMBER LIST", "[[…", 100),
        ]
        for (terminal, command, reply, delay) in steps {
            terminal.send(command)
            try expect(terminal, reply, after: delay)
        }
        try open(stale, from: "d").check(["RESET": "+RESET"])
        known.send("ECHO a")
        for terminal in [revoked, valid] { terminal.send("GET a", "ACL WHOAMI") }
        try known.expectNothing()
        simulation.network.dropPeerConnections(stale.index)
        simulation.network.healPartition()
        try known.expect("a", within: raft.electionTimeoutMax)
        try revoked.expect("-NOAUTH…", "-NOAUTH…")
        try valid.expect("nil", "v")
        try valid.check(["RESET": "+RESET", "ACL WHOAMI": "default"])
    }

    /// A read index that was requested before a login arrived does not confirm that login.
    func earlierRead() throws(Violation) {
        let (admin, stale): (Terminal, Machine) = (try open(leader), anyFollower())
        func holdFrames(from sender: Machine, _ isHeld: Bool) {
            for link in links(leader, stale) {
                if link.machines[0] == sender.index {
                    simulation.network.setReading(link, enabled: !isHeld)
                } else if isHeld {
                    link.pipes[1].isHeld = true
                } else {
                    simulation.network.release(link.number)
                }
            }
        }
        for (login, reply) in [("AUTH u old", "-WRONGPASS…"), ("HELLO 2 AUTH u old", "-WRONGPASS…"), ("AUTH u new", "+OK")] {
            let (reader, user): (Terminal, Terminal) = (try open(stale), try open(stale, from: "a"))
            try admin.check(["ACL SETUSER u reset on >old": "+OK"], within: keepaliveInterval)
            try user.check(["AUTH u old": "+OK"], within: keepaliveInterval)
            holdFrames(from: leader, true)
            reader.send("GET a")
            try reader.expectNothing(for: keepaliveInterval)
            holdFrames(from: stale, true)
            try admin.check(["ACL SETUSER u resetpass >new": "+OK"], within: keepaliveInterval)
            user.send(login)
            try user.expectNothing()
            // The read's grant arrives, but the login's request does not reach the leader yet.
            holdFrames(from: leader, false)
            try reader.expect("nil")
            try user.expectNothing()
            holdFrames(from: stale, false)
            try user.expect(reply)
        }
    }

    /// Without a leader, administrative commands wait for one second, and data commands for the grace period.
    func outage() throws(Violation) {
        let (alone, others): (Machine, [Machine]) = (followers[0], [followers[1], leader])
        let known: Terminal = try open(alone, from: "a")
        try known.check(["ACL SETUSER default -echo": "+OK"])
        for machine in others { try crash(machine) }
        try expect("the loss of the leader", within: raft.electionTimeoutMax) { alone.node?.raftLeader == nil }
        let start: Instant = world.time
        let admitted: KeyValuePairs<String, String> = [
            "CLIENT NO-EVICT on": "+OK", "KV.SNAPSHOT LIST": "[]", "KV.MEMBER REMOVE 1": "-NOTLEADER…",
            "CONFIG GET hz": "[hz 10]",
            "KV.TRANSFER-LEADER": "-NOTLEADER no leader is known",
        ]
        let refused: [String] = [
            "GET a", "CONFIG SET maxclients 9", "MONITOR", "KV.SHARD SIZES 0", "CONFIG GET hash-max-ziplist-value",
        ]
        var terminals: [Terminal] = []
        for command in admitted.map(\.key) + refused {
            terminals.append(try open(alone, from: "b"))
            terminals.last?.send(command)
        }
        known.send("ECHO a")
        for (time, replies) in [(1_000, admitted.map(\.value)), (1_500, refused.map { _ in "-CLUSTERDOWN…" })] {
            try wait(start + .milliseconds(UInt64(time)) - world.time)
            try require(terminals.allSatisfy { $0.unreadCount == 0 }, "a command is answered within \(time) ms")
            for reply in replies { try terminals.removeFirst().expect(reply, within: .milliseconds(50) + promptly) }
            if time == 1_000 { try known.expect("-NOPERM…") }
            try open(alone, from: "c").check(["PING": "+PONG", "KV.MEMBER LIST": "[[…", "MULTI": "+OK", "DISCARD": "+OK"])
        }
        try known.check(["AUTH default x": "-CLUSTERDOWN…", "ACL SAVE": "-CLUSTERDOWN…"])
        try known.check(["SENTINEL CKQUORUM mymaster": "-NOQUORUM 1 …"])
        try open(alone, .cluster).check([
            "PUBSUB NUMPAT": "-CLUSTERDOWN…", "CLUSTER SLOTS": "-CLUSTERDOWN…", "KV.SHARDS": "…leader :0 available :0…",
        ])
        try require(try get(alone, "/ready").body, matches: "not ready: no leader is known\n", "/ready")
        try require(try dashboard(alone), has: "leader=0 atHand=1")
        for machine in others { try simulation.nodeDriver.start(machine) }
        try elect()
    }

    /// A new connection can kill a script that blocks the log.
    func busyScript() throws(Violation) {
        let (runner, killer, reader): (Terminal, Terminal, Terminal) = (
            try open(leader), try open(leader, from: "a"), try open(leader, from: "b")
        )
        try runner.check(["CONFIG SET busy-reply-threshold 1": "+OK"])
        runner.send("EVAL 'while true do end' 0")
        try wait(.milliseconds(2))
        killer.send("SCRIPT KILL")
        reader.send("GET a")
        try killer.expectNothing(for: .milliseconds(1))
        world.skip(.milliseconds(100), suspends: true)
        try killer.expect("+OK")
        try runner.expect("-ERR Script killed…")
        try reader.expect("-BUSY…")
    }
}
