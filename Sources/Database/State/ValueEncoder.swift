import Base
import Structures

/// Encodes one value incrementally and computes the digest of its content.
///
///     string           bytes (integers: signed)
///     list, packed     count, bytes of the packed form, elements
///     list, chunked    level of the root; then the tree in preorder: a node as its number of children (byte), a chunk as
///                      a packed list
///     set              packed as lists; integers: width (byte), count, elements; table: count, elements
///     sorted set       count, bytes of the packed form where packed, members with scores (UInt64, the double's bits)
///     hash             count, bytes of the packed form where packed, fields with values, each with expiry time + 1 (or 0) if any
///                      field has a TTL
///     stream           last ID, greatest ID deleted, entries added, number of nodes, nodes, number of groups, groups
///
/// The shape of a list's tree is preserved because it determines which chunks merge later, and DUMP and OBJECT ENCODING expose
/// that. An element longer than `Digest.chunkBytes` is encoded in chunks.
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
    private var chunkLeft = 0
    /// Progress within a long element.
    private var longBytes = 0
    private var longDigest = Digest()
    /// Progress within a stream.
    var place = StreamCursor()

    init(seed: UInt64, form: UInt8) {
        self.seed = seed
        self.form = form
    }

    private var isTable: Bool { form & StateForm.table != 0 }

    /// Continues encoding a collection until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ value: CollectionValue, into output: ByteBuffer, limit: Int) -> Bool {
        switch value {
        case let list as ListValue: return self.list(list, output, limit)
        case let set as SetValue: return self.set(set, output, limit)
        case let set as SortedSetValue: return sortedSet(set, output, limit)
        case let hash as HashValue: return self.hash(hash, output, limit)
        case let stream as StreamValue: return self.stream(stream, output, limit)
        default:
            unreachable("every kind of collection can be encoded")
        }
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

    // MARK: lists

    private mutating func list(_ list: ListValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        if !hasBegun {
            hasBegun = true
            if isTable {
                output.append(byte: list.page.level)
            } else {
                begin(PackedList(page: list.page), output)
                chunkLeft = list.count
            }
        }
        while rank < list.count {
            if output.count >= limit { return false }
            if chunkLeft == 0 { beginChunk(of: list, output) }
            list.forEach(from: rank, limit: chunkLeft) { element in
                guard let part = self.element(element, output) else { return false }
                digest.append(part)
                rank += 1
                chunkLeft -= 1
                return output.count < limit
            }
        }
        return true
    }

    private func begin(_ packed: PackedList, _ output: ByteBuffer) {
        output.append(variable: UInt64(packed.count))
        output.append(variable: UInt64(packed.byteCount))
    }

    /// Writes the nodes that begin with the next chunk, and the chunk's header.
    private mutating func beginChunk(of list: ListValue, _ output: ByteBuffer) {
        let (path, inside) = CountedTree(root: list.page).path(to: rank)
        check(inside == 0, "advancing by a whole chunk lands on a chunk's first element")
        var level = path.depth
        while level > 0, path[level - 1].index == 0 { level -= 1 }
        // These are the nodes below the last one whose path step is not its first child. The first chunk includes the root.
        for begun in level..<path.depth { output.append(byte: UInt8(path[begun].node.count)) }
        begin(PackedList(page: path.leaf), output)
        chunkLeft = path.leaf.count
    }

    // MARK: sets, sorted sets and hashes

    private mutating func set(_ set: SetValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        if !hasBegun {
            hasBegun = true
            switch form {
            case StateForm.integers:
                output.append(byte: set.page.level)
                output.append(variable: UInt64(set.count))
            case StateForm.packed: begin(PackedList(page: set.page), output)
            default: output.append(variable: UInt64(set.count))
            }
        }
        while rank < set.count {
            if output.count >= limit { return false }
            set.forEach(from: rank) { member in
                guard let part = element(member, output) else { return false }
                digest.add(part)
                rank += 1
                return output.count < limit
            }
        }
        return true
    }

    private mutating func sortedSet(_ set: SortedSetValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        if !hasBegun {
            hasBegun = true
            if isTable { output.append(variable: UInt64(set.count)) } else { begin(set.list, output) }
        }
        while rank < set.count {
            if output.count >= limit { return false }
            set.forEach(from: rank) { member, score in
                guard var pair = element(member, output) else { return false }
                output.append(integer: score.bitPattern)
                pair.append(score.bitPattern)
                digest.add(pair)
                rank += 1
                return output.count < limit
            }
        }
        return true
    }

    private mutating func hash(_ hash: HashValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        if !hasBegun {
            hasBegun = true
            if isTable {
                output.append(variable: UInt64(hash.storedCount))
            } else {
                begin(PackedList(page: hash.page), output)
            }
        }
        let expiryTimes = form & StateForm.fieldExpiries == 0 ? nil : hash.expiryTimes
        while rank < hash.storedCount {
            if output.count >= limit { return false }
            hash.forEachStored(from: rank) { field, value in
                if !isInPair {
                    guard let part = element(field, output) else { return false }
                    pair = part
                    isInPair = true
                    if output.count >= limit { return false }
                }
                guard let part = element(value, output) else { return false }
                isInPair = false
                pair.append(part)
                if let expiryTimes {
                    let expiryTime = field.withBytes { expiryTimes.expiryTime(of: $0) }
                    output.append(variable: UInt64(bitPattern: (expiryTime ?? -1) &+ 1))
                    if let expiryTime { pair.append(UInt64(bitPattern: expiryTime)) }
                }
                digest.add(pair)
                rank += 1
                return output.count < limit
            }
        }
        return true
    }
}
