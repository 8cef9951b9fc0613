import Base
import Storage

/// A directory whose `.zst` files are read as their content. A read before the end of the last one decompresses the file from its start.
///
/// Damage is certain to be reported only by the read that reaches a file's end. A caller that uses bytes earlier needs its own checksums.
package final class DecompressingSource: RecoverySource {
    private let source: any RecoverySource
    private var current: Decompressor?

    package init(_ source: any RecoverySource) { self.source = source }

    package func list() throws(StorageError) -> [FileName] { try source.list() }

    package func size(of name: FileName) throws(StorageError) -> Int {
        try name.text.hasSuffix(Compressor.suffix) ? Decompressor.contentSize(of: name, in: source) : source.size(of: name)
    }

    package func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
        guard name.text.hasSuffix(Compressor.suffix) else {
            return try source.read(name, offset: offset, count: count, into: buffer)
        }
        let file: Decompressor
        // A decoder can't continue after an error, so it is put back only after a success.
        if let open = current.take(), open.name == name, open.offset <= offset {
            file = open
        } else {
            file = try Decompressor(name, in: source)
        }
        try file.read(offset - file.offset) { _ in }
        try file.read(count) { buffer.append($0) }
        current = file
    }
}
