import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// The type of a peer frame. The numbers are on the wire and never change their meaning.
package enum PeerFrameType: UInt8, Sendable {
    /// The first frame in each direction: the sender's node id, cluster and incarnation.
    case hello = 1
    /// The other side's hello was refused; the payload says why, then the link is closed.
    case refusal = 2
    /// A Raft message of one group.
    case raft = 3
    /// Commands of the sender's clients, forwarded to the leader.
    case proposals = 4
    /// A message about distributed snapshots (`SnapshotMessage`); not part of any channel's state.
    case snapshot = 5
    /// A keepalive (`Keepalives`).
    case keepalive = 6
    /// The sender's client address ("host:port"), sent after its hello.
    case clientAddress = 7
    /// A pub/sub message that bypasses the log (`VolatileChannels`).
    case message = 8
    /// Tells the receiver that it was removed from the cluster. Carries the cluster id and the node id (`Membership`).
    case removal = 9
    /// The sender is busy running a command or script (`BusyKeepalive`).
    case busyKeepalive = 10
    /// Keys that the sender's clients have read (`KeyUsage`).
    case keyUsage = 11
    /// Asks or confirms that an entry is on disk (`LogProbe`).
    case logProbe = 12
    /// The sender's other listeners and announced addresses (`ListenerAddresses`).
    case listeners = 13
    /// Who should lead (`LeaderWish`).
    case leaderWish = 14
    /// Asks for the receiver's report; it has no payload. It may go to any shard.
    case healthRequest = 52
    /// `NodeReport.text`: the answer, or unasked with a `shardStatus` (`HealthExchange`).
    case healthReport = 53
    /// The id of a snapshot whose part the sender is still writing. Also between shards.
    case snapshotProgress = 54
    /// A request for a chunk of a state file (`StateFileRequest`).
    case stateFileRequest = 16
    /// A chunk of a state file (`StateFileChunk`).
    case stateFilePiece = 17
    /// The sender's role in its shard (`ShardStatus`). This and the next nine are sent only between shards.
    case shardStatus = 18
    /// A guest asks a leader to take its commands (`GuestAttach`).
    case guestAttach = 19
    /// Records of a guest's feed, after a `FeedHeader`.
    case guestFeed = 20
    /// The number of the first read, then a guest's reads as log items.
    case guestReads = 21
    /// The number of the first read, then the replies, each after its length as a UInt32.
    case guestReplies = 22
    /// One byte: 0 for SCRIPT KILL, 1 for FUNCTION KILL.
    case scriptKill = 23
    /// Its answer (`KillOutcome`).
    case scriptKillOutcome = 24
    /// The sender's `SlotMap`, once a slot has moved.
    case slotMap = 25
    /// The keys or prefixes whose changes a guest wants to learn (`KeyNotice`).
    case keyInterests = 26
    /// A leader's report of such changes (`KeyNotice`).
    case keyChanges = 27
    /// What the sender knows of the past of the receiver's shard (`RollbackDetector`).
    case shardHistory = 46
    /// A question for a shard's addresses (UInt8 its number), or the answer (`ShardMembers`).
    case addressLookup = 58
    /// A guest's command has executed slowly, and a probe of the round trip (`ShardProfiling`).
    case slowCommand = 57
    case linkProbe = 59
    /// Asks a leader for its status once it has a version of the settings (UInt64).
    case settingsQuery = 60
    /// The sender has executed a `ClientOrder` of the receiver (`OrderConfirmation`). It may go to any shard. Since cluster version 9.
    case orderConfirmation = 61
    /// Peer authentication, which precedes the hellos if it is enabled (`PeerAdmission`).
    case challenge = 32
    case proof = 33

    /// Whether the header may have the sender's `CausalClock`: in proposals, and in all frames that are only sent between shards.
    var carriesCausalTime: Bool {
        rawValue == Self.proposals.rawValue || rawValue >= Self.shardStatus.rawValue && self != .challenge && self != .proof
    }

    /// Whether distributed snapshots count the frame as a message on a channel. State file chunks count because they carry state
    /// that the sender has applied, so the node that installs them causally depends on the sender.
    package var isCounted: Bool {
        switch self {
        case .slowCommand, .linkProbe: false
        case .healthRequest, .healthReport, .orderConfirmation: false
        case .raft, .proposals, .stateFileRequest, .stateFilePiece, .guestAttach, .guestFeed, .guestReads, .guestReplies: true
        case .shardHistory, .snapshotProgress, .addressLookup, .settingsQuery, .leaderWish: false
        case .hello, .refusal, .snapshot, .keepalive, .clientAddress, .listeners, .message, .removal, .busyKeepalive, .keyUsage,
            .logProbe, .shardStatus, .scriptKill, .scriptKillOutcome, .slotMap, .keyInterests, .keyChanges, .challenge, .proof:
            false
        }
    }
}

/// Header of every frame between nodes: 28 bytes, little-endian.
///
/// | offset | size | field |
/// |---|---|---|
/// | 0 | 4 | payload length in bytes |
/// | 4 | 4 | CRC32C of bytes 8 ..< 28 and the payload |
/// | 8 | 1 | type |
/// | 9 | 3 | the high 24 bits of the causal time in µs; zero if the frame has none |
/// | 12 | 4 | group |
/// | 16 | 8 | colour: the distributed snapshot that the sender recorded last (docs/design.md, 7.3) |
/// | 24 | 4 | its low 32 bits |
package struct PeerFrame {
    package static let headerBytes = 28
    /// Where the bytes that the checksum covers begin.
    static let checksummedOffset: Int = 8
    /// The payload limit. An argument may be 512 MiB, and its log entry is a little larger.
    package static let payloadBytesMax = 640 << 20
    /// The payload limit before the handshake, so that an unauthenticated connection can't make a node hold much memory.
    package static let helloBytesMax = 1024

    package var type: PeerFrameType
    package var group: GroupID
    package var colour: SnapshotID
    /// Valid as long as the buffer that was decoded.
    package var payload: ByteView
    /// The whole frame, including the header. Valid as long as `payload`.
    package var bytes: ByteView

    /// Why a frame can't be decoded. Each error closes the link, because a stream can't recover from lost framing.
    package enum DecodingError: Error, Equatable, Sendable, CustomStringConvertible {
        case tooLong(length: Int, limit: Int)
        case wrongChecksum
        case unknownType(UInt8)
        case reservedBytesSet

        package var description: String {
            switch self {
            case .tooLong(let length, let limit): "a frame of \(length) bytes is over the limit of \(limit)"
            case .wrongChecksum: "a frame's checksum is wrong"
            case .unknownType(let type): "a frame has the unknown type \(type)"
            case .reservedBytesSet: "a frame has reserved bytes set"
            }
        }
    }

    /// The first frame in `input`, or nil when more bytes are needed. `consumed` is set to its length.
    package static func decode(
        _ input: ByteView, payloadLimit: Int, consumed: inout Int
    ) throws(DecodingError) -> PeerFrame? {
        consumed = 0
        if input.count < headerBytes { return nil }
        let length = Int(input.integer(at: 0, as: UInt32.self))
        if length > payloadLimit { throw .tooLong(length: length, limit: payloadLimit) }
        if input.count - headerBytes < length { return nil }
        let covered = input.slice(8, headerBytes - 8 + length)
        if CRC32C.checksum(covered) != input.integer(at: 4, as: UInt32.self) { throw .wrongChecksum }
        guard let type = PeerFrameType(rawValue: input[8]) else { throw .unknownType(input[8]) }
        if causalTime(inHeader: input).microseconds != 0 && !type.carriesCausalTime { throw .reservedBytesSet }
        consumed = headerBytes + length
        return PeerFrame(
            type: type,
            group: GroupID(input.integer(at: 12, as: UInt32.self)),
            colour: SnapshotID(input.integer(at: 16, as: UInt64.self)),
            payload: input.slice(headerBytes, length), bytes: input.slice(0, consumed))
    }

    static func causalTime(inHeader header: ByteView) -> WallTime {
        let high: Int64 = Int64(header.integer(at: 8, as: UInt32.self) >> 8)
        return WallTime(microseconds: high << 32 | Int64(header.integer(at: 24, as: UInt32.self)))
    }

    /// Sets the causal time of the unfinished frame at `start`.
    static func setCausalTime(_ time: WallTime, of type: PeerFrameType, at start: Int, in buffer: ByteBuffer) {
        buffer.overwrite(at: start + 8, integer: UInt32(time.microseconds >> 32) << 8 | UInt32(type.rawValue))
        buffer.overwrite(at: start + 24, integer: UInt32(truncatingIfNeeded: time.microseconds))
    }

    /// Appends a header with placeholders for length and checksum. Returns the frame's offset in `buffer`, to pass to `end`.
    static func begin(_ type: PeerFrameType, group: GroupID, colour: SnapshotID, in buffer: ByteBuffer) -> Int {
        let start = buffer.count
        buffer.append(integer: UInt64(0))
        buffer.append(integer: UInt32(type.rawValue))
        buffer.append(integer: group.rawValue)
        buffer.append(integer: colour.rawValue)
        buffer.append(integer: UInt32(0))
        return start
    }

    /// Appends a whole frame.
    package static func encode(
        _ type: PeerFrameType, group: GroupID = .first, colour: SnapshotID = .none, payload: ByteView, into buffer: ByteBuffer
    ) {
        let start = begin(type, group: group, colour: colour, in: buffer)
        buffer.append(payload)
        end(start, in: buffer)
    }

    /// Fills in length and checksum of the frame that began at `start`.
    static func end(_ start: Int, in buffer: ByteBuffer) {
        let checksum: UInt32 = CRC32C.checksum(buffer.view.dropFirst(start + checksummedOffset))
        end(start, length: buffer.count - start - headerBytes, checksum: checksum, in: buffer)
    }

    static func end(_ start: Int, length: Int, checksum: UInt32, in buffer: ByteBuffer) {
        check(length >= 0 && length <= payloadBytesMax, "a frame's payload is within the size limit")
        buffer.overwrite(at: start, integer: UInt32(length))
        buffer.overwrite(at: start + 4, integer: checksum)
    }

    /// The checksum of `part`, derived from this frame's verified checksum. Nil unless the part ends the frame and is more than
    /// half of it, because the bytes before it have to be read again.
    func checksum(of part: ByteView) -> PartChecksum? {
        let before: Int = bytes.count - part.count
        guard part.start == bytes.start + before, before < part.count else { return nil }
        let preceding: UInt32 = CRC32C.checksum(bytes.slice(0, before).dropFirst(PeerFrame.checksummedOffset))
        return PartChecksum(ofLast: part.count, whole: bytes.integer(at: 4, as: UInt32.self), preceding: preceding)
    }
}

/// The first frame on a link: identities and versions, which are checked before any other frame is accepted.
package struct PeerHello: Equatable, Sendable {
    /// "CRCL".
    static let magic: UInt32 = 0x4C43_5243
    /// A newer version may only append fields, and must not send an older peer anything else that the peer does not know.
    package static let protocolVersion: UInt32 = 4
    /// Precedes `Release.heldVersion`.
    private static let holdTag: UInt8 = 0xA6
    /// Precedes `KnownPeerState.knownIn`, the last field.
    private static let contactTag: UInt8 = 0xA7

    package var version: UInt32
    package var clusterID: ClusterID
    package var sender: NodeID
    /// The node that the sender expects at the other end.
    package var receiver: NodeID
    package var incarnation: Incarnation
    /// The sender's release.
    package var release: Release
    /// The receiver's last state as known to the sender.
    package var knownState: KnownPeerState
    /// The last entry of the sender's log.
    package var lastIndex: LogIndex
    /// Nil within a group that is not a shard.
    var shard: ShardHello?

    package init(
        version: UInt32 = PeerHello.protocolVersion, clusterID: ClusterID, sender: NodeID, receiver: NodeID,
        incarnation: Incarnation, release: Release, knownState: KnownPeerState? = nil, lastIndex: LogIndex = .zero
    ) {
        self.version = version
        self.clusterID = clusterID
        self.sender = sender
        self.receiver = receiver
        self.incarnation = incarnation
        self.release = release
        self.knownState = knownState ?? KnownPeerState(node: receiver)
        self.lastIndex = lastIndex
    }

    /// Appends a whole hello frame.
    package func encodeFrame(into buffer: ByteBuffer) {
        let start = PeerFrame.begin(.hello, group: .first, colour: .none, in: buffer)
        buffer.append(integer: PeerHello.magic)
        buffer.append(integer: version)
        buffer.append(integer: clusterID.high)
        buffer.append(integer: clusterID.low)
        buffer.append(integer: sender.rawValue)
        buffer.append(integer: receiver.rawValue)
        buffer.append(integer: incarnation.rawValue)
        for number in [
            knownState.incarnation.rawValue, knownState.term.rawValue, knownState.index.rawValue, knownState.votedIn.rawValue,
            lastIndex.rawValue,
        ] {
            buffer.append(integer: number)
        }
        buffer.append(byte: UInt8(release.semantics.count))
        for hash in release.semantics { buffer.append(integer: hash) }
        buffer.append(byte: UInt8(release.name.utf8.count))
        buffer.append(text: release.name)
        shard?.encode(into: buffer)
        if let held = release.heldVersion { buffer.append([PeerHello.holdTag, held.rawValue]) }
        if knownState.knownIn != Incarnation(0) {
            buffer.append(byte: PeerHello.contactTag)
            buffer.append(integer: knownState.knownIn.rawValue)
        }
        PeerFrame.end(start, in: buffer)
    }

    /// Decodes a hello; nil if the payload is not one. Below version 4 it has no release, and so is refused with advice.
    package init?(payload: ByteView) {
        var reader = ByteReader(payload)
        guard let magic = reader.integer(UInt32.self), magic == PeerHello.magic,
            let version = reader.integer(UInt32.self),
            let high = reader.integer(UInt64.self), let low = reader.integer(UInt64.self),
            let sender = reader.integer(UInt32.self), let receiver = reader.integer(UInt32.self),
            let incarnation = reader.integer(UInt64.self), incarnation <= 1 << 62
        else { return nil }
        self.init(
            version: version, clusterID: ClusterID(high: high, low: low), sender: NodeID(sender),
            receiver: NodeID(receiver), incarnation: Incarnation(incarnation), release: Release(name: "", semantics: []))
        if version < 4 { return }
        guard let knownIncarnation = reader.integer(UInt64.self),
            let term = reader.integer(UInt64.self), let index = reader.integer(UInt64.self),
            let vote = reader.integer(UInt64.self),
            let last = reader.integer(UInt64.self), max(knownIncarnation, max(term, max(index, max(vote, last)))) <= 1 << 62,
            let versions = reader.integer(UInt8.self), versions > 0
        else { return nil }
        for _ in 0..<versions {
            guard let hash = reader.integer(UInt64.self) else { return nil }
            release.semantics.append(hash)
        }
        guard let count = reader.integer(UInt8.self), count <= 64, let name = reader.bytes(Int(count)),
            !(0..<name.count).contains(where: { name[$0] < 0x20 || name[$0] > 0x7E })
        else { return nil }
        release.name = name.text
        knownState.incarnation = Incarnation(knownIncarnation)
        knownState.noteDurable(through: LogIndex(index), in: Term(term))
        knownState.votedIn = Term(vote)
        lastIndex = LogIndex(last)
        let end: Int = reader.offset
        shard = ShardHello(&reader)
        if shard == nil { reader.offset = end }
        var tag: UInt8? = reader.integer(UInt8.self)
        if tag == PeerHello.holdTag, let held = reader.integer(UInt8.self) {
            release.heldVersion = ClusterVersion(rawValue: held)
            tag = reader.integer(UInt8.self)
        }
        if tag == PeerHello.contactTag, let last = reader.integer(UInt64.self) { knownState.knownIn = Incarnation(last) }
    }
}
