import Base
import Commands
import Consensus
import Database
import DistributedSnapshot
import Health
import Node
import RESP

/// Fuzzes the decoding of peer frames with valid, mutated and truncated streams, and with noise.
///
/// Checks: nothing crashes or reads past the end; a decoded frame lies inside the input; a stream gives the same frames wherever
/// it is truncated; a decoded value encodes to the same bytes again.
struct FrameFuzz: FuzzTarget {
    /// Hashing the command table takes far longer than one input.
    private let release: Release = Release(commands: .standard)

    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        let stream = ByteBuffer()
        for _ in 0...random.index(below: 4) { appendFrame(&random, to: stream) }
        var bytes = stream.view.array
        if random.chance(2, in: 3) { mutate(&bytes, &random) }
        let limit = random.chance(1, in: 4) ? PeerFrame.helloBytesMax : 1 << 20
        let whole = bytes.withView { frames(in: $0, limit: limit) }
        // A prefix of the stream must give a prefix of the frames.
        let prefixLength = random.index(below: bytes.count + 1)
        let part = bytes.withView { frames(in: $0.slice(0, prefixLength), limit: limit) }
        for (index, frame) in part.frames.enumerated() {
            if index >= whole.frames.count || whole.frames[index] != frame {
                return .failed("a truncated stream decodes to different frames", input: bytes)
            }
        }
        if let problem = whole.problem { return .failed(problem, input: bytes) }
        return .passed
    }

    /// The bytes of each frame up to the first invalid one, and the check that failed, if any.
    private func frames(in input: ByteView, limit: Int) -> (frames: [[UInt8]], problem: String?) {
        var found: [[UInt8]] = []
        var offset = 0
        while true {
            var consumed = 0
            guard let frame = try? PeerFrame.decode(input.dropFirst(offset), payloadLimit: limit, consumed: &consumed) else {
                return (found, nil)
            }
            if consumed < PeerFrame.headerBytes || consumed > input.count - offset {
                return (found, "a frame lies outside its input")
            }
            found.append(input.slice(offset, consumed).array)
            if let problem = checkPayload(frame) { return (found, problem) }
            offset += consumed
        }
    }

    private func checkPayload(_ frame: PeerFrame) -> String? {
        let reencoded = ByteBuffer()
        switch frame.type {
        case .hello:
            guard let hello = PeerHello(payload: frame.payload) else { return nil }
            hello.encodeFrame(into: reencoded)
            // Of an older protocol, only the 40 bytes that all versions share are read.
            let whole: ByteView = reencoded.view.dropFirst(PeerFrame.headerBytes)
            let known: ByteView = hello.version < PeerHello.protocolVersion ? whole.slice(0, 40) : whole
            return frame.payload.count >= known.count && frame.payload.slice(0, known.count).equals(known)
                ? nil : "a hello re-encodes to different bytes"
        case .raft:
            guard let message = MessageCodec.decode(frame.payload, from: NodeID(1), to: NodeID(2)) else { return nil }
            MessageCodec.encode(message, into: reencoded)
            return reencoded.view.equals(frame.payload) ? nil : "a message re-encodes to different bytes"
        case .proposals:
            if frame.payload.count >= 8 { _ = CommandBatch.validateBatch(frame.payload.dropFirst(8)) }
            return nil
        case .snapshot:
            guard let message = SnapshotMessage.decode(frame.payload) else { return nil }
            return message.encoded() == frame.payload.array ? nil : "a snapshot message re-encodes to different bytes"
        case .stateFileRequest:
            guard let request = StateFileRequest(frame.payload) else { return nil }
            request.encode(into: reencoded)
            return reencoded.view.equals(frame.payload) ? nil : "a state file request re-encodes to different bytes"
        case .stateFilePiece:
            var reader = ByteReader(frame.payload)
            guard let chunk = StateFileChunk(&reader) else { return nil }
            chunk.encode(into: reencoded)
            let head = frame.payload.slice(0, reencoded.count)
            return reencoded.view.equals(head) ? nil : "a state file chunk re-encodes to different bytes"
        case .clientAddress:
            guard let address = ClientAddress(text: frame.payload.text) else { return nil }
            return ClientAddress(text: address.text) == address ? nil : "a client address changed in a round trip"
        case .logProbe:
            guard let probe = LogProbe(frame.payload) else { return nil }
            probe.encode(into: reencoded)
            return reencoded.view.equals(frame.payload) ? nil : "a log probe re-encodes to different bytes"
        case .orderConfirmation:
            OrderConfirmation(frame.payload)?.encode(into: reencoded)
            return frame.payload.slice(0, reencoded.count).equals(reencoded.view)
                ? nil : "a confirmation re-encodes to different bytes"
        case .leaderWish:
            LeaderWish(frame.payload)?.encode(into: reencoded)
            return frame.payload.slice(0, reencoded.count).equals(reencoded.view)
                ? nil : "a leader wish re-encodes to different bytes"
        case .listeners:
            let listeners: ListenerAddresses = ListenerAddresses(frame.payload)
            let isSame: Bool = Array(listeners.text.utf8).withView { ListenerAddresses($0) == listeners }
            return isSame ? nil : "listener addresses changed in a round trip"
        case .keyUsage:
            let execution: Execution = StateMachine(seed: 1).internals
            _ = execution.usage.merge(frame.payload, into: execution, at: WallTime(microseconds: 0))
            return nil
        case .shardStatus:
            guard let status = ShardStatus(frame.payload) else { return nil }
            status.encode(into: reencoded)
            return ShardStatus(reencoded.view) == status ? nil : "a shard's status changed in a round trip"
        case .guestAttach:
            GuestAttach(frame.payload)?.encode(into: reencoded)
            return frame.payload.slice(0, reencoded.count).equals(reencoded.view)
                ? nil : "an attach request re-encodes to different bytes"
        case .guestFeed:
            var reader = ByteReader(frame.payload)
            if FeedHeader(&reader) == nil { return nil }
            while let record = FeedRecord(&reader) {
                if record.kind == .message && record.subject >= (record.bytes.count + 7) / 8 { return "a message has no bytes" }
            }
            return nil
        case .healthReport:
            // Encoding shortens and cleans the texts, so only its result must be stable.
            guard let text = NodeReport(text: frame.payload.text)?.text, let report = NodeReport(text: text) else { return nil }
            return report.text == text ? nil : "a health report changed in a round trip"
        case .shardHistory:
            guard let (history, _) = ShardHistory.decode(frame: frame.payload) else { return nil }
            for number in history.numbers { reencoded.append(integer: number) }
            return frame.payload.slice(0, reencoded.count).equals(reencoded.view)
                ? nil : "a shard's history re-encodes to different bytes"
        case .addressLookup:
            _ = ShardMembers(frame.payload)
            return nil
        case .slowCommand, .linkProbe, .settingsQuery: return nil
        case .scriptKillOutcome:
            _ = KillOutcome(frame.payload)
            return nil
        case .refusal, .keepalive, .message, .removal, .busyKeepalive, .challenge, .proof, .guestReads, .guestReplies,
            .scriptKill, .keyInterests, .keyChanges, .slotMap, .healthRequest, .snapshotProgress:
            return nil
        }
    }

    // MARK: generating frames

    private func appendFrame(_ random: inout RandomGenerator, to stream: ByteBuffer) {
        switch random.index(below: 5) {
        case 4: appendShardFrame(&random, to: stream)
        case 0:
            PeerHello(
                version: UInt32(1 + random.index(below: 4)), clusterID: ClusterID(high: random.next(), low: 1), sender: NodeID(1),
                receiver: NodeID(2), incarnation: Incarnation(random.next()), release: release
            ).encodeFrame(into: stream)
        case 1:
            let payload = ByteBuffer()
            payload.append(integer: random.next())
            appendBatch(&random, to: payload)
            PeerFrame.encode(.proposals, payload: payload.view, into: stream)
        default:
            let payload = ByteBuffer()
            MessageCodec.encode(message(&random), into: payload)
            PeerFrame.encode(.raft, payload: payload.view, into: stream)
        }
    }

    /// Only decoding is checked here. `ShardFrameTests` sends such frames to a running node.
    private func appendShardFrame(_ random: inout RandomGenerator, to stream: ByteBuffer) {
        let payload: ByteBuffer = ByteBuffer()
        let type: PeerFrameType = [.shardStatus, .guestAttach, .guestFeed, .shardHistory, .healthReport][random.index(below: 5)]
        switch type {
        case .shardStatus:
            payload.append([UInt8(random.index(below: 256)), 3, UInt8(random.index(below: 3))])
            for number in [random.next(), 7, random.next(), 8, random.next(), random.next()] { payload.append(integer: number) }
            let (error, members): (Int, ByteBuffer) = (random.index(below: 20), ByteBuffer())
            let nodes: [ShardMembers.Member] = (0..<random.index(below: 4)).map {
                ShardMembers.Member(id: ShardID(1).node($0 + 1), address: "host:7000")
            }
            if !nodes.isEmpty { ShardMembers(shard: ShardID(1), identity: 7, index: .zero, members: nodes).encode(into: members) }
            payload.append(integer: UInt32(error))
            payload.append([UInt8](repeating: 0x78, count: error))
            payload.append(integer: UInt32(members.count))
            payload.append(members.view)
            // The resources: two numbers for the memory, then the disk's level and three numbers.
            for _ in 0..<2 { payload.append(integer: random.next()) }
            payload.append(byte: 0)
            for _ in 0..<3 { payload.append(integer: random.next()) }
        case .shardHistory:
            payload.append(integer: random.next(below: UInt64(ShardID.countMax + 1)))
            for _ in 1..<ShardHistory.numberCount { payload.append(integer: random.next()) }
            payload.append(byte: UInt8(random.index(below: 4)))
        case .healthReport:
            var report: NodeReport = NodeReport()
            report.role = "leader"
            report.shardCount = random.index(below: 300)
            report.backup.snapshotAt = Int(random.next() >> 1)
            report.backup.failure = String(repeating: "a=;", count: random.index(below: 100))
            payload.append(Array(report.text.utf8))
        case .guestAttach: for _ in 0..<3 { payload.append(integer: random.next()) }
        default:
            for _ in 0..<4 { payload.append(integer: random.next()) }
            payload.append(byte: UInt8(random.index(below: 4)))
            for _ in 0..<random.index(below: 4) {
                let kind: FeedRecord.Kind = FeedRecord.Kind(rawValue: UInt8(1 + random.index(below: 7))) ?? .reply
                let start: Int = FeedRecord.begin(kind, random.next(below: 3), random.next(below: 17), in: payload)
                payload.append([UInt8](repeating: 0x78, count: random.index(below: 40)))
                FeedRecord.end(start, in: payload)
            }
        }
        PeerFrame.encode(type, payload: payload.view, into: stream)
    }

    private func appendBatch(_ random: inout RandomGenerator, to buffer: ByteBuffer) {
        let items = ByteBuffer()
        let count = random.index(below: 4)
        let arguments = Arguments()
        for _ in 0..<count {
            let bytes = (0..<12).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            bytes.withView { view in
                arguments.removeAll(over: view)
                for offset in 0...random.index(below: 4) { arguments.append(offset: offset, count: random.index(below: 8)) }
                CommandBatch.appendItem(
                    database: random.index(below: 16), connection: random.next(), arguments: arguments, to: items)
            }
        }
        CommandBatch.appendBatchHeader(
            owner: NodeID(1), incarnation: Incarnation(1), first: 1 + random.next(below: 1 << 40), count: count,
            byteCount: items.count, to: buffer)
        buffer.append(items.view)
    }

    private func message(_ random: inout RandomGenerator) -> Message {
        let small = { (random: inout RandomGenerator) in random.next(below: 100) }
        let body: Message.Body
        switch random.index(below: 13) {
        case 10: body = .leaseRequest(.init(duration: .milliseconds(small(&random)), expiry: Instant(nanoseconds: random.next())))
        case 11: body = .leaseResponse(expiry: Instant(nanoseconds: random.next()))
        case 12: body = .leaseReadRequest(id: small(&random))
        case 8: body = .resyncStatus(isResyncing: random.chance(1, in: 2))
        case 9: body = .readmission(index: LogIndex(small(&random)))
        case 0:
            body = .voteRequest(
                .init(lastIndex: LogIndex(small(&random)), lastTerm: Term(small(&random)), isTransfer: random.chance(1, in: 2)))
        case 1: body = .preVoteResponse(granted: random.chance(1, in: 2))
        case 2: body = .appendResponse(.init(outcome: .accepted(matchIndex: LogIndex(small(&random))), readRound: small(&random)))
        case 3: body = .heartbeat(.init(commitIndex: LogIndex(small(&random)), readRound: small(&random)))
        case 4: body = .readIndexResponse(id: small(&random), index: LogIndex(small(&random)), wall: WallTime(microseconds: 5))
        case 5: body = .timeoutNow
        default:
            let previous = small(&random)
            let entries = (0..<random.next(below: 4)).map { offset in
                Entry(
                    term: Term(small(&random)), index: LogIndex(previous + 1 + offset), kind: .command,
                    payload: [UInt8](repeating: 7, count: random.index(below: 50)))
            }
            body = .append(
                .init(
                    previousIndex: LogIndex(previous), previousTerm: Term(small(&random)), entries: entries,
                    commitIndex: LogIndex(small(&random)), readRound: small(&random)))
        }
        return Message(from: NodeID(1), to: NodeID(2), term: Term(small(&random)), body: body)
    }

    /// Corrupts bytes. Half of the time it repairs the first frame's checksum, so that the corruption reaches the payload
    /// decoders.
    private func mutate(_ bytes: inout [UInt8], _ random: inout RandomGenerator) {
        for _ in 0...random.index(below: 4) where !bytes.isEmpty {
            let at = random.index(below: bytes.count)
            switch random.index(below: 4) {
            case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
            case 1: bytes.remove(at: at)
            case 2: bytes.insert(UInt8(truncatingIfNeeded: random.next()), at: at)
            default: bytes[at] ^= 1 << UInt8(random.index(below: 8))
            }
        }
        guard random.chance(1, in: 2), bytes.count >= PeerFrame.headerBytes else { return }
        let length = bytes.withView { Int($0.integer(at: 0, as: UInt32.self)) }
        guard length <= bytes.count - PeerFrame.headerBytes else { return }
        let sum = bytes.withView { CRC32C.checksum($0.slice(8, PeerFrame.headerBytes - 8 + length)) }
        for index in 0..<4 { bytes[4 + index] = UInt8(truncatingIfNeeded: sum >> UInt32(8 * index)) }
    }
}
