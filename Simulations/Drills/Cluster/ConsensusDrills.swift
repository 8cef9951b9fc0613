import Base
import Consensus
import Node

@testable import Simulator

/// Replication, elections and peer links.
final class ConsensusDrills: ReplicationDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("idle", idle), exercise("traffic", traffic), exercise("slowFollower", slowFollower),
            exercise("replicaWaits", replicaWaits), exercise("transfer", transfer), exercise("leaderCrash", leaderCrash),
            exercise("isolatedLeader", isolatedLeader), exercise("linkReset", linkReset), exercise("brokenLink", brokenLink),
            exercise("shutdown", shutdown), exercise("wrongPeer", wrongPeer),
            exercise("membership", membership) { ($0.changesMembers, $0.takesSnapshots) = (true, false) },
        ]
    }

    private var linkSilence: Nanoseconds { max(.milliseconds(1_000), raft.electionTimeoutMax * 2) }
    private var logBytes: [Int] { machines.map { $0.disk.durable?.writtenBytes ?? 0 } }

    /// An idle cluster sends heartbeats and keepalives at their intervals, and does nothing else.
    func idle() throws(Violation) {
        // A log is sealed after an idle second.
        try wait(.milliseconds(1_000) + keepaliveInterval * 4)
        try inspectLog(of: random.choice(of: machines))
        let (span, written, turns) = (keepaliveInterval * 6, logBytes, world.statistics.turns)
        wire.frames = []
        try undisturbed { () throws(Violation) in try wait(span) }
        for from in machines {
            for to in machines where to !== from {
                let frames: [PeerTap.Frame] = wire.frames.filter { $0.from == from.index && $0.to == to.index }
                let beats: Int = from === leader || to === leader ? Int(span.rawValue / raft.heartbeatInterval.rawValue) : 0
                let keepalives: Int = frames.count { $0.type == .keepalive }
                try require(
                    abs(keepalives - 6) <= 1 && abs(frames.count - keepalives - beats) <= min(beats, 1),
                    "node \(from.id) sends node \(to.id) \(keepalives) keepalives and \(frames.count - keepalives) other frames")
            }
        }
        try require(logBytes == written, "an idle node writes to its log")
        try require(Int(world.statistics.turns - turns) <= 2 * wire.frames.count, "idle nodes wake up without a reason")
    }

    /// A write crosses each link once, a read writes nothing, and a burst is batched.
    func traffic() throws(Violation) {
        try undisturbed { () throws(Violation) in
            for machine in machines {
                wire.frames = []
                try write(at: machine, bytes: 2_000)
                try expect("the entry on all disks", within: raft.thriftyDelay + promptly) {
                    machines.allSatisfy { $0.whiteBox.durable.index == leader.seen.commitIndex }
                }
                try require(wire.bytes(of: .proposals) < (machine === leader ? 1 : 3_000), "a command is forwarded needlessly")
                try settle()
                let last: LogIndex = leader.seen.commitIndex
                wire.frames = []
                for _ in 0..<10 { try read(at: machine) }
                try require(leader.node?.raft.lastIndex == last, "a read appends to the log")
                let asked: Int = wire.frames.count { if case .heartbeat = $0.body { true } else { false } }
                let needed: Int = raft.thrifty ? machines.count / 2 : followers.count
                try require(asked <= 10 * needed + followers.count, "10 reads take \(asked) heartbeats")
            }
            let (client, first) = (try send(random.choice(of: machines)), leader.seen.commitIndex)
            send((0..<40).map { _ in drawWrite() }, by: client)
            try expect("the replies to a burst", within: promptly) { client.waiting.isEmpty }
            client.unshownReplies = []
            try require(leader.seen.commitIndex.rawValue <= first.rawValue + 2, "a burst of writes is not batched")
        }
    }

    /// A paused follower delays one command by a few milliseconds at most.
    func slowFollower() throws(Violation) {
        try undisturbed { () throws(Violation) in
            for follower in followers {
                follower.pausedUntil = world.time + .milliseconds(60)
                try read(at: leader, within: raft.readRoundTimeout + promptly)
                try write(at: leader, within: .milliseconds(20) + promptly)
                try wait(.milliseconds(20))
                for _ in 0..<5 { try write(at: leader, within: raft.thriftyDelay) }
                try settle(after: .milliseconds(60))
            }
        }
    }

    /// WAIT counts the other nodes that have the client's writes, and waits for its timeout only if there are too few.
    func replicaWaits() throws(Violation) {
        let (others, absent) = (Int64(followers.count), anyFollower())
        for machine in machines {
            try write(at: machine)
            try ask(machine, "WAIT \(others) 0", gives: .integer(others))
            try write(at: machine)
            try ask(machine, "WAITAOF 1 \(others) 0", gives: .array([.integer(1), .integer(others)]))
        }
        try crash(absent)
        for machine in running {
            try write(at: machine)
            let start: Instant = world.time
            try ask(machine, "WAIT \(others) 30", gives: .integer(others - 1), within: .milliseconds(30) + promptly)
            try require(world.time - start >= .milliseconds(30), "WAIT ends before its timeout")
        }
        let waiter: Client = try send(random.choice(of: running), "WAIT \(others) 0")
        try restart(absent)
        // A probe is repeated in the first turn after 100 ms, and that turn comes within another 100 ms.
        let count: Reply = try reply(to: waiter, "WAIT", within: .milliseconds(200) + promptly)
        try require(count == .integer(others), "WAIT does not count a node that has returned")
    }

    /// A transfer takes one election and no timeout. A transfer to a silent node is given up.
    func transfer() throws(Violation) {
        let (target, before) = (anyFollower(), elections)
        let writer: Client = try send(followers.first { $0 !== target } ?? target, drawWrite())
        try ask(leader, "KV.TRANSFER-LEADER \(target.id)", gives: .ok)
        try expect("the target as leader", within: promptly) { leader === target }
        try require(
            try reply(to: writer, "a write during a transfer") == .ok && elections == before + 1, "a transfer is not smooth")
        try settle()
        let silent: Machine = anyFollower()
        simulation.network.partition.cut(from: leader.index, to: silent.index, bothWays: true)
        let asker: Client = try connect(to: leader)
        send(["KV.TRANSFER-LEADER \(silent.id)"], by: asker)
        try wait(promptly)
        try write(at: leader, within: raft.electionTimeoutMax + promptly)
        try require(elections == before + 1, "a failed transfer causes an election")
        try crash(silent)
        simulation.network.healPartition()
        try wait(keepaliveInterval * 2)
        try restart(silent)
    }

    /// Followers that see the leader's links close do not wait for an election timeout, and resend their clients' commands.
    func leaderCrash() throws(Violation) {
        let (old, group) = (leader, followers)
        let (writer, reader) = (try send(group[0], drawWrite()), try send(group[1], "ECHO x", "GET none"))
        wire.frames = []
        try crash(old)
        try expect("a campaign", within: raft.lostLeaderDelayMax + promptly) { wire.hasSeenCampaign }
        try expect("a leader", within: raft.electionTimeoutMax * 5) { world.leader() != nil }
        try expect("replies from the new leader", within: promptly) { writer.waiting.isEmpty && reader.waiting.isEmpty }
        try require(writer.unshownReplies == [.ok] && reader.unshownReplies == [.text("x"), .null], "a failover fails commands")
        (writer.unshownReplies, reader.unshownReplies) = ([], [])
        // Dialling backs off: the delay doubles up to its maximum.
        let dials: Int = simulation.network.dialCount
        try wait(nodeOptions.dialRetryMax * 3)
        try require(simulation.network.dialCount - dials <= 8 * group.count, "a node that is down is dialled too often")
        try restart(old)
    }

    /// A silent partition is noticed after the timeouts and not before. The isolated node refuses reads, and returns quietly.
    func isolatedLeader() throws(Violation) {
        let (old, group, start) = (leader, followers, world.time)
        for other in group { simulation.network.partition.cut(from: old.index, to: other.index, bothWays: true) }
        let reader: Client = try send(old, "GET none")
        wire.frames = []
        try expect("a campaign", within: raft.electionTimeoutMax + promptly) { wire.hasSeenCampaign }
        try require(world.time - start + raft.heartbeatInterval * 2 > raft.electionTimeoutMin, "a follower campaigns too early")
        try expect("the end of the silent links", within: linkSilence + keepaliveInterval) {
            old.peerLinks.contains { link in link.ends.contains(where: \.isGone) }
        }
        try require(world.time - start + keepaliveInterval > linkSilence, "a silent link is closed too early")
        try elect(among: group)
        let refusal: Reply = try reply(to: reader, "a read without a leader", within: nodeOptions.noLeaderGrace)
        try require(refusal.isError("CLUSTERDOWN") && world.time - start >= nodeOptions.noLeaderGrace, "a read gets \(refusal)")
        let before: Int = elections
        simulation.network.healPartition()
        // A dial that the partition swallowed takes up to half a second to fail.
        try settle(after: nodeOptions.dialRetryMax + .milliseconds(500))
        try require(elections == before, "the return of an isolated node causes an election")
    }

    /// A link that breaks is replaced at once, and the requests that it lost are repeated.
    func linkReset() throws(Violation) {
        let before: Int = elections
        for follower in followers {
            let isWrite: Bool = random.chance(1, in: 2)
            let client: Client = try send(follower, isWrite ? drawWrite() : "GET none")
            try wait(.microseconds(random.next(below: 600)))
            for link in links(follower, leader) { simulation.network.reset(link) }
            try require(try reply(to: client, "a command on a lost link") == (isWrite ? .ok : .null), "a reset fails a command")
            try settle()
            try wait(raft.lostLeaderDelayMax)
        }
        try require(elections == before, "a reset link causes an election")
    }

    /// If one follower can't reach the leader, the leadership moves once, to a node that reaches all (decision 0051).
    func brokenLink() throws(Violation) {
        let (old, cutOff, before, start) = (leader, anyFollower(), elections, world.time)
        simulation.network.partition.cut(from: old.index, to: cutOff.index, bothWays: true)
        try expect("a better connected leader", within: linkSilence * 3 + keepaliveInterval * 4) { elections > before }
        try require(leader !== cutOff && world.time - start >= linkSilence * 2, "the leadership moves too early or wrongly")
        try wait(linkSilence * 3)
        try require(elections == before + 1, "the leadership keeps moving")
    }

    /// A stopping node answers the commands in flight, hands over its leadership, seals its log and exits without a timeout.
    func shutdown() throws(Violation) {
        for machine in [anyFollower(), leader] {
            let client: Client = try send(machine, drawWrite(), "GET none")
            try expect("a node to take a command", within: promptly) { client.link?.pipes[0].inFlight == 0 }
            machine.isStopping = true
            world.post(.event(.shutdownRequested), to: machine)
            try expect("the exit of node \(machine.id)", within: promptly * 2) { !machine.isUp }
            try require(client.unshownReplies == [.ok, .null], "a shutdown drops replies")
            client.unshownReplies = []
            try expect("a successor", within: promptly) { world.leader() != nil }
            // The node seals once, and may still store entries and peer states until that write is done.
            try inspectLog(of: machine, framesAfterSeal: 4)
            try expect("the restart", within: .milliseconds(1_000)) { machine.isUp }
            try settle(after: nodeOptions.dialRetryMax)
            try expect("links", within: nodeOptions.dialRetryMax) { isLinked(machine) }
            try wait(promptly)
        }
    }

    /// A node rejects the hello of a misconfigured peer and garbage, and keeps its real links.
    func wrongPeer() throws(Violation) {
        let (machine, peer, before) = (leader, anyFollower(), elections)
        guard let node = peer.node else { return }
        let mistakes: [(inout PeerHello) -> Void] = [
            { $0.version = 3 }, { $0.clusterID = ClusterID(high: 1, low: 2) }, { $0.receiver = NodeID(9) },
            { $0.sender = NodeID(9) }, { $0.release.semantics[0] ^= 1 }, { $0.release.semantics.removeLast() },
            { $0.incarnation = Incarnation(0) }, { $0.incarnation = Incarnation($0.incarnation.rawValue + 1) },
        ]
        let real: [Link] = links(machine, peer)
        for number in 0..<mistakes.count + 3 {
            var hello: PeerHello = PeerHello(
                clusterID: peer.identity.clusterID, sender: peer.id, receiver: machine.id, incarnation: node.incarnation,
                release: node.options.release)
            if number < mistakes.count { mistakes[number](&hello) }
            let buffer: ByteBuffer = ByteBuffer()
            hello.encodeFrame(into: buffer)
            if number == mistakes.count + 2 {
                // The removal notice of another cluster or node.
                let cluster: ClusterID = machine.identity.clusterID
                var fields: [UInt64] = [cluster.high, cluster.low, UInt64(machine.id.rawValue)]
                fields[random.index(below: 3)] ^= 8
                buffer.removeAll()
                fields.withUnsafeBytes { Array($0.prefix(20)) }.withView { PeerFrame.encode(.removal, payload: $0, into: buffer) }
            }
            var bytes: [UInt8] = buffer.view.array
            // Also send a damaged hello, and half of one.
            if number == mistakes.count { bytes[4 + random.index(below: bytes.count - 4)] ^= 1 }
            if number == mistakes.count + 1 { bytes.removeLast(10) }
            let link: Link = simulation.network.open([
                .client(0), .peer(machine: machine.index, generation: machine.generation, id: PeerLinkID(0)),
            ])
            link.pipes[1].isHeld = true
            let warnings: Int = machine.warningCount
            world.post(.peerAccepted(link), to: machine)
            simulation.network.transmit(bytes, on: link, from: 0)
            let limit: Nanoseconds = number == mistakes.count + 1 ? .milliseconds(5_000) + promptly : promptly
            try expect("the rejection of wrong hello \(number)", within: limit) { link.ends[1].isGone }
            let answer: [UInt8] = sequence(state: link) { $0.pipes[1].take() }.flatMap { $0 }
            let type: UInt8? = answer.dropFirst(8).first
            try require(
                type == (number < mistakes.count ? PeerFrameType.refusal.rawValue : nil), "wrong answer to hello \(number)")
            try require(machine.warningCount == warnings + 1, "wrong hello \(number) is not logged once")
            // A driver reports the end of the connection.
            world.post(.closedByItself(PeerLinkID(UInt64(machine.peerLinks.count))), to: machine)
        }
        try require(links(machine, peer).elementsEqual(real, by: ===) && elections == before, "a wrong hello breaks a real link")
    }

    /// A new node soon becomes a voter. A removed node exits, and a removed leader leaves a successor.
    func membership() throws(Violation) {
        let count: Int = machines.count
        let added: Reply = try ask(leader, "KV.MEMBER ADD machine\(count + 1):7100")
        try require(added == .integer(Int64(count + 1)), "KV.MEMBER ADD is answered with \(added)")
        try expect("the start of the new node", within: .milliseconds(2_000)) { machines.count > count && machines[count].isUp }
        try expect("its promotion", within: nodeOptions.dialRetryMax + raft.heartbeatInterval * 3) {
            simulation.checkers.groups[0].members.membership.configuration.voters.count > count
        }
        try settle()
        for command in ["ADD machine\(count + 1):7100", "ADD machine", "ADD 0.0.0.0:1", "ADD x:0", "REMOVE 0", "REMOVE 99"] {
            try ask(leader, "KV.MEMBER \(command)", fails: "ERR")
        }
        for machine in [anyFollower(), leader] {
            if machine === leader {
                try ask(machine, "KV.MEMBER REMOVE \(machine.id)", fails: "TRYAGAIN")
                try expect("a successor", within: promptly) { leader !== machine && leader.node?.raft.canServe == true }
                try settle()
            }
            try ask(anyFollower(), "KV.MEMBER REMOVE \(machine.id)", fails: "NOTLEADER node \(leader.id)")
            try ask(leader, "KV.MEMBER REMOVE \(machine.id)", gives: .ok)
            try expect("the exit of the removed node", within: raft.heartbeatInterval * 2 + promptly) { machine.isGone }
            try settle()
        }
    }
}
