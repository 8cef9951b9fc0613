import Base
import Node

@testable import Simulator

/// The links between shards and their frames (docs/internals/peer-messages.md#frames-between-shards).
final class ShardLinkDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("malformedFrames", malformedFrames), exercise("identities", identities), exercise("hellos", hellos),
            exercise("reportedLimits", reportedLimits) { $0.limits.unfragmentedBytesMax = 100 },
            exercise("members", members) { ($0.changesMembers, $0.reverseDialTimeout) = (true, .milliseconds(900)) },
            exercise("silence", silence) {
                ($0.reverseDialTimeout, $0.limits.peerOutputBytesMax) = (.milliseconds(60_000), 5_000)
            },
            exercise("membersViaFollower", membersViaFollower) { ($0.nodeCount, $0.changesMembers) = (2, true) },
        ]
    }

    /// Waits until the guests have confirmed their first feeds, so that no entry coincides with a status.
    override func begin() throws(Violation) {
        try super.begin()
        try wait(.milliseconds(1_000))
    }

    /// Breaks the link, and returns the id of `origin`'s next attachment.
    private func reattach() throws(Violation) -> [UInt8] {
        simulation.network.reset(try link(origin, host))
        let request: [UInt8] = try nextFrame(.guestAttach, from: origin)
        try wait(promptly)
        return Array(request[..<8])
    }

    private func nextStatus() throws(Violation) -> [UInt8] {
        let status: [UInt8] = try nextFrame(.shardStatus, from: host, within: statusInterval + promptly)
        try wait(promptly)
        return status
    }

    private func replacing(_ bytes: [UInt8], at offset: Int, with part: [UInt8]) -> [UInt8] {
        Array([bytes[..<offset], part[...], bytes[(offset + part.count)...]].joined())
    }

    private func adding(error: String, to status: [UInt8]) -> [UInt8] {
        Array([Array(status[..<51]), encoded(UInt32(error.utf8.count)), Array(error.utf8), Array(status[55...])].joined())
    }

    private func expectRejection(_ type: PeerFrameType, _ parts: [UInt8]...) throws(Violation) {
        world.note("a malformed \(type) frame: \(parts.map { $0.prefix(40) })")
        try inject(type, Array(parts.joined()), from: host, to: origin)
        try expectLog(origin, .warning, "closed the link with node 10001: a frame of type \(type) is malformed or unexpected")
    }

    /// A malformed frame closes the link, and one for an earlier attachment or term is ignored.
    func malformedFrames() throws(Violation) {
        func zeros(_ count: Int) -> [UInt8] { Array(repeating: 0, count: count) }
        func attachment(of guest: Machine) -> [UInt8] { Array(frames(.guestAttach, from: guest).last?.payload[..<8] ?? []) }
        let status: [UInt8] = try nextStatus()
        let cases: [(PeerFrameType, [UInt8])] = [
            (.guestAttach, zeros(23)), (.guestFeed, zeros(32)), (.guestReads, zeros(7)), (.guestReads, zeros(9)),
            (.guestReplies, zeros(7)), (.guestReplies, zeros(9)), (.proposals, zeros(9)), (.scriptKill, [2]),
            (.scriptKill, [0, 0]),
            (.scriptKillOutcome, [0]), (.keyInterests, zeros(16)), (.keyChanges, zeros(16)), (.slotMap, [1]), (.keepalive, []),
            (.shardStatus, status.dropLast(2)), (.shardStatus, replacing(status, at: 2, with: [3])),
            (.shardStatus, replacing(status, at: 11, with: zeros(8))),
            (.shardStatus, adding(error: filler("E", count: 4_097), to: status)),
        ]
        for (type, payload) in cases { try expectRejection(type, payload) }
        try expectRejection(.proposals, frames(.proposals, from: origin).last?.payload ?? [])
        for flags: UInt8 in [0, 1] { try expectRejection(.keyInterests, attachment(of: host), [flags], zeros(9)) }
        let applied: UInt64 = host.node?.machine.lastApplied(of: origin.id)?.number ?? 0
        try expectRejection(.guestFeed, attachment(of: origin), encoded(0, applied + 1, 0), [0])
        try expectRejection(.guestFeed, attachment(of: origin), zeros(26))
        for (kind, subject): (UInt8, Int) in [(1, 0), (2, 1_000), (9, 1)] {
            try expectRejection(.guestFeed, attachment(of: origin), zeros(25), [kind], zeros(4), encoded(subject, 0))
        }
        // The unfinished records of one link must not be continued on the next.
        let earlier: [UInt8] = attachment(of: origin)
        try inject(.guestFeed, Array([earlier, zeros(24), [2, 99]].joined()), from: host, to: origin)
        let warnings: Int = origin.warningCount
        _ = try reattach()
        let terminal: Terminal = try client(origin, "HELLO 3", "CLIENT TRACKING ON", "GET {1:}a", "SSUBSCRIBE {1:}c")
        try inject(.guestFeed, Array([earlier, zeros(24), [1]].joined()), from: host, to: origin)
        try inject(.keyChanges, Array([earlier, [2], zeros(8)].joined()), from: host, to: origin)
        try inject(.keyInterests, Array([earlier, [2], zeros(8)].joined()), from: origin, to: host)
        try terminal.expectNothing()
        let writer: Terminal = try client(host, "SET {1:}a 1")
        try terminal.expect(">[invalidate [{1:}a]]")
        terminal.close()
        try inject(.guestAttach, zeros(24), from: host, to: origin)
        let reader: Terminal = try waiting(host, "GET {0:}b")
        try start("INCR {0:}a", on: writer)
        try client(origin).check(["GET {0:}a": "nil"])
        _ = try reattach()
        try reader.expect("nil")
        try writer.expect(":1")
        try require(
            [origin.warningCount, host.harness.log.count { $0.message.hasPrefix("closed") }], is: [warnings, 0], "the warnings")
    }

    /// A node ignores a shard with another identity or shard count, says why once, and relinks when that ends.
    func identities() throws(Violation) {
        let status: [UInt8] = try nextStatus()
        try require(Array(status[..<3]), is: [3, 2, 0], "the flags, shard count and refusals of a leader")
        try require(Array(status[35..<43]), is: encoded(host.seen.appliedIndex.rawValue), "the applied index")
        try require(Array(status.suffix(18).prefix(8)), is: encoded(host.node?.machine.usedMemory ?? 0), "the size of the state")
        try require(
            Array(status[27..<35]), is: encoded(origin.node?.machine.shard?.record.identity ?? 0), "the receiver's identity")
        let follower: [UInt8] = Array([[2], status[1..<55], [0, 0, 0, 0], status.suffix(59)].joined())
        let (terminal, guest): (Terminal, Terminal) = (try client(origin), try client(host))
        for (forged, problem) in [
            (replacing(status, at: 1, with: [1]), "shard 1 was created with --shards 1, but shard 0 with 2. A shard…directories"),
            (replacing(follower, at: 11, with: encoded(1)), "shard 1 has lost its data…directories"),
            (replacing(status, at: 27, with: encoded(1)), "shard 0 has lost its data…directories"),
            (replacing(status, at: 27, with: encoded(2)), "shard 0 has lost its data…directories"),
        ] {
            for _ in 0..<2 { try inject(.shardStatus, forged, from: host, to: origin) }
            try expectLog(origin, .error, problem)
            try guest.check(["SCRIPT KILL": "-CLUSTERDOWN shard 0 ignores node 10001; its log says why"])
            try inject(.guestAttach, encoded(1, origin.seen.term.rawValue, 0), from: host, to: origin)
            try start("GET {1:}a", on: terminal)
            try start("GET {0:}a", on: guest)
            try inject(.shardStatus, status, from: host, to: origin)
            try expectLog(origin, .warning, "closed the link with node 10001: its earlier requests were ignored")
            for one in [terminal, guest] { try one.expect("nil") }
        }
        try undisturbed { () throws(Violation) in
            try inject(.shardStatus, replacing(follower, at: 1, with: Array(repeating: 0, count: 34)), from: host, to: origin)
            try terminal.check(["SCRIPT KILL": "-NOTBUSY…"])
            try inject(.shardStatus, status, from: host, to: origin)
            try inject(.clientAddress, Array("elsewhere:7000".utf8), from: host, to: origin)
            try terminal.check(["GET {1:}a": "nil", "KV.SHARDS": "…client elsewhere:7000…"])
        }
    }

    /// A guest refuses what the leader's status rules out: all writes, or commands above its working memory.
    func reportedLimits() throws(Violation) {
        let (status, error): ([UInt8], String) = (try nextStatus(), filler("E", count: 4_096))
        let (terminal, subscriber): (Terminal, Terminal) = (try client(origin), try client(origin, "SSUBSCRIBE {1:}c"))
        try inject(.shardStatus, adding(error: error, to: replacing(status, at: 2, with: [2])), from: host, to: origin)
        for command in ["DEL {1:}a", "DEL {0:}a {1:}a", "WATCH {0:}a {1:}a", "SSUBSCRIBE {0:}c {1:}c"] {
            try terminal.check([command: "-" + error])
        }
        try subscriber.check(["SUNSUBSCRIBE": "-" + error])
        try transact(terminal, "GET {1:}a", gives: "[nil]")
        try terminal.check(["GET {1:}\(filler("k", count: 200))": "nil", "MGET {0:}a {1:}a": "[nil nil]", "DBSIZE": ":0"])
        for (work, limit) in [(10, 100), (2_048, 2_048)] {
            try inject(.shardStatus, replacing(status, at: 43, with: encoded(work)), from: host, to: origin)
            for name in ["EXISTS", "UNLINK"] {
                let command: String = "\(name) {0:} {1:}\(filler("k", count: limit - 14))"
                try terminal.check([
                    // A transaction may take only a quarter of the working memory.
                    command: name == "EXISTS" ? ":0" : "-OOM the arguments of a command across shards…",
                    command + "k": "-OOM the command has \(limit / 1024 + 1) KiB…spare \(max(work / 1024, 1)) KiB…executed",
                ])
            }
        }
    }

    /// A hello is refused unless it comes from one of at most 32 nodes of a shard of this cluster, or of the next shard.
    func hellos() throws(Violation) {
        func greet(as id: UInt32, to receiver: UInt32 = 1) throws(Violation) -> Link {
            let link: Link = simulation.network.open([
                .gone, .peer(machine: origin.index, generation: origin.generation, id: PeerLinkID(0)),
            ])
            let buffer: ByteBuffer = ByteBuffer()
            PeerHello(
                clusterID: origin.identity.clusterID, sender: NodeID(id), receiver: NodeID(receiver), incarnation: Incarnation(1),
                release: nodeOptions.release
            ).encodeFrame(into: buffer)
            world.post(.peerAccepted(link), to: origin)
            simulation.network.transmit(buffer.view.array, on: link, from: 0)
            try wait(.milliseconds(1))
            return link
        }
        var accepted: [Link] = [try greet(as: 20_001)]
        try expectLog(origin, .debug, "linked with node 20001 of shard 2 at machine:…")
        for id: UInt32 in (10_002...10_032).reversed() { accepted.append(try greet(as: id)) }
        for (id, receiver, reason): (UInt32, UInt32, String) in [
            (10_033, 1, "32 nodes of shard 1 are known already, which is the limit"), (20_002, 2, "…node 2…"),
            (30_001, 1, "node 30001 is neither in one of this cluster's 2 shards nor in the next: check --id"),
        ] {
            try require(try greet(as: id, to: receiver).isOver, "node \(id) is not refused")
            try expectLog(origin, .warning, "refused the peer at machine:…: " + reason)
        }
        accepted.append(try greet(as: 10_032))
        try require(accepted.indices.filter { accepted[$0].isOver }, is: [1], "the links that a second hello replaces")
        try client(origin).check(["KV.SHARDS": "…id :10001 …id :10002 …id :10032 …linked :0]]]]"])
        for link in accepted where !link.isOver { world.post(.closed(link, side: 1), to: origin) }
        try wait(promptly)
        let last: Link = try greet(as: 10_033)
        try require(!last.isOver, "unlinked nodes that are no members still count")
        world.post(.closed(last, side: 1), to: origin)
        let refused: Link = try link(origin, host)
        try inject(.refusal, Array("no".utf8), from: origin, to: host)
        try expectLog(host, .error, "the node at machine1:7100 refused this one: no")
        try require(refused.isOver, "a refused link stays open")
    }

    /// A shard stores another's members once per change, and dials its configured nodes after three keepalives without a leader.
    func members() throws(Violation) {
        var stored: [NodeID]? { origin.node?.machine.shard?.members(of: host.shard)?.members.map(\.id) }
        let founder: Machine = host
        let before: LogIndex? = origin.node?.lastIndex
        try ask(founder, "KV.MEMBER ADD machine10002:7100", gives: .integer(10_002))
        try expect("the stored learner", within: statusInterval + promptly) { stored?.count == 2 }
        try expect("a voter", within: statusInterval * 2) { founder.node?.raft.configuration.voters.count == 2 }
        try wait(statusInterval)
        // The new node attaches and confirms its feed, and may have been absent before.
        try require(origin.seen.appliedIndex.rawValue <= (before?.rawValue ?? 0) + 4, "the members are stored repeatedly")
        try ask(founder, "KV.TRANSFER-LEADER 10002", gives: .ok)
        try wait(promptly)
        try ask(host, "KV.MEMBER REMOVE 10001", gives: .ok)
        try expect("the stored removal", within: statusInterval + promptly) { stored == [host.id] }
        try expect("the exit of the removed node", within: statusInterval) { founder.isGone }
        try nextFrame(.shardStatus, from: origin, within: statusInterval + promptly)
        var dials: Int = 0
        origin.harness.observe = { [id = founder.id] in dials += $0.dial.count { $0 == id } }
        try crash(machines[2])
        try wait(.milliseconds(4_499))
        try require(dials, is: 0, "the dials of a removed node")
        try expect("a dial of the configured node", within: promptly) { dials > 0 }
        try client(origin).check(["KV.SHARDS": "…nodes [[id :10002 address machine10002:7100 client  linked :0]]]]"])
        try revive(machines[2])
    }

    /// A link is closed at the first keepalive after 3 s of silence or with too much output, but not after the node's own pause.
    func silence() throws(Violation) {
        try undisturbed { () throws(Violation) in
            world.skip(.milliseconds(4_000), suspends: true)
            try wait(promptly)
        }
        _ = try nextStatus()
        let first: Instant = world.time
        _ = try nextStatus()
        try require(
            (world.time - first + .microseconds(500)).rawValue / 1_000_000, is: 1_500, "the milliseconds between keepalives")
        let terminal: Terminal = try client(origin, "SETRANGE {1:}big 6000 x")
        for (pause, silence) in [(1_400, "30"), (50, "44")] {
            _ = try nextStatus()
            try wait(.milliseconds(UInt64(pause)))
            try terminal.ask("GET {1:}a")
            try holding(origin, host) { () throws(Violation) in
                try expectLog(
                    host, .warning, "closed the link with node 1: received nothing for \(silence)… ms", within: statusInterval * 3
                )
            }
            try wait(promptly)
        }
        try link(origin, host).capacity = 500
        try holding(host, origin) { () throws(Violation) in
            terminal.send("GET {1:}big")
            try expectLog(
                host, .warning, "closed the link with node 1: 5… bytes wait to be sent, over the limit", within: statusInterval)
        }
        try terminal.expect("…x")
    }

    /// A follower proposes another shard's new members if its leader does not hear from that shard's leader.
    func membersViaFollower() throws(Violation) {
        let removed: Machine = followers(of: 1)[0]
        try holding(host, origin) { () throws(Violation) in
            try ask(host, "KV.MEMBER REMOVE \(removed.id)", gives: .ok)
            try expect("the stored removal", within: statusInterval + promptly) {
                origin.node?.machine.shard?.members(of: removed.shard)?.members.count == 1
            }
        }
        try expect("the exit of the removed node", within: statusInterval) { removed.isGone }
    }
}
