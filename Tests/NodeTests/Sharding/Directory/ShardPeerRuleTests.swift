import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What a node sends to the nodes of other shards, and what it accepts from them. The key `a` belongs to shard 1.
@Suite struct ShardPeerRuleTests {
    @Test func framesHaveTheirDocumentedLayout() {
        var status: ShardStatus = ShardStatus()
        status.role = .init(
            term: Term(1), leads: true, serves: true, identity: 2, status: .leaving, settingsVersion: 3, refusedWrites: .all,
            quorumReplicas: 1)
        (status.shardCount, status.receiverIdentity, status.appliedIndex, status.workBytes) = (9, 4, LogIndex(5), 6)
        (status.diskError, status.stateBytes, status.seed) = ("full", 12, 13)
        var disk: DiskSpaceReport = DiskSpaceReport()
        (disk.level, disk.free, disk.needed, disk.fileSystem) = (.low, 9, 10, 11)
        status.resources = ShardStatus.Resources(memoryPool: 7, replyBytes: 8, disk: disk)
        let members: Wire = Wire().byte(1).u64(2, 14).u32(10_001).text("h:1")
        status.members = members.bytes.withView(ShardMembers.init)
        let head: Wire = Wire().byte(0x13, 9, 2).u64(1, 2, 3, 4, 5, 6).u32(4).raw("full")
        let fifth: Wire = head.u32(25).raw(members).u64(7, 8).byte(1).u64(9, 10, 11, 12, 13).byte(2)
        let counts: Wire = Wire().byte(15).number(4).number(3).number(2_000).number(1)
        let wire: Wire = fifth.byte(8, 1).raw(counts)
        status.keyCounts = counts.bytes.withView { (view: ByteView) -> [KeyCounts] in
            var reader: ByteReader = ByteReader(view)
            return KeyCounts(&reader).map { [$0] } ?? []
        }
        expectEqual(encodedBytes(status.encode), wire.bytes)
        expectEqual(wire.bytes.withView { ShardStatus($0) }, Optional(status))
        // A leader below the floor must be recognized, also if it reports no version.
        expectEqual(fifth.bytes.withView { ShardStatus($0) }?.role.clusterVersion, .fifth)
        expectEqual(encodedBytes(GuestAttach(id: 1, term: Term(2), position: LogIndex(3)).encode), Wire().u64(1, 2, 3).bytes)
        for (flags, followsGap): (UInt8, Bool) in [(1, true), (2, false)] {
            var header: FeedHeader = FeedHeader(attachID: 1, through: LogIndex(2), appliedNumber: 3, appliedMessages: 4)
            (header.followsGap, header.continues) = (followsGap, !followsGap)
            expectEqual(encodedBytes(header.encode), Wire().u64(1, 2, 3, 4).byte(flags).bytes)
        }
        let notice: KeyNotice = KeyNotice(attachID: 1, flags: .reset, prefixVersion: 3)
        expectEqual(encodedBytes(notice.encode), Wire().u64(1).byte(2).u64(3).bytes)
        let outcomes: [KillOutcome] = [.killed, .notBusy, .unknown, .refused("E")]
        expectEqual(outcomes.map { encodedBytes($0.encode) }, [[0], [1], [2], [3, 69]])
    }

    @Test func malformedStatusSlotMapOrNoticeClosesTheLink() throws {
        func status(refusals: UInt8 = 0, errorBytes: Int = 0, members: Wire = Wire()) -> Wire {
            let head: Wire = Wire().byte(0, 2, refusals).u64(1, 0, 0, 0, 0, 0).u32(UInt32(errorBytes)).filled(errorBytes)
            return head.u32(UInt32(members.bytes.count)).raw(members).u64(0, 0).byte(0).u64(0, 0, 0, 0, 0).byte(0)
        }
        let rows: [(type: PeerFrameType, payload: Wire, isValid: Bool)] = [
            (.shardStatus, status(refusals: 2, errorBytes: 4_096), true), (.shardStatus, status(refusals: 3), false),
            (.shardStatus, status(errorBytes: 4_097), false),
            (.shardStatus, status(members: Wire().byte(1).u64(2, 1).u32(10_001).text("")), false),
            (.slotMap, Wire().byte(1), false), (.keyInterests, Wire().u64(0, 0), false), (.keyChanges, Wire().u64(0, 0), false),
        ]
        for (type, payload, isValid) in rows {
            let bench: GuestBench = try GuestBench()
            bench.receive(type, payload.bytes)
            let closing: String = "closed the link with node 10001: a frame of type \(type) is malformed or unexpected"
            expectEqual(Array(bench.takeLog().prefix(1)), isValid ? [] : [closing])
        }
    }

    @Test func feedOfAnEarlierAttachmentIsIgnoredAndItsUnfinishedRecordsAreDropped() throws {
        let bench: GuestBench = try GuestBench()
        let earlier: UInt64 = try #require(bench.session.attachment?.id)
        bench.feed([99], continues: true)
        bench.resume()
        bench.cluster.disconnect(0, 1)
        bench.cluster.skip(milliseconds: 200)
        let console: Console = Console(bench.cluster, on: 0)
        console.takeLog()
        console.expect("SSUBSCRIBE a => [ssubscribe a :1]")
        // A gap in the current feed would close the subscriber.
        let gap: [UInt8] = encodedBytes { output in
            Wire().u64(earlier, 0, 0, 0).byte(1).bytes.withView { PeerFrame.encode(.guestFeed, payload: $0, into: output) }
        }
        let link: PeerLink = try #require(bench.remote.link)
        gap.withView { console.report(.peerBytes(link.id, $0)) }
        console.expect("2> SPUBLISH a m => :1\n=> [smessage a m]")
        expectLines(console.takeLog())
    }

    @Test func helloMustComeFromOneOf32NodesOfAShardOrOfTheNextOne() throws {
        let console: Console = Console(try .serving(shards: 2), on: 0)
        var links: UInt64 = 1_000
        func refusals(of node: UInt32) -> [String] {
            links += 1
            let hello: PeerHello = PeerHello(
                clusterID: console.cluster.clusterID, sender: NodeID(node), receiver: NodeID(1), incarnation: Incarnation(1),
                release: .current)
            console.report(.peerAccepted(PeerLinkID(links), address: "h:1"))
            encodedBytes(hello.encodeFrame).withView { console.report(.peerBytes(PeerLinkID(links), $0)) }
            return console.takeLog().filter { $0.hasPrefix("refused") }
        }
        expectLines(([20_001] + Array(10_002...10_032)).flatMap(refusals))
        expectLines(refusals(of: 10_033), "…32 nodes of shard 1 are known already, which is the limit")
        expectLines(refusals(of: 30_001), "…node 30001 is neither in one of this cluster's 2 shards nor in the next: check --id")
        expectLines(refusals(of: 10_032))
        // Nodes that are not members count only while they are linked.
        for link in 1_001...links { console.report(.peerClosed(PeerLinkID(link))) }
        expectLines(refusals(of: 10_033))
    }

    @Test func shardWithAnotherIdentityIsIgnoredUntilItReportsTheKnownOne() throws {
        let edits: [(lost: Int, edit: (inout ShardStatus) -> Void)] = [
            (1, { $0.role.identity ^= 1 }), (0, { $0.receiverIdentity ^= 1 }),
        ]
        for (lost, edit) in edits {
            let bench: GuestBench = try GuestBench()
            for _ in 0..<2 { bench.report(edit) }
            expectLines(bench.takeLog(), "shard \(lost) has lost its data…")
            bench.resume()
            let (origin, other) = (Console(bench.cluster, on: 0), Console(bench.cluster, on: 1))
            other.expect("SCRIPT KILL => -CLUSTERDOWN shard 0 ignores node 10001; its log says why\nGET b =>")
            origin.expect("GET a =>")
            // The next keepalive has the real status.
            bench.cluster.skip(milliseconds: 2_000)
            for console in [origin, other] { console.expect("=> nil") }
        }
    }

    @Test func leaderThatRefusesAllWritesStillServesReads() throws {
        let bench: GuestBench = try GuestBench()
        let console: Console = Console(bench.cluster, on: 0)
        bench.report { ($0.role.refusedWrites, $0.diskError) = (.all, "FULL") }
        console.expect(
            """
            DEL a => -FULL
            DEL b a => -FULL
            WATCH b a => -FULL
            SSUBSCRIBE b a => -FULL
            MGET b a => [nil nil]
            DBSIZE => :0
            MULTI\r\nGET a\r\nEXEC => +OK +QUEUED [nil]
            """)
    }

    @Test func commandMustFitTheWorkingMemoryThatItsShardReports() throws {
        let bench: GuestBench = try GuestBench { $0.limits.unfragmentedBytesMax = 100 }
        bench.report { $0.workBytes = 2_048 }
        let command: String = "EXISTS b {a}" + String(repeating: "k", count: 2_048 - 10)
        Console(bench.cluster, on: 0).expect("\(command) => :0\n\(command)k => -OOM the command has 3 KiB…spare 2 KiB…")
    }
}
