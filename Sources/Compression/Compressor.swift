import Base
import CZstd

/// Compresses one file, in constant memory.
package final class Compressor {
    package static let suffix: String = ".zst"
    /// The fastest level with entropy coding.
    private static let level: Int32 = 1

    private let encoder: OpaquePointer
    private var remainingBytes: Int

    /// - Parameters:
    ///   - byteCount: the size of the whole content.
    ///   - threads: compress in the background while the caller gets the next bytes. Each takes a few MiB.
    package init(byteCount: Int, threads: Int = 0) {
        encoder = ZSTD_createCCtx()
        remainingBytes = byteCount
        requireSuccess(ZSTD_CCtx_setParameter(encoder, zstdParameterLevel, Self.level))
        requireSuccess(ZSTD_CCtx_setParameter(encoder, zstdParameterChecksum, 1))
        // A library that was built without threads refuses this, and compresses on the caller's.
        _ = ZSTD_CCtx_setParameter(encoder, zstdParameterWorkers, Int32(threads))
        requireSuccess(ZSTD_CCtx_setPledgedSrcSize(encoder, UInt64(byteCount)))
    }

    deinit { ZSTD_freeCCtx(encoder) }

    package static func compress(_ bytes: ByteView) -> [UInt8] {
        ByteBuffer.bytes { Compressor(byteCount: bytes.count).append(bytes, to: $0) }
    }

    /// Takes the next bytes of the content. The last ones complete the file, and no call may follow.
    package func append(_ bytes: ByteView, to buffer: ByteBuffer) {
        check(bytes.count <= remainingBytes, "the content has its announced size")
        remainingBytes -= bytes.count
        let isLast: Bool = remainingBytes == 0
        var input: ZstdInput = ZstdInput(start: bytes.start, count: bytes.count, position: 0)
        while true {
            let space: UnsafeMutableRawBufferPointer = buffer.reserve(1 << 17)
            var output: ZstdOutput = ZstdOutput(start: space.baseAddress, count: space.count, position: 0)
            let pending: Int = requireSuccess(ZSTD_compressStream2(encoder, &output, &input, isLast ? zstdEnd : zstdContinue))
            buffer.commit(output.position)
            if isLast ? pending == 0 : input.position == input.count { return }
        }
    }
}
