import Base
import Consensus
import Database
import DistributedSnapshot
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The bytes that nodes exchange, written by hand (docs/internals/peer-messages.md). Nodes of different releases talk to each
/// other during an upgrade, so these bytes must not change.
@Suite struct PeerWireFormatTests {
    private let w: Wire = Wire()

    /// - Parameter reserved: the offset of a reserved header byte to set.
    private func frame(_ type: UInt8, _ payload: Wire, group: UInt32 = 0, colour: UInt64 = 0, reserved: Int? = nil) -> [UInt8] {
        var covered: [UInt8] = w.byte(type, 0, 0, 0).u32(group).u64(colour).u32(0).raw(payload).bytes
        if let reserved { covered[reserved - 8] = 1 }
        return w.u32(UInt32(payload.bytes.count)).u32(covered.withView { CRC32C.checksum($0) }).raw(covered).bytes
    }

    private func decode(_ payload: Wire) -> Message? {
        payload.bytes.withView { MessageCodec.decode($0, from: NodeID(1), to: NodeID(2)) }
    }

    private func takeBytes(on link: PeerLink) -> [UInt8] {
        defer { link.output.removeAll() }
        return link.output.view.array
    }

    @Test func aFrameHasItsHeaderAndItsTypeKeepsItsNumber() {
        let types: KeyValuePairs<UInt8, PeerFrameType> = [
            1: .hello, 2: .refusal, 3: .raft, 4: .proposals, 5: .snapshot, 6: .keepalive, 7: .clientAddress, 8: .message,
            9: .removal, 10: .busyKeepalive, 11: .keyUsage, 12: .logProbe, 13: .listeners, 16: .stateFileRequest,
            17: .stateFilePiece, 32: .challenge, 33: .proof, 61: .orderConfirmation,
        ]
        for (number, type) in types {
            let bytes: [UInt8] = encodedBytes {
                PeerFrame.encode(type, group: GroupID(5), colour: SnapshotID(6), payload: ByteView("ab"), into: $0)
            }
            expectEqual(bytes, frame(number, w.raw("ab"), group: 5, colour: 6))
        }
    }

    @Test func aFrameThatCannotBeReadClosesItsLink() throws {
        var rows: [(bytes: [UInt8], reason: String)] = [
            (frame(15, w), "a frame has the unknown type 15"),
            (frame(14, w.byte(4).u64(1)), "a leader wish is malformed"),
            (w.u32(671_088_641).filled(24).bytes, "a frame of 671088641 bytes is over the limit of 671088640"),
            // Only the first bytes of a connection can be the start of TLS.
            (w.byte(0x16, 3).filled(26).bytes, "a frame of … bytes is over the limit …"),
        ]
        for offset in [9, 10, 11, 24, 27] { rows.append((frame(6, w, reserved: offset), "a frame has reserved bytes set")) }
        for (bytes, reason) in rows { expectLines(try warnings(after: bytes), "warning: closed the link with …: \(reason)") }
        expectLines(try warnings(after: frame(3, w.byte(12).u64(1), colour: 1)), "warning: …node 1 is reset: …a marker was lost")
        expectLines(try warnings(after: frame(3, w.byte(20).u64(1))), "warning: …node 1: a Raft message is malformed")
        expectLines(try warnings(after: frame(3, w.byte(12).u64(1), group: 1)), "warning: … for group 1 is unexpected")
        expectLines(try warnings(after: frame(12, w.byte(2).u64(1, 1))), "warning: … is malformed")
        expectLines(try warnings(after: w.u32(671_088_640).filled(24).bytes))
    }

    /// What a node of a running cluster warns about when node 1 sends these bytes. Every warning must close the link.
    private func warnings(after bytes: [UInt8]) throws -> [String] {
        let cluster = try MiniCluster(2)
        cluster.settle()
        let node: Node = try #require(cluster.machines[1].node)
        let link: PeerLink = try #require(node.components.replication.transport.openLink(to: NodeID(1)))
        var effects = NodeEffects()
        bytes.withView { node.handle(.peerBytes(link.id, $0), now: cluster.now, into: &effects) }
        let lines: [String] = effects.log.filter { $0.level == .warning }.map { "warning: \($0.message)" }
        expectEqual(effects.closePeers, lines.isEmpty ? [] : [link.id])
        return lines
    }

    @Test func everyRaftMessageHasItsBytesAndNoOtherLength() {
        let (index, term): (LogIndex, Term) = (LogIndex(3), Term(4))
        let entries: [Entry] = [
            Entry(term: Term(7), index: LogIndex(4), kind: .command, payload: [8, 9]),
            Entry(term: Term(7), index: LogIndex(5), kind: .empty, payload: []),
            Entry(term: Term(8), index: LogIndex(6), kind: .configuration, payload: [1]),
        ]
        let records: Wire = w.u64(7).byte(0).u32(2).byte(8, 9).u64(7).byte(1).u32(0).u64(8).byte(2).u32(1).byte(1)
        let append = Message.Append(
            previousIndex: index, previousTerm: term, entries: entries, commitIndex: LogIndex(5), readRound: 6)
        let rejection = Message.AppendResponse(
            outcome: .rejected(previousIndex: LogIndex(5), hintIndex: index, hintTerm: term), readRound: 6)
        var rows: [(kind: UInt8, body: Message.Body, fields: Wire)] = [
            (5, .append(append), w.u64(3, 4, 5, 6).u32(3).raw(records)),
            (6, .appendResponse(.init(outcome: .accepted(matchIndex: index), readRound: 6)), w.u64(6, 3)),
            (7, .appendResponse(rejection), w.u64(6, 5, 3, 4)),
            (8, .heartbeat(.init(commitIndex: index, readRound: 6)), w.u64(3, 6)),
            (9, .heartbeatResponse(readRound: 6), w.u64(6)),
            (10, .readIndexRequest(id: 6), w.u64(6)),
            (11, .readIndexResponse(id: 6, index: index, wall: WallTime(microseconds: 7)), w.u64(6, 3, 7)),
            (12, .timeoutNow, w),
            (13, .installStateFile(index: index, term: term), w.u64(3, 4)),
            (16, .readmission(index: index), w.u64(3)),
            (17, .leaseRequest(.init(duration: Nanoseconds(6), expiry: Instant(nanoseconds: 7))), w.u64(6, 7)),
            (18, .leaseResponse(expiry: Instant(nanoseconds: 7)), w.u64(7)),
            (19, .leaseReadRequest(id: 6), w.u64(6)),
        ]
        for flag in [false, true] {
            let request = Message.VoteRequest(lastIndex: index, lastTerm: term, isTransfer: flag)
            let byte: UInt8 = flag ? 1 : 0
            rows.append((1, .preVoteRequest(request), w.u64(3, 4).byte(byte)))
            rows.append((2, .preVoteResponse(granted: flag), w.byte(byte)))
            rows.append((3, .voteRequest(request), w.u64(3, 4).byte(byte)))
            rows.append((4, .voteResponse(granted: flag), w.byte(byte)))
            rows.append((14, .installStateFileResponse(index: index, succeeded: flag), w.u64(3).byte(byte)))
            rows.append((15, .resyncStatus(isResyncing: flag), w.byte(byte)))
        }
        for (kind, body, fields) in rows {
            let message = Message(from: NodeID(1), to: NodeID(2), term: Term(9), body: body)
            let payload: Wire = w.byte(kind).u64(9).raw(fields)
            expectEqual(encodedBytes { MessageCodec.encode(message, into: $0) }, payload.bytes)
            expectEqual(decode(payload), message)
            expectEqual((payload.truncations + [payload.byte(0)]).compactMap(decode), [])
        }
    }

    @Test func aRaftMessageWithAnImpossibleFieldIsMalformed() {
        func append(after index: UInt64 = 0, count: UInt32 = 1, kind: UInt8 = 1) -> Wire {
            w.byte(5).u64(9, index, 0, 0, 0).u32(count).u64(9).byte(kind).u32(0)
        }
        let malformed: [Wire] = [
            w.byte(0).u64(9), w.byte(4).u64(9).byte(2), append(after: .max - 1), append(count: .max), append(kind: 3),
        ]
        expectEqual(malformed.compactMap(decode), [])
        expectEqual([append(), append(after: .max - 2)].compactMap(decode).count, 2)
    }

    @Test func aHelloHasItsBytesAndMayGainFields() {
        func payload(version: UInt32) -> Wire {
            w.raw("CRCL").u32(version).u64(1, 2).u32(3).u32(4).u64(5, 6, 7, 8, 9, 10).byte(2).u64(11, 12).text("name")
        }
        func decode(_ payload: Wire) -> PeerHello? { payload.bytes.withView { PeerHello(payload: $0) } }
        var hello = PeerHello(
            clusterID: ClusterID(high: 1, low: 2), sender: NodeID(3), receiver: NodeID(4), incarnation: Incarnation(5),
            release: Release(name: "name", semantics: [11, 12]), lastIndex: LogIndex(10))
        hello.knownState.incarnation = Incarnation(6)
        hello.knownState.noteDurable(through: LogIndex(8), in: Term(7))
        hello.knownState.votedIn = Term(9)
        expectEqual(encodedBytes { hello.encodeFrame(into: $0) }, frame(1, payload(version: 4)))
        var held = hello
        held.release.heldVersion = .sixth
        expectEqual(encodedBytes { held.encodeFrame(into: $0) }, frame(1, payload(version: 4).byte(0xA6).byte(6)))
        expectEqual(decode(payload(version: 4).byte(0xA6).byte(6)), held)
        hello.version = 5
        expectEqual([payload(version: 5).filled(100)].compactMap(decode), [hello])
        expectEqual(payload(version: 4).truncations.compactMap(decode), [])
    }

    @Test func onlyALeadersKeepalivesCarryItsLogIndexAndRole() throws {
        let bench = try Bench()
        let link: PeerLink = bench.link(to: 3)
        link.hasSentFrame = true
        bench.components.replication.time.set(bench.context.now)
        bench.joinCluster()
        var busy: [UInt8] = []
        bench.components.replication.busyKeepalive.begin = { busy = $0.frame }
        for (term, index, leads): (UInt64, UInt64, UInt8) in [(1, 0, 0), (3, 2, 1)] {
            if leads == 1 { bench.lead() }
            bench.components.peers.keepalives.send(on: link)
            let (disk, links, clocks): (Wire, Wire, Wire) = (
                w.byte(0).u64(0, 0, 0), w.byte(1).u32(3), w.u64(1_700_000_000_000_000, 1_000_000_000, 0)
            )
            expectEqual(takeBytes(on: link), frame(6, w.u64(term, index).raw(disk).raw(links).raw(clocks)))
            bench.components.replication.busyKeepalive.enter()
            bench.components.replication.busyKeepalive.leave()
            expectEqual(busy, frame(10, w.u64(term).byte(leads)))
        }
    }

    @Test func proposalsRequestsAndRemovalsHaveTheirBytes() throws {
        let bench = try Bench()
        let link: PeerLink = bench.link(to: 1)
        bench.follow()
        bench.submit("INCR n")
        bench.proposer.sendToLeader()
        let item: Wire = w.byte(0, 1, 2, 4, 1).raw("INCRn")
        expectEqual(takeBytes(on: link), frame(4, w.u64(1).u32(2).u64(10, 1).u32(1).u32(10).raw(item)))
        bench.components.replication.membership.sendRemoval(of: NodeID(7), on: link)
        expectEqual(takeBytes(on: link), frame(9, w.u64(1, 2).u32(7)))
        let request = StateFileRequest(fileID: 1, index: LogIndex(2), offset: 4096, count: 8192)
        expectEqual(encodedBytes(request.encode), w.u64(1, 2, 4096).u32(8192).bytes)
        let probe = LogProbe(isConfirmation: true, index: LogIndex(2), term: Term(3))
        expectEqual(encodedBytes(probe.encode), w.byte(1).u64(2, 3).bytes)
    }

    // MARK: authentication (docs/internals/encryption.md)

    private let cluster = ClusterID(high: 1, low: 2)
    private let own: Wire = Wire().u32(1).raw(Array(0..<32))
    private let other: Wire = Wire().u32(2).raw(Array(32..<64))

    /// What node 1 sends, and what it concludes, when node 2 sends these bytes.
    private func authenticate(_ evidence: PeerAdmission.Evidence, dials: Bool, _ bytes: [UInt8]) -> (sent: [UInt8], end: String) {
        let (input, output) = (ByteBuffer(), ByteBuffer())
        var admission = PeerAdmission(
            cluster: cluster, node: NodeID(1), dialled: dials ? NodeID(2) : nil, evidence: evidence, nonce: Array(0..<32),
            output: output)
        input.append(bytes)
        do { try admission.receive(input, output: output) } catch { return (output.view.array, "\(error)") }
        return (output.view.array, admission.peer.map { "node \($0)" } ?? "")
    }

    @Test(arguments: [false, true]) func aProofIsTheHMACOfItsRoleItsClusterAndBothChallenges(dials: Bool) {
        func proof(secret: UInt8, dials: Bool, _ challenges: Wire) -> [UInt8] {
            let message: Wire = w.raw("coracle \(dials ? "dialler" : "acceptor") \(cluster)").raw(challenges)
            return frame(33, w.raw(SHA256.hmac(key: [secret], message: message.bytes)))
        }
        let bySecret = authenticate(
            .secrets([[7], [8]]), dials: dials, frame(32, other) + proof(secret: 8, dials: !dials, other.raw(own)))
        expectEqual(bySecret.sent, frame(32, own) + proof(secret: 7, dials: dials, own.raw(other)))
        let byCertificate = authenticate(
            .certificate(names: ["x", "CORACLE://\(cluster)/2"]), dials: dials, frame(32, other) + frame(33, w))
        expectEqual(byCertificate.sent, frame(32, own) + frame(33, w))
        expectLines([bySecret.end, byCertificate.end], "node 2", "node 2")
    }

    @Test(arguments: [false, true]) func aFrameOutOfOrderEndsTheAuthentication(dials: Bool) {
        let inputs: [[UInt8]] = [frame(33, w), frame(32, other) + frame(32, other), frame(32, other.byte(0)), Array(1...28)]
        expectLines(
            inputs.map { authenticate(.secrets([[7]]), dials: dials, $0).end }, "rejected…proof is unexpected…",
            "rejected…challenge is unexpected…", "rejected…challenge is unexpected…", "rejected…over the limit of 1024…")
    }
}
