import Base
import Structures

/// Builds a collection incrementally from a serialized state. Any input gives either a valid value or an error.
class ValueBuilder {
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

    /// Reads the next header or element. Returns true when the value is complete.
    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        unreachable("a builder subclass overrides reading")
    }

    /// Returns the completed value. Call it once.
    func finish() -> CollectionValue {
        unreachable("a builder subclass overrides finishing")
    }

    /// A builder for a value of this type and form.
    static func make(_ type: ValueType, form: UInt8, seed: UInt64, buildsState: Bool = true) throws(StateReadError)
        -> ValueBuilder
    {
        if form > StateForm.last(of: type) { throw .bad("a value has an unknown encoding") }
        switch type {
        case .list: return ListBuilder(seed: seed, isChunked: form == StateForm.table, buildsState: buildsState)
        case .set where form == StateForm.integers: return IntegerSetBuilder(seed: seed, buildsState: buildsState)
        case .set: return SetBuilder(seed: seed, isTable: form == StateForm.table, buildsState: buildsState)
        case .sortedSet: return SortedSetBuilder(seed: seed, isTable: form == StateForm.table, buildsState: buildsState)
        case .hash:
            return HashBuilder(
                seed: seed, isTable: form & 1 == StateForm.table, hasExpiries: form & StateForm.fieldExpiries != 0,
                buildsState: buildsState)
        case .stream: return StreamBuilder(seed: seed, buildsState: buildsState)
        case .string: throw .bad("a string has a collection encoding")
        }
    }
}

/// Computes the digest of a long string in the same chunks as the encoder, without keeping it.
final class StringSkipper: ValueBuilder {
    private var left: Int

    init(seed: UInt64, bytes: Int) {
        left = bytes
        super.init(seed: seed, buildsState: false)
    }

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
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

/// Loads a packed or chunked list. A chunked list gets the same tree shape as the encoded one.
class ListBuilder: ValueBuilder {
    private let isChunked: Bool
    private(set) final var packed: PackedBuilder?
    /// For a chunked list: the path from the root to the current chunk, with the number of children each node still expects.
    final var nodes: [(node: CountedNode, left: Int)] = []
    private(set) final var height = 0
    final var root: Page?
    private var bytes = 0

    init(seed: UInt64, isChunked: Bool, buildsState: Bool) {
        self.isChunked = isChunked
        super.init(seed: seed, buildsState: buildsState)
    }

    deinit {
        packed?.list.page.release()
        for (node, _) in nodes { node.page.release() }
        root?.release()
    }

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        guard packed != nil else { return try begin(&reader) }
        let element = try reader.element()
        try packed?.append(element)
        digest.append(element.withBytes { Digest($0, seed: seed) })
        guard let done = packed, done.left == 0 else { return false }
        if !isChunked { return true }
        bytes += done.list.byteCount
        packed = nil
        close(done.list.page)
        return root != nil
    }

    private func begin(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if isChunked && height == 0 {
            height = Int(try reader.byte())
            if height == 0 || height > TreePath.depthMax { throw .bad("a list's tree height is out of range") }
            return false
        }
        if isChunked && nodes.count < height {
            let children = Int(try reader.byte())
            if children == 0 || children > CountedNode.childrenMax {
                throw .bad("a list node has an invalid number of children")
            }
            nodes.append((CountedNode(level: UInt8(height - nodes.count), capacity: children), children))
            return false
        }
        packed = try PackedBuilder(&reader)
        if packed?.left == 0 { throw .bad("a list is empty") }
        return false
    }

    /// Adds a completed page to its parent, and continues upwards while that completes the parent.
    private func close(_ page: Page) {
        var page = page
        while var (node, left) = nodes.popLast() {
            node = add(page, to: node)
            left -= 1
            if left > 0 { return nodes.append((node, left)) }
            page = node.page
        }
        root = page
    }

    /// Appends a page to a node's children.
    final func add(_ page: Page, to node: CountedNode) -> CountedNode {
        if buildsState { return node.inserting(page, key: 0, count: CountedTree.total(page), at: node.count) }
        page.release()
        return node
    }

    override func finish() -> CollectionValue {
        if isChunked, let root {
            self.root = nil
            return ListValue(chunked: root, bytes: bytes)
        }
        guard let packed, packed.left == 0 else {
            unreachable("a list is finished when it is complete")
        }
        self.packed = nil
        return ListValue(page: packed.list.page)
    }
}

/// Loads a set in the intset form.
final class IntegerSetBuilder: ValueBuilder {
    private var set: IntegerSet?
    private var left = 0

    deinit { set?.page.release() }

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        guard var set else {
            let width = Int(try reader.byte())
            left = try reader.count()
            if width != 2 && width != 4 && width != 8 || left == 0 {
                throw .bad("an integer set is empty or has an invalid width")
            }
            self.set = IntegerSet(width: width)
            return false
        }
        let element = try reader.element()
        if !element.isInteger || IntegerSet.width(of: element.integer) > set.width {
            throw .bad("a member of an integer set is not an integer of the set's width")
        }
        if set.count > 0 && set[set.count - 1] >= element.integer { throw .bad("an integer set's members are out of order") }
        _ = set.insert(element.integer)
        self.set = set
        digest.add(element.withBytes { Digest($0, seed: seed) })
        left -= 1
        return left == 0
    }

    override func finish() -> CollectionValue {
        guard let set else {
            unreachable("a set is finished when it is complete")
        }
        self.set = nil
        return SetValue(page: set.page)
    }
}

/// Loads a set in the packed or the table form.
final class SetBuilder: ValueBuilder {
    private let isTable: Bool
    private var packed: PackedBuilder?
    private var table: ByteStringTable?
    private var left = 0
    private var bytes = 0

    init(seed: UInt64, isTable: Bool, buildsState: Bool) {
        self.isTable = isTable
        super.init(seed: seed, buildsState: buildsState)
    }

    deinit {
        packed?.list.page.release()
        table?.root.release()
    }

    override func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if packed == nil && table == nil {
            if isTable {
                left = try reader.count()
                table = ByteStringTable(root: KeyedLeaf(hasValues: false).page, seed: seed)
            } else {
                packed = try PackedBuilder(&reader)
                left = packed?.left ?? 0
            }
            if left == 0 { throw .bad("a set is empty") }
            return false
        }
        let element = try reader.element()
        if let list = packed?.list {
            if list.find(element, from: list.first) != nil { throw .bad("a member is duplicated") }
            try packed?.append(element)
        } else {
            if element.isInteger { throw .bad("a member of a hash table is encoded as an integer") }
            if buildsState && table?.put(element.bytes, replacing: false) != .inserted { throw .bad("a member is duplicated") }
            bytes += SetValue.entryBytes(element.bytes.count)
        }
        digest.add(element.withBytes { Digest($0, seed: seed) })
        left -= 1
        return left == 0
    }

    override func finish() -> CollectionValue {
        defer {
            packed = nil
            table = nil
        }
        if let packed { return SetValue(page: packed.list.page) }
        guard let table else {
            unreachable("a set is finished when it is complete")
        }
        return SetValue(table: table.root, bytes: bytes)
    }
}
