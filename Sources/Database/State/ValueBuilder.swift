import Base
import Structures

/// Reads a value incrementally from a serialized state. Any input gives either a valid value or an error.
protocol ValueBuilder: BuilderState {
    /// Reads the next header or element. Returns true when the value is complete.
    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool
}

protocol CollectionBuilder: ValueBuilder {
    /// Returns the completed value. Call it once.
    func finish() -> CollectionValue
}

class BuilderState {
    let seed: UInt64
    /// False in verify-only mode: elements are discarded as they are read, `finish` is not called, and duplicates are left to the
    /// digest check.
    final let buildsState: Bool
    /// The digest of what was read so far; at the end, of the whole content.
    final var digest = Digest()

    init(seed: UInt64, buildsState: Bool) {
        self.seed = seed
        self.buildsState = buildsState
    }
}

extension ValueType {
    func builder(form: UInt8, seed: UInt64, buildsState: Bool = true) throws(StateReadError) -> CollectionBuilder {
        if form > StateForm.last(of: self) { throw .bad("a value has an unknown encoding") }
        guard let coding else { throw .bad("a string has a collection encoding") }
        return coding.builder(form: form, seed: seed, buildsState: buildsState)
    }
}

/// Computes the digest of a long string in the same chunks as the encoder, without keeping it.
final class StringSkipper: BuilderState, ValueBuilder {
    private var left: Int

    init(seed: UInt64, bytes: Int) {
        left = bytes
        super.init(seed: seed, buildsState: false)
    }

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        let chunk = try reader.bytes(min(left, Digest.chunkBytes))
        digest.append(Digest(chunk, seed: seed))
        left -= chunk.count
        return left == 0
    }
}

/// A packed list under construction, whose element count and size are declared in advance.
struct PackedBuilder {
    private(set) var list: PackedList
    private(set) var left: Int
    private let bytes: Int

    /// The maximum initial allocation, whatever size the input declares.
    private static let reservedBytesMax = 1 << 16

    init(_ reader: inout StateReader) throws(StateReadError) {
        left = try reader.count()
        bytes = try reader.count(max: Int(Int32.max))
        if left > bytes / 2 { throw .bad("a packed collection is too small for its element count") }
        list = PackedList(capacity: min(bytes, PackedBuilder.reservedBytesMax))
    }

    /// Appends an element. An error leaves the list as it is.
    ///
    /// - Parameter isScore: allows raw bytes that look like an integer, as a double's may. Other such elements are rejected,
    ///   because lookups would not find them.
    @inline(__always)
    mutating func append(_ element: PackedElement, isScore: Bool = false) throws(StateReadError) {
        if !element.isInteger, !isScore, PackedElement.canonicalInteger(element.bytes) != nil {
            throw .bad("an integer is encoded as a string")
        }
        if left == 0 || PackedEntry.totalBytes(element) > bytes - list.byteCount {
            throw .bad("a packed collection's size does not match its header")
        }
        list.append(element)
        left -= 1
        if left == 0 && list.byteCount != bytes { throw .bad("a packed collection's size does not match its header") }
    }
}
