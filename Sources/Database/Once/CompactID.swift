import Base
import Structures

/// What remains of a KV.ONCE id after its reply was dropped. It is stored as it is in memory, in three little-endian words.
struct CompactID: Equatable, BitwiseCopyable {
    static let byteCount: Int = 24
    /// The command has no key.
    private static let noSlot: UInt64 = 0x7FFF
    /// The id is from before sharding.
    private static let anySlot: UInt64 = 0x7FFE
    private static let lostWatchFlag: UInt64 = 0x8000

    /// 64 bits of the seeded digest of the user's tag and the id.
    let hash: UInt64
    /// From the top: 32 more bits of that digest, and 32 bits of the command's digest.
    private let digests: UInt64
    /// From the top: 48 bits for the expiry time in ms, `lostWatchFlag`, and 15 bits for the slot.
    private let details: UInt64

    /// - Parameter reply: a system key of kind `userOnceReply`.
    init(_ reply: StoredKey, seed: UInt64) {
        let name: Digest = Digest(reply.key.dropFirst(1), seed: seed)
        let slot: UInt64 = OnceReplyStore.slot(in: reply.bytes).map { min(UInt64($0), CompactID.noSlot) } ?? CompactID.anySlot
        let flag: UInt64 = OnceReplyStore.form(of: reply.bytes) == .lostWatch ? CompactID.lostWatchFlag : 0
        hash = name.high
        digests = name.low << 32 | Execution.commandDigest(in: reply.bytes).high >> 32
        details = min(UInt64(reply.expiryField), 1 << 48 - 1) << 16 | flag | slot
    }

    var expiryTime: Int64 { Int64(details >> 16) }
    /// Its transaction was aborted by WATCH, and so was not executed.
    var isLostWatch: Bool { details & CompactID.lostWatchFlag != 0 }
    /// As `OnceReplyStore.slot(in:)`.
    var slot: Int? { details & CompactID.noSlot == CompactID.anySlot ? nil : Int(details & CompactID.noSlot) }

    func hasName(_ name: Digest) -> Bool { hash == name.high && digests >> 32 == name.low & 0xFFFF_FFFF }
    func hasName(of other: CompactID) -> Bool { hash == other.hash && digests >> 32 == other.digests >> 32 }
    func hasCommand(_ command: Digest) -> Bool { digests & 0xFFFF_FFFF == command.high >> 32 }

    /// Compares two uses of one id. Within a millisecond, an execution can follow an abort but not precede it.
    func isNewer(than other: CompactID) -> Bool {
        expiryTime != other.expiryTime ? expiryTime > other.expiryTime : other.isLostWatch && !isLostWatch
    }

    static func decode(_ bytes: ByteView) -> [CompactID] {
        let count: Int = bytes.count / byteCount
        // One more fits without another allocation.
        return [CompactID](unsafeUninitializedCapacity: count + 1) { buffer, initialized in
            UnsafeMutableRawPointer(buffer.baseAddress!).copyMemory(from: bytes.start, byteCount: count * byteCount)
            initialized = count
        }
    }
}
