import Base
import Structures

/// Encodes one value incrementally and computes the digest of its content.
///
/// A string is its bytes, or a signed number. A collection's `ValueCoding` has its format. An element longer than `Digest.chunkBytes` is
/// encoded in chunks.
package struct ValueEncoder {
    let seed: UInt64
    /// The `StateForm` written in the entry's header. The encoder never derives it from the value again.
    let form: UInt8
    /// The digest of what was encoded so far; at the end, of the whole content.
    var digest = Digest()
    /// The number of elements, members or fields encoded so far.
    var rank = 0
    /// Whether the value's counts and sizes are written.
    var hasBegun = false
    /// Whether the first of a pair of elements is done, and the pair's digest so far.
    var isInPair = false
    var pair = Digest()
    /// The number of elements left in the current list chunk.
    var chunkLeft = 0
    /// Progress within a long element.
    private var longBytes = 0
    private var longDigest = Digest()
    /// Progress within a stream.
    var place = StreamCursor()

    init(seed: UInt64, form: UInt8) {
        self.seed = seed
        self.form = form
    }

    var isTable: Bool { form & StateForm.table != 0 }

    /// Continues encoding a collection until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ value: CollectionValue, into output: ByteBuffer, limit: Int) -> Bool {
        value.coding.encode(with: &self, into: output, limit: limit)
    }

    /// Continues encoding a string until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ bytes: ByteView, into output: ByteBuffer, limit: Int) -> Bool {
        repeat {
            if let done = self.bytes(bytes, head: UInt64(bytes.count), output) {
                digest = done
                return true
            }
        } while output.count < limit
        return false
    }

    // MARK: elements

    /// Encodes an element, or the next chunk of a long one. Returns its digest when it is complete.
    @inline(__always)
    mutating func element(_ element: PackedElement, _ output: ByteBuffer) -> Digest? {
        if !element.isInteger { return bytes(element.bytes, head: UInt64(element.bytes.count) << 1, output) }
        ValueEncoder.append(integer: element.integer, output)
        return element.withBytes { Digest($0, seed: seed) }
    }

    /// An integer starts with an odd number: 2 * zigzag + 3 or, if that is too large, 1 followed by eight bytes.
    package static func append(integer: Int64, _ output: ByteBuffer) {
        let zigzag = StateFormat.zigzag(integer)
        if zigzag < 1 << 62 {
            output.append(variable: (zigzag + 1) << 1 | 1)
        } else {
            output.append(byte: 1)
            output.append(integer: integer)
        }
    }

    @inline(__always)
    mutating func bytes(_ bytes: ByteView, head: UInt64, _ output: ByteBuffer) -> Digest? {
        if bytes.count > Digest.chunkBytes { return longBytes(bytes, head: head, output) }
        output.append(variable: head)
        output.append(bytes)
        return Digest(bytes, seed: seed)
    }

    private mutating func longBytes(_ bytes: ByteView, head: UInt64, _ output: ByteBuffer) -> Digest? {
        if longBytes == 0 { output.append(variable: head) }
        let chunk = bytes.slice(longBytes, min(Digest.chunkBytes, bytes.count - longBytes))
        output.append(chunk)
        longDigest.append(Digest(chunk, seed: seed))
        longBytes += chunk.count
        if longBytes < bytes.count { return nil }
        defer {
            longBytes = 0
            longDigest = Digest()
        }
        return longDigest
    }

    /// Writes what precedes the elements of a packed list.
    func begin(_ packed: PackedList, _ output: ByteBuffer) {
        output.append(variable: UInt64(packed.count))
        output.append(variable: UInt64(packed.byteCount))
    }
}
