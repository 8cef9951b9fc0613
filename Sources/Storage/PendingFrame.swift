import Base
import Consensus

/// A frame that is not durable yet: its bytes, and what to do when its write completes. It is reused with its block.
final class PendingFrame {
    /// An entry in the frame, for the location index.
    struct EntryPlace {
        var group: GroupID
        var index: UInt64
        /// The offset of the record's header in the frame.
        var offset: Int
        var payloadBytes: Int
    }

    /// The buffer capacity that a frame keeps for reuse, in bytes. It is more than a typical frame needs.
    static let keptBytes = 8 << 20
    /// The frame's bytes: in its own block, or around the payload of its first record.
    private(set) var block: DiskBlock
    private let ownBlock: DiskBlock
    /// The payload whose buffer is `block`, if any. That buffer must not grow, because links and the log cache point into it.
    private var host: SharedPayload?
    let secret: LogSecret
    private(set) var sequence: UInt64 = 0
    private(set) var recordCount = 0
    private var recordsChecksum: UInt32 = 0
    /// The entries that become readable once the frame is durable, in order. Entries that a later frame replaces are removed.
    var entries: [EntryPlace] = []
    /// The events to report once the frame is durable, in order.
    var durable: [WriteAheadLog.Durable] = []
    /// Segments that are no longer needed when the frame is durable, oldest first.
    var retiredSegments: [LogSegment] = []
    /// The flags that the frame's `standing` records replace. They hold until the frame is durable.
    var replacedFlags: UInt64 = 0

    /// - Parameter capacity: the block's initial size in bytes. It grows as needed.
    init(capacity: Int, secret: LogSecret) {
        ownBlock = DiskBlock(capacity: capacity)
        block = ownBlock
        self.secret = secret
    }

    /// Bytes that the frame will take on disk.
    var totalBytes: Int { LogFormat.blocks(block.buffer.count) }

    /// Resets this to an empty frame with the given sequence number.
    func begin(sequence: UInt64) {
        check(sequence > 0, "frames are numbered from 1")
        check(host == nil, "a frame is reused only after its write")
        block.buffer.removeAll(keeping: PendingFrame.keptBytes)
        block.buffer.append(zeros: LogFormat.frameHeaderBytes)
        self.sequence = sequence
        recordCount = 0
        recordsChecksum = 0
        replacedFlags = 0
        entries.clear()
        durable.clear()
        retiredSegments.clear()
    }

    /// Appends a record. If it is the first and its payload is `shared`, the frame is built around that payload. Otherwise the
    /// payload is copied.
    func append(_ header: RecordHeader, payload: ByteView = .empty, shared: SharedPayload? = nil) {
        var isInPlace: Bool = false
        if recordCount == 0, let shared, let buffer = shared.claimBuffer() {
            check(buffer.capacity % LogFormat.blockBytes == 0, "a shared buffer has space to pad its last block")
            buffer.truncate(to: LogFormat.frameHeaderBytes)
            (block, host, isInPlace) = (DiskBlock(buffer), shared, true)
        } else if host != nil && block.buffer.count + header.totalBytes > block.buffer.capacity {
            ownBlock.buffer.truncate(to: 0)
            ownBlock.buffer.append(block.buffer.view)
            releasePayload()
        }
        let offset = block.buffer.count
        check(offset % 8 == 0, "a record begins at a multiple of 8")
        var checksum = header.encode(
            payload: payload, checksum: shared?.checksum, isInPlace: isInPlace, into: block.buffer, secret: secret
        ).littleEndian
        withUnsafeBytes(of: &checksum) { recordsChecksum = CRC32C.checksum(ByteView($0), continuing: recordsChecksum) }
        recordCount += 1
        if header.type == .entry {
            entries.append(
                EntryPlace(group: header.group, index: header.index, offset: offset, payloadBytes: header.payloadBytes))
        }
    }

    /// Lets go of the payload that the frame was built around. Never call it while the frame is being written.
    func releasePayload() {
        if host != nil { (block, host) = (ownBlock, nil) }
    }

    /// Completes the header and pads the frame, for writing at `offset` of `segment`.
    func close(segment: UInt64, offset: Int) {
        check(offset % LogFormat.blockBytes == 0, "a frame starts at a block boundary")
        let buffer = block.buffer
        let byteCount = buffer.count - LogFormat.frameHeaderBytes
        let header = FrameHeader(
            sequence: sequence, segment: segment, block: UInt32(offset / LogFormat.blockBytes), byteCount: byteCount,
            recordCount: recordCount, recordsChecksum: recordsChecksum)
        header.encode(over: buffer, secret: secret)
        buffer.append(zeros: header.totalBytes - buffer.count)
        check(buffer.count % LogFormat.blockBytes == 0, "a frame's size is a multiple of the block size")
    }
}
