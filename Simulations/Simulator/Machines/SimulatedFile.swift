import Base

/// The contents of one file on a simulated disk. They survive a power loss, except for `SimulatedDisk.unsynced`.
final class SimulatedFile {
    private(set) var bytes: [UInt8]

    /// A file of `count` zero bytes.
    init(zeros count: Int) { bytes = [UInt8](repeating: 0, count: count) }

    /// A file with this content.
    init(bytes: [UInt8]) { self.bytes = bytes }

    /// Copies `count` bytes of `view`, starting at `from`, to the file position `offset + from`.
    func write(_ view: ByteView, from: Int, count: Int, at offset: Int) {
        check(offset >= 0 && offset + from + count <= bytes.count, "a write does not make a file grow")
        let source = view.slice(from, count)
        bytes.withUnsafeMutableBytes { target in
            target.baseAddress?.advanced(by: offset + from).copyMemory(from: source.start, byteCount: count)
        }
    }

    /// Makes the file longer.
    func append(_ view: ByteView) { bytes.append(contentsOf: view.rawBuffer) }

    /// Cuts the file to its first `count` bytes.
    func truncate(to count: Int) {
        check(count <= bytes.count, "truncation does not grow a file")
        bytes.removeLast(bytes.count - count)
    }

    /// Zeroes `count` bytes starting at `offset`.
    func zero(_ offset: Int, _ count: Int) {
        for position in offset..<offset + count { bytes[position] = 0 }
    }

    /// Flips one bit, to simulate silent corruption.
    func flip(bit: Int) {
        check(bit >= 0 && bit < bytes.count * 8, "the bit is within the file")
        bytes[bit / 8] ^= 1 << UInt8(bit % 8)
    }
}
