import Base
import CZstd
import Storage

/// Reads the content of one untrusted file sequentially, in bounded memory.
final class Decompressor {
    private static let headerBytesMax: Int = 18
    private static let contentBytesMax: UInt64 = 1 << 48
    /// A file may ask for 8 MiB of history, which is what `zstd -19` uses.
    private static let windowLogMax: Int32 = 23
    private static let stepBytes: Int = 1 << 17

    let name: FileName
    /// The bytes of content that were read.
    private(set) var offset: Int = 0
    private let source: any RecoverySource
    private let size: Int
    private let decoder: OpaquePointer
    private let input: ByteBuffer = ByteBuffer()
    private let content: ByteBuffer = ByteBuffer()
    /// How much input the decoder wants next; 0 at the end of the frame. With more, a damaged block would cost earlier ones too.
    private var wantedBytes: Int = 1

    init(_ name: FileName, in source: any RecoverySource) throws(StorageError) {
        self.name = name
        self.source = source
        size = try Self.contentSize(of: name, in: source)
        decoder = ZSTD_createDCtx()
        requireSuccess(ZSTD_DCtx_setParameter(decoder, zstdParameterWindowLogMax, Self.windowLogMax))
    }

    deinit { ZSTD_freeDCtx(decoder) }

    static func contentSize(of name: FileName, in source: any RecoverySource) throws(StorageError) -> Int {
        let header: ByteBuffer = ByteBuffer()
        try source.read(name, offset: 0, count: headerBytesMax, into: header)
        let size: UInt64 = withExtendedLifetime(header) { ZSTD_getFrameContentSize(header.view.start, header.count) }
        if size <= contentBytesMax { return Int(size) }
        let reason: String = header.count < headerBytesMax ? "it is truncated" : "it has no zstd header that states its size"
        throw .damaged(file: name.text, offset: 0, reason: reason)
    }

    /// Passes on the next `count` bytes, or those that remain.
    func read(_ count: Int, _ take: (ByteView) -> Void) throws(StorageError) {
        let end: Int = offset + min(count, size - offset)
        while offset < end {
            if content.isEmpty {
                if wantedBytes == 0 { throw damaged("its content is shorter than its header says") }
                try decode()
            }
            let bytes: ByteView = content.view.slice(0, min(content.count, end - offset))
            take(bytes)
            content.consume(bytes.count)
            offset += bytes.count
        }
        if offset == size { try finish() }
    }

    private func finish() throws(StorageError) {
        while wantedBytes > 0 && content.isEmpty { try decode() }
        if !content.isEmpty { throw damaged("its content is longer than its header says") }
        try fillInput()
        if !input.isEmpty { throw damaged("there are extra bytes after its compressed data") }
    }

    private func fillInput() throws(StorageError) {
        if input.isEmpty { try source.read(name, offset: input.passed, count: Self.stepBytes, into: input) }
    }

    private func decode() throws(StorageError) {
        try fillInput()
        let space: UnsafeMutableRawBufferPointer = content.reserve(Self.stepBytes)
        var from: ZstdInput = ZstdInput(start: input.view.start, count: min(input.count, wantedBytes), position: 0)
        var to: ZstdOutput = ZstdOutput(start: space.baseAddress, count: space.count, position: 0)
        let result: Int = ZSTD_decompressStream(decoder, &to, &from)
        if let reason = errorText(of: result) { throw damaged("it can't be decompressed (zstd: \(reason))") }
        if result > 0 && from.position == 0 && to.position == 0 { throw damaged("it is truncated") }
        wantedBytes = result
        input.consume(from.position)
        content.commit(to.position)
    }

    private func damaged(_ reason: String) -> StorageError { .damaged(file: name.text, offset: input.passed, reason: reason) }
}
