import Base
import Storage

/// A request for a chunk of a state file: the payload of a `stateFileRequest` frame, 28 bytes.
package struct StateFileRequest: Equatable {
    /// The file being fetched; 0 for the sender's newest.
    var fileID: UInt64
    /// The file must cover the log at least through this index.
    var index: LogIndex
    var offset: Int
    /// The number of bytes wanted, a multiple of 4096. Zero reports that the received data was damaged.
    var count: Int

    package func encode(into buffer: ByteBuffer) {
        buffer.append(integer: fileID)
        buffer.append(integer: index.rawValue)
        buffer.append(integer: UInt64(offset))
        buffer.append(integer: UInt32(count))
    }

    init(fileID: UInt64, index: LogIndex, offset: Int, count: Int) {
        self.fileID = fileID
        self.index = index
        self.offset = offset
        self.count = count
    }

    /// Decodes a request; nil if it is malformed or out of range.
    package init?(_ payload: ByteView) {
        var reader = ByteReader(payload)
        guard let fileID = reader.integer(UInt64.self), let index = reader.integer(UInt64.self),
            let offset = reader.integer(UInt64.self), let count = reader.integer(UInt32.self), reader.remaining == 0,
            offset < 1 << 56, offset % 4096 == 0, count % 4096 == 0, count <= StateFileRequest.countMax
        else { return nil }
        self.init(fileID: fileID, index: LogIndex(index), offset: Int(offset), count: Int(count))
    }

    /// The largest chunk. Chunks are small so that heartbeats can pass between them.
    static let countMax = 1 << 20
}

/// The header of a `stateFilePiece` frame's payload. The chunk's bytes follow it.
package struct StateFileChunk: Equatable {
    /// 0 if the file does not exist, or no longer does.
    var fileID: UInt64
    /// The size of the whole file.
    var byteCount: Int
    var offset: Int

    package func encode(into buffer: ByteBuffer) {
        buffer.append(integer: fileID)
        buffer.append(integer: UInt64(byteCount))
        buffer.append(integer: UInt64(offset))
    }

    init(fileID: UInt64, byteCount: Int, offset: Int) {
        self.fileID = fileID
        self.byteCount = byteCount
        self.offset = offset
    }

    /// Decodes a header; nil if it is truncated or out of range.
    package init?(_ reader: inout ByteReader) {
        guard let fileID = reader.integer(UInt64.self), let byteCount = reader.integer(UInt64.self),
            let offset = reader.integer(UInt64.self), byteCount < 1 << 56, offset <= byteCount
        else { return nil }
        self.init(fileID: fileID, byteCount: Int(byteCount), offset: Int(offset))
    }
}

/// A chunk that is being read from disk for a peer.
struct OutgoingChunk {
    var operation: UInt64
    var link: PeerLinkID
    var file: FileName
    var chunkHeader: StateFileChunk
    /// Set once the chunk is read. It waits here until all earlier chunks are sent.
    var bytes: [UInt8]?
}
